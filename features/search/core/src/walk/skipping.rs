//! Keeps a lane to the offsets that its index has not excluded.

use std::ops::Range;

use chronik_model::{Offset, TopicName, TopicPartition};

use super::{Lane, Walk};
use crate::cursor::Order;
use crate::decoding::{Decoding, Part};
use crate::index::{Candidates, MAX_DISPUTED, Plan, Question};
use crate::logs::Logs;

/// Most questions to an index for one answer that holds. The second has learned from the first.
const ATTEMPTS: usize = 3;
/// Most questions that are made at once. Each has a copy of the plan.
const QUESTIONS_AT_ONCE: usize = 1_000;

impl Walk {
    /// The offsets in which the next window of a lane without hits lies. `None` if the lane has skipped offsets
    /// instead, and waits for its turn again.
    pub(super) fn next_stretch(
        &mut self,
        index: usize,
        logs: &mut dyn Logs,
    ) -> Option<Range<Offset>> {
        let is_backwards = self.cursor.order == Order::NewestFirst;
        // In the other orders, no hit is given before each lane has had a turn.
        if !std::mem::replace(&mut self.has_asked_all, true) && self.cursor.order != Order::AsStored
        {
            self.ask_all(is_backwards, logs);
        }
        let lane = self.lanes.get_mut(index).expect("a turn names a lane");
        let rest = lane.place().rest.clone();
        let Some(plan) = &self.plan else {
            return Some(rest);
        };
        let known = lane
            .candidates
            .as_ref()
            .and_then(|it| it.next(&rest, is_backwards));
        let stretch = known.or_else(|| {
            let question = lane.question(plan, is_backwards, self.share_bytes)?;
            let decoding = self.decodings.get_mut(&lane.topic)?;
            lane.candidates = ask(logs, &lane.topic, question, decoding, self.matcher.parts());
            lane.candidates.as_ref()?.next(&rest, is_backwards)
        });
        let stretch = stretch.unwrap_or_else(|| rest.clone());
        let (place, begins) = match is_backwards {
            true => (rest.end, stretch.end),
            false => (rest.start, stretch.start),
        };
        if begins == place {
            return Some(stretch);
        }
        (lane.searched_to, self.has_moved) = (begins, true);
        self.line_up(index);
        None
    }

    /// Asks the indexes of all lanes together. A lane that gets no answer that holds asks again in its turn.
    fn ask_all(&mut self, is_backwards: bool, logs: &mut dyn Logs) {
        let mut open = Vec::from_iter(self.lanes.iter_mut().filter(|it| it.has_rest()));
        let Some(plan) = self.plan.as_ref().filter(|_| open.len() > 1) else {
            return;
        };
        for lanes in open.chunks_mut(QUESTIONS_AT_ONCE) {
            let questions = lanes.iter().filter_map(|it| {
                Some((
                    &it.topic,
                    it.question(plan, is_backwards, self.share_bytes)?,
                ))
            });
            let answers = logs.all_candidates(&Vec::from_iter(questions));
            for (lane, answer) in lanes.iter_mut().zip(answers) {
                let decoding = self
                    .decodings
                    .get_mut(&lane.topic)
                    .expect("each topic has one");
                lane.candidates = answer.filter(|it| {
                    decoding.disputed.len() <= MAX_DISPUTED
                        && dispute(it, decoding, self.matcher.parts(), logs).is_some()
                        && it.facts.is_disjoint(&decoding.disputed)
                });
            }
        }
    }
}

impl Lane {
    /// About its rest. The answer takes `share_bytes` at most.
    fn question(&self, plan: &Plan, is_backwards: bool, share_bytes: usize) -> Option<Question> {
        let partition = TopicPartition {
            topic_id: self.topic_id,
            partition: self.partition,
        };
        let (rest, max_ranges) = (
            &self.place.as_ref()?.rest,
            share_bytes / size_of::<Range<Offset>>(),
        );
        Some(Question::new(
            partition,
            rest,
            is_backwards,
            max_ranges,
            plan.clone(),
        ))
    }
}

/// An answer that rests on no fact which this search disputes, unless the question has said so.
fn ask(
    logs: &mut dyn Logs,
    topic: &TopicName,
    mut question: Question,
    decoding: &mut Decoding,
    parts: &[Part],
) -> Option<Candidates> {
    for _ in 0..ATTEMPTS {
        if decoding.disputed.len() > MAX_DISPUTED {
            break;
        }
        question.disputed.clone_from(&decoding.disputed);
        let candidates = logs.candidates(topic, &question)?;
        dispute(&candidates, decoding, parts, logs)?;
        if decoding.disputed == question.disputed {
            return Some(candidates);
        }
    }
    None
}

/// Notes the facts of an answer that do not hold for this search. `None` if the registry can not tell.
fn dispute(
    candidates: &Candidates,
    decoding: &mut Decoding,
    parts: &[Part],
    logs: &mut dyn Logs,
) -> Option<()> {
    for fact in &candidates.facts {
        let matters = fact.part().is_none_or(|it| parts.contains(&it));
        if matters && !decoding.disputed.contains(fact) && !decoding.confirms(fact, logs).ok()? {
            decoding.disputed.insert(*fact);
        }
    }
    Some(())
}

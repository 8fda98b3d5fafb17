//! Keeps a lane to the offsets that its index has not excluded.

use std::ops::Range;

use chronik_model::{Offset, TopicName, TopicPartition};

use super::Walk;
use crate::cursor::Order;
use crate::decoding::{Decoding, Part};
use crate::index::{Candidates, MAX_DISPUTED, Question};
use crate::logs::Logs;

/// Most questions to an index for one answer that holds. The second has learned from the first.
const ATTEMPTS: usize = 3;

impl Walk {
    /// The offsets in which the next window of a lane without hits lies. `None` if the lane has skipped offsets
    /// instead, and waits for its turn again.
    pub(super) fn next_stretch(
        &mut self,
        index: usize,
        logs: &mut dyn Logs,
    ) -> Option<Range<Offset>> {
        let is_backwards = self.cursor.order == Order::NewestFirst;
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
            let partition = TopicPartition {
                topic_id: lane.topic_id,
                partition: lane.partition,
            };
            let max_ranges = self.share_bytes / size_of::<Range<Offset>>();
            let question = Question::new(partition, &rest, is_backwards, max_ranges, plan.clone());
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
        for fact in candidates.facts.difference(&question.disputed) {
            let matters = fact.part().is_none_or(|it| parts.contains(&it));
            if matters && !decoding.confirms(fact, logs).ok()? {
                decoding.disputed.insert(*fact);
            }
        }
        if decoding.disputed == question.disputed {
            return Some(candidates);
        }
    }
    None
}

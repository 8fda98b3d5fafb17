//! What the registry has said of ids, and what it is to be asked. Only batches lead to questions, so an idle node asks nothing.
//!
//! ```text
//! age of an answer   0 ........ 1 s ................... 3 s ................................
//! its id             passes     passes, and is asked    is asked first. It passes if the
//!                               again meanwhile         registry does not answer.
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use chronik_model::Mono;
use chronik_schema::{Schema, SchemaError, SchemaId};

const REFRESHED_AFTER_MS: i64 = 1_000;
const PASSES_FOR_MS: i64 = 3_000;
/// How long a batch waits for the registry. After a failure, no batch waits for so long.
const PATIENCE_MS: i64 = 2_000;
/// Questions that wait. Further ones are dropped, and their batches time out.
const MOST_QUESTIONS: usize = 1_024;
/// But so many of each lane may always wait.
const LANE_QUESTIONS: usize = 32;
/// What all answers may weigh together.
const MOST_BYTES: usize = 16 << 20;
/// What an answer weighs beside its schema.
const ANSWER_BYTES: usize = 512;

/// An id that records name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wanted {
    /// The id or guid.
    pub id: SchemaId,
    /// Chooses the context of the id. Empty if the subject depends on the schema.
    pub subject: String,
}

/// What the registry has under an id.
#[derive(Debug)]
pub struct Found {
    /// Text and references. While they stay the same, the schema is not parsed again.
    pub definition: String,
    /// The schema, or why it can not be parsed.
    pub schema: Arc<Result<Schema, SchemaError>>,
    /// Those of which it is a version, soft-deleted or not.
    pub subjects: Vec<String>,
    /// About how much memory it takes.
    pub bytes: usize,
}

/// One attempt to judge the batches of a request.
#[derive(Debug, Clone, Copy)]
pub struct Round {
    /// How many questions had begun before the first round.
    asked_before: u64,
    /// When the request waits no longer.
    pub(super) deadline: Mono,
    pub(super) has_waited: bool,
    /// The registry does not answer.
    pub(super) gives_up: bool,
}

/// An answer, as one round may use it.
#[derive(Debug, Clone)]
pub struct Recalled {
    pub(super) found: Option<Arc<Found>>,
    /// It was asked for after the batch came.
    pub(super) is_current: bool,
    pub(super) may_pass: bool,
}

/// A question for the registry.
#[derive(Debug)]
pub struct Lookup {
    /// About this.
    pub wanted: Wanted,
    /// What it has said before.
    pub earlier: Option<Arc<Found>>,
}

/// The answers and questions of one node. One question is on its way at a time.
///
/// Bytes that only look like framing name any number of ids. So the questions have lanes, which take turns: each subject has
/// one for ids that were found before, and one for others.
#[derive(Debug, Default)]
pub struct Memory {
    answers: BTreeMap<Wanted, Answer>,
    bytes: usize,
    /// No lane is empty.
    questions: BTreeMap<Lane, VecDeque<SchemaId>>,
    /// In all lanes.
    question_count: usize,
    last_lane: Lane,
    /// The question on its way, and since when.
    asking: Option<(Wanted, Mono)>,
    /// Counts the questions that have begun.
    asked: u64,
    /// Set if the last question has failed.
    failed_at: Option<Mono>,
}

/// A subject, and whether its ids were found before.
type Lane = (String, bool);

#[derive(Debug)]
struct Answer {
    found: Option<Arc<Found>>,
    /// The number of its question, and when that began.
    number: u64,
    at: Mono,
}

impl Round {
    /// When the next round is due, whatever the registry does.
    #[must_use]
    pub const fn deadline(&self) -> Mono {
        self.deadline
    }
}

impl Memory {
    /// Begins the first round of a request, or the one after `last`.
    #[must_use]
    pub fn round(&self, now: Mono, last: Option<Round>) -> Round {
        let deadline = last.map_or_else(|| now.plus_ms(PATIENCE_MS), |it| it.deadline);
        Round {
            asked_before: last.map_or(self.asked, |it| it.asked_before),
            deadline,
            has_waited: last.is_some(),
            gives_up: deadline <= now || self.is_away(now),
        }
    }

    /// What is known of an id. If that is not new, it is asked for again.
    pub fn recall(&mut self, now: Mono, round: Round, wanted: &Wanted) -> Option<Recalled> {
        let Some(answer) = self.answers.get(wanted) else {
            // A round that gives up names nothing to wait for. The producer's next attempt shall find the answer.
            self.refresh(wanted);
            return None;
        };
        let recalled = Recalled {
            found: answer.found.clone(),
            is_current: answer.number > round.asked_before,
            may_pass: now < answer.at.plus_ms(PASSES_FOR_MS) || round.gives_up,
        };
        if answer.at.plus_ms(REFRESHED_AFTER_MS) <= now {
            self.refresh(wanted);
        }
        Some(recalled)
    }

    /// A round waits for these.
    pub fn want(&mut self, round: Round, all: &[Wanted]) {
        for wanted in all {
            let is_asked = self.asked > round.asked_before && self.is_asking(wanted);
            if !is_asked && !self.is_current(round, wanted) {
                self.queue(wanted);
            }
        }
    }

    /// Whether a round that waits for `all` is to be followed by the next.
    #[must_use]
    pub fn is_due(&self, now: Mono, round: Round, all: &[Wanted]) -> bool {
        self.round(now, Some(round)).gives_up || all.iter().all(|it| self.is_current(round, it))
    }

    /// Whether [`Self::next`] has a question.
    #[must_use]
    pub fn has_questions(&self) -> bool {
        !self.questions.is_empty()
    }

    /// The next question. [`Self::answered`] or [`Self::failed`] has to follow.
    pub fn next(&mut self, now: Mono) -> Option<Lookup> {
        assert!(self.asking.is_none(), "one question at a time");
        let later = self.questions.range((Excluded(&self.last_lane), Unbounded));
        self.last_lane = later.chain(&self.questions).next()?.0.clone();
        let lane = self.questions.get_mut(&self.last_lane)?;
        let (id, subject) = (lane.pop_front()?, self.last_lane.0.clone());
        if lane.is_empty() {
            self.questions.remove(&self.last_lane);
        }
        let wanted = Wanted { id, subject };
        self.question_count -= 1;
        self.asked += 1;
        self.asking = Some((wanted.clone(), now));
        let earlier = self.answers.get(&wanted).and_then(|it| it.found.clone());
        Some(Lookup { wanted, earlier })
    }

    /// The registry has this under the id, or nothing.
    pub fn answered(&mut self, found: Option<Found>) {
        let (wanted, at) = self.asking.take().expect("a question was asked");
        self.failed_at = None;
        let (found, number) = (found.map(Arc::new), self.asked);
        let answer = Answer { found, number, at };
        self.bytes -= self.answers.remove(&wanted).map_or(0, |it| it.bytes());
        self.make_room(answer.bytes());
        self.bytes += answer.bytes();
        self.answers.insert(wanted, answer);
    }

    /// The registry has not answered.
    pub fn failed(&mut self, now: Mono) {
        assert!(self.asking.take().is_some(), "a question was asked");
        self.failed_at = Some(now);
        // Batches that still come ask again. Without them the node comes to rest.
        (self.questions, self.question_count) = (BTreeMap::new(), 0);
    }

    /// About how much memory the answers take.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    fn is_away(&self, now: Mono) -> bool {
        let is_past = |at: Mono| at.plus_ms(PATIENCE_MS) <= now;
        self.failed_at.is_some_and(|at| !is_past(at))
            || self.asking.as_ref().is_some_and(|it| is_past(it.1))
    }

    fn is_current(&self, round: Round, wanted: &Wanted) -> bool {
        let answer = self.answers.get(wanted);
        answer.is_some_and(|it| it.number > round.asked_before)
    }

    fn is_asking(&self, wanted: &Wanted) -> bool {
        self.asking.as_ref().is_some_and(|it| it.0 == *wanted)
    }

    fn refresh(&mut self, wanted: &Wanted) {
        if !self.is_asking(wanted) {
            self.queue(wanted);
        }
    }

    fn queue(&mut self, wanted: &Wanted) {
        let answer = self.answers.get(wanted);
        let was_found = answer.is_some_and(|it| it.found.is_some());
        let lane = self.questions.entry((wanted.subject.clone(), was_found));
        let lane = lane.or_default();
        let has_room = self.question_count < MOST_QUESTIONS || lane.len() < LANE_QUESTIONS;
        if has_room && !lane.contains(&wanted.id) {
            lane.push_back(wanted.id);
            self.question_count += 1;
        }
    }

    /// Forgets half at a time: first ids that do not exist, and of each kind the oldest.
    fn make_room(&mut self, bytes: usize) {
        if self.bytes + bytes <= MOST_BYTES {
            return;
        }
        let mut all: Vec<_> = std::mem::take(&mut self.answers).into_iter().collect();
        all.sort_unstable_by_key(|(_, it)| (it.found.is_some(), it.number));
        for (wanted, answer) in all {
            if self.bytes + bytes > MOST_BYTES / 2 {
                self.bytes -= answer.bytes();
            } else {
                self.answers.insert(wanted, answer);
            }
        }
    }
}

impl Answer {
    fn bytes(&self) -> usize {
        ANSWER_BYTES + self.found.as_ref().map_or(0, |it| it.bytes)
    }
}

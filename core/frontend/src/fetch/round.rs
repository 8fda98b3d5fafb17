//! How a Fetch asks the shards, so that it gets its memory once and reads only what it will send.
//!
//! ```text
//! consumer   all shards at once, for what is in memory - some is not - in line - one shard after another
//! follower                                                                       one shard after another
//! ```
//!
//! Each shard in turn gets what the ones before have left of the limit. A Fetch that stands in line holds no records.

use chronik_memory::{Line, Place, Reservation, Room};
use chronik_messages::{
    FetchPart, FetchParts, FetchedPart, Reach, SessionChange, ShardId, ShardRequest, Ticket,
};
use chronik_model::{Now, mutant};

use super::{FetchSlot, part};
use crate::{Frontend, FrontendOutput, Slot};

/// What one shard is asked in a round.
pub(super) type Question = (ShardId, Vec<FetchPart>, Option<SessionChange>);

/// One pass over the shards of a Fetch.
#[derive(Debug, Default)]
pub(super) struct Round {
    /// Shards that have not answered.
    pub(super) outstanding: usize,
    /// Those of them that were not asked yet, the next one last.
    unasked: Vec<Question>,
    /// Most bytes of records, but for a first batch.
    pub(super) max_bytes: usize,
    /// Keeps the memory free until the records are read, and have reservations of their own.
    room: Option<Reservation>,
    /// Set while the Fetch waits for that memory.
    place: Option<Place>,
}

impl Round {
    /// Whether the Fetch waits for shards or for memory.
    pub(super) const fn is_under_way(&self) -> bool {
        self.outstanding > 0 || self.place.is_some()
    }
}

impl FetchSlot {
    /// Forgets what was found. Returns a question for each shard, in the order of their partitions from the place `first` on.
    fn questions(&mut self, ticket: Ticket, first: usize) -> Vec<Question> {
        self.moved = false;
        if let Some(questions) = self.questions_of_session(ticket) {
            return questions;
        }
        let share = self.wanted.len().div_ceil(self.shard_count.into());
        let question = |shard| (ShardId(shard), Vec::with_capacity(share), None);
        let mut questions: Vec<Question> = (0..self.shard_count).map(question).collect();
        for ((number, wanted), found) in (0..).zip(&self.wanted).zip(&mut self.found) {
            let Some(partition) = wanted.partition else {
                *found = Some(FetchedPart::empty(number, wanted.error));
                continue;
            };
            *found = None;
            let shard = ShardId::of(partition, self.shard_count);
            let question = questions.get_mut(usize::from(shard.0));
            let (_, parts, _) = question.expect("each shard has a question");
            parts.push(part(number, partition, wanted));
        }
        questions.retain(|(_, parts, _)| !parts.is_empty());
        questions.sort_unstable_by_key(|(_, parts, _)| {
            let mut places = parts.iter().map(|it| it.part as usize);
            places.find(|place| *place >= first).unwrap_or(usize::MAX)
        });
        questions
    }

    fn ask(&self, ticket: Ticket, question: Question, reach: Reach) -> FrontendOutput {
        let (shard, parts, session) = question;
        let found_bytes = if reach == Reach::All { self.bytes() } else { 0 };
        let parts = FetchParts {
            ticket,
            parts,
            rack: self.rack.clone(),
            is_committed: self.is_committed,
            omits_empty_batches: self.omits_empty_batches(),
            max_bytes: self.round.max_bytes.saturating_sub(found_bytes),
            at_least_one: found_bytes == 0,
            reach,
            watch: self.watches && !self.expired,
            enough_bytes: match self.omits_empty_batches() {
                true => usize::MAX,
                false => self.min_bytes.max(1),
            },
            replica: self.replica,
            session,
        };
        FrontendOutput::Shard(shard, ShardRequest::Fetch(parts))
    }

    /// Asks all shards for what is in memory, up to `room_bytes`. What they give beyond the limit costs nothing to drop.
    fn ask_all(
        &mut self,
        ticket: Ticket,
        room_bytes: Option<usize>,
        out: &mut Vec<FrontendOutput>,
    ) {
        let questions = self.questions(ticket, 0);
        self.round.outstanding = questions.len();
        self.round.max_bytes = self.max_bytes.min(room_bytes.unwrap_or(0));
        let reach = room_bytes.map_or(Reach::Nothing, |_| Reach::Tail);
        out.extend(questions.into_iter().map(|it| self.ask(ticket, it, reach)));
    }

    /// Begins to ask one shard after another. The first partition that had records comes first, as KIP-74 promises.
    fn ask_in_turn(&mut self, ticket: Ticket, room_bytes: usize, out: &mut Vec<FrontendOutput>) {
        let has_records = |it: &FetchedPart| it.bytes > 0 || it.needs_room;
        let mut found = self.found.iter();
        let first = found.position(|it| it.as_ref().is_some_and(has_records));
        self.round.unasked = self.questions(ticket, first.unwrap_or(0));
        self.round.unasked.reverse();
        self.round.outstanding = self.round.unasked.len();
        self.round.max_bytes = self.max_bytes.min(room_bytes);
        self.ask_next(ticket, out);
    }

    fn ask_next(&mut self, ticket: Ticket, out: &mut Vec<FrontendOutput>) {
        let next = self.round.unasked.pop();
        out.extend(next.map(|question| self.ask(ticket, question, Reach::All)));
    }

    fn read_in(&mut self, room: Room, ticket: Ticket, out: &mut Vec<FrontendOutput>) {
        (self.round.place, self.round.room) = (None, Some(room.reservation));
        if mutant!(FetchAsksForEachShard) && self.round.outstanding > 0 {
            return self.ask_next(ticket, out);
        }
        self.ask_in_turn(ticket, room.bytes, out);
    }

    /// Small as they may be, records hold what they were read into. They are read again at the end.
    pub(super) fn drop_records(&mut self) {
        for part in self.found.iter_mut().flatten() {
            part.records = Vec::new();
        }
    }
}

impl Frontend {
    /// Asks the shards involved for what they have.
    pub(super) fn start_round(&mut self, now: Now, ticket: Ticket, out: &mut Vec<FrontendOutput>) {
        let Some(Slot::Fetch(slot)) = self.connections.slot(ticket) else {
            return;
        };
        assert!(
            !slot.round.is_under_way(),
            "one round is under way at a time"
        );
        let memory = &self.env.config.memory;
        match slot.replica {
            Some(_) => slot.ask_in_turn(ticket, memory.replica_reply_bytes(), out),
            None => slot.ask_all(ticket, memory.tail_reply_bytes(), out),
        }
        self.judge(now, ticket, out);
    }

    /// A shard has answered. Asks the next one, or asks for memory. Returns whether the round is over instead.
    pub(super) fn continue_round(
        &mut self,
        now: Now,
        ticket: Ticket,
        out: &mut Vec<FrontendOutput>,
    ) -> bool {
        let Some(Slot::Fetch(slot)) = self.connections.slot(ticket) else {
            return false;
        };
        assert!(
            slot.round.outstanding > 0,
            "a shard answers each round once"
        );
        slot.round.outstanding -= 1;
        let asks_again = mutant!(FetchAsksForEachShard)
            && !slot.round.unasked.is_empty()
            && slot.round.room.is_some();
        if slot.round.outstanding > 0 && !asks_again {
            slot.ask_next(ticket, out);
            return false;
        }
        slot.round.room = None;
        if !asks_again {
            if !slot.found.iter().flatten().any(|part| part.needs_room) {
                return true;
            }
            let would_wait = self.env.config.memory.is_waited_in(Line::Reads);
            if slot.lists.is_none() && would_wait && !self.intake.lets_unlisted_wait(ticket) {
                return true;
            }
            slot.drop_records();
        }
        let (memory, waiter) = (&self.env.config.memory, self.env.waiter());
        match memory.ask(Line::Reads, waiter, slot.max_bytes) {
            Ok(room) => slot.read_in(room, ticket, out),
            Err(place) => {
                slot.round.place = Some(place);
                self.intake.wait_to_read(now.mono, ticket);
            }
        }
        false
    }

    /// Goes on with a Fetch that stands in line. Returns `false` if it is not its turn yet.
    pub(crate) fn read_if_granted(
        &mut self,
        ticket: Ticket,
        out: &mut Vec<FrontendOutput>,
    ) -> bool {
        let Some(Slot::Fetch(slot)) = self.connections.slot(ticket) else {
            panic!("{ticket:?} is no Fetch");
        };
        let place = slot.round.place.as_ref().expect("the Fetch stands in line");
        place
            .take()
            .map(|room| slot.read_in(room, ticket, out))
            .is_some()
    }
}

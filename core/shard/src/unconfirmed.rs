//! Fetches that would end before records which may be acknowledged already (rule Z14).
//!
//! A follower hears of the high watermark later than the producer does. A consumer that takes it for the leader would
//! meanwhile find the end of the partition too early. So the shard puts off reading until it has heard.

use std::time::Duration;

use chronik_messages::{FetchPart, FetchParts, Reach, Ticket};
use chronik_model::{Mono, Offset, TopicPartition, mutant};

use super::replicas::Replicas;

/// The leader tells a high watermark within 10 ms. What stays above it for this long was not acknowledged when the Fetch came.
const LONGEST_WAIT: Duration = Duration::from_millis(200);

/// The fetches that wait, oldest first.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed(Vec<Waiting>);

#[derive(Debug)]
struct Waiting {
    fetch: FetchParts,
    /// Where its partitions ended when it came.
    ends: Vec<(TopicPartition, Offset)>,
    deadline: Mono,
}

impl Unconfirmed {
    /// Keeps a Fetch, or gives it back if it need not wait.
    pub(super) fn hold(
        &mut self,
        now: Mono,
        replicas: &Replicas,
        fetch: FetchParts,
    ) -> Option<FetchParts> {
        // A consumer's Fetch that may read the disk has been here before, and has memory reserved.
        let is_new = fetch.replica.is_none() && fetch.reach != Reach::All;
        if !is_new || !replicas.try_view().is_some_and(|it| it.stages()) {
            return Some(fetch);
        }
        let end = |part| replicas.unconfirmed_end(part, fetch.is_committed);
        let ends = Vec::from_iter(fetch.parts.iter().filter_map(end));
        if ends.is_empty() || mutant!(StandInEndsEarly) {
            return Some(fetch);
        }
        let deadline = now + LONGEST_WAIT;
        self.0.push(Waiting {
            fetch,
            ends,
            deadline,
        });
        None
    }

    /// Takes the fetches whose wait is over.
    pub(super) fn release(&mut self, now: Mono, replicas: &Replicas) -> Vec<FetchParts> {
        let is_open = |(partition, end): &(TopicPartition, Offset)| {
            let log = replicas.slot_of(*partition).map(|it| replicas.held_log(it));
            log.is_some_and(|it| it.high_watermark() < it.log_end.min(*end))
        };
        let is_over = |it: &mut Waiting| it.deadline <= now || !it.ends.iter().any(is_open);
        Vec::from_iter(self.0.extract_if(.., is_over).map(|it| it.fetch))
    }

    pub(super) fn cancel(&mut self, ticket: Ticket) {
        self.0.retain(|it| it.fetch.ticket != ticket);
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.0.first().map(|it| it.deadline)
    }
}

impl Replicas {
    /// The log end of a staged partition that this node follows, if a consumer would find nothing although there is more.
    fn unconfirmed_end(
        &self,
        part: &FetchPart,
        is_committed: bool,
    ) -> Option<(TopicPartition, Offset)> {
        let partition = part.partition;
        if !self.view().is_staged(partition.topic_id) || self.led_slot(partition).is_some() {
            return None;
        }
        let log = self.held_log(self.readable(partition)?.0);
        let high_watermark = log.high_watermark();
        let bound = match is_committed {
            true => log.last_stable_offset(high_watermark),
            false => high_watermark,
        };
        (part.offset >= bound && high_watermark < log.log_end).then_some((partition, log.log_end))
    }
}

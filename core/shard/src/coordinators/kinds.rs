//! What a shard tells its coordinators, whichever their kind is.

use chronik_controller::MetadataDelta;
use chronik_coordinator::Coordinator;
use chronik_model::usage::{Full, StateUsage};
use chronik_model::{Mono, Now};
use chronik_status::StoppedCoordinator;
use chronik_storage::LogSlot;

use super::{Coordinating, Coordinators, Kind};
use crate::reads::ReadResult;
use crate::replicas::Replicas;

/// The list of kinds: evaluates `$body` for the host of each, in this order, and gives the results as an array.
macro_rules! each_kind {
    ($all:expr, |$host:ident| $body:expr) => {
        each_kind!($all, $host, $body, [groups, transactions, share_state])
    };
    ($all:expr, $host:ident, $body:expr, [$($kind:ident),*]) => {{
        let Coordinators { $($kind),* } = $all;
        [$({
            let $host = $kind;
            $body
        }),*]
    }};
}

impl Coordinators {
    /// Whether each partition of a topic has a coordinator.
    pub(crate) fn live_on(&self, topic: &str) -> bool {
        each_kind!(self, |host| host.topic()).contains(&topic)
    }

    /// When a coordinator wants a tick.
    #[inline]
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let [first, others @ ..] = each_kind!(self, |host| host.hosted.deadline());
        others
            .into_iter()
            .fold(first, |a, b| a.into_iter().chain(b).min())
    }

    /// Whether a load waits for more of this partition.
    #[inline]
    pub(crate) fn can_load(&self, slot: LogSlot) -> bool {
        each_kind!(self, |host| host.can_load(slot)).contains(&true)
    }

    /// Counts the coordinator with this number, of each kind. Returns whether there is any.
    pub(crate) fn add_usage(&self, number: usize, usage: &mut StateUsage) -> bool {
        let counted = each_kind!(self, |host| {
            let hosted = host.hosted.values().nth(number);
            hosted.inspect(|it| it.machine.add_usage(usage)).is_some()
        });
        counted.contains(&true)
    }

    /// Adds those that have stopped at a record.
    pub(crate) fn add_stopped(&self, replicas: &Replicas, found: &mut Vec<StoppedCoordinator>) {
        each_kind!(self, |host| found.extend(host.stopped(replicas)));
    }

    pub(crate) fn refuse_more_of(&mut self, full: &[Full]) {
        each_kind!(self, |host| host.refuse_more_of(full));
    }

    #[cfg(test)]
    pub(crate) fn hosts(&self, slot: LogSlot) -> bool {
        each_kind!(self, |host| host.hosted.contains_key(&slot)).contains(&true)
    }
}

impl Coordinating<'_> {
    /// This broker begins a leader epoch of a partition, which may have a coordinator.
    pub(crate) fn lead(mut self, slot: LogSlot) {
        each_kind!(self.all, |host| host.lead(slot, &mut self.cx));
    }

    /// This broker does not lead the partition any more.
    pub(crate) fn resign(mut self, slot: LogSlot) {
        each_kind!(self.all, |host| host.resign(slot, &mut self.cx));
    }

    /// The directory is offline. What the coordinators decided last may be lost, so none of them may answer.
    pub(crate) fn fail(mut self) {
        each_kind!(self.all, |host| host.fail(&mut self.cx));
    }

    /// New metadata, on which the partitions have acted.
    pub(crate) fn see_view(mut self, now: Now, delta: &MetadataDelta) {
        let cx = &mut self.cx;
        each_kind!(self.all, |host| host.load_if_skipping(now, cx));
        each_kind!(self.all, |host| Kind::see_view(host, now, delta, cx));
    }

    /// Does what is due in any coordinator.
    pub(crate) fn tick(mut self, now: Now) {
        each_kind!(self.all, |host| host.tick(now, &mut self.cx));
    }

    /// Goes on with every load that waits for nothing.
    pub(crate) fn load(mut self, now: Now) {
        each_kind!(self.all, |host| host.load(now, &mut self.cx));
    }

    /// More of a partition can be read.
    pub(crate) fn load_further(mut self, now: Now, slot: LogSlot) {
        each_kind!(self.all, |host| host.load_further(now, slot, &mut self.cx));
    }

    /// A read came back from disk. Returns whether it belongs to a load.
    pub(crate) fn take_read(mut self, now: Now, ticket: u64, read: &ReadResult) -> bool {
        let cx = &mut self.cx;
        each_kind!(self.all, |host| host.take_read(now, ticket, read, cx)).contains(&true)
    }
}

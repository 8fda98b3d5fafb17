//! The fetches that wait for records. News wakes the one that has waited longest. When that one has asked again or has left,
//! and there are still records, the next one is woken.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_messages::{Acquire, ShareReply, Ticket};
use chronik_model::TopicPartition;

use super::{Shares, key_of};
use crate::ShardOutputs;

/// The fetches that wait for one share-partition.
#[derive(Debug, Default)]
pub(super) struct Line {
    /// By their places.
    waiting: BTreeMap<u64, Ticket>,
    /// The one that this share-partition has woken.
    woken: Option<Ticket>,
}

/// A fetch that stands in the lines of its partitions.
#[derive(Debug)]
pub(super) struct Waiter {
    place: u64,
    group: Arc<str>,
    partitions: Vec<TopicPartition>,
    /// One of them has woken it.
    is_woken: bool,
}

impl Line {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether a fetch waits, and none is on its way.
    pub(super) fn wants_news(&self) -> bool {
        self.woken.is_none() && !self.is_empty()
    }

    /// If other partitions have woken all fetches, this one counts on the first of them.
    pub(super) fn wake_one(
        &mut self,
        waiters: &mut BTreeMap<Ticket, Waiter>,
        out: &mut ShardOutputs,
    ) {
        let mut tickets = self.waiting.values().copied();
        let woken = tickets.find(|ticket| wake(*ticket, waiters, out));
        self.woken = woken.or_else(|| self.waiting.values().next().copied());
    }

    pub(super) fn wake_all(self, waiters: &mut BTreeMap<Ticket, Waiter>, out: &mut ShardOutputs) {
        for ticket in self.waiting.into_values() {
            wake(ticket, waiters, out);
        }
    }
}

impl Shares {
    /// A fetch has found nothing, and waits.
    pub(super) fn join_lines(&mut self, request: Acquire, place: u64) {
        for partition in &request.partitions {
            if let Some(hosted) = self.touch(&key_of(&request.who.group, *partition)) {
                hosted.line.waiting.insert(place, request.ticket);
            }
        }
        let waiter = Waiter {
            place,
            group: request.who.group,
            partitions: request.partitions,
            is_woken: false,
        };
        let known = self.waiters.insert(request.ticket, waiter);
        assert!(known.is_none(), "a fetch asks a shard once at a time");
    }

    /// A fetch waits no more. Returns the place that it had.
    pub(super) fn leave_lines(&mut self, ticket: Ticket) -> Option<u64> {
        let waiter = self.waiters.remove(&ticket)?;
        for partition in waiter.partitions {
            let key = key_of(&waiter.group, partition);
            let Some(hosted) = self.hosted.get_mut(&key) else {
                continue;
            };
            hosted.line.waiting.remove(&waiter.place);
            let was_woken = hosted.line.woken.take_if(|it| *it == ticket).is_some();
            if was_woken || hosted.members.is_empty() {
                hosted.touch(&key, &mut self.touched);
            }
        }
        Some(waiter.place)
    }
}

/// Returns false for a fetch that is woken already.
fn wake(ticket: Ticket, waiters: &mut BTreeMap<Ticket, Waiter>, out: &mut ShardOutputs) -> bool {
    let waiter = waiters.get_mut(&ticket).expect("a line has only waiters");
    let was_asleep = !std::mem::replace(&mut waiter.is_woken, true);
    if was_asleep {
        out.tell_member(ticket, ShareReply::Ready);
    }
    was_asleep
}

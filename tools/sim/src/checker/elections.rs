//! Changes of leaders and ISRs in the metadata: they are counted, and before the first fault only a move may cause one.

use std::collections::BTreeMap;

use chronik_model::NodeId;
use chronik_node::{Cause, PartitionImage};

/// Counters that a range of cluster seeds has to move.
const NAMES: &[&str] = &[
    "controller-elections",
    "handovers",
    "isr-expansions",
    "isr-shrinks",
    "isr-shrinks-by-leader",
    "partitions-without-leader",
    "resignations",
    "rollbacks-of-unspread-entries",
    "truncations",
    "unsynced-records-lost",
];

/// Counts changes of leaders and ISRs, and checks that each has a cause.
#[derive(Debug)]
pub(super) struct Elections {
    pub(super) counts: BTreeMap<&'static str, u64>,
    pub(super) has_seen_fault: bool,
    /// From then on a partition may prefer another leader than its first.
    pub(super) has_seen_move: bool,
}

impl Default for Elections {
    fn default() -> Self {
        let causes = Cause::ALL.into_iter().filter_map(counter);
        Self {
            counts: NAMES
                .iter()
                .copied()
                .chain(causes)
                .map(|name| (name, 0))
                .collect(),
            has_seen_fault: false,
            has_seen_move: false,
        }
    }
}

impl Elections {
    pub(super) fn count(&mut self, name: &'static str, has_happened: bool) {
        if has_happened {
            *self.counts.entry(name).or_default() += 1;
        }
    }

    /// A partition has changed. Returns false if nothing can have caused that.
    pub(super) fn changed(
        &mut self,
        old: &PartitionImage,
        new: &PartitionImage,
        is_live: impl Fn(NodeId) -> bool,
    ) -> bool {
        let has_moved = old.replicas != new.replicas;
        self.has_seen_move |= has_moved;
        self.count("moves", has_moved && new.moving.is_none());
        let left = old
            .isr
            .iter()
            .find(|node| !new.isr.contains(node) && new.replicas.contains(node));
        let is_election = old.leader_epoch != new.leader_epoch;
        self.count("isr-shrinks", left.is_some());
        self.count(
            "isr-shrinks-by-leader",
            !is_election && left.is_some_and(|node| is_live(*node)),
        );
        self.count(
            "isr-expansions",
            !is_election && new.isr.len() > old.isr.len(),
        );
        self.count(
            "partitions-without-leader",
            old.leader.is_some() && new.leader.is_none(),
        );
        if let Some(name) = counter(new.cause) {
            self.count(name, is_election && new.leader.is_some());
        }
        let is_asked_for =
            self.has_seen_move && matches!(new.cause, Cause::Moved | Cause::Preferred);
        self.has_seen_fault || (left.is_none() && (!is_election || is_asked_for))
    }
}

const fn counter(cause: Cause) -> Option<&'static str> {
    Some(match cause {
        Cause::Created | Cause::Operator | Cause::Moved | Cause::Slow | Cause::Full => return None,
        Cause::Refused => "elections-refused",
        Cause::Ended => "elections-ended",
        Cause::Silent => "elections-silent",
        Cause::Restarted => "elections-restarted",
        Cause::Shutdown => "elections-shutdown",
        Cause::Stuck => "elections-stuck",
        Cause::Preferred => "elections-preferred",
        Cause::Eligible => "elections-eligible",
        Cause::BestLog => "elections-best-log",
        Cause::Unclean => "elections-unclean",
        Cause::Damaged => "elections-damaged",
    })
}

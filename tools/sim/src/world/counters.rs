//! What a run exercised: a run in which nothing was committed, crashed or recovered proves nothing.

use std::collections::BTreeMap;

use crate::plan::FaultKind;

/// Everything that is counted beside faults and errors, so that what never happened shows as zero.
const NAMES: [&str; 34] = [
    "batches-recovered",
    "bytes-received",
    "bytes-sent",
    "checkpoints",
    "checkpoints-failed",
    "commits",
    "commits-of-event-loops",
    "connections",
    "crashes-disk-write-underway",
    "crashes-journal-write-underway",
    "crashes-power",
    "crashes-process",
    "crashes-recovery",
    "disk-compactions",
    "disk-failures",
    "disk-operations",
    "disk-reads",
    "disk-syncs",
    "disk-writes",
    "frames-recovered",
    "journal-stuck",
    "metadata-snapshots",
    "offline",
    "operations",
    "out-of-space",
    "recoveries",
    "recoveries-clean",
    "recoveries-failed",
    "recoveries-rebuilt",
    "recoveries-torn",
    "requests",
    "resets",
    "starts",
    "stops-clean",
];

/// How often each kind of thing has happened in a run.
#[derive(Debug, Clone)]
pub struct Counters {
    counts: BTreeMap<&'static str, u64>,
}

impl Counters {
    /// Zero for everything that can happen to so many brokers.
    #[must_use]
    pub fn new(brokers: u16) -> Self {
        let kinds = FaultKind::ALL.into_iter().map(|(kind, _)| kind);
        let kinds =
            kinds.filter(|kind| !kind.is_lasting() && (brokers > 1 || !kind.needs_cluster()));
        Self::of(NAMES.into_iter().chain(kinds.map(fault_name)))
    }

    /// Zero for each of these.
    pub(crate) fn of(names: impl IntoIterator<Item = &'static str>) -> Self {
        Self {
            counts: names.into_iter().map(|name| (name, 0)).collect(),
        }
    }

    /// Zero for what can happen in a run with lasting faults.
    pub(super) fn expect_sickness(&mut self) {
        let kinds = FaultKind::ALL.into_iter().map(|(kind, _)| kind);
        for name in kinds.filter(|kind| kind.is_lasting()).map(fault_name) {
            self.add(name, 0);
        }
    }

    /// Adds to a counter.
    pub fn add(&mut self, name: &'static str, count: u64) {
        *self.counts.entry(name).or_default() += count;
    }

    /// A fault took effect.
    pub(crate) fn fault(&mut self, kind: FaultKind) {
        self.add(fault_name(kind), 1);
    }

    /// Counts by name.
    #[must_use]
    pub fn into_map(self) -> BTreeMap<&'static str, u64> {
        self.counts
    }
}

/// A fault's counter. `fault-crash` is one that was asked for, `crashes-process` one that happened.
const fn fault_name(kind: FaultKind) -> &'static str {
    match kind {
        FaultKind::Crash => "fault-crash",
        FaultKind::Power => "fault-power",
        FaultKind::Torn => "fault-torn",
        FaultKind::Fsync => "fault-fsync",
        FaultKind::Journal => "fault-journal",
        FaultKind::Io => "fault-io",
        FaultKind::Full => "fault-full",
        FaultKind::Slow => "fault-slow",
        FaultKind::Rot => "fault-rot",
        FaultKind::Checkpoint => "fault-checkpoint",
        FaultKind::Misdirect => "fault-misdirect",
        FaultKind::Reset => "fault-reset",
        FaultKind::Clog => "fault-clog",
        FaultKind::HalfOpen => "fault-half-open",
        FaultKind::Pause => "fault-pause",
        FaultKind::Clock => "fault-clock",
        FaultKind::Restart => "fault-restart",
        FaultKind::Wipe => "fault-wipe",
        FaultKind::Cut => "fault-cut",
        FaultKind::Stall => "fault-stall",
        FaultKind::Hang => "fault-hang",
        FaultKind::WrongClock => "fault-wrong-clock",
        FaultKind::Blackout => "fault-blackout",
        FaultKind::Rollback => "fault-rollback",
        FaultKind::SlowDisk => "fault-slow-disk",
        FaultKind::SlowLink => "fault-slow-link",
        FaultKind::Stutter => "fault-stutter",
        FaultKind::FullDisk => "fault-full-disk",
        FaultKind::Silence => "fault-silence",
        FaultKind::FlappingDisk => "fault-flapping-disk",
        FaultKind::ClosedPort => "fault-closed-port",
    }
}

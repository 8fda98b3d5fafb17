//! What a copier says of one partition. Its leader keeps that in memory, and gives it out with the partition's ends.

use std::collections::BTreeMap;

use chronik_model::codec::own;
use chronik_model::{Offset, fields};

/// How the copy of one partition stands. Times are in ms since 1970, by the leader's clock.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Progress {
    /// What the copier does.
    pub state: State,
    /// Why it waits or has stopped, and what to do; otherwise empty.
    pub reason: String,
    /// The source's high watermark when it was last seen.
    pub source_end: Option<Offset>,
    /// The log has all that the source had at this time. `None` until this leader has caught up once.
    pub caught_up_ms: Option<i64>,
    /// When this leader began to copy.
    pub begun_ms: i64,
    /// When this was written.
    pub reported_ms: i64,
    /// It lags by more than half of the topic's `retention.ms`.
    pub is_at_risk: bool,
    /// Since `begun_ms`.
    pub counts: Counts,
}

/// What a copier does with a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// It has yet to compare the log with the source's.
    #[default]
    Starting,
    /// The log has passed the comparison, and follows.
    Copying,
    /// The operator has paused the mirror.
    Paused,
    /// Something is in the way that usually passes, such as an election or a broker that is down.
    Waiting,
    /// Something is in the way that needs the operator.
    Stopped,
    /// The log is not the source's, and no part of it is known to be.
    Diverged,
}

/// What has happened to one partition, or to several.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Bytes of batches that were appended.
    pub copied_bytes: i64,
    /// Offsets that the source deleted before they were copied.
    pub missed_offsets: i64,
    /// Records that went to the topic `NAME.aside`.
    pub aside_records: i64,
    /// How often the log was emptied, to be copied anew.
    pub new_starts: i64,
}

/// The partitions of one topic, or those of them that one node leads.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Summary {
    /// How many are in each state, in the order of [`State::ALL`].
    pub partitions: [u32; State::ALL.len()],
    /// Offsets that the source has beyond their ends, as far as that is known.
    pub lag_offsets: i64,
    /// The largest [`Progress::lag_ms`].
    pub lag_ms: i64,
    /// How many are [`Progress::is_at_risk`].
    pub at_risk: u32,
    /// Their sums.
    pub counts: Counts,
}

/// What one node knows of one mirror.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeSummary {
    /// By topic, the partitions that it leads.
    pub topics: BTreeMap<String, Summary>,
    /// Of the groups that it coordinates and that live at the source: the age of the oldest offsets, in ms.
    pub offsets_age_ms: Option<i64>,
}

/// By mirror.
pub type Summaries = BTreeMap<String, NodeSummary>;

impl Progress {
    /// How old the newest state of the source is that the log has wholly. During a first copy, how long that has taken.
    #[must_use]
    pub fn lag_ms(&self) -> i64 {
        let since = self.caught_up_ms.unwrap_or(self.begun_ms);
        self.reported_ms.saturating_sub(since).max(0)
    }
}

impl State {
    /// From the best to the worst, after the first.
    pub const ALL: [Self; 6] = [
        Self::Starting,
        Self::Copying,
        Self::Paused,
        Self::Waiting,
        Self::Stopped,
        Self::Diverged,
    ];

    /// The word in a status and in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Copying => "copying",
            Self::Paused => "paused",
            Self::Waiting => "waiting",
            Self::Stopped => "stopped",
            Self::Diverged => "diverged",
        }
    }
}

impl Summary {
    /// Adds a partition whose log ends at `log_end`, if that is known.
    pub fn add(&mut self, progress: &Progress, log_end: Option<Offset>) {
        let ends = progress.source_end.zip(log_end);
        let lag = ends.map_or(0, |(source, here)| source.0.saturating_sub(here.0).max(0));
        self.partitions[progress.state as usize] += 1;
        self.lag_offsets = self.lag_offsets.saturating_add(lag);
        self.lag_ms = self.lag_ms.max(progress.lag_ms());
        self.at_risk += u32::from(progress.is_at_risk);
        self.counts.add(progress.counts);
    }

    /// The state that says most of them all: a bad one, if any has it.
    #[must_use]
    pub fn state(&self) -> State {
        let has = |state: &State| self.partitions[*state as usize] > 0;
        match State::ALL.into_iter().rfind(has) {
            Some(State::Copying) if has(&State::Starting) => State::Starting,
            worst => worst.unwrap_or_default(),
        }
    }
}

impl Counts {
    /// Adds other counts to these.
    pub const fn add(&mut self, other: Self) {
        self.copied_bytes = self.copied_bytes.saturating_add(other.copied_bytes);
        self.missed_offsets = self.missed_offsets.saturating_add(other.missed_offsets);
        self.aside_records = self.aside_records.saturating_add(other.aside_records);
        self.new_starts = self.new_starts.saturating_add(other.new_starts);
    }
}

fields! { own:
    struct Progress { state, reason, source_end, caught_up_ms, begun_ms, reported_ms, is_at_risk, counts }
    struct Counts { copied_bytes, missed_offsets, aside_records, new_starts }
    enum State { 0 => Starting, 1 => Copying, 2 => Paused, 3 => Waiting, 4 => Stopped, 5 => Diverged }
}

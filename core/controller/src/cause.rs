//! Why a broker is fenced, or why a partition got its leader. Causes stand in the metadata log, so every node tells the same.

use std::fmt;

use chronik_model::Form;

use crate::codec::{DecodeError, Writer};

/// The reason for a fencing or an election. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Cause {
    /// The partition still has its first leader.
    Created = 0,
    /// The broker's connections ended, and its address refuses new ones.
    Refused = 1,
    /// The broker's connections ended, and none came back in time.
    Ended = 2,
    /// The broker sent no heartbeat for a whole session.
    Silent = 3,
    /// A new process of the broker has started.
    Restarted = 4,
    /// The broker stops.
    Shutdown = 5,
    /// The broker's journal, or another of its threads, does not move.
    Stuck = 6,
    /// The first replica is in sync again.
    Preferred = 7,
    /// The ISR was empty, and an eligible replica that had not crashed took over.
    Eligible = 8,
    /// The ISR was empty, and the eligible replica with the best log took over.
    BestLog = 9,
    /// The new leader may lack acknowledged records.
    Unclean = 10,
    /// The log of a replica is damaged.
    Damaged = 11,
    /// An operator asked for the preferred leader.
    Operator = 12,
    /// A reassignment changed the replicas.
    Moved = 13,
    /// The leader was set aside as slow or silent.
    Slow = 14,
    /// The leader was set aside, as its disk is full.
    Full = 15,
}

impl Cause {
    /// Every cause.
    pub const ALL: [Self; 16] = [
        Self::Created,
        Self::Refused,
        Self::Ended,
        Self::Silent,
        Self::Restarted,
        Self::Shutdown,
        Self::Stuck,
        Self::Preferred,
        Self::Eligible,
        Self::BestLog,
        Self::Unclean,
        Self::Damaged,
        Self::Operator,
        Self::Moved,
        Self::Slow,
        Self::Full,
    ];

    /// One word, for logs and labels.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Refused => "refused",
            Self::Ended => "ended",
            Self::Silent => "silent",
            Self::Restarted => "restarted",
            Self::Shutdown => "shutdown",
            Self::Stuck => "stuck",
            Self::Preferred => "preferred",
            Self::Eligible => "eligible",
            Self::BestLog => "best-log",
            Self::Unclean => "unclean",
            Self::Damaged => "damaged",
            Self::Operator => "operator",
            Self::Moved => "moved",
            Self::Slow => "slow",
            Self::Full => "full",
        }
    }

    pub(crate) fn encode(self, out: &mut Writer) {
        out.uses(Form::Cause(self as u8));
        out.u8(self as u8);
    }

    pub(crate) fn decode(code: u8) -> Result<Self, DecodeError> {
        let known = Self::ALL.into_iter().find(|cause| *cause as u8 == code);
        known.ok_or(DecodeError::Invalid("cause"))
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

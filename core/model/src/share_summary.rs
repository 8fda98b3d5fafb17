//! What the stored state of a share-partition tells operators, and what that means for its lag.

use crate::codec::own;
use crate::{Offset, fields};

/// The member id of a relay begins with this. A record can not make a relay fail, so its deliveries use up no attempts.
pub const RELAY_PREFIX: &str = "chronik-relay-";

/// The records that a share-partition has given up without dead letters, and that no redrive has taken.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GivenUpSpans {
    /// Each first offset and end, in order. The log may not have them any more.
    pub spans: Vec<(Offset, Offset)>,
    /// Below this offset, the spans have other records too.
    pub exact_from: Offset,
}

/// The waiting and lost records of a share-partition. It is known without members, and survives its leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ShareSummary {
    /// The first offset that is neither finished nor waiting.
    pub first_unfinished: Offset,
    /// Records that wait for their time.
    pub waiting: u64,
    /// The earliest timestamp among them, in ms since 1970.
    pub earliest_ms: Option<i64>,
    /// Records that have used up their attempts, and have no dead letter.
    pub given_up: u64,
    /// Records that were deleted before they were finished.
    pub expired: u64,
    /// When one of those two counts rose last, in ms since 1970.
    pub last_loss_ms: Option<i64>,
}

fields! { own:
    struct GivenUpSpans { spans, exact_from }
    struct ShareSummary { first_unfinished, waiting, earliest_ms, given_up, expired, last_loss_ms }
}

impl ShareSummary {
    /// When the next waiting record is due in a group with this delay, in ms since 1970. Without a delay it is due now.
    #[must_use]
    pub fn next_due_ms(&self, delay_ms: Option<i64>, now_ms: i64) -> Option<i64> {
        let earliest_ms = self.earliest_ms?;
        Some(match delay_ms {
            Some(delay_ms) => earliest_ms.saturating_add(delay_ms),
            None => earliest_ms.min(now_ms),
        })
    }

    /// The same, if that time has come. The lag is then at least 1: how many records are due is known only by reading them.
    #[must_use]
    pub fn due_since_ms(&self, delay_ms: Option<i64>, now_ms: i64) -> Option<i64> {
        (self.next_due_ms(delay_ms, now_ms)).filter(|due_ms| *due_ms <= now_ms)
    }
}

//! A producer that keeps sending to a node which does not lead is told once that this node leads (rule L6).
//!
//! While a leader has resigned, it names its heir and the others name it, all in one leader epoch. If librdkafka hears both
//! before it has moved the partition, it ends at the heir with the leader's id. It takes the heir for a preferred replica then,
//! and stays until it hears another id. After this node's id, the next answer moves it to the leader.

use chronik_messages::ConnectionId;
use chronik_model::{Mono, Now, TopicPartition};

use crate::Frontend;

/// A producer that is refused for so long has ignored the leader that each refusal names.
const ASTRAY_MS: i64 = 3_000;
/// A longer pause ends a row of refusals. Producers wait up to a second between two tries.
const PAUSE_MS: i64 = 2_000;

/// The partitions of other leaders that one connection sends to.
#[derive(Debug, Default)]
pub(crate) struct Strays {
    /// Sorted by partition.
    rows: Vec<Stray>,
    /// When the newest refusal was.
    last: Mono,
}

/// A row of refusals.
#[derive(Debug)]
struct Stray {
    partition: TopicPartition,
    first: Mono,
    last: Mono,
}

impl Stray {
    fn is_due(&self, now: Now) -> bool {
        self.first.plus_ms(ASTRAY_MS) <= now.mono && now.mono < self.last.plus_ms(PAUSE_MS)
    }
}

impl Strays {
    /// Whether all rows have ended. The connection drops them then, so that its requests do not look through them.
    pub(crate) fn have_ended(&self, now: Now) -> bool {
        self.last.plus_ms(PAUSE_MS) <= now.mono
    }

    /// The partitions for which a refusal names this node, sorted.
    #[cold]
    pub(crate) fn due(&self, now: Now) -> Vec<TopicPartition> {
        let due = self.rows.iter().filter(|it| it.is_due(now));
        due.map(|it| it.partition).collect()
    }
}

impl Frontend {
    /// A Produce has failed for these partitions, and its response is written.
    #[cold]
    pub(crate) fn note_strays(&mut self, now: Now, id: ConnectionId, failed: &[TopicPartition]) {
        let is_elsewhere = |partition: &TopicPartition| {
            let state = self.env.view.image.partition(*partition);
            state.is_some_and(|it| it.leader.is_some_and(|it| it != self.env.view.node_id))
        };
        let failed: Vec<_> = failed.iter().copied().filter(is_elsewhere).collect();
        let connection = self.connections.get(id);
        let Some(connection) = connection.filter(|it| !it.is_java && !failed.is_empty()) else {
            return;
        };
        let strays = connection.strays.get_or_insert_default();
        strays.last = now.mono;
        let strays = &mut strays.rows;
        strays.retain(|it| now.mono < it.last.plus_ms(PAUSE_MS));
        for partition in failed {
            let (first, last) = (now.mono, now.mono);
            match strays.binary_search_by_key(&partition, |it| it.partition) {
                Ok(place) if strays[place].is_due(now) => {
                    strays.remove(place);
                }
                Ok(place) => strays[place].last = last,
                Err(place) => strays.insert(
                    place,
                    Stray {
                        partition,
                        first,
                        last,
                    },
                ),
            }
        }
    }
}

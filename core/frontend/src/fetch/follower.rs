//! The fetch session of a follower of 0.4.0 (KIP-227). A newer follower's Fetch waits for nothing, and gets no session.
//!
//! It belongs to the connection, so consumers can not crowd it out, and its id is always the same. The frontend checks its
//! epochs and passes on its changes. The shards keep its partitions, and answer with those that have news
//! (`core/shard/src/feeds.rs`).

use std::collections::{BTreeMap, BTreeSet};

use chronik_messages::{ConnectionId, FetchPart, FetchedPart, SessionChange, ShardId, Ticket};
use chronik_model::{BrokerEpoch, ErrorCode, NodeId, Now, TopicPartition};
use chronik_protocol::TopicRef;
use chronik_protocol::fetch::FetchRequest;

use super::round::Question;
use super::session::{FINAL, OPEN, TopicKey, Wanted, named};
use super::sessions::{Opened, Opener};
use super::{FetchSlot, TOPIC_ID_VERSION};
use crate::{Frontend, FrontendOutput, Slot};

/// The id of every follower's session.
pub(super) const SESSION_ID: i32 = 1;

/// What a Fetch changes in each shard of its session. The first round takes the changes away.
pub(super) type Changes = BTreeMap<ShardId, (Vec<FetchPart>, SessionChange)>;

/// Marks a follower's connection, and has what its fetch session or its stream needs.
#[derive(Debug, Default)]
pub(crate) struct FollowerSession {
    /// The follower, and the epoch that its next Fetch must carry.
    expected: Option<((NodeId, BrokerEpoch), i32)>,
    pub(super) shards: BTreeSet<ShardId>,
    /// How many reports have come, if the connection is a replication stream.
    pub(super) reports: u64,
}

impl FollowerSession {
    /// The shards that have a part of it.
    pub(crate) fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.shards.iter().copied()
    }

    fn change(&mut self, fetch: &FetchRequest<'_>, shard_count: u16) -> Result<Changes, ErrorCode> {
        let (follower, epoch) = ((fetch.replica_id, fetch.replica_epoch), fetch.session_epoch);
        if epoch != OPEN {
            let expected = self
                .expected
                .take()
                .filter(|_| fetch.session_id == SESSION_ID);
            if expected.ok_or(ErrorCode::FetchSessionIdNotFound)? != (follower, epoch) {
                return Err(ErrorCode::InvalidFetchSessionEpoch);
            }
        }
        self.expected = Some((follower, epoch.checked_add(1).unwrap_or(1)));
        let mut changes = Changes::new();
        let place = |topic, partition| {
            let TopicRef::Id(topic_id) = topic else {
                panic!("this version names topics by id")
            };
            let partition = TopicPartition {
                topic_id,
                partition,
            };
            (ShardId::of(partition, shard_count), partition)
        };
        for topic in fetch.topics.clone() {
            for asked in topic.partitions {
                let (shard, partition) = place(topic.topic, asked.index);
                let wanted = Wanted::new(TopicKey::Id(partition.topic_id), &asked);
                let (parts, _) = changes.entry(shard).or_default();
                parts.push(super::part(0, partition, &wanted));
            }
        }
        for topic in fetch.forgotten_topics.clone() {
            for index in topic.partitions {
                let (shard, partition) = place(topic.topic, index);
                changes
                    .entry(shard)
                    .or_default()
                    .1
                    .forgotten
                    .push(partition);
            }
        }
        self.shards.extend(changes.keys());
        for shard in self.shards() {
            changes.entry(shard).or_default().1.is_new = epoch == OPEN;
        }
        Ok(changes)
    }
}

impl FetchSlot {
    /// What the shards of a follower's session are asked, if there is such a session. The first ones may fill the answer, so
    /// they take turns.
    pub(super) fn questions_of_session(&mut self, ticket: Ticket) -> Option<Vec<Question>> {
        let changes = self.changes.as_mut()?;
        self.wanted.clear();
        self.found.clear();
        let mut questions = Vec::from_iter(changes.iter_mut().map(|(shard, change)| {
            let (parts, change) = std::mem::take(change);
            (*shard, parts, Some(change))
        }));
        let first = ticket
            .request
            .checked_rem(questions.len() as u64)
            .unwrap_or(0);
        questions.rotate_left(usize::try_from(first).expect("it is below a length"));
        Some(questions)
    }
}

impl Frontend {
    /// Opens or continues the session of a Fetch, be it a follower's or a consumer's.
    ///
    /// # Errors
    /// The request does not continue a session: its sender opens a new one.
    pub(super) fn open_session(
        &mut self,
        now: Now,
        id: ConnectionId,
        fetch: &FetchRequest<'_>,
        version: i16,
    ) -> Result<(Opened, Option<Changes>), ErrorCode> {
        let by_id = version >= TOPIC_ID_VERSION;
        if !(fetch.is_from_follower() && self.is_from_broker(id)) {
            let opener = Opener {
                now: now.mono,
                image: &self.env.view.image,
                slots: crate::session_slots(&self.env.view),
                ids: &mut self.session_ids,
            };
            return Ok((self.env.config.sessions.open(fetch, by_id, opener)?, None));
        }
        let shard_count = self.env.config.shard_count;
        let connection = self.connections.of_request(id);
        connection.traffic.exempt();
        let session = connection.follower.get_or_insert_default();
        if !by_id || fetch.max_wait_ms <= 0 || fetch.session_epoch == FINAL {
            let opened = Opened {
                wanted: named(fetch, &self.env.view.image),
                ..Opened::default()
            };
            return Ok((opened, None));
        }
        let changes = session.change(fetch, shard_count)?;
        let opened = Opened {
            session_id: SESSION_ID,
            ..Opened::default()
        };
        Ok((opened, Some(changes)))
    }

    /// A shard has answered its part of a round of a follower's session.
    pub(crate) fn fed(
        &mut self,
        now: Now,
        ticket: Ticket,
        parts: Vec<(TopicPartition, FetchedPart)>,
        out: &mut Vec<FrontendOutput>,
    ) {
        // The connection may be closed by now.
        if let Some(Slot::Fetch(slot)) = self.connections.slot(ticket) {
            assert!(
                slot.changes.is_some(),
                "only a follower's session has feeds"
            );
            for (partition, found) in parts {
                slot.wanted.push(Wanted::answered(partition));
                slot.found.push(Some(found));
            }
            self.fetched(now, ticket, Vec::new(), out);
        }
    }
}

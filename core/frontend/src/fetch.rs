//! Fetch (key 1), versions 4 to 18.
//!
//! A fetch is read in rounds: each shard involved reads what it has and, if asked, watches for more.
//! Enough bytes, an error or the deadline end it. The batch that holds the wanted offset comes whole,
//! and at least one batch comes whatever the limits say (KIP-74). Sessions (KIP-227) answer only
//! partitions with news. Records end at the high watermark. With `read_committed` they end at the last
//! stable offset, and come with the aborted transactions among them, whose records the client leaves out.
//!
//! KIP-320 (leader epochs, v9), KIP-392 (v11; consumers may read from followers), KIP-516
//! (topic ids, v13), KIP-595 (diverging epochs, v12), KIP-951 (v16).

mod bucket;
mod empty_batches;
mod follower;
mod round;
mod session;
mod sessions;
pub(crate) mod share;
mod stream;

use std::sync::Arc;

use bytes::Bytes;
use chronik_messages::{
    ConnectionId, FetchPart, FetchedPart, InBucket, Noted, NotedTraffic, ReplyPiece, ReplyPieces,
    ShardId, ShardRequest, Ticket,
};
use chronik_model::rights::Operation::Read;
use chronik_model::staging::RackBytes;
use chronik_model::{BrokerEpoch, ErrorCode, Mono, NodeId, Now, TopicPartition};
use chronik_protocol::ApiKey;
use chronik_protocol::api_key::is_flexible;
use chronik_protocol::fetch::{
    EpochEndOffset, FetchPartitionResponse, FetchPiece, FetchRequest, FetchResponseFrame,
    FetchResponseWriter, IsolationLevel,
};
use chronik_protocol::messages::{FetchResponse, encode_response};

use super::{Frontend, FrontendOutput, Observation, Slot};
use crate::api::{HandlerError, Request};
pub(crate) use follower::FollowerSession;
use round::Round;
use session::Wanted;
pub use sessions::FetchSessions;
use sessions::{Listed, Opened, SharedSession};

/// The first version that followers serve.
const FOLLOWER_VERSION: i16 = 11;
/// The first version that names topics by id.
const TOPIC_ID_VERSION: i16 = 13;
/// The first version that names the leader and its address with an error.
const LEADER_HINT_VERSION: i16 = 16;

/// A Fetch request in flight.
#[derive(Debug)]
pub(crate) struct FetchSlot {
    version: i16,
    correlation_id: i32,
    session_id: i32,
    session: Option<SharedSession>,
    /// Leave out partitions without news.
    incremental: bool,
    /// See [`chronik_messages::FetchParts::rack`].
    rack: Option<Arc<str>>,
    /// See [`chronik_messages::FetchParts::is_committed`].
    is_committed: bool,
    min_bytes: usize,
    max_bytes: usize,
    wanted: Vec<Wanted>,
    found: Vec<Option<FetchedPart>>,
    /// Counts those two lists. `None` if the node has no room for them, so that the Fetch must not wait.
    lists: Option<Listed>,
    round: Round,
    watches: bool,
    /// A watched partition moved while a round was under way.
    moved: bool,
    expired: bool,
    max_wait_ms: i32,
    /// The node whose replicas ask.
    replica: Option<(NodeId, BrokerEpoch)>,
    /// Set in the session of a follower of 0.4.0. Then `wanted` has the partitions that the shards answer with.
    changes: Option<follower::Changes>,
    /// A shard has turned to the bucket for it.
    reads_bucket: bool,
    /// No load from the bucket makes it wait any longer.
    is_wait_final: bool,
    skipped: empty_batches::Skipped,
    /// Set once it has begun.
    deadline: Option<Mono>,
    shard_count: u16,
}

impl FetchSlot {
    /// The shards that own the partitions.
    pub(crate) fn shards(&self) -> Vec<ShardId> {
        if let Some(changes) = &self.changes {
            return changes.keys().copied().collect();
        }
        let owners = self.wanted.iter().filter_map(|wanted| wanted.partition);
        let owners = owners.map(|partition| ShardId::of(partition, self.shard_count));
        let shards = (0..self.shard_count).map(ShardId);
        shards
            .filter(|shard| owners.clone().any(|it| it == *shard))
            .collect()
    }

    /// When it is answered with what there is; `None` before it begins.
    pub(crate) const fn deadline(&self) -> Option<Mono> {
        self.deadline
    }

    fn bytes(&self) -> usize {
        self.found.iter().flatten().map(|part| part.bytes).sum()
    }

    /// Empties partitions that the answer has no room for. Shards that are asked at once may each give the limit, or a first
    /// batch that is larger (KIP-74): one such is enough.
    fn keep_to_max_bytes(&mut self) {
        let mut bytes = 0;
        for part in self.found.iter_mut().flatten() {
            if bytes > 0 && bytes + part.bytes > self.round.max_bytes {
                (part.records, part.bytes) = (Vec::new(), 0);
            }
            bytes += part.bytes;
        }
    }

    /// What a shard's partitions have in the answer, for those who count.
    fn sent_from(&self, shard: ShardId) -> impl Iterator<Item = Noted> {
        let parts = self.wanted.iter().zip(&self.found);
        parts.filter_map(move |(wanted, found)| {
            let partition = wanted.partition?;
            let bytes = found.as_ref().map_or(0, |found| found.bytes as u64);
            let is_sent = bytes > 0 && ShardId::of(partition, self.shard_count) == shard;
            let what = NotedTraffic::Sent(bytes);
            is_sent.then_some(Noted { partition, what })
        })
    }

    /// Whether the answer can not get better by waiting. Where a read could not give everything that
    /// is there, the client has to ask again, and may do so at once.
    fn is_enough(&self) -> bool {
        let is_final =
            |part: &FetchedPart| !part.error.is_none() || part.diverging.is_some() || part.more;
        self.expired
            || !self.watches
            // A consumer that closes its session asks for nothing, and waits for the answer.
            || (self.wanted.is_empty() && self.changes.is_none())
            || self.bytes() >= self.min_bytes
            || self.found.iter().flatten().any(is_final)
    }
}

// Wherever a ticket finds no slot here, the fetch was answered or its connection closed while a message was on its way.
impl Frontend {
    /// Takes a fetch, which begins when those before it are answered.
    pub(crate) fn fetch(
        &mut self,
        now: Now,
        id: ConnectionId,
        request: &Request<'_>,
    ) -> Result<(), HandlerError> {
        let (fetch, is_impostor) = self.read_fetch(now, id, request)?;
        let (opened, changes) = match self.open_session(now, id, &fetch, request.version) {
            Ok(opened) => opened,
            Err(error) => {
                let reply = refusal(request.version, request.correlation_id, error)?;
                self.connections.push(id, Slot::Ready(reply));
                return Ok(());
            }
        };
        let Opened {
            session_id,
            session,
            incremental,
            mut wanted,
        } = opened;
        if self.env.view.authorizer.is_some() && !fetch.is_from_follower() {
            self.refuse_unreadable(now, id, &mut wanted, is_impostor);
        }
        let connection = self.connections.of_request(id);
        let (allowance, forwards) = (
            self.throttles.fetch_allowance(connection),
            connection.forwards,
        );
        let limit = allowance.min(self.env.view.broker.network.fetch_max_bytes);
        let max_bytes = usize::try_from(fetch.max_bytes).unwrap_or(0).min(limit);
        // More than the answer may hold is never there.
        let min_bytes = usize::try_from(fetch.min_bytes).unwrap_or(0).min(max_bytes);
        let may_follow =
            request.version >= FOLLOWER_VERSION && !fetch.is_from_follower() && !forwards;
        let replica = (fetch.is_from_follower() && self.is_from_broker(id))
            .then_some((fetch.replica_id, fetch.replica_epoch));
        // A follower never waits for memory, and for records only in a session.
        let lists = self.list_fetch(now, id, replica.map_or(wanted.len(), |_| 0));
        let may_wait = lists.is_some() && (replica.is_none() || changes.is_some());
        let slot = FetchSlot {
            version: request.version,
            correlation_id: request.correlation_id,
            session_id,
            session,
            incremental,
            rack: may_follow.then(|| fetch.rack_id.into()),
            is_committed: fetch.isolation_level == IsolationLevel::ReadCommitted
                && replica.is_none(),
            min_bytes,
            max_bytes,
            found: wanted.iter().map(|_| None).collect(),
            round: Round::default(),
            watches: fetch.min_bytes > 0 && fetch.max_wait_ms > 0 && may_wait,
            lists,
            moved: false,
            expired: false,
            max_wait_ms: fetch.max_wait_ms,
            replica,
            changes,
            reads_bucket: false,
            is_wait_final: false,
            skipped: empty_batches::Skipped::default(),
            deadline: None,
            shard_count: self.env.config.shard_count,
            wanted,
        };
        if slot.replica.is_some() || (slot.wanted.is_empty() && self.is_from_broker(id)) {
            self.end_last_fetch(now, id);
        }
        self.connections.push(id, Slot::Fetch(Box::new(slot)));
        Ok(())
    }

    /// Counts the lists of a Fetch. If the node has no room for them, the Fetch is answered at once, and its connection
    /// waits instead, which takes no memory.
    fn list_fetch(&mut self, now: Now, id: ConnectionId, partitions: usize) -> Option<Listed> {
        let lists = self.env.config.sessions.list(partitions);
        if lists.is_none() {
            self.intake.rest(now.mono, self.connections.of_request(id));
        }
        lists
    }

    /// A forwarding listener opens no sessions: the next Fetch may have to be divided among leaders. Neither does an
    /// impostor, who names a replica id without the right of a node. The flag says that it is one; its replica id is gone.
    fn read_fetch<'a>(
        &mut self,
        now: Now,
        id: ConnectionId,
        request: &Request<'a>,
    ) -> Result<(FetchRequest<'a>, bool), HandlerError> {
        let mut fetch = FetchRequest::decode(request.body, request.version)?;
        let is_impostor = fetch.is_from_follower()
            && self.env.view.authorizer.is_some()
            && !self.context(now, id, Some(ApiKey::Fetch)).acts_as_node();
        if is_impostor {
            (fetch.replica_id, fetch.session_epoch) = (NodeId(-1), -1);
        }
        if is_impostor || self.connections.of_request(id).forwards {
            fetch.session_id = 0;
            if fetch.session_epoch == 0 {
                fetch.session_epoch = -1;
            }
        }
        Ok((fetch, is_impostor))
    }

    /// Checks all partitions with every request, those that a session remembers too.
    fn refuse_unreadable(&self, now: Now, id: ConnectionId, wanted: &mut [Wanted], all: bool) {
        let refused = if all {
            vec![true; wanted.len()]
        } else {
            let topics = wanted.iter().map(|it| it.topic.reference());
            let context = self.context(now, id, Some(ApiKey::Fetch));
            context.refused_topics(Read, topics)
        };
        for (part, _) in wanted.iter_mut().zip(refused).filter(|(_, it)| *it) {
            (part.partition, part.error) = (None, ErrorCode::TopicAuthorizationFailed);
        }
    }

    /// A forwarding node sends an empty Fetch when another leader has answered, and a follower of 0.4.0 sends a second one
    /// when its partitions have changed. The first one then stops waiting.
    fn end_last_fetch(&mut self, now: Now, id: ConnectionId) {
        if let Some(connection) = self.connections.get(id) {
            connection.is_of_node = true;
        }
        let next = self.connections.next_ticket(id);
        let ticket = Ticket {
            request: next.request.saturating_sub(1),
            ..next
        };
        if let Some(Slot::Fetch(last)) = self.connections.slot(ticket) {
            (last.max_wait_ms, last.is_wait_final) = (0, true);
            if let Some(deadline) = &mut last.deadline {
                let armed = std::mem::replace(deadline, now.mono);
                self.timers.disarm(armed, ticket);
                self.timers.arm(now.mono, ticket);
            }
        }
    }

    /// Starts a fetch: its reply would be the next of its connection.
    pub(crate) fn begin_fetch(&mut self, now: Now, ticket: Ticket, out: &mut Vec<FrontendOutput>) {
        let Some(Slot::Fetch(slot)) = self.connections.slot(ticket) else {
            return self.lend(now, out, |cx, shares, _| shares.begin(cx, ticket));
        };
        if slot.deadline.is_some() {
            // Its turn was noticed more than once in this step.
            return;
        }
        let deadline = now.mono.plus_ms(i64::from(slot.max_wait_ms));
        slot.deadline = Some(deadline);
        if slot.watches {
            self.timers.arm(deadline, ticket);
        }
        self.start_round(now, ticket, out);
    }

    /// A shard has answered its part of a round.
    pub(crate) fn fetched(
        &mut self,
        now: Now,
        ticket: Ticket,
        parts: Vec<FetchedPart>,
        out: &mut Vec<FrontendOutput>,
    ) {
        let Some(Slot::Fetch(slot)) = self.connections.slot(ticket) else {
            return;
        };
        for part in parts {
            slot.reads_bucket |= part.bucket != InBucket::No;
            let place = slot.found.get_mut(part.part as usize);
            let known = place
                .expect("a shard answers what it was asked")
                .replace(part);
            assert!(known.is_none(), "one shard answers for each partition");
        }
        if !self.continue_round(now, ticket, out) {
            return;
        }
        let Some(Slot::Fetch(slot)) = self.connections.slot(ticket) else {
            return;
        };
        let reads_on = slot.omits_empty_batches() && slot.skip_empty_batches();
        if slot.reads_bucket {
            let until = now.mono + self.env.view.broker.remote.fetch_max_wait;
            if let Some(shard) = slot.wait_for_bucket(ticket, until, &mut self.timers) {
                self.connections.of_request(ticket.connection).bucket_shard = Some(shard);
            }
        }
        if reads_on {
            return self.start_round(now, ticket, out);
        }
        self.judge(now, ticket, out);
    }

    /// A watched partition moved.
    pub(crate) fn fetch_ready(&mut self, now: Now, ticket: Ticket, out: &mut Vec<FrontendOutput>) {
        let Some(Slot::Fetch(slot)) = self.connections.slot(ticket) else {
            return;
        };
        if slot.round.is_under_way() {
            slot.moved = true;
        } else {
            self.start_round(now, ticket, out);
        }
    }

    /// A fetch has waited as long as it wants to.
    pub(crate) fn fetch_expired(
        &mut self,
        now: Now,
        ticket: Ticket,
        out: &mut Vec<FrontendOutput>,
    ) {
        let Some(Slot::Fetch(slot)) = self.connections.slot(ticket) else {
            return;
        };
        slot.expired = true;
        // A follower gets the high watermarks that have moved meanwhile.
        if !slot.round.is_under_way() && (slot.bytes() > 0 || slot.changes.is_some()) {
            self.start_round(now, ticket, out);
        } else {
            self.judge(now, ticket, out);
        }
    }

    /// No Fetch or ShareFetch that a connection has sent so far waits for further records.
    pub(crate) fn end_fetch_waits(
        &mut self,
        now: Now,
        id: ConnectionId,
        out: &mut Vec<FrontendOutput>,
    ) {
        let connection = self.connections.get(id).expect("it is open");
        for slot in connection.slots_mut() {
            if let Slot::Fetch(fetch) = slot {
                fetch.expired = true;
            }
        }
        let begun = connection.waiting_fetches().next().map(|it| it.0);
        if let Some(request) = begun {
            self.fetch_expired(now, self.connections.ticket(id, request), out);
        }
        self.lend(now, out, |cx, shares, _| shares.end_waits(cx, id, None));
    }

    /// Ends the fetch if this round brought enough, starts another if something moved meanwhile.
    fn judge(&mut self, now: Now, ticket: Ticket, out: &mut Vec<FrontendOutput>) {
        let Some(Slot::Fetch(slot)) = self.connections.slot(ticket) else {
            return;
        };
        if slot.round.is_under_way() {
            return;
        }
        if !slot.is_enough() {
            slot.drop_records();
            if slot.moved {
                self.start_round(now, ticket, out);
            }
            return;
        }
        slot.restore_skipped_batches();
        slot.keep_to_max_bytes();
        let (version, bytes) = (slot.version, slot.bytes());
        let is_counted = slot.replica.is_none() && bytes > 0 && self.throttles.is_on;
        let is_withheld = is_counted && {
            let connection = self.connections.of_request(ticket.connection);
            !self
                .throttles
                .count_fetched(now, connection, ticket.request, version, bytes)
        };
        let Some(Slot::Fetch(slot)) = self.connections.slot(ticket) else {
            return;
        };
        for part in slot.found.iter_mut().flatten().filter(|_| is_withheld) {
            (part.records, part.bytes) = (Vec::new(), 0);
        }
        for shard in slot.shards() {
            if slot.watches {
                out.push(FrontendOutput::Shard(
                    shard,
                    ShardRequest::CancelFetch(ticket),
                ));
            }
            let sent: Vec<Noted> = slot.sent_from(shard).collect();
            if !sent.is_empty() && slot.replica.is_none() {
                out.push(FrontendOutput::Shard(shard, ShardRequest::Count(sent)));
            }
        }
        let Some(slot) = self.connections.slot(ticket).and_then(Slot::take_fetch) else {
            return;
        };
        if slot.lists.is_none() && slot.bytes() > 0 {
            self.connections.end_rest(ticket.connection);
        }
        if let Some(deadline) = slot.deadline {
            self.timers.disarm(deadline, ticket);
        }
        let is_referred =
            slot.replica.is_none() && self.note_fetched(now, ticket.connection, &slot);
        // Its consumer then names all partitions, so that its next Fetch can be forwarded.
        let reply = match is_referred && slot.incremental {
            true => refusal(
                slot.version,
                slot.correlation_id,
                ErrorCode::InvalidFetchSessionEpoch,
            ),
            false => self.encode_fetch(ticket.connection, *slot),
        };
        self.connections.fill(ticket, reply, out);
    }

    /// Counts the answer to a consumer, and notes what it is refused. Returns whether the leader has to be asked for a
    /// partition in whose place this node stands: only that can say whether an offset is out of range (rule Z10).
    fn note_fetched(&mut self, now: Now, id: ConnectionId, slot: &FetchSlot) -> bool {
        let connection = self.connections.of_request(id);
        let (mut failed, mut refused) = (false, Vec::new());
        for (wanted, found) in slot.wanted.iter().zip(slot.found.iter().flatten()) {
            failed |= !found.error.is_none();
            let Some(partition) = wanted.partition else {
                continue;
            };
            let (what, bytes) = ((partition.topic_id, RackBytes::Consumed), found.bytes);
            (self.racks).count_batch(now.mono, connection.origin, what, (bytes, bytes));
            refused.extend((found.error == ErrorCode::NotLeaderOrFollower).then_some(partition));
        }
        let bytes = slot.bytes() as u64;
        self.observations
            .push(Observation::Fetched { bytes, failed });
        if refused.is_empty() {
            return false;
        }
        connection
            .hints
            .note_refusals(now, &self.env.view, &refused);
        refused.retain(|it| self.env.view.stands_in(*it));
        refused.iter().for_each(|it| self.forwarding.refer(id, *it));
        !refused.is_empty()
    }

    fn encode_fetch(
        &mut self,
        id: ConnectionId,
        mut slot: FetchSlot,
    ) -> Result<ReplyPieces, HandlerError> {
        let with_records = slot.found.iter().flatten().filter(|it| it.bytes > 0);
        let mut kept: Vec<(Wanted, FetchedPart)> = Vec::with_capacity(with_records.count());
        let found = slot.found.drain(..);
        let mut session = slot.session.as_ref().map(SharedSession::lock);
        for (wanted, found) in slot.wanted.drain(..).zip(found) {
            let found = found.expect("a round ends when every partition is read");
            let news = session.as_mut().is_none_or(|it| it.note(&wanted, &found));
            if news || found.preferred_replica.is_some() || !slot.incremental {
                kept.push((wanted, found));
            }
        }
        if let Some((mut session, (first, _))) = session.zip(kept.iter().find(|it| it.1.bytes > 0))
        {
            session.note_first(first);
        }
        let same_topic = |one: &(Wanted, FetchedPart), other: &(Wanted, FetchedPart)| {
            one.0.topic == other.0.topic
        };
        let topic_count = kept.chunk_by(same_topic).count();
        let mut writer = FetchResponseWriter::new(
            slot.version,
            slot.correlation_id,
            0,
            ErrorCode::None,
            slot.session_id,
            topic_count,
        );
        let addresses = self.env.addresses(self.connections.client(id));
        let mut endpoints = Vec::new();
        for group in kept.chunk_by(same_topic) {
            let (first, _) = group.first().expect("a chunk is not empty");
            writer.topic(first.topic.reference(), group.len());
            for (wanted, found) in group {
                let hinted = wanted
                    .partition
                    .filter(|_| slot.version >= LEADER_HINT_VERSION);
                let current_leader =
                    hinted.and_then(|it| addresses.leader_hint(it, found.error, &mut endpoints));
                writer.partition(&FetchPartitionResponse {
                    current_leader,
                    ..response(wanted, found, slot.is_committed)
                });
            }
        }
        let frame = writer.finish(&endpoints)?;
        let records = kept.into_iter().filter(|(_, found)| found.bytes > 0);
        Ok(interleave(&frame, records.map(|(_, found)| found.records)))
    }
}

/// A reply that has only the error of its session.
fn refusal(
    version: i16,
    correlation_id: i32,
    error: ErrorCode,
) -> Result<ReplyPieces, HandlerError> {
    let writer = FetchResponseWriter::new(version, correlation_id, 0, error, 0, 0);
    Ok(interleave(&writer.finish(&[])?, std::iter::empty()))
}

/// A whole reply. `records` has an item for each partition that has any, in the order of the frame.
fn interleave(
    frame: &FetchResponseFrame,
    mut records: impl Iterator<Item = Vec<ReplyPiece>>,
) -> ReplyPieces {
    let mut pieces = Vec::new();
    for piece in frame.pieces() {
        match piece {
            FetchPiece::Own(bytes) => pieces.push(ReplyPiece::Memory(bytes)),
            FetchPiece::Records(_) => pieces.extend(records.next().unwrap_or_default()),
        }
    }
    ReplyPieces::Many(pieces)
}

fn part(number: u32, partition: TopicPartition, wanted: &Wanted) -> FetchPart {
    FetchPart {
        part: number,
        partition,
        offset: wanted.offset,
        current_leader_epoch: wanted.current_leader_epoch,
        last_fetched_epoch: wanted.last_fetched_epoch,
        max_bytes: wanted.max_bytes,
        log_start: wanted.log_start,
    }
}

fn response<'a>(
    wanted: &Wanted,
    found: &'a FetchedPart,
    is_committed: bool,
) -> FetchPartitionResponse<'a> {
    // The answer may have had no room for the records.
    let aborted = if found.bytes > 0 {
        found.aborted.as_slice()
    } else {
        &[]
    };
    FetchPartitionResponse {
        high_watermark: found.high_watermark,
        last_stable_offset: found.last_stable,
        aborted_transactions: (is_committed && found.error.is_none()).then_some(aborted),
        log_start_offset: found.log_start,
        diverging_epoch: found
            .diverging
            .map(|(epoch, end_offset)| EpochEndOffset { epoch, end_offset }),
        preferred_read_replica: found.preferred_replica.map_or(-1, |node| node.0),
        records_len: found.bytes,
        ..FetchPartitionResponse::failed(wanted.index, found.error)
    }
}

/// The frame of a reply without partitions.
pub(super) fn empty_reply(correlation_id: i32, version: i16) -> Bytes {
    let header = is_flexible(ApiKey::Fetch.code(), version).into();
    encode_response(header, correlation_id, version, &FetchResponse::default())
        .expect("every version has a reply without partitions")
}

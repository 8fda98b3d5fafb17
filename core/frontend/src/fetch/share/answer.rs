//! The reply to a request of either API.

use std::collections::BTreeMap;

use chronik_messages::{
    AcquiredPart, Noted, NotedTraffic, ReplyPiece, ReplyPieces, ShardId, ShardRequest,
};
use chronik_model::batch::batches;
use chronik_model::staging::RackBytes;
use chronik_model::{ErrorCode, TopicId, TopicPartition};
use chronik_protocol::messages::encode_response;
use chronik_protocol::share::{
    AcknowledgedPartition, AcknowledgedTopic, AcquiredRecords, FetchedPartition, FetchedTopic,
    ShareAcknowledgeResponse, ShareEndpoint, ShareFetchResponse, ShareLeader,
};
use chronik_protocol::{ApiKey, NodeEndpoint};

use super::Pending;
use crate::api::addresses::Addresses;
use crate::api::{HandlerError, Request};
use crate::fetch::interleave;
use crate::step_context::StepContext;
use crate::{FrontendOutput, Observation};

/// A reply that is being gathered.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) api_key: ApiKey,
    pub(super) version: i16,
    pub(super) correlation_id: i32,
    error: ErrorCode,
    message: Option<&'static str>,
    /// `share.record.lock.duration.ms` of the group.
    pub(super) lock_ms: i32,
    entries: BTreeMap<TopicPartition, Entry>,
}

/// One partition of a reply.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) error: ErrorCode,
    pub(super) acknowledge_error: ErrorCode,
    pub(super) records: Vec<ReplyPiece>,
    pub(super) acquired: Vec<AcquiredRecords>,
}

impl Entry {
    fn bytes(&self) -> usize {
        self.records.iter().map(ReplyPiece::len).sum()
    }

    /// The error that sends the client to another leader.
    fn moved(&self) -> Option<ErrorCode> {
        let moves = [ErrorCode::NotLeaderOrFollower, ErrorCode::FencedLeaderEpoch];
        let mut errors = [self.error, self.acknowledge_error].into_iter();
        errors.find(|error| moves.contains(error))
    }
}

impl Answer {
    pub(super) const fn new(request: &Request<'_>) -> Self {
        Self {
            api_key: request.api_key,
            version: request.version,
            correlation_id: request.correlation_id,
            error: ErrorCode::None,
            message: None,
            lock_ms: 0,
            entries: BTreeMap::new(),
        }
    }

    /// The reply has nothing but this error.
    pub(super) fn refuse(&mut self, error: ErrorCode, message: Option<&'static str>) {
        (self.error, self.message, self.lock_ms) = (error, message, 0);
        self.entries.clear();
    }

    /// Puts a partition into the reply.
    pub(super) fn entry(&mut self, partition: TopicPartition) -> &mut Entry {
        self.entries.entry(partition).or_insert_with(|| Entry {
            error: ErrorCode::None,
            acknowledge_error: ErrorCode::None,
            records: Vec::new(),
            acquired: Vec::new(),
        })
    }

    pub(super) fn take(&mut self, part: AcquiredPart) {
        let entry = self.entry(part.partition);
        assert!(entry.acquired.is_empty(), "a partition lends once");
        // Java takes what is out of order for gaps, and finishes those records unseen.
        let are_sorted = (part.acquired).is_sorted_by(|left, right| left.last < right.first);
        assert!(are_sorted, "acquired ranges rise");
        debug_assert!(batches_rise(&part.records), "lent batches rise");
        let acquired = part.acquired.iter().map(|it| AcquiredRecords {
            first_offset: it.first.0,
            last_offset: it.last.0,
            delivery_count: it.delivery_count,
        });
        (entry.error, entry.records) = (part.error, part.records);
        entry.acquired = acquired.collect();
    }

    /// The whole frame. Without `addresses` it names no leaders.
    pub(super) fn encode(
        self,
        addresses: Option<Addresses<'_>>,
    ) -> Result<ReplyPieces, HandlerError> {
        let mut endpoints = Vec::new();
        let mut topics: Vec<(TopicId, Vec<FetchedPartition>)> = Vec::new();
        let mut records = Vec::with_capacity(self.entries.len());
        for (partition, entry) in self.entries {
            let fetched = FetchedPartition {
                partition_index: partition.partition.0,
                error_code: entry.error.code(),
                acknowledge_error_code: entry.acknowledge_error.code(),
                acknowledge_error_message: explain(entry.acknowledge_error).map(str::to_owned),
                current_leader: leader(addresses, partition, &entry, &mut endpoints),
                ..FetchedPartition::default()
            };
            records.push((entry.bytes(), entry.records));
            let fetched = FetchedPartition {
                acquired_records: entry.acquired,
                ..fetched
            };
            match topics.last_mut() {
                Some((id, partitions)) if *id == partition.topic_id => partitions.push(fetched),
                Some(_) | None => topics.push((partition.topic_id, vec![fetched])),
            }
        }
        let topics = topics
            .into_iter()
            .map(|(topic_id, partitions)| FetchedTopic {
                topic_id,
                partitions,
            });
        let response = ShareFetchResponse {
            throttle_time_ms: 0,
            error_code: self.error.code(),
            error_message: self.message.map(str::to_owned),
            acquisition_lock_timeout_ms: self.lock_ms,
            responses: topics.collect(),
            node_endpoints: endpoints.iter().map(endpoint).collect(),
        };
        let (version, correlation_id) = (self.version, self.correlation_id);
        if self.api_key == ApiKey::ShareAcknowledge {
            let frame = encode_response(1, correlation_id, version, &acknowledged(response))?;
            return Ok(ReplyPieces::One(frame));
        }
        let frame = response.frame(version, correlation_id, records.iter().map(|it| it.0))?;
        let records = records.into_iter().filter(|it| it.0 > 0);
        Ok(interleave(&frame, records.map(|it| it.1)))
    }
}

impl Pending {
    /// Counts what is sent, and sends it.
    pub(super) fn finish(mut self, cx: &mut StepContext<'_>) {
        self.end_acquiring(cx);
        let id = self.ticket.connection;
        if self.asked.fetches {
            self.count(cx);
        }
        let entries = self.answer.entries.iter();
        let refused = entries.filter(|it| it.1.moved() == Some(ErrorCode::NotLeaderOrFollower));
        let refused: Vec<_> = refused.map(|it| *it.0).collect();
        if !refused.is_empty() {
            let hints = &mut cx.connections.of_request(id).hints;
            hints.note_refusals(cx.now, &cx.env.view, &refused);
        }
        let addresses = cx.env.addresses(cx.connections.client(id));
        let reply = self.answer.encode(Some(addresses));
        cx.connections.fill(self.ticket, reply, cx.out);
        if self.client_id.is_some() {
            cx.lower_barrier(id);
        }
    }

    fn count(&self, cx: &mut StepContext<'_>) {
        let answer = &self.answer;
        let (mut bytes, mut records) = (0, 0);
        for (&partition, entry) in answer.entries.iter().filter(|it| !it.1.acquired.is_empty()) {
            bytes += entry.bytes();
            let ranges = entry.acquired.iter();
            records += ranges
                .map(|it| it.last_offset.abs_diff(it.first_offset) + 1)
                .sum::<u64>();
            let origin = cx.connections.of_request(self.ticket.connection).origin;
            let (what, sent) = ((partition.topic_id, RackBytes::Consumed), entry.bytes());
            cx.racks
                .count_batch(cx.now.mono, origin, what, (sent, sent));
            let what = NotedTraffic::Sent(sent as u64);
            let sent = ShardRequest::Count(vec![Noted { partition, what }]);
            let shard = ShardId::of(partition, cx.env.config.shard_count);
            cx.out.push(FrontendOutput::Shard(shard, sent));
        }
        let connection = cx.connections.of_request(self.ticket.connection);
        if records > 0 {
            let lent = connection.lent.get_or_insert_default();
            lent.add(cx.now, records, answer.lock_ms);
        }
        if cx.throttles.is_on {
            cx.throttles.count_lent(
                cx.now,
                connection,
                self.ticket.request,
                answer.version,
                bytes,
            );
        }
        cx.observations.push(Observation::Fetched {
            bytes: bytes as u64,
            failed: answer.entries.values().any(|it| !it.error.is_none()),
        });
    }
}

fn batches_rise(records: &[ReplyPiece]) -> bool {
    let pieces = records.iter().filter_map(|piece| match piece {
        ReplyPiece::Memory(bytes) => Some(bytes),
        ReplyPiece::File(_) => None,
    });
    let all = pieces.flat_map(|bytes| batches(bytes).map_while(Result::ok));
    all.map(|it| it.header().next_offset())
        .is_sorted_by(|left, right| left < right)
}

/// Clients show this to the user whose acknowledgement has failed.
const fn explain(error: ErrorCode) -> Option<&'static str> {
    if matches!(error, ErrorCode::InvalidRecordState) {
        Some("the member does not hold all of these records, or may not renew them")
    } else if matches!(error, ErrorCode::InvalidRequest) {
        Some("the ranges or their types are malformed, or name records that were never lent")
    } else {
        None
    }
}

fn leader<'a>(
    addresses: Option<Addresses<'a>>,
    partition: TopicPartition,
    entry: &Entry,
    endpoints: &mut Vec<NodeEndpoint<'a>>,
) -> ShareLeader {
    let Some(error) = entry.moved() else {
        return ShareLeader::default();
    };
    let hint = addresses.and_then(|it| it.leader_hint(partition, error, endpoints));
    ShareLeader {
        leader_id: hint.map_or(-1, |it| it.leader_id.0),
        leader_epoch: hint.map_or(-1, |it| it.leader_epoch.0),
    }
}

fn endpoint(node: &NodeEndpoint<'_>) -> ShareEndpoint {
    ShareEndpoint {
        node_id: node.node_id.0,
        host: node.host.to_owned(),
        port: node.port,
        rack: node.rack.map(str::to_owned),
    }
}

/// The reply to a ShareAcknowledge is a part of that to a ShareFetch.
fn acknowledged(response: ShareFetchResponse) -> ShareAcknowledgeResponse {
    let partition = |it: FetchedPartition| AcknowledgedPartition {
        partition_index: it.partition_index,
        error_code: it.acknowledge_error_code,
        error_message: it.acknowledge_error_message,
        current_leader: it.current_leader,
    };
    let topics = response.responses.into_iter().map(|it| AcknowledgedTopic {
        topic_id: it.topic_id,
        partitions: it.partitions.into_iter().map(partition).collect(),
    });
    ShareAcknowledgeResponse {
        throttle_time_ms: 0,
        error_code: response.error_code,
        error_message: response.error_message,
        acquisition_lock_timeout_ms: response.acquisition_lock_timeout_ms,
        responses: topics.collect(),
        node_endpoints: response.node_endpoints,
    }
}

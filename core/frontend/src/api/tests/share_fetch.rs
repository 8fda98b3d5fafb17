//! ShareFetch and ShareAcknowledge at a frontend with two shards. The test plays the shards, with real sessions.

use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::ControllerRequest;
use chronik_messages::{
    Acquire, AcquiredPart, Client, FrontendId, FrontendInput, ReplyPiece, SessionReply,
    SessionRequest, ShardReply, ShardRequest, ShareMember, ShareReply, ShareRequest, Ticket,
    TunnelId,
};
use chronik_model::{ErrorCode, Offset, TopicId, TopicPartition};
use chronik_protocol::messages::{MetadataRequest, decode_request, encode_response};
use chronik_protocol::share::acknowledge::{ACCEPT, RENEW};
use chronik_protocol::share::{
    AcknowledgementBatch, AcquiredRecords, FORWARDED_TAG, FetchedPartition, FetchedTopic,
    ForgottenTopic, ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse, SharePartition,
    ShareTopic,
};
use chronik_protocol::{ApiKey, RequestHeader};
use chronik_security::quotas::{Change, Entity};
use chronik_share::partition::Acquired;
use chronik_share::session::Sessions;

use super::replicated::{CONNECTION, frame, step};
use super::{CLIENTS, CORRELATION_ID, Cluster, INVALID_REQUEST, NONE, UNKNOWN_TOPIC, read_reply};
use crate::{CloseReason, Frontend, FrontendConfig, FrontendOutput, TunnelOrder};

const RECORD_BYTES: usize = 100;

/// This broker leads partitions 0 and 1 of one topic, and broker 2 partition 2.
struct Bench {
    frontend: Frontend,
    topic_id: TopicId,
    now_ms: i64,
    sessions: Sessions<ShareMember, ()>,
    /// What shards were asked, by kind.
    asked: Vec<&'static str>,
    acquires: Vec<Acquire>,
    acknowledges: Vec<(Ticket, TopicPartition)>,
    tunnels: Vec<(TunnelId, ShareFetchRequest)>,
    replies: Vec<Bytes>,
    closed: Option<CloseReason>,
}

impl Bench {
    fn new(settings: &[(&str, &str)]) -> Self {
        Self::of(Cluster::new(settings))
    }

    fn of(mut cluster: Cluster) -> Self {
        let topic_id = cluster.create("t", &[1, 1, 2], &[]);
        Self::with(&cluster, topic_id)
    }

    fn with(cluster: &Cluster, topic_id: TopicId) -> Self {
        let config = FrontendConfig {
            id: FrontendId(0),
            shard_count: 2,
            identity: Arc::new(cluster.identity.clone()),
            max_pipelined: 8,
            seed: 1,
            loggers: Arc::default(),
            memory: chronik_memory::Memory::unlimited(),
            sessions: Arc::default(),
        };
        let mut bench = Self {
            frontend: Frontend::new(config, Arc::clone(&cluster.view)),
            topic_id,
            now_ms: 0,
            sessions: Sessions::default(),
            asked: Vec::new(),
            acquires: Vec::new(),
            acknowledges: Vec::new(),
            tunnels: Vec::new(),
            replies: Vec::new(),
            closed: None,
        };
        let client = Client::anonymous(CLIENTS, "127.0.0.1");
        bench.step(FrontendInput::Connected(CONNECTION, client));
        bench
    }

    /// It waits 500 ms for 10 records, and accepts offsets 0 to 9 of the partitions in `acks`.
    fn request(&self, epoch: i32, named: &[i32], acks: &[i32]) -> ShareFetchRequest {
        let batch = AcknowledgementBatch {
            first_offset: 0,
            last_offset: 9,
            acknowledge_types: vec![ACCEPT],
        };
        let partitions = named.iter().chain(acks).map(|index| SharePartition {
            partition_index: *index,
            acknowledgement_batches: vec![batch.clone(); acks.contains(index).into()],
        });
        ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some("m".into()),
            share_session_epoch: epoch,
            max_wait_ms: 500,
            max_bytes: 5_000,
            max_records: 10,
            topics: vec![ShareTopic {
                topic_id: self.topic_id,
                partitions: partitions.collect(),
            }],
            ..ShareFetchRequest::default()
        }
    }

    fn send(&mut self, request: &ShareFetchRequest) {
        self.step(frame(ApiKey::ShareFetch, 2, request));
    }

    fn fetch(&mut self, epoch: i32, named: &[i32], acks: &[i32]) {
        self.send(&self.request(epoch, named, acks));
    }

    fn step(&mut self, input: FrontendInput) {
        let outputs = step(&mut self.frontend, self.now_ms, input);
        self.carry(outputs);
    }

    fn tick(&mut self, now_ms: i64) {
        self.now_ms = now_ms;
        self.step(FrontendInput::Tick);
    }

    fn carry(&mut self, outputs: Vec<FrontendOutput>) {
        for output in outputs {
            if let FrontendOutput::Shard(_, ShardRequest::Share(request)) = output {
                self.note(*request);
            } else if let FrontendOutput::Shard(_, ShardRequest::ShareSession(request)) = output {
                self.keep_sessions(*request);
            } else if let FrontendOutput::Send(_, reply) = output {
                self.replies.push(reply.joined().unwrap());
            } else if let FrontendOutput::Tunnel(id, TunnelOrder::Send(frame)) = output {
                let frame = frame.slice(4..);
                let (header, body) = RequestHeader::decode(&frame).unwrap();
                if header.api_key != crate::access::INTRODUCTION {
                    self.tunnels.push((id, decode_request(&body, 2).unwrap()));
                }
            } else if let FrontendOutput::Close(_, reason) = output {
                self.closed = Some(reason);
            }
        }
    }

    fn note(&mut self, request: ShareRequest) {
        let kind = match request {
            ShareRequest::Acquire(acquire) => {
                self.acquires.push(acquire);
                "acquire"
            }
            ShareRequest::Acknowledge { ticket, parts, .. } => {
                self.acknowledges.push((ticket, parts[0].0));
                "acknowledge"
            }
            ShareRequest::Cancel(_) => "cancel",
            ShareRequest::Release(_) | ShareRequest::Disconnect(_) => "release",
        };
        self.asked.push(kind);
    }

    fn keep_sessions(&mut self, request: SessionRequest) {
        let (ticket, replies) = match request {
            SessionRequest::Step {
                ticket,
                who,
                step,
                limit,
                ..
            } => {
                let stepped = self.sessions.step(&who, (), step, limit);
                (ticket, vec![SessionReply::Stepped(stepped)])
            }
            SessionRequest::HangUp(ticket) => {
                let ended = self.sessions.hang_up(()).into_iter();
                (
                    ticket,
                    ended.map(|it| SessionReply::Ended(it.0, false)).collect(),
                )
            }
        };
        for reply in replies.into_iter().map(Box::new) {
            let reply = ShardReply::ShareSession { ticket, reply };
            self.step(FrontendInput::Shard(vec![reply]));
        }
    }

    fn tell(&mut self, ticket: Ticket, reply: ShareReply) {
        let reply = Box::new(reply);
        let reply = ShardReply::Share { ticket, reply };
        self.step(FrontendInput::Shard(vec![reply]));
    }

    /// Answers the one shard that is being asked, and returns what it was asked.
    fn lend(&mut self, count: u32, error: ErrorCode) -> Acquire {
        assert_eq!(self.acquires.len(), 1, "one shard is asked at a time");
        let acquire = self.acquires.remove(0);
        let bytes = RECORD_BYTES * count as usize;
        let acquired = Acquired {
            first: Offset(0),
            last: Offset(i64::from(count) - 1),
            delivery_count: 1,
        };
        let part = AcquiredPart {
            partition: acquire.partitions[0],
            error,
            records: vec![ReplyPiece::Memory(vec![7; bytes].into())],
            bytes,
            acquired: vec![acquired; (count > 0).into()],
            count,
            is_last_attempt: false,
        };
        let parts = (count > 0 || !error.is_none()).then_some(part);
        let parts = parts.into_iter().collect();
        self.tell(acquire.ticket, ShareReply::Acquired(parts));
        acquire
    }

    fn give(&mut self, count: u32) -> Acquire {
        self.lend(count, ErrorCode::None)
    }

    fn confirm(&mut self) {
        let (ticket, partition) = self.acknowledges.remove(0);
        let results = vec![(partition, ErrorCode::None)];
        self.tell(ticket, ShareReply::Acknowledged(results));
    }

    fn reply(&mut self) -> ShareFetchResponse {
        read_reply(&self.replies.remove(0), ApiKey::ShareFetch, 2)
    }

    /// For each partition of the next reply: its index, its two codes, and its number of records.
    fn rows(&mut self) -> Vec<(i32, i16, i16, usize)> {
        let topics = self.reply().responses.into_iter();
        let row = |it: FetchedPartition| {
            let (error, records) = (it.error_code, it.records.len() / RECORD_BYTES);
            (
                it.partition_index,
                error,
                it.acknowledge_error_code,
                records,
            )
        };
        topics.flat_map(|it| it.partitions).map(row).collect()
    }

    /// A session of partition 0, whose member holds ten records.
    fn holding(mut self) -> Self {
        self.fetch(0, &[0], &[]);
        self.give(10);
        assert_eq!(self.rows(), [(0, NONE, NONE, 10)]);
        self.asked.clear();
        self
    }
}

#[test]
fn each_shard_is_asked_for_what_is_left_and_another_comes_first_each_time() {
    let mut bench = Bench::new(&[]);
    bench.fetch(0, &[0, 1], &[]);
    let (first, second) = (bench.give(4), bench.give(6));
    let limits = |it: &Acquire| (it.max_records, it.max_bytes, it.at_least_one, it.watch);
    assert_eq!(limits(&first), (10, 5_000, true, true));
    assert_eq!(limits(&second), (6, 4_600, false, false));
    assert_eq!(bench.rows(), [(0, NONE, NONE, 4), (1, NONE, NONE, 6)]);
    bench.fetch(1, &[], &[]);
    assert_eq!(bench.give(10).partitions, second.partitions);
    assert_eq!(bench.rows(), [(1, NONE, NONE, 10)]);
}

#[test]
fn a_fetch_for_no_bytes_acknowledges_and_acquires_nothing() {
    let mut bench = Bench::new(&[]).holding();
    let mut request = bench.request(1, &[], &[0]);
    request.max_bytes = 0;
    bench.send(&request);
    assert_eq!(bench.asked, ["acknowledge"]);
    bench.confirm();
    assert_eq!(bench.rows(), [(0, NONE, NONE, 0)]);
}

#[test]
fn a_fetch_waits_for_the_shard_that_has_records() {
    let mut bench = Bench::new(&[]);
    bench.fetch(0, &[0, 1], &[]);
    let (_, second) = (bench.give(0), bench.give(0));
    assert!(bench.replies.is_empty());
    bench.tell(second.ticket, ShareReply::Ready);
    assert_eq!(bench.give(1).partitions, second.partitions);
    assert_eq!(bench.rows(), [(0, NONE, NONE, 0), (1, NONE, NONE, 1)]);
    assert_eq!(bench.asked[3..], ["cancel", "cancel"]);
    assert_eq!(bench.frontend.deadline(), None);
}

#[test]
fn the_reply_waits_for_acknowledgements_and_names_a_forgotten_partition() {
    let mut bench = Bench::new(&[]).holding();
    let mut request = bench.request(1, &[1], &[0]);
    request.forgotten_topics_data = vec![ForgottenTopic {
        topic_id: bench.topic_id,
        partitions: vec![0],
    }];
    bench.send(&request);
    bench.give(3);
    assert_eq!(bench.asked, ["acknowledge", "acquire", "cancel"]);
    assert!(bench.replies.is_empty());
    bench.confirm();
    assert_eq!(bench.rows(), [(0, NONE, NONE, 0), (1, NONE, NONE, 3)]);
}

#[test]
fn a_request_with_a_fault_reaches_no_partition() {
    type Fault = fn(&mut ShareFetchRequest);
    let faults: [(Fault, ErrorCode); 8] = [
        (|it| it.group_id = None, ErrorCode::InvalidRequest),
        (|it| it.member_id = None, ErrorCode::InvalidRequest),
        (
            |it| it.member_id = Some("m".repeat(37)),
            ErrorCode::InvalidRequest,
        ),
        (|it| it.is_renew_ack = true, ErrorCode::InvalidRequest),
        (|it| it.share_acquire_mode = 2, ErrorCode::InvalidRequest),
        (|it| it.share_session_epoch = 0, ErrorCode::InvalidRequest),
        (
            |it| it.share_session_epoch = 2,
            ErrorCode::InvalidShareSessionEpoch,
        ),
        (
            |it| it.member_id = Some("n".into()),
            ErrorCode::ShareSessionNotFound,
        ),
    ];
    let mut bench = Bench::new(&[]).holding();
    for (fault, error) in faults {
        let mut request = bench.request(1, &[], &[0]);
        fault(&mut request);
        bench.send(&request);
        let reply = bench.reply();
        assert_eq!((reply.error_code, reply.responses), (error.code(), vec![]));
    }
    let mut request = bench.request(1, &[], &[0, 7]);
    request.topics[0].partitions[0].acknowledgement_batches[0].acknowledge_types = vec![RENEW];
    request.max_records = 0;
    bench.send(&request);
    let missing = (7, UNKNOWN_TOPIC, UNKNOWN_TOPIC, 0);
    assert_eq!(bench.rows(), [(0, NONE, INVALID_REQUEST, 0), missing]);
    assert!(bench.asked.is_empty());
}

#[test]
fn a_former_leader_names_the_new_one_at_once() {
    let mut bench = Bench::new(&[]);
    bench.fetch(0, &[2], &[]);
    bench.lend(0, ErrorCode::NotLeaderOrFollower);
    let reply = bench.reply();
    assert_eq!(reply.responses[0].partitions[0].current_leader.leader_id, 2);
    assert_eq!(reply.node_endpoints[0].host, "two.test");
    assert_eq!(reply.acquisition_lock_timeout_ms, 30_000);
}

#[test]
fn the_last_acknowledgements_count_although_their_connection_closes() {
    let mut bench = Bench::new(&[]).holding();
    let last = frame(ApiKey::ShareFetch, 2, &bench.request(-1, &[], &[0]));
    let mut outputs = step(&mut bench.frontend, 0, last);
    outputs.extend(step(
        &mut bench.frontend,
        0,
        FrontendInput::Closed(CONNECTION),
    ));
    bench.carry(outputs);
    bench.confirm();
    assert_eq!(bench.asked, ["acknowledge", "release", "release"]);
}

#[test]
fn the_end_of_the_connection_ends_the_wait_and_releases() {
    let mut bench = Bench::new(&[]);
    bench.fetch(0, &[0], &[]);
    bench.give(0);
    bench.step(FrontendInput::Closed(CONNECTION));
    assert_eq!(bench.asked, ["acquire", "cancel", "release", "release"]);
    assert_eq!(bench.frontend.deadline(), None);
}

#[test]
fn no_acknowledgement_waits_long_behind_a_fetch_of_its_member() {
    let mut bench = Bench::new(&[]).holding();
    // While the member holds records, a fetch waits as long as it has had them.
    bench.tick(40);
    bench.fetch(1, &[], &[]);
    bench.give(0);
    bench.tick(79);
    assert!(bench.replies.is_empty());
    bench.tick(80);
    assert_eq!(bench.rows(), []);
    // Afterwards it waits in full, or until the next request comes.
    bench.fetch(2, &[], &[0]);
    bench.give(0);
    bench.confirm();
    bench.tick(579);
    assert!(bench.replies.is_empty());
    let request = ShareAcknowledgeRequest {
        group_id: Some("g".into()),
        member_id: Some("m".into()),
        share_session_epoch: 3,
        ..ShareAcknowledgeRequest::default()
    };
    bench.step(frame(ApiKey::ShareAcknowledge, 1, &request));
    assert_eq!(bench.replies.len(), 2);
}

#[test]
fn a_full_node_refuses_a_session_after_the_wait() {
    let mut bench = Bench::new(&[("group.share.max.share.sessions", "1")]).holding();
    let mut request = bench.request(0, &[0], &[]);
    request.member_id = Some("n".into());
    bench.send(&request);
    assert!(bench.replies.is_empty());
    bench.tick(500);
    let error = ErrorCode::ShareSessionLimitReached;
    assert_eq!(bench.reply().error_code, error.code());
}

#[test]
fn a_quota_lets_acquired_records_leave_and_then_acquires_none() {
    let mut cluster = Cluster::new(&[]);
    let entity = Entity::parse([("user", None)]).unwrap();
    let changes = Change::parse(&entity, &[("consumer_byte_rate", Some(10.0))]).unwrap();
    cluster.send(ControllerRequest::AlterQuotas(changes, None));
    let mut bench = Bench::of(cluster).holding();
    assert!(bench.frontend.is_throttled(CONNECTION));
    bench.fetch(1, &[], &[]);
    assert!(bench.reply().throttle_time_ms > 0);
    assert!(bench.asked.is_empty());
}

#[test]
fn a_forwarding_listener_divides_the_limit_and_passes_on_all_that_is_lent() {
    let mut bench = Bench::new(&[
        ("chronik.forwarding.listeners", "clients"),
        ("inter.broker.listener.name", "INTERNAL"),
    ]);
    let mut request = bench.request(0, &[0, 2], &[]);
    (request.max_records, request.max_bytes) = (3, 1);
    bench.send(&request);
    let asks = std::mem::take(&mut bench.tunnels);
    let limits = asks.iter().map(|it| (it.1.max_records, it.1.max_bytes));
    assert_eq!(limits.collect::<Vec<_>>(), [(2, 1), (1, 1)]);
    for (tunnel, asked) in asks {
        assert!(asked.tags.contains_key(&FORWARDED_TAG));
        let partitions = vec![FetchedPartition {
            partition_index: asked.topics[0].partitions[0].partition_index,
            records: vec![7; RECORD_BYTES].into(),
            acquired_records: vec![AcquiredRecords::default()],
            ..FetchedPartition::default()
        }];
        let (mut answer, topic_id) = (ShareFetchResponse::default(), bench.topic_id);
        answer.responses.push(FetchedTopic {
            topic_id,
            partitions,
        });
        let answer = encode_response(1, CORRELATION_ID, 2, &answer).unwrap();
        bench.step(FrontendInput::Tunnel(tunnel, Some(answer.slice(4..))));
    }
    assert_eq!(bench.rows(), [(0, NONE, NONE, 1), (2, NONE, NONE, 1)]);
    // The second leader was told to stop waiting.
    let (tunnel, end_wait) = bench.tunnels.remove(0);
    assert_eq!((tunnel.node_id.0, end_wait.max_records), (2, 0));

    let mut request = bench.request(1, &[], &[2]);
    request.max_records = 0;
    bench.send(&request);
    bench.step(FrontendInput::Tunnel(tunnel, None));
    let unknown = ErrorCode::RequestTimedOut.code();
    assert_eq!(bench.rows(), [(2, NONE, unknown, 0)]);
    assert!(bench.asked.is_empty());
}

#[test]
fn a_member_that_was_told_a_successor_loses_its_connection_unless_it_comes_back() {
    let check = |later: &[(i64, ErrorCode)], closes_at_ms: Option<i64>| {
        let mut cluster = Cluster::new(&[]);
        let topic_id = super::successors::resigned(&mut cluster, "t");
        let mut bench = Bench::with(&cluster, topic_id);
        bench.fetch(0, &[0], &[]);
        bench.lend(0, ErrorCode::NotLeaderOrFollower);
        bench.step(frame(ApiKey::Metadata, 12, &MetadataRequest::default()));
        for (epoch, (at_ms, error)) in (1..).zip(later) {
            if error.is_none() {
                Arc::make_mut(&mut bench.frontend.env.view).successors = Arc::default();
            }
            bench.tick(*at_ms);
            bench.fetch(epoch, &[], &[]);
            bench.lend(error.is_none().into(), *error);
        }
        let mut times = (bench.now_ms..20_000).step_by(100);
        let closed_at_ms = times.find(|at_ms| {
            bench.tick(*at_ms);
            bench.closed == Some(CloseReason::MemberAway)
        });
        assert_eq!(closed_at_ms, closes_at_ms);
    };
    check(&[], Some(5_000));
    check(&[(4_000, ErrorCode::NotLeaderOrFollower)], Some(9_000));
    check(&[(4_000, ErrorCode::None)], None);
}

#[test]
fn a_refused_member_keeps_its_connection_to_a_forwarding_listener() {
    let mut cluster = Cluster::new(&[
        ("chronik.forwarding.listeners", "clients"),
        ("inter.broker.listener.name", "INTERNAL"),
    ]);
    let topic_id = super::successors::resigned(&mut cluster, "t");
    let mut bench = Bench::with(&cluster, topic_id);
    let mut request = bench.request(0, &[0], &[]);
    request.tags.insert(FORWARDED_TAG, Bytes::new());
    bench.send(&request);
    bench.lend(0, ErrorCode::NotLeaderOrFollower);
    bench.step(frame(ApiKey::Metadata, 12, &MetadataRequest::default()));
    bench.tick(20_000);
    assert_eq!((bench.replies.len(), bench.closed), (2, None));
}

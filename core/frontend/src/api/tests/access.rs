//! A frontend with an authorizer: nothing is served without a right.

mod mirrors;
mod samples;
mod streams;

use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::{AlterAcls, ControllerRequest};
use chronik_coordinator::Topics;
use chronik_messages::{
    Client, ConnectionId, FrontendId, FrontendInput, Permissions, QuorumInput, ShardRequest,
    ViewTopics,
};
use chronik_model::rights::Operation::{self, ClusterAction, Read, Write};
use chronik_model::{ErrorCode, Now, Principal};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::FetchResponse;
use chronik_security::acl::{Acl, AclFields, CLUSTER_NAME};
use chronik_security::audit::AuditKind;
use chronik_security::authorizer::AUTHORIZER_CLASSES;
use chronik_security::quotas::{Change, Entity};

use super::replicated::{CONNECTION, VERSION, frame, produce, response, step};
use super::{CLIENTS, Cluster, TABLE, read_reply};
use crate::{Frontend, FrontendConfig, FrontendOutput, TunnelOrder};

const FORBIDDEN: i16 = ErrorCode::TopicAuthorizationFailed.code();
/// The listeners of brokers and of clients that are forwarded.
const BROKERS: usize = 0;
const FORWARDING: usize = 2;

/// This broker leads partition 0 of "t" and all groups, and broker 2 partition 1.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(&[
        ("authorizer.class.name", AUTHORIZER_CLASSES[0]),
        ("super.users", "User:root"),
        ("inter.broker.listener.name", "INTERNAL"),
        ("chronik.forwarding.listeners", "LONELY"),
    ]);
    cluster.create_on("t", &[&[1, 2], &[2, 1]], &[]);
    cluster.create("__consumer_offsets", &[1], &[]);
    cluster
}

fn allow(cluster: &mut Cluster, user: &str, operation: Operation, name: &str) {
    let acl = Acl::new(AclFields {
        resource: if name == CLUSTER_NAME { 4 } else { 2 },
        name,
        pattern: 3,
        principal: &format!("User:{user}"),
        host: "*",
        operation: operation as i8,
        permission: 3,
    });
    let create = AlterAcls::Create(vec![acl.unwrap()]);
    cluster.send(ControllerRequest::Acls(create));
}

fn frontend(cluster: &Cluster, user: &'static str, listener: usize) -> Frontend {
    let config = FrontendConfig {
        id: FrontendId(0),
        shard_count: 1,
        identity: Arc::new(cluster.identity.clone()),
        max_pipelined: 8,
        seed: 1,
        loggers: Arc::default(),
        memory: chronik_memory::Memory::unlimited(),
        sessions: Arc::default(),
    };
    let mut frontend = Frontend::new(config, Arc::clone(&cluster.view));
    connect(&mut frontend, CONNECTION, (user, listener));
    frontend
}

fn connect(frontend: &mut Frontend, id: ConnectionId, (user, listener): (&'static str, usize)) {
    let mut client = Client::anonymous(listener, "127.0.0.1");
    client.principal = Principal {
        kind: "User".into(),
        name: user.into(),
    };
    step(frontend, 0, FrontendInput::Connected(id, client));
}

fn is_refused(outputs: &[FrontendOutput]) -> bool {
    outputs.iter().any(|output| {
        matches!(output, FrontendOutput::Audit(audit)
            if audit.events.iter().any(|it| it.kind == AuditKind::Refused))
    })
}

fn reaches_a_log(outputs: &[FrontendOutput]) -> bool {
    outputs.iter().any(|output| {
        matches!(output, FrontendOutput::Shard(_, request)
            if matches!(request, ShardRequest::Produce(_) | ShardRequest::Fetch(_)))
    })
}

fn replies(outputs: Vec<FrontendOutput>) -> Vec<FrontendOutput> {
    let is_reply = |output: &FrontendOutput| matches!(output, FrontendOutput::Send(..));
    outputs.into_iter().filter(is_reply).collect()
}

/// The first partition in the answer to a Fetch.
fn fetch_error(outputs: Vec<FrontendOutput>) -> i16 {
    let Some(FrontendOutput::Send(_, reply)) = replies(outputs).pop() else {
        panic!("there is no answer");
    };
    let reply: FetchResponse = read_reply(&reply.joined().unwrap(), ApiKey::Fetch, VERSION);
    reply.responses[0].partitions[0].error_code
}

#[test]
fn a_node_needs_only_cluster_action_to_find_the_lag_of_a_share_group() {
    let mut cluster = cluster();
    allow(&mut cluster, "node", ClusterAction, CLUSTER_NAME);
    let call = chronik_protocol::calls::ends_frame(1, [("t", 0)].into_iter()).slice(4..);
    for (user, expected) in [("node", false), ("nobody", true)] {
        let request = FrontendInput::Frame(CONNECTION, call.clone());
        let outputs = step(&mut frontend(&cluster, user, BROKERS), 0, request);
        assert_eq!(is_refused(&outputs), expected, "{user}");
    }
}

/// The answers themselves are compared with Kafka's in `tests/differential/rights.py`.
#[test]
fn no_api_serves_a_client_without_rights() {
    for row in TABLE.iter().filter(|row| !row.rights.is_empty()) {
        let mut cluster = cluster();
        let Some(sample) = samples::of(&cluster, row) else {
            continue;
        };
        let ask = |user| {
            let request = FrontendInput::Frame(CONNECTION, sample.clone());
            step(&mut frontend(&cluster, user, CLIENTS), 0, request)
        };
        assert!(!is_refused(&ask("root")), "{}", row.key);
        let outputs = ask("nobody");
        assert!(is_refused(&outputs), "{} checks nothing", row.key);
        let before = cluster.view.image.offset();
        for output in outputs {
            if let FrontendOutput::Quorum(QuorumInput::Request { request, .. }) = output {
                cluster.send(request);
                continue;
            }
            let is_harmless = matches!(output, FrontendOutput::Send(..) | FrontendOutput::Audit(_));
            assert!(is_harmless, "{}: {output:?}", row.key);
        }
        assert_eq!(cluster.view.image.offset(), before, "{}", row.key);
    }
}

#[test]
fn a_cached_produce_is_checked_for_another_client_and_after_a_change() {
    let mut cluster = cluster();
    allow(&mut cluster, "ann", Write, "t");
    let mut frontend = frontend(&cluster, "ann", CLIENTS);
    for _ in 0..2 {
        assert!(reaches_a_log(&step(
            &mut frontend,
            0,
            produce("t", &[0], 1)
        )));
    }
    let other = ConnectionId {
        index: 1,
        generation: 0,
    };
    connect(&mut frontend, other, ("bob", CLIENTS));
    let FrontendInput::Frame(_, same) = produce("t", &[0], 1) else {
        panic!("a request is a frame");
    };
    let outputs = step(&mut frontend, 0, FrontendInput::Frame(other, same));
    assert!(is_refused(&outputs) && !reaches_a_log(&outputs));

    cluster.send(samples::delete_all_acls());
    step(&mut frontend, 0, FrontendInput::View(cluster.brokers.view));
    assert!(!reaches_a_log(&step(
        &mut frontend,
        0,
        produce("t", &[0], 1)
    )));
}

/// CVE-2018-1288.
#[test]
fn a_fetch_with_a_replica_id_needs_the_right_of_a_node() {
    let mut cluster = cluster();
    allow(&mut cluster, "ann", Read, "t");
    allow(&mut cluster, "node", ClusterAction, CLUSTER_NAME);
    let ask = |user, listener, replica_id| {
        let request = frame(ApiKey::Fetch, VERSION, &samples::fetch(replica_id));
        step(&mut frontend(&cluster, user, listener), 0, request)
    };
    for listener in [CLIENTS, BROKERS] {
        assert!(reaches_a_log(&ask("ann", listener, -1)));
        let outputs = ask("ann", listener, 2);
        assert!(!reaches_a_log(&outputs));
        assert_eq!(fetch_error(outputs), FORBIDDEN);
    }
    assert!(reaches_a_log(&ask("node", BROKERS, 2)));
    assert_eq!(fetch_error(ask("node", BROKERS, -1)), FORBIDDEN);
}

/// What a forwarding node sends to the leader of partition 0 for a Produce of ann, without length prefixes.
fn tunnel_of_ann(cluster: &Cluster) -> Vec<Bytes> {
    let mut entry = frontend(cluster, "ann", FORWARDING);
    let outputs = step(&mut entry, 0, produce("t", &[0, 1], 1));
    let frames = outputs.into_iter().filter_map(|output| {
        let FrontendOutput::Tunnel(id, TunnelOrder::Send(frame)) = output else {
            return None;
        };
        (id.node_id.0 == 1).then(|| frame.slice(4..))
    });
    frames.collect()
}

#[test]
fn a_tunnel_has_the_rights_of_its_client_and_only_nodes_have_tunnels() {
    let without_acls = cluster();
    let mut cluster = cluster();
    allow(&mut cluster, "ann", Write, "t");
    allow(&mut cluster, "bob", Write, "t");
    allow(&mut cluster, "node", ClusterAction, CLUSTER_NAME);
    let frames = tunnel_of_ann(&cluster);
    let receive = |cluster: &Cluster, user, listener| {
        let mut leader = frontend(cluster, user, listener);
        let inputs = frames
            .iter()
            .map(|it| FrontendInput::Frame(CONNECTION, it.clone()));
        let outputs = inputs.flat_map(|input| step(&mut leader, 0, input));
        outputs.collect::<Vec<_>>()
    };
    assert!(reaches_a_log(&receive(&cluster, "node", BROKERS)));
    let refused = response(replies(receive(&without_acls, "root", BROKERS)));
    let code = refused.responses[0].partition_responses[0].error_code;
    assert_eq!(code, FORBIDDEN);
    for (user, listener) in [("bob", BROKERS), ("root", CLIENTS)] {
        let outputs = receive(&cluster, user, listener);
        assert!(matches!(outputs[0], FrontendOutput::Close(..)), "{user}");
        assert!(!reaches_a_log(&outputs), "{user}");
    }
}

#[test]
fn quotas_spare_tunnels_and_new_connections_of_the_listener_for_nodes() {
    let mut cluster = cluster();
    allow(&mut cluster, "ann", Write, "t");
    for (entity, key) in [
        ("user", "producer_byte_rate"),
        ("ip", "connection_creation_rate"),
    ] {
        let entity = Entity::parse([(entity, None)]).unwrap();
        let changes = Change::parse(&entity, &[(key, Some(1.0))]).unwrap();
        cluster.send(ControllerRequest::AlterQuotas(changes, None));
    }
    let mut leader = frontend(&cluster, "root", BROKERS);
    for frame in tunnel_of_ann(&cluster) {
        step(&mut leader, 0, FrontendInput::Frame(CONNECTION, frame));
    }
    assert!(!leader.is_throttled(CONNECTION));

    for listener in [BROKERS, CLIENTS] {
        let mut node = frontend(&cluster, "root", listener);
        let (now, client) = (Now::default(), Client::anonymous(listener, "127.0.0.1"));
        let is_any_refused = (0..30).any(|_| node.count_connection(now, &client).is_some());
        assert_eq!(is_any_refused, listener == CLIENTS);
    }
}

#[test]
fn a_regular_expression_follows_the_acls_of_the_coordinator() {
    let mut cluster = cluster();
    let earlier = Permissions::of(&cluster.view, &Client::anonymous(CLIENTS, "127.0.0.1"));
    allow(&mut cluster, "ANONYMOUS", Read, "t");
    let mut found = Vec::new();
    ViewTopics(&cluster.view, &earlier).for_each(&mut |it| found.push(it.name.to_owned()));
    assert_eq!(found, ["t"]);
}

#[test]
fn a_forwarding_node_does_not_tell_whether_a_topic_exists() {
    for topic in ["t", "missing"] {
        let mut entry = frontend(&cluster(), "ann", FORWARDING);
        let refused = response(replies(step(&mut entry, 0, produce(topic, &[1], 1))));
        let code = refused.responses[0].partition_responses[0].error_code;
        assert_eq!(code, FORBIDDEN);
    }
}

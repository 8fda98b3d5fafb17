//! Metadata requests that come while another broker may just have died.

use std::sync::Arc;

use chronik_controller::{BrokerWish, Cause};
use chronik_memory::Memory;
use chronik_messages::{ConnectionId, FrontendId, FrontendInput};
use chronik_model::Mono;

use super::*;
use crate::{Frontend, FrontendConfig, FrontendOutput};

pub(super) const CONNECTION: ConnectionId = ConnectionId {
    index: 0,
    generation: 1,
};

/// How many replies leave.
fn replies(frontend: &mut Frontend, at_ms: i64, input: FrontendInput) -> usize {
    let now = Now::new(Mono(0).plus_ms(at_ms), 0);
    let mut out = Vec::new();
    frontend.step(now, input, &mut out);
    out.iter()
        .filter(|output| matches!(output, FrontendOutput::Send(..)))
        .count()
}

/// Metadata v1 without topics.
pub(super) fn metadata() -> FrontendInput {
    FrontendInput::Frame(
        CONNECTION,
        Bytes::from_static(&[0, 3, 0, 1, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0]),
    )
}

fn connected(cluster: &Cluster) -> Frontend {
    connected_with(cluster, Memory::unlimited())
}

pub(super) fn connected_with(cluster: &Cluster, memory: Arc<Memory>) -> Frontend {
    let config = FrontendConfig {
        id: FrontendId(0),
        shard_count: 1,
        identity: Arc::new(cluster.identity.clone()),
        max_pipelined: 8,
        seed: 1,
        loggers: Arc::default(),
        memory,
        sessions: Arc::default(),
    };
    let mut frontend = Frontend::new(config, Arc::clone(&cluster.view));
    let connected = FrontendInput::Connected(CONNECTION, Client::anonymous(CLIENTS, "client"));
    assert_eq!(replies(&mut frontend, 0, connected), 0);
    frontend
}

/// A frontend that suspects broker 2, and holds two requests.
pub(super) fn holding(cluster: &Cluster) -> Frontend {
    let mut frontend = connected(cluster);
    for input in [FrontendInput::Suspect(NodeId(2)), metadata(), metadata()] {
        assert_eq!(replies(&mut frontend, 0, input), 0);
    }
    frontend
}

#[test]
fn metadata_waits_until_the_suspects_process_is_gone_from_the_view() {
    let mut cluster = Cluster::new(&[]);
    let mut frontend = holding(&cluster);
    let view = |cluster: &Cluster| FrontendInput::View(Arc::clone(&cluster.view));
    cluster.create("t", &[1], &[]);
    assert_eq!(replies(&mut frontend, 10, view(&cluster)), 0);
    // A new registration has a new epoch.
    cluster.register(2, "moved.test");
    assert_eq!(replies(&mut frontend, 20, view(&cluster)), 2);
    assert_eq!(frontend.deadline(), None);
}

#[test]
fn metadata_waits_for_half_a_second_at_most() {
    let mut frontend = holding(&Cluster::new(&[]));
    assert_eq!(
        replies(&mut frontend, 400, FrontendInput::Suspect(NodeId(2))),
        0
    );
    assert_eq!(frontend.deadline(), Some(Mono(0).plus_ms(500)));
    assert_eq!(replies(&mut frontend, 500, FrontendInput::Tick), 2);
    assert_eq!(replies(&mut frontend, 501, metadata()), 1);
}

#[test]
fn open_connections_are_told_of_a_fenced_broker_for_a_moment() {
    check_listed(Cause::Refused, 1_500);
    check_listed(Cause::Shutdown, 500);
}

fn check_listed(cause: Cause, for_ms: i64) {
    let mut cluster = Cluster::with_failover();
    let mut frontend = holding(&cluster);
    cluster.wish(2, BrokerWish::Fence(cause));
    let view = FrontendInput::View(Arc::clone(&cluster.view));
    assert_eq!(replies(&mut frontend, 0, view), 2);
    for (at_ms, is_listed) in [(for_ms - 1, true), (for_ms, false)] {
        let now = Now::new(Mono(0).plus_ms(at_ms), 0);
        let mut out = Vec::new();
        frontend.step(now, metadata(), &mut out);
        assert_eq!(
            format!("{out:?}").contains("two.test"),
            is_listed,
            "{out:?}"
        );
    }
}

#[test]
fn metadata_waits_for_a_sign_of_life_of_the_other_brokers() {
    let mut cluster = Cluster::new(&[]);
    Arc::make_mut(&mut cluster.view).voters = [NodeId(1), NodeId(2)].into();
    let frontend = &mut connected(&cluster);
    let probed = |ms| FrontendInput::Probed(Mono(0).plus_ms(ms));
    assert_eq!(replies(frontend, 0, metadata()), 0);
    assert_eq!(replies(frontend, 1, probed(0)), 1);
    // A broker is silent, and then its answer comes too late for the next request.
    assert_eq!(replies(frontend, 10, metadata()), 0);
    assert_eq!(frontend.deadline(), Some(Mono(0).plus_ms(60)));
    assert_eq!(replies(frontend, 60, FrontendInput::Tick), 1);
    assert_eq!(replies(frontend, 100, metadata()), 0);
    assert_eq!(replies(frontend, 101, probed(10)), 0);
    // The client has known of its death first.
    assert_eq!(replies(frontend, 105, FrontendInput::Suspect(NodeId(2))), 0);
    assert_eq!(replies(frontend, 150, FrontendInput::Tick), 0);
    cluster.register(2, "moved.test");
    assert_eq!(
        replies(frontend, 160, FrontendInput::View(cluster.brokers.view)),
        1
    );
}

chronik_model::killed_by!(
    DeadLeaderNamed,
    metadata_waits_for_a_sign_of_life_of_the_other_brokers
);

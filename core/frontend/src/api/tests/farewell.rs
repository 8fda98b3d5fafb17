//! What clients see of a broker that stops.

use chronik_controller::{BrokerWish, Cause};
use chronik_messages::{DirectoryInput, FrontendInput};
use chronik_model::Mono;
use chronik_protocol::messages::{MetadataRequest, MetadataResponse};

use super::suspects::{CONNECTION, holding, metadata};
use super::*;
use crate::FrontendOutput;

/// Each line has a time in ms, an input, and the outputs. At first the one connection has two requests that wait for 500 ms.
fn check<const N: usize>(story: [(i64, FrontendInput, &str); N]) {
    let word = |output: &FrontendOutput| {
        if let FrontendOutput::Directory(DirectoryInput::Clients(_, clients)) = output {
            return format!("{clients:?}");
        }
        format!("{output:?}").split('(').take(1).collect()
    };
    let mut frontend = holding(&Cluster::new(&[]));
    for (at_ms, input, expected) in story {
        let (mono, mut out) = (Mono(0).plus_ms(at_ms), Vec::new());
        if matches!(input, FrontendInput::Tick) {
            assert_eq!(frontend.deadline(), Some(mono));
        }
        frontend.step(Now::new(mono, 0), input, &mut out);
        let words: Vec<String> = out.iter().map(word).collect();
        assert_eq!(words.join(" "), expected, "at {at_ms} ms");
    }
}

#[test]
fn clients_are_quiet_a_second_after_their_last_request() {
    check([
        (0, FrontendInput::Linger, "Asking"),
        (500, FrontendInput::Tick, "Send Send"),
        (900, metadata(), "Send"),
        (1_900, FrontendInput::Tick, "Quiet"),
        (2_000, metadata(), "Send Asking"),
    ]);
}

#[test]
fn a_connection_is_closed_behind_its_last_reply() {
    check([
        (0, FrontendInput::Linger, "Asking"),
        (1, FrontendInput::Dismiss, ""),
        (500, FrontendInput::Tick, "Send Send Close"),
        (501, FrontendInput::Closed(CONNECTION), "Dismissed"),
    ]);
}

#[test]
fn a_frontend_without_clients_does_not_wait() {
    check([
        (0, FrontendInput::Closed(CONNECTION), ""),
        (0, FrontendInput::Linger, "Quiet"),
        (0, FrontendInput::Dismiss, "Dismissed"),
    ]);
}

#[test]
fn a_broker_that_stops_names_itself_only_if_no_other_is_left() {
    let mut cluster = Cluster::with_failover();
    for (stopping, named) in [(1, 2), (2, 1)] {
        cluster.wish(stopping, BrokerWish::Fence(Cause::Shutdown));
        let answer: MetadataResponse =
            cluster.call(ApiKey::Metadata, 12, &MetadataRequest::default());
        let brokers: Vec<i32> = answer.brokers.iter().map(|it| it.node_id.0).collect();
        assert_eq!((answer.controller_id.0, brokers), (named, vec![named]));
    }
}

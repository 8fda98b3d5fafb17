//! A request that waits for memory, and the connections that hold it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use chronik_memory::{Host, Kind, Memory, Waiter};
use chronik_messages::FrontendInput;
use chronik_model::Mono;
use chronik_protocol::frame::{FrameLimits, FrameReader};

use super::suspects::{CONNECTION, connected_with};
use super::*;
use crate::{FrontendOutput, SocketState};

const BUDGET_BYTES: usize = 96 << 20;

/// Counts how often it is asked to close stalled connections.
#[derive(Debug)]
struct Reclaims(Arc<AtomicU32>);

impl Host for Reclaims {
    fn wake(&self, _: Waiter) {}

    fn reclaim(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

fn at(ms: i64) -> Now {
    Now::new(Mono(0).plus_ms(ms), 0)
}

/// A reader that has the beginning of a request.
fn begun(api: ApiKey, bytes: u32) -> FrameReader {
    let mut reader = FrameReader::new(FrameLimits::DEFAULT);
    let beginning = [&bytes.to_be_bytes()[..], &(api as i16).to_be_bytes()].concat();
    assert_eq!(reader.next(&mut beginning[..].into()), Ok(None));
    reader
}

#[test]
fn memory_is_reclaimed_as_long_as_a_request_waits_for_it() {
    let (memory, reclaims) = (Memory::new(BUDGET_BYTES as u64, 1), Arc::default());
    memory.set_host(Box::new(Reclaims(Arc::clone(&reclaims))));
    let mut frontend = connected_with(&Cluster::new(&[]), Arc::clone(&memory));
    let held = memory.take(Kind::LargeRequests, BUDGET_BYTES);
    assert!(!frontend.has_memory_for(
        at(0),
        CONNECTION,
        &begun(ApiKey::JoinGroup, 1 << 20),
        |_| false
    ));

    let mut out = Vec::new();
    for (ms, count) in [(500, 1), (1_000, 2)] {
        assert_eq!(frontend.deadline(), Some(at(ms).mono));
        frontend.step(at(ms), FrontendInput::Tick, &mut out);
        assert_eq!(reclaims.load(Ordering::Relaxed), count);
    }
    assert!(out.is_empty());

    drop(held);
    frontend.step(at(1_500), FrontendInput::Tick, &mut out);
    assert!(matches!(out[..], [FrontendOutput::Resume(CONNECTION)]));
    assert_eq!(reclaims.load(Ordering::Relaxed), 2);
    assert_eq!(frontend.deadline(), None);
}

chronik_model::killed_by!(
    StalledKeepMemory,
    memory_is_reclaimed_as_long_as_a_request_waits_for_it
);

#[test]
fn a_request_leaves_the_line_once_it_has_arrived() {
    let memory = Memory::new(BUDGET_BYTES as u64, 1);
    let mut frontend = connected_with(&Cluster::new(&[]), Arc::clone(&memory));
    let _promised = memory.take(Kind::LargeRequests, BUDGET_BYTES);
    let reader = begun(ApiKey::Produce, 20_000);
    assert!(!frontend.has_memory_for(at(0), CONNECTION, &reader, |_| false));
    assert!(frontend.has_memory_for(at(1), CONNECTION, &reader, |_| true));
    assert!(!memory.is_wanted());
    frontend.step(at(500), FrontendInput::Tick, &mut Vec::new());
    assert_eq!(frontend.deadline(), None);
}

chronik_model::killed_by!(
    SlowSendersTakeAll,
    a_request_leaves_the_line_once_it_has_arrived
);

#[test]
fn j31_only_large_produce_requests_wait_for_a_turn_and_a_slow_one_gives_it_up() {
    let is_read = |api, bytes| {
        let memory = Memory::new(BUDGET_BYTES as u64, 1);
        let mut frontend = connected_with(&Cluster::new(&[]), Arc::clone(&memory));
        let _full = memory.take(Kind::Turns, BUDGET_BYTES);
        frontend.has_memory_for(at(0), CONNECTION, &begun(api, bytes), |_| true)
    };
    assert!(is_read(ApiKey::Produce, 100_000) && is_read(ApiKey::SyncGroup, 1 << 20));
    assert!(!is_read(ApiKey::Produce, 1 << 20));

    let memory = Memory::new(BUDGET_BYTES as u64, 1);
    let mut frontend = connected_with(&Cluster::new(&[]), Arc::clone(&memory));
    let reader = begun(ApiKey::Produce, 1 << 20);
    assert!(frontend.has_memory_for(at(0), CONNECTION, &reader, |_| false));
    assert_eq!(
        (memory.window().0, frontend.deadline()),
        (1 << 20, Some(at(100).mono))
    );
    frontend.step(at(100), FrontendInput::Tick, &mut Vec::new());
    assert_eq!((memory.window().0, frontend.deadline()), (0, None));
}

#[test]
fn a_connection_has_stalled_once_it_has_not_read_for_two_seconds() {
    let mut frontend = connected_with(&Cluster::new(&[]), Memory::unlimited());
    let socket = SocketState {
        id: CONNECTION,
        last_received: Mono(0),
        missing_bytes: 0,
        blocked_since: Some(Mono(0)),
        unsent_bytes: 1 << 20,
    };
    assert_eq!(frontend.stalled(at(2_000), [socket]), []);
    assert_eq!(frontend.stalled(at(2_001), [socket]), [CONNECTION]);
}

//! What consumers see of transactions.

use chronik_messages::{FetchPart, FetchParts, FetchedPart};
use chronik_model::LeaderEpoch;
use chronik_model::batch::ControlKind::{Abort, Commit};

use super::*;
use crate::testing::{fetch, part};

impl Bench {
    /// The fetch watches the partition afterwards.
    fn fetch(&mut self, offset: i64, is_committed: bool) -> (Ticket, FetchedPart) {
        let part = FetchPart {
            log_start: Offset(-1),
            max_bytes: 1 << 20,
            ..part(self.partition(OWN), offset, LeaderEpoch::NONE)
        };
        let fetch = FetchParts {
            is_committed,
            max_bytes: 1 << 20,
            watch: true,
            ..fetch(self.ticket(), vec![part])
        };
        self.step(ShardInput::Requests(vec![ShardRequest::Fetch(fetch)]));
        let Some(ShardReply::Fetched { ticket, mut parts }) = self.replies.pop() else {
            panic!("the fetch is not answered");
        };
        (ticket, parts.remove(0))
    }

    fn woken(&mut self) -> Vec<Ticket> {
        self.commit();
        let replies = self.replies.drain(..);
        let woken = replies.filter(|reply| matches!(reply, ShardReply::FetchReady(_)));
        woken.map(|reply| reply.ticket()).collect()
    }
}

#[test]
fn appends_to_an_open_transaction_wake_only_those_who_may_read_them() {
    let mut bench = Bench::new();
    bench.begin(1, 0, 0);
    let (committed, found) = bench.fetch(0, true);
    assert_eq!((found.bytes, found.more), (0, false));
    assert_eq!((found.last_stable.0, found.high_watermark.0), (0, 1));
    let (uncommitted, found) = bench.fetch(1, false);
    assert_eq!(found.last_stable, Offset(0));
    bench.produce(1, 0, 1);
    assert_eq!(bench.woken(), [uncommitted]);
    bench.mark(marker(1, 0, Commit), None);
    assert_eq!(bench.woken(), [committed]);
}

/// librdkafka fails on an abort marker whose transaction is not in the list.
#[test]
fn a_fetch_from_anywhere_in_an_aborted_transaction_names_it() {
    let mut bench = Bench::new();
    bench.begin(1, 0, 0);
    bench.produce(1, 0, 1);
    bench.mark(marker(1, 0, Abort), None);
    bench.woken();
    for offset in 0..3 {
        let (_, found) = bench.fetch(offset, true);
        let aborted = found.aborted.iter();
        let aborted: Vec<_> = aborted
            .map(|it| (it.producer_id, it.first_offset))
            .collect();
        assert_eq!(aborted, [(PRODUCER, Offset(0))]);
        assert!(bench.fetch(offset, false).1.aborted.is_empty());
    }
}

#[test]
fn list_offsets_finds_nothing_in_an_open_transaction() {
    let mut bench = Bench::new();
    bench.begin(1, 0, 0);
    // The latest offset, a time, and the largest time.
    for (timestamp, committed, uncommitted) in [(-1, 0, 1), (5, -1, 0), (-3, -1, 0)] {
        assert_eq!(bench.offset(timestamp, true), Offset(committed));
        assert_eq!(bench.offset(timestamp, false), Offset(uncommitted));
    }
}

//! Transactional ids that a mirror brings.

use chronik_model::{TopicId, killed_by};

use super::*;
use crate::{TopicInfo, Topics, Warrant};

const VERSION: i64 = 7;

/// A cluster with a mirror. It gave out the producer ids below 5 before its jump.
struct Mirroring;

impl Topics for Mirroring {
    fn by_name(&self, _name: &str) -> Option<TopicInfo<'_>> {
        None
    }

    fn by_id(&self, _id: TopicId) -> Option<TopicInfo<'_>> {
        None
    }

    fn for_each(&self, _each: &mut dyn FnMut(TopicInfo<'_>)) {}

    fn version(&self) -> i64 {
        0
    }

    fn mirror_version(&self, _name: &str) -> Option<i64> {
        Some(VERSION)
    }

    fn may_be_own_producer(&self, id: ProducerId) -> bool {
        id.0 < 5
    }
}

fn copy(producer: Producer, committed: Option<bool>) -> ImportProducer {
    ImportProducer {
        transactional_id: ID.into(),
        warrant: Some(Warrant {
            mirror: "old".into(),
            version: VERSION,
            replaces: false,
        }),
        producer,
        timeout_ms: TIMEOUT_MS,
        committed,
        started_ms: 2_000_000,
    }
}

impl Bench {
    /// Another coordinator takes over afterwards.
    fn import(&mut self, copy: ImportProducer) -> TxnResponse {
        let (request, mut out) = (TxnRequest::Import(copy), Outcome::default());
        (self.machine).handle(self.now, &Mirroring, Waiter(0), request, &mut out);
        let (_, response) = out.replies.pop().unwrap();
        self.take(out);
        self.fail_over();
        response
    }

    fn imports(&mut self, copy: ImportProducer) -> bool {
        self.import(copy) == TxnResponse::Imported(true)
    }
}

#[test]
fn a_running_producer_goes_on_and_the_one_before_stays_fenced() {
    let (running, fenced) = (producer(9, 4), producer(9, 3));
    for committed in [None, Some(COMMIT), Some(ABORT)] {
        let mut bench = Bench::new();
        assert!(bench.imports(copy(running, committed)));
        assert_eq!(bench.init(Some(fenced)), Err(FENCED));
        assert_eq!(bench.add(fenced, &[0]), FENCED);
        assert_eq!(bench.end(1, fenced, COMMIT), Err(FENCED));
        assert_eq!(bench.add(running, &[0]), ErrorCode::None);
        assert_eq!(bench.end(1, running, COMMIT), Ok(running));
        bench.write_markers();
        assert_eq!(bench.init(Some(fenced)), Err(FENCED));
    }
}

#[test]
fn a_producer_that_has_missed_the_end_at_the_source_learns_it_here() {
    let (next, late) = (producer(9, 4), producer(9, 3));
    let mut bench = Bench::new();
    bench.import(copy(next, Some(COMMIT)));
    assert_eq!(bench.end(2, late, COMMIT), Ok(next));
    bench.import(copy(next, Some(ABORT)));
    assert_eq!(bench.end(2, late, COMMIT), Err(FENCED));
    assert_eq!(bench.end(2, late, ABORT), Ok(next));
    assert!(bench.markers.is_empty());
}

#[test]
fn an_import_replaces_an_earlier_one_until_a_producer_uses_the_id() {
    let mut bench = Bench::new();
    assert!(bench.imports(copy(producer(9, 32_000), None)));
    assert!(bench.imports(copy(producer(10, 2), None)));
    assert_eq!(bench.init(None), Ok(producer(10, 3)));
    assert!(!bench.imports(copy(producer(10, 3), None)));
    assert!(!bench.imports(copy(producer(11, 9), None)));
    assert!(bench.imports(copy(producer(10, 9), None)), "it came back");
    bench.add(producer(10, 9), &[0]);
    assert!(!bench.imports(copy(producer(10, 20), None)), "it is open");
}

#[test]
fn a_restored_id_confirms_its_commit_and_opens_no_transaction_until_it_begins_anew() {
    let restored = |epoch| ImportProducer {
        warrant: None,
        ..copy(producer(9, epoch), Some(COMMIT))
    };
    let (mut bench, old, new) = (Bench::new(), producer(9, 4), producer(9, 5));
    assert!(bench.imports(restored(6)));
    assert!(bench.imports(restored(4)));
    assert_eq!(bench.end(1, old, COMMIT), Ok(old));
    assert_eq!(bench.add(old, &[0]), ErrorCode::InvalidProducerIdMapping);
    assert_eq!(bench.init(None), Ok(new));
    assert!(!bench.imports(restored(4)));
    assert_eq!(bench.add(new, &[0]), ErrorCode::None);

    let mut mirrored = Bench::new();
    assert!(mirrored.imports(copy(new, None)));
    assert!(!mirrored.imports(restored(4)));
}

#[test]
fn the_way_back_replaces_an_id_that_was_used_later_on_the_other_side() {
    let mut bench = Bench::new();
    bench.init(None).unwrap();
    let mut back = copy(producer(900, 1), Some(COMMIT));
    back.warrant.as_mut().unwrap().replaces = true;
    let started_ms = bench.now.wall_ms - 1;
    assert!(!bench.imports(ImportProducer {
        started_ms,
        ..back.clone()
    }));
    assert!(bench.imports(back));
}

#[test]
fn a_late_import_a_bad_one_and_a_producer_id_of_this_cluster_store_nothing() {
    let mut bench = Bench::new();
    let mut late = copy(producer(9, 0), None);
    late.warrant.as_mut().unwrap().version -= 1;
    let refused = TxnResponse::Refused;
    assert_eq!(bench.import(late), refused(ErrorCode::InvalidUpdateVersion));
    for bad in [producer(-1, 0), producer(9, -1)] {
        let answer = bench.import(copy(bad, None));
        assert_eq!(answer, refused(ErrorCode::InvalidRequest));
    }
    assert!(!bench.imports(copy(producer(4, 0), None)));
    assert!(bench.log.is_empty());
}
killed_by!(
    LateCopyStored,
    a_late_import_a_bad_one_and_a_producer_id_of_this_cluster_store_nothing
);

//! Transactions whose records are in the bucket, and whose markers are lost.

use chronik_model::batch::ControlKind::{Abort, Commit};
use chronik_model::batch::{EndTxnMarker, batches};

use super::*;

const LOST: [(ProducerId, ControlKind); 2] = [(ProducerId(7), Abort), (ProducerId(8), Commit)];
/// The end of the head.
const END: i64 = 5;

/// The bucket has a whole transaction, and the first batch of each of [`LOST`]. They have written so much more that its base lacks them.
fn cut_within_transactions() -> Bench {
    let mut bench = Bench::new(&[1], &[]);
    let (whole, open) = (ProducerId(6), ProducerId(9));
    bench.upload_ms = 0;
    for producer_id in [whole, LOST[0].0, LOST[1].0] {
        bench.append(Written::InTransaction(producer_id));
    }
    bench.append(Written::Marker(whole, Commit));
    bench.produce_at(&[10]);
    bench.append(Written::InTransaction(open));
    for (producer_id, kind) in LOST {
        (0..8).for_each(|_| bench.append(Written::InTransaction(producer_id)));
        bench.append(Written::Marker(producer_id, kind));
    }
    bench.tier();
    assert_eq!(bench.head().end(), Offset(END));
    bench
}

fn markers_behind_head(bench: &mut Bench) -> Vec<(ProducerId, ControlKind)> {
    let marker_at = |bench: &mut Bench, offset| {
        let records = bench::records(&bench.fetch(LEADER, offset, false));
        let batch = batches(&records).next().unwrap().unwrap();
        Some((
            batch.header().producer_id(),
            EndTxnMarker::of_batch(&batch)?.kind,
        ))
    };
    let offsets = END..bench.log(LEADER).log_end.0;
    offsets.filter_map(|it| marker_at(bench, it)).collect()
}

#[test]
fn a_leader_that_begins_anew_writes_the_markers_that_the_bucket_lacks() {
    let mut bench = cut_within_transactions();
    bench.wipe(LEADER);
    assert_eq!(markers_behind_head(&mut bench), LOST);
    // The next leader has copied the base and one marker.
    bench.lose_records_from(END + 1);
    assert_eq!(markers_behind_head(&mut bench), LOST);
    // One that has both needs no store.
    bench.produce_at(&[20]);
    bench.is_store_paused = true;
    bench.lose_records_from(END + 2);
    assert_eq!(bench.produce(Written::At(20)), Ok(END + 2));
}

chronik_model::killed_by!(
    RecoveryWritesNoMarkers,
    a_leader_that_begins_anew_writes_the_markers_that_the_bucket_lacks
);

#[test]
fn a_leader_that_keeps_a_short_log_ends_only_the_transactions_that_the_bucket_has_decided() {
    for end in [END, END + 3] {
        let mut bench = cut_within_transactions();
        bench.lose_records_from(end);
        assert_eq!(markers_behind_head(&mut bench), LOST, "{end}");
        assert_eq!(bench.warned("begins anew"), 0);
    }
}

#[test]
fn a_lost_object_keeps_no_partition_without_a_leader() {
    let mut bench = cut_within_transactions();
    let objects = bench.bucket.objects_mut();
    objects.retain(|name, _| !name.contains("/log/"));
    bench.wipe(LEADER);
    assert_eq!(bench.produce(Written::At(20)), Ok(END));
}

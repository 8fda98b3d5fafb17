//! Which batches members get, and which offsets the leader finishes by itself.

use chronik_messages::{AcquiredPart, ReplyPieces, SentMarker};
use chronik_model::batch::{self, BatchBuilder, BatchSpec, ControlKind, Marker, ProducerState};
use chronik_model::compression::{Codec, DecompressLimits, Decompressor};
use chronik_model::config::ShareConfig;
use chronik_model::{Mono, PartitionIndex, ProducerEpoch, ProducerId, TopicPartition};
use chronik_share::partition::SharePartition;
use chronik_share::window::{Parcel, Window};

use super::*;

impl Bench {
    /// The only records of a transaction that is open afterwards.
    fn begin(&mut self, producer: i64, base_sequence: i32) {
        let producer = ProducerState {
            id: ProducerId(producer),
            epoch: ProducerEpoch(0),
            base_sequence,
        };
        let spec = BatchSpec {
            producer: Some(producer),
            transactional: true,
            ..BatchSpec::default()
        };
        self.produce_as(spec, 2);
    }

    fn end(&mut self, producer: i64, kind: ControlKind) {
        let marker = Marker {
            producer_id: ProducerId(producer),
            producer_epoch: ProducerEpoch(0),
            kind,
            coordinator_epoch: 0,
            transaction_version: 1,
        };
        let dispatch = Some(chronik_protocol::markers::Dispatch {
            leader_epoch: self.epoch(),
            number: self.ticket().request,
        });
        let sent = Box::new(SentMarker { marker, dispatch });
        assert_eq!(
            self.operate(PartitionOp::WriteMarker(sent)).marker_result(),
            OK
        );
    }

    /// All records so far are in segments only.
    fn empty_tail(&mut self) {
        self.shard.replicas.store.set_tail_bytes(0);
        self.produce(1);
        self.pass(60_000);
    }
}

/// The offsets of the records that a part carries.
fn sent(part: &AcquiredPart) -> Vec<i64> {
    let bytes = ReplyPieces::Many(part.records.clone()).joined().unwrap();
    assert_eq!(bytes.len(), part.bytes);
    let (mut offsets, mut scratch) = (Vec::new(), Decompressor::new());
    for batch in batch::batches(&bytes).map(Result::unwrap) {
        batch.check_crc().unwrap();
        let records = batch::records(&batch, &mut scratch, DecompressLimits::default());
        offsets.extend(records.unwrap().map(|it| it.unwrap().offset.0));
    }
    offsets
}

#[test]
fn only_what_fits_the_reply_is_acquired() {
    let mut bench = Bench::new();
    let partitions = [0, 1].map(|index| TopicPartition {
        partition: PartitionIndex(index),
        ..bench.partition
    });
    for partition in partitions.into_iter().cycle().take(12) {
        bench.partition = partition;
        bench.produce(2);
    }
    let mut check = |change: &dyn Fn(&mut Acquire), expected: &[(i64, i64, i16)]| {
        let mut request = bench.request("a", 500);
        request.partitions = partitions.to_vec();
        change(&mut request);
        assert_eq!(ranges(&bench.acquire(request)), expected);
    };
    check(&|it| (it.max_bytes, it.at_least_one) = (1, false), &[]);
    check(&|it| it.max_bytes = 1, &[(0, 1, 1)]);
    check(&|it| it.max_bytes = 600, &[(2, 5, 1)]);
    check(
        &|it| (it.max_records, it.is_record_limit) = (1, false),
        &[(6, 7, 1)],
    );
    check(&|it| it.max_records = 5, &[(8, 11, 1), (0, 0, 1)]);
}

#[test]
fn a_small_part_of_a_batch_is_sent_alone() {
    for codec in [Codec::None, Codec::Lz4] {
        let mut bench = Bench::new();
        bench.produce_as(
            BatchSpec {
                codec,
                ..BatchSpec::default()
            },
            400,
        );
        bench.take("a", 3);
        bench.ack("a", (1, 1), RELEASE);
        let request = bench.request("b", 3);
        assert_eq!(sent(&bench.acquire(request)[0]), [1, 3, 4]);
        let request = bench.request("b", 200);
        assert_eq!(sent(&bench.acquire(request)[0]).len(), 400);
    }
}

#[test]
fn a_read_from_disk_acquires_when_it_returns() {
    let mut bench = Bench::new();
    bench.produce(3);
    bench.empty_tail();
    bench.is_disk_paused = true;
    let requests = ["gone", "cancelled", "a", "b"].map(|it| bench.request(it, 2));
    let tickets = Vec::from_iter(requests.iter().map(|it| it.ticket));
    bench.send(requests.map(ShareRequest::Acquire));
    assert!(bench.acquired(tickets[2]).is_none());
    bench.leave("gone");
    bench.send([ShareRequest::Cancel(tickets[1])]);
    bench.is_disk_paused = false;
    bench.run();
    let got = tickets
        .into_iter()
        .map(|it| ranges(&bench.acquired(it).unwrap()));
    let expected: [&[_]; 4] = [&[], &[], &[(0, 1, 1)], &[(2, 3, 1)]];
    assert_eq!(Vec::from_iter(got), expected);
}

#[test]
fn a_read_that_outlives_its_leader_lends_nothing() {
    let mut bench = Bench::new();
    bench.produce(3);
    bench.empty_tail();
    bench.is_disk_paused = true;
    let request = bench.request("a", 2);
    let own = request.ticket;
    bench.send([ShareRequest::Acquire(request)]);
    bench.lead_anew();
    assert_eq!(
        bench.acquired(own).unwrap()[0].error,
        ErrorCode::NotLeaderOrFollower
    );
    bench.is_disk_paused = false;
    bench.run();
    assert_eq!(bench.take("b", 2), [(0, 1, 1)]);
}

#[test]
fn the_group_says_which_transactions_its_members_see() {
    let check = |level: &str, before: &[(i64, i64, i16)], after: &[(i64, i64, i16)]| {
        let mut bench = Bench::new();
        bench.configure("share.isolation.level", level);
        bench.begin(7, 0);
        bench.end(7, ControlKind::Abort);
        bench.begin(7, 2);
        bench.end(7, ControlKind::Commit);
        bench.begin(8, 0);
        assert_eq!(bench.take("a", 500), before, "{level}");
        bench.end(8, ControlKind::Commit);
        assert_eq!(bench.take("a", 500), after, "{level}");
        for (first, last, _) in before.iter().chain(after) {
            bench.ack("a", (*first, *last), ACCEPT);
        }
        assert_eq!(bench.stored().start_offset, Some(Offset(9)), "{level}");
    };
    check("read_committed", &[(3, 4, 1)], &[(6, 7, 1)]);
    check("read_uncommitted", &[(0, 1, 1), (3, 4, 1), (6, 7, 1)], &[]);
}
killed_by!(
    AbortedRecordLent,
    the_group_says_which_transactions_its_members_see
);

#[test]
fn records_below_the_log_start_expire() {
    let mut bench = Bench::new();
    bench.produce(8);
    bench.take("a", 3);
    bench.ack("a", (1, 1), ACCEPT);
    bench.operate(PartitionOp::DeleteRecords { before: Offset(5) });
    assert_eq!(bench.ack("a", (0, 2), RELEASE), OK);
    assert_eq!(bench.take("a", 8), [(5, 7, 1)]);
    assert_eq!(bench.view().unwrap().counters.expired, 4);
}

#[test]
fn a_gap_of_a_billion_offsets_is_not_acquired() {
    const FAR: i64 = 1_000_000_000;
    let check = |batches: &[&[i64]], expected: &[(i64, i64)]| {
        let mut pieces = Vec::new();
        for offsets in batches {
            let base_offset = Offset(offsets[0]);
            let mut builder = BatchBuilder::new(BatchSpec {
                base_offset,
                ..BatchSpec::default()
            });
            for offset in *offsets {
                builder
                    .append_at(Offset(*offset), 0, None, None, [])
                    .unwrap();
            }
            pieces.push(builder.finish().unwrap().into());
        }
        let mut window =
            Window::new(Mono::default(), (1, false), Offset::ZERO, pieces, []).unwrap();
        let mut machine = SharePartition::new(ShareConfig::default(), Offset::ZERO);
        let (mut loan, mut parcel) = (machine.begin_loan(500, true), Parcel::new(1 << 20, true));
        window.pack(&mut machine, &mut loan, Offset(i64::MAX), &mut parcel);
        let taken = loan.taken().iter().map(|it| (it.first.0, it.last.0));
        assert_eq!(Vec::from_iter(taken), expected);
        assert_eq!(parcel.pieces.len(), batches.len());
    };
    check(&[&[0, 3], &[FAR]], &[(0, 3), (FAR, FAR)]);
    check(&[&[5 * FAR]], &[(5 * FAR, 5 * FAR)]);
    check(&[&[0, 1, FAR]], &[(0, 1), (FAR, FAR)]);
}

//! The state coordinator against its own log, and the bytes of its requests.

use std::collections::BTreeMap;

use bytes::BytesMut;
use chronik_coordinator::{Coordinator, NoTopics, Outcome, Record, TopicInfo, Topics, Waiter};
use chronik_model::ErrorCode::{self, FencedLeaderEpoch, FencedStateEpoch, InvalidRequest};
use chronik_model::codec::wire::Reader;
use chronik_model::rng::Rng;
use chronik_model::{LeaderEpoch, Now, Offset, PartitionIndex, TopicId, TopicPartition, killed_by};

use super::DeliveryState::{Acknowledged, Archived, Archiving, Available};
use super::*;

const TOPIC: TopicInfo<'static> = TopicInfo {
    name: "jobs",
    id: TopicId([7; 16]),
    partitions: 1,
};
const DONE: StateResult = Ok(StateResponse::Done);

struct OneTopic;

impl Topics for OneTopic {
    fn by_name(&self, _name: &str) -> Option<TopicInfo<'_>> {
        None
    }

    fn by_id(&self, id: TopicId) -> Option<TopicInfo<'_>> {
        (id == TOPIC.id).then_some(TOPIC)
    }

    fn for_each(&self, _each: &mut dyn FnMut(TopicInfo<'_>)) {}

    fn version(&self) -> i64 {
        0
    }
}

fn key() -> ShareKey {
    let partition = TopicPartition {
        topic_id: TOPIC.id,
        partition: PartitionIndex(0),
    };
    let group = "a:b".into();
    ShareKey { group, partition }
}

const fn range(first: i64, end: i64, state: DeliveryState, delivery_count: i16) -> StoredRange {
    StoredRange {
        first: Offset(first),
        end: Offset(end),
        state,
        delivery_count,
        backoff_until_ms: None,
    }
}

fn initialize(epoch: i32, start: i64) -> StateOp {
    StateOp::Initialize {
        state_epoch: StateEpoch(epoch),
        start_offset: Some(Offset(start)),
        ranges: Vec::new(),
        supplement: Supplement::default(),
        written_epoch: LeaderEpoch::NONE,
    }
}

const fn read(epoch: i32) -> StateOp {
    let leader_epoch = LeaderEpoch(epoch);
    StateOp::Read { leader_epoch }
}

const fn delete(epoch: i32) -> StateOp {
    let state_epoch = StateEpoch(epoch);
    StateOp::Delete { state_epoch }
}

/// In state epoch 1.
fn changes(leader_epoch: i32, start: i64, ranges: &[StoredRange]) -> StateWrite {
    StateWrite {
        state_epoch: StateEpoch(1),
        leader_epoch: LeaderEpoch(leader_epoch),
        start_offset: Offset(start),
        ranges: ranges.to_vec(),
        whole: false,
        lineage: Default::default(),
        supplement: Supplement::default(),
    }
}

fn write(leader_epoch: i32, start: i64, ranges: &[StoredRange]) -> StateOp {
    StateOp::Write(changes(leader_epoch, start, ranges))
}

#[derive(Default)]
struct Bench {
    machine: StateCoordinator,
    log: Vec<Record>,
}

impl Bench {
    /// With a state in epoch 1 from offset 0, which the leader of epoch 3 has read with sequence number 1.
    fn led() -> Self {
        let mut bench = Self::default();
        assert_eq!(bench.ask(0, initialize(1, 0)), DONE);
        assert!(bench.ask(1, read(3)).is_ok());
        bench
    }

    fn ask(&mut self, sequence: i64, op: StateOp) -> StateResult {
        let (key, mut out) = (key(), Outcome::default());
        let request = StateRequest { key, op, sequence };
        (self.machine).handle(Now::default(), &OneTopic, Waiter(0), request, &mut out);
        self.log.extend(out.records);
        out.replies.remove(0).1
    }

    fn state(&mut self) -> Result<StoredState, ErrorCode> {
        self.ask(0, read(-1)).map(|response| match response {
            StateResponse::State(state) => *state,
            StateResponse::Done => panic!("a read has a state"),
        })
    }

    /// Another coordinator takes over, after the first `compacted` records were compacted.
    fn reload(&mut self, compacted: usize) {
        let tail = self.log.split_off(compacted.min(self.log.len()));
        let newest: BTreeMap<_, _> = (self.log.iter().enumerate())
            .map(|(place, record)| (record.key.clone(), place))
            .collect();
        let head = std::mem::take(&mut self.log).into_iter().enumerate();
        let kept = head.filter(|(place, record)| newest[&record.key] == *place);
        self.log = kept.map(|(_, record)| record).chain(tail).collect();
        self.machine = StateCoordinator::default();
        for record in &self.log {
            self.machine.replay(record, 0).unwrap();
        }
    }
}

#[test]
fn a_read_fences_the_leader_before_it() {
    let mut bench = Bench::led();
    assert_eq!(bench.ask(2, write(3, 2, &[])), DONE);
    assert!(bench.ask(1, read(4)).is_ok());
    bench.reload(usize::MAX);
    assert_eq!(bench.ask(3, write(3, 5, &[])), Err(FencedLeaderEpoch));
    assert_eq!(bench.ask(4, read(3)), Err(FencedLeaderEpoch));
    let state = bench.state().unwrap();
    let epochs = (state.leader_epoch.0, state.written_epoch.0);
    assert_eq!((state.start_offset, epochs), (Some(Offset(2)), (4, 3)));
    // That read had no epoch, and has fenced nobody.
    assert_eq!(bench.ask(2, write(4, 3, &[])), DONE);
}
killed_by!(ShareReadWithoutFence, a_read_fences_the_leader_before_it);

#[test]
fn a_late_write_changes_nothing() {
    let mut bench = Bench::led();
    let (released, accepted) = (range(4, 5, Available, 1), range(4, 5, Acknowledged, 2));
    assert_eq!(bench.ask(3, write(3, 0, &[accepted])), DONE);
    bench.reload(usize::MAX);
    assert_eq!(bench.ask(2, write(3, 0, &[released])), DONE);
    // The same leader has dropped the state and reads it again.
    assert!(bench.ask(9, read(3)).is_ok());
    assert_eq!(bench.ask(8, write(3, 0, &[released])), DONE);
    assert_eq!(bench.state().unwrap().ranges, [accepted]);
}
killed_by!(LateShareWriteApplied, a_late_write_changes_nothing);

#[test]
fn only_a_higher_state_epoch_sets_the_state_anew() {
    let mut bench = Bench::led();
    assert_eq!(bench.ask(2, write(3, 5, &[])), DONE);
    assert_eq!(bench.ask(0, initialize(1, 0)), DONE);
    assert_eq!(bench.ask(0, initialize(0, 0)), Err(FencedStateEpoch));
    assert_eq!(bench.state().unwrap().start_offset, Some(Offset(5)));
    assert_eq!(bench.ask(0, initialize(2, 1)), DONE);
    assert_eq!(bench.ask(3, write(3, 6, &[])), Err(FencedStateEpoch));
    assert_eq!(bench.ask(0, delete(1)), DONE);
    let state = bench.state().unwrap();
    assert_eq!(state.start_offset, Some(Offset(1)));
    assert_eq!(state.written_epoch, LeaderEpoch::NONE);
    assert_eq!(bench.ask(0, delete(2)), DONE);
    bench.reload(0);
    assert_eq!(bench.state(), Err(InvalidRequest));
    assert_eq!(bench.ask(4, write(3, 6, &[])), Err(InvalidRequest));
    // The next group of this name has the first epoch again.
    assert_eq!(bench.ask(0, initialize(1, 0)), DONE);
    assert_eq!(bench.ask(5, write(3, 6, &[])), Err(FencedStateEpoch));
}

#[test]
fn only_a_whole_write_moves_the_start_back() {
    let mut bench = Bench::led();
    let accepted = range(12, 20, Acknowledged, 1);
    assert_eq!(bench.ask(2, write(3, 10, &[accepted])), DONE);
    assert_eq!(bench.ask(3, write(3, 4, &[])), DONE);
    let state = bench.state().unwrap();
    assert_eq!((state.start_offset, state.finished), (Some(Offset(10)), 8));
    let whole = StateWrite {
        whole: true,
        ..changes(3, 4, &[])
    };
    assert_eq!(bench.ask(4, StateOp::Write(whole)), DONE);
    bench.reload(0);
    let state = bench.state().unwrap();
    assert_eq!((state.start_offset, state.finished), (Some(Offset(4)), 0));
}

#[test]
fn finished_records_behind_a_stuck_one_take_few_ranges_and_others_are_limited() {
    let mut bench = Bench::led();
    let state_of = |at: i64| if at % 2 == 0 { Acknowledged } else { Archived };
    let mixed: Vec<_> = (1..1000)
        .map(|at| range(at, at + 1, state_of(at), 1))
        .collect();
    assert_eq!(bench.ask(2, write(3, 0, &mixed)), DONE);
    let before = bench.state().unwrap();
    assert_eq!((before.ranges.len(), before.finished), (1, 999));
    let apart = (0..40_000).map(|at| range(2 * at, 2 * at + 1, Available, 1));
    let apart: Vec<_> = apart.collect();
    assert_eq!(bench.ask(3, write(3, 0, &apart)), Err(InvalidRequest));
    assert_eq!(bench.state(), Ok(before));
}

/// For each offset of a range: `None` if it is finished, else its state and count.
fn by_offset(ranges: &[StoredRange]) -> impl Iterator<Item = (i64, Option<(DeliveryState, i16)>)> {
    ranges.iter().flat_map(|it| {
        let open = (!it.state.is_finished()).then_some((it.state, it.delivery_count));
        (it.first.0..it.end.0).map(move |offset| (offset, open))
    })
}

#[test]
fn any_compaction_of_the_log_gives_the_state_that_was_written() {
    let (mut rng, mut bench) = (Rng::new(1), Bench::led());
    let mut below = |bound: u64| rng.below(bound).cast_signed();
    let (mut model, mut start, mut updates) = (BTreeMap::new(), 0, 0);
    for sequence in 2..600 {
        start += below(2);
        let ranges = (0..below(4)).map(|_| {
            let first = (start + below(300) - 5).max(0);
            let state = [Available, Available, Acknowledged, Archiving, Archived];
            let state = state[usize::try_from(below(5)).unwrap()];
            let count = i16::try_from(below(3)).unwrap();
            range(first, first + 1 + below(6), state, count)
        });
        let ranges: Vec<_> = ranges.collect();
        model.extend(by_offset(&ranges));
        model = model.split_off(&start);
        assert_eq!(bench.ask(sequence, write(3, start, &ranges)), DONE);
        updates += i32::from(bench.log.last().unwrap().key[1]);
        if below(4) == 0 {
            bench.reload(usize::try_from(below(12)).unwrap());
        }
        let state = bench.state().unwrap();
        assert!(by_offset(&state.ranges).eq(model.clone()), "{sequence}");
        let finished = model.values().filter(|it| it.is_none()).count();
        assert_eq!(usize::try_from(state.finished), Ok(finished));
    }
    assert!(updates > 300, "only {updates} writes were updates");
}
killed_by!(
    ShareUpdateNotCumulative,
    any_compaction_of_the_log_gives_the_state_that_was_written
);

#[test]
fn the_state_of_a_deleted_topic_is_removed_after_a_load() {
    let mut bench = Bench::led();
    let mut sweep = |topics: &dyn Topics| {
        let mut out = Outcome::default();
        bench.machine.loaded(Now::default(), topics);
        assert!(bench.machine.deadline().is_some());
        bench.machine.tick(Now::default(), topics, &mut out);
        assert_eq!(bench.machine.deadline(), None);
        out.records
    };
    assert_eq!(sweep(&OneTopic), []);
    let tombstones = sweep(&NoTopics);
    bench.log.extend(tombstones);
    bench.reload(usize::MAX);
    assert!(bench.log.iter().all(|record| record.value.is_none()));
    assert_eq!(bench.state(), Err(InvalidRequest));
}

#[test]
fn a_snapshot_has_kafkas_fields_and_a_damaged_one_changes_nothing() {
    let mut bench = Bench::led();
    let op = write(3, 5, &[range(6, 8, Acknowledged, 1)]);
    assert_eq!(bench.ask(2, op), DONE);
    let record = bench.log.last().unwrap().clone();
    let key = [&[0, 0, 0, 3][..], b"a:b", &[7; 16], &[0; 4]];
    assert_eq!(record.key, key.concat());
    let long = |number: u8| [0, 0, 0, 0, 0, 0, 0, number];
    let value = [
        &[0, 0, 0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 3][..],
        &long(5),
        &[0; 16],
        &[2],
        &long(6),
        &long(7),
        &[2, 0, 1, 0],
        &[2, 0, 4, 0, 0, 0, 2, 0x90, 0x4e, 12, 0, 0, 0, 3],
        &long(2),
    ];
    let (stored, before) = (record.value.clone().unwrap(), bench.state());
    assert_eq!(stored, value.concat());
    for length in 0..stored.len() {
        let (key, value) = (record.key.clone(), Some(stored.slice(..length)));
        assert!(bench.machine.replay(&Record { key, value }, 0).is_err());
    }
    assert_eq!(bench.state(), before);
}

fn waiting() -> Supplement {
    let (span, cursor_ms) = (Offset(6)..Offset(8), 10);
    let cancelled = Cancelled {
        span: Offset(7)..Offset(8),
        latest_ms: 30,
    };
    Supplement {
        stretches: vec![Stretch { span, cursor_ms }],
        waiting: 1,
        earliest_ms: 20,
        cancelled: vec![cancelled],
        counts_cancelled: true,
        ..Supplement::default()
    }
}

#[test]
fn a_summary_counts_more_finished_offsets_than_kafkas_field_can() {
    let mut bench = Bench::led();
    let write = StateWrite {
        supplement: waiting(),
        ..changes(3, 6, &[range(6, 1 << 32, Acknowledged, 0)])
    };
    bench.ask(2, StateOp::Write(write)).unwrap();
    let summary = bench.ask(0, StateOp::Summary);
    let body = StateApi::Summary.encode_response(
        1,
        &vec![(TOPIC.id, vec![(PartitionIndex(0), summary)])],
        true,
    );
    let found = StateApi::Summary
        .decode_response(&mut Reader::new(&body, true))
        .unwrap();
    let [Ok(StateResponse::State(state))] = &found[..] else {
        panic!("{found:?}");
    };
    assert_eq!(
        (state.finished, &state.supplement),
        ((1 << 32) - 6, &waiting())
    );
}

#[test]
fn requests_and_answers_arrive_as_they_were_sent() {
    let backing_off = StoredRange {
        backoff_until_ms: Some(7),
        ..range(8, 9, Available, 1)
    };
    let ranges = vec![range(6, 8, Archived, 2), backing_off];
    let restore = StateOp::Initialize {
        state_epoch: StateEpoch(1),
        start_offset: Some(Offset(5)),
        ranges: ranges.clone(),
        supplement: waiting(),
        written_epoch: LeaderEpoch(3),
    };
    let whole = StateOp::Write(StateWrite {
        whole: true,
        supplement: waiting(),
        ..changes(3, 4, &ranges)
    });
    let mut bench = Bench::default();
    let ops = [
        (1, read(3)),
        (0, restore),
        (2, read(3)),
        (3, whole),
        (4, read(4)),
        (0, delete(1)),
        (0, StateOp::Summary),
    ];
    for (sequence, op) in ops {
        let (api, result) = (StateApi::of(&op), bench.ask(sequence, op.clone()));
        let (key, mut body) = (key(), BytesMut::new());
        let request = StateRequest { key, op, sequence };
        encode_request(std::slice::from_ref(&request), &mut body);
        let (body, version) = (body.freeze(), api.newest_version());
        let expected = vec![(TOPIC.id, vec![(PartitionIndex(0), Some(request))])];
        assert_eq!(api.decode_request(version, &body), Ok(expected));
        assert!(
            (0..body.len()).all(|cut| api.decode_request(version, &body.slice(..cut)).is_err())
        );
        let results = vec![(TOPIC.id, vec![(PartitionIndex(0), result.clone())])];
        let body = api.encode_response(version, &results, true);
        let found = api.decode_response(&mut Reader::new(&body, true));
        assert_eq!(found, Ok(vec![result]));
    }
    assert_eq!(ShareKey::parse(&key().to_string()), Some(key()));
    assert_eq!(ShareKey::parse("a:b:0"), None);
}

//! Verdicts and runs of batches. The simulator and `tests/mirror` have whole copiers.

use bytes::Bytes;
use chronik_client_core::calls::FetchedRecords;
use chronik_model::batch::{BatchBuilder, BatchHeader, BatchSpec};
use chronik_model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition, killed_by};
use chronik_protocol::own::mirror::Ends;

use super::loss::Question;
use super::part::{Hold, Part};
use super::pump::{Run, prepare};
use super::verdict::{Cut, Facts, Verdict};
use crate::decision::{Decision, Remedy};
use crate::progress::State;

/// A batch from `base` to before `end`, with records at these offsets.
fn batch(base: i64, end: i64, offsets: &[i64], value: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchSpec {
        base_offset: Offset(base),
        leader_epoch: LeaderEpoch(5),
        ..BatchSpec::default()
    });
    for offset in offsets {
        builder
            .append_at(Offset(*offset), 0, None, Some(value.as_bytes()), [])
            .unwrap();
    }
    builder.extend_to(Offset(end - 1)).unwrap();
    builder.finish().unwrap()
}

fn header(base: i64, end: i64, offsets: &[i64], value: &str) -> Option<BatchHeader> {
    BatchHeader::parse(&batch(base, end, offsets, value)).ok()
}

/// Our log has offsets 10 to 99, the last of epoch 5. The source has the same and 50 more, and leads in epoch 7.
fn check(change: impl FnOnce(&mut Facts), expected: &str) {
    let mut facts = Facts {
        ends: Ends {
            leader_epoch: LeaderEpoch(100),
            log_start: Offset(10),
            log_end: Offset(100),
            high_watermark: Offset(100),
            last_stable: Offset(100),
            last_epoch: LeaderEpoch(5),
            clean_end: Offset::ZERO,
            has_min_isr: true,
            is_settled: true,
            phase: None,
            is_fenced: false,
            open_transactions: Vec::new(),
            progress: Bytes::new(),
        },
        source: (Offset(10), Offset(150)),
        source_epoch: LeaderEpoch(7),
        epoch_end: Some((LeaderEpoch(5), Offset(120))),
        own_epoch_end: None,
        before_loss: None,
        last: header(98, 100, &[98, 99], "a"),
        source_last: header(98, 100, &[98, 99], "a"),
        since: None,
        is_compacted: false,
        is_tiered: false,
    };
    change(&mut facts);
    let found = match facts.verdict() {
        Ok(Verdict::Flow) => "flow".to_owned(),
        Ok(Verdict::BeginAt(start)) => format!("begin at {}", start.0),
        Ok(Verdict::Cut(cut)) => format!(
            "keep {}..{}, cut at {}",
            cut.lost.0.0,
            cut.lost.1.0,
            cut.end.unwrap().0
        ),
        Ok(Verdict::Loss(State::Stopped, cut)) => format!("ask for {}..{}", cut.lost.0, cut.lost.1),
        Ok(Verdict::Loss(state, cut)) => {
            assert_eq!(cut.lost, (Offset(10), Offset(100)));
            state.name().to_owned()
        }
        Err(Hold(state, _)) => state.name().to_owned(),
    };
    assert_eq!(found, expected, "{facts:?}");
}

const fn parted(facts: &mut Facts, epoch: i32, end: i64) {
    facts.epoch_end = Some((LeaderEpoch(epoch), Offset(end)));
}

#[test]
fn a_log_flows_only_behind_the_same_last_batch() {
    check(|_| {}, "flow");
    check(
        |it| it.source_last = header(98, 100, &[98, 99], "b"),
        "diverged",
    );
    check(
        |it| it.source_last = header(99, 101, &[99, 100], "a"),
        "diverged",
    );
    check(|it| it.source_last = header(98, 100, &[99], "a"), "flow");
    check(|it| it.source_last = header(110, 111, &[110], "a"), "flow");
    check(
        |it| (it.source_last, it.epoch_end) = (None, None),
        "diverged",
    );
    check(
        |it| (it.source_last, it.source.0) = (None, Offset(100)),
        "flow",
    );
}

#[test]
fn only_the_epochs_of_a_later_leader_cut_a_log() {
    check(|it| parted(it, 5, 80), "keep 80..100, cut at 80");
    check(|it| it.source.1 = Offset(90), "waiting");
    check(
        |it| (it.source.1, it.epoch_end) = (Offset(90), None),
        "diverged",
    );
    for (source_epoch, expected) in [(5, "diverged"), (4, "waiting")] {
        let change = |it: &mut Facts| {
            parted(it, 5, 80);
            it.source_epoch = LeaderEpoch(source_epoch);
        };
        check(change, expected);
    }
}

#[test]
fn a_cut_takes_the_whole_batch_that_it_falls_into() {
    let change = |it: &mut Facts| {
        parted(it, 5, 85);
        assert_eq!(it.compared_at(), Offset(85));
        (it.source.0, it.last) = (Offset(85), header(80, 90, &[80, 89], "a"));
    };
    check(change, "keep 80..100, cut at 80");
}

#[test]
fn impossible_offsets_of_the_source_empty_no_log() {
    for (start, end) in [(200, 150), (-1, 150), (10, -1)] {
        check(|it| it.source = (Offset(start), Offset(end)), "waiting");
    }
}

#[test]
fn an_epoch_that_the_source_never_had_is_cut_whole() {
    for (own_end, expected) in [(60, "keep 60..100, cut at 60"), (10, "diverged")] {
        let change = |it: &mut Facts| {
            parted(it, 3, 130);
            it.own_epoch_end = Some(Offset(own_end));
        };
        check(change, expected);
    }
}

#[test]
fn a_cut_below_the_clean_end_copies_anew() {
    for (clean_end, expected) in [
        (80, "keep 80..100, cut at 80"),
        (81, "keep 80..100, cut at 0"),
    ] {
        let change = |it: &mut Facts| {
            parted(it, 5, 80);
            it.ends.clean_end = Offset(clean_end);
        };
        check(change, expected);
    }
}

#[test]
fn only_the_operator_has_a_tiered_log_copied_anew() {
    for (uploaded_end, expected) in [(80, "keep 80..100, cut at 80"), (81, "ask for 80..100")] {
        let change = |it: &mut Facts| {
            parted(it, 5, 80);
            (it.is_tiered, it.ends.clean_end) = (true, Offset(uploaded_end));
        };
        check(change, expected);
    }
}

#[test]
fn a_log_begins_where_the_source_does() {
    check(|it| it.source.0 = Offset(110), "begin at 110");
    let empty =
        |it: &mut Facts, at| (it.ends.log_start, it.ends.log_end) = (Offset(at), Offset(at));
    check(|it| empty(it, 0), "begin at 10");
    check(|it| empty(it, 150), "flow");
    check(|it| empty(it, 151), "keep 151..151, cut at 0");
    let since = |it: &mut Facts| {
        empty(it, 0);
        it.since = Some(Offset(40));
    };
    check(since, "begin at 40");
}

#[test]
fn a_log_start_passes_no_record_from_before_a_loss_at_the_source() {
    for (before_loss, start, expected) in [
        (100, 60, "ask for 10..60"),
        (40, 60, "ask for 10..40"),
        (100, 110, "ask for 10..100"),
        (100, 10, "flow"),
        (10, 60, "flow"),
    ] {
        let change = |it: &mut Facts| {
            (it.before_loss, it.source.0) = (Some(Offset(before_loss)), Offset(start))
        };
        check(change, expected);
    }
    let before_a_new_copy = |it: &mut Facts| {
        parted(it, 5, 80);
        (it.before_loss, it.source.0, it.ends.clean_end) =
            (Some(Offset(100)), Offset(60), Offset(100));
    };
    check(before_a_new_copy, "ask for 10..60");
}

#[test]
fn a_decision_holds_only_for_the_offsets_that_the_status_had_named() {
    let goes_on = |question: &mut Question, end| {
        let cut = Cut {
            lost: (Offset::ZERO, Offset(end)),
            ..Cut::anew(Offset(end), "")
        };
        question
            .settle(Verdict::Loss(State::Diverged, cut), "m", "t")
            .is_ok()
    };
    let decision = |number| {
        Some(Decision {
            number,
            remedy: Remedy::Discard,
        })
    };
    let question = &mut Question::default();
    assert!(!question.hear(decision(0)) && !goes_on(question, 5));
    assert!(!question.hear(decision(0)) && !goes_on(question, 5));
    assert!(question.hear(decision(1)) && goes_on(question, 5));
    assert!(!goes_on(question, 6));
    assert!(question.hear(decision(2)) && goes_on(question, 6));
    assert_eq!(question.settle(Verdict::Flow, "m", "t"), Ok(Verdict::Flow));
    assert!(!goes_on(question, 6));
}

#[test]
fn a_run_has_the_whole_batches_that_continue_the_log() {
    let run = |parts: &[&[u8]], at, is_empty| {
        let run = Run::of(&parts.concat().into(), Offset(at), is_empty);
        run.map(|it| (it.records.len(), it.end.0, it.has_gaps))
            .map_err(|it| it.0.name())
    };
    let (first, second) = (batch(0, 2, &[0, 1], "a"), batch(2, 4, &[2, 3], "a"));
    let (thinned, size) = (batch(2, 4, &[3], "a"), first.len());
    assert_eq!(run(&[&first, &second], 0, true), Ok((2 * size, 4, false)));
    assert_eq!(run(&[&first, &second[..70]], 0, true), Ok((size, 2, false)));
    assert_eq!(run(&[&first, &second], 2, false), Ok((size, 4, false)));
    assert_eq!(run(&[&second], 1, false), Ok((size, 4, true)));
    assert_eq!(run(&[&thinned], 2, false), Ok((thinned.len(), 4, true)));
    assert_eq!(run(&[&first], 1, true), Ok((size, 2, false)));
    assert_eq!(run(&[&first], 1, false), Err("diverged"));
    assert_eq!(run(&[&first, &first], 0, true), Err("diverged"));
    let mut old = second;
    old[16] = 1;
    assert_eq!(run(&[&first, &old], 0, true), Ok((size, 2, false)));
    assert_eq!(run(&[&old], 2, false), Err("stopped"));
}

#[test]
fn a_log_start_inside_the_first_batch_follows_without_further_records() {
    let id = TopicPartition {
        topic_id: TopicId::ZERO,
        partition: PartitionIndex(0),
    };
    let mut part = Part::new(id, TopicId::ZERO, 0);
    (part.range, part.source_start) = (Some((Offset(7), Offset(10))), Offset(8));
    let mut start = || {
        prepare(&mut part, None, (0, 0))
            .unwrap()
            .0
            .map(|it| it.start)
    };
    assert_eq!([start(), start()], [Some(Offset(8)), None]);
}

#[test]
fn a_gap_after_the_time_of_tombstones_spoils_a_compacted_log() {
    let is_spoilt = |next: i64, now_ms: i64, purged_ms| {
        let id = TopicPartition {
            topic_id: TopicId::ZERO,
            partition: PartitionIndex(0),
        };
        let mut part = Part::new(id, TopicId::ZERO, 0);
        part.lead(LeaderEpoch(100));
        part.range = Some((Offset::ZERO, Offset(10)));
        (part.tombstones_ms, part.whole_ms) = (Some(1_000), Some(0));
        part.purged_ms = purged_ms;
        let answer = FetchedRecords {
            start: Offset::ZERO,
            end: Offset(20),
            records: batch(next, next + 1, &[next], "a").into(),
            ..FetchedRecords::default()
        };
        let is_held = prepare(&mut part, Some(answer), (now_ms, now_ms)).is_err();
        assert_eq!(is_held, part.is_spoilt);
        is_held
    };
    assert!(is_spoilt(11, 1_001, None));
    assert!(!is_spoilt(11, 1_000, None));
    assert!(!is_spoilt(10, 1_001, None));
    // The setting was raised during the lag.
    assert!(is_spoilt(11, 1_000, Some(1)));
    assert!(!is_spoilt(11, 1_000, Some(0)));
}

killed_by!(
    MirrorAppendsUncompared,
    a_log_flows_only_behind_the_same_last_batch
);
killed_by!(
    MirrorCutsOnLowerEnd,
    only_the_epochs_of_a_later_leader_cut_a_log
);
killed_by!(
    MirrorCutsCompactedLog,
    a_cut_below_the_clean_end_copies_anew
);
killed_by!(
    MirrorMissesTombstones,
    a_gap_after_the_time_of_tombstones_spoils_a_compacted_log
);

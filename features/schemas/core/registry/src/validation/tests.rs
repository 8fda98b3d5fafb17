//! Batches, a memory, and a registry that is a list.

use std::sync::Arc;

use chronik_model::Mono;
use chronik_model::batch::{BatchBuilder, BatchSpec, Header};
use chronik_model::compression::Codec;
use chronik_model::config::{SubjectStrategy, ValidationLevel};
use chronik_schema::{Format, Guid, Rules, Schema, SchemaId};

use super::*;

const AVRO: &str =
    r#"{"type":"record","name":"shop.Order","fields":[{"name":"note","type":"string"}]}"#;
const PROTO: &str =
    r#"syntax="proto3"; package shop; message A { int32 n = 1; } message B { string s = 1; }"#;
const JSON: &str = r#"{"title":"Thing","type":"object","required":["n"]}"#;
const GUID: SchemaId = SchemaId::Guid(Guid([9; 16]));
const ORDER: &[u8] = b"\0\0\0\0\x01\x04hi";

struct Stand {
    memory: Memory,
    versions: Vec<(SchemaId, &'static str, Format, &'static str)>,
    rules: SchemaValidation,
    now: Mono,
    is_away: bool,
    asked: usize,
    /// Of each turn: how often the examination may go on.
    turn: usize,
    pauses: usize,
}

fn stand(level: ValidationLevel) -> Stand {
    let id = SchemaId::Id;
    Stand {
        memory: Memory::default(),
        versions: vec![
            (id(1), "t-value", Format::Avro, AVRO),
            (id(1), "shop.Order", Format::Avro, AVRO),
            (GUID, "t-value", Format::Avro, AVRO),
            (id(2), ":.prod:t-value", Format::Protobuf, PROTO),
            (id(2), "t-shop.B", Format::Protobuf, PROTO),
            (id(3), "t-value", Format::Json, JSON),
            (id(4), "t-key", Format::Avro, r#""string""#),
            (id(5), "t-value", Format::Avro, "no schema"),
        ],
        rules: SchemaValidation {
            values: true,
            level,
            ..SchemaValidation::default()
        },
        now: Mono(0),
        is_away: false,
        asked: 0,
        turn: usize::MAX,
        pauses: 0,
    }
}

fn batch(codec: Codec, key: Option<&[u8]>, values: &[&[u8]], headers: &[Header<'_>]) -> Vec<u8> {
    let mut batch = BatchBuilder::new(BatchSpec {
        codec,
        ..BatchSpec::default()
    });
    for value in values {
        batch.append(0, key, Some(value), headers).unwrap();
    }
    batch.append(0, None, None, headers).unwrap();
    batch.finish().unwrap()
}

impl Stand {
    fn round(&mut self, round: Round, bytes: &[u8]) -> Outcome {
        let batch = Batch {
            topic: "t",
            rules: self.rules,
            max_message_bytes: 1 << 20,
            has_acls: false,
            bytes,
        };
        let recall = &mut |it: &Wanted| self.memory.recall(self.now, round, it);
        let (progress, scratch) = (&mut Progress::default(), &mut Decompressor::new());
        loop {
            let mut turn = 0..self.turn;
            let goes_on = &mut || turn.next().is_some();
            let outcome = batch.examine(round, recall, (progress, goes_on), scratch);
            if outcome != Outcome::Paused {
                return outcome;
            }
            self.pauses += 1;
        }
    }

    fn answer_all(&mut self) {
        while let Some(Lookup { wanted, .. }) = self.memory.next(self.now) {
            self.asked += 1;
            let all: Vec<_> = self
                .versions
                .iter()
                .filter(|it| it.0 == wanted.id)
                .collect();
            let found = all.first().map(|(_, _, format, text)| Found {
                definition: String::new(),
                schema: Arc::new(Schema::parse(*format, text, &[], Rules::Stored)),
                subjects: all.iter().map(|it| it.1.to_owned()).collect(),
                bytes: 1 << 10,
            });
            match self.is_away {
                true => self.memory.failed(self.now),
                false => self.memory.answered(found),
            }
        }
    }

    /// The last outcome, and whether the batch has waited.
    fn judge(&mut self, bytes: &[u8]) -> (Outcome, bool) {
        let mut last = None;
        loop {
            let round = self.memory.round(self.now, last);
            let outcome = self.round(round, bytes);
            let Outcome::Waits(open) = outcome else {
                self.answer_all();
                return (outcome, last.is_some());
            };
            self.memory.want(round, &open);
            assert!(!self.memory.is_due(self.now, round, &open));
            self.answer_all();
            assert!(self.memory.is_due(self.now, round, &open));
            last = Some(round);
        }
    }

    /// Index and reason of each bad record.
    fn faults(&mut self, bytes: &[u8]) -> Vec<String> {
        match self.judge(bytes).0 {
            Outcome::Passed(_) => Vec::new(),
            Outcome::Refused(BatchError::Refused(all)) => (all.named().iter())
                .map(|it| format!("{} {}", it.index, all.message(*it, "t-0")))
                .map(|it| it.replace("Schema validation failed in t-0: ", ""))
                .collect(),
            Outcome::Paused => panic!("a round goes on to its end"),
            other @ (Outcome::Refused(_) | Outcome::Waits(_) | Outcome::Unchecked) => {
                vec![format!("{other:?}")]
            }
        }
    }

    /// An empty `expected` is a pass. Otherwise the reason has these words.
    #[track_caller]
    fn check(&mut self, value: &[u8], expected: &str) {
        let found = self.faults(&batch(Codec::None, None, &[value], &[]));
        let found = found.concat();
        assert!(
            found.contains(expected) && found.is_empty() == expected.is_empty(),
            "{value:?}: {found}"
        );
    }

    #[track_caller]
    fn waits(&mut self, at_ms: i64) -> bool {
        self.now = Mono(0).plus_ms(at_ms);
        let (outcome, waits) = self.judge(&batch(Codec::None, None, &[ORDER], &[]));
        assert!(matches!(outcome, Outcome::Passed(_)), "{outcome:?}");
        waits
    }
}

#[test]
fn each_level_refuses_what_it_checks() {
    let guid = [&[1][..], &[9; 16], b"\x04hi"].concat();
    let both = |reason| (reason, reason);
    for (value, (by_id, by_payload)) in [
        (ORDER, both("")),
        (&guid, both("")),
        (b"", both("the value names no schema")),
        (b"{}", both("the value names no schema")),
        (b"\0\0\0\0\x63", both("99, which the registry does not")),
        (b"\0\0\0\0\x04\0", both("no version of the subject t-value")),
        (b"\0\0\0\0\x01\x08hi", ("", "does not fit schema 1: note")),
        (b"\0\0\0\0\x01\x04hi!", ("", "does not fit schema 1")),
        (b"\0\0\0\0\x02\0\x08\x01", both("")),
        (b"\0\0\0\0\x02\0\x08", ("", "does not fit schema 2")),
        (b"\0\0\0\0\x02", both("no message of schema 2")),
        (b"\0\0\0\0\x02\x02\x08", both("no message of schema 2")),
        (b"\0\0\0\0\x03{\"n\":1}", both("")),
        (b"\0\0\0\0\x03{}", ("", "does not fit schema 3")),
        (b"\0\0\0\0\x05", ("", "can not be used")),
    ] {
        stand(ValidationLevel::Id).check(value, by_id);
        stand(ValidationLevel::Payload).check(value, by_payload);
        stand(ValidationLevel::Audit).check(value, by_payload);
    }
}

#[test]
fn a_strategy_names_the_subject() {
    let mut it = stand(ValidationLevel::Id);
    it.rules.value_strategy = SubjectStrategy::RecordName;
    it.check(ORDER, "");
    it.check(b"\0\0\0\0\x03{}", "no version of the subject Thing");
    it.check(b"\0\0\0\0\x04\0", "has no record name");
    it.rules.value_strategy = SubjectStrategy::TopicRecordName;
    it.check(ORDER, "no version of the subject t-shop.Order");
    it.check(b"\0\0\0\0\x02\x02\x02", "");
    it.check(b"\0\0\0\0\x02\0", "no version of the subject t-shop.A");
}

#[test]
fn keys_and_headers_count_and_their_framings_are_told() {
    let mut it = stand(ValidationLevel::Payload);
    it.rules.keys = true;
    let header = [Header {
        key: b"__value_schema_id",
        value: Some(b"\0\0\0\0\x02\x02\x02"),
    }];
    let sent = |key| batch(Codec::None, Some(key), &[b"\x0a\x01x", b""], &header);
    let framings: [&[u8]; 2] = [b"\0\0\0\0\x04", b"\0\0\0\0\x02\x02\x02"];
    let expected = Outcome::Passed(framings.map(|it| vec![it.into()]));
    assert_eq!(it.judge(&sent(b"\0\0\0\0\x04\x02k")).0, expected);
    let reason = "the key names schema 1, which is no version of the subject t-key";
    let expected = [format!("0 {reason}"), format!("1 {reason}")];
    assert_eq!(it.faults(&sent(ORDER)), expected);
}

#[test]
fn bad_records_are_found_across_the_pieces_of_every_codec() {
    let order = |bytes: usize| {
        let (mut out, json) = (ORDER[..5].to_vec(), "x".repeat(bytes));
        let schema = Schema::parse(Format::Avro, AVRO, &[], Rules::New).unwrap();
        let json = format!(r#"{{"note":"{json}"}}"#);
        schema.encode(&[], &json, &mut out).map(|()| out).unwrap()
    };
    let (small, large) = (order(997), order(300_000));
    let mut values = vec![&small[..]; 400];
    (values[70], values[200], values[399]) = (&small[..900], &large, &large[..299_999]);
    for codec in Codec::ALL {
        let faults = stand(ValidationLevel::Payload).faults(&batch(codec, None, &values, &[]));
        let indexes = faults.iter().map(|it| it.split_once(' ').unwrap().0);
        assert_eq!(indexes.collect::<Vec<_>>(), ["70", "399"], "{codec:?}");
    }
}

#[test]
fn pauses_skip_no_record_and_repeat_none() {
    let all_bad = [&ORDER[..7]; 100];
    let mut some_bad = [ORDER; 100];
    (some_bad[0], some_bad[16], some_bad[99]) = (b"", b"\0\0\0\0\x63", &ORDER[..7]);
    for (values, count) in [([ORDER; 100], 0), (some_bad, 3), (all_bad, 100)] {
        let sent = batch(Codec::Zstd, None, &values, &[]);
        let mut paused = stand(ValidationLevel::Payload);
        paused.turn = 1;
        let faults = paused.faults(&sent);
        assert_eq!(faults, stand(ValidationLevel::Payload).faults(&sent));
        assert!(faults.len() == count && paused.pauses > 5);
    }
}

#[test]
fn a_flood_of_unknown_ids_holds_up_no_other_topic_and_no_id_in_use() {
    let mut it = stand(ValidationLevel::Id);
    assert!(it.waits(0));
    let wanted = |id, subject: &str| Wanted {
        id: SchemaId::Id(id),
        subject: subject.to_owned(),
    };
    let flood: Vec<_> = (100..3_000).map(|id| wanted(id, "t-value")).collect();
    let honest = [wanted(1, "t-value"), wanted(7, "u-value")];
    let round = it.memory.round(it.now, None);
    it.memory.want(round, &flood);
    it.memory.want(round, &honest);
    for _ in 0..3 {
        it.memory.next(it.now).unwrap();
        it.memory.answered(None);
    }
    assert!(it.memory.is_due(it.now, round, &honest));
    it.answer_all();
    assert_eq!(it.asked, 1_024);
}

#[test]
fn an_id_in_use_never_waits_and_a_deleted_one_soon_fails() {
    let mut it = stand(ValidationLevel::Id);
    assert!(it.waits(0));
    assert!(!it.waits(999) && it.asked == 1);
    assert!((1..10).all(|second| !it.waits(second * 1_000)) && it.asked == 10);
    assert!(it.waits(12_000), "it was not in use");
    it.versions.remove(0);
    assert!(!it.waits(13_000));
    it.check(ORDER, "no version of the subject t-value");
}

#[test]
fn a_refusal_needs_an_answer_that_is_newer_than_the_batch() {
    let mut it = stand(ValidationLevel::Id);
    let versions = std::mem::take(&mut it.versions);
    it.check(ORDER, "which the registry does not have");
    it.versions.push(versions[1]);
    it.check(ORDER, "no version of the subject");
    it.versions.push(versions[0]);
    it.check(ORDER, "");
    // The question that is on its way when the batch comes does not count either.
    let sent = batch(Codec::None, None, &[b"\0\0\0\0\x03{}"], &[]);
    it.round(it.memory.round(it.now, None), &sent);
    it.memory.next(it.now).unwrap();
    let round = it.memory.round(it.now, None);
    it.memory.answered(None);
    assert!(matches!(it.round(round, &sent), Outcome::Waits(_)));
}

#[test]
fn without_a_registry_known_ids_pass_and_others_are_sent_again() {
    let mut it = stand(ValidationLevel::Payload);
    assert!(it.waits(0));
    it.is_away = true;
    assert!(it.waits(60_000));
    assert!(!it.waits(60_100), "the failure is remembered");
    it.check(b"\0\0\0\0\x01\x08hi", "does not fit");
    it.check(b"garbage", "names no schema");
    it.check(b"\0\0\0\0\x03{\"n\":1}", "Unchecked");
    it.is_away = false;
    it.check(b"\0\0\0\0\x03{\"n\":1}", "Unchecked");
    it.check(b"\0\0\0\0\x03{\"n\":1}", "");
}

#[test]
fn a_registry_that_hangs_holds_up_only_the_first_batches() {
    let mut it = stand(ValidationLevel::Id);
    let sent = batch(Codec::None, None, &[ORDER], &[]);
    let first = it.memory.round(it.now, None);
    assert!(matches!(it.round(first, &sent), Outcome::Waits(_)));
    it.memory.next(it.now).unwrap();
    it.now = first.deadline();
    for last in [Some(first), None] {
        let round = it.memory.round(it.now, last);
        assert_eq!(it.round(round, &sent), Outcome::Unchecked);
    }
}

#[test]
fn bytes_that_look_like_ids_cost_few_questions_and_push_no_schema_out() {
    let mut it = stand(ValidationLevel::Id);
    assert!(it.waits(0));
    let garbage = |ids: std::ops::Range<u32>| {
        let values: Vec<_> = ids
            .map(|id| [&[0][..], &id.to_be_bytes()].concat())
            .collect();
        let values: Vec<&[u8]> = values.iter().map(Vec::as_slice).collect();
        batch(Codec::None, None, &values, &[])
    };
    assert_eq!(it.faults(&garbage(100..5_000)).len(), 32);
    assert!(it.asked <= 65, "{}", it.asked);
    for first in (10_000..50_000).step_by(32) {
        it.judge(&garbage(first..first + 32));
        assert!(it.memory.bytes() <= 16 << 20);
    }
    assert!(!it.waits(1));
}

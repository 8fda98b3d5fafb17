//! What failed once does not fail again, and a short campaign finds nothing. It counts allocations, so it also tests for none.

use std::path::{Path, PathBuf};

use chronik_hostile::allocator::{Counting, measure};
use chronik_hostile::campaign::{Plan, carry_out};
use chronik_hostile::case::load;
use chronik_hostile::guided::group_of;
use chronik_hostile::reduce::{note_panics, replay};
use chronik_hostile::targets::all;
use chronik_schema::{Format, Rules, Schema};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Enough for every target to accept and to refuse something. The rarest ones get about a hundred inputs.
const FRAMES: u64 = 60_000;

fn corpus() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus")
}

#[test]
fn former_failures_stay_away() {
    note_panics();
    let mut seen = 0;
    for (_, mut target) in all() {
        assert!(
            group_of(target.name()).is_some(),
            "add {} to groups.txt",
            target.name()
        );
        for (path, case) in load(&corpus(), target.name()).unwrap() {
            assert_eq!(replay(&mut *target, &case), Ok(()), "{path}");
            seen += 1;
        }
    }
    let folders = std::fs::read_dir(corpus()).unwrap();
    let files = folders.map(|it| std::fs::read_dir(it.unwrap().path()).unwrap().count());
    assert_eq!(
        seen,
        files.sum::<usize>(),
        "a folder of the corpus has no target"
    );
}

#[test]
fn a_short_campaign_finds_nothing() {
    note_panics();
    let plan = Plan {
        frames: FRAMES,
        seed: 1,
        threads: 1,
        target: None,
        corpus: std::env::temp_dir().join("hostile-cases"),
    };
    let report = carry_out(&plan, &|_| {});
    assert!(report.found.is_empty(), "{:?}", report.found);
    assert_eq!(report.idle(), Vec::<&str>::new());
    assert_eq!(report.inputs(), FRAMES);
}

#[test]
fn a_usual_record_is_decoded_without_an_allocation() {
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"b","type":"bytes"},
        {"name":"t","type":{"type":"long","logicalType":"timestamp-micros"}},
        {"name":"d","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":3}},
        {"name":"u","type":{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}}]}"#;
    let of_avro = r#"{"b":"AAE=","t":"2026-12-24T10:00:00.000001Z","d":-0.005,"u":"123e4567-e89b-12d3-a456-426614174000"}"#;
    let protobuf = r#"syntax = "proto3"; import "google/protobuf/duration.proto"; message M { map<int32, M> m = 1;
        oneof o { bool a = 2; } oneof p { google.protobuf.Duration d = 3; } }"#;
    let value = r#"{"m":{"7":{"m":{}}},"a":true,"d":"1.500s"}"#;
    for (format, text, value) in [
        (Format::Avro, avro, of_avro),
        (Format::Protobuf, protobuf, value),
        (Format::Json, "{}", value),
    ] {
        let schema = Schema::parse(format, text, &[], Rules::New).unwrap();
        let (mut payload, mut out) = (Vec::new(), Vec::with_capacity(1_000));
        schema.encode(&[0], value, &mut payload).unwrap();
        let measured = measure(|| schema.decode(&[0], &payload, &mut out));
        assert_eq!((measured, &*out), ((Ok(()), 0), value.as_bytes()));
    }
}

//! What Confluent stores loads, and what is stored here is read by Java's clients. Files are made of random declarations.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;

use super::super::{builtin, read};
use super::{decoded, parse, schema};
use crate::Rules;
use crate::tests::{pick, rows, seeded};

const DECLARATIONS: &str = include_str!("../../../testdata/protobuf.txt");

#[test]
fn every_spelling_loads_and_a_new_one_is_stored_so_that_java_reads_it() {
    let rows = rows(DECLARATIONS);
    let taken: Vec<_> = rows.iter().filter(|it| it[0] != "refused").collect();
    let mut in_turn = rows.iter().cycle().enumerate();
    seeded(rows.len() + 15, |rng| {
        let (round, first) = in_turn.next().unwrap();
        let mut chosen = vec![first];
        chosen.extend(
            (0..3)
                .filter(|_| round >= rows.len())
                .map(|_| *pick(rng, &taken)),
        );
        let mut text = pick(
            rng,
            &["", "package a.b;", "package my-db.t;", "package db.2024.t;"],
        )
        .to_string();
        for (number, row) in chosen.iter().enumerate() {
            text += *pick(rng, &[" ", "\r\n", "\t// a\n"]);
            text += &row[2].replace('@', &number.to_string());
        }
        let text = text
            .replace("NUL", "\0")
            .replace("FF", "\u{c}")
            .replace("LF", "\n");
        let sent = format!("{}{text}", pick(rng, &["", "\u{feff}"]));
        let load = |text: &str| {
            parse(text, &[], Rules::Stored).unwrap_or_else(|it| panic!("{it} in {text}"))
        };
        let (stored, new) = (load(&sent), parse(&sent, &[], Rules::New));
        assert_eq!(
            new.is_err(),
            first[0] == "refused",
            "{text}: {:?}",
            new.err()
        );
        let Ok(new) = new else { return };
        assert_eq!(
            new.text() == text,
            chosen.iter().all(|it| it[0] == "kept"),
            "{text}"
        );
        assert_eq!(new.normalized(), stored.normalized(), "{text}");
        for printed in [new.text(), new.normalized()] {
            assert!(!read::alone(&printed).unwrap().needs_printing, "{printed}");
        }
        let other = [new.normalized(), new.serialized().unwrap()];
        assert_eq!(
            load(pick::<String>(rng, &other)).normalized(),
            stored.normalized()
        );
    });
}

/// Release 0.2.0 has stored what this port of protoc's parser takes.
#[test]
fn a_text_in_protocs_grammar_is_the_schema_that_its_port_makes_of_it() {
    let own = rows(DECLARATIONS)
        .into_iter()
        .filter(|it| it[0] == "kept" && !it[2].contains("= {"));
    let small = builtin::texts()
        .map(|it| it.1)
        .filter(|it| it.len() < 1_500)
        .step_by(4);
    let mut compared = 0;
    for text in own
        .map(|it| it[2])
        .chain(small)
        .map(|it| it.replace('@', ""))
    {
        let Ok(theirs) = protox_parse::parse("a", &text) else {
            continue;
        };
        let normalized = |text: &str| parse(text, &[], Rules::Stored).unwrap().normalized();
        assert_eq!(
            normalized(&text),
            normalized(&STANDARD.encode(theirs.encode_to_vec()))
        );
        compared += 1;
    }
    assert!(compared > 10);
}

#[test]
fn a_package_of_a_topic_and_a_default_in_proto3_decode() {
    let it =
        schema("package my-db.2024; message M { int32 a = 1 [default = 5]; .my-db.2024.M m = 2; }");
    assert_eq!(it.record_name(&[0]).unwrap(), "my-db.2024.M");
    assert_eq!(
        decoded(&it, b"\x12\x02\x08\x07").unwrap(),
        r#"{"a":0,"m":{"a":7}}"#
    );
}

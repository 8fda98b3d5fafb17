//! Files and plans, without a cluster.

use chronik_admin::acls::Acl;
use chronik_admin::quotas::Entity;
use chronik_model::rng::Rng;

use super::settings::{for_brokers, is_same};
use super::{ApplyArgs, Current, Kind, Mistakes, Wanted, export, plan, yaml};

/// How many steps make `current` equal to the text, or the mistake.
fn steps(text: &str, current: &Current) -> Result<usize, String> {
    let mut mistakes = Mistakes::default();
    let wanted = yaml::parse("f", text).and_then(|it| Wanted::of(&it, None, &mut mistakes));
    let plan = wanted.and_then(|it| {
        let args = ApplyArgs {
            delete_unlisted: it.kinds.iter().copied().collect(),
            ..ApplyArgs::default()
        };
        plan::plan(&it, current, &args, &mut mistakes)
    });
    let plan = mistakes.check().and(plan);
    plan.map(|it| it.changes.len()).map_err(|it| it.to_string())
}

#[test]
fn an_export_with_any_names_needs_no_change() {
    let pieces = Vec::from_iter(
        "a|null|~|007|1e3|:| |#|*|&|-|,|[|{|'|\"|\\|\n|\t|\0|<<|\u{85}|\u{feff}|\u{201c}|\u{1f600}"
            .split('|'),
    );
    for seed in 0..200 {
        let mut rng = Rng::new(seed);
        let mut below = |bound: usize| usize::try_from(rng.below(bound as u64)).unwrap();
        let mut name = || String::from_iter((0..=below(3)).map(|_| pieces[below(pieces.len())]));
        let entity = Entity(
            [
                ("client-id".to_owned(), Some(name())),
                ("user".to_owned(), None),
            ]
            .into(),
        );
        let acl = Acl {
            principal: format!("User:{}", name()),
            resource_type: "group",
            name: name(),
            pattern: "prefixed",
            permission: "deny",
            operation: "read",
            host: name(),
        };
        let current = Current {
            users: [(name(), [("SCRAM-SHA-256", 4096)].into())].into(),
            acls: [acl].into(),
            groups: [(
                name(),
                [("chronik.share.order".to_owned(), "key".to_owned())].into(),
            )]
            .into(),
            quotas: [(entity, [("request_percentage".to_owned(), 0.1)].into())].into(),
            ..Current::default()
        };
        let (json, lines) = export::file(&current, &Kind::ALL.into());
        for text in [lines.join("\n"), format!("{json:#}")] {
            assert_eq!(steps(&text, &current), Ok(0), "{text}");
        }
    }
}

#[test]
fn a_mistake_names_its_line() {
    let doubled = (1..40).map(|it| format!(", &a{it} [*a{0}, *a{0}]", it - 1));
    let aliases = format!("[&a0 a{}]", String::from_iter(doubled));
    for (text, expected) in [
        ("# nothing", "the files list no topics"),
        ("topics:\n- name: a\n  partition: 1", "f:3: unknown key"),
        ("topics:\n- name: a\n  partitions: 0", "f:3: partitions is"),
        ("topics:\n- name: a\n  name: b", "f:3: name is there twice"),
        (
            "topics:\n- name: a\n- name: a",
            "f:3: this topic is also at f:2",
        ),
        (
            "topics:\n- name: a\n  config:\n    retention.ms:\n",
            "f:4: retention.ms needs a value",
        ),
        ("topics:\n- name: !Ref a", "f:2: the tag"),
        ("users:\n- name: a\n  password: b", "f:3: unknown key"),
        ("acls:\n- topic: *\n", "f:2: invalid YAML"),
        (
            "acls:\n- {allow: ann, topic: a, operations: read}",
            "f:2: a principal has a type",
        ),
        (
            "acls:\n- {deny: User:a, topic: a*, operations: read}",
            "f:2: no topic can match",
        ),
        (
            "acls:\n- allow: User:a\n  topic: a\n  host:\n",
            "f:4: host needs a value",
        ),
        (
            "quotas:\n- user:\n  producer_byte_rate: 1",
            "f:2: user needs a value",
        ),
        (
            "topics:\n- name: a.b\n- name: a_b",
            "f:3: topic a_b collides",
        ),
        ("kind: KafkaTopics", "f:1: unknown kind"),
        ("a: &a [*a]", "f:1: an alias"),
        (&"- ".repeat(100), "f:1: the file is nested"),
        (&aliases, "f:1: the file is nested"),
    ] {
        let error = steps(text, &Current::default()).unwrap_err();
        assert!(error.starts_with(expected), "{text}: {error}");
    }
}

#[test]
fn values_are_read_as_kubernetes_reads_them() {
    let check = |key: &str, texts: &str, expected: Option<&str>| {
        for text in texts.split(' ') {
            assert_eq!(for_brokers(key, text.to_owned()), expected.unwrap_or(text));
        }
    };
    let week = "6.048e+08 6048E5 604800000.0 60480000000e-2 604_800_000 0x240c8400 7d";
    check("retention.ms", week, Some("604800000"));
    check("retention.ms", "-1.0 -1e0 -0b1", Some("-1"));
    check(
        "flush.ms",
        "9.223372036854776e+18",
        Some("9223372036854775807"),
    );
    check(
        "retention.ms",
        "1.5 1e-1 1e19 1e9999 . e5 1e .inf _1 0x",
        None,
    );
    check("min.cleanable.dirty.ratio", "1.0", None);
    check("preallocate", "Yes on", Some("true"));
}

#[test]
fn settings_are_compared_by_their_meaning() {
    assert!(
        is_same("0.50", "0.5")
            && is_same("True", "true")
            && is_same("delete, compact", "compact,delete")
    );
    assert!(!is_same("9223372036854775807", "9223372036854775806"));
}

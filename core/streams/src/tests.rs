//! Layouts and assignments as data. The group coordinator's tests have the reconciliation.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::rng::Rng;
use chronik_model::streams::{CopartitionGroup, InternalTopic, Status, Subtopology, Topology};

use crate::{Candidate, Layout, Part, Role, Task, Tasks, assign, check_topology};

/// Subtopologies are divided by `|`. A word is a source, `<r` or `<r:4` a repartition source, `>r` a repartition sink, `+c` a
/// changelog, and `=` joins all sources.
fn topology(text: &str) -> Topology {
    let internal = |word: &str| {
        let (name, partitions) = word.split_once(':').unwrap_or((word, "0"));
        InternalTopic {
            name: name.to_owned(),
            partitions: partitions.parse().unwrap(),
            ..InternalTopic::default()
        }
    };
    let parts = text.split('|').enumerate().map(|(id, words)| {
        let mut part = Subtopology {
            id: id.to_string(),
            ..Subtopology::default()
        };
        for word in words.split_whitespace() {
            match word.split_at(1) {
                ("<", name) => part.repartition_sources.push(internal(name)),
                (">", name) => part.repartition_sinks.push(name.to_owned()),
                ("+", name) => part.changelogs.push(internal(name)),
                ("=", _) => part.copartition_groups.push(CopartitionGroup {
                    sources: (0..).take(part.sources.len()).collect(),
                    source_patterns: Vec::new(),
                    repartition_sources: (0..).take(part.repartition_sources.len()).collect(),
                }),
                _ => part.sources.push(word.to_owned()),
            }
        }
        part
    });
    Topology {
        epoch: 0,
        subtopologies: parts.collect(),
    }
}

/// A topic whose name ends in a digit exists, and has that many partitions.
fn layout(text: &str) -> Layout {
    assert_eq!(check_topology(&topology(text)), Ok(()), "{text}");
    Layout::new(&topology(text), &|name| name[name.len() - 1..].parse().ok())
}

#[test]
fn internal_topics_follow_their_writers_and_then_their_joins() {
    for (text, expected) in [
        ("a2 b3 +c", "c:3"),
        ("a2 >r | <r +c", "c:2 r:2"),
        ("a2 >r | <r:5 >s | <s", "r:5 s:5"),
        ("<s +c | b2 <r >s | a4 >r", "c:4 r:4 s:4"),
        ("a2 >r | b3 >r | <r", "r:3"),
        ("a2 >r | b3 <r = +c", "c:3 r:3"),
        ("a2 >r | b3 >s | <r <s =", "r:3 s:3"),
        ("a4 >r >s >t | <r:2 <s = | <t:7", "r:2 s:2 t:7"),
        ("a2 >r | <r >s | <s >r", "r:2 s:2"),
    ] {
        let layout = layout(text);
        let missing = layout
            .missing
            .iter()
            .map(|it| format!("{}:{}", it.name, it.partitions));
        assert_eq!(missing.collect::<Vec<_>>().join(" "), expected, "{text}");
        assert_eq!(layout.trouble.unwrap().0, Status::MISSING_INTERNAL_TOPICS);
        assert!(layout.parts.is_empty());
    }
}

#[test]
fn a_subtopology_has_a_task_for_each_partition_of_its_widest_source() {
    let layout = layout("a2 b3 >r3 | <r3 d4 +c4");
    let parts: Vec<_> = layout
        .parts
        .values()
        .map(|it| (it.tasks, it.has_state))
        .collect();
    assert_eq!((parts, layout.trouble), (vec![(3, false), (4, true)], None));
}

#[test]
fn trouble_with_topics_is_a_status() {
    const WRONG: Status = Status::INCORRECTLY_PARTITIONED_TOPICS;
    for (text, status, expected) in [
        (
            "a b2 c d e f",
            Status::MISSING_SOURCE_TOPICS,
            "a, c, d and 2 more are missing",
        ),
        ("a2 b3 =", WRONG, "a2 and b3 are joined, but have 2 and 3"),
        ("a2 >r | b3 <r:2 =", WRONG, "r and b3 are joined"),
        (
            "a2 +c3",
            WRONG,
            "c3 has 3 partitions, and the topology needs 2",
        ),
        (
            "a4 >r2 | <r2",
            WRONG,
            "r2 has 2 partitions, and the topology needs 4",
        ),
        (
            "<r:2147483647 | <s:2147483647",
            WRONG,
            "has 4294967294 tasks",
        ),
    ] {
        let layout = layout(text);
        let (found, detail) = layout.trouble.unwrap();
        assert!(
            found == status && detail.contains(expected),
            "{text}: {detail}"
        );
        assert!(layout.parts.is_empty() && layout.missing.is_empty());
    }
}

#[test]
fn a_topology_that_can_have_no_tasks_is_refused() {
    let check = |topology: &Topology, expected: &str| {
        let fault = check_topology(topology).unwrap_err();
        assert!(fault.contains(expected), "{fault}");
        // A record of another broker may hold it.
        let _layout = Layout::new(topology, &|_| Some(2));
    };
    for (text, expected) in [
        ("a | +c", "1 has no source"),
        ("a +c:2", "sets the partitions of a changelog"),
        ("<r:-1", "negative number"),
        ("a | <r", "r has no number of partitions"),
        ("<s >r | <r >s", "s has no number of partitions"),
        ("a | a", "a is a source twice"),
        (&"a|".repeat(2_000), "at most 2000"),
    ] {
        check(&topology(text), expected);
    }
    let changed = |change: fn(&mut Topology)| {
        let mut topology = topology("a = | b");
        change(&mut topology);
        topology
    };
    check(&changed(|it| it.epoch = -1), "negative");
    check(
        &changed(|it| it.subtopologies[1].id = "0".into()),
        "the id 0",
    );
    check(
        &changed(|it| it.subtopologies[1].id = "0".repeat(65)),
        "at most 64",
    );
    let beyond = changed(|it| it.subtopologies[0].copartition_groups[0].sources = vec![-1, 1]);
    check(&beyond, "does not read");
}

/// Members by process, each with its last target. `a0` is an active task, `A0` a standby task, and `a0@5` state on disk.
fn assigned(parts: &[(&str, i32, bool)], members: &[(&str, &str)], standbys: usize) -> Vec<String> {
    let mut states = vec![(Tasks::new(), BTreeMap::new()); members.len()];
    for ((_, words), (previous, offsets)) in members.iter().zip(&mut states) {
        for word in words.split_whitespace() {
            let task = Task {
                subtopology: word[..1].to_lowercase().into(),
                partition: word[1..2].parse().unwrap(),
            };
            if let Some((_, offset)) = word.split_once('@') {
                offsets.insert(task, offset.parse().unwrap());
            } else if word.starts_with(char::is_uppercase) {
                previous.insert(task, Role::Standby);
            } else {
                previous.insert(task, Role::Active);
            }
        }
    }
    let candidates = members
        .iter()
        .zip(&states)
        .map(|((process_id, _), (previous, offsets))| Candidate {
            process_id,
            previous,
            offsets,
        });
    let targets = assign(&of_parts(parts), &candidates.collect::<Vec<_>>(), standbys);
    let word = |(task, role): (&Task, &Role)| match role {
        Role::Active => format!("{}{}", task.subtopology, task.partition),
        Role::Standby => format!("{}{}", task.subtopology.to_uppercase(), task.partition),
    };
    let words = |tasks: &Tasks| tasks.iter().map(word).collect::<Vec<_>>().join(" ");
    targets.iter().map(words).collect()
}

fn of_parts(parts: &[(&str, i32, bool)]) -> Layout {
    let parts = parts
        .iter()
        .map(|&(id, tasks, has_state)| (id.into(), Part { tasks, has_state }));
    Layout {
        parts: parts.collect(),
        ..Layout::default()
    }
}

#[test]
fn each_member_gets_its_share_of_each_subtopology() {
    let parts = [("a", 2, false), ("b", 2, true)];
    assert_eq!(
        assigned(&parts, &[("p", ""), ("q", "")], 0),
        ["a0 b0", "a1 b1"]
    );
    assert_eq!(
        assigned(&parts, &[("p", "a0 a1 b0 b1"), ("q", "")], 0),
        ["a0 b0", "a1 b1"]
    );
}

#[test]
fn a_new_process_gets_tasks_although_no_thread_has_two() {
    let members = [("p", "a0"), ("p", "a1"), ("q", ""), ("q", "")];
    assert_eq!(
        assigned(&[("a", 2, true)], &members, 0),
        ["a0", "", "a1", ""]
    );
}

#[test]
fn a_task_that_has_to_move_goes_where_its_state_is() {
    let parts = [("a", 3, true)];
    let check = |members: [(&str, &str); 3], expected: [&str; 3]| {
        assert_eq!(assigned(&parts, &members, 0), expected, "{members:?}");
    };
    check([("p", "a0 a1"), ("q", ""), ("p", "")], ["a0", "a2", "a1"]);
    check(
        [("p", "a0"), ("q", "a1@9"), ("r", "A1")],
        ["a0", "a2", "a1"],
    );
    check(
        [("p", "a0"), ("q", "a1@5"), ("r", "a1@9")],
        ["a0", "a2", "a1"],
    );
}

#[test]
fn only_tasks_with_state_get_standbys_and_only_in_other_processes() {
    let parts = [("a", 1, true), ("b", 1, false)];
    assert_eq!(assigned(&parts, &[("p", ""), ("p", "")], 2), ["a0", "b0"]);
    assert_eq!(
        assigned(&parts, &[("p", ""), ("p", ""), ("q", "")], 2),
        ["a0", "", "A0 b0"]
    );
}

chronik_model::killed_by!(
    StandbyBesideActive,
    any_group_gets_a_whole_and_even_assignment
);

#[test]
fn any_group_gets_a_whole_and_even_assignment() {
    let (none, rng) = (BTreeMap::new(), &mut Rng::new(1));
    let mut below = |bound: u64| u8::try_from(rng.below(bound)).unwrap();
    let mut members: Vec<(String, Tasks)> = Vec::new();
    for _ in 0..300 {
        members.retain(|_| below(5) > 0);
        members.extend((0..=below(2)).map(|_| (below(4).to_string(), Tasks::new())));
        let (stateful, stateless, standbys) = (below(12), below(6), usize::from(below(3)));
        let layout = of_parts(&[("a", stateful.into(), true), ("b", stateless.into(), false)]);
        let mut rounds = Vec::new();
        for _ in 0..2 {
            let candidates = members.iter().map(|(process_id, previous)| Candidate {
                process_id,
                previous,
                offsets: &none,
            });
            let targets = assign(&layout, &candidates.collect::<Vec<_>>(), standbys);
            members
                .iter_mut()
                .zip(targets)
                .for_each(|(member, it)| member.1 = it);
            rounds.push(check_whole(&layout, &members, standbys));
        }
        assert_eq!(rounds[0], rounds[1], "active tasks move without a reason");
    }
}

/// Returns the active tasks of each member.
fn check_whole(layout: &Layout, members: &[(String, Tasks)], standbys: usize) -> Vec<Vec<Task>> {
    let processes: BTreeSet<&String> = members.iter().map(|it| &it.0).collect();
    for (id, part) in &layout.parts {
        let copies = usize::from(part.has_state) * standbys.min(processes.len() - 1);
        for partition in 0..part.tasks {
            let task = Task {
                subtopology: id.clone(),
                partition,
            };
            let held = || {
                members
                    .iter()
                    .filter_map(|it| Some((&it.0, *it.1.get(&task)?)))
            };
            assert_eq!(held().filter(|it| it.1 == Role::Active).count(), 1);
            assert_eq!(held().count(), copies + 1);
            assert_eq!(held().collect::<BTreeMap<_, _>>().len(), copies + 1);
        }
    }
    let active = members.iter().map(|(_, tasks)| {
        assert!(tasks.keys().all(|task| layout.has(task)));
        let active = tasks.iter().filter(|it| *it.1 == Role::Active);
        active.map(|it| it.0.clone()).collect()
    });
    let active: Vec<Vec<Task>> = active.collect();
    let counts = || active.iter().map(Vec::len);
    assert!(counts().max().unwrap() <= counts().min().unwrap() + 1);
    active
}

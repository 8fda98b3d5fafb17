//! What node 1 of three decides.

use chronik_controller::DirectoryId;

use super::*;

const FORMATION_TIMEOUT: Duration = Duration::from_secs(10);

fn address(id: u8) -> PeerAddress {
    PeerAddress {
        host: format!("n{id}"),
        port: 1,
    }
}

fn node(id: u8, change: fn(&mut ClusterStart)) -> Formation {
    let listed = |id: u8| Listed {
        node_id: Some(NodeId(id.into())),
        quorum: address(id),
        brokers: None,
    };
    let mut start = ClusterStart {
        list: (1..=3).map(listed).collect(),
        quorum: address(id),
        brokers: None,
        roles: Roles::Both,
        is_id_chosen: false,
        timeout: Some(FORMATION_TIMEOUT),
        founds: false,
    };
    change(&mut start);
    let own = Member {
        directory: Some(DirectoryId([id; 16])),
        ..Member::unseen(NodeId(id.into()), address(id))
    };
    Formation::new(start, own, "new".to_owned())
}

fn blank(id: u8) -> Option<Hello> {
    Some(node(id, |_| ()).hello)
}

fn member(id: u8, generation: u32, origin: u64) -> Option<Hello> {
    let mut node = node(id, |_| ());
    "old".clone_into(&mut node.hello.cluster_id);
    node.learn(&Members {
        generation,
        origin,
        version: 1,
        nodes: Vec::new(),
        removed: Vec::new(),
    });
    Some(node.hello)
}

#[track_caller]
fn check(change: fn(&mut ClusterStart), answers: [Option<Hello>; 2], at_ms: i64, expected: &str) {
    let mut node = node(1, change);
    for (id, answer) in (2..).zip(answers) {
        node.answered(address(id), answer);
    }
    node.decide(Mono(0), false);
    node.decide(Mono(0).plus_ms(at_ms), false);
    let bound = node
        .founders
        .iter()
        .filter(|it| it.directory.is_some())
        .count();
    let found = match node.hello.standing {
        Standing::Undecided => node.waiting(&|_| "refused".to_owned()).unwrap(),
        Standing::Founding(_) => format!("founds with {bound} of {}", node.founders.len()),
        Standing::Formed { origin, .. } => format!("joins {} {origin}", node.hello.cluster_id),
    };
    assert!(found.contains(expected), "{found}");
}

#[test]
fn all_found_at_once_and_a_majority_after_the_timeout() {
    check(|_| (), [blank(2), blank(3)], 0, "founds with 3 of 3");
    check(
        |_| (),
        [blank(2), None],
        9_999,
        "waiting for node 3 at n3:1 (refused)",
    );
    check(|_| (), [blank(2), None], 10_000, "founds with 2 of 3");
    check(|_| (), [None, None], 99_000, "waiting for node 2");
    check(
        |it| it.timeout = None,
        [blank(2), None],
        99_000,
        "needs all",
    );
}

#[test]
fn only_the_listed_nodes_with_the_same_list_count() {
    let odd = node(2, |it| it.list.truncate(2)).hello;
    check(|_| (), [Some(odd), None], 99_000, "another list");
    check(|_| (), [blank(1), blank(1)], 99_000, "node 1 answers there");
}

#[test]
fn a_list_without_ids_needs_all_its_nodes() {
    fn bare(start: &mut ClusterStart) {
        for listed in &mut start.list {
            listed.node_id = None;
        }
    }
    let blank = |id| Some(node(id, bare).hello);
    check(bare, [blank(2), blank(3)], 0, "founds with 3 of 3");
    check(bare, [blank(2), None], 99_000, "needs all");
    check(
        bare,
        [blank(2), blank(2)],
        99_000,
        "two addresses answer as node 2",
    );
}

#[test]
fn one_cluster_is_joined_and_none_of_two() {
    check(|_| (), [blank(2), member(3, 1, 7)], 99_000, "joins old 7");
    check(|_| (), [member(2, 1, 7), member(3, 2, 8)], 0, "joins old 8");
    check(|_| (), [member(2, 1, 7), member(3, 1, 8)], 0, "joins none");
    check(
        |it| it.is_id_chosen = true,
        [blank(2), member(3, 1, 7)],
        99_000,
        "belong to cluster old",
    );
}

#[test]
fn the_flag_founds_alone_unless_somebody_has_a_cluster() {
    check(|it| it.founds = true, [None, None], 0, "founds with 1 of 1");
    check(
        |it| it.founds = true,
        [None, member(3, 1, 7)],
        0,
        "joins old 7",
    );
}

#[test]
fn a_slow_start_founds_nothing_before_it_has_asked() {
    let mut node = node(1, |it| it.founds = true);
    node.decide(Mono(0).plus_ms(99_000), false);
    assert_eq!(node.hello.standing, Standing::Undecided);
}

/// When node 1 founds, in whole seconds, if it hears `news` before each decision.
fn founds_at(news: impl Fn(&mut Formation, i64)) -> Option<i64> {
    let mut node = node(1, |_| ());
    (0..100).find(|second| {
        news(&mut node, *second);
        node.decide(Mono(0).plus_ms(second * 1_000), false);
        node.hello.standing != Standing::Undecided
    })
}

#[test]
fn the_timeout_runs_only_while_a_majority_answers() {
    let check = |answers: fn(i64) -> bool, expected| {
        let found = founds_at(|node, second| {
            node.answered(address(2), blank(2).filter(|_| answers(second)));
            node.answered(address(3), None);
        });
        assert_eq!(found, Some(expected));
    };
    check(|second| second >= 30, 40);
    check(|second| second != 9, 20);
}

#[test]
fn nothing_is_founded_beside_a_node_that_runs() {
    let check = |third: fn(&mut Formation, i64), expected| {
        let found = founds_at(|node, second| {
            node.answered(address(2), blank(2));
            node.answered(address(3), None);
            third(node, second);
        });
        assert_eq!(found, expected);
    };
    check(|node, _| node.ignored(address(3)), None);
    check(|node, _| node.called(&member(3, 1, 7).unwrap()), None);
    check(|node, _| node.called(&blank(3).unwrap()), Some(10));
    let ends = |node: &mut Formation, second| {
        if second < 30 {
            node.ignored(address(3));
        }
    };
    check(ends, Some(40));
    let founds_another = |node: &mut Formation, _| {
        let standing = Standing::Founding(2);
        node.answered(address(3), blank(3).map(|it| Hello { standing, ..it }));
    };
    check(founds_another, None);
}

#[test]
fn a_name_that_may_be_shared_makes_no_founder() {
    let mut node = node(1, |start| {
        start.list.drain(..2);
        start.list[0].node_id = None;
    });
    node.answered(address(3), Some(node.hello.clone()));
    node.decide(Mono(0), false);
    let line = node.waiting(&|_| String::new()).unwrap();
    assert!(line.contains("this node answers there"), "{line}");
}

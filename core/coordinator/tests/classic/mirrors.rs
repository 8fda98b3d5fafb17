//! Groups that a mirror holds and opens.

use std::sync::Arc;

use chronik_coordinator::{
    GroupConfig, GroupRequest, GroupResponse, MirrorGroup, MirrorStage, MirroredGroup, Warrant,
};
use chronik_model::{ErrorCode, killed_by};

use crate::bench::{Bench, commit, join, member, no_member};

const HELD: Option<MirrorStage> = Some(MirrorStage::Held);
const OPENED: Option<MirrorStage> = Some(MirrorStage::Opened);
const WAIT: ErrorCode = ErrorCode::CoordinatorLoadInProgress;
const VERSION: i64 = 7;
const DAY_MS: u64 = 86_400_000;

fn mirroring() -> Bench {
    let mut bench = Bench::new(GroupConfig::default());
    bench.mirror_version = Some(VERSION);
    bench
}

/// Of group "g", with offsets of the partitions of "t" from 0 on.
fn copy(stage: Option<MirrorStage>, offsets: &[i64]) -> MirrorGroup {
    let offsets: Vec<_> = (0..).zip(offsets).map(|(at, it)| ("t", at, *it)).collect();
    MirrorGroup {
        group_id: "g".to_owned(),
        warrant: Warrant {
            mirror: "old".into(),
            version: VERSION,
            replaces: false,
        },
        topics: Arc::new(["t".to_owned()].into()),
        offsets: Some(commit("g", no_member(), &offsets).partitions),
        stage,
        as_of_ms: 5,
        note: String::new(),
    }
}

impl Bench {
    fn marks(&mut self, request: GroupRequest) -> Vec<MirroredGroup> {
        match self.ask(request) {
            GroupResponse::Mirrored(groups) => groups,
            other => panic!("no answer to a mirror: {other:?}"),
        }
    }

    fn copy(&mut self, copy: MirrorGroup) -> Option<MirrorStage> {
        let mark = self.marks(GroupRequest::Mirror(copy)).pop();
        mark.map(|it| it.stage)
    }

    fn mark(&mut self) -> Option<MirroredGroup> {
        let mirror = "old".into();
        self.marks(GroupRequest::ListMirrored { mirror }).pop()
    }

    fn positions(&mut self) -> Vec<i64> {
        self.offsets("g").into_iter().map(|it| it.2).collect()
    }
}

#[test]
fn a_held_group_takes_no_member_and_no_commit_until_it_is_opened() {
    let mut bench = mirroring();
    assert_eq!(bench.copy(copy(HELD, &[3, 4])), HELD);
    let mut bench = bench.reloaded();
    let old_member = commit("g", member(9, "of the source"), &[("t", 0, 9)]);
    assert_eq!(bench.commit(old_member), [ErrorCode::UnknownMemberId]);
    assert!(!bench.mark().unwrap().is_wanted);
    assert_eq!(
        bench.commit(commit("g", no_member(), &[("t", 0, 9)])),
        [WAIT]
    );
    assert_eq!(bench.ask_join(join("g")).error, WAIT);
    assert!(bench.mark().unwrap().is_wanted);
    bench.pass(10_000);
    assert!(!bench.mark().unwrap().is_wanted);

    assert_eq!(bench.copy(copy(OPENED, &[5, 6])), OPENED);
    bench.stable("g", vec![join("g")]);
    assert_eq!(bench.positions(), [5, 6]);
}
killed_by!(
    HeldGroupJoined,
    a_held_group_takes_no_member_and_no_commit_until_it_is_opened
);

#[test]
fn a_late_copy_does_not_rewind_an_opened_group_at_the_next_coordinator() {
    let mut bench = mirroring();
    bench.copy(copy(OPENED, &[5]));
    bench.commit(commit("g", no_member(), &[("t", 0, 9)]));
    let mut bench = bench.reloaded();
    for stage in [HELD, OPENED, None] {
        assert_eq!(bench.copy(copy(stage, &[4])), OPENED);
    }
    assert_eq!(bench.positions(), [9]);
}
killed_by!(
    OpenedGroupRewound,
    a_late_copy_does_not_rewind_an_opened_group_at_the_next_coordinator
);

#[test]
fn the_end_of_a_mirror_opens_its_groups_and_removes_their_marks() {
    let mut bench = mirroring();
    bench.copy(copy(HELD, &[5]));
    bench.mirror_version = None;
    assert_eq!(
        bench.ask(GroupRequest::Mirror(copy(HELD, &[4]))),
        GroupResponse::Unavailable(ErrorCode::InvalidUpdateVersion)
    );
    bench.stable("g", vec![join("g")]);
    let mut bench = bench.reloaded();
    bench.mirror_version = Some(VERSION);
    assert_eq!((bench.mark(), bench.positions()), (None, vec![5]));
}

#[test]
fn a_new_mirror_takes_a_group_that_no_client_has_committed_for() {
    let mut bench = mirroring();
    bench.copy(copy(HELD, &[5]));
    for (offset, expected) in [(6, HELD), (8, None)] {
        bench.mirror_version = None;
        bench = bench.reloaded();
        if expected.is_none() {
            bench.commit(commit("g", no_member(), &[("t", 0, 7)]));
        }
        bench.mirror_version = Some(VERSION);
        assert_eq!(bench.copy(copy(HELD, &[offset])), expected);
    }
    assert_eq!(bench.positions(), [7]);
}

#[test]
fn offsets_are_written_when_they_change_and_go_when_the_source_drops_them() {
    let mut bench = mirroring();
    bench.copy(copy(HELD, &[3, 4]));
    let batches = bench.log.len();
    bench.copy(copy(HELD, &[3, 4]));
    assert_eq!(bench.log.len(), batches);
    for _ in 0..10 {
        bench.pass(DAY_MS);
        assert_eq!(bench.positions(), [3, 4], "they do not expire");
        bench.copy(copy(HELD, &[3, 4]));
    }
    bench.copy(copy(HELD, &[2]));
    assert_eq!(bench.positions(), [2]);
    assert_eq!(bench.copy(copy(None, &[])), None);
    assert_eq!(bench.reloaded().positions(), [0; 0]);
}

#[test]
fn a_group_of_this_cluster_gives_way_only_on_the_way_back_and_when_it_is_idle() {
    let mut bench = mirroring();
    let members = bench.stable("g", vec![join("g")]);
    bench.commit(commit(
        "g",
        member(1, &members[0]),
        &[("t", 0, 9), ("u", 0, 1)],
    ));
    let mut back = copy(HELD, &[20]);
    back.warrant.replaces = true;
    assert_eq!(bench.copy(back.clone()), None);
    bench.leave("g", &[(&members[0], None)]);
    bench.pass(6 * DAY_MS);
    assert_eq!(bench.copy(copy(HELD, &[20])), None);
    assert_eq!(bench.positions(), [9, 1]);

    assert_eq!(bench.copy(back), HELD);
    bench.pass(2 * DAY_MS);
    assert_eq!(bench.positions(), [20, 1]);
    bench.check_replay();
}

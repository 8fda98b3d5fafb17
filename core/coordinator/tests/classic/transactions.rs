//! Offsets in transactions.

use chronik_coordinator::{
    CommitOffsets, Coordinator, DeleteOffsets, FetchOffsets, GroupConfig, GroupCoordinator,
    GroupRequest, GroupResponse, NoTopics, OffsetsFence, Record, TransactionalCommit,
};
use chronik_model::batch::ControlKind::{self, Abort, Commit};
use chronik_model::rng::Rng;
use chronik_model::{ErrorCode, ProducerEpoch, ProducerId};

use crate::bench::{Bench, START_MS, commit, fetch, join, member, no_member, static_join};

/// What a partition has that is asked for with `require_stable`.
const UNSTABLE: Result<i64, ErrorCode> = Err(ErrorCode::UnstableOffsetCommit);
const NOTHING: Result<i64, ErrorCode> = Ok(-1);

/// One thing in the log.
#[derive(Debug, Clone)]
enum Entry {
    Plain(Record),
    Pending(ProducerId, Record),
    Marker(ProducerId, ControlKind),
}

/// A bench whose log has transactions too. Its offsets live for 100 s. Group "g" reads topic "t".
struct Story {
    bench: Bench,
    log: Vec<Entry>,
}

impl Story {
    fn new() -> Self {
        let bench = Bench::new(GroupConfig {
            offsets_retention_ms: 100_000,
            offsets_retention_check_interval_ms: 1_000,
            ..GroupConfig::default()
        });
        let log = Vec::new();
        Self { bench, log }
    }

    /// Takes what the coordinator has appended since the last call.
    fn note(&mut self, entry: impl Fn(Record) -> Entry) {
        self.log
            .extend(self.bench.log.drain(..).flatten().map(entry));
    }

    fn send(&mut self, producer: i64, offsets: CommitOffsets) -> Vec<ErrorCode> {
        self.note(Entry::Plain);
        let response = self
            .bench
            .ask(GroupRequest::CommitTransactional(TransactionalCommit {
                transactional_id: "id".into(),
                producer_id: ProducerId(producer),
                producer_epoch: ProducerEpoch(0),
                joins: false,
                offsets,
            }));
        self.note(|record| Entry::Pending(ProducerId(producer), record));
        match response {
            GroupResponse::CommitOffsets(codes) => codes,
            other => panic!("{other:?}"),
        }
    }

    fn pend(&mut self, producer: i64, partition: i32, offset: i64) {
        let offsets = commit("g", no_member(), &[("t", partition, offset)]);
        assert_eq!(self.send(producer, offsets), [ErrorCode::None]);
    }

    fn plain(&mut self, partition: i32, offset: i64) {
        let offsets = commit("g", no_member(), &[("t", partition, offset)]);
        assert_eq!(self.bench.commit(offsets), [ErrorCode::None]);
    }

    fn end(&mut self, producer: i64, kind: ControlKind) -> Vec<String> {
        self.note(Entry::Plain);
        self.log.push(Entry::Marker(ProducerId(producer), kind));
        let groups = (self.bench.coordinator).end_transaction(ProducerId(producer), kind);
        groups.iter().map(ToString::to_string).collect()
    }

    fn remove(&mut self, partition: i32) {
        self.bench.ask(GroupRequest::DeleteOffsets(DeleteOffsets {
            group_id: "g".to_owned(),
            topics: vec![("t".to_owned(), vec![partition])],
        }));
    }

    /// The offset of a partition, of which a successor must say the same.
    fn stable(&mut self, partition: i32) -> Result<i64, ErrorCode> {
        self.note(Entry::Plain);
        let here = offset(&mut self.bench, partition, true);
        assert_eq!(offset(&mut self.load(&self.log), partition, true), here);
        here
    }

    fn load(&self, log: &[Entry]) -> Bench {
        let mut coordinator = GroupCoordinator::new(self.bench.config.clone(), 1);
        for entry in log {
            let replayed = match entry {
                Entry::Plain(record) => coordinator.replay(record, START_MS),
                Entry::Pending(id, record) => coordinator.replay_pending(*id, record),
                Entry::Marker(id, kind) => {
                    coordinator.replay_marker(*id, *kind);
                    Ok(())
                }
            };
            assert_eq!(replayed, Ok(()));
        }
        let mut bench = Bench::new(self.bench.config.clone());
        coordinator.loaded(bench.now, &NoTopics);
        bench.coordinator = coordinator;
        bench
    }
}

fn offset(bench: &mut Bench, partition: i32, require_stable: bool) -> Result<i64, ErrorCode> {
    let (_, topics) = bench.fetch(FetchOffsets {
        require_stable,
        ..fetch("g", Some(&[("t", &[partition])]))
    });
    let found = &topics[0].partitions[0];
    match found.error {
        ErrorCode::None => Ok(found.offset.0),
        error => Err(error),
    }
}

#[test]
fn an_offset_counts_with_its_commit_marker_and_never_after_an_abort() {
    for (kind, expected) in [(Commit, 9), (Abort, 5)] {
        let mut story = Story::new();
        story.plain(0, 5);
        story.plain(1, 6);
        story.pend(1, 0, 8);
        story.pend(1, 0, 9);
        assert_eq!((story.stable(0), story.stable(1)), (UNSTABLE, Ok(6)));
        assert_eq!(offset(&mut story.bench, 0, false), Ok(5));
        assert!(story.end(2, Commit).is_empty(), "another producer's marker");
        assert_eq!(story.stable(0), UNSTABLE);
        assert_eq!(story.end(1, kind), ["g"]);
        assert_eq!(story.stable(0), Ok(expected));
        assert!(story.end(1, Commit).is_empty(), "a marker may come twice");
        assert_eq!(story.stable(0), Ok(expected));
    }
}

#[test]
fn a_later_plain_commit_wins() {
    let mut story = Story::new();
    story.pend(1, 0, 9);
    story.plain(0, 3);
    assert_eq!(story.stable(0), UNSTABLE);
    story.end(1, Commit);
    assert_eq!(story.stable(0), Ok(3));
}

#[test]
fn of_two_transactions_the_later_record_wins_whichever_ends_last() {
    for order in [[1, 2], [2, 1]] {
        let mut story = Story::new();
        story.pend(1, 0, 9);
        story.pend(2, 0, 4);
        story.end(order[0], Commit);
        assert_eq!(story.stable(0), UNSTABLE);
        story.end(order[1], Commit);
        assert_eq!(story.stable(0), Ok(4));
    }
}

#[test]
fn members_are_checked_but_a_commit_without_one_passes() {
    let mut story = Story::new();
    let ids = story.bench.stable("g", vec![static_join("g", "one")]);
    let check = |story: &mut Story, group, fence, expected| {
        let codes = story.send(1, commit(group, fence, &[("t", 0, 5)]));
        assert_eq!(codes, [expected]);
        story.end(1, Commit);
    };
    let replaced = OffsetsFence {
        group_instance_id: Some("one".to_owned()),
        ..member(1, "former")
    };
    for (group, fence, expected) in [
        ("g", member(0, &ids[0]), ErrorCode::IllegalGeneration),
        ("g", member(1, "other"), ErrorCode::UnknownMemberId),
        ("g", replaced, ErrorCode::FencedInstanceId),
        ("absent", member(1, "m"), ErrorCode::GroupIdNotFound),
    ] {
        check(&mut story, group, fence, expected);
    }
    assert_eq!(story.stable(0), NOTHING);
    check(&mut story, "g", no_member(), ErrorCode::None);
    check(&mut story, "g", member(1, &ids[0]), ErrorCode::None);
    story.bench.join(join("g"));
    assert_eq!(story.bench.state("g"), "PreparingRebalance");
    check(&mut story, "g", member(1, &ids[0]), ErrorCode::None);
}

#[test]
fn nothing_expires_while_it_is_pending() {
    let mut story = Story::new();
    story.plain(0, 5);
    story.plain(1, 6);
    story.pend(1, 0, 9);
    story.bench.pass(200_000);
    assert_eq!(offset(&mut story.bench, 0, false), Ok(5));
    assert_eq!(story.stable(1), NOTHING);
    story.end(1, Abort);
    story.pend(1, 2, 9);
    story.bench.pass(200_000);
    assert_eq!(story.stable(0), NOTHING);
    assert_eq!(story.bench.state("g"), "Empty", "it has a pending offset");
    story.end(1, Abort);
    story.bench.pass(1_000);
    assert_eq!(story.bench.state("g"), "Dead");
}

#[test]
fn what_is_deleted_does_not_come_back_with_the_marker() {
    let deletions: [fn(&mut Story); 3] = [
        |story| assert_eq!(story.bench.delete("g"), ErrorCode::None),
        |story| story.bench.delete_topics(&["t"]),
        |story| (0..2).for_each(|partition| story.remove(partition)),
    ];
    for (number, delete) in deletions.into_iter().enumerate() {
        let mut story = Story::new();
        story.plain(0, 5);
        story.pend(1, 0, 8);
        story.pend(1, 1, 9);
        delete(&mut story);
        assert_eq!((story.stable(0), story.stable(1)), (NOTHING, NOTHING));
        story.end(1, Commit);
        assert_eq!((story.stable(0), story.stable(1)), (NOTHING, NOTHING));
        assert_eq!(story.bench.state("g") == "Dead", number == 0);
    }
}

/// Compaction keeps the last record of a key that was not aborted. The coordinator must have come to the same offset.
#[test]
fn any_history_ends_stable_and_with_the_offset_that_compaction_keeps() {
    for seed in 0..200 {
        let (mut story, mut rng) = (Story::new(), Rng::new(seed));
        // The open transaction of each record, and its offset.
        let mut kept: Vec<(Option<i64>, i64)> = Vec::new();
        for offset in 0..33 {
            let (producer, is_last) = (offset % 3, offset >= 30);
            match rng.next_u64() % 8 {
                0 if !is_last => {
                    story.plain(0, offset);
                    kept.push((None, offset));
                }
                1 if !is_last => {
                    story.remove(0);
                    kept.push((None, -1));
                }
                2..=4 if !is_last => {
                    story.pend(producer, 0, offset);
                    kept.push((Some(producer), offset));
                }
                0..=5 => {
                    story.end(producer, Commit);
                    let own = kept.iter_mut().filter(|it| it.0 == Some(producer));
                    own.for_each(|it| it.0 = None);
                }
                _ => {
                    story.end(producer, Abort);
                    kept.retain(|it| it.0 != Some(producer));
                }
            }
        }
        let expected = kept.last().map_or(-1, |it| it.1);
        assert_eq!(story.stable(0), Ok(expected), "seed {seed}");
    }
}

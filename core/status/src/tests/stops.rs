//! Each state in which a feature stops, falls behind or drops records, with the finding of `doctor` for it.
//!
//! A new way to stop needs a row here. What a command reads outside the status has its table in `commands/cli/src/doctor`.

use super::World;
use crate::FindingLevel::{Problem, Warning};
use crate::*;

const HOUR_MS: i64 = 3_600_000;

/// A change of something sound; and level, check, words of the message and words of the advice.
type Row<T> = (
    fn(&mut T),
    FindingLevel,
    &'static str,
    &'static str,
    &'static str,
);

#[rustfmt::skip]
const CLUSTER: &[Row<World>] = &[
    (|it| drop(it.reports.remove(&3)), Problem, "nodes", "node 3 does not answer", "Start the node"),
    (|it| it.reports.retain(|id, _| *id == 1), Problem, "quorum", "no answer from node 2, 3", "cluster recover"),
    (|it| it.node(2).raft.due = 10, Problem, "quorum", "to commit metadata", "disks of the voters"),
    (|it| it.node(3).shards.resigned = 2, Problem, "quorum", "refuses writes to 2", "connection to the controller"),
    (|it| { it.reports.retain(|id, _| *id == 1); it.node(1).shards.resigned = 2 }, Problem, "quorum", "refuses writes to 2", "once there is a controller"),
    (|it| it.node(3).applied = 8, Problem, "quorum", "up to entry 8", "connection to the controller"),
    (|it| it.node(3).raft.unreachable = vec![2], Problem, "peers", "no connection with node 2", "firewall"),
    (|it| rights(it).admitted.push("User:3".into()), Problem, "peers", "node 3 votes, but super.users of node 1", "Add User:3"),
    (|it| { rights(it).admitted.push("User:3".into()); it.layout.voters = vec![2] }, Warning, "peers", "node 3 may get a vote", "Add User:3"),
    (|it| rights(it).refused.push("User:4".into()), Warning, "peers", "User:4 is refused", "super.users"),
    (|it| { rights(it).refused.push("User:3".into()); it.reports.remove(&3); }, Problem, "peers", "User:3 is refused", "super.users"),
    (|it| it.layout.partitions[0].isr = vec![1, 2], Problem, "replicas", "not in sync for t-0", "cluster status"),
    (|it| it.layout.partitions[0].leader = None, Problem, "replicas", "no leader for t-0", "cluster elect"),
    (|it| it.layout.elections.push(unclean()), Warning, "replicas", "unclean election", "may be lost"),
    (|it| it.layout.nodes.entry(3).or_default().demotion = Some(DemotionStatus::default()), Problem, "nodes", "node 3", "Stop no other node"),
    (|it| it.node(3).frozen.push(Frozen { thread: "disk-1".into(), seconds: 11, vital: false }), Problem, "nodes", "thread disk-1", "restart the node"),
    (|it| it.node(3).vitals.lacks_inodes = true, Warning, "disk", "too few free inodes", "fewer files"),
    (|it| it.node(3).vitals.volatile_disk = true, Warning, "disk", "a power cut loses", "to a disk"),
    (|it| it.node(3).shards.disk_full = true, Problem, "disk", "is full", "retention"),
    (|it| it.node(3).shards.disk_hangs = true, Problem, "nodes", "disk of node 3 does not answer", "Check the node's disk"),
    (|it| it.node(3).shards.offline = Some("EIO".into()), Problem, "disk", "offline: EIO", "replace its disk"),
    (|it| it.node(3).shards.failed_logs = 2, Problem, "disk", "logs have failed", "replace its disk"),
    (|it| it.node(3).shards.former_logs.push("topics/t-0.1".into()), Warning, "replicas", "in sync: topics/t-0.1", "cluster elect"),
    (|it| it.node(3).shards.stopped_coordinators.push(StoppedCoordinator::default()), Problem, "replicas", "answers nobody", "skip.until.ms=0"),
    (|it| it.node(3).starved_seconds = Some(11), Problem, "memory", "waited for memory", "chronik.memory.bytes"),
    (|it| it.layout.teams.push(full_team()), Warning, "teams", "5 of 5 partitions", "raise its limit"),
    (|it| it.node(3).state.push(full_state()), Problem, "memory", "5 groups", "chronik.memory.state.bytes"),
    (|it| it.node(3).shards.uncleanable_logs = 2, Warning, "compaction", "stopped compacting 2", "restart"),
    (|it| it.node(3).shards.discarded_records = 5, Warning, "queues", "dropped 5 records", "deadletterqueue"),
    (|it| it.node(3).shards.hanging.push(hanging()), Problem, "transactions", "hangs in t-0", "find-hanging"),
    (|it| (it.node(3).vitals.certificate_seconds, it.node(3).vitals.stale_stores) = (Some(-1), Some(0)), Problem, "certificates", "expired", "keystore"),
    (|it| (it.node(3).vitals.certificate_seconds, it.node(3).vitals.stale_stores) = (Some(1 << 30), Some(1)), Warning, "certificates", "is refused", "in its log"),
    (|it| it.node(3).vitals.stale_issuers = 1, Warning, "logins", "can not read the keys", "in its log"),
    (|it| it.node(3).vitals.keyless_issuers = 1, Problem, "logins", "refuses every", "Publish a key"),

    (|it| remote(it).has_bucket = false, Problem, "remote", "has no bucket", "chronik.remote.url"),
    (|it| remote(it).is_stopped = true, Problem, "remote", "is stopped", "remote status"),
    (|it| remote(it).failure = Some("timed out".into()), Problem, "remote", "timed out", "object store"),
    (|it| remote(it).overdue_partitions = 1, Warning, "remote", "behind with the uploads", "store's speed"),
    (|it| remote(it).unserved.push("t-0".into()), Problem, "remote", "does not serve t-0", "remote trim"),
    (|it| remote(it).stuck_returns.push("t-0".into()), Warning, "remote", "can not leave the bucket", "remote return"),
    (|it| (remote(it).refuses_records, remote(it).partitions) = (true, 1), Problem, "remote", "refuses records", "enlarge the disk"),
    (|it| remote(it).gaps.push(Gap { topic: "t".into(), partition: 0, from: 1, to: 2 }), Problem, "remote", "has a gap", "delete-records"),

    (|it| it.layout.nodes.entry(3).or_default().rack = None, Warning, "staging", "broker.rack is not set on node 3", "zone"),
    (|it| staging(it, 3).client_racks = vec!["zone-a".into()], Warning, "staging", "rack \"zone-a\", which has no node", "broker.rack"),
    (|it| staging(it, 3).url = None, Warning, "staging", "url is not set on node 3", "same chronik.staging.url"),
    (|it| staging(it, 3).url = Some("/b".into()), Warning, "staging", "/a on nodes 1, 2; /b on node 3", "same chronik.staging.url"),
    (|it| staging(it, 3).keeps_versions = true, Warning, "staging", "keeps versions", "soft delete"),
    (|it| staging(it, 3).outage = Some(FaultKind::Denied.says("403")), Warning, "staging", "access is denied (403)", "keys"),
    (|it| staging(it, 3).outage = Some(FaultKind::Slow.says("")), Warning, "staging", "bucket is slow", "timeout.ms"),
    (|it| staging(it, 3).outage = Some(FaultKind::Gone.says("")), Warning, "staging", "bucket is gone", "exists"),
    (|it| { staging(it, 3).outage = Some(FaultKind::Unread.says("")); staging(it, 1).load_failures = [(3, FaultKind::NotShared.says(""))].into() }, Warning, "staging", "node 3 sends records directly, because the bucket is wrong: the nodes do not share", "mounted"),
    (|it| staging(it, 1).load_failures = [(3, FaultKind::Damaged.says(""))].into(), Warning, "staging", "node 1 can not read the objects of node 3", "proxy"),
    (|it| staging(it, 1).load_failures = [(3, FaultKind::NotShared.says(""))].into(), Warning, "staging", "of node 3, because the bucket is slow", "timeout.ms"),
    (|it| { staging(it, 1).load_failures = [(3, FaultKind::NotShared.says(""))].into(); staging(it, 3).failed_readers = vec![1] }, Warning, "staging", "of node 3, because the bucket is wrong", "mounted"),
    (|it| staging(it, 1).unawaited = vec![3], Warning, "staging", "node 3 has missed", "reads from the bucket"),
    (|it| staging(it, 1).slowed_clients = vec!["app".into()], Warning, "staging", "client.id \"app\"", "batch.size"),

    (|it| mirror(it, "stopped", 0).lag_offsets = 1, Problem, "mirrors", "has stopped copying 2", "mirror status m"),
    (|it| mirror(it, "diverged", 0).lag_offsets = 1, Problem, "mirrors", "has stopped copying 2", "mirror status m"),
    (|it| mirror(it, "waiting", 45).lag_offsets = 0, Problem, "mirrors", "is 45s behind", "mirror failover m"),
    (|it| mirror(it, "paused", 45).lag_offsets = 0, Warning, "mirrors", "is paused", "mirror resume m"),
    (|it| mirror(it, "copying", 45).lag_offsets = 7, Warning, "mirrors", "45s behind, by 7 offsets", "--rate"),
    (|it| mirror(it, "starting", 45).lag_offsets = 0, Warning, "mirrors", "45s behind", "mirror status m"),
    (|it| mirror(it, "orphaned", 0).lag_ms = None, Warning, "mirrors", "not copied any more", "delete them here"),
    (|it| mirror(it, "copying", 0).obstacle = Some("topic t is not copied".into()), Warning, "mirrors", "topic t is not copied", "mirror status m"),
    (|it| mirror(it, "copying", 0).offsets_age_ms = Some(600_000), Warning, "mirrors", "groups that are 10m old", "mirror status m"),
    (|it| mirror(it, "copying", 0).partitions_at_risk = 1, Warning, "mirrors", "half of retention.ms", "Raise retention.ms"),
    (|it| mirror(it, "copying", 0).missed_offsets = 4, Warning, "mirrors", "4 offsets were deleted", "backup"),
    (|it| mirror(it, "copying", 0).aside_records = 4, Warning, "mirrors", "4 records that the source has lost", "TOPIC.aside"),
    (|it| mirror(it, "copying", 0).late_records = 4, Warning, "mirrors", "after the promotion", "Move the producers"),

    (|it| table(it).trouble = Some(trouble(true)), Problem, "tables", "is stopped: why", "how"),
    (|it| table(it).trouble = Some(trouble(false)), Warning, "tables", "is waiting: why", "how"),
    (|it| table(it).upkeep_failure = Some("damaged".into()), Warning, "tables", "can not be merged", "restore it"),
    (|it| table(it).changes.push("a is split".into()), Warning, "tables", "may be wrong: a is split", "table accept"),
    (|it| table(it).complete_at_ms = -HOUR_MS, Warning, "tables", "60m behind, by 3 offsets", "table status"),
    (|it| table(it).complete_at_ms = -13 * HOUR_MS, Warning, "tables", "half of the topic's retention", "Raise retention.ms"),
    (|it| table(it).missed_at_ms = Some(0), Warning, "tables", "deleted before it had read them", "retention"),
    (|it| table(it).unstable_since_ms = Some(-HOUR_MS), Warning, "tables", "has been open for 60m", "transaction list"),
    (|it| (table(it).is_unshared, table(it).trouble) = (true, Some(trouble(false))), Warning, "tables", "why", "how"),
];

type Newest = Result<Option<NewestSnapshot>, String>;

#[rustfmt::skip]
const BACKUP: &[Row<Newest>] = &[
    (|it| *it = Err("cannot list b".into()), Problem, "backup", "cannot list b", "your keys"),
    (|it| *it = Ok(None), Problem, "backup", "has no snapshot", "backup create b"),
    (|it| snapshot(it).time_ms = -3 * HOUR_MS, Problem, "backup", "is 3h old", "job has stopped"),
    (|it| snapshot(it).cluster_id = "other".into(), Problem, "backup", "of cluster other", "place of its own"),
    (|it| snapshot(it).missing.push("t [0] is missing".into()), Warning, "backup", "incomplete: t [0]", "backup create b"),
    (|it| snapshot(it).unreadable_files.push("data/f".into()), Problem, "backup", "such as data/f", "lifecycle rules"),
    (|it| snapshot(it).missed_offsets = 9, Warning, "backup", "9 offsets were deleted", "more often"),
];

#[test]
fn each_stop_of_a_cluster_has_a_finding_that_says_what_to_do() {
    let sound = || {
        let mut world = World::of(3);
        for id in 1..=3 {
            world.node(id).rights = Some(RightsReport {
                principal: Some(format!("User:{id}")),
                ..RightsReport::default()
            });
            world.layout.nodes.entry(id).or_default().rack = Some(id.to_string());
            world.node(id).staging = Some(StagingHealth {
                url: Some("/a".to_owned()),
                topics: 1,
                ..StagingHealth::default()
            });
        }
        world.node(1).remote = Some(RemoteStatus {
            has_bucket: true,
            ..RemoteStatus::default()
        });
        world.node(1).tables.push(TableStatus {
            location: "lake/t".to_owned(),
            lag_offsets: 3,
            retention_ms: Some(24 * HOUR_MS),
            wanted_lag_ms: Some(60_000),
            ..TableStatus::default()
        });
        // An election at the source is no finding.
        mirror(&mut world, "waiting", 3);
        world
    };
    check(CLUSTER, sound, |mut it| examine(&it.status(0)));
}

#[test]
fn each_stop_of_a_backup_has_a_finding_that_says_what_to_do() {
    let asked = BackupCheck {
        place: "b",
        cluster_id: Some(""),
        now_ms: 0,
        max_age_ms: HOUR_MS.unsigned_abs(),
    };
    let sound = || Ok(Some(NewestSnapshot::default()));
    check(BACKUP, sound, |it| asked.findings(it));
}

fn check<T>(rows: &[Row<T>], sound: impl Fn() -> T, examine: impl Fn(T) -> Vec<Finding>) {
    let troubles = |state| {
        let mut findings = examine(state);
        findings.retain(|it| it.level != FindingLevel::Ok);
        findings
    };
    assert_eq!(troubles(sound()), []);
    for (change, level, name, message, advice) in rows {
        let mut state = sound();
        change(&mut state);
        let found = troubles(state);
        let fits = |it: &Finding| {
            (it.level, it.check) == (*level, *name)
                && it.message.contains(message)
                && it.advice.as_ref().is_some_and(|it| it.contains(advice))
        };
        assert!(found.iter().any(fits), "{message}: {found:#?}");
    }
}

fn rights(world: &mut World) -> &mut RightsReport {
    world.node(1).rights.as_mut().unwrap()
}

fn remote(world: &mut World) -> &mut RemoteStatus {
    world.node(1).remote.as_mut().unwrap()
}

fn staging(world: &mut World, id: Node) -> &mut StagingHealth {
    world.node(id).staging.as_mut().unwrap()
}

fn table(world: &mut World) -> &mut TableStatus {
    &mut world.node(1).tables[0]
}

fn snapshot(newest: &mut Newest) -> &mut NewestSnapshot {
    newest.as_mut().unwrap().as_mut().unwrap()
}

fn mirror<'a>(world: &'a mut World, state: &str, lag_seconds: u64) -> &'a mut MirrorStatus {
    let mirrors = &mut world.node(3).mirrors;
    *mirrors = vec![MirrorStatus {
        name: "m".to_owned(),
        partitions: [(state.to_owned(), 2)].into(),
        lag_ms: Some(lag_seconds * 1_000),
        ..MirrorStatus::default()
    }];
    &mut mirrors[0]
}

fn trouble(is_stopped: bool) -> TableTrouble {
    TableTrouble {
        is_stopped,
        reason: "why".to_owned(),
        advice: "how".to_owned(),
    }
}

fn unclean() -> Election {
    Election {
        at_ms: 0,
        term: None,
        partitions: Partitions::of(["t-0"]),
        from: Some(2),
        to: Some(1),
        cause: "unclean".to_owned(),
    }
}

fn full_team() -> TeamStatus {
    TeamStatus {
        partitions: TeamUse {
            used: 5,
            limit: Some(5),
        },
        ..TeamStatus::default()
    }
}

fn full_state() -> StateReport {
    StateReport {
        kind: "groups".to_owned(),
        count: 5,
        bytes: 1 << 20,
        limit_bytes: Some(1 << 20),
        owner: None,
        owner_bytes: 0,
        refused_owner: None,
    }
}

fn hanging() -> HangingTransaction {
    HangingTransaction {
        topic: "t".to_owned(),
        partition: 0,
        producer_id: 1,
        start_offset: 0,
        since_ms: 0,
    }
}

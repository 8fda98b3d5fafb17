//! Sessions, ISRs and elections, on one partition with the replicas 1, 2 and 3, and `min.insync.replicas` 2.

mod demotion;
mod handover;
mod loads;
mod moves;
mod restart_lock;

use std::time::Duration;

use chronik_model::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex};

use super::{Disk, Node, config, create, register, through_snapshot, topic};
use crate::{
    AlterConfigs, BrokerWish, Cause, ConfigChange, ConfigOp, ConfigResource, ControllerInput,
    ControllerReply, ControllerRequest, DeleteTopics, DirectoryId, FailoverSettings, Heartbeat,
    LogEnd, NewTopic, OpenError, PartitionImage, PartitionNews, PartitionReport, ResourceChanges,
    TopicRef,
};

const ALL: [i32; 3] = [1, 2, 3];

/// What became of a broker's disk between two of its processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Past {
    Stopped,
    Crashed,
    Wiped,
}

struct Bench {
    node: Node,
    lives: u8,
    /// A leader hands over as soon as it is asked to.
    is_prompt: bool,
}

impl Bench {
    fn new() -> Self {
        let mut bench = Self::without_topic(&ALL);
        bench.create();
        bench
    }

    fn without_topic(brokers: &[i32]) -> Self {
        let mut config = config(1);
        config.settings.default_replication_factor = 3;
        config.settings.failover = Some(FailoverSettings {
            session_timeout: Duration::from_secs(3),
            recovery_timeout: Duration::from_secs(20),
            rebalance_interval: Some(Duration::from_secs(60)),
            min_insync_replicas: 2,
            unclean_leader_election: false,
            demotes_nodes: true,
            balance_mode: chronik_model::config::BalanceMode::Relieve,
        });
        let node = Node::open(config, Disk::default()).unwrap();
        let mut bench = Self {
            node,
            lives: 0,
            is_prompt: true,
        };
        for id in brokers {
            bench.starts(*id, Past::Crashed).unwrap();
        }
        bench
    }

    fn create(&mut self) {
        let assignments = vec![(PartitionIndex(0), ALL.map(NodeId).to_vec())];
        self.node.send(create(vec![NewTopic {
            assignments,
            ..topic("t", -1, -1)
        }]));
        self.node.flush();
    }

    fn tell(&mut self, input: ControllerInput) {
        self.node.step(input);
        self.node.flush();
        assert_eq!(through_snapshot(&self.node.published), *self.node.published);
        let is_asked = |it: &(_, &PartitionImage)| self.is_prompt && it.1.successor.is_some();
        let Some((partition, state)) = self.node.published.partitions().find(is_asked) else {
            return;
        };
        let mut input = self.heartbeat(state.leader.unwrap().0, BrokerWish::Stay, None);
        if let ControllerInput::Heartbeat(heartbeat) = &mut input {
            heartbeat.reports.push(PartitionReport {
                partition,
                partition_epoch: state.partition_epoch,
                news: PartitionNews::HandedOver,
            });
        }
        self.tell(input);
    }

    fn epoch(&self, id: i32) -> BrokerEpoch {
        self.node.published.broker(NodeId(id)).unwrap().epoch
    }

    fn partition(&self) -> &PartitionImage {
        self.node.published.partitions().next().unwrap().1
    }

    fn state(&self) -> String {
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
        let PartitionImage {
            leader,
            isr,
            elr,
            cause,
            ..
        } = self.partition();
        format!(
            "{:?} {cause}, isr {:?}, elr {:?}",
            ids(leader.as_slice()),
            ids(isr),
            ids(elr)
        )
    }

    fn heartbeat(&self, id: i32, wish: BrokerWish, news: Option<PartitionNews>) -> ControllerInput {
        let reports = self.node.published.partitions().zip(news);
        let reports = reports.map(|((partition, state), news)| PartitionReport {
            partition,
            partition_epoch: state.partition_epoch,
            news,
        });
        let heartbeat = Heartbeat {
            node_id: NodeId(id),
            broker_epoch: self.epoch(id),
            applied: self.node.published.offset(),
            wish,
            reports: reports.collect(),
            readings: crate::Readings::default(),
        };
        assert_eq!(
            Heartbeat::decode(&heartbeat.encode()).as_ref(),
            Ok(&heartbeat)
        );
        ControllerInput::Heartbeat(heartbeat)
    }

    fn reports(&mut self, id: i32, news: PartitionNews) {
        self.tell(self.heartbeat(id, BrokerWish::Stay, Some(news)));
    }

    fn has_log(&mut self, id: i32, last_epoch: i32, end: i64) {
        self.reports(
            id,
            PartitionNews::Log(LogEnd {
                last_epoch: LeaderEpoch(last_epoch),
                end: Offset(end),
                start: Offset::ZERO,
                is_journaled: true,
            }),
        );
    }

    fn isr(&self, followers: &[i32]) -> PartitionNews {
        PartitionNews::Isr(
            followers
                .iter()
                .map(|id| (NodeId(*id), self.epoch(*id)))
                .collect(),
        )
    }

    fn die(&mut self, ids: &[i32]) {
        for id in ids {
            self.tell(ControllerInput::Gone(NodeId(*id), Cause::Refused));
        }
    }

    fn starts(&mut self, id: i32, past: Past) -> Result<(), ErrorCode> {
        self.lives += 1;
        let ControllerRequest::RegisterBroker(mut request) = register(id, self.lives) else {
            panic!("it is a registration");
        };
        request.directory = Some(DirectoryId([u8::from(past == Past::Wiped); 16]));
        request.stopped_epoch = (past == Past::Stopped).then(|| self.epoch(id));
        // Earlier replies stop waiting for the other brokers.
        self.node.now.mono = self.node.now.mono.plus_ms(500);
        self.tell(ControllerInput::Back(NodeId(id)));
        if let ControllerReply::RegisterBroker(Err(error)) =
            self.node.ask(ControllerRequest::RegisterBroker(request))
        {
            return Err(error.code);
        }
        assert_eq!(self.node.published.live_epoch(NodeId(id)), None);
        self.tell(self.heartbeat(id, BrokerWish::Unfence, None));
        Ok(())
    }

    /// Time passes, and these brokers send heartbeats.
    fn passes(&mut self, ms: i64, running: &[i32]) {
        for _ in 0..ms / 100 {
            for id in running {
                self.tell(self.heartbeat(*id, BrokerWish::Stay, None));
            }
            self.node.now.mono = self.node.now.mono.plus_ms(100);
            self.tell(ControllerInput::Due);
        }
    }

    fn sets(&mut self, key: &str, value: &str) {
        let changes = vec![ConfigChange {
            key: key.into(),
            op: ConfigOp::Set,
            value: Some(value.into()),
        }];
        let resource = ConfigResource::Topic("t".into());
        self.node
            .send(ControllerRequest::AlterConfigs(AlterConfigs {
                origin: crate::ChangeOrigin::default(),
                resources: vec![ResourceChanges { resource, changes }],
                incremental: true,
                validate_only: false,
            }));
        self.node.flush();
    }

    /// All brokers fall silent at once.
    fn after_power_cut() -> Self {
        let mut bench = Self::new();
        bench.passes(100, &ALL);
        bench.passes(3_000, &[]);
        assert_eq!(bench.state(), "[] silent, isr [], elr [1, 2, 3]");
        bench
    }
}

#[test]
fn e3_brokers_that_have_just_restarted_lead_last() {
    let successor = |restarted: &[i32], later_ms, cause| {
        let mut bench = Bench::new();
        for id in restarted {
            bench.die(&[*id]);
            bench.starts(*id, Past::Crashed).unwrap();
            bench.reports(1, bench.isr(&[2, 3]));
        }
        bench.passes(later_ms, &ALL);
        assert_eq!(bench.partition().isr.len(), 3);
        bench.tell(ControllerInput::Gone(NodeId(1), cause));
        bench.partition().leader.unwrap().0
    };
    assert_eq!(successor(&[2], 9_000, Cause::Refused), 3);
    assert_eq!(successor(&[3, 2], 0, Cause::Refused), 3);
    assert_eq!(successor(&[2, 3], 0, Cause::Refused), 2);
    assert_eq!(successor(&[2], 10_000, Cause::Refused), 2);
    assert_eq!(successor(&[2], 0, Cause::Silent), 2);
}

chronik_model::killed_by!(
    RestartedBrokerLeads,
    e3_brokers_that_have_just_restarted_lead_last
);

#[test]
fn fencing_and_election_are_one_entry() {
    let mut bench = Bench::new();
    let before = bench.node.published.offset();
    bench.die(&[1]);
    assert_eq!(bench.state(), "[2] refused, isr [2, 3], elr []");
    assert_eq!(bench.node.published.offset(), before.next());
    bench.tell(bench.heartbeat(2, BrokerWish::Fence(Cause::Shutdown), None));
    assert_eq!(bench.state(), "[3] shutdown, isr [3], elr [2]");
}

#[test]
fn silence_ends_a_session_unless_the_controller_stood_still() {
    let mut bench = Bench::new();
    bench.passes(100, &ALL);
    bench.node.now.mono = bench.node.now.mono.plus_ms(10_000);
    bench.passes(2_000, &[2, 3]);
    assert_eq!(bench.state(), "[1] created, isr [1, 2, 3], elr []");
    bench.passes(1_000, &[2, 3]);
    assert_eq!(bench.state(), "[2] silent, isr [2, 3], elr []");
}

#[test]
fn a_new_process_ends_the_leadership_and_gets_it_back_in_sync() {
    let mut bench = Bench::new();
    bench.starts(1, Past::Crashed).unwrap();
    bench.passes(60_000, &ALL);
    assert_eq!(bench.state(), "[2] restarted, isr [2, 3], elr []");
    bench.reports(2, bench.isr(&[1, 3]));
    bench.passes(60_000, &ALL);
    assert_eq!(bench.state(), "[1] preferred, isr [1, 2, 3], elr []");
}

#[test]
fn only_a_current_proposal_of_the_leader_adds_a_follower() {
    let mut bench = Bench::new();
    let of_former_process = bench.isr(&[2, 3]);
    bench.starts(3, Past::Crashed).unwrap();
    let delayed = bench.heartbeat(1, BrokerWish::Stay, Some(bench.isr(&[2, 3])));
    bench.reports(2, bench.isr(&[1, 3]));
    bench.reports(1, of_former_process);
    bench.tell(delayed);
    assert_eq!(bench.state(), "[1] created, isr [1, 2], elr []");
    bench.reports(1, bench.isr(&[2, 3]));
    assert_eq!(bench.state(), "[1] created, isr [1, 2, 3], elr []");
}
chronik_model::killed_by!(
    DeadFollowerJoins,
    only_a_current_proposal_of_the_leader_adds_a_follower
);

#[test]
fn two_crashed_replicas_elect_the_log_with_the_highest_epoch() {
    let mut bench = Bench::after_power_cut();
    bench.starts(2, Past::Crashed).unwrap();
    bench.has_log(2, 0, 90);
    assert_eq!(bench.partition().leader, None);
    bench.starts(3, Past::Crashed).unwrap();
    bench.has_log(2, 0, 90);
    bench.has_log(3, 1, 50);
    assert_eq!(bench.state(), "[3] best-log, isr [3], elr [1, 2]");
}

#[test]
fn of_logs_with_the_same_end_the_one_that_has_deleted_most_leads() {
    let mut bench = Bench::after_power_cut();
    bench.starts(2, Past::Crashed).unwrap();
    bench.starts(3, Past::Crashed).unwrap();
    bench.has_log(2, 1, 20);
    let log = LogEnd {
        last_epoch: LeaderEpoch(1),
        end: Offset(20),
        start: Offset(9),
        is_journaled: true,
    };
    bench.reports(3, PartitionNews::Log(log));
    assert_eq!(bench.state(), "[3] best-log, isr [3], elr [1, 2]");
}

#[test]
fn an_empty_log_wins_unless_another_ends_after_its_start() {
    for (end, expected) in [(36, NodeId(3)), (37, NodeId(3)), (38, NodeId(2))] {
        let mut bench = Bench::after_power_cut();
        bench.starts(2, Past::Crashed).unwrap();
        bench.starts(3, Past::Crashed).unwrap();
        bench.has_log(2, 1, end);
        let empty = LogEnd {
            last_epoch: LeaderEpoch::NONE,
            end: Offset(37),
            start: Offset(37),
            is_journaled: true,
        };
        bench.reports(3, PartitionNews::Log(empty));
        assert_eq!(bench.partition().leader, Some(expected));
    }
}

#[test]
fn a_newer_epoch_wins_over_records_from_before_an_unclean_election() {
    let mut bench = Bench::after_power_cut();
    bench.starts(2, Past::Crashed).unwrap();
    bench.starts(3, Past::Crashed).unwrap();
    bench.has_log(2, 2, 40);
    let older_disk = LogEnd {
        last_epoch: LeaderEpoch(1),
        end: Offset(60),
        start: Offset(50),
        is_journaled: true,
    };
    bench.reports(3, PartitionNews::Log(older_disk));
    assert_eq!(bench.partition().leader, Some(NodeId(2)));
}

#[test]
fn one_crashed_replica_leads_after_the_timeout_if_it_journals() {
    for (is_journaled, expected) in [
        (true, "[2] best-log, isr [2], elr [1, 3]"),
        (false, "[] silent, isr [], elr [1, 2, 3]"),
    ] {
        let mut bench = Bench::after_power_cut();
        bench.starts(2, Past::Crashed).unwrap();
        bench.reports(
            2,
            PartitionNews::Log(LogEnd {
                last_epoch: LeaderEpoch(1),
                end: Offset(9),
                start: Offset::ZERO,
                is_journaled,
            }),
        );
        bench.passes(19_900, &[2]);
        assert_eq!(bench.partition().leader, None);
        bench.passes(100, &[2]);
        assert_eq!(bench.state(), expected);
    }
}

#[test]
fn a_replica_that_stopped_cleanly_leads_at_once_unless_it_had_crashed_before() {
    let mut bench = Bench::after_power_cut();
    bench.starts(2, Past::Crashed).unwrap();
    for id in [2, 3] {
        assert_eq!(bench.partition().leader, None);
        bench.starts(id, Past::Stopped).unwrap();
        bench.has_log(id, 1, 9);
    }
    assert_eq!(bench.state(), "[3] eligible, isr [3], elr [1, 2]");
}

#[test]
fn a_replica_that_others_went_on_without_leads_only_by_an_unclean_election() {
    let mut bench = Bench::new();
    bench.die(&ALL);
    bench.starts(1, Past::Stopped).unwrap();
    bench.has_log(1, 1, 9);
    bench.passes(30_000, &[1]);
    assert_eq!(bench.state(), "[] refused, isr [], elr [2, 3]");
    bench.sets("unclean.leader.election.enable", "true");
    assert_eq!(bench.state(), "[1] unclean, isr [1], elr []");
}

#[test]
fn wiped_and_damaged_replicas_lose_their_eligibility_but_the_last_one_is_kept() {
    assert_eq!(
        Bench::new().starts(1, Past::Wiped),
        Err(ErrorCode::DuplicateBrokerRegistration)
    );
    let mut bench = Bench::after_power_cut();
    bench.starts(1, Past::Wiped).unwrap();
    bench.has_log(1, -1, 0);
    bench.reports(2, PartitionNews::Damaged);
    bench.reports(3, PartitionNews::Damaged);
    assert_eq!(
        bench.starts(3, Past::Wiped),
        Err(ErrorCode::InvalidRegistration)
    );
    assert_eq!(bench.state(), "[] silent, isr [], elr [3]");
}

#[test]
fn a_lower_min_isr_empties_the_elr_unless_nobody_leads() {
    for (dead, expected) in [
        (&[3, 2][..], "[1] created, isr [1], elr []"),
        (&[3, 2, 1], "[] refused, isr [], elr [1, 2]"),
    ] {
        let mut bench = Bench::new();
        bench.die(dead);
        bench.sets("min.insync.replicas", "1");
        assert_eq!(bench.state(), expected);
    }
}

#[test]
fn m8_a_topic_that_is_made_again_starts_above_its_last_epoch_with_the_live_replicas() {
    let mut bench = Bench::new();
    bench.die(&[1]);
    let last = bench.partition().leader_epoch;
    let topics = vec![TopicRef::Name("t".into())];
    bench
        .node
        .send(ControllerRequest::DeleteTopics(DeleteTopics { topics }));
    bench.create();
    bench.tell(ControllerInput::Due);
    assert_eq!(bench.partition().leader_epoch.0, last.0 + 1);
    assert_eq!(bench.state(), "[2] created, isr [2, 3], elr []");
}

#[test]
fn a_partition_that_begins_below_min_isr_survives_the_disk_of_its_only_live_replica() {
    let mut bench = Bench::without_topic(&ALL);
    bench.die(&[1, 3]);
    bench.create();
    assert_eq!(bench.state(), "[2] created, isr [2], elr [1, 3]");
    bench.die(&[2]);
    bench.starts(2, Past::Wiped).unwrap();
    bench.starts(3, Past::Stopped).unwrap();
    bench.has_log(3, -1, 0);
    assert_eq!(bench.state(), "[3] eligible, isr [3], elr [1]");
}

#[test]
fn a_new_topic_is_answered_when_every_live_broker_has_it() {
    let mut bench = Bench::new();
    let before = bench.node.replies.len();
    bench.passes(100, &[1, 2]);
    assert_eq!(bench.node.replies.len(), before);
    bench.passes(100, &[3]);
    assert_eq!(bench.node.replies.len(), before + 1);
}

#[test]
fn a_new_topic_also_waits_for_a_stopping_broker_that_may_still_answer_clients() {
    fn stops(bench: &mut Bench) {
        bench.tell(bench.heartbeat(3, BrokerWish::Fence(Cause::Shutdown), None));
    }
    let is_answered = |before: fn(&mut Bench), after: fn(&mut Bench)| {
        let mut bench = Bench::without_topic(&ALL);
        stops(&mut bench);
        before(&mut bench);
        let replies = bench.node.replies.len();
        bench.create();
        bench.passes(100, &[1, 2]);
        after(&mut bench);
        bench.node.replies.len() > replies
    };
    assert!(!is_answered(|_| (), |_| ()));
    assert!(is_answered(|_| (), stops));
    assert!(is_answered(|_| (), |bench| bench.die(&[3])));
    assert!(is_answered(|_| (), |bench| bench.passes(400, &[1, 2])));
    assert!(is_answered(|bench| bench.passes(3_000, &[1, 2]), |_| ()));
}

#[test]
fn the_directory_of_a_member_does_not_start_alone() {
    let opened = Node::open(config(1), Bench::new().node.disk);
    assert_eq!(opened.err(), Some(OpenError::NotAlone));
}

#[test]
fn a_damaged_leader_makes_way_while_another_replica_is_eligible() {
    let mut bench = Bench::new();
    for id in ALL {
        bench.reports(id, PartitionNews::Damaged);
    }
    assert_eq!(bench.state(), "[3] damaged, isr [3], elr []");
}

#[test]
fn a_damaged_follower_begins_a_new_leader_epoch() {
    let mut bench = Bench::new();
    let before = bench.partition().leader_epoch;
    bench.reports(3, PartitionNews::Damaged);
    assert!(bench.partition().leader_epoch > before);
    assert_eq!(bench.state(), "[1] damaged, isr [1, 2], elr []");
}

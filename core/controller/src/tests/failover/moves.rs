//! Moves, growth, racks and elections on request.

use std::collections::BTreeSet;

use super::*;
use crate::{ElectLeaders, Reassign};

impl Bench {
    /// With an empty broker 4.
    pub(super) fn of_four() -> Self {
        let mut bench = Self::new();
        bench.starts(4, Past::Crashed).unwrap();
        bench
    }

    /// A request about the first partition, and its reply, through their bytes.
    fn asks(&mut self, request: ControllerRequest) -> Result<(), ErrorCode> {
        assert_eq!(
            ControllerRequest::decode(&request.encode()).as_ref(),
            Ok(&request)
        );
        let ticket = self.node.send(request);
        self.node.flush();
        let live: Vec<_> = self
            .node
            .published
            .live_brokers()
            .map(|it| it.node_id.0)
            .collect();
        // A leader may have to hand over, before all apply its successor's election.
        self.passes(200, &live);
        let answered = self.node.replies.iter().find(|it| it.0 == ticket);
        let reply = answered.unwrap().1.clone();
        assert_eq!(
            ControllerReply::decode(&reply.encode()).as_ref(),
            Ok(&reply)
        );
        let ControllerReply::Partitions(results) = reply else {
            panic!("{reply:?}");
        };
        results[0].clone().map_err(|error| error.code)
    }

    /// An empty target cancels.
    pub(super) fn moves(&mut self, target: &[i32]) -> Result<(), ErrorCode> {
        let partition = self.node.published.partitions().next().unwrap().0;
        let target = (!target.is_empty()).then(|| target.iter().copied().map(NodeId).collect());
        let partitions = vec![(partition, target)];
        self.asks(ControllerRequest::Reassign(Reassign {
            partitions,
            may_change_factor: true,
            throttle: Some(9),
        }))
    }

    pub(super) fn elects(&mut self, is_unclean: bool) -> Result<(), ErrorCode> {
        let partitions = vec![self.node.published.partitions().next().unwrap().0];
        self.asks(ControllerRequest::ElectLeaders(ElectLeaders {
            partitions,
            is_unclean,
        }))
    }

    /// The replicas, each with a sign if it comes or goes, and the min ISR.
    fn replicas(&self) -> String {
        let (image, state) = (&self.node.published, self.partition());
        let signed = state.replicas.iter().map(|node| {
            let adding = state.adding().filter(|it| it == node).map(|_| '+');
            let removing = state.removing().filter(|it| it == node).map(|_| '-');
            format!("{}{} ", String::from_iter(adding.chain(removing)), node.0)
        });
        format!(
            "{}min {}",
            String::from_iter(signed),
            image.min_isr(image.topics().next().unwrap(), state)
        )
    }

    fn creates(&mut self, topic: NewTopic) {
        self.node.send(create(vec![topic]));
        self.node.flush();
    }
}

#[test]
fn a_move_ends_when_the_new_replica_is_in_sync_and_takes_the_leader_along() {
    let mut bench = Bench::of_four();
    bench.moves(&[4, 2, 3]).unwrap();
    assert_eq!(bench.replicas(), "+4 2 3 -1 min 2");
    assert_eq!(bench.state(), "[1] created, isr [2, 3, 1], elr []");
    bench.reports(1, bench.isr(&[2, 3, 4]));
    assert_eq!(bench.replicas(), "4 2 3 min 2");
    assert_eq!(bench.state(), "[4] moved, isr [4, 2, 3], elr []");
}

#[test]
fn a_move_does_not_trade_a_replica_in_sync_for_one_that_is_down() {
    let mut bench = Bench::new();
    bench.die(&[2]);
    bench.moves(&[1, 2]).unwrap();
    assert_eq!(bench.replicas(), "1 2 -3 min 2");
    bench.starts(2, Past::Crashed).unwrap();
    bench.reports(1, bench.isr(&[2, 3]));
    assert_eq!(bench.replicas(), "1 2 min 2");
}

#[test]
fn a_replica_that_moves_away_and_back_is_not_eligible_and_fetches_in_a_new_epoch() {
    let mut bench = Bench::new();
    bench.die(&[2, 3]);
    assert_eq!(bench.state(), "[1] created, isr [1], elr [3]");
    let epoch = bench.partition().leader_epoch;
    bench.moves(&[1, 2]).unwrap();
    bench.moves(&ALL).unwrap();
    assert_eq!(bench.state(), "[1] moved, isr [1], elr []");
    assert!(bench.partition().leader_epoch > epoch);
}

#[test]
fn a_new_target_drops_unfinished_copies_and_a_cancellation_returns_to_the_origin() {
    let mut bench = Bench::of_four();
    bench.moves(&[1]).unwrap();
    bench.moves(&[2, 3]).unwrap();
    bench.reports(1, bench.isr(&[2]));
    bench.moves(&[4]).unwrap();
    assert_eq!(bench.replicas(), "+4 -2 -1 min 1");
    bench.die(&[1]);
    assert_eq!(bench.moves(&[]), Err(ErrorCode::InvalidReplicaAssignment));
    bench.starts(1, Past::Crashed).unwrap();
    bench.reports(2, bench.isr(&[1]));
    bench.moves(&[]).unwrap();
    assert_eq!(bench.state(), "[1] moved, isr [1], elr []");
    assert_eq!(bench.moves(&[]), Err(ErrorCode::NoReassignmentInProgress));
}

#[test]
fn a_request_may_forbid_another_replication_factor() {
    let mut bench = Bench::new();
    let partition = bench.node.published.partitions().next().unwrap().0;
    let request = Reassign {
        partitions: vec![(partition, Some(vec![NodeId(1)]))],
        may_change_factor: false,
        throttle: None,
    };
    assert_eq!(
        bench.asks(ControllerRequest::Reassign(request)),
        Err(ErrorCode::InvalidReplicationFactor)
    );
}

#[test]
fn an_operator_elects_the_preferred_replica_if_it_is_in_sync() {
    let mut bench = Bench::new();
    assert_eq!(bench.elects(false), Err(ErrorCode::ElectionNotNeeded));
    bench.moves(&[3, 2, 1]).unwrap();
    bench.elects(false).unwrap();
    assert_eq!(bench.state(), "[3] operator, isr [3, 2, 1], elr []");
    bench.die(&[3]);
    assert_eq!(
        bench.elects(false),
        Err(ErrorCode::PreferredLeaderNotAvailable)
    );
}

#[test]
fn an_unclean_election_waits_for_the_logs_of_all_that_run() {
    let mut bench = Bench::of_four();
    bench.die(&ALL);
    bench.starts(1, Past::Stopped).unwrap();
    bench.moves(&[4, 1]).unwrap();
    bench.has_log(4, -1, 0);
    assert_eq!(
        bench.elects(true),
        Err(ErrorCode::EligibleLeadersNotAvailable)
    );
    bench.has_log(1, 1, 9);
    bench.elects(true).unwrap();
    assert_eq!(bench.state(), "[1] unclean, isr [1], elr []");
}

#[test]
fn a_topic_of_one_broker_grows_with_the_third_unless_that_is_cancelled() {
    let growing = || {
        let mut bench = Bench::without_topic(&[1]);
        bench.creates(topic("t", 1, 1));
        bench.starts(2, Past::Crashed).unwrap();
        assert_eq!(bench.replicas(), "1 min 1");
        bench.starts(3, Past::Crashed).unwrap();
        assert_eq!(bench.replicas(), "1 +2 +3 min 1");
        bench
    };
    let mut bench = growing();
    bench.reports(1, bench.isr(&[2, 3]));
    assert_eq!(bench.replicas(), "1 2 3 min 2");
    let mut bench = growing();
    bench.moves(&[]).unwrap();
    assert_eq!(bench.replicas(), "1 min 1");
}

#[test]
fn only_a_default_factor_begins_short_and_not_on_the_founder_alone() {
    for (brokers, factor, expected) in [
        (1, -1, None),
        (2, -1, Some(3)),
        (2, 2, Some(2)),
        (2, 3, None),
    ] {
        let (first, later) = ALL.split_at(brokers);
        let mut bench = Bench::without_topic(first);
        bench.creates(topic("t", 1, factor));
        for id in later {
            bench.starts(*id, Past::Crashed).unwrap();
        }
        let found = bench.node.published.partitions().next();
        assert_eq!(
            found.map(|(_, it)| it.replicas.len()),
            expected,
            "{brokers} {factor}"
        );
    }
}

#[test]
fn preferred_leaders_return_a_twentieth_at_a_time() {
    let mut bench = Bench::without_topic(&ALL);
    bench.creates(topic("t", 40, 3));
    let reversed = |state: &PartitionImage| state.replicas.iter().rev().copied().collect();
    let partitions = bench
        .node
        .published
        .partitions()
        .map(|(id, it)| (id, Some(reversed(it))))
        .collect();
    bench
        .asks(ControllerRequest::Reassign(Reassign {
            partitions,
            may_change_factor: false,
            throttle: None,
        }))
        .unwrap();
    bench.node.now.mono = bench.node.now.mono.plus_ms(60_000);
    for step in 1..=20 {
        bench.passes(200, &ALL);
        let returned = bench
            .node
            .published
            .partitions()
            .filter(|(_, it)| it.cause == Cause::Preferred);
        assert_eq!(returned.count(), 2 * step);
        bench.node.now.mono = bench.node.now.mono.plus_ms(50);
    }
}

#[test]
fn each_partition_has_a_replica_in_every_rack_however_uneven_the_racks_are() {
    let mut node = Node::open(config(1), Disk::default()).unwrap();
    for (id, rack) in (0..).zip("aaabbc".chars()) {
        let ControllerRequest::RegisterBroker(mut request) = register(id, 1) else {
            panic!("it is a registration");
        };
        request.rack = Some(rack.into());
        node.ask(ControllerRequest::RegisterBroker(request));
    }
    node.ask(create(vec![topic("t", 12, 3)]));
    let mut leaders = [0; 6];
    for (_, state) in node.published.partitions() {
        let racks = state
            .replicas
            .iter()
            .map(|it| &node.published.broker(*it).unwrap().rack);
        assert_eq!(racks.collect::<BTreeSet<_>>().len(), 3, "{state:?}");
        leaders[usize::try_from(state.replicas[0].0).unwrap()] += 1;
    }
    assert_eq!(leaders, [2; 6]);
}

//! Consensus among several voters.

use bytes::Bytes;
use chronik_model::NodeId;

use crate::{Consensus, Entry, HardState, RaftConsensus, Recovered};

/// Voters on a perfect network with disks that are instant.
struct Group {
    voters: Vec<RaftConsensus>,
    committed: Vec<Vec<Entry>>,
    unreachable: Option<usize>,
    /// This voter's disk never finishes a write.
    stalled: Option<usize>,
}

impl Group {
    fn new(count: i32, seed: u64) -> Self {
        let ids: Vec<NodeId> = (0..count).map(NodeId).collect();
        let voter = |id: &NodeId| {
            let seed = seed + u64::try_from(id.0).unwrap();
            RaftConsensus::new(*id, &ids, Recovered::default(), seed).unwrap()
        };
        let voters: Vec<_> = ids.iter().map(voter).collect();
        Self {
            committed: vec![Vec::new(); voters.len()],
            voters,
            unreachable: None,
            stalled: None,
        }
    }

    /// Three voters after a power cut. The last has an entry of term 1 that the others lack.
    fn after_power_cut(seed: u64) -> Self {
        let mut group = Self::new(3, seed);
        for (voter, last) in [1, 1, 2].into_iter().enumerate() {
            group.restart(voter, last, seed);
        }
        group
    }

    /// The second entry of term 1 is committed, and does not reach `lagging`.
    fn commit_without(&mut self, leader: usize, lagging: usize) {
        self.unreachable = Some(lagging);
        let proposal = self.voters[leader].propose(Bytes::new()).unwrap();
        self.run();
        assert_eq!((proposal.term, self.committed[leader].len()), (1, 2));
        self.unreachable = None;
    }

    /// The voter starts with the entries of term 1 up to `last`.
    fn restart(&mut self, voter: usize, last: u64, seed: u64) {
        self.restart_in_term(1, voter, last, seed);
    }

    fn restart_in_term(&mut self, term: u64, voter: usize, last: u64, seed: u64) {
        let entry = |index| Entry {
            term: 1,
            index,
            data: Bytes::new(),
        };
        let recovered = Recovered {
            hard_state: Some(HardState {
                term,
                ..HardState::default()
            }),
            entries: (1..=last).map(entry).collect(),
            ..Recovered::default()
        };
        let ids: Vec<NodeId> = (0..3).map(NodeId).collect();
        let seed = seed + u64::try_from(voter).unwrap();
        self.voters[voter] = RaftConsensus::new(ids[voter], &ids, recovered, seed).unwrap();
    }

    fn run(&mut self) {
        let mut progress = true;
        while progress {
            progress = false;
            for from in 0..self.voters.len() {
                let ready = self.voters[from].ready();
                progress |= !ready.is_empty();
                if let Some(sequence) = ready.sequence.filter(|_| self.stalled != Some(from)) {
                    self.voters[from].persisted(sequence);
                }
                self.committed[from].extend(ready.committed);
                for message in ready.messages {
                    let to = usize::try_from(message.to().0).unwrap();
                    if self.unreachable != Some(to) && self.unreachable != Some(from) {
                        self.voters[to].step(message);
                    }
                }
            }
        }
    }

    fn tick_until_led(&mut self) -> usize {
        for _ in 0..200 {
            for voter in &mut self.voters {
                voter.tick();
            }
            self.run();
            let reachable = |index: &usize| Some(*index) != self.unreachable;
            let leads = |index: &usize| self.voters[*index].leading_term().is_some();
            if let Some(leader) = (0..self.voters.len()).filter(reachable).find(leads) {
                return leader;
            }
        }
        panic!("no leader");
    }
}

#[test]
fn three_voters_elect_replicate_and_fail_over() {
    let mut group = Group::new(3, 5);
    assert!(group.voters.iter().all(Consensus::needs_ticks));
    let first = group.tick_until_led();
    group.voters[first]
        .propose(Bytes::from_static(b"one"))
        .unwrap();
    group.run();
    group.unreachable = Some(first);
    let second = group.tick_until_led();
    assert_ne!(first, second);
    let proposal = group.voters[second]
        .propose(Bytes::from_static(b"two"))
        .unwrap();
    group.run();
    let data: Vec<_> = group.committed[second]
        .iter()
        .map(|entry| &entry.data[..])
        .collect();
    assert_eq!(data, [&b""[..], b"one", b"", b"two"]);
    assert_eq!(
        group.committed[second].last().unwrap().index,
        proposal.index
    );
    group.unreachable = None;
    group.tick_until_led();
    for _ in 0..5 {
        group.tick_until_led();
    }
    assert_eq!(group.committed[first], group.committed[second]);
    assert!(group.voters[first].propose(Bytes::new()).is_err());
}

#[test]
fn a_vote_counts_once_it_is_durable() {
    let mut group = Group::new(3, 5);
    group.unreachable = Some(2);
    group.stalled = Some(1);
    for _ in 0..100 {
        for voter in &mut group.voters {
            voter.tick();
        }
        group.run();
        assert!(
            group
                .voters
                .iter()
                .all(|voter| voter.leading_term().is_none())
        );
    }
    group.unreachable = None;
    assert_ne!(
        group.tick_until_led(),
        1,
        "a voter that can not write can not lead"
    );
}

#[test]
fn the_seed_decides_elections() {
    let leader = |seed| Group::new(3, seed).tick_until_led();
    let leaders: Vec<_> = (0..40).map(|seed| leader(seed * 10)).collect();
    assert_eq!(
        leaders,
        (0..40).map(|seed| leader(seed * 10)).collect::<Vec<_>>()
    );
    assert!((0..3).all(|id| leaders.contains(&id)), "{leaders:?}");
}

#[test]
fn a_voter_that_has_lost_what_it_had_gets_it_again() {
    let mut group = Group::new(3, 5);
    let leader = group.tick_until_led();
    let data = Bytes::from_static(b"one");
    group.voters[leader].propose(data).unwrap();
    group.run();
    let ids: Vec<NodeId> = (0..3).map(NodeId).collect();
    let wiped = (leader + 1) % 3;
    group.voters[wiped] = RaftConsensus::new(ids[wiped], &ids, Recovered::default(), 9).unwrap();
    group.committed[wiped].clear();
    for _ in 0..5 {
        assert_eq!(group.tick_until_led(), leader);
    }
    assert_eq!(group.committed[wiped].len(), 2);
    assert_eq!(group.committed[wiped], group.committed[leader]);
}

#[test]
fn a_majority_that_forgets_the_leader_elects_without_a_tick() {
    let mut group = Group::new(3, 5);
    let leader = group.tick_until_led();
    let others: Vec<usize> = (0..3).filter(|voter| *voter != leader).collect();
    group.unreachable = Some(leader);
    group.voters[others[0]].forget_leader();
    assert!(group.voters[others[0]].campaign());
    group.run();
    assert_eq!(
        group.voters[others[0]].term(),
        1,
        "one voter deposes nobody"
    );
    group.voters[others[1]].forget_leader();
    for voter in &others {
        assert!(group.voters[*voter].campaign());
    }
    group.run();
    assert_eq!(group.voters[others[0]].leading_term(), Some(2));
    assert!(!group.voters[others[1]].campaign());
}

#[test]
fn after_a_power_cut_the_voter_with_the_best_log_leads() {
    for seed in 0..40 {
        let leader = Group::after_power_cut(seed * 10).tick_until_led();
        assert_eq!(leader, 2, "{seed}");
    }
}

#[test]
fn the_voter_with_the_best_log_leads_although_it_has_missed_an_election_without_a_winner() {
    for seed in 0..40 {
        let mut group = Group::after_power_cut(seed * 10);
        for voter in 0..2 {
            group.restart_in_term(2, voter, 1, seed * 10);
        }
        assert_eq!(group.tick_until_led(), 2, "{seed}");
    }
}

#[test]
fn a_leader_whose_disk_came_back_older_does_not_elect_a_voter_that_lagged() {
    for seed in 0..80 {
        let mut group = Group::new(3, seed * 10);
        let leader = group.tick_until_led();
        let (lagging, complete) = ((leader + 1) % 3, (leader + 2) % 3);
        group.commit_without(leader, lagging);
        group.restart(leader, seed % 2, seed);
        assert_eq!(group.tick_until_led(), complete, "{seed}");
    }
}

#[test]
fn a_voter_whose_disk_came_back_older_takes_no_hand_over() {
    let mut group = Group::new(3, 5);
    let leader = group.tick_until_led();
    let (lagging, older) = ((leader + 1) % 3, (leader + 2) % 3);
    group.commit_without(leader, lagging);
    group.restart(older, 1, 5);
    group.voters[leader].hand_over(&[NodeId(i32::try_from(older).unwrap())]);
    group.run();
    assert!(group.voters.iter().all(|voter| voter.term() == 1));
}

#[test]
fn after_a_power_cut_two_voters_elect_without_the_third() {
    let mut group = Group::after_power_cut(5);
    group.unreachable = Some(2);
    assert_ne!(group.tick_until_led(), 2);
}

#[test]
fn voters_do_not_wait_for_ever_for_a_better_log_that_never_campaigns() {
    let mut group = Group::after_power_cut(5);
    let elected = (1..200).find(|_| {
        group.voters[..2].iter_mut().for_each(Consensus::tick);
        group.run();
        group.voters.iter().any(|it| it.leading_term().is_some())
    });
    assert!(matches!(elected, Some(60..100)), "{elected:?}");
}

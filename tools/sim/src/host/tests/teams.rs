//! One team floods all shards with groups and records, beside one that stays below its limits. The test counts for the host.

use std::collections::BTreeSet;

use chronik_model::config::Teams;
use chronik_model::{ErrorCode, PartitionIndex, TopicPartition, killed_by};
use chronik_status::{TeamNote, TeamShare, TeamTally};

use super::groups::asking::{NONE, commit_error, find, send_commit};
use super::groups::options;
use super::harness::client::{Call, Topic, batch, produce_errors};
use super::harness::{Sim, seeds};

const PARTITIONS: i32 = 6;
const MOST_GROUPS: u64 = 20;
const MOST_BYTES: u64 = 8_000;
/// Far more counts than a burst needs.
const MOST_COUNTS: usize = 10_000;

#[test]
fn a_team_that_does_its_worst_ends_near_its_limits_and_another_sees_no_error() {
    for seed in seeds(10) {
        let mut sim = Sim::with(seed, options());
        let mut ads = Client::new(&mut sim, "ads.", "ads.t");
        let mut pay = Client::new(&mut sim, "pay.", "pay.t");
        sim.settle();
        count(&mut sim, [&ads, &pay]);
        for number in 0..120 {
            ads.send(&mut sim, number);
            if number < MOST_GROUPS {
                pay.send(&mut sim, number);
            }
        }
        // The first count is late, and the others come at any moment.
        sim.settle();
        let is_done = |_| {
            count(&mut sim, [&ads, &pay]);
            let steps = sim.rng.below(200);
            sim.run_steps(steps);
            let mut calls = ads.calls.iter().chain(&pay.calls).flatten();
            calls.all(|it| sim.answered(*it))
        };
        assert!((0..MOST_COUNTS).any(is_done), "seed {seed}");

        let refused = BTreeSet::from([NONE, ErrorCode::PolicyViolation.code()]);
        assert_eq!(ads.codes(&mut sim), refused, "seed {seed}");
        assert_eq!(pay.codes(&mut sim), [NONE].into(), "seed {seed}");
        let TeamShare { groups, bytes, .. } = ads.share(&sim);
        for (used, limit) in [(groups, MOST_GROUPS), (bytes, MOST_BYTES)] {
            let near = limit..=limit + limit / 10;
            assert!(near.contains(&used), "seed {seed}: {used} of {limit}");
        }
        sim.check_all_answered();
    }
}

killed_by!(
    BurstOfGroupsUnbounded,
    a_team_that_does_its_worst_ends_near_its_limits_and_another_sees_no_error
);

/// The client of one team.
struct Client {
    prefix: &'static str,
    topic: Topic,
    connections: [usize; 4],
    /// A commit for a new group, and a batch.
    calls: Vec<[Call; 2]>,
}

impl Client {
    fn new(sim: &mut Sim, prefix: &'static str, topic: &'static str) -> Self {
        let connections = [0, 1, 0, 1].map(|it| sim.connect(it));
        find(sim, connections[0]);
        Self {
            prefix,
            topic: sim.create(connections[0], topic, PARTITIONS, &[]),
            connections,
            calls: Vec::new(),
        }
    }

    fn send(&mut self, sim: &mut Sim, number: u64) {
        let [side, index] = [2, 6].map(|it| u8::try_from(sim.rng.below(it)).unwrap());
        let (committer, producer) = self.connections.split_at(2);
        let id = format!("{}job-{number}", self.prefix);
        let commit = send_commit(sim, committer[usize::from(side)], &id, self.topic, 1);
        let part = (index.into(), batch(&[id], sim.now().wall_ms, None));
        let produce = sim.produce(producer[usize::from(side)], self.topic, -1, &[part]);
        self.calls.push([commit, produce.unwrap()]);
    }

    fn codes(&self, sim: &mut Sim) -> BTreeSet<i16> {
        let mut codes = BTreeSet::new();
        for [commit, produce] in &self.calls {
            codes.insert(commit_error(sim, *commit));
            codes.extend(produce_errors(&sim.wait(*produce)));
        }
        codes
    }

    fn share(&self, sim: &Sim) -> TeamShare {
        let mut share = TeamShare::default();
        for shard in sim.shards() {
            share.groups += shard.groups_with_prefix(self.prefix);
            for index in 0..PARTITIONS {
                share.bytes += shard.led_bytes(TopicPartition {
                    topic_id: self.topic.id,
                    partition: PartitionIndex(index),
                });
            }
        }
        share
    }
}

fn count(sim: &mut Sim, clients: [&Client; 2]) {
    let (mut teams, mut note, mut tally) =
        (Teams::default(), TeamNote::default(), TeamTally::default());
    for client in clients {
        let name = client.prefix;
        teams.set(name, "prefix", Some(name));
        teams.set(name, "limits.groups", Some(&MOST_GROUPS.to_string()));
        teams.set(name, "limits.bytes", Some(&MOST_BYTES.to_string()));
        note.shares.insert(name.to_owned(), client.share(sim));
    }
    tally.hear(1, note);
    let shards = sim.shards().len() as u64;
    sim.allow(&tally.allowances(sim.now().mono, &teams, shards, |_| true).0);
}

//! What holds between brokers: one controller in each term, the same metadata at the same offset, and the same batches on
//! all replicas below each high watermark.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::Mono;
use chronik_node::ClusterView;

use super::rule::{Rule, Violation};
use crate::actor::BrokerId;
use crate::history::Place;

/// A batch, as far as replicas have to agree on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Batch {
    /// Its first offset.
    pub base: i64,
    /// The offset behind its last.
    pub next: i64,
    /// The epoch of the leader that appended it.
    pub epoch: i32,
    /// Its checksum, which covers the records.
    pub checksum: u32,
}

/// A replica after a step of its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replica {
    /// The broker that has it.
    pub broker: BrokerId,
    /// Which life of the broker that is.
    pub life: u32,
    /// First offset that there is.
    pub log_start: i64,
    /// Behind the last offset that is as safe as its topic asks for.
    pub stable_end: i64,
    /// Behind the last offset.
    pub log_end: i64,
    /// Counts truncations.
    pub generation: u32,
    /// Behind the last offset that consumers may read; `None` for a follower.
    pub high_watermark: Option<i64>,
    /// Whether a power cut takes nothing below `stable_end`.
    pub is_durable: bool,
}

/// A replica as it was last seen, with its batches.
#[derive(Debug)]
struct Known {
    replica: Replica,
    batches: BTreeMap<i64, Batch>,
    /// Up to here no batch is missing: one on its way to the journal comes to memory behind later ones that go past it.
    whole_until: i64,
    /// Up to here a start has found batches on the disk, some of which may never have been in memory.
    found_until: i64,
}

/// See the module.
#[derive(Debug, Default)]
pub struct ClusterChecker {
    replicas: BTreeMap<Place, BTreeMap<BrokerId, Known>>,
    /// What was below a high watermark once.
    committed: BTreeMap<Place, BTreeMap<i64, Batch>>,
    /// By offset of the metadata log.
    views: BTreeMap<i64, Arc<ClusterView>>,
    controllers: BTreeMap<u64, BrokerId>,
}

impl ClusterChecker {
    /// A broker decides for all in this term.
    ///
    /// # Errors
    /// Another one did in the same term.
    pub fn decides(&mut self, at: Mono, broker: BrokerId, term: u64) -> Result<(), Violation> {
        let known = *self.controllers.entry(term).or_insert(broker);
        if known == broker {
            return Ok(());
        }
        let what = format!("brokers {} and {} decide in term {term}", known.0, broker.0);
        Err(Violation::new(Rule::Controllers, at, what))
    }

    /// A broker has acted on metadata.
    ///
    /// # Errors
    /// Another one knew something else at the same offset.
    pub fn published(
        &mut self,
        at: Mono,
        broker: BrokerId,
        view: &Arc<ClusterView>,
    ) -> Result<(), Violation> {
        let offset = view.image.offset().0;
        let known = self.views.entry(offset).or_insert_with(|| Arc::clone(view));
        if known.image == view.image {
            return Ok(());
        }
        let what = format!(
            "broker {} knows other metadata at offset {offset} than node {} does",
            broker.0, known.node_id.0
        );
        Err(Violation::new(Rule::Metadata, at, what))
    }

    /// Looks at a replica after a step. `followers` are those in sync where it leads, and `newest` its batches in memory,
    /// the newest first.
    ///
    /// # Errors
    /// The high watermark went back, or passed what a replica in sync does not have.
    pub fn look(
        &mut self,
        at: Mono,
        place: Place,
        replica: Replica,
        followers: impl Iterator<Item = BrokerId>,
        newest: impl Iterator<Item = Batch>,
    ) -> Result<(), Violation> {
        let brokers = self.replicas.entry(place).or_default();
        let known = brokers.entry(replica.broker).or_insert_with(|| Known {
            replica: Replica {
                log_end: -1,
                high_watermark: None,
                ..replica
            },
            batches: BTreeMap::new(),
            whole_until: replica.log_start,
            found_until: 0,
        });
        let before = std::mem::replace(&mut known.replica, replica);
        if before == replica {
            return Ok(());
        }
        let same_life = before.life == replica.life;
        if !same_life {
            known.found_until = replica.log_end;
        }
        known.learn(newest);
        // What a truncation leaves may be something else below the same high watermark.
        let is_same_log = same_life && before.generation == replica.generation;
        let before = before.high_watermark.filter(|_| is_same_log);
        let (Some(end), from) = (replica.high_watermark, before.unwrap_or(0)) else {
            return Ok(());
        };
        let result = if end < from {
            Err(format!("its high watermark went back from {from} to {end}"))
        } else if end > from || before.is_none() {
            self.compare(place, (replica, followers), (from, end))
        } else {
            Ok(())
        };
        result.map_err(|what| {
            let (index, topic) = (place.partition, place.topic);
            let leader = replica.broker.0;
            let what = format!("partition {index} of {topic}, led by broker {leader}: {what}");
            Violation::new(Rule::Replicas, at, what)
        })
    }

    /// The high watermark has passed these offsets: all replicas in sync have what the leader has, for good.
    fn compare(
        &mut self,
        place: Place,
        (leader, followers): (Replica, impl Iterator<Item = BrokerId>),
        (from, end): (i64, i64),
    ) -> Result<(), String> {
        let Some(brokers) = self.replicas.get(&place) else {
            return Ok(());
        };
        let Some(own) = brokers.get(&leader.broker) else {
            return Ok(());
        };
        let committed = self.committed.entry(place).or_default();
        let passed = own.batches.range(from.max(leader.log_start)..end);
        let passed: Vec<Batch> = passed.map(|(_, batch)| *batch).collect();
        for batch in &passed {
            // What is flushed now and then may be gone with the power.
            if !leader.is_durable {
                committed.remove(&batch.base);
                continue;
            }
            let known = *committed.entry(batch.base).or_insert(*batch);
            if known != *batch {
                return Err(format!("{batch:?} stands where {known:?} was committed"));
            }
        }
        for follower in followers {
            let Some(known) = brokers.get(&follower) else {
                if passed.is_empty() {
                    continue;
                }
                return Err(format!(
                    "the high watermark is {end}, and broker {} has no replica",
                    follower.0
                ));
            };
            known.has(&passed, end)?;
        }
        Ok(())
    }
}

impl Known {
    /// Takes over what is new or was cut off.
    fn learn(&mut self, newest: impl Iterator<Item = Batch>) {
        let Replica {
            log_start, log_end, ..
        } = self.replica;
        self.batches.split_off(&log_end);
        self.whole_until = self.whole_until.max(log_start).min(log_end);
        let is_known = |batch: &Batch| {
            batch.next <= self.whole_until && self.batches.get(&batch.base) == Some(batch)
        };
        let fresh: Vec<Batch> = newest.take_while(|batch| !is_known(batch)).collect();
        for batch in fresh {
            let replaced = self.batches.range(batch.base..batch.next);
            let replaced: Vec<i64> = replaced.map(|(base, _)| *base).collect();
            for base in replaced {
                self.batches.remove(&base);
            }
            self.batches.insert(batch.base, batch);
        }
        while let Some(next) = self.batches.get(&self.whole_until) {
            self.whole_until = next.next;
        }
    }

    /// Whether the replica has these batches of its leader, which end at `end`.
    fn has(&self, batches: &[Batch], end: i64) -> Result<(), String> {
        let Replica {
            broker,
            log_start,
            stable_end,
            is_durable,
            ..
        } = self.replica;
        if is_durable && stable_end < end && !batches.is_empty() {
            return Err(format!(
                "the high watermark is {end}, and broker {} has synced up to {stable_end}",
                broker.0
            ));
        }
        for batch in batches.iter().filter(|batch| batch.base >= log_start) {
            let found = self.batches.get(&batch.base);
            let is_unseen = found.is_none() && batch.next <= self.found_until;
            if found != Some(batch) && is_durable && !is_unseen {
                return Err(format!(
                    "{batch:?} is below the high watermark {end}, and broker {} has {found:?}",
                    broker.0
                ));
            }
        }
        Ok(())
    }
}

//! The checkers at their place in the world: they hear the history and look into the brokers.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use chronik_model::batch::BatchView;
use chronik_model::{LogId, Mono};
use chronik_node::ClusterView;
use chronik_storage::LogStore;
use chronik_storage::log::{Mode, PartitionLog};

use super::{
    Batch, Checker, ClusterChecker, Replica, ReplicaChecker, ReplicaState, Rule, Violation,
};
use crate::actor::BrokerId;
use crate::history::{Entry, Event, Happening, Place};
use crate::story::Chronicle;
use crate::world::{ShardStep, Watch};

/// Every so many steps of shards one is looked into.
const LOOKS_EVERY: u64 = 16;
/// Every so many looks take in the whole store.
const STORE_EVERY: u64 = 16;

/// See the module.
#[derive(Debug, Default)]
pub struct Judge {
    checker: Checker,
    replicas: ReplicaChecker,
    /// Of a cluster; a broker that is alone has nobody to agree with.
    cluster: Option<ClusterChecker>,
    steps: u64,
    chronicle: Option<Rc<RefCell<Chronicle>>>,
}

impl Judge {
    /// The same for so many brokers.
    #[must_use]
    pub fn of_brokers(self, brokers: u16) -> Self {
        if brokers == 1 {
            return self;
        }
        Self {
            checker: self.checker.of_replicated(),
            cluster: Some(ClusterChecker::default()),
            ..self
        }
    }

    /// One that also has the history told.
    #[must_use]
    pub fn telling(chronicle: Rc<RefCell<Chronicle>>) -> Self {
        Self {
            chronicle: Some(chronicle),
            ..Self::default()
        }
    }

    fn look(&mut self, step: &ShardStep<'_>) -> Result<(), Violation> {
        let store = step.machine.store();
        for slot in store.slots() {
            let seen = store.log(slot).zip(step.machine.high_watermark(slot));
            let Some((log, high_watermark)) = seen.filter(|(log, _)| log.failed.is_none()) else {
                continue;
            };
            let place = place(log);
            let state = ReplicaState {
                log_start: log.log_start.0,
                high_watermark: high_watermark.0,
                stable_end: log.stable_end().0,
                log_end: log.log_end.0,
            };
            self.replicas.look(step.now, place, state)?;
            if log.mode == Mode::Unjournaled && log.switch.is_none() {
                self.checker.synced(place, log.synced_end.0);
            }
        }
        Ok(())
    }
}

impl Watch for Judge {
    fn after_shard_step(&mut self, step: &ShardStep<'_>) -> Result<(), Violation> {
        self.steps += 1;
        if let Some(cluster) = &mut self.cluster {
            look_at_replicas(cluster, step)?;
        }
        if !self.steps.is_multiple_of(LOOKS_EVERY) {
            return Ok(());
        }
        if self.steps.is_multiple_of(LOOKS_EVERY * STORE_EVERY) {
            check_store(step)?;
        }
        self.look(step)
    }

    fn published(
        &mut self,
        at: Mono,
        broker: BrokerId,
        view: &Arc<ClusterView>,
    ) -> Result<(), Violation> {
        let cluster = self.cluster.as_mut();
        cluster.map_or(Ok(()), |cluster| cluster.published(at, broker, view))
    }

    fn decides(&mut self, at: Mono, broker: BrokerId, term: u64) -> Result<(), Violation> {
        let cluster = self.cluster.as_mut();
        cluster.map_or(Ok(()), |cluster| cluster.decides(at, broker, term))
    }

    fn fact(&mut self, entry: &Entry) -> Result<(), Violation> {
        if let Event::World(Happening::Died { .. } | Happening::Wiped) = entry.what {
            self.replicas.died();
        }
        if let Some(chronicle) = &self.chronicle {
            chronicle.borrow_mut().take(entry);
        }
        self.checker.take(entry)
    }

    fn finish(&mut self) -> Result<(), Violation> {
        self.checker.finish()
    }
}

fn check_store(step: &ShardStep<'_>) -> Result<(), Violation> {
    let store: &LogStore = step.machine.store();
    store.invariants().map_err(|broken| {
        let what = format!("shard {} of broker {}: {broken}", step.shard, step.broker.0);
        Violation::new(Rule::Replica, step.now, what)
    })
}

fn look_at_replicas(cluster: &mut ClusterChecker, step: &ShardStep<'_>) -> Result<(), Violation> {
    let store = step.machine.store();
    let logs = store
        .slots()
        .filter_map(|slot| Some((slot, store.log(slot)?)));
    let logs = logs.filter(|(_, log)| log.log_id != LogId::METADATA && log.failed.is_none());
    for (slot, log) in logs {
        let replica = Replica {
            broker: step.broker,
            life: step.life,
            log_start: log.log_start.0,
            stable_end: log.stable_end().0,
            log_end: log.log_end.0,
            generation: log.generation,
            high_watermark: step.machine.high_watermark(slot).map(|end| end.0),
            is_durable: log.config.flush_messages <= 1 && log.mode == Mode::Journaled,
        };
        let followers = step.machine.followers(slot);
        let followers = followers.filter_map(|node| BrokerId::of_node(node.0));
        let in_memory = log.tail.iter().chain(&log.held);
        let newest = in_memory.rev().flat_map(|run| {
            let batches: Vec<_> = run.batches().map(|(_, batch)| told(&batch)).collect();
            batches.into_iter().rev()
        });
        cluster.look(step.now, place(log), replica, followers, newest)?;
    }
    Ok(())
}

fn told(batch: &BatchView<'_>) -> Batch {
    let header = batch.header();
    Batch {
        base: header.base_offset().0,
        next: header.next_offset().0,
        epoch: header.leader_epoch().0,
        checksum: header.crc(),
    }
}

fn place(log: &PartitionLog) -> Place {
    Place {
        topic: log.partition.topic_id,
        partition: log.partition.partition.0,
    }
}

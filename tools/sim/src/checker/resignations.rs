//! A leader that has been out of touch with all other brokers for a session timeout writes nothing more behind the back
//! of its successor (rule L2). Before the first fault nobody resigns.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::Mono;

use super::partition::Replica;
use super::rule::{Rule, Violation};
use crate::actor::BrokerId;
use crate::history::Place;
use crate::world::ShardStep;

/// `broker.session.timeout.ms`.
const SESSION_MS: i64 = 3_000;

/// Checks that a leader which is out of touch stops writing.
#[derive(Debug, Default)]
pub(super) struct Resignations {
    /// Since and until when each broker was last cut off from all others, or paused.
    absences: BTreeMap<BrokerId, (Mono, Mono)>,
    /// From which time on a broker must not write in the epochs before this one.
    deposed: BTreeMap<(BrokerId, Place), (Mono, i32)>,
    /// The shards that have resigned for some partition.
    resigned: BTreeSet<(BrokerId, u16)>,
}

impl Resignations {
    pub(super) fn out_of_touch(&mut self, at: Mono, broker: BrokerId, until: Mono) {
        let known = self.absences.get(&broker).filter(|(_, until)| at <= *until);
        let from = known.map_or(at, |(from, _)| *from);
        self.absences.insert(broker, (from, until));
        if until < from.plus_ms(SESSION_MS) {
            // One pause may end another early.
            self.deposed.retain(|(other, _), _| *other != broker);
        }
    }

    /// All faults end early.
    pub(super) fn healed(&mut self, at: Mono) {
        self.absences.clear();
        self.deposed.retain(|_, (from, _)| *from <= at);
    }

    /// Returns whether the shard has just resigned.
    pub(super) fn stepped(
        &mut self,
        step: &ShardStep<'_>,
        has_seen_fault: bool,
    ) -> Result<bool, Violation> {
        let Some(partition) = step.machine.heirs().keys().next() else {
            self.resigned.remove(&(step.broker, step.shard));
            return Ok(false);
        };
        if has_seen_fault {
            return Ok(self.resigned.insert((step.broker, step.shard)));
        }
        let place = Place::from(*partition);
        let what = format!("broker {} resigns for {place}", step.broker.0);
        Err(Violation::new(Rule::NeedlessElection, step.now, what))
    }

    /// A step has changed a replica.
    pub(super) fn changed(
        &mut self,
        (at, broker): (Mono, BrokerId),
        place: Place,
        (before, now): (Option<Replica>, Option<Replica>),
    ) -> Result<(), Violation> {
        let Some((now, (epoch, _))) = now.and_then(|now| Some((now, now.leads?))) else {
            return Ok(());
        };
        let Some(before) = before.filter(|it| it.leads.is_some_and(|(led, _)| led == epoch)) else {
            for (other, (from, until)) in &self.absences {
                let from = from.plus_ms(SESSION_MS);
                if *other != broker && at.max(from) <= *until {
                    self.deposed.insert((*other, place), (from, epoch));
                }
            }
            return Ok(());
        };
        match self.deposed.get(&(broker, place)) {
            Some((from, next)) if *from <= at && epoch < *next && before.log_end < now.log_end => {
                let what = format!(
                    "broker {} appends to {place} in epoch {epoch}, although epoch {next} began while it was out of touch",
                    broker.0
                );
                Err(Violation::new(Rule::Resignation, at, what))
            }
            Some(_) | None => Ok(()),
        }
    }
}

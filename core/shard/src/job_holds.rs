//! What retention and compaction leave to share groups with a delay or a back-off: each job, until it has been due for the whole
//! retention.
//!
//! The metadata names those groups, and the state coordinators know how far each has come in a partition. So this
//! needs no member, and no share-partition in memory. They are asked when there is something to delete, and all stays until
//! they have answered.
//!
//! A job is not due in a back-off, nor was it before its wait was shortened. Only the history of settings knows that wait.
//!
//! A dead letter may lack a copy of its job, which a redrive then reads from the log. No state says which jobs those are. So
//! for a group with dead letters, `retention.ms` counts from the due time of its finished jobs too.

use std::collections::{BTreeMap, BTreeSet};

use chronik_controller::ConfigResource;
use chronik_messages::{ClusterView, SHARE_STATE_TOPIC};
use chronik_model::config::ShareConfig;
use chronik_model::{Mono, Offset, mutant};
use chronik_share::partition::all_backoffs_ms;
use chronik_share::state::{ShareKey, StateOp, StateResponse, StoredState};
use chronik_storage::LogSlot;
use chronik_tier::round::JobHold;

use crate::replicas::Replicas;
use crate::state_calls::{StateAnswer, StateCaller, StateCalls};

/// An answer counts for so long, and is renewed by a use in the second half of that time.
const ANSWER_COUNTS_MS: i64 = 10_000;

/// What the state coordinators have told one shard.
#[derive(Debug, Default)]
pub(crate) struct JobHolds {
    answers: BTreeMap<ShareKey, (Mono, Need)>,
    open: BTreeMap<ShareKey, Question>,
    unsent: BTreeSet<ShareKey>,
    send_at: Option<Mono>,
    forget_at: Mono,
}

/// What one group needs of one partition.
#[derive(Debug, Clone, Copy)]
enum Need {
    /// It has finished all below this offset.
    From(Offset),
    /// It did not read the partition when that ended here. It may have begun since.
    NoneBelow(Offset),
}

#[derive(Debug)]
struct Question {
    /// What was committed before it was asked.
    end: Offset,
    /// Whether anything stays for lack of the answer.
    is_awaited: bool,
}

impl JobHolds {
    /// When [`Self::send`] is wanted.
    pub(crate) const fn deadline(&self) -> Option<Mono> {
        self.send_at
    }

    /// Where retention and compaction end on the disk, if jobs may wait there.
    pub(crate) fn end(
        &mut self,
        now: (Mono, i64),
        replicas: &Replicas,
        slot: LogSlot,
    ) -> Option<Offset> {
        let (log, (hold, unknown_from)) = (replicas.held_log(slot), self.of(now, replicas, slot));
        let ends = log.segments.iter().skip(1).map(|it| it.base_offset);
        let mut segments = log.segments.iter().zip(ends.chain([log.log_end]));
        let first = segments.find(|(it, end)| {
            let both = hold.zip(it.newest_ms(now.1));
            both.is_some_and(|(hold, newest_ms)| hold.covers(*end, newest_ms))
        });
        let first = first.map(|(it, _)| it.base_offset);
        first.into_iter().chain(unknown_from).min()
    }

    /// What all groups together need of a log, and where the records begin that are newer than the answers about the
    /// other groups. It asks for what it does not know.
    pub(crate) fn of(
        &mut self,
        (now, wall_ms): (Mono, i64),
        replicas: &Replicas,
        slot: LogSlot,
    ) -> (Option<JobHold>, Option<Offset>) {
        let (partition, end) = (
            replicas.held_log(slot).partition,
            replicas.committed_end(slot),
        );
        let view = replicas.try_view().filter(|view| {
            let topic = view.image.topic(partition.topic_id);
            topic.is_some_and(|it| !it.name.is_internal())
                && view.image.topic_by_name(SHARE_STATE_TOPIC).is_some()
        });
        let Some(view) = view.filter(|_| !mutant!(RetentionIgnoresDelay)) else {
            return (None, None);
        };
        let config = view.topic_config(partition.topic_id);
        let retention_ms = config.retention_ms.filter(|_| config.cleanup_delete);
        let due_since_ms = retention_ms.map_or(i64::MIN, |it| wall_ms.saturating_sub(it));
        let (mut hold, mut unknown_from) = (None::<JobHold>, None::<Offset>);
        let former = former_waits(view, retention_ms.map_or(i64::MAX, |_| due_since_ms));
        let groups = view.image.groups_with_configs();
        let waiting = groups.filter(|(_, own)| own.keys().any(|it| is_of_waits(it)));
        let present = waiting.map(|(name, _)| (name.as_str(), view.share_config(name)));
        let present = present.filter_map(|(name, it)| Some((name, longest_wait_ms(&it)?)));
        // A limit of size, and compaction, must not wait for finished jobs.
        let goes_by_age =
            retention_ms.is_some() && config.retention_bytes.is_none() && !config.cleanup_compact;
        for (name, waits_ms) in present.chain(former) {
            let group = name.into();
            let mut need = self.need(now, ShareKey { group, partition }, end);
            if let Need::From(from) = &mut need
                && goes_by_age
                && view.share_config(name).dead_letters.is_some()
            {
                *from = Offset::ZERO;
            }
            match need {
                Need::From(from) if from < end => {
                    let since_ms = due_since_ms.saturating_sub(waits_ms);
                    let own = JobHold { from, since_ms };
                    hold = Some(hold.map_or(own, |it| it.join(own)));
                }
                Need::NoneBelow(from) if from < end => {
                    unknown_from = Some(unknown_from.map_or(from, |it| it.min(from)));
                }
                Need::From(_) | Need::NoneBelow(_) => {}
            }
        }
        (hold, unknown_from)
    }

    /// Asks the state coordinators.
    pub(crate) fn send(&mut self, now: Mono, calls: &mut StateCalls) {
        if self.send_at.take().is_none() {
            return;
        }
        for key in std::mem::take(&mut self.unsent) {
            calls.call(StateCaller::Retention, key, StateOp::Summary, 0);
        }
        if self.forget_at <= now {
            self.forget_at = now.plus_ms(ANSWER_COUNTS_MS);
            (self.answers).retain(|_, (at, _)| now < at.plus_ms(ANSWER_COUNTS_MS));
        }
    }

    /// Returns whether anything has stayed for lack of this answer.
    pub(crate) fn answered(&mut self, now: Mono, answer: StateAnswer) -> bool {
        let question = self.open.remove(&answer.key);
        let (Some(question), Ok(StateResponse::State(state))) = (question, answer.result) else {
            return false;
        };
        let need = needed_from(&state).map_or(Need::NoneBelow(question.end), Need::From);
        self.answers.insert(answer.key, (now, need));
        question.is_awaited
    }

    fn need(&mut self, now: Mono, key: ShareKey, end: Offset) -> Need {
        let known = self.answers.get(&key).copied();
        let known = known.filter(|(at, _)| now < at.plus_ms(ANSWER_COUNTS_MS));
        if known.is_none_or(|(at, _)| at.plus_ms(ANSWER_COUNTS_MS / 2) <= now) {
            let question = self.open.entry(key).or_insert_with_key(|key| {
                self.unsent.insert(key.clone());
                self.send_at = Some(now);
                let is_awaited = false;
                Question { end, is_awaited }
            });
            question.is_awaited |= known.is_none();
        }
        known.map_or(Need::From(Offset::ZERO), |(_, need)| need)
    }
}

/// The longest that a job is not due after its timestamp, in ms. `None` with neither a delay nor a back-off.
fn longest_wait_ms(config: &ShareConfig) -> Option<i64> {
    let delay_ms = (config.delay_ms).or_else(|| (config.backoff_ms > 0).then_some(0))?;
    Some(delay_ms.saturating_add(all_backoffs_ms(config)))
}

fn is_of_waits(key: &str) -> bool {
    key == "chronik.share.delay.ms" || key.starts_with("chronik.share.redelivery.backoff.")
}

/// The same by the settings that groups have had before, if a job may have waited by those from this time on.
fn former_waits(view: &ClusterView, since_ms: i64) -> impl Iterator<Item = (&str, i64)> {
    let mut then = BTreeMap::new();
    let newest_first = view.image.config_history().keys().rev();
    newest_first.filter_map(move |it| {
        let ConfigResource::Group(group) = &it.resource else {
            return None;
        };
        let (old, _) = (it.values.as_ref()).filter(|_| is_of_waits(&it.key))?;
        let present = || view.image.group_configs(group).cloned().unwrap_or_default();
        let own = then.entry(group).or_insert_with(present);
        own.remove(&it.key);
        own.insert(it.key.clone(), old.clone()?);
        let config = ShareConfig::resolve(own, &view.layers());
        // A back-off that has begun keeps its end.
        let until_ms = it.at_ms.saturating_add(all_backoffs_ms(&config));
        let waits_ms = longest_wait_ms(&config).filter(|_| since_ms <= until_ms)?;
        Some((group.as_str(), waits_ms))
    })
}

/// A group that has a state and no start offset yet may begin anywhere.
fn needed_from(state: &StoredState) -> Option<Offset> {
    let exists = state.state_epoch != StoredState::absent().state_epoch;
    let start = (state.start_offset).or_else(|| exists.then_some(Offset::ZERO))?;
    let given_up = state.supplement.extension.given_up.spans().first();
    Some(given_up.map_or(start, |it| it.start.min(start)))
}

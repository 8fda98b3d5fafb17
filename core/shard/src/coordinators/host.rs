//! The life of a coordinator, and its steps.

use chronik_coordinator::{Appends, Outcome, Topics};
use chronik_messages::{Asker, ClusterView, PartitionAnswer, Permissions, ViewTopics};
use chronik_model::rng::Rng;
use chronik_model::{ErrorCode, Mono, Now, Offset, TopicPartition, mutant};
use chronik_storage::LogSlot;
use chronik_storage::store::StoreError;

use super::written::Written;
use super::{Asked, Coordinators, Hosted, Kind, State};
use crate::parked::{Parked, ParkedAnswer};
use crate::{Shard, ShardOutputs};

/// After this time a partition is asked again whether it takes appends.
const RETRY_MS: i64 = 100;

impl Shard {
    /// This broker begins a leader epoch. The coordinator is loaded anew: another leader may have written meanwhile.
    pub(crate) fn lead_coordinator<C: Kind>(
        &mut self,
        slot: LogSlot,
        view: &ClusterView,
        out: &mut ShardOutputs,
    ) {
        let partition = self.led(slot);
        let topic = view.image.topic(partition.partition.topic_id);
        assert!(
            topic.is_some_and(|topic| topic.name.as_str() == C::TOPIC),
            "a coordinator on another topic"
        );
        let hosted = C::home(self).hosted.get(&slot);
        assert!(
            hosted.is_none(),
            "the coordinator of the last epoch has not resigned"
        );
        self.start_coordinator::<C>(slot, view, out);
    }

    /// This broker does not lead the partition any more.
    pub(crate) fn resign_coordinator<C: Kind>(&mut self, slot: LogSlot, out: &mut ShardOutputs) {
        let home = C::home(self);
        if home.hosted.remove(&slot).is_some() {
            home.refuse_waiting(Some(slot), ErrorCode::NotCoordinator, out);
            C::dropped(self, slot);
        }
    }

    /// Nothing becomes durable any more: what the coordinators decided last may be lost, so that
    /// none of them may answer.
    pub(crate) fn fail_coordinators<C: Kind>(&mut self, out: &mut ShardOutputs) {
        let home = C::home(self);
        for hosted in home.hosted.values_mut() {
            (hosted.state, hosted.resume_at) = (State::Failed, None);
        }
        home.refuse_waiting(None, ErrorCode::CoordinatorNotAvailable, out);
        for slot in home.slots_where(|_| true) {
            C::dropped(self, slot);
        }
    }

    /// Puts a coordinator without state in the place of the one that is there, if there is one.
    fn start_coordinator<C: Kind>(
        &mut self,
        slot: LogSlot,
        view: &ClusterView,
        out: &mut ShardOutputs,
    ) {
        let (log, partition) = (self.held_log(slot), self.led(slot));
        let (start, end) = (log.log_start, log.log_end);
        assert!(
            partition.replica.high_watermark() <= end,
            "a load would miss records that were acknowledged"
        );
        let leader_epoch = partition.replica.leader_epoch();
        let index = u64::from(partition.partition.partition.0.unsigned_abs());
        let seed = self.config.seed.wrapping_add(index);
        C::dropped(self, slot);
        let home = C::home(self);
        home.refuse_waiting(Some(slot), ErrorCode::CoordinatorNotAvailable, out);
        // A successor must not give ids that its predecessor gave.
        let mut seed = Rng::new(seed.wrapping_add(home.started << u32::BITS));
        home.started += 1;
        let hosted = Hosted {
            machine: C::start(view, seed.next_u64()),
            state: State::Loading {
                next: start,
                end: end - i64::from(mutant!(GroupLoadStopsShort)),
            },
            leader_epoch,
            reading: None,
            resume_at: None,
            // Parked replies outlive a reload.
            expire_at: home.hosted.get(&slot).and_then(|old| old.expire_at),
            written: Written::new(end),
        };
        home.hosted.insert(slot, hosted);
    }

    /// Takes a request to the coordinator of a partition.
    pub(crate) fn ask_coordinator<C: Kind>(
        &mut self,
        now: Now,
        (asker, permissions): (Asker, &Permissions),
        partition: TopicPartition,
        request: C::Request,
        out: &mut ShardOutputs,
    ) {
        match self.coordinator_for::<C>(partition, &request) {
            Ok(slot) => {
                let subject = C::subject(&request);
                let waiter = C::home(self).wait(Asked {
                    slot,
                    asker,
                    subject,
                });
                let handle = |machine: &mut C, topics: &dyn Topics, outcome: &mut _| {
                    machine.handle(now, topics, waiter, request, outcome);
                };
                self.step_coordinator::<C>(now, (slot, permissions), handle, out);
            }
            Err(error) => out.answer(asker, PartitionAnswer::Failed(error)),
        }
    }

    /// The coordinator that can take the request now.
    fn coordinator_for<C: Kind>(
        &mut self,
        partition: TopicPartition,
        request: &C::Request,
    ) -> Result<LogSlot, ErrorCode> {
        let slot = *(self.slots.get(&partition)).ok_or(ErrorCode::NotCoordinator)?;
        let hosted = C::home(self).hosted.get(&slot);
        let state = hosted.ok_or(ErrorCode::NotCoordinator)?.state;
        match state {
            State::Loading { .. } if !mutant!(AnswersBeforeLoaded) => {
                Err(ErrorCode::CoordinatorLoadInProgress)
            }
            // Other partitions are there, and who asks for all that there is passes over this one.
            State::Failed if C::subject(request).is_none() && self.store.offline().is_none() => {
                Err(ErrorCode::NotCoordinator)
            }
            State::Ready | State::Loading { .. } if self.takes(slot, C::appends(request)) => {
                Ok(slot)
            }
            State::Ready | State::Loading { .. } | State::Failed => {
                Err(ErrorCode::CoordinatorNotAvailable)
            }
        }
    }

    /// Whether a partition would take what a coordinator appends.
    fn takes(&self, slot: LogSlot, appends: Appends) -> bool {
        match self.store.check_writable(slot) {
            // Heartbeats go on below min ISR. Otherwise every session would have expired when the followers are back.
            Ok(()) => appends != Appends::Records || self.led(slot).replica.has_min_isr(),
            Err(StoreError::Full) => appends != Appends::Records,
            Err(StoreError::Offline(_) | StoreError::LogFailed(_)) => appends == Appends::Nothing,
        }
    }

    /// Does what is due in any coordinator.
    pub(crate) fn tick_coordinators<C: Kind>(&mut self, now: Now, out: &mut ShardOutputs) {
        let has_expired = |hosted: &Hosted<C>| hosted.expire_at.is_some_and(|at| at <= now.mono);
        for slot in C::home(self).slots_where(has_expired) {
            let partition = self.led_mut(slot);
            let next = partition.parked.expire(now.mono, out);
            C::home(self).get_mut(slot).expire_at = next;
        }
        let is_due = |hosted: &Hosted<C>| hosted.deadline().is_some_and(|at| at <= now.mono);
        for slot in C::home(self).slots_where(is_due) {
            let hosted = C::home(self).get_mut(slot);
            hosted.resume_at = None;
            match hosted.state {
                State::Loading { .. } => self.load_on::<C>(now, slot, out),
                State::Ready => self.run_timers::<C>(now, slot, out),
                State::Failed => {
                    let view = self.view.clone().expect("coordinators come with a view");
                    self.start_coordinator::<C>(slot, &view, out);
                    self.load_on::<C>(now, slot, out);
                }
            }
        }
    }

    /// Does what is due in one coordinator, or puts it off while nothing could be appended.
    pub(super) fn run_timers<C: Kind>(&mut self, now: Now, slot: LogSlot, out: &mut ShardOutputs) {
        if !self.takes(slot, Appends::Records) {
            let retry = now.mono.plus_ms(RETRY_MS);
            C::home(self).get_mut(slot).resume_at = Some(retry);
            return C::put_off(self, slot, out);
        }
        let tick = |machine: &mut C, topics: &dyn Topics, outcome: &mut _| {
            machine.tick(now, topics, outcome);
        };
        self.step_coordinator::<C>(now, (slot, &Permissions::default()), tick, out);
        // No request follows whose turn could end: records that go past the journal would wait for one.
        self.store.end_run();
        self.store.end_turn();
    }

    fn step_coordinator<C: Kind>(
        &mut self,
        now: Now,
        (slot, permissions): (LogSlot, &Permissions),
        step: impl FnOnce(&mut C, &dyn Topics, &mut Outcome<C::Response>),
        out: &mut ShardOutputs,
    ) {
        let view = self.view.clone().expect("coordinators come with a view");
        // State expires by the clock that records expire by, and is stamped by the real one.
        let (expiry_ms, leap) = self.maintenance.clock.read(now);
        out.warnings.extend(leap);
        let mut outcome = Outcome::default();
        let hosted = C::home(self).get_mut(slot);
        assert!(
            hosted.state == State::Ready || mutant!(AnswersBeforeLoaded),
            "only a loaded coordinator decides"
        );
        hosted.machine.expire_by(expiry_ms);
        let place = (slot, hosted.leader_epoch);
        C::step(self, slot, |machine| {
            step(machine, &ViewTopics(&view, permissions), &mut outcome);
        });
        assert_eq!(
            outcome.records.is_empty(),
            outcome.subjects.is_empty(),
            "replies wait for records by their subjects"
        );
        let most = C::max_batch_bytes(&view);
        match self.append_records((now, most), place, &outcome) {
            Ok(()) => {
                self.park_replies::<C>(now.mono.plus_ms(C::timeout_ms(&view)), slot, outcome, out);
                C::stepped(self, slot, out);
            }
            Err(reason) => {
                // It goes on from what is not written.
                out.warnings.push(format!(
                    "{} took no records, so that a coordinator is loaded again: {reason}",
                    C::TOPIC
                ));
                self.start_coordinator::<C>(slot, &view, out);
                C::home(self).get_mut(slot).resume_at = Some(now.mono.plus_ms(RETRY_MS));
            }
        }
    }

    /// Sends replies, or keeps them until what they tell of is safe.
    fn park_replies<C: Kind>(
        &mut self,
        deadline: Mono,
        slot: LogSlot,
        outcome: Outcome<C::Response>,
        out: &mut ShardOutputs,
    ) {
        let (log, partition) = (self.held_log(slot), self.led(slot));
        let (log_end, high_watermark) = (log.log_end, partition.replica.high_watermark());
        // As with Produce, the wait for the own disk has no timeout.
        let deadline = partition.replica.has_followers().then_some(deadline);
        let has_min_isr = partition.replica.has_min_isr();
        let Coordinators {
            hosted, waiters, ..
        } = C::home(self);
        let hosted = hosted.get_mut(&slot).expect("it was asked just now");
        hosted.written.forget_before(high_watermark);
        hosted.written.add(outcome.subjects, log_end);
        let mut parked = Vec::new();
        for (waiter, response) in outcome.replies {
            let asked = waiters.remove(&waiter);
            let asked = asked.expect("a request is answered once");
            assert_eq!(asked.slot, slot, "the request went to another coordinator");
            let Asked { asker, subject, .. } = asked;
            let subject = subject.as_deref();
            let mut until = subject.map_or(log_end, |subject| hosted.written.end_of(subject));
            assert!(
                until <= log_end,
                "a reply would wait for records that nobody wrote"
            );
            if mutant!(CommitAnsweredEarly) {
                until = Offset::ZERO;
            }
            let response: PartitionAnswer = response.into();
            if until <= high_watermark && !mutant!(GroupReplyForgotten) {
                out.answer(asker, response);
            } else if !has_min_isr {
                // The high watermark stands still.
                out.answer(
                    asker,
                    PartitionAnswer::Failed(ErrorCode::NotEnoughReplicasAfterAppend),
                );
            } else {
                // `offsets.commit.timeout.ms` may have become shorter.
                hosted.expire_at = hosted.expire_at.into_iter().chain(deadline).min();
                parked.push(Parked::Answer(ParkedAnswer {
                    asker,
                    answer: response,
                    until,
                    deadline,
                }));
            }
        }
        let partition = self.led_mut(slot);
        for reply in parked {
            partition.parked.park(reply);
        }
    }
}

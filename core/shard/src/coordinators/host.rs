//! The life of a coordinator, and its steps.

use std::sync::Arc;

use chronik_coordinator::{Appends, Outcome, Topics};
use chronik_messages::{PartitionAnswer, Permissions, ViewTopics};
use chronik_model::rng::Rng;
use chronik_model::usage::{Full, StateKind};
use chronik_model::{ErrorCode, Mono, Now, Offset, TopicPartition, mutant};
use chronik_storage::LogSlot;
use chronik_storage::store::StoreError;

use super::append::append_records;
use super::unreadable::Unreadable;
use super::written::Written;
use super::{Asked, Context, CoordinatorRequest, Host, Hosted, Kind, State};
use crate::parked::{Parked, ParkedAnswer};
use crate::replicas::Replicas;

/// After this time a partition is asked again whether it takes appends.
const RETRY_MS: i64 = 100;

impl<C: Kind> Host<C> {
    /// This broker begins a leader epoch. The coordinator is loaded anew: another leader may have written meanwhile.
    pub(super) fn lead(&mut self, slot: LogSlot, cx: &mut Context<'_>) {
        let topic_id = cx.replicas.led(slot).partition.topic_id;
        let topic = cx.replicas.view().image.topic(topic_id);
        if topic.expect("a replica goes with its topic").name.as_str() != C::TOPIC {
            return;
        }
        let hosted = self.hosted.get(&slot);
        assert!(
            hosted.is_none(),
            "the coordinator of the last epoch has not resigned"
        );
        self.start(slot, cx);
    }

    pub(super) fn resign(&mut self, slot: LogSlot, cx: &mut Context<'_>) {
        if self.hosted.remove(&slot).is_some() {
            self.refuse_waiting(Some(slot), ErrorCode::NotCoordinator, cx.out);
            C::dropped(self, slot, cx);
        }
    }

    pub(super) fn fail(&mut self, cx: &mut Context<'_>) {
        for hosted in self.hosted.values_mut() {
            (hosted.state, hosted.resume_at) = (State::Failed, None);
        }
        self.refuse_waiting(None, ErrorCode::CoordinatorNotAvailable, cx.out);
        for slot in self.slots_where(|_| true) {
            C::dropped(self, slot, cx);
        }
    }

    /// Puts a coordinator without state in the place of the one that is there, if there is one.
    pub(super) fn start(&mut self, slot: LogSlot, cx: &mut Context<'_>) {
        let (log, partition) = (cx.replicas.held_log(slot), cx.replicas.led(slot));
        let (start, end) = (log.log_start, log.log_end);
        assert!(
            partition.replica.high_watermark() <= end,
            "a load would miss records that were acknowledged"
        );
        let leader_epoch = partition.replica.leader_epoch();
        let index = u64::from(partition.partition.partition.0.unsigned_abs());
        let seed = cx.config.seed.wrapping_add(index);
        C::dropped(self, slot, cx);
        self.refuse_waiting(Some(slot), ErrorCode::CoordinatorNotAvailable, cx.out);
        // A successor must not give ids that its predecessor gave.
        let mut seed = Rng::new(seed.wrapping_add(self.started << u32::BITS));
        self.started += 1;
        let hosted = Hosted {
            machine: C::start(cx.replicas.view(), seed.next_u64()),
            state: State::Loading {
                next: start,
                end: end - i64::from(mutant!(GroupLoadStopsShort)),
            },
            leader_epoch,
            reading: None,
            resume_at: None,
            // Parked replies outlive a reload.
            expire_at: self.hosted.get(&slot).and_then(|old| old.expire_at),
            written: Written::new(end),
            unreadable: Unreadable::default(),
        };
        self.hosted.insert(slot, hosted);
    }

    /// Takes a request to the coordinator of a partition.
    pub(super) fn ask(
        &mut self,
        now: Now,
        asked: CoordinatorRequest<C::Request>,
        cx: &mut Context<'_>,
    ) {
        let (asker, request) = (asked.asker, *asked.request);
        let slot = cx.replicas.led_slot(asked.partition);
        let replica = slot.map(|slot| &cx.replicas.led(slot).replica);
        let barrier = C::barrier(&request).filter(|_| replica.is_some_and(|it| it.has_followers()));
        let appends = match barrier {
            // A full disk must not keep consumers from starting. Below min ISR the barrier would never be committed.
            Some(_) if replica.is_some_and(|it| it.has_min_isr()) => Appends::Little,
            Some(_) => Appends::Records,
            None => C::appends(&request),
        };
        let user = asked.permissions.user();
        match self.coordinator_for(cx.replicas, asked.partition, &request, user, appends) {
            Ok(slot) => {
                let founded = self.founded_by(slot, &request, cx.replicas);
                let allowance = founded
                    .as_ref()
                    .and_then(|it| cx.replicas.allowances.of(it).copied());
                if allowance.is_some_and(|it| it.groups == 0) {
                    let refusal = PartitionAnswer::Failed(ErrorCode::PolicyViolation);
                    return cx.out.answer(asker, refusal);
                }
                let added_bytes = self.get_mut(slot).machine.added_bytes(&request);
                // A team's part can be used up while the transaction of a commit is verified.
                if allowance.is_some_and(|it| it.burst_groups == 0)
                    || !cx.replicas.growth.take(added_bytes)
                {
                    // Clients repeat the request, and the next count decides it.
                    let error = ErrorCode::CoordinatorLoadInProgress;
                    return cx.out.answer(asker, PartitionAnswer::Failed(error));
                }
                self.charge(
                    slot,
                    &request,
                    user,
                    added_bytes * usize::from(cx.config.count),
                );
                // A reply without a subject waits for the whole log. The subject's other replies do not wait for a barrier.
                let subject = C::subject(&request).filter(|_| barrier.is_none());
                let waiter = self.wait(Asked {
                    slot,
                    asker,
                    subject,
                });
                let handle = |machine: &mut C, topics: &dyn Topics, outcome: &mut Outcome<_>| {
                    machine.handle(now.by_latest(), topics, waiter, request, outcome);
                    if let Some(barrier) = barrier {
                        outcome.emit(&Arc::default(), barrier);
                    }
                };
                self.step(now, slot, &asked.permissions, handle, cx);
                if let Some(id) = founded.filter(|it| self.get_mut(slot).machine.has_group(it))
                    && let Some(allowance) = cx.replicas.allowances.of(&id)
                {
                    allowance.groups -= 1;
                    allowance.burst_groups -= u64::from(!mutant!(BurstOfGroupsUnbounded));
                }
            }
            Err(error) => cx.out.answer(asker, PartitionAnswer::Failed(error)),
        }
    }

    pub(super) fn refuse_more_of(&mut self, full: &[Full]) {
        full.clone_into(&mut self.full);
        (self.paid_bytes)
            .retain(|(kind, _), _| full.iter().any(|it| it.kind == *kind && !it.forgives));
    }

    /// Notes who adds to the kinds that are full.
    fn charge(&mut self, slot: LogSlot, request: &C::Request, user: Option<&str>, bytes: usize) {
        for full in &self.full {
            if (self.hosted.get(&slot)).is_some_and(|it| it.machine.adds(request, full.kind))
                && let Some(payer) = C::subject(request).and_then(|id| full.payer(&id, user))
            {
                *(self.paid_bytes.entry((full.kind, payer.to_owned()))).or_default() += bytes;
            }
        }
    }

    /// The group that a request would create, if any team has a limit.
    fn founded_by(
        &self,
        slot: LogSlot,
        request: &C::Request,
        replicas: &Replicas,
    ) -> Option<Arc<str>> {
        let adds = |it: &Hosted<C>| it.machine.adds(request, StateKind::Groups);
        let founds = !replicas.allowances.0.is_empty() && self.hosted.get(&slot).is_some_and(adds);
        founds.then(|| C::subject(request))?
    }

    /// The coordinator that can take the request now.
    fn coordinator_for(
        &self,
        replicas: &Replicas,
        partition: TopicPartition,
        request: &C::Request,
        user: Option<&str>,
        appends: Appends,
    ) -> Result<LogSlot, ErrorCode> {
        let slot = replicas
            .led_slot(partition)
            .ok_or(ErrorCode::NotCoordinator)?;
        let hosted = self.hosted.get(&slot);
        let hosted = hosted.ok_or(ErrorCode::NotCoordinator)?;
        let Hosted { state, machine, .. } = hosted;
        let refuses = |full: &Full| {
            let paid = |it: &str| self.paid_bytes.get(&(full.kind, it.to_owned())).copied();
            machine.adds(request, full.kind)
                && C::subject(request).is_none_or(|id| match full.payer(&id, user) {
                    Some(payer) => full.refuses_payer(&id, paid(payer).unwrap_or(0)),
                    None => full.refuses_id(&id),
                })
        };
        match state {
            State::Ready if self.full.iter().any(refuses) => Err(ErrorCode::PolicyViolation),
            State::Loading { .. } if !mutant!(AnswersBeforeLoaded) => {
                Err(ErrorCode::CoordinatorLoadInProgress)
            }
            // A list would silently lack what this partition has.
            State::Failed if hosted.unreadable.newest().is_some() => {
                Err(ErrorCode::CoordinatorNotAvailable)
            }
            // Other partitions are there, and who asks for all that there is passes over this one.
            State::Failed
                if C::subject(request).is_none() && replicas.store.offline().is_none() =>
            {
                Err(ErrorCode::NotCoordinator)
            }
            State::Ready | State::Loading { .. } if takes(replicas, slot, appends) => Ok(slot),
            State::Ready | State::Loading { .. } | State::Failed => {
                Err(ErrorCode::CoordinatorNotAvailable)
            }
        }
    }

    pub(super) fn tick(&mut self, now: Now, cx: &mut Context<'_>) {
        let has_expired = |hosted: &Hosted<C>| hosted.expire_at.is_some_and(|at| at <= now.mono);
        for slot in self.slots_where(has_expired) {
            let partition = cx.replicas.led_mut(slot);
            let next = partition.parked.expire(now.mono, cx.out);
            self.get_mut(slot).expire_at = next;
        }
        let is_due = |hosted: &Hosted<C>| hosted.deadline().is_some_and(|at| at <= now.mono);
        for slot in self.slots_where(is_due) {
            let hosted = self.get_mut(slot);
            hosted.resume_at = None;
            match hosted.state {
                State::Loading { .. } => self.load_on(now, slot, cx),
                State::Ready => self.run_timers(now, slot, cx),
                State::Failed => {
                    self.start(slot, cx);
                    self.load_on(now, slot, cx);
                }
            }
        }
    }

    /// Does what is due in one coordinator, or puts it off while nothing could be appended.
    pub(super) fn run_timers(&mut self, now: Now, slot: LogSlot, cx: &mut Context<'_>) {
        if !takes(cx.replicas, slot, Appends::Records) {
            let retry = now.mono.plus_ms(RETRY_MS);
            self.get_mut(slot).resume_at = Some(retry);
            return C::put_off(self, slot, cx);
        }
        let tick = |machine: &mut C, topics: &dyn Topics, outcome: &mut _| {
            machine.tick(now.by_latest(), topics, outcome);
        };
        self.step(now, slot, &Permissions::default(), tick, cx);
        // No request follows whose turn could end: records that go past the journal would wait for one.
        cx.replicas.store.end_run();
        cx.replicas.store.end_turn();
    }

    fn step(
        &mut self,
        now: Now,
        slot: LogSlot,
        permissions: &Permissions,
        step: impl FnOnce(&mut C, &dyn Topics, &mut Outcome<C::Response>),
        cx: &mut Context<'_>,
    ) {
        let view = Arc::clone(cx.replicas.view());
        // State expires by the clock that records expire by, and is stamped by the latest one (rule S6).
        let expiry_ms = cx.clock.read(now, cx.replicas, cx.out);
        let mut outcome = Outcome::default();
        let hosted = self.hosted.get_mut(&slot).expect("it was chosen");
        assert!(
            hosted.state == State::Ready || mutant!(AnswersBeforeLoaded),
            "only a loaded coordinator decides"
        );
        hosted.machine.expire_by(expiry_ms);
        C::step(&mut hosted.machine, &mut self.shared, |machine| {
            step(machine, &ViewTopics(&view, permissions), &mut outcome);
        });
        assert_eq!(
            outcome.records.is_empty(),
            outcome.subjects.is_empty(),
            "replies wait for records by their subjects"
        );
        let most = C::max_batch_bytes(&view);
        match append_records(cx.replicas, now, slot, hosted.leader_epoch, most, &outcome) {
            Ok(()) => {
                self.park_replies(now.mono.plus_ms(C::timeout_ms(&view)), slot, outcome, cx);
                C::stepped(self, slot, cx);
            }
            Err(reason) => {
                // It goes on from what is not written.
                cx.out.warnings.push(format!(
                    "{} took no records, so that a coordinator is loaded again: {reason}",
                    C::TOPIC
                ));
                self.start(slot, cx);
                self.get_mut(slot).resume_at = Some(now.mono.plus_ms(RETRY_MS));
            }
        }
    }

    /// Sends replies, or keeps them until what they tell of is safe.
    fn park_replies(
        &mut self,
        deadline: Mono,
        slot: LogSlot,
        outcome: Outcome<C::Response>,
        cx: &mut Context<'_>,
    ) {
        let (log, partition) = (cx.replicas.held_log(slot), cx.replicas.led(slot));
        let (log_end, high_watermark) = (log.log_end, partition.replica.high_watermark());
        // As with Produce, the wait for the own disk has no timeout.
        let deadline = partition.replica.has_followers().then_some(deadline);
        let has_min_isr = partition.replica.has_min_isr();
        let hosted = self.hosted.get_mut(&slot).expect("it was asked just now");
        hosted.written.forget_before(high_watermark);
        hosted.written.add(outcome.subjects, log_end);
        for (waiter, response) in outcome.replies {
            let asked = self.waiters.remove(&waiter);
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
                cx.out.answer(asker, response);
            } else if !has_min_isr {
                // The high watermark stands still.
                let error = ErrorCode::NotEnoughReplicasAfterAppend;
                cx.out.answer(asker, PartitionAnswer::Failed(error));
            } else {
                // `offsets.commit.timeout.ms` may have become shorter.
                hosted.expire_at = hosted.expire_at.into_iter().chain(deadline).min();
                let parked = &mut cx.replicas.led_mut(slot).parked;
                parked.park(Parked::Answer(ParkedAnswer {
                    asker,
                    answer: response,
                    until,
                    deadline,
                }));
            }
        }
    }
}

/// Whether a partition would take what a coordinator appends.
fn takes(replicas: &Replicas, slot: LogSlot, appends: Appends) -> bool {
    match replicas.store.check_writable_by_coordinator(slot) {
        // Heartbeats go on below min ISR. Otherwise every session would have expired when the followers are back.
        Ok(()) => appends != Appends::Records || replicas.led(slot).replica.has_min_isr(),
        Err(StoreError::Full | StoreError::Hanging) => appends != Appends::Records,
        Err(StoreError::Offline(_) | StoreError::LogFailed(_)) => appends == Appends::Nothing,
    }
}

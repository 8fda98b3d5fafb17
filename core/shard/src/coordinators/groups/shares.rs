//! The orders of share groups on their way to the state coordinators. Like replies, changes wait for the high watermark.
//!
//! A look at a share-partition takes two calls: one for the summary of its state, and then one for the high watermark of
//! its leader. The second is tried once, because a description should not wait for a partition without a leader.

mod starts;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_coordinator::{GroupCoordinator, Intention, SharePosition, StateAction, StateOrder};
use chronik_messages::{Asker, CallKind, ClusterView, OFFSETS_TOPIC, ShardCall};
use chronik_model::batch::partition_for_group;
use chronik_model::gap::without_gaps;
use chronik_model::{
    ErrorCode, Form, GivenUpSpans, LeaderEpoch, Now, Offset, ShareSummary, TopicPartition,
};
use chronik_protocol::calls;
use chronik_share::state::{ShareKey, StateEpoch, StateOp, StateResponse, decode_progress};
use chronik_storage::LogSlot;

pub(crate) use self::starts::Starts;
use crate::ShardOutputs;
use crate::calls::{Call, CallAnswer, Calls, Flight, Leader};
use crate::coordinators::{Context, Coordinators, Host, State};
use crate::operations::LATEST;
use crate::replicas::Replicas;
use crate::state_calls::{StateAnswer, StateCaller, StateCalls};

/// All looks at one share-partition share a call, so there are no more calls than share-partitions.
const LOOKER: StateCaller = StateCaller::Summary(0);

/// The orders of the group coordinators of one shard.
#[derive(Debug, Default)]
pub(in crate::coordinators) struct Orders {
    /// By their partition, the high watermark that commits them, and their number.
    uncommitted: BTreeMap<(LogSlot, Offset, u64), StateOrder>,
    /// How many there were so far.
    count: u64,
    /// The changes that are on their way, and of which coordinator each is.
    changing: BTreeMap<ShareKey, LogSlot>,
    /// The leaders of these are asked at the end of this step.
    due: Vec<Look>,
    starts: Starts,
}

/// A look that has its summary.
#[derive(Debug)]
pub(crate) struct Look {
    key: ShareKey,
    number: u64,
    start_offset: Offset,
    finished: i64,
    summary: ShareSummary,
    given_up: GivenUpSpans,
    leader_epoch: LeaderEpoch,
}

/// A look, and the name of its topic.
struct EndCall(Look, String);

impl Call for EndCall {
    const KIND: CallKind = CallKind::Ends;

    fn shard_call(self, leader: Leader, asker: Asker, _serial: u64) -> (ShardCall, Flight) {
        let shard_call = ShardCall::Offset(asker, leader.partition, LATEST);
        (shard_call, Flight::Ends(vec![self.0]))
    }

    fn frame(calls: Vec<(Leader, Self)>, number: i32, _serial: u64) -> (Bytes, Flight) {
        let wanted = (calls.iter()).map(|(leader, it)| (&*it.1, leader.partition.partition.0));
        let frame = calls::ends_frame(number, wanted);
        let looks = calls.into_iter().map(|(_, it)| it.0);
        (frame, Flight::Ends(looks.collect()))
    }
}

impl Host<GroupCoordinator> {
    /// Takes the new orders of a coordinator, whose records are appended.
    pub(super) fn hold_orders(&mut self, slot: LogSlot, cx: &mut Context<'_>) {
        let orders = self.get_mut(slot).machine.take_state_orders();
        if orders.is_empty() {
            return;
        }
        for order in orders {
            let until = match order.action {
                // Looks would pile up here while the high watermark stands still.
                StateAction::Look(_) => Offset::ZERO,
                StateAction::Change(_) => self.get_mut(slot).written.end_of(&order.group_id),
            };
            self.shared.count += 1;
            let place = (slot, until, self.shared.count);
            self.shared.uncommitted.insert(place, order);
        }
        let high_watermark = cx.replicas.committed_end(slot);
        self.shared
            .send(slot, high_watermark, cx.replicas, cx.state_calls);
    }
}

impl Orders {
    /// The next coordinator of the partition orders what is still open.
    pub(super) fn cancel(&mut self, slot: LogSlot, calls: &mut StateCalls) {
        self.uncommitted.retain(|(of, ..), _| *of != slot);
        for (key, _) in self.changing.extract_if(.., |_, of| *of == slot) {
            calls.cancel(StateCaller::Group, &key);
            self.starts.cancel(&key);
        }
    }

    fn send(
        &mut self,
        slot: LogSlot,
        high_watermark: Offset,
        replicas: &Replicas,
        calls: &mut StateCalls,
    ) {
        let committed = (slot, Offset::ZERO, 0)..=(slot, high_watermark, u64::MAX);
        for (_, order) in self.uncommitted.extract_if(committed, |_, _| true) {
            let key = ShareKey {
                group: order.group_id,
                partition: order.partition,
            };
            match order.action {
                StateAction::Look(number) => calls.call(LOOKER, key, StateOp::Summary, number),
                StateAction::Change(intention) => {
                    self.changing.insert(key.clone(), slot);
                    let epoch = leader_epoch(replicas.view(), key.partition);
                    match self.starts.begin(replicas.view(), &key, intention) {
                        Some(intention) => change_state(key, intention, epoch, calls),
                        None => calls.cancel(StateCaller::Group, &key),
                    }
                }
            }
        }
    }
}

impl Coordinators {
    /// The high watermark of a partition has moved to `end`: the intentions below it can no longer be lost.
    #[inline]
    pub(crate) fn release_orders(
        &mut self,
        slot: LogSlot,
        end: Offset,
        replicas: &Replicas,
        calls: &mut StateCalls,
    ) {
        if !self.groups.shared.uncommitted.is_empty() {
            self.groups.shared.send(slot, end, replicas, calls);
        }
    }

    /// Whether [`Self::ask_for_ends`] has anything to send.
    #[inline]
    pub(crate) const fn wants_ends(&self) -> bool {
        !self.groups.shared.due.is_empty()
    }

    #[inline]
    pub(crate) const fn starts(&self) -> &Starts {
        &self.groups.shared.starts
    }

    pub(crate) const fn starts_mut(&mut self) -> &mut Starts {
        &mut self.groups.shared.starts
    }

    /// A change of state has ended.
    pub(crate) fn share_state_changed(
        &mut self,
        now: Now,
        replicas: &Replicas,
        answer: &StateAnswer,
    ) {
        let StateAnswer { key, result, .. } = answer;
        self.groups.shared.changing.remove(key);
        let state_epoch = u32::try_from(answer.token).map(u32::cast_signed);
        let state_epoch = state_epoch.expect("the token is a state epoch");
        let is_fenced = *result == Err(ErrorCode::FencedStateEpoch);
        let ended = (key.partition, state_epoch, is_fenced);
        let released = self.starts_mut().release(&key.group, ended);
        if let Some(machine) = self.coordinator_of(replicas, &key.group) {
            for (partition, state_epoch, is_fenced) in released {
                machine.state_changed(now.mono, (&key.group, partition), state_epoch, is_fenced);
            }
        }
    }

    /// The summary of a look is there.
    pub(crate) fn share_state_summarized(
        &mut self,
        now: Now,
        replicas: &Replicas,
        answer: StateAnswer,
    ) {
        if let Ok(StateResponse::State(state)) = answer.result
            && let Some((start_offset, summary)) = state.start_offset.zip(state.summary())
        {
            return self.groups.shared.due.push(Look {
                key: answer.key,
                number: answer.token,
                start_offset,
                finished: state.not_lagging(),
                summary,
                given_up: state.supplement.extension.given_up.told(),
                leader_epoch: state.leader_epoch,
            });
        }
        let position = SharePosition {
            start_offset: None,
            leader_epoch: LeaderEpoch::NONE,
            lag: None,
            summary: ShareSummary::default(),
            given_up: GivenUpSpans::default(),
        };
        self.tell_position(now, replicas, &answer.key, answer.token, position);
    }

    /// Asks leaders for the high watermarks that looks need. Returns whether there were any.
    pub(crate) fn ask_for_ends(
        &mut self,
        now: Now,
        replicas: &Replicas,
        calls: &mut Calls,
        out: &mut ShardOutputs,
    ) -> bool {
        if !self.wants_ends() {
            return false;
        }
        let view = replicas.view();
        // ListOffsets refuses a partition that is named twice, so each group has its own requests.
        let mut by_group: BTreeMap<Arc<str>, BTreeMap<TopicPartition, _>> = BTreeMap::new();
        for look in std::mem::take(&mut self.groups.shared.due) {
            let partition = look.key.partition;
            let topic = view.image.topic(partition.topic_id);
            let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition);
            match topic.and_then(|it| Ok((Leader::of(it, partition.partition)?, &it.name))) {
                Ok((leader, name)) => {
                    let of_group = by_group.entry(Arc::clone(&look.key.group)).or_default();
                    of_group.insert(partition, (leader, EndCall(look, name.to_string())));
                }
                Err(error) => self.end_look(now, replicas, &look, Err(error)),
            }
        }
        for of_group in by_group.into_values() {
            calls.send(view.node_id, of_group.into_values().collect(), out);
        }
        true
    }

    /// A leader has named its high watermarks, or can not be reached.
    pub(crate) fn ends_answered(
        &mut self,
        now: Now,
        replicas: &Replicas,
        looks: &[Look],
        answer: CallAnswer<'_>,
    ) {
        for (look, end) in looks.iter().zip(answer.ends(looks.len())) {
            self.end_look(now, replicas, look, end);
        }
    }

    fn end_look(
        &mut self,
        now: Now,
        replicas: &Replicas,
        look: &Look,
        end: Result<Offset, ErrorCode>,
    ) {
        let ahead = end.map(|end| end.0.saturating_sub(look.start_offset.0));
        let gaps = replicas.view().image.written_gaps(look.key.partition);
        let ahead = ahead.map(|it| it.saturating_sub(look.finished).max(0));
        let position = SharePosition {
            start_offset: Some(look.start_offset),
            leader_epoch: look.leader_epoch,
            lag: Some(ahead.map(|it| without_gaps(&gaps, look.summary.first_unfinished, it))),
            summary: look.summary,
            given_up: look.given_up.clone(),
        };
        self.tell_position(now, replicas, &look.key, look.number, position);
    }

    fn tell_position(
        &mut self,
        now: Now,
        replicas: &Replicas,
        key: &ShareKey,
        number: u64,
        position: SharePosition,
    ) {
        if let Some(machine) = self.coordinator_of(replicas, &key.group) {
            machine.state_seen(now.mono, (&key.group, key.partition), number, position);
        }
    }

    /// The coordinator of a group, if it answers on this shard.
    fn coordinator_of(
        &mut self,
        replicas: &Replicas,
        group_id: &str,
    ) -> Option<&mut GroupCoordinator> {
        let topic = replicas.view().image.topic_by_name(OFFSETS_TOPIC)?;
        let slot = replicas.led_slot(TopicPartition {
            topic_id: topic.id,
            partition: partition_for_group(group_id, topic.partitions.len()),
        })?;
        let hosted = self.groups.hosted.get_mut(&slot)?;
        (hosted.state == State::Ready).then_some(&mut hosted.machine)
    }
}

/// The epoch that new offsets of a group are about. If this node is behind, the leader takes them for older, and delivers more.
fn leader_epoch(view: &ClusterView, partition: TopicPartition) -> LeaderEpoch {
    let image = &view.image;
    let state = image.partition(partition);
    let state = state.filter(|_| image.level() >= Form::Tag(83, 10_002).level());
    state.map_or(LeaderEpoch::NONE, |it| it.leader_epoch)
}

fn change_state(key: ShareKey, intention: Intention, epoch: LeaderEpoch, calls: &mut StateCalls) {
    let token = intention.state_epoch.cast_unsigned().into();
    calls.call(StateCaller::Group, key, operation(intention, epoch), token);
}

fn operation(intention: Intention, written_epoch: LeaderEpoch) -> StateOp {
    let state_epoch = StateEpoch(intention.state_epoch);
    match intention.start {
        Some(start) => {
            // No bytes stand for no ranges.
            let (ranges, supplement) = decode_progress(&start.ranges).unwrap_or_default();
            StateOp::Initialize {
                state_epoch,
                start_offset: start.offset,
                ranges,
                supplement,
                written_epoch,
            }
        }
        None => StateOp::Delete { state_epoch },
    }
}

//! The groups of one partition by id, and how records change them.

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use chronik_model::ErrorCode;

use super::classic::ClassicGroup;
use super::consumer::ConsumerGroup;
use super::consumer::record::{ConsumerChange, ConsumerRecord};
use super::mirrored::Mark;
use super::offsets::{Offsets, Pending};
use super::response::Refusal;
use super::share::record::{ShareChange, ShareRecord};
use super::share::{Orders, ShareGroup};
use super::streams::StreamsGroup;
use super::streams::record::StreamsChange;
use super::sweep::Sweep;
use super::{ClassicApi, CoordinatorRecord, Group, Step, Timers};
use crate::outcome::Record;

/// Larger groups do not check their invariants. Each check looks at every member, so a rebalance would take quadratic time.
const MAX_CHECKED_MEMBERS: usize = 64;

/// What a record does to a group with epochs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Effect {
    /// It has a value.
    Sets,
    /// It is the tombstone of a part, such as a member.
    RemovesPart,
    /// It is the tombstone of the group epoch, which is written last.
    RemovesGroup,
}

impl Effect {
    /// Of a record that is a tombstone or not, and has the key of the group epoch or not.
    const fn of(is_tombstone: bool, is_of_epoch: bool) -> Self {
        match (is_tombstone, is_of_epoch) {
            (false, _) => Self::Sets,
            (true, false) => Self::RemovesPart,
            (true, true) => Self::RemovesGroup,
        }
    }
}

/// All groups and their offsets.
#[derive(Debug)]
pub(crate) struct Groups {
    pub(super) by_id: BTreeMap<Arc<str>, Box<dyn Group>>,
    pub(super) offsets: Offsets,
    pub(super) pending: Pending,
    /// Of the groups that a mirror holds or has opened.
    pub(super) marks: BTreeMap<Arc<str>, Mark>,
    pub(super) sweeps: VecDeque<Sweep>,
    pub(super) orders: Orders,
    /// See [`crate::Coordinator::expire_by`].
    pub(super) expiry_ms: i64,
}

impl Groups {
    pub(super) fn new() -> Self {
        Self {
            by_id: BTreeMap::new(),
            offsets: Offsets::default(),
            pending: Pending::default(),
            marks: BTreeMap::new(),
            sweeps: VecDeque::new(),
            orders: Orders::default(),
            expiry_ms: i64::MAX,
        }
    }

    /// The group of that id, whatever its protocol.
    pub(super) fn get(&self, group_id: &str) -> Option<&dyn Group> {
        self.by_id.get(group_id).map(AsRef::as_ref)
    }

    /// The group of that id, if it is a `G`.
    pub(super) fn of<G: Group>(&self, group_id: &str) -> Option<&G> {
        (self.get(group_id)? as &dyn Any).downcast_ref()
    }

    /// The same, to be changed.
    pub(super) fn of_mut<G: Group>(&mut self, group_id: &str) -> Option<&mut G> {
        downcast(self.by_id.get_mut(group_id)?.as_mut())
    }

    /// All groups that are a `G`, in the order of their ids.
    pub(super) fn all_of<G: Group>(&mut self) -> impl Iterator<Item = &mut G> {
        (self.by_id.values_mut()).filter_map(|group| downcast(group.as_mut()))
    }

    /// The group of that id, if it can have members of the classic protocol.
    pub(super) fn classic_api(&mut self, group_id: &str) -> Option<&mut dyn ClassicApi> {
        self.by_id.get_mut(group_id)?.classic_api()
    }

    /// The refusal of a request that has found no group of the type that it is for.
    pub(super) fn not_found(&self, group_id: &str, type_name: &str) -> Refusal {
        let message = match self.get(group_id) {
            Some(_) => format!("Group {group_id} is not a {type_name} group."),
            None => format!("Group {group_id} not found."),
        };
        Refusal::new(ErrorCode::GroupIdNotFound, message)
    }

    /// Adds a group whose records were emitted, in place of one whose tombstones were.
    pub(super) fn insert(&mut self, group: Box<dyn Group>) {
        let before = self.by_id.insert(Arc::clone(group.id()), group);
        assert!(before.is_none_or(|it| it.is_empty()), "members are lost");
    }

    /// Follows each request or timer that may have changed a group.
    pub(super) fn settle(&mut self, step: &mut Step<'_>, group_id: &str) {
        if let Some(successor) = step.successor.take() {
            assert_eq!(&**successor.id(), group_id, "a group keeps its id");
            self.insert(successor);
        }
        if cfg!(debug_assertions)
            && let Some(group) = self.get(group_id)
            && group.member_count() <= MAX_CHECKED_MEMBERS
        {
            group.invariants(step.timers);
        }
    }

    /// Emits a record: it will be appended, and holds at once.
    pub(super) fn emit(&mut self, step: &mut Step<'_>, record: CoordinatorRecord) {
        let encoded = record.encode();
        self.emit_encoded(step, record, encoded);
    }

    /// Emits `record`, of which `encoded` are the bytes.
    pub(super) fn emit_encoded(
        &mut self,
        step: &mut Step<'_>,
        record: CoordinatorRecord,
        encoded: Record,
    ) {
        step.out.emit(record.group_id(), encoded);
        self.apply(record, step.now.wall_ms, step.timers);
    }

    /// Takes in a record that was written at that time, in ms. It may make a group, or remove one.
    pub(super) fn apply(
        &mut self,
        record: CoordinatorRecord,
        written_ms: i64,
        timers: &mut Timers,
    ) {
        match record {
            CoordinatorRecord::OffsetCommit {
                group_id,
                topic,
                partition,
                value,
            } => self.apply_offset((group_id, topic, partition), value),
            CoordinatorRecord::GroupMetadata { group_id, value } => match value {
                Some(value) => (self.make(&group_id, ClassicGroup::new, timers)).install(value),
                None => self.forget(&group_id, timers),
            },
            CoordinatorRecord::Mark { group_id, value } => self.apply_mark(group_id, value),
            CoordinatorRecord::StateEpoch { value, .. } => self.orders.state_epoch = value,
            CoordinatorRecord::Share(ShareRecord { group_id, change }) => {
                let is_of_epoch = matches!(change, ShareChange::Epoch(_));
                let effect = Effect::of(change.is_tombstone(), is_of_epoch);
                if let Some(group) = self.subject(&group_id, effect, ShareGroup::new, timers) {
                    group.apply(change, written_ms, timers);
                }
            }
            CoordinatorRecord::Streams(group_id, change) => {
                let is_of_epoch = matches!(change, StreamsChange::Epoch(_));
                let effect = Effect::of(change.is_tombstone(), is_of_epoch);
                if let Some(group) = self.subject(&group_id, effect, StreamsGroup::new, timers) {
                    group.apply(change, written_ms, timers);
                }
            }
            CoordinatorRecord::Consumer(ConsumerRecord { group_id, change }) => {
                let is_of_epoch = matches!(change, ConsumerChange::Epoch(_));
                let effect = Effect::of(change.is_tombstone(), is_of_epoch);
                if let Some(group) = self.subject(&group_id, effect, ConsumerGroup::new, timers) {
                    group.apply(change, written_ms, timers);
                }
            }
        }
    }

    /// The `G` that has to take in a record with that effect, if anything is left to do. `new` makes a missing one.
    ///
    /// A group of another protocol gives way: compaction may have overtaken the load, and removed its tombstones.
    fn subject<G: Group>(
        &mut self,
        group_id: &Arc<str>,
        effect: Effect,
        new: fn(Arc<str>) -> G,
        timers: &mut Timers,
    ) -> Option<&mut G> {
        if self.of::<G>(group_id).is_none() && effect != Effect::Sets {
            return None;
        }
        if effect == Effect::RemovesGroup {
            self.forget(group_id, timers);
            return None;
        }
        Some(self.make(group_id, new, timers))
    }

    /// The id as its group has it. If there is no such group, one is made that only keeps offsets.
    pub(super) fn keeper_of_offsets(&mut self, group_id: Arc<str>) -> Arc<str> {
        if let Some(group) = self.get(&group_id) {
            return Arc::clone(group.id());
        }
        self.insert(Box::new(ClassicGroup::new(Arc::clone(&group_id))));
        group_id
    }

    /// The `G` of that id. If there is none, `new` makes one, which replaces any other group.
    fn make<G: Group>(
        &mut self,
        group_id: &Arc<str>,
        new: fn(Arc<str>) -> G,
        timers: &mut Timers,
    ) -> &mut G {
        if self.of::<G>(group_id).is_none() {
            self.forget(group_id, timers);
            self.insert(Box::new(new(Arc::clone(group_id))));
        }
        self.of_mut(group_id).expect("it was found or made")
    }

    fn forget(&mut self, group_id: &str, timers: &mut Timers) {
        if let Some(group) = self.by_id.remove(group_id) {
            group.cancel_timers(timers);
        }
    }
}

/// The group as a `G`, if it is one.
pub(super) fn downcast<G: Group>(group: &mut dyn Group) -> Option<&mut G> {
    (group as &mut dyn Any).downcast_mut()
}

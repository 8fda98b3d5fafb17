//! The coordinators of one kind by their slots, with the soonest of their deadlines.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use chronik_model::Mono;
use chronik_storage::LogSlot;

use super::{Hosted, Kind};

/// The shard is asked for its deadline after each step, and most steps touch no coordinator. So the answer is kept until
/// somebody borrows the map to change it.
#[derive(Debug)]
pub(super) struct HostedMap<C> {
    by_slot: BTreeMap<LogSlot, Hosted<C>>,
    deadline: OnceCell<Option<Mono>>,
}

impl<C: Kind> HostedMap<C> {
    pub(super) const fn new() -> Self {
        Self {
            by_slot: BTreeMap::new(),
            deadline: OnceCell::new(),
        }
    }

    /// When one of them wants a tick.
    #[inline]
    pub(super) fn deadline(&self) -> Option<Mono> {
        let deadlines = |hosted: &Hosted<C>| hosted.deadline().into_iter().chain(hosted.expire_at);
        *(self.deadline).get_or_init(|| self.by_slot.values().flat_map(deadlines).min())
    }
}

impl<C> Deref for HostedMap<C> {
    type Target = BTreeMap<LogSlot, Hosted<C>>;

    fn deref(&self) -> &Self::Target {
        &self.by_slot
    }
}

impl<C> DerefMut for HostedMap<C> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        self.deadline.take();
        &mut self.by_slot
    }
}

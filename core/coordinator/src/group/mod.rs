//! Groups and their committed offsets.
//!
//! The [`coordinator`] sends each request to its group, and sees every group as a [`Group`]. Each protocol has a folder
//! with its state, records and timers: [`classic`] and [`consumer`]. [`epochs`] has what all protocols share in which the
//! broker assigns. [`offsets`] are kept beside the groups, because they outlive a change of protocol.
//!
//! A new protocol implements [`Group`]. It adds its requests to [`coordinator`], its keys to [`record`], and one arm to
//! `Groups::apply`.

mod classic;
pub(crate) mod config;
mod consumer;
pub(crate) mod coordinator;
mod epochs;
mod groups;
pub(crate) mod mirrored;
mod offsets;
mod record;
pub(crate) mod request;
pub(crate) mod response;
pub(crate) mod share;
pub(crate) mod status;
mod step;
pub(crate) mod streams;
mod sweep;
mod timers;
mod usage;

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use chronik_model::ErrorCode;

use crate::outcome::Waiter;
use groups::Groups;
use offsets::OffsetRules;
pub(crate) use record::CoordinatorRecord;
use request::{Heartbeat, JoinGroup, LeavingMember, SyncGroup};
use step::Step;
use timers::{GroupTimer, Timers};

/// A group of any protocol. It emits its own records, and applies them as a load would.
pub(crate) trait Group: OffsetRules + Any + Debug + Send + Sync {
    /// The group id.
    fn id(&self) -> &Arc<str>;

    /// The type in ListGroups: "classic", "consumer", "share" or "streams".
    fn type_name(&self) -> &'static str;

    /// The state in ListGroups: "Empty", "Stable", ...
    fn state_name(&self) -> &'static str;

    /// What its members are: "consumer", "connect", ... A group that only keeps offsets has none.
    fn protocol_type(&self) -> Option<&str>;

    /// Number of members.
    fn member_count(&self) -> usize;

    /// The partitions that its members read, if it commits offsets for partitions that it is assigned.
    fn assigned(&self) -> status::Assigned {
        status::Assigned::default()
    }

    /// About what its members take in memory, with their subscriptions, assignments and timers.
    fn member_bytes(&self) -> usize;

    /// Whether it has a member with this id, or a static member that one with this instance id would replace.
    fn knows(&self, member_id: &str, instance_id: Option<&str>) -> bool;

    /// Whether it has no members and waits for none.
    fn is_empty(&self) -> bool;

    /// Whether it may expire, or give way to a group of another protocol. Its offsets are all that it has then.
    fn is_disposable(&self) -> bool {
        self.is_empty()
    }

    /// The records that remove it, its offsets excepted.
    fn tombstones(&self) -> Vec<CoordinatorRecord>;

    /// The group as members of the classic protocol see it, if it can have such members.
    fn classic_api(&mut self) -> Option<&mut dyn ClassicApi> {
        None
    }

    /// A timer with its id is due. The group ignores one of another protocol.
    fn timer_due(&mut self, step: &mut Step<'_>, timer: GroupTimer);

    /// Cancels all its timers, because it is removed.
    fn cancel_timers(&self, timers: &mut Timers);

    /// Checks what holds between two steps, whatever records were loaded. It looks at every member.
    ///
    /// # Panics
    /// The group contradicts itself or its timers.
    fn invariants(&self, timers: &Timers);
}

/// The requests of members that use the classic protocol.
pub(crate) trait ClassicApi {
    /// JoinGroup. The reply may come in a later step.
    fn join(&mut self, step: &mut Step<'_>, waiter: Waiter, request: &JoinGroup);

    /// SyncGroup. The reply may come in a later step.
    fn sync(&mut self, step: &mut Step<'_>, waiter: Waiter, request: &SyncGroup);

    /// Heartbeat.
    ///
    /// # Errors
    /// The sender is not a member of this generation, or has to join again.
    fn heartbeat(&mut self, step: &mut Step<'_>, request: &Heartbeat) -> Result<(), ErrorCode>;

    /// LeaveGroup. Returns one code for each of `members`.
    fn leave(&mut self, step: &mut Step<'_>, members: &[LeavingMember]) -> Vec<ErrorCode>;
}

/// The choice with the most votes; of equals, the first by name.
fn most_voted<T: Ord>(votes: impl Iterator<Item = T>) -> Option<T> {
    let mut counts = BTreeMap::new();
    for vote in votes {
        *counts.entry(vote).or_insert(0_usize) += 1;
    }
    let most = counts.into_iter().rev().max_by_key(|(_, count)| *count);
    most.map(|(choice, _)| choice)
}

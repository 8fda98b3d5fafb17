//! What the heartbeats of such groups share: member ids, member epochs and the timers of members.

use std::sync::Arc;

use chronik_model::ErrorCode;
use chronik_model::ids::base64_url;
use chronik_model::rng::Rng;

use crate::group::Step;
use crate::group::response::Refusal;
use crate::group::timers::{GroupTimer, TimerKey};
use crate::outcome::Record;

/// Epoch in heartbeats of members that leave.
pub(crate) const LEAVE_EPOCH: i32 = -1;

/// Epoch in heartbeats of static members that leave for a while, and of their current assignment
/// until somebody takes the instance id over.
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;

/// Longest id, in bytes: keys of records have no room for longer ones.
const MAX_ID_BYTES: usize = 32_767;

/// Why a member is removed when its timer is due. Timers are not stored: they start anew after loading.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum MemberTimer {
    /// The member was not heard of.
    Session,
    /// The member did not give back what it was told to.
    Rebalance,
    /// The classic member was told to join anew, and did not.
    Join,
    /// The classic member joined, and did not sync.
    Sync,
}

impl MemberTimer {
    /// Every timer that a member can have.
    pub(crate) const ALL: [Self; 4] = [Self::Session, Self::Rebalance, Self::Join, Self::Sync];

    /// The key of this timer for one member.
    pub(crate) fn key(self, group_id: &Arc<str>, member_id: &Arc<str>) -> TimerKey {
        let timer = GroupTimer::Member(self, Arc::clone(member_id));
        TimerKey::Group(Arc::clone(group_id), timer)
    }
}

/// An id for a member that joins without one, in the form of Kafka's random ids.
pub(crate) fn new_member_id(rng: &mut Rng) -> Arc<str> {
    loop {
        let id = base64_url(&rng.bytes16());
        // One that looks like an option is a nuisance on command lines.
        if !id.starts_with('-') {
            return id.into();
        }
    }
}

/// Checks that a record can have `id` in its key. `field` is its name in the request.
pub(crate) fn check_id(field: &str, id: &str) -> Result<(), Refusal> {
    if id.len() <= MAX_ID_BYTES {
        return Ok(());
    }
    let message = format!("{field} is too long.");
    Err(Refusal::new(ErrorCode::InvalidRequest, message))
}

/// Checks the epoch that a member has sent against its `current` one. A smaller one passes if `missed_reply` says that the
/// response which told the current one may have been lost. `type_name` is that of the group.
pub(crate) fn check_member_epoch(
    type_name: &str,
    sent: i32,
    current: i32,
    missed_reply: impl FnOnce() -> bool,
) -> Result<(), Refusal> {
    if sent == 0 || sent == current || (sent < current && missed_reply()) {
        return Ok(());
    }
    let relation = if sent > current { "greater" } else { "smaller" };
    Err(Refusal::new(
        ErrorCode::FencedMemberEpoch,
        format!(
            "The {type_name} group member has a {relation} member epoch ({sent}) than the one known \
             by the group coordinator ({current}). The member must abandon all its partitions and rejoin."
        ),
    ))
}

/// Refuses a record that no batch has room for, as Kafka does: a group can hold more than one record.
pub(crate) fn check_fits(step: &Step<'_>, group_id: &str, record: &Record) -> Result<(), Refusal> {
    if step.fits(record) {
        return Ok(());
    }
    let message = format!("What a member of group {group_id} says is larger than a record.");
    Err(Refusal::new(ErrorCode::UnknownServerError, message))
}

/// Checks that a group of that type with so many `members` has room for one more.
pub(crate) fn check_capacity(type_name: &str, members: usize, most: usize) -> Result<(), Refusal> {
    if members < most {
        return Ok(());
    }
    let message =
        format!("The {type_name} group has reached its maximum capacity of {most} members.");
    Err(Refusal::new(ErrorCode::GroupMaxSizeReached, message))
}

/// The refusal after which a member joins again.
pub(crate) fn unknown_member(group_id: &str, member_id: &str) -> Refusal {
    let text = format!("Member {member_id} is not a member of group {group_id}.");
    Refusal::new(ErrorCode::UnknownMemberId, text)
}

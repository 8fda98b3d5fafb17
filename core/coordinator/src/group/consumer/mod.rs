//! Groups of the consumer protocol (KIP-848).
//!
//! A heartbeat is handled in three steps, each of which may make records. The member's *metadata* is
//! brought up to date; the *group epoch* grows where members, subscriptions or topics changed
//! (`membership`). A *target assignment* is computed for that epoch (`assignment`, `assignor`). And
//! the member's *current assignment* goes one step towards the target (`reconcile`).
//!
//! Members of the classic protocol can be in such a group while its clients are moved from one
//! protocol to the other (`classic_member`); `migration` makes one kind of group of the other.
//!
//! **Invariant**: no two members are told to own a partition at a time.

mod assignment;
mod assignor;
mod classic_member;
mod describe;
pub(crate) mod embedded;
mod group;
mod heartbeat;
mod invariants;
mod member;
mod membership;
mod migration;
mod offsets;
mod partitions;
mod reconcile;
pub(crate) mod record;
mod timers;
mod validate;

use std::sync::Arc;

use chronik_model::usage::tree_bytes;

pub(crate) use group::ConsumerGroup;
use member::{ClassicMetadata, CurrentAssignment, MemberMetadata, MemberState};
use partitions::Owned;
use record::{ConsumerChange, ConsumerRecord};

use super::epochs::Target;
use super::response::Refusal;
use super::status::Assigned;
use super::usage::{member_bytes, subscription_bytes};
use super::{ClassicApi, CoordinatorRecord, Group, GroupTimer, Step, Timers};

const TYPE_NAME: &str = "consumer";

impl Group for ConsumerGroup {
    fn id(&self) -> &Arc<str> {
        &self.id
    }

    fn type_name(&self) -> &'static str {
        TYPE_NAME
    }

    fn state_name(&self) -> &'static str {
        let target_epoch = self.epochs.target_epoch();
        let mut members = self.members.values();
        if self.is_empty() {
            "Empty"
        } else if self.epochs.is_assigning() {
            "Assigning"
        } else if members.all(|member| member.current.is_reconciled_to(target_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    fn protocol_type(&self) -> Option<&str> {
        Some(embedded::PROTOCOL_TYPE)
    }

    fn assigned(&self) -> Assigned {
        let mut assigned = Assigned::default();
        for (topic_id, owned) in self.members.values().flat_map(|it| &it.current.assigned) {
            assigned
                .by_id
                .extend(owned.keys().map(|it| (*topic_id, *it)));
        }
        assigned
    }

    fn member_count(&self) -> usize {
        self.members.len()
    }

    fn member_bytes(&self) -> usize {
        /// In the maps of owners, targets and current assignments.
        const PARTITION_BYTES: usize = 90;
        let members = self.members.iter().map(|(id, it)| {
            let protocols = it.metadata.classic.iter().flat_map(|it| &it.protocols);
            member_bytes(id, &it.metadata.client_id)
                + subscription_bytes(&it.metadata.topic_names)
                + protocols.map(|(_, said)| said.len()).sum::<usize>()
        });
        members.sum::<usize>()
            + tree_bytes::<(Arc<str>, member::Member)>(self.members.len())
            + self.owners.len() * PARTITION_BYTES
    }

    fn knows(&self, member_id: &str, instance_id: Option<&str>) -> bool {
        self.members.contains_key(member_id)
            || instance_id.is_some_and(|it| self.static_members.contains_key(it))
    }

    fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    fn tombstones(&self) -> Vec<CoordinatorRecord> {
        let records = self.removals().into_iter();
        records.map(|change| record_of(&self.id, change)).collect()
    }

    fn classic_api(&mut self) -> Option<&mut dyn ClassicApi> {
        Some(self)
    }

    fn timer_due(&mut self, step: &mut Step<'_>, timer: GroupTimer) {
        if let GroupTimer::Member(timer, member_id) = timer
            && self.is_overdue(timer, &member_id)
        {
            self.fence_members(step, [member_id].into());
        }
    }

    fn cancel_timers(&self, timers: &mut Timers) {
        for member_id in self.members.keys() {
            self.cancel_timers_of(member_id, timers);
        }
    }

    fn invariants(&self, _timers: &Timers) {
        self.check_indexes();
    }
}

fn record_of(group_id: &Arc<str>, change: ConsumerChange) -> CoordinatorRecord {
    let group_id = Arc::clone(group_id);
    CoordinatorRecord::Consumer(ConsumerRecord { group_id, change })
}

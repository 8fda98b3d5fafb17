//! Group coordinators: those of the partitions of `__consumer_offsets`.

mod shares;
mod status;
mod transactions;
mod upload;

use std::sync::Arc;

use chronik_controller::{MetadataDelta, MetadataImage};
use chronik_coordinator::{Coordinator, GroupConfig, GroupCoordinator, GroupRequest};
use chronik_messages::{ClusterView, OFFSETS_TOPIC};
use chronik_model::config::{ConsumerTimes, StreamsSettings};
use chronik_model::{IntoBTree, Now};
use chronik_storage::LogSlot;

use super::{Context, Coordinating, CoordinatorRequest, Host, Kind, State};
pub(crate) use shares::Look;
pub use status::{GroupCursor, ShareCursor, ShareStatus};

impl Kind for GroupCoordinator {
    const TOPIC: &'static str = OFFSETS_TOPIC;
    type Shared = shares::Orders;

    fn start(view: &ClusterView, seed: u64) -> Self {
        Self::new(config(view), seed)
    }

    fn timeout_ms(view: &ClusterView) -> i64 {
        view.broker.groups.offsets_commit_timeout_ms
    }

    fn has_group(&self, id: &str) -> bool {
        self.group_ids_from(id).next() == Some(id)
    }

    fn stepped(host: &mut Host<Self>, slot: LogSlot, cx: &mut Context<'_>) {
        host.hold_orders(slot, cx);
    }

    /// A description of offsets ends with a tick, and has to end also while the disk is full.
    fn put_off(host: &mut Host<Self>, slot: LogSlot, cx: &mut Context<'_>) {
        for (waiter, response) in host.get_mut(slot).machine.stop_waiting_for_state() {
            let asked = host.waiters.remove(&waiter);
            let asked = asked.expect("a request is answered once");
            cx.out.answer(asked.asker, response.into());
        }
    }

    fn dropped(host: &mut Host<Self>, slot: LogSlot, cx: &mut Context<'_>) {
        host.shared.cancel(slot, cx.state_calls);
    }

    /// Tells the coordinators of new settings, of mirrors that may have ended, and of topics that are gone.
    fn see_view(host: &mut Host<Self>, now: Now, delta: &MetadataDelta, cx: &mut Context<'_>) {
        host.load(now, cx);
        let is_reconfigured = delta.reset
            || !delta.broker_configs_changed.is_empty()
            || !delta.topic_configs_changed.is_empty()
            || !delta.group_configs_changed.is_empty();
        if is_reconfigured {
            let config = config(cx.replicas.view());
            for hosted in host.hosted.values_mut() {
                hosted.machine.configure(config.clone());
                hosted.machine.hasten_retention(now.mono);
            }
        }
        if may_end_a_wait(&cx.replicas.view().image, delta) {
            for slot in host.slots_where(|hosted| hosted.state == State::Ready) {
                host.get_mut(slot).machine.topics_created(now.mono);
                host.run_timers(now, slot, cx);
            }
        }
        if delta.mirrors_changed || delta.reset {
            for slot in host.slots_where(|hosted| hosted.state == State::Ready) {
                host.get_mut(slot).machine.mirrors_changed(now.mono);
                host.run_timers(now, slot, cx);
            }
        }
        // A snapshot does not say which topics are gone.
        let mut created = delta.partitions_created.iter();
        let has_grown = created.any(|it| !delta.topics_created.contains(&it.topic_id));
        if delta.topics_deleted.is_empty() && !delta.reset && !has_grown {
            return;
        }
        // A name that was deleted and is there again is another topic: its offsets go as well.
        let deleted = delta.topics_deleted.values();
        let deleted: Vec<String> = deleted.map(|topic| topic.name.to_string()).collect();
        for slot in host.slots_where(|hosted| hosted.state == State::Ready) {
            let machine = &mut host.get_mut(slot).machine;
            machine.topics_deleted(now, deleted.clone());
            host.run_timers(now, slot, cx);
        }
    }
}

impl Coordinating<'_> {
    /// Takes a request to a group coordinator.
    pub(crate) fn ask_group(mut self, now: Now, request: CoordinatorRequest<GroupRequest>) {
        self.all.groups.ask(now, request, &mut self.cx);
    }
}

/// Whether a topic is new, or may no longer be filled by a mirror, a restore or a recovery.
fn may_end_a_wait(image: &MetadataImage, delta: &MetadataDelta) -> bool {
    let mut changed = delta.topic_configs_changed.iter();
    !delta.topics_created.is_empty()
        || delta.reset
        || delta.mirrors_changed
        || delta.recovery_ended
        || changed.any(|id| image.topic(*id).is_some_and(|it| it.restore.is_some()))
}

fn config(view: &ClusterView) -> GroupConfig {
    let groups = &view.broker.groups;
    let layers = view.layers();
    let with_own = view.image.groups_with_configs();
    let own_times = with_own.map(|(group_id, configs)| {
        let times = ConsumerTimes::resolve(configs, &layers);
        (group_id.clone(), times)
    });
    let with_own = view.image.groups_with_configs();
    let own_share_times = with_own.map(|(id, _)| (id.clone(), view.share_config(id).times));
    let shares = &view.broker.shares;
    let with_own = view.image.groups_with_configs();
    let own_streams = with_own.map(|(id, it)| (id.clone(), StreamsSettings::resolve(it, &layers)));
    GroupConfig {
        min_session_timeout_ms: groups.min_session_timeout_ms,
        max_session_timeout_ms: groups.max_session_timeout_ms,
        initial_rebalance_delay_ms: groups.initial_rebalance_delay_ms,
        max_size: groups.max_size,
        offset_metadata_max_length: groups.offset_metadata_max_length,
        offsets_have_topic_ids: groups.offsets_have_topic_ids,
        offsets_retention_ms: groups.offsets_retention_ms,
        offsets_retention_check_interval_ms: groups.offsets_retention_check_interval_ms,
        consumer_times: groups.consumer_times,
        own_times: Arc::new(own_times.into_btree()),
        consumer_max_size: groups.consumer_max_size,
        consumer_assignors: groups.consumer_assignors.clone(),
        allow_upgrade: groups.consumer_migration.allows_upgrade(),
        allow_downgrade: groups.consumer_migration.allows_downgrade(),
        regex_refresh_interval_ms: groups.consumer_regex_refresh_interval_ms,
        share_times: shares.defaults.times,
        own_share_times: Arc::new(own_share_times.into_btree()),
        share_max_size: shares.max_size,
        share_wait_ms: shares.write_timeout_ms,
        streams: groups.streams,
        own_streams: Arc::new(own_streams.into_btree()),
        streams_max_size: groups.streams_max_size,
        max_batch_bytes: GroupCoordinator::max_batch_bytes(view),
    }
}

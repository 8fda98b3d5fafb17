//! Records that a load can not read. Without one, a group could have an old offset, or a transaction an old state. So the
//! coordinator answers nobody, unless a later record has the same key, or the operator gives the record up.
//!
//! Only coordinators write to their topics, and only what the feature version allows. So no client can cause this.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_model::{Now, Offset};
use chronik_status::StoppedCoordinator;
use chronik_storage::LogSlot;

use super::{Context, Host, Hosted, Kind, State};
use crate::replicas::Replicas;

/// By key: when the record was written, in ms, and what is wrong with it. They take the place of the state of those keys.
#[derive(Debug, Default)]
pub(super) struct Unreadable(BTreeMap<Bytes, (i64, String)>);

impl Unreadable {
    pub(super) fn note(&mut self, key: Bytes, (offset, written_ms): (Offset, i64), reason: &str) {
        let problem = format!("the record at offset {offset} is unreadable: {reason}");
        self.0.insert(key, (written_ms, problem));
    }

    /// A later record has this key. Compaction would remove the earlier one too.
    pub(super) fn supersede(&mut self, key: &Bytes) {
        self.0.remove(key);
    }

    pub(super) fn newest(&self) -> Option<&(i64, String)> {
        self.0.values().max()
    }
}

impl<C: Kind> Host<C> {
    /// All records are replayed. Returns whether the load has failed because of one.
    pub(super) fn stops_at_unreadable(&mut self, slot: LogSlot, cx: &mut Context<'_>) -> bool {
        let Some((written_ms, problem)) = self.get_mut(slot).unreadable.newest().cloned() else {
            return false;
        };
        if written_ms > cx.replicas.view().broker.skip_unreadable_ms {
            self.fail_load(slot, &problem, cx);
            return true;
        }
        let Unreadable(skipped) = std::mem::take(&mut self.get_mut(slot).unreadable);
        cx.out.warnings.push(format!(
            "{}: {} records are skipped, as chronik.coordinator.skip.until.ms says; {problem}",
            cx.replicas.held_log(slot).directory,
            skipped.len()
        ));
        false
    }

    /// Loads again what the settings now allow to go on.
    pub(super) fn load_if_skipping(&mut self, now: Now, cx: &mut Context<'_>) {
        let until_ms = cx.replicas.view().broker.skip_unreadable_ms;
        let is_online = cx.replicas.store.offline().is_none();
        let goes_on = |it: &Hosted<C>| is_online && it.stop().is_some_and(|it| it.0 <= until_ms);
        for slot in self.slots_where(goes_on) {
            self.start(slot, cx);
            self.load_on(now, slot, cx);
        }
    }

    pub(super) fn stopped(&self, replicas: &Replicas) -> Vec<StoppedCoordinator> {
        let stopped = self.hosted.iter().filter_map(|(slot, hosted)| {
            let (written_ms, problem) = hosted.stop()?.clone();
            let index = replicas.held_log(*slot).partition.partition.0;
            Some(StoppedCoordinator {
                partition: format!("{}-{index}", C::TOPIC),
                problem,
                written_ms,
            })
        });
        stopped.collect()
    }
}

impl<C> Hosted<C> {
    fn stop(&self) -> Option<&(i64, String)> {
        let has_failed = self.state == State::Failed;
        has_failed.then(|| self.unreadable.newest()).flatten()
    }
}

//! Which values a password, an ACL or a quota may have had for a request.
//!
//! Metadata takes time to spread, and a broker that is cut off goes on with what it has. So an acknowledged change binds a
//! broker once its frontends have reached the offset that was the newest anywhere at the acknowledgement. The world tells
//! these offsets, and nothing of what the metadata says.

use std::collections::BTreeMap;

use chronik_model::Mono;

use crate::actor::BrokerId;
use crate::checker::stairs::Stairs;
use crate::history::Setting;

/// Every broker that serves has this offset of the metadata log.
const FIRST_OFFSET: i64 = 1;

/// One request for a change.
#[derive(Debug, Clone, Copy)]
struct Change {
    value: Option<u32>,
    sent: Mono,
    /// From then on it can not happen any more. Without an answer it may still lie in a connection.
    over: Mono,
    /// Once it is acknowledged: an offset that has it.
    offset: Option<i64>,
}

/// The values that passwords, ACLs and quotas have had over time.
#[derive(Debug, Default)]
pub(super) struct Settings {
    changes: BTreeMap<Setting, Vec<Change>>,
    /// The highest offset that a broker has published.
    newest: i64,
    /// The offset that all frontends of a broker have.
    obeyed: BTreeMap<BrokerId, Stairs>,
}

impl Settings {
    pub(super) fn published(&mut self, offset: i64) {
        self.newest = offset.max(self.newest);
    }

    pub(super) fn obeys(&mut self, at: Mono, broker: BrokerId, offset: i64) {
        self.obeyed.entry(broker).or_default().raise(at, offset);
    }

    pub(super) fn sets(&mut self, at: Mono, setting: Setting, value: Option<u32>) {
        self.changes.entry(setting).or_default().push(Change {
            value,
            sent: at,
            over: Mono::MAX,
            offset: None,
        });
    }

    pub(super) fn has_set(&mut self, at: Mono, setting: Setting) {
        if let Some(change) = self.changes.get_mut(&setting).and_then(|it| it.last_mut()) {
            (change.over, change.offset) = (at, Some(self.newest));
        }
    }

    /// The only broker has died, and with it every request that it had not carried out.
    pub(super) fn died(&mut self, at: Mono) {
        for change in self.changes.values_mut().flatten() {
            change.over = at.min(change.over);
        }
    }

    /// The only disk is replaced. That removes every setting, and offsets begin anew.
    pub(super) fn wiped(&mut self, at: Mono) {
        self.newest = 0;
        self.obeyed.clear();
        for changes in self.changes.values_mut() {
            changes.iter_mut().for_each(|it| it.offset = None);
            let removal = Change {
                value: None,
                sent: at,
                over: at,
                offset: Some(FIRST_OFFSET),
            };
            // The last one may still be acknowledged.
            changes.insert(0, removal);
        }
    }

    /// The offset that a broker had when it was asked.
    pub(super) fn floor(&self, broker: BrokerId, asked: Mono) -> i64 {
        self.obeyed.get(&broker).map_or(0, |it| it.before(asked))
    }

    /// Every setting that somebody has tried to change.
    pub(super) fn all(&self) -> impl Iterator<Item = Setting> {
        self.changes.keys().copied()
    }

    /// The values that a setting may have had from this offset until now. Some come several times.
    pub(super) fn values(&self, setting: Setting, floor: i64) -> Vec<Option<u32>> {
        let changes = self.changes.get(&setting).map_or(&[][..], Vec::as_slice);
        let binding = |it: &&Change| it.offset.is_some_and(|offset| offset <= floor);
        let settled = changes.iter().filter(binding).map(|it| it.sent).max();
        let possible = changes.iter().filter(|it| Some(it.over) >= settled);
        let at_first = settled.is_none().then_some(None);
        possible.map(|it| it.value).chain(at_first).collect()
    }

    /// The value, if it was surely the same from this offset until now.
    pub(super) fn sure(&self, setting: Setting, floor: i64) -> Option<Option<u32>> {
        let values = self.values(setting, floor);
        let first = values.first().copied();
        first.filter(|first| values.iter().all(|it| it == first))
    }

    /// Whether a setting was ever to get this value.
    pub(super) fn has_had(&self, setting: Setting, value: u32) -> bool {
        self.values(setting, 0).contains(&Some(value))
    }
}

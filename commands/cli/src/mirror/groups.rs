//! The groups in `mirror status`, as their coordinators know them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_client::{ClientError, ClientResult, Target, now_ms, system};
use chronik_mirror::document::Names;
use chronik_model::NodeId;
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::handover::{
    HandoverEntry, HandoverRequest, HandoverResponse, HandoverStep, Standing,
};
use chronik_protocol::own::mirror::Field;
use serde_json::{Value, json};

use super::admin::Admin;
use crate::transfer::cluster::Cluster;

/// A new mirror holds the source's groups within this time, unless something is in the way.
const FIRST_HOLD: Duration = Duration::from_secs(10);
/// A large mirror copies its groups less often.
const FIRST_HOLD_PER_TOPIC: Duration = Duration::from_millis(10);
const PAUSE: Duration = Duration::from_millis(100);

/// The groups that a mirror holds or has opened.
#[derive(Debug)]
pub(super) struct Groups {
    /// By name.
    entries: Vec<HandoverEntry>,
    /// Why some are missing.
    failure: Option<ClientError>,
    read_ms: i64,
}

impl Groups {
    /// A broker that does not answer ends no status.
    pub(super) fn read(admin: &mut Admin, mirror: &str) -> Self {
        let (mut entries, mut failure) = (Vec::new(), None);
        for node in admin.client.nodes().unwrap_or_default() {
            match list(admin, node, mirror) {
                Ok(listed) => entries.extend(listed),
                Err(error) => failure = Some(error),
            }
        }
        entries.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Self {
            entries,
            failure,
            read_ms: now_ms(),
        }
    }

    /// The counts, and each note once for all groups that have it.
    pub(super) fn lines(&self) -> Vec<String> {
        let held: Vec<_> = self.entries.iter().filter(|it| !is_opened(it)).collect();
        let (following, moved) = (held.len(), self.entries.len() - held.len());
        let ages: Option<Vec<_>> = held.iter().map(|it| self.age_seconds(it)).collect();
        let age = match ages.map(|it| it.into_iter().max()) {
            Some(Some(seconds)) => format!(", with offsets up to {seconds} s old"),
            Some(None) => String::new(),
            None => ", with offsets of unknown age".to_owned(),
        };
        let counts = format!("groups: {following} at the source{age}; {moved} moved here");
        let mut notes = BTreeMap::new();
        for entry in self.entries.iter().filter(|it| !it.note.is_empty()) {
            notes.entry(&entry.note).or_insert((&entry.name, 0)).1 += 1;
        }
        let notes = notes.into_iter().map(|(note, (group, count))| match count {
            1 => format!("group {group}: {note}"),
            _ => format!("group {group} and {} more: {note}", count - 1),
        });
        let counts = (!self.entries.is_empty()).then_some(counts);
        let failure = self.failure.as_ref().map(ToString::to_string);
        counts.into_iter().chain(notes).chain(failure).collect()
    }

    pub(super) fn json(&self) -> Value {
        let rows = self.entries.iter().map(|it| {
            json!({
                "group": it.name,
                "state": if is_opened(it) { "open" } else { "held" },
                "offsets_age_seconds": self.age_seconds(it).filter(|_| !is_opened(it)),
                "reason": Some(&it.note).filter(|it| !it.is_empty()),
            })
        });
        rows.collect()
    }

    fn age_seconds(&self, entry: &HandoverEntry) -> Option<i64> {
        (entry.as_of_ms >= 0).then(|| (self.read_ms - entry.as_of_ms).max(0) / 1000)
    }
}

/// Waits until a new mirror holds those of the `chosen` groups that have offsets of these topics at the source. Until
/// then a consumer could join here, and would begin at its `auto.offset.reset`. Returns what is unsure when the time is over.
pub(super) fn wait_until_held(
    (admin, there): (&mut Admin, &mut Cluster),
    mirror: &str,
    chosen: &Names,
    topics: &BTreeSet<&str>,
) -> Option<String> {
    let deadline = system::now()
        + FIRST_HOLD
        + FIRST_HOLD_PER_TOPIC * u32::try_from(topics.len()).unwrap_or(0);
    let mut held = BTreeSet::new();
    let mut groups = there.some_groups();
    groups.retain(|name, _| chosen.has(name));
    let mut known = there.committed_at_once(&groups);
    for (group, listed) in groups {
        if held.contains(&group) {
            continue;
        }
        if system::now() >= deadline {
            return Some(format!(
                "there was no time to check that the mirror holds the groups from {group:?} on"
            ));
        }
        let is_reader = if listed.is_share {
            let ask = || there.share_starts(&group).unwrap_or_default();
            let starts = known.starts.remove(&group).unwrap_or_else(ask);
            starts.values().any(|it| topics.contains(it.topic.as_str()))
        } else {
            let ask = || there.committed(&group).unwrap_or_default();
            let offsets = known.offsets.remove(&group).unwrap_or_else(ask);
            offsets.iter().any(|it| topics.contains(it.topic.as_str()))
        };
        while is_reader && !held.contains(&group) {
            if system::now() >= deadline {
                return Some(format!(
                    "the mirror does not hold group {group:?} yet, or this cluster has a group of that name"
                ));
            }
            system::sleep(PAUSE);
            let entries = Groups::read(admin, mirror).entries.into_iter();
            held.extend(entries.map(|it| it.name));
        }
    }
    None
}

fn is_opened(entry: &HandoverEntry) -> bool {
    entry.standing == Ok(Standing::Opened)
}

fn list(admin: &mut Admin, node: NodeId, mirror: &str) -> ClientResult<Vec<HandoverEntry>> {
    let what = &format!("list the groups of node {}", node.0);
    let request = HandoverRequest {
        mirror: mirror.to_owned(),
        step: HandoverStep::List,
    };
    let request = OwnRequest::<{ ApiKey::Handover.code() }>(request.encode());
    let answer = admin.client.call(Target::Broker(node), &request)?;
    let answer = HandoverResponse::decode(&answer.0).map_err(|it| ClientError::cannot(what, it))?;
    match answer.error {
        Some(code) => Err(ClientError::refused(what, code.code(), None)),
        None => Ok(answer.entries),
    }
}

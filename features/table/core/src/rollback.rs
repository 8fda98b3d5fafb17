//! Whether another engine has made a snapshot current that lacks records. Each of our snapshots says which records it has.

use serde_json::{Value, json};

use crate::iceberg::{Metadata, Snapshot};
use crate::{Offsets, Progress};

/// In the summary of our snapshots.
const ENGINE: (&str, &str) = ("engine-name", "chronik");

/// What the current snapshot of a table that was rolled back has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rollback {
    /// The records below these offsets, which were all at this time in ms since 1970.
    To(Offsets, i64),
    /// Its writer was of a version that did not say, the snapshot that said it has expired, or none is current.
    Unknown,
}

impl Rollback {
    /// Other engines build on our snapshots, so the newest of ours among the ancestors says which records there are.
    pub(crate) fn of(metadata: &Metadata, progress: &Progress) -> Option<Self> {
        let mut all = metadata.snapshots().iter().filter(|it| is_ours(it));
        if metadata.current_snapshot_id().is_none() {
            let has_lost_all =
                metadata.snapshots().is_empty() && metadata.next_sequence_number() > 1;
            return (has_lost_all || all.next().is_some()).then_some(Self::Unknown);
        }
        let Some(ours) = newest_own(metadata) else {
            return progress.is_rolled_back.then_some(Self::Unknown);
        };
        let Some(told) = in_summary(ours, Progress::PROPERTY) else {
            let is_behind = all.any(|it| it.sequence_number > ours.sequence_number);
            return is_behind.then_some(Self::Unknown);
        };
        let Ok((offsets, complete_at_ms)) = serde_json::from_str(told) else {
            return Some(Self::Unknown);
        };
        (offsets != progress.offsets()).then_some(Self::To(offsets, complete_at_ms))
    }

    /// Whether [`Self::of`] can tell.
    pub(crate) fn is_visible(metadata: &Metadata) -> bool {
        metadata.current_snapshot_id().is_none() || newest_own(metadata).is_some()
    }

    /// Makes a snapshot with the same records show this by itself.
    pub(crate) fn keep_in(&self, snapshot: &mut Snapshot) {
        let told = match self {
            Self::To(offsets, complete_at_ms) => json!((offsets, complete_at_ms)),
            Self::Unknown => Value::Null,
        };
        if let Some(Value::Object(summary)) = snapshot.other.get_mut("summary") {
            summary.insert(ENGINE.0.to_owned(), ENGINE.1.into());
            summary.insert(Progress::PROPERTY.to_owned(), told.to_string().into());
        }
    }
}

/// Among the current snapshot and its ancestors.
fn newest_own(metadata: &Metadata) -> Option<&Snapshot> {
    let current = metadata.snapshot(metadata.current_snapshot_id()?);
    let ancestors = std::iter::successors(current, |it| metadata.snapshot(it.parent_snapshot_id?));
    (ancestors.take(metadata.snapshots().len())).find(|it| is_ours(it))
}

fn is_ours(snapshot: &Snapshot) -> bool {
    in_summary(snapshot, ENGINE.0) == Some(ENGINE.1)
}

fn in_summary<'a>(snapshot: &'a Snapshot, key: &str) -> Option<&'a str> {
    snapshot.other.get("summary")?.get(key)?.as_str()
}

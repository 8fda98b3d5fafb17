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
        let is_ours = |it: &&Snapshot| in_summary(it, ENGINE.0) == Some(ENGINE.1);
        let mut all = metadata.snapshots().iter().filter(is_ours);
        let Some(current_id) = metadata.current_snapshot_id() else {
            let has_lost_all =
                metadata.snapshots().is_empty() && metadata.next_sequence_number() > 1;
            return (has_lost_all || all.next().is_some()).then_some(Self::Unknown);
        };
        let current = metadata.snapshot(current_id);
        let ancestors =
            std::iter::successors(current, |it| metadata.snapshot(it.parent_snapshot_id?));
        let Some(ours) = ancestors.take(metadata.snapshots().len()).find(is_ours) else {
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

fn in_summary<'a>(snapshot: &'a Snapshot, key: &str) -> Option<&'a str> {
    snapshot.other.get("summary")?.get(key)?.as_str()
}

//! The last hour. Each node records its own share, and the node that is asked puts the shares together.
//!
//! Questions and answers count time from the moment of the question, so the clocks of the nodes need not agree.

mod recorder;
mod series;
mod thread;

use std::collections::BTreeMap;

use chronik_model::Form;
use serde::{Deserialize, Serialize};

pub(crate) use thread::Activity;

/// The time between two samples, and between two values of a chart.
pub(crate) const STEP_MS: i64 = 10_000;
/// The values of a chart.
const STEPS: i64 = 360;
/// Nothing is kept of a group with a longer id.
const MAX_NAME_BYTES: usize = 255;
/// Notes share a connection with Raft.
const MAX_NOTE_BYTES: usize = 128 << 10;
/// Of one note. Their readings fit into a note too, with at most 102 bytes each.
const MAX_SUBJECTS: usize = 1_000;
/// Of these subjects as JSON, which leaves room for the rest of the note.
const MAX_SUBJECT_BYTES: usize = MAX_NOTE_BYTES - (8 << 10);
/// Most topics of a group that an answer names. They fit into a note beside its hour.
const MAX_TOPICS: usize = 200;
/// Of [`ActivityAnswer::topics`].
const TOPICS_FORM: Form<'static> = Form::Field("group topics");
/// Tells a note from those of the status, which are JSON from their first byte on.
const NOTE_MARK: u8 = b'A';

/// Of a node or a topic: records in, bytes in and bytes out, each per second; then bytes on disk.
/// Of a group: lag in records and in seconds, members, and partitions that were not counted.
/// Of a mirrored topic: lag in offsets and in seconds, partitions that are being copied, and paused ones.
pub(crate) type Reading = [f64; 4];

/// What has a series.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Subject {
    /// The node that answers.
    Node,
    /// The partitions of a topic that it leads.
    Topic(String),
    /// A group that it coordinates.
    Group(String),
    /// The partitions of a mirrored topic that it leads. They have no series.
    Mirrored(String),
}

/// What a node is asked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ActivityQuestion {
    /// `None` in place of one that has no series anywhere.
    subjects: Vec<Option<Subject>>,
    /// Asks for the hour of the first subject. Its last step ends so many ms from now.
    hour_ahead_ms: Option<i64>,
}

/// What one node says.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ActivityAnswer {
    /// For each subject.
    pub(crate) now: Vec<Option<Reading>>,
    /// Oldest first. `None` before the node's start.
    pub(crate) hour: Vec<Option<Reading>>,
    /// With the hour of a group: the topics that count in its figures. `None` if they are not told.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) topics: Option<Vec<String>>,
}

/// What all nodes say.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ActivityAnswers {
    /// By `node.id`.
    pub(crate) by_node: BTreeMap<i32, ActivityAnswer>,
    /// The brokers that have not answered.
    pub(crate) silent: Vec<i32>,
}

/// What two nodes tell each other, with the number of the round. A note may be lost.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Note {
    /// A question.
    Ask(u64, ActivityQuestion),
    /// Its answer.
    Tell(u64, ActivityAnswer),
}

impl Subject {
    const fn is_kept(&self) -> bool {
        match self {
            Self::Node => true,
            Self::Topic(name) | Self::Group(name) | Self::Mirrored(name) => {
                name.len() <= MAX_NAME_BYTES
            }
        }
    }
}

impl ActivityQuestion {
    pub(crate) fn new(subjects: Vec<Subject>, hour_ahead_ms: Option<i64>) -> Self {
        let kept = |it: Subject| it.is_kept().then_some(it);
        Self {
            subjects: subjects.into_iter().map(kept).collect(),
            hour_ahead_ms,
        }
    }

    /// The question in parts that fit into a note each. There is at least one, and only the first asks for the hour.
    fn parts(&self) -> Vec<Self> {
        let (mut parts, mut bytes) = (Vec::new(), 0);
        let mut part = Self::new(Vec::new(), self.hour_ahead_ms);
        for subject in &self.subjects {
            let more = serde_json::to_vec(subject).map_or(0, |it| it.len());
            if part.subjects.len() == MAX_SUBJECTS || bytes + more > MAX_SUBJECT_BYTES {
                parts.push(std::mem::replace(&mut part, Self::new(Vec::new(), None)));
                bytes = 0;
            }
            part.subjects.push(subject.clone());
            bytes += more;
        }
        parts.push(part);
        parts
    }
}

impl Note {
    /// `None` if it is too large to be sent.
    #[must_use]
    pub(crate) fn encode(&self) -> Option<Vec<u8>> {
        let mut bytes = vec![NOTE_MARK];
        serde_json::to_writer(&mut bytes, self).ok()?;
        (bytes.len() <= MAX_NOTE_BYTES).then_some(bytes)
    }

    /// Whether the bytes are meant as such a note. This reads one byte.
    #[must_use]
    pub(crate) fn is_meant(bytes: &[u8]) -> bool {
        bytes.first() == Some(&NOTE_MARK) && bytes.len() <= MAX_NOTE_BYTES
    }

    /// `None` for bytes that are damaged or of a later version.
    #[must_use]
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes.strip_prefix(&[NOTE_MARK])?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_of_a_question_and_its_answer_fit_into_a_note() {
        let escaped = "\u{1}".repeat(MAX_NAME_BYTES);
        for (name, count, notes) in [("g", 0, 1), ("g", 5_000, 5), (&escaped, 200, 3)] {
            let whole = ActivityQuestion::new(vec![Subject::Group(name.to_owned()); count], None);
            let parts = whole.parts();
            assert_eq!(parts.len(), notes);
            assert!(parts.iter().flat_map(|it| &it.subjects).eq(&whole.subjects));
            for part in parts {
                let now = vec![Some([f64::MIN; 4]); part.subjects.len()];
                let answer = ActivityAnswer {
                    now,
                    ..ActivityAnswer::default()
                };
                assert!(Note::Tell(u64::MAX, answer).encode().is_some());
                assert!(Note::Ask(u64::MAX, part).encode().is_some());
            }
        }
    }
}

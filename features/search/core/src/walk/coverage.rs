//! For which offsets the answer of a walk is complete.

use std::ops::Range;

use chronik_model::{Offset, PartitionIndex, TopicName};
use serde_json::{Map, Value, json};

use super::{Lane, Walk};
use crate::cursor::{Cursor, Order, Place};
use crate::logs::Failure;

/// What a search has covered, with all its pages so far.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Coverage {
    /// By topic and index.
    pub partitions: Vec<Covered>,
}

/// What a search has covered of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Covered {
    /// Its topic.
    pub topic: TopicName,
    /// Its index.
    pub partition: PartitionIndex,
    /// Every hit at these offsets was given. `None` if the leader has not told its offsets.
    pub searched: Option<Range<Offset>>,
    /// What it had when the search began, less what was deleted before it was searched.
    pub log: Option<Range<Offset>>,
    /// Why this walk could not go on with it.
    pub failure: Option<Failure>,
}

impl Walk {
    /// What was covered so far.
    #[must_use]
    pub fn coverage(&self) -> Coverage {
        let searched = |Place { log, rest }: &Place| match self.cursor.order {
            _ if rest.is_empty() => log.clone(),
            Order::NewestFirst => rest.end..log.end,
            Order::OldestFirst | Order::AsStored => log.start..rest.start,
        };
        let covered = |lane: &Lane| Covered {
            topic: lane.topic.clone(),
            partition: lane.partition,
            searched: lane.place.as_ref().map(searched),
            log: lane.place.as_ref().map(|it| it.log.clone()),
            failure: lane.failure.clone(),
        };
        Coverage {
            partitions: self.lanes.iter().map(covered).collect(),
        }
    }

    /// The coverage for programs, with the remarks and the token to go on with.
    #[must_use]
    pub fn coverage_json(&self) -> Value {
        self.told(&self.coverage(), &self.cursor())
    }

    /// The same for the coverage and the cursor of an earlier step. The remarks are those of now.
    pub(crate) fn told(&self, coverage: &Coverage, cursor: &Cursor) -> Value {
        let ends = |range: &Option<Range<Offset>>| range.as_ref().map(|it| [it.start.0, it.end.0]);
        let partitions = (coverage.partitions.iter().zip(&self.lanes)).map(|(it, lane)| {
            let parts = [
                Some(("searched", json!(ends(&it.searched)))),
                Some(("log", json!(ends(&it.log)))),
                (lane.held_back.as_ref()).map(|it| ("held_back", json!([it.start, it.end]))),
                it.failure.as_ref().map(|it| ("failure", json!(it.why))),
            ];
            (it.name(), Value::from_iter(parts.into_iter().flatten()))
        });
        let mut told = json!({
            "complete": coverage.is_complete(),
            "next": (!coverage.is_complete()).then(|| cursor.token()),
            "partitions": partitions.collect::<Map<_, _>>(),
        });
        if let (Some(told), Value::Object(remarks)) = (told.as_object_mut(), self.remarks_json()) {
            told.extend(remarks);
        }
        told
    }
}

impl Coverage {
    /// Whether the search has reached its end. [`Walk::notes`] says what it could not see.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.partitions.iter().all(Covered::is_complete)
    }

    /// The partitions that could not be searched, each with the reason.
    pub fn failures(&self) -> impl Iterator<Item = (&Covered, &str)> {
        let all = self.partitions.iter();
        all.filter_map(|it| Some((it, it.failure.as_ref()?.why.as_str())))
    }
}

impl Covered {
    /// Whether every hit of this partition was given.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.log.is_some() && self.searched == self.log
    }

    /// `orders-3`.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition.0)
    }
}

//! A search and the place that it has reached, as a token that the client keeps.
//!
//! The token is JSON in base64 for URLs. It comes back from outside, and is checked like any request.

use std::collections::BTreeMap;
use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_model::{Offset, TopicName};
use serde::{Deserialize, Serialize};

use crate::doubt::Doubts;
use crate::hint::Hints;
use crate::logs::Topic;
use crate::query::{Clause, MAX_DEPTH, Query, QueryError};

/// A token of another version is refused. A field with a default needs no new one: nodes pass over what they do not know.
const VERSION: u8 = 1;
/// A level of brackets makes five levels of the tree at most.
const MAX_TREE_DEPTH: usize = 5 * (MAX_DEPTH + 2);

/// The order of hits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// Each partition backwards, the partitions merged by timestamp.
    NewestFirst,
    /// Each partition forwards, the partitions merged by timestamp.
    OldestFirst,
    /// One partition after the other, each forwards.
    AsStored,
}

/// All that is needed to begin a search or to go on with it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    version: u8,
    #[serde(with = "flat")]
    pub(crate) query: Query,
    pub(crate) order: Order,
    /// Hits so far.
    pub(crate) found: u64,
    /// Hits of a page over HTTP.
    pub(crate) size: usize,
    /// Whether those hits have their values.
    pub(crate) has_source: bool,
    /// Clients of a scroll take an empty page for the end. So it gets one only at the end, however long that takes.
    pub(crate) is_scroll: bool,
    pub(crate) topics: Vec<TopicPlaces>,
    /// Of the records that the places have moved over.
    #[serde(default, skip_serializing_if = "Doubts::is_empty")]
    pub(crate) doubts: Doubts,
    /// The hits that a page over HTTP has counted ahead, and whether those were all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) counted: Option<(u64, bool)>,
    /// Only the first page has them.
    #[serde(skip)]
    pub(crate) hints: Hints,
}

/// The places in one topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicPlaces {
    #[serde(with = "name")]
    pub(crate) name: TopicName,
    pub(crate) id: u128,
    /// By index. `None` until the leader has told the offsets.
    pub(crate) partitions: Vec<Option<Place>>,
    /// By index: offsets in which the query could match, and which an open transaction hid when the search began.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) held_back: BTreeMap<i32, Range<i64>>,
}

/// The place in one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "[i64; 4]", into = "[i64; 4]")]
pub(crate) struct Place {
    /// What the partition had when the search began, less what was deleted before it was searched.
    pub(crate) log: Range<Offset>,
    /// The part of it that may still have hits.
    pub(crate) rest: Range<Offset>,
}

impl Cursor {
    /// Hits of a page unless somebody asks for another number.
    pub(crate) const DEFAULT_SIZE: usize = 10;

    /// A search that has not begun.
    #[must_use]
    pub fn new(query: Query, order: Order, topics: &[Topic]) -> Self {
        let unopened = |topic: &Topic| TopicPlaces {
            name: topic.name.clone(),
            id: u128::from_be_bytes(topic.id.0),
            partitions: vec![None; topic.partitions],
            held_back: BTreeMap::new(),
        };
        Self {
            version: VERSION,
            query,
            order,
            found: 0,
            size: Self::DEFAULT_SIZE,
            has_source: true,
            is_scroll: false,
            topics: topics.iter().map(unopened).collect(),
            doubts: Doubts::default(),
            counted: None,
            hints: Hints::default(),
        }
    }

    /// The same search with the hints for its query.
    #[must_use]
    pub fn with_hints(self, hints: Hints) -> Self {
        Self { hints, ..self }
    }

    /// The token.
    #[must_use]
    pub fn token(&self) -> String {
        URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).expect("a cursor is JSON"))
    }

    /// The cursor of a token. `topics` are those of the cluster now.
    ///
    /// # Errors
    /// The text is no token, or one of its topics was deleted.
    pub fn from_token(token: &str, topics: &[Topic]) -> Result<Self, QueryError> {
        let json = URL_SAFE_NO_PAD.decode(token.trim()).unwrap_or_default();
        let cursor = serde_json::from_slice(&json).ok();
        let cursor = cursor.filter(|it: &Self| {
            it.version == VERSION && it.topics.is_sorted_by(|a, b| a.name < b.name)
        });
        let what = "is no token of a search: pass it on whole, or search again";
        let cursor = cursor.ok_or_else(|| QueryError::about(token, what))?;
        for TopicPlaces {
            name,
            id,
            partitions,
            ..
        } in &cursor.topics
        {
            let now = topics.iter().find(|it| it.name == *name);
            if now.is_none_or(|it| it.id.0 != id.to_be_bytes() || it.partitions < partitions.len())
            {
                let what = "was deleted after this search began: search again";
                return Err(QueryError::about(name.as_str(), what));
            }
        }
        Ok(cursor)
    }
}

impl TryFrom<[i64; 4]> for Place {
    type Error = &'static str;

    fn try_from(ends: [i64; 4]) -> Result<Self, Self::Error> {
        let [start, from, to, end] = ends.map(Offset);
        if start.0 < 0 || !ends.is_sorted() {
            return Err("offsets are out of order");
        }
        Ok(Self {
            log: start..end,
            rest: from..to,
        })
    }
}

impl From<Place> for [i64; 4] {
    fn from(Place { log, rest }: Place) -> Self {
        [log.start.0, rest.start.0, rest.end.0, log.end.0]
    }
}

mod name {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    use super::TopicName;

    pub(super) fn serialize<S: Serializer>(name: &TopicName, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(name.as_str())
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<TopicName, D::Error> {
        TopicName::new(&String::deserialize(from)?).map_err(D::Error::custom)
    }
}

/// A query as a list in which each node comes before its parts. Nested JSON would be deeper than serde_json reads.
mod flat {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{Clause, MAX_TREE_DEPTH, Query};

    /// The last number says how many parts follow.
    #[derive(Serialize, Deserialize)]
    enum Node {
        All(usize),
        AtLeast(usize, usize),
        Not,
        Is(Clause),
    }

    pub(super) fn serialize<S: Serializer>(query: &Query, out: S) -> Result<S::Ok, S::Error> {
        let (mut nodes, mut next) = (Vec::new(), vec![query]);
        while let Some(query) = next.pop() {
            let (node, parts) = match query {
                Query::All(parts) => (Node::All(parts.len()), &parts[..]),
                Query::AtLeast(count, parts) => (Node::AtLeast(*count, parts.len()), &parts[..]),
                Query::Not(part) => (Node::Not, std::slice::from_ref(&**part)),
                Query::Is(clause) => (Node::Is(clause.clone()), &[][..]),
            };
            nodes.push(node);
            next.extend(parts.iter().rev());
        }
        nodes.serialize(out)
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Query, D::Error> {
        let mut nodes = Vec::deserialize(from)?.into_iter();
        take(&mut nodes, MAX_TREE_DEPTH).ok_or_else(|| D::Error::custom("no query"))
    }

    fn take(nodes: &mut std::vec::IntoIter<Node>, depth: usize) -> Option<Query> {
        let (node, depth) = (nodes.next()?, depth.checked_sub(1)?);
        let mut parts = |count| -> Option<_> { (0..count).map(|_| take(nodes, depth)).collect() };
        Some(match node {
            Node::All(count) => Query::All(parts(count)?),
            Node::AtLeast(least, count) => Query::AtLeast(least, parts(count)?),
            Node::Not => parts(1)?.pop()?.negated(),
            Node::Is(clause) => Query::Is(clause),
        })
    }
}

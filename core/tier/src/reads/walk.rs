//! One reader's way from a head to its records. It remembers how far it has come, so it needs one item of the cache at a time.

use std::sync::Arc;

use bytes::Bytes;
use chronik_model::batch::{BatchError, batches, record_times};
use chronik_model::compression::Decompressor;
use chronik_model::tier::{Head, Link};
use chronik_model::{Offset, TopicPartition};

use super::cache::{Cache, Content, Key};
use super::loads::Part;
use super::{Outcome, Wanted};
use crate::format::FormatError;
use crate::job::Failure;
use crate::manifest::{AbortedList, Entry, Node};

#[derive(Debug, Clone)]
pub(super) struct Walk {
    /// The root from which it has come to its place.
    pub(super) root: Option<Link>,
    /// That root, and the pages since.
    pub(super) path: Vec<Key>,
    /// The log start when it began.
    start: Offset,
    from: Offset,
    min_ms: i64,
    /// While it looks for the largest timestamp: the largest so far. The totals tell it for all but the block of the log start.
    newest_ms: Option<i64>,
    place: Option<Node>,
    wants_aborted: bool,
    /// Of the object at its place.
    aborted: Option<Arc<AbortedList>>,
    is_over: bool,
}

/// Where a walk has arrived.
#[derive(Debug)]
pub(super) enum Next {
    /// At a block in the cache, in the object at its place.
    Block(Key, Bytes),
    /// Behind the last object.
    End,
}

impl Walk {
    pub(super) fn new(head: &Head, wanted: Wanted) -> Self {
        Self {
            root: head.root,
            path: Vec::new(),
            start: head.start,
            from: wanted.from().unwrap_or(head.start).max(head.start),
            min_ms: match wanted {
                Wanted::Time(ms) => ms,
                Wanted::Batches { .. } | Wanted::Newest => i64::MIN,
            },
            newest_ms: (wanted == Wanted::Newest).then_some(i64::MIN),
            place: None,
            wants_aborted: wanted.is_read_committed(),
            aborted: None,
            is_over: false,
        }
    }

    /// Whether it is still on its way to the answer of a question that is asked again.
    pub(super) fn serves(&self, head: &Head, wanted: Wanted) -> bool {
        let has_same_start = self.start == head.start || wanted.from() >= Some(head.start);
        !self.is_over && has_same_start && self.wants_aborted == wanted.is_read_committed()
    }

    /// Begins anew. A reader of batches stays in its object.
    pub(super) fn turn_to(&mut self, head: &Head, wanted: Wanted) {
        let old = std::mem::replace(self, Self::new(head, wanted));
        let has_it = |entry: &Entry| (entry.span.first..entry.span.end).contains(&self.from);
        if wanted.from().is_some() && old.entry().is_some_and(has_it) {
            (self.root, self.place, self.aborted) = (old.root, old.place, old.aborted);
        }
    }

    /// The object at its place.
    pub(super) const fn entry(&self) -> Option<&Entry> {
        match &self.place {
            Some(Node::Object(entry)) => Some(entry),
            Some(Node::Page(_)) | None => None,
        }
    }

    /// Goes on until it has arrived. The error is what it needs first.
    pub(super) fn advance(
        &mut self,
        partition: TopicPartition,
        head: &Head,
        cache: &Cache,
    ) -> Result<Next, Box<Part>> {
        loop {
            let part = match &self.place {
                None => {
                    self.root = head.root;
                    self.path.clear();
                    let Some(root) = head.root.filter(|_| self.may_find_in(head)) else {
                        return Ok(Next::End);
                    };
                    Part::root(partition, root)
                }
                Some(Node::Page(branch)) => Part::page(partition, *branch),
                Some(Node::Object(entry)) => {
                    let list = entry
                        .aborted
                        .filter(|_| self.wants_aborted && self.aborted.is_none());
                    match (entry.seek(self.from, self.min_ms), list) {
                        (Some(_), Some(link)) => Part::aborted(partition, link),
                        (Some(index), None) => Part::blocks(partition, entry, index..index + 1),
                        (None, _) => {
                            self.leave();
                            continue;
                        }
                    }
                }
            };
            match cache.get(&part.first_key()) {
                None => return Err(Box::new(part)),
                Some(Content::Block(bytes)) => {
                    return Ok(Next::Block(part.first_key(), bytes.clone()));
                }
                Some(Content::Aborted(list)) => self.aborted = Some(Arc::clone(list)),
                Some(Content::Nodes(nodes)) if self.enter(nodes) => {
                    self.path.push(part.first_key())
                }
                Some(Content::Nodes(_)) if self.place.is_some() => self.leave(),
                Some(Content::Nodes(_)) => return Ok(Next::End),
            }
        }
    }

    /// The answer at the place where it has arrived. With `None` it has to advance further.
    pub(super) fn answer(&mut self, next: Next, wanted: Wanted, cache: &Cache) -> Option<Outcome> {
        assert!(!self.is_over, "a walk answers once");
        let outcome = match (next, wanted) {
            (Next::End, _) => Some(Outcome::Nothing),
            (Next::Block(key, _), Wanted::Batches { max_bytes, .. }) => {
                Some(self.take_batches(key, max_bytes, cache))
            }
            (Next::Block(key, bytes), Wanted::Time(_) | Wanted::Newest) => {
                let found = self.search(key.1, &bytes);
                found.unwrap_or_else(|_| Some(unreadable(key)))
            }
        };
        self.is_over = outcome.is_some();
        outcome
    }

    fn may_find_in(&self, head: &Head) -> bool {
        self.from < head.all.end && self.min_ms <= head.max_timestamp_ms
    }

    fn enter(&mut self, nodes: &[Node]) -> bool {
        let index = Node::seek(nodes, self.from, self.min_ms);
        let Some((node, later)) = index.and_then(|it| nodes.get(it..)?.split_first()) else {
            return false;
        };
        self.note_times(later.iter().map(|it| it.span().max_timestamp_ms).max());
        (self.place, self.aborted) = (Some(node.clone()), None);
        true
    }

    /// The timestamp that has led here is that of a record before `from`.
    fn leave(&mut self) {
        let end = self.place.take().map(|node| node.span().end);
        self.from = self.from.max(end.expect("a walk leaves a node"));
    }

    fn note_times(&mut self, largest_ms: Option<i64>) {
        self.newest_ms = self.newest_ms.map(|ms| ms.max(largest_ms.unwrap_or(ms)));
    }

    /// Takes batches from the block at `key` and from those behind it, as far as they are in memory.
    fn take_batches(&self, key: Key, max_bytes: usize, cache: &Cache) -> Outcome {
        let (mut pieces, mut next_offset, mut total) = (Vec::new(), self.from, 0);
        let (mut index, mut is_full) = (key.1, false);
        while !is_full && let Some(Content::Block(block)) = cache.get(&(key.0, index)) {
            let (mut start, mut end) = (0, 0);
            for view in batches(block) {
                let Ok(view) = view else {
                    return unreadable(key);
                };
                let (bytes, behind) = (view.bytes().len(), view.header().next_offset());
                is_full = total > 0 && total + bytes > max_bytes;
                if is_full {
                    break;
                }
                end += bytes;
                if total == 0 && behind <= self.from {
                    start = end;
                } else {
                    (total, next_offset) = (total + bytes, behind);
                }
            }
            if total == 0 || !is_full && end < block.len() {
                return unreadable(key);
            }
            pieces.extend(Some(block.slice(start..end)).filter(|it| !it.is_empty()));
            index += 1;
        }
        let lacks_list =
            self.aborted.is_none() && self.entry().is_some_and(|it| it.aborted.is_some());
        assert!(
            !(self.wants_aborted && lacks_list),
            "aborted transactions are loaded before their batches"
        );
        let lists = self.aborted.iter().filter(|_| self.wants_aborted);
        let mut aborted: Vec<_> = (lists.flat_map(|list| &list.0.0).copied())
            .filter(|it| it.marker_offset >= self.from && it.first_offset < next_offset)
            .collect();
        aborted.sort_unstable_by_key(|it| it.first_offset);
        Outcome::Batches {
            pieces,
            next_offset,
            aborted,
        }
    }

    /// Looks through the records of a block.
    fn search(&mut self, index: usize, block: &[u8]) -> Result<Option<Outcome>, BatchError> {
        let (mut scratch, mut largest_ms) = (Decompressor::new(), None);
        for view in batches(block) {
            let view = view?;
            let header = view.header();
            if header.next_offset() <= self.from || header.max_timestamp() < self.min_ms {
                continue;
            }
            let mut found = None;
            record_times(&view, &mut scratch, |offset, ms| {
                if offset >= self.from && ms >= self.min_ms {
                    found.get_or_insert((offset, ms));
                    largest_ms = largest_ms.max(Some(ms));
                }
            })?;
            if let Some((offset, timestamp_ms)) = found.filter(|_| self.newest_ms.is_none()) {
                return Ok(Some(Outcome::Record {
                    offset,
                    timestamp_ms,
                    leader_epoch: header.leader_epoch(),
                }));
            }
        }
        let blocks = self
            .entry()
            .and_then(|it| it.blocks.get(index..)?.split_first());
        let (this, later) = blocks.expect("the block is one of the object at its place");
        let (end, later_ms) = (this.end, later.iter().map(|it| it.max_timestamp_ms).max());
        self.note_times(largest_ms.max(later_ms));
        match self.newest_ms.take() {
            Some(ms) => (self.min_ms, self.place) = (ms, None),
            None => self.from = end,
        }
        Ok(None)
    }
}

fn unreadable(key: Key) -> Outcome {
    let error = FormatError::Invalid("a block does not have the batches that its entry says");
    Outcome::Failed(Failure::Damaged(key.0.to_string(), error))
}

//! The transactions that have records in the bucket, and no marker there.
//!
//! Only decided records are uploaded, but a head may end before their marker. If the log behind it is lost, the lists of aborted
//! transactions alone know the outcome. A base may lack such a producer, so the last batches are read.

use std::collections::BTreeMap;

use chronik_model::batch::{BatchHeader, ControlKind, batches};
use chronik_model::tier::Head;
use chronik_model::{Offset, ProducerId, TopicPartition};

use crate::job::{Failure, Job};
use crate::manifest::{AbortedList, Base, Entry};
use crate::object::RetryPolicy;
use crate::tree::Tree;

/// Lists the producers of a base that may lack a marker, as [`Question::unmarked`] does. Their bytes are those of storage.
pub type UnmarkedOfBase = fn(&[u8]) -> Vec<(ProducerId, Offset)>;

/// What a new leader asks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Question {
    /// The committed head.
    pub head: Head,
    /// The transactions that lack a marker in its log, each with the offset of one record. `None` if it begins anew at the base.
    pub unmarked: Option<Vec<(ProducerId, Offset)>>,
}

/// How the objects of a head end.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ending {
    /// That of the root.
    pub base: Base,
    /// By producer: the last batch of a transaction without a marker, and its outcome. One that was asked for is missing if its
    /// records are deleted, compacted away or lost.
    pub outcomes: BTreeMap<ProducerId, (BatchHeader, ControlKind)>,
}

/// Reads the root, and as many of the last batches as a transaction can span. It holds one block at a time.
#[must_use]
pub fn ending(
    partition: TopicPartition,
    question: Question,
    of_base: UnmarkedOfBase,
    retry_policy: RetryPolicy,
) -> Job<Result<Ending, Failure>> {
    Job::new(retry_policy, async move |io| {
        let head = question.head;
        let mut tree = Tree::open(&io, partition, &head).await?;
        let (base, outcomes) = (tree.root.base.clone(), BTreeMap::new());
        // Clients choose the timestamps, so under a root of level 1 nothing else bounds a transaction.
        let from =
            (base.longest_transaction()).map_or(head.start, |offsets| head.all.end - offsets);
        let unmarked = (question.unmarked).unwrap_or_else(|| of_base(&base.producers));
        let mut ending = Ending { base, outcomes };
        ending.scan(&mut tree, from.max(head.start)).await?;
        for (producer_id, offset) in unmarked {
            if offset >= head.start && !ending.outcomes.contains_key(&producer_id) {
                let found = unless_lost(look_up(&mut tree, producer_id, offset).await)?;
                ending.outcomes.extend(found.map(|it| (producer_id, it)));
            }
        }
        Ok(ending)
    })
}

impl Ending {
    /// Takes in the batches from an offset on. It goes on behind an object or a page that is lost.
    async fn scan(&mut self, tree: &mut Tree, mut from: Offset) -> Result<(), Failure> {
        for end in Vec::from_iter(tree.root.nodes.iter().map(|it| it.span().end)) {
            while from < end
                && let Some(entry) = unless_lost(tree.find(from).await)?
            {
                unless_lost(self.scan_object(tree, &entry, from).await)?;
                from = entry.span.end;
            }
            from = from.max(end);
        }
        Ok(())
    }

    async fn scan_object(
        &mut self,
        tree: &Tree,
        entry: &Entry,
        from: Offset,
    ) -> Result<(), Failure> {
        let aborted = tree.aborted(entry).await?;
        for block in entry.placed_blocks().filter(|it| it.1.end > from) {
            for header in transactional(&tree.block(entry, block).await?) {
                match header.is_control() {
                    true => self.outcomes.remove(&header.producer_id()),
                    false => {
                        (self.outcomes).insert(header.producer_id(), outcome(header, &aborted))
                    }
                };
            }
        }
        Ok(())
    }
}

/// The batch of a producer that has this offset, with its outcome.
async fn look_up(
    tree: &mut Tree,
    producer_id: ProducerId,
    offset: Offset,
) -> Result<Option<(BatchHeader, ControlKind)>, Failure> {
    let Some(entry) = tree.find(offset).await? else {
        return Ok(None);
    };
    let block = entry.placed_blocks().find(|it| it.1.end > offset);
    let block = block.expect("an object ends with its last block");
    let (bytes, aborted) = (
        tree.block(&entry, block).await?,
        tree.aborted(&entry).await?,
    );
    let has_offset = |it: &BatchHeader| (it.base_offset()..it.next_offset()).contains(&offset);
    let found = transactional(&bytes).find(has_offset);
    let found = found.filter(|it| it.producer_id() == producer_id && !it.is_control());
    Ok(found.map(|it| outcome(it, &aborted)))
}

fn transactional(block: &[u8]) -> impl Iterator<Item = BatchHeader> {
    let headers = batches(block).map_while(Result::ok).map(|it| *it.header());
    headers.filter(|it| it.is_transactional() && it.has_producer_id())
}

fn outcome(header: BatchHeader, aborted: &AbortedList) -> (BatchHeader, ControlKind) {
    match aborted.of_batch(&header) {
        Some(_) => (header, ControlKind::Abort),
        None => (header, ControlKind::Commit),
    }
}

/// Nobody reads the records of a missing or damaged object, so it must not keep its partition without a leader.
fn unless_lost<T: Default>(result: Result<T, Failure>) -> Result<T, Failure> {
    match result {
        Err(failure) if failure.is_absent() || matches!(failure, Failure::Damaged(..)) => {
            Ok(T::default())
        }
        result => result,
    }
}

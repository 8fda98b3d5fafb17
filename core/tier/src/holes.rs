//! The offsets of a partition that the bucket can not give back, because objects are missing or damaged.

use std::collections::BTreeMap;
use std::ops::Range;

use chronik_model::tier::Head;
use chronik_model::{Offset, TopicPartition};

use crate::format::FormatError;
use crate::job::{Failure, Io, Job};
use crate::manifest::{Entry, Node};
use crate::name::{self, Kind, Name};
use crate::object::{ObjectError, RetryPolicy};
use crate::tree::Tree;

/// Names that are listed at once.
const LISTED_NAMES: usize = 1000;

/// What one bad object costs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hole {
    /// The offsets that need it, from the log start on.
    pub offsets: Range<Offset>,
    /// Names the object.
    pub failure: Failure,
}

/// A partition's folder beside its head.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inventory {
    /// In the order of offsets.
    pub holes: Vec<Hole>,
    /// Bytes of batches that were uploaded after the head, or of all if it has no root. Its leader would delete them.
    pub unknown_bytes: u64,
}

/// Compares the manifest of `head` with a listing. It reads no record, so it finds damage in those only by their size.
#[must_use]
pub fn inventory(
    (partition, head): (TopicPartition, Head),
    retry_policy: RetryPolicy,
) -> Job<Result<Inventory, Failure>> {
    Job::new(retry_policy, async move |io| {
        let sizes = list_folder(&io, partition).await?;
        let check = |name: Name, bytes: u64| match sizes.get(&name) {
            Some(found) if *found >= bytes => Ok(()),
            Some(_) => Err(Failure::Damaged(
                name.to_string(),
                FormatError::Invalid("it is cut"),
            )),
            None => Err(Failure::Store(name.to_string(), ObjectError::Absent)),
        };
        let is_listed = async |_: &Tree, entry: &Entry| {
            check(Kind::Log.of(partition, entry.id), entry.span.bytes)?;
            let mut lists = entry.aborted.iter();
            lists.try_for_each(|it| check(Kind::Aborted.of(partition, it.id), it.bytes.into()))
        };
        // A directory that is gone has an empty listing, and answers no read.
        let root = head.root.filter(|_| head.has_records());
        let holes = match root.map(|it| check(Kind::Root.of(partition, it.id), it.bytes.into())) {
            Some(Err(failure)) => vec![Hole {
                offsets: head.start..head.all.end,
                failure,
            }],
            Some(Ok(())) | None => {
                find(&io, (partition, head), head.start, usize::MAX, is_listed).await?
            }
        };
        let unknown = sizes.iter().filter(|(Name { kind, id, .. }, _)| {
            let is_newer = id.stamp >= head.floor || id.first >= head.all.end;
            *kind == Kind::Log && (is_newer || head.root.is_none())
        });
        let unknown_bytes = unknown.map(|it| *it.1).fold(0, u64::saturating_add);
        Ok(Inventory {
            holes,
            unknown_bytes,
        })
    })
}

/// Reads and checks the objects of `head` that end behind `from`, and shows their batches to `look`, up to the first hole. An
/// error of `look` ends the job.
pub fn read_to_hole(
    of: (TopicPartition, Head),
    from: Offset,
    retry_policy: RetryPolicy,
    look: impl Fn(&[u8]) -> Result<(), String> + 'static,
) -> Job<Result<Option<Hole>, Failure>> {
    Job::new(retry_policy, async move |io| {
        let read = async |tree: &Tree, entry: &Entry| {
            look(&tree.read(entry).await?.bytes).map_err(Failure::Host)
        };
        Ok(find(&io, of, from, 1, read).await?.pop())
    })
}

/// The first `limit` holes that end behind `from`. Each has at least one offset.
async fn find(
    io: &Io,
    (partition, head): (TopicPartition, Head),
    from: Offset,
    limit: usize,
    check: impl AsyncFn(&Tree, &Entry) -> Result<(), Failure>,
) -> Result<Vec<Hole>, Failure> {
    let hole = |offsets, failure: Failure| match failure.bad_object() {
        Some(_) => Ok(Hole { offsets, failure }),
        None => Err(failure),
    };
    let (mut at, mut holes) = (from, Vec::new());
    if at >= head.all.end {
        return Ok(holes);
    }
    let mut tree = match Tree::open(io, partition, &head).await {
        Ok(tree) => tree,
        Err(failure) => return Ok(vec![hole(at..head.all.end, failure)?]),
    };
    let mut ahead = Vec::from_iter(tree.root.nodes.iter().rev().cloned());
    while holes.len() < limit && at < head.all.end {
        let Some(node) = ahead.pop() else {
            let short = FormatError::Invalid("its objects end before its head does");
            let failure = Failure::Damaged(name::of_partition(partition), short);
            holes.push(hole(at..head.all.end, failure)?);
            break;
        };
        let end = node.span().end;
        let checked = match &node {
            _ if end <= at => continue,
            Node::Object(entry) => check(&tree, entry).await.map(|()| at = end),
            Node::Page(branch) => {
                let children = tree.page(branch).await;
                children.map(|it| ahead.extend(it.iter().rev().cloned()))
            }
        };
        if let Err(failure) = checked {
            holes.push(hole(at..end, failure)?);
            at = end;
        }
    }
    Ok(holes)
}

/// The sizes of a partition's objects.
async fn list_folder(io: &Io, partition: TopicPartition) -> Result<BTreeMap<Name, u64>, Failure> {
    let (folder, mut after) = (name::of_partition(partition), String::new());
    let mut sizes = BTreeMap::new();
    loop {
        let listed = io.list(&folder, &after, LISTED_NAMES).await?;
        let objects = listed.iter();
        sizes.extend(objects.filter_map(|it| Some((Name::parse(partition, &it.name)?, it.bytes))));
        match listed.last() {
            Some(last) if listed.len() == LISTED_NAMES => after.clone_from(&last.name),
            Some(_) | None => return Ok(sizes),
        }
    }
}

//! Reading and changing a manifest. A change writes new pages for the paths that it touches, and leaves the old tree as it is.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use chronik_model::tier::{Head, Link, ObjectId, Stamp};
use chronik_model::{Offset, TopicPartition, mutant};

use crate::ask::Batches;
use crate::format::{self, MAX_SEALED_BYTES, Sealed};
use crate::job::{Failure, Io};
use crate::manifest::{AbortedList, Block, Branch, Entry, Node, Page, Root, Span, Survey};
use crate::name::{Kind, Name};
use crate::object::ObjectOp;

/// The manifest of one head. It keeps one page of each height, so a walk in the order of offsets reads each page once.
pub(crate) struct Tree {
    io: Io,
    partition: TopicPartition,
    link: Option<Link>,
    pub(crate) root: Root,
    /// The root can not be read. Its objects are all below the log start, and only a sweep finds them.
    pub(crate) hides_objects: bool,
    path: BTreeMap<u32, (ObjectId, Rc<[Node]>)>,
}

/// Writes the objects of one leader, each under a name of its own.
#[derive(Debug)]
pub(crate) struct Writer {
    pub(crate) partition: TopicPartition,
    pub(crate) incarnation: u64,
    /// The stamp of the next object.
    pub(crate) next: Stamp,
    /// A PUT has failed, so there may be an orphan.
    pub(crate) has_littered: bool,
}

/// A change of a tree.
#[derive(Debug, Default)]
pub(crate) struct Edit {
    /// Objects that end at or below this offset go.
    pub(crate) start: Offset,
    /// In the order of offsets. Each takes the place of the objects that it overlaps, or is appended.
    pub(crate) entries: Vec<Entry>,
}

/// Something that a new tree no longer reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dropped {
    /// This object alone.
    Object(Kind, ObjectId),
    /// A page with all that is under it.
    Subtree(Branch),
}

impl Tree {
    /// A tree without objects, and without a root in the bucket.
    pub(crate) fn empty(io: &Io, partition: TopicPartition) -> Self {
        Self {
            io: io.clone(),
            partition,
            link: None,
            root: Root::default(),
            hides_objects: false,
            path: BTreeMap::new(),
        }
    }

    /// A root that reaches no record is not needed: if it is missing or damaged, the tree is empty.
    pub(crate) async fn open(
        io: &Io,
        partition: TopicPartition,
        head: &Head,
    ) -> Result<Self, Failure> {
        let mut tree = Self::empty(io, partition);
        if let Some(link) = &head.root {
            match tree.linked(Kind::Root, link).await {
                Err(failure) if failure.bad_object().is_some() && !head.has_records() => {
                    tree.hides_objects = head.all.bytes > 0;
                }
                root => tree.root = root?,
            }
            tree.link = head.root;
        }
        Ok(tree)
    }

    pub(crate) async fn page(&mut self, branch: &Branch) -> Result<Rc<[Node]>, Failure> {
        let id = branch.link.id;
        if let Some((_, nodes)) = self.path.get(&branch.height).filter(|it| it.0 == id) {
            return Ok(Rc::clone(nodes));
        }
        let name = Kind::Page.of(self.partition, id).to_string();
        let range = 0..branch.link.bytes.into();
        let nodes = self.io.get(&name, range, |it| branch.open(&it)).await?;
        let nodes = Rc::from(nodes);
        self.path.insert(branch.height, (id, Rc::clone(&nodes)));
        Ok(nodes)
    }

    /// The nodes from the root down to the first object that ends behind `offset`.
    pub(crate) async fn descend(&mut self, offset: Offset) -> Result<Vec<Node>, Failure> {
        let pick = |nodes: &[Node]| nodes.get(Node::seek(nodes, offset, i64::MIN)?).cloned();
        let mut path = Vec::from_iter(pick(&self.root.nodes));
        while let Some(&Node::Page(branch)) = path.last() {
            let Some(child) = pick(&self.page(&branch).await?) else {
                unreachable!("a page ends where its branch says");
            };
            path.push(child);
        }
        Ok(path)
    }

    /// The first object that ends behind `offset`.
    pub(crate) async fn find(&mut self, offset: Offset) -> Result<Option<Entry>, Failure> {
        Ok(match self.descend(offset).await?.pop() {
            Some(Node::Object(entry)) => Some(entry),
            Some(Node::Page(_)) | None => None,
        })
    }

    /// Bytes of the objects that end behind `offset`.
    pub(crate) async fn bytes_from(&mut self, offset: Offset) -> Result<u64, Failure> {
        let mut nodes: Rc<[Node]> = self.root.nodes.as_slice().into();
        let mut bytes = 0;
        loop {
            let before = nodes.partition_point(|node| node.span().end <= offset);
            let later = nodes.get(before..).unwrap_or_default();
            let total = |nodes| Span::of(nodes).map_or(0, |it| it.bytes);
            let Some((&Node::Page(branch), rest)) = later.split_first() else {
                return Ok(total(later).saturating_add(bytes));
            };
            bytes = total(rest).saturating_add(bytes);
            nodes = self.page(&branch).await?;
        }
    }

    /// Whether the object belongs to this tree.
    pub(crate) async fn reaches(&mut self, name: &Name) -> Result<bool, Failure> {
        if name.kind == Kind::Root {
            return Ok(self.link.is_some_and(|link| link.id == name.id));
        }
        let path = self.descend(name.id.first).await?;
        let mut objects = path.iter().flat_map(Dropped::objects_of);
        Ok(objects.any(|it| it == Dropped::Object(name.kind, name.id)))
    }

    /// The aborted transactions with batches in an object.
    pub(crate) async fn aborted(&self, entry: &Entry) -> Result<AbortedList, Failure> {
        match &entry.aborted {
            Some(link) => self.linked(Kind::Aborted, link).await,
            None => Ok(AbortedList::default()),
        }
    }

    /// One of [`Entry::placed_blocks`], checked.
    pub(crate) async fn block(
        &self,
        entry: &Entry,
        (place, block): (Range<u64>, &Block),
    ) -> Result<Bytes, Failure> {
        let name = Kind::Log.of(self.partition, entry.id).to_string();
        let open = |bytes: Bytes| Ok(bytes.slice_ref(block.take(&mut &*bytes)?));
        self.io.get(&name, place, open).await
    }

    /// A whole object, checked.
    pub(crate) async fn read(&self, entry: &Entry) -> Result<Batches, Failure> {
        let aborted = self.aborted(entry).await?;
        let name = Kind::Log.of(self.partition, entry.id).to_string();
        let open = |bytes: Bytes| entry.verify(&bytes).map(|()| bytes);
        Ok(Batches {
            bytes: self.io.get(&name, 0..entry.span.bytes, open).await?,
            aborted: aborted.0.0,
        })
    }

    /// The nodes of the root after `edit`, with at most `fanout` of each height. The new pages are written, and the root is not.
    pub(crate) async fn edited(
        &mut self,
        edit: &Edit,
        fanout: usize,
        writer: &mut Writer,
        dropped: &mut Vec<Dropped>,
    ) -> Result<Vec<Node>, Failure> {
        let old = self.root.nodes.clone();
        let end = old.last().map(|node| node.span().end);
        let mut nodes = self.rewrite(&old, edit, writer, dropped).await?;
        let is_new = |entry: &&Entry| !old.iter().any(|it| it.span().overlaps(entry.span));
        let appended = edit.entries.iter().filter(is_new);
        nodes.extend(appended.cloned().map(Node::Object));
        assert!(nodes.last().is_none_or(|it| Some(it.span().end) >= end));
        let mut height = 0;
        while nodes.first().is_some_and(|it| it.height() >= height) {
            let from = nodes.partition_point(|it| it.height() > height);
            if nodes.partition_point(|it| it.height() >= height) - from > fanout {
                let page = nodes.drain(from..from + fanout).collect();
                nodes.insert(from, writer.page(&self.io, page).await?);
            } else {
                height += 1;
            }
        }
        dropped.extend(self.link.map(|link| Dropped::Object(Kind::Root, link.id)));
        Ok(nodes)
    }

    async fn rewrite(
        &mut self,
        nodes: &[Node],
        edit: &Edit,
        writer: &mut Writer,
        dropped: &mut Vec<Dropped>,
    ) -> Result<Vec<Node>, Failure> {
        let mut kept = Vec::new();
        for node in nodes {
            let span = node.span();
            let before = edit.entries.partition_point(|it| it.span.end <= span.first);
            let successor = edit.entries.get(before).filter(|it| it.span.overlaps(span));
            match node {
                _ if successor.is_none() && node.oldest().end > edit.start => {
                    kept.push(node.clone())
                }
                Node::Object(_) => {
                    dropped.extend(Dropped::objects_of(node));
                    // An entry stands where the first of those stood that it replaces.
                    let is_first = |it: &&Entry| it.span.first == span.first;
                    kept.extend(successor.filter(is_first).cloned().map(Node::Object));
                }
                Node::Page(branch) if successor.is_none() && span.end <= edit.start => {
                    dropped.push(Dropped::Subtree(*branch));
                }
                Node::Page(branch) => {
                    let children = self.page(branch).await?;
                    let left = Box::pin(self.rewrite(&children, edit, writer, dropped)).await?;
                    dropped.extend(Dropped::objects_of(node));
                    if !left.is_empty() {
                        kept.push(writer.page(&self.io, left).await?);
                    }
                }
            }
        }
        Ok(kept)
    }

    async fn linked<T: Sealed>(&self, kind: Kind, link: &Link) -> Result<T, Failure> {
        let name = kind.of(self.partition, link.id).to_string();
        let range = 0..link.bytes.min(MAX_SEALED_BYTES).into();
        self.io
            .get(&name, range, |it| T::open_linked(&it, link))
            .await
    }
}

impl Writer {
    /// Writes a `log` object, and the list of its aborted transactions if it has any.
    ///
    /// The batches are let go before they are read back, so that they are in memory once. Their checksums prove the copy.
    pub(crate) async fn log(
        &mut self,
        io: &Io,
        batches: Batches,
        survey: Survey,
    ) -> Result<Entry, Failure> {
        let (Batches { bytes, aborted }, span) = (batches, survey.span);
        let aborted = if mutant!(AbortedListLeftOut) {
            Vec::new()
        } else {
            aborted
        };
        let list = AbortedList::within(aborted, &bytes);
        let put = async move |name| {
            let bytes = bytes.clone();
            io.send(ObjectOp::Put { name, bytes }).await.map(drop)
        };
        let mut entry = Entry {
            id: self.write(io, Kind::Log, span.first, put).await?,
            span,
            blocks: survey.blocks,
            aborted: None,
        };
        let name = Kind::Log.of(self.partition, entry.id).to_string();
        let prove = |found: Bytes| match mutant!(UploadNotReadBack) {
            true => Ok(()),
            false => entry.verify(&found),
        };
        let mut result = io.get(&name, 0..span.bytes, prove).await;
        if result.is_ok() && !list.0.0.is_empty() {
            let link = self.seal(io, Kind::Aborted, span.first, &list).await;
            result = link.map(|link| entry.aborted = Some(link));
        }
        self.has_littered |= result.is_err();
        result.map(|()| entry)
    }

    /// A writer for one call of [`Self::log`] beside others. It has the names for all its tries.
    pub(crate) fn split(&mut self, io: &Io) -> Self {
        let next = self.next;
        self.next.number += 2 * u64::from(io.retry_policy.tries.max(1));
        Self { next, ..*self }
    }

    /// Each try has a new name: a PUT that has failed may arrive later, and damaged.
    async fn write(
        &mut self,
        io: &Io,
        kind: Kind,
        first: Offset,
        put: impl AsyncFn(String) -> Result<(), Failure>,
    ) -> Result<ObjectId, Failure> {
        let mut last = None;
        io.persist(async || {
            let again = last.filter(|_| mutant!(ObjectNameUsedTwice));
            let id = again.unwrap_or_else(|| self.name(first));
            self.has_littered |= last.replace(id).is_some();
            put(kind.of(self.partition, id).to_string())
                .await
                .map(|()| id)
        })
        .await
        .inspect_err(|_| self.has_littered = true)
    }

    /// Writes an object of the manifest, and reads it back.
    pub(crate) async fn seal(
        &mut self,
        io: &Io,
        kind: Kind,
        first: Offset,
        value: &impl Sealed,
    ) -> Result<Link, Failure> {
        let sealed = value.seal();
        let bytes = u32::try_from(sealed.len()).ok();
        let bytes = bytes.filter(|it| *it <= MAX_SEALED_BYTES).ok_or_else(|| {
            Failure::Host(format!("the manifest has a part of {} bytes", sealed.len()))
        })?;
        let put = async |name: String| io.put_and_compare(&name, &sealed).await;
        Ok(Link {
            id: self.write(io, kind, first, put).await?,
            bytes,
            checksum: format::checksum(&sealed),
        })
    }

    async fn page(&mut self, io: &Io, nodes: Vec<Node>) -> Result<Node, Failure> {
        let first = nodes.first().expect("a page has nodes").span().first;
        let page = Page(nodes);
        let link = self.seal(io, Kind::Page, first, &page).await?;
        Ok(Node::Page(
            Branch::of(link, &page.0).expect("a page has nodes"),
        ))
    }

    const fn name(&mut self, first: Offset) -> ObjectId {
        let stamp = self.next;
        self.next.number += 1;
        ObjectId {
            first,
            stamp,
            incarnation: self.incarnation,
        }
    }
}

impl Dropped {
    /// The objects that a node names itself.
    pub(crate) fn objects_of(node: &Node) -> impl Iterator<Item = Self> + use<> {
        let (own, list) = match node {
            Node::Object(entry) => (Self::Object(Kind::Log, entry.id), entry.aborted),
            Node::Page(branch) => (Self::Object(Kind::Page, branch.link.id), None),
        };
        std::iter::once(own).chain(list.map(|link| Self::Object(Kind::Aborted, link.id)))
    }
}

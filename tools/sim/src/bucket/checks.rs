//! What must hold of a bucket, whatever has happened. What readers get from it is judged with all other records.
//!
//! Objects do not change, so each is read once, when a head first reaches it. A head is read again only if one of its objects
//! is deleted.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use chronik_model::batch::batches;
use chronik_model::tier::{Head, Keep};
use chronik_model::{LeaderEpoch, Mono, Offset, PartitionIndex, TopicPartition};
use chronik_node::ClusterView;
use chronik_tier::format::Sealed;
use chronik_tier::manifest::{Node, Page, Root};
use chronik_tier::name::{self, Kind, Name};
use chronik_tier::{RetryPolicy, inspect};

use super::Bucket;
use crate::checker::{Rule, Violation};
use crate::history::Place;
use crate::world::Counters;

/// A batch: its end, its leader epoch and its checksum.
type Stored = (Offset, LeaderEpoch, u32);

/// What the checks remember.
#[derive(Debug, Default)]
pub(super) struct Checks {
    /// The newest metadata of any broker.
    pub(super) view: Option<Arc<ClusterView>>,
    /// Its heads.
    committed: BTreeMap<TopicPartition, Reach>,
    /// The number of the newest whole catalog.
    pub(super) catalog: u64,
    /// Its heads.
    pub(super) published: BTreeMap<TopicPartition, Reach>,
    /// Each partition that has ever had a head, by its folder.
    folders: BTreeMap<String, TopicPartition>,
    written: BTreeSet<Name>,
    /// The objects that were found whole, and are still there.
    read: BTreeSet<Name>,
    /// What lies under each page.
    pages: BTreeMap<Name, Vec<Name>>,
    /// Every batch that a head has had before any compaction, by its first offset.
    pub(super) ledger: BTreeMap<(TopicPartition, Offset), Stored>,
}

/// A head with all its objects.
#[derive(Debug, Clone)]
pub(super) struct Reach {
    pub(super) head: Head,
    pub(super) names: Rc<[Name]>,
}

impl Bucket {
    /// A broker hands metadata to its shards. Each committed head gives back all that it names.
    pub(crate) fn see_view(
        &mut self,
        now: Mono,
        view: &Arc<ClusterView>,
        counters: &mut Counters,
    ) -> Result<(), Violation> {
        let known = self.checks.view.as_ref();
        if known.is_some_and(|it| it.image.offset() >= view.image.offset()) {
            return Ok(());
        }
        let last = self.checks.view.replace(Arc::clone(view));
        let published = view.image.catalogs().published.map(|it| it.0);
        if self.last_own.is_some_and(|last| published > Some(last)) {
            let what = format!("catalog {published:?} is published, after a copy has written one");
            return Err(broken(now, what));
        }
        let mut before = std::mem::take(&mut self.checks.committed);
        for (partition, heads) in view.image.all_heads() {
            let (head, old) = (heads.committed, before.remove(&partition));
            if let Some(Reach { head: old, .. }) = old.as_ref().filter(|it| it.head != head) {
                let is_cleaned = old.clean_end < head.clean_end;
                counters.add("bucket-compactions", is_cleaned.into());
                counters.add("bucket-starts-raised", (old.start < head.start).into());
                let state = last.as_ref().and_then(|it| it.image.partition(partition));
                let epoch = state.map_or(LeaderEpoch::NONE, |it| it.leader_epoch);
                let leaving = last
                    .as_ref()
                    .and_then(|it| it.image.leaving(partition.topic_id));
                match leaving.filter(|_| old.root.is_some() && head.root.is_none()) {
                    Some(it) if it.keep == Keep::All => counters.add("bucket-returns", 1),
                    Some(_) => counters.add("bucket-switch-offs", 1),
                    None => {}
                }
                check_turn(old, &head, epoch).map_err(|what| broken(now, what))?;
            } else if old.is_none() {
                let folder = name::of_partition(partition);
                // A topic that is tiered again may have lost and replaced records meanwhile.
                if self.checks.folders.insert(folder, partition).is_some() {
                    self.checks.ledger.retain(|it, _| it.0 != partition);
                }
            }
            let reach = self.reach(partition, head, old.as_ref(), counters);
            let reach = reach.map_err(|what| broken(now, what))?;
            self.checks.committed.insert(partition, reach);
        }
        Ok(())
    }

    /// An object is about to be written. No name in the folder of a partition is used twice.
    pub(super) fn check_name(&mut self, now: Mono, text: &str) -> Result<(), Violation> {
        match self.parse(text) {
            Some(name) if !self.checks.written.insert(name) => {
                Err(broken(now, format!("{text} is written twice")))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// A catalog was written, or an object deleted. The newest catalog and the committed heads still give back all that they name.
    pub(super) fn check_change(
        &mut self,
        now: Mono,
        text: &str,
        counters: &mut Counters,
    ) -> Result<(), Violation> {
        if let Some(number) = name::catalog_number(text) {
            let is_newest = number >= self.checks.catalog;
            let read = is_newest.then(|| self.read_catalog(counters));
            return read.unwrap_or(Ok(())).map_err(|what| broken(now, what));
        }
        let Some(name) = self.parse(text) else {
            return Ok(());
        };
        let was_reached = self.checks.read.remove(&name);
        let is_left = self.checks.committed.contains_key(&name.partition);
        counters.add("bucket-deletions", (is_left && was_reached).into());
        counters.add("bucket-orphans-swept", (is_left && !was_reached).into());
        counters.add("bucket-purges", (!is_left).into());
        let heads = [&self.checks.published, &self.checks.committed];
        let heads = heads.into_iter().filter_map(|it| it.get(&name.partition));
        for Reach { head, .. } in heads.filter(|it| was_reached && it.names.contains(&name)) {
            let found = self.contents(name.partition, head, head.start);
            found.map_err(|what| broken(now, what))?;
        }
        Ok(())
    }

    /// Whether the partition of an object has a committed head with a root.
    pub(super) fn has_root(&self, text: &str) -> bool {
        self.parse(text)
            .is_some_and(|it| self.has_objects(it.partition))
    }

    /// The same for a partition.
    pub(crate) fn has_objects(&self, partition: TopicPartition) -> bool {
        let reach = self.checks.committed.get(&partition);
        reach.is_some_and(|it| it.head.root.is_some())
    }

    /// The name of an object of a partition that has had a head.
    pub(super) fn parse(&self, text: &str) -> Option<Name> {
        let (slash, _) = text.match_indices('/').nth(1)?;
        Name::parse(*self.checks.folders.get(text.get(..=slash)?)?, text)
    }

    fn read_catalog(&mut self, counters: &mut Counters) -> Result<(), String> {
        let (newest, known) = (
            inspect::newest_catalog(RetryPolicy::default()),
            self.checks.catalog,
        );
        let catalog = match self.store.inspect(newest) {
            Ok((catalog, _)) if catalog.number >= known => catalog,
            Err(_) if known == 0 => return Ok(()),
            Ok(_) | Err(_) => return Err(format!("catalog {known} is gone, and was the newest")),
        };
        counters.add("bucket-catalogs", (catalog.number > known).into());
        self.checks.catalog = catalog.number;
        let mut before = std::mem::take(&mut self.checks.published);
        for topic in &catalog.contents.topics.0 {
            let heads = (0..).zip(&topic.partitions);
            for (index, head) in heads.filter_map(|(index, (_, head))| Some((index, (*head)?))) {
                let partition = TopicPartition {
                    topic_id: topic.id,
                    partition: PartitionIndex(index),
                };
                let committed = self.checks.committed.get(&partition);
                let committed = committed.filter(|it| it.head.root == head.root).cloned();
                let guarded = committed.or_else(|| before.remove(&partition));
                let reach = self.reach(partition, head, guarded.as_ref(), counters)?;
                self.checks.published.insert(partition, reach);
            }
        }
        Ok(())
    }

    /// Reads what is new in a head. Each offset keeps its batch for ever, unless compaction has come there.
    fn reach(
        &mut self,
        partition: TopicPartition,
        head: Head,
        guarded: Option<&Reach>,
        counters: &mut Counters,
    ) -> Result<Reach, String> {
        if let Some(same) = guarded.filter(|it| it.head.root == head.root) {
            let names = Rc::clone(&same.names);
            return Ok(Reach { head, names });
        }
        let mut names = Vec::from_iter(head.root.map(|it| Kind::Root.of(partition, it.id)));
        let root = names.first().and_then(|it| self.open::<Root>(it));
        self.add_names(partition, &root.unwrap_or_default().nodes, &mut names);
        let mut from = head.all.end;
        for name in names.iter().filter(|it| self.checks.read.insert(**it)) {
            counters.add("bucket-uploads", (name.kind == Kind::Log).into());
            from = from.min(name.id.first);
        }
        let found = self.contents(partition, &head, from.max(head.start))?;
        for (offset, batch) in found.into_iter().filter(|it| it.0 >= head.exclusive_end) {
            let known = self.checks.ledger.entry((partition, offset));
            let known = *known.or_insert(batch);
            if known != batch {
                let place = Place::from(partition);
                return Err(format!(
                    "offset {offset} of {place} had {known:?}, and has {batch:?}"
                ));
            }
        }
        let names = names.into();
        Ok(Reach { head, names })
    }

    /// Adds the objects of these nodes. A page that can not be read is left to the walk that follows.
    fn add_names(&mut self, partition: TopicPartition, nodes: &[Node], names: &mut Vec<Name>) {
        for node in nodes {
            match node {
                Node::Object(it) => {
                    names.push(Kind::Log.of(partition, it.id));
                    names.extend(it.aborted.map(|it| Kind::Aborted.of(partition, it.id)));
                }
                Node::Page(it) => {
                    let name = Kind::Page.of(partition, it.link.id);
                    if !self.checks.pages.contains_key(&name) {
                        let (page, mut under) = (self.open::<Page>(&name), vec![name]);
                        self.add_names(partition, &page.map_or(Vec::new(), |it| it.0), &mut under);
                        self.checks.pages.insert(name, under);
                    }
                    names.extend(&self.checks.pages[&name]);
                }
            }
        }
    }

    fn open<T: Sealed>(&self, name: &Name) -> Option<T> {
        T::open(self.store.objects().get(&name.to_string())?).ok()
    }

    /// All batches of the objects of a head that end behind `from`.
    fn contents(
        &self,
        partition: TopicPartition,
        head: &Head,
        from: Offset,
    ) -> Result<Vec<(Offset, Stored)>, String> {
        let found = Rc::new(RefCell::new(Vec::new()));
        let noted = Rc::clone(&found);
        let job = inspect::walk(
            (partition, *head),
            from,
            RetryPolicy::default(),
            move |_, object| {
                for batch in batches(&object.bytes) {
                    let it = *batch.map_err(|error| error.to_string())?.header();
                    let stored = (it.next_offset(), it.leader_epoch(), it.crc());
                    noted.borrow_mut().push((it.base_offset(), stored));
                }
                Ok(())
            },
        );
        let walked = self.store.inspect(job).map(|()| found.take());
        walked.map_err(|failure| format!("the bucket does not give back {head:?}: {failure}"))
    }
}

/// A new root follows the last one, and its leader was not deposed. The partition had `epoch` before the commit.
fn check_turn(old: &Head, new: &Head, epoch: LeaderEpoch) -> Result<(), String> {
    let is_in_turn = new.revision > old.revision && new.floor.epoch >= epoch;
    if is_in_turn || new.root.is_none() || new.root == old.root {
        return Ok(());
    }
    Err(format!("{new:?} follows {old:?} in epoch {epoch:?}"))
}

fn broken(now: Mono, what: String) -> Violation {
    Violation::new(Rule::Bucket, now, what)
}

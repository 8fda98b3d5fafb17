//! What must hold of a bucket, whatever has happened. What readers get from it is judged with all other records.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use chronik_model::batch::batches;
use chronik_model::tier::Head;
use chronik_model::{LeaderEpoch, LogId, Mono, Offset, PartitionIndex, TopicPartition};
use chronik_node::ClusterView;
use chronik_storage::log::PartitionLog;
use chronik_tier::format::Sealed;
use chronik_tier::manifest::{Node, Page, Root};
use chronik_tier::name::{self, Kind};
use chronik_tier::{Patience, inspect};

use super::{Bucket, Sender};
use crate::checker::{Rule, Violation};
use crate::history::Place;
use crate::world::{Counters, ShardStep};

/// A batch: its end, its leader epoch and its checksum.
type Stored = (Offset, LeaderEpoch, u32);

/// What the checks remember.
#[derive(Debug, Default)]
pub(super) struct Checks {
    /// The newest metadata of any broker.
    view: Option<Arc<ClusterView>>,
    /// Writes and deletions when the objects were last judged.
    judged: (u64, u64),
    /// The number of the newest whole catalog.
    catalog: u64,
    /// Its heads.
    heads: BTreeMap<TopicPartition, Head>,
    /// Every batch that a catalog has had before any compaction, by its first offset.
    ledger: BTreeMap<(TopicPartition, Offset), Stored>,
    /// Local start and end of each log, as they were after its last step.
    logs: BTreeMap<(Sender, LogId), (Offset, Offset)>,
}

impl Bucket {
    /// A broker hands metadata to its shards.
    pub(crate) fn see_view(&mut self, view: &Arc<ClusterView>) {
        let known = self.checks.view.as_ref();
        if known.is_none_or(|it| it.image.offset() < view.image.offset()) {
            self.checks.view = Some(Arc::clone(view));
        }
    }

    /// After each deletion and each catalog: the newest catalog gives back all that it names, and so do the committed heads.
    pub(super) fn check_objects(
        &mut self,
        now: Mono,
        counters: &mut Counters,
    ) -> Result<(), Violation> {
        let counts = self.store.counts();
        let (written, deleted) =
            std::mem::replace(&mut self.checks.judged, (counts.written, counts.deleted));
        counters.add("bucket-deletions", counts.deleted - deleted);
        let newest = self
            .store
            .objects()
            .range(name::CATALOGS.to_owned()..)
            .next();
        let newest = newest.and_then(|(it, _)| name::catalog_number(it));
        let has_catalog = counts.written > written && newest > Some(self.checks.catalog);
        if counts.deleted == deleted && !has_catalog {
            return Ok(());
        }
        let before = self
            .read_catalog(counters)
            .map_err(|what| broken(now, what))?;
        for (partition, head) in self.checks.heads.clone() {
            let old = before.get(&partition);
            let is_cleaned = old.is_some_and(|it| it.clean_end < head.clean_end);
            counters.add("bucket-compactions", is_cleaned.into());
            if counts.deleted > deleted || old != Some(&head) {
                self.check_head(partition, &head)
                    .map_err(|what| broken(now, what))?;
            }
        }
        for (partition, head) in self.committed() {
            if self.checks.heads.get(&partition) != Some(&head) && self.is_newest(partition, &head)
            {
                self.contents(partition, &head)
                    .map_err(|what| broken(now, what))?;
            }
        }
        Ok(())
    }

    /// What a replica has just evicted is deleted, or the newest catalog has the same records.
    pub(crate) fn check_evictions(
        &mut self,
        step: &ShardStep<'_>,
        counters: &mut Counters,
    ) -> Result<(), Violation> {
        let store = step.machine.store();
        let logs = store.slots().filter_map(|slot| store.log(slot));
        for log in logs.filter(|log| log.config.is_tiered && log.failed.is_none()) {
            let key = ((step.broker, step.life), log.log_id);
            let before = self.checks.logs.insert(key, (log.local_start, log.log_end));
            match before.filter(|(start, _)| *start < log.local_start) {
                Some((_, end)) if end < log.local_start || end > log.log_end => {
                    counters.add("bucket-bases", 1)
                }
                Some(_) if log.local_start > log.log_start => {
                    counters.add("bucket-evictions", 1);
                    let what = |why| {
                        format!(
                            "broker {} has evicted {} below {}: {why}",
                            step.broker.0,
                            Place::from(log.partition),
                            log.local_start
                        )
                    };
                    self.check_eviction(log)
                        .map_err(|why| Violation::new(Rule::Evicted, step.now, what(why)))?;
                }
                Some(_) | None => {}
            }
        }
        Ok(())
    }

    /// What keeps the bucket from having each of these logs up to its end, and nothing else.
    pub(crate) fn lacks(&self, ends: &BTreeMap<Place, i64>) -> Option<String> {
        let view = self.checks.view.as_ref()?;
        if view.image.catalogs().is_stopped {
            return Some("the cluster takes a catalog for foreign".to_owned());
        }
        let mut tiered = view
            .partitions()
            .filter(|(topic, _)| topic.configs.contains_key("remote.storage.enable"));
        tiered.find_map(|(topic, partition)| {
            let (name, index) = (&topic.name, partition.partition.0);
            let (head, end) = (
                self.checks.heads.get(&partition),
                ends.get(&Place::from(partition)),
            );
            let Some(head) = head.filter(|it| Some(&it.end().0) == end) else {
                return Some(format!(
                    "{name}-{index} ends at {end:?}, and the catalog has {head:?}"
                ));
            };
            let orphans = self.orphans(partition, head);
            (!orphans.is_empty())
                .then(|| format!("{name}-{index} has the orphans {orphans:?} beside {head:?}"))
        })
    }

    /// Returns the heads of the catalog before.
    fn read_catalog(
        &mut self,
        counters: &mut Counters,
    ) -> Result<BTreeMap<TopicPartition, Head>, String> {
        let catalog = match self
            .store
            .inspect(inspect::newest_catalog(Patience::default()))
        {
            Ok((catalog, _)) if catalog.number >= self.checks.catalog => catalog,
            Err(_) if self.checks.catalog == 0 => return Ok(BTreeMap::new()),
            Ok(_) | Err(_) => {
                return Err(format!(
                    "catalog {} is gone, and was the newest",
                    self.checks.catalog
                ));
            }
        };
        counters.add(
            "bucket-catalogs",
            (catalog.number > self.checks.catalog).into(),
        );
        self.checks.catalog = catalog.number;
        let heads = catalog.contents.topics.0.iter().flat_map(|topic| {
            (0..)
                .zip(&topic.partitions)
                .filter_map(move |(index, (_, head))| {
                    let (topic_id, partition) = (topic.id, PartitionIndex(index));
                    Some((
                        TopicPartition {
                            topic_id,
                            partition,
                        },
                        (*head)?,
                    ))
                })
        });
        Ok(std::mem::replace(&mut self.checks.heads, heads.collect()))
    }

    /// Each offset keeps its batch for ever, unless compaction has come there.
    fn check_head(&mut self, partition: TopicPartition, head: &Head) -> Result<(), String> {
        let found = self.contents(partition, head)?.into_iter();
        for (offset, batch) in found.filter(|(offset, _)| *offset >= head.exclusive_end) {
            let known = *self
                .checks
                .ledger
                .entry((partition, offset))
                .or_insert(batch);
            if known != batch {
                let place = Place::from(partition);
                return Err(format!(
                    "offset {offset} of {place} had {known:?}, and has {batch:?}"
                ));
            }
        }
        Ok(())
    }

    fn check_eviction(&self, log: &PartitionLog) -> Result<(), String> {
        let committed = self
            .checks
            .view
            .as_ref()
            .and_then(|it| it.image.heads(log.partition));
        // Its topic is deleted, or the records are.
        if committed.is_none_or(|it| it.committed.start >= log.local_start) {
            return Ok(());
        }
        let head = self.checks.heads.get(&log.partition);
        if head.is_none_or(|it| it.all.end < log.local_start) {
            return Err(format!("the newest catalog has {head:?}"));
        }
        let last = self
            .checks
            .ledger
            .range(..(log.partition, log.local_start))
            .next_back();
        let last = last.filter(|((partition, _), batch)| {
            *partition == log.partition && batch.0 == log.local_start
        });
        match (last, log.epochs.of_offset(log.local_start - 1)) {
            (Some((_, batch)), Some(own)) if batch.1 != own => Err(format!(
                "it had epoch {own:?} there, and the bucket has {batch:?}"
            )),
            _ => Ok(()),
        }
    }

    /// The committed heads of the newest metadata.
    fn committed(&self) -> Vec<(TopicPartition, Head)> {
        let heads = self.checks.view.iter().flat_map(|view| {
            let partitions = view.partitions().map(|(_, partition)| partition);
            partitions.filter_map(move |it| Some((it, view.image.heads(it)?.committed)))
        });
        heads.collect()
    }

    /// Whether the catalog has no later head, and still has the partition or never had it.
    fn is_newest(&self, partition: TopicPartition, head: &Head) -> bool {
        let published = self.checks.heads.get(&partition);
        published.is_none_or(|it| it.revision < head.revision)
    }

    /// All batches that a head gives back from its log start on.
    fn contents(
        &self,
        partition: TopicPartition,
        head: &Head,
    ) -> Result<Vec<(Offset, Stored)>, String> {
        let found = Rc::new(RefCell::new(Vec::new()));
        let noted = Rc::clone(&found);
        let job = inspect::walk(
            (partition, *head),
            head.start,
            Patience::default(),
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

    /// The objects in a partition's folder that its head does not reach. The head was found whole before.
    fn orphans(&self, partition: TopicPartition, head: &Head) -> Vec<&String> {
        let (objects, mut reached) = (self.store.objects(), BTreeSet::new());
        let mut reach = |kind: Kind, id| {
            let name = kind.of(partition, id).to_string();
            reached.insert(name.clone());
            objects.get(&name)
        };
        let root = head
            .root
            .and_then(|link| Root::open(reach(Kind::Root, link.id)?).ok());
        let mut nodes = root.unwrap_or_default().nodes;
        while let Some(node) = nodes.pop() {
            match node {
                Node::Page(it) => {
                    let page = reach(Kind::Page, it.link.id).map(Page::open);
                    nodes.extend(page.and_then(Result::ok).into_iter().flat_map(|it| it.0));
                }
                Node::Object(it) => {
                    reach(Kind::Log, it.id);
                    it.aborted.map(|link| reach(Kind::Aborted, link.id));
                }
            }
        }
        let folder = name::of_partition(partition);
        let all = objects.keys().filter(|it| it.starts_with(&folder));
        all.filter(|it| !reached.contains(*it)).collect()
    }
}

fn broken(now: Mono, what: String) -> Violation {
    Violation::new(Rule::Bucket, now, what)
}

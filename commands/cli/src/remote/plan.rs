//! What a recovery does to a cluster that has topics already. All of it is known before anything changes.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

use chronik_client::{LATEST, LogMark, Topic, plain};
use chronik_model::batch::{BatchHeader, batches};
use chronik_model::tier::{CatalogTopic, Head, Heads, Source};
use chronik_model::{IntoBTree, LeaderEpoch, Offset, TopicName, TopicPartition, calendar};
use chronik_protocol::own::remote::RemoteResponse;
use chronik_tier::catalog::{Catalog, Contents};
use chronik_tier::ownership::OwnTopic;
use chronik_tier::{Failure, inspect};

use super::attach::is_tiered;
use super::bucket::Bucket;
use super::{LOCAL_START, Tiered, partition_of};
use crate::error::CommandError::{self, Usage};
use crate::report::size;
use crate::transfer::cluster::{Cluster, Read, heads_in};

/// Tells one batch from another: its end, its leader epoch and its checksum.
type Mark = (Offset, LeaderEpoch, u32);

/// The topics that a recovery sends, and what they will cost.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// Each with whether the cluster has it.
    pub(super) topics: Vec<(CatalogTopic, bool)>,
    /// Topics of groups and transactions. They have no records, but their leader epochs name the objects of groups.
    pub(super) internal: Vec<(CatalogTopic, bool)>,
    /// Topics that read the bucket of yet another cluster.
    pub(super) attached: Vec<(CatalogTopic, Source)>,
    /// Topics that do not come back, each with why.
    pub(super) passed_over: Vec<(String, &'static str)>,
    /// Partitions whose logs do not continue the bucket.
    pub(super) cut: BTreeSet<TopicPartition>,
    /// Those of them that may have records which the bucket lacks, by topic and index.
    pub(super) replaced: BTreeSet<(String, i32)>,
    /// All that may be lost, one line each.
    pub(super) losses: Vec<String>,
}

/// Why a topic whose id the cluster has had does not come back: a node that was away would take its old log for the new one.
pub(super) const DELETED: &str =
    "deleted in this cluster, so not recovered. Only an empty cluster can get that back";
const NAME_TAKEN: &str = "the cluster has its own of that name, which stays";
const NO_SCHEMAS: &str = "not tiered, so THE SCHEMAS ARE LOST, and records that name them can not be decoded. Bring the topic back with backup restore before a client registers one";

/// What becomes of a log that the cluster has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// It continues the bucket.
    Kept,
    /// The bucket has all of it, and more.
    Behind,
    /// It may have records that the bucket lacks, and can not continue the bucket.
    Replaced,
    /// It stays, but has deleted every offset of the bucket. Nobody can say whether those were the same records.
    Emptied,
}

/// A log beside its head in the catalog.
struct Comparison<'a> {
    tiered: &'a Tiered,
    own: Option<Heads>,
    local_start: Offset,
    end: Offset,
}

impl Plan {
    /// # Errors
    /// A topic of the cluster is in the way.
    pub(super) fn make(
        bucket: &Bucket,
        contents: &Contents,
        cluster: &mut Cluster,
        tiers: &RemoteResponse,
    ) -> Result<Self, CommandError> {
        check_own_heads(bucket, contents, tiers)?;
        let (mut plan, present) = (Self::default(), cluster.topics()?);
        let schemas = cluster.registry_topic();
        for topic in &contents.topics.0 {
            let (name, id) = (&topic.name, topic.id);
            let mut settings = topic.configs.iter();
            let source = settings.find(|it| it.0 == Source::CATALOG_KEY);
            let source = source.and_then(|it| Source::from_text(&it.1));
            let own = present.iter().find(|it| it.name.as_str() == name);
            match (own, source) {
                _ if TopicName::new(name).is_ok_and(|it| it.is_internal()) => {
                    plan.internal.push((topic.clone(), own.is_some()));
                }
                (None, Some(source)) => plan.attached.push((topic.clone(), source)),
                (Some(_), Some(source)) => {
                    let mut attached = tiers.attached.iter();
                    match attached.any(|it| it.name == *name && it.attachment.source == source) {
                        true => plan.attached.push((topic.clone(), source)),
                        false => plan.passed_over.push((name.clone(), NAME_TAKEN)),
                    }
                }
                (own, None) if own.is_none_or(|it| it.id != id) && tiers.deleted.contains(&id) => {
                    plan.losses.push(format!(
                        "topic {name}: this cluster has deleted it, and will delete its objects"
                    ));
                }
                (None, None) if *name == schemas && !is_tiered(topic) => {
                    plan.passed_over.push((name.clone(), NO_SCHEMAS));
                }
                (None, None) => plan.topics.push((topic.clone(), false)),
                (Some(own), None) if topic.is(own.id) => {
                    if is_tiered(topic) {
                        plan.compare(bucket, (cluster, tiers), own, topic)?;
                    }
                    plan.topics.push((topic.clone(), true));
                }
                (Some(_), None) if !is_tiered(topic) => {
                    plan.passed_over.push((name.clone(), NAME_TAKEN));
                }
                (Some(_), None) => {
                    return Err(Usage(format!(
                        "the cluster has another topic called {name}. Stop the clients that create it, and delete it, or recover into an empty cluster"
                    )));
                }
            }
        }
        Ok(plan)
    }

    fn compare(
        &mut self,
        bucket: &Bucket,
        (cluster, tiers): (&mut Cluster, &RemoteResponse),
        own: &Topic,
        topic: &CatalogTopic,
    ) -> Result<(), CommandError> {
        let exists =
            |it: &Tiered| usize::try_from(it.named().1).is_ok_and(|it| it < own.partitions.len());
        for tiered in Tiered::all_of(topic).filter(exists) {
            let (own, head) = (heads_in(tiers, tiered.partition), &tiered.head);
            // So it is after a recovery that was broken off, when the partition may have no leader yet.
            let is_same = |it: Head| last_batch(&it) == last_batch(head) && it.end() >= head.end();
            if own.is_some_and(|it| is_same(it.committed)) {
                continue;
            }
            let mut mark = |time| cluster.mark(tiered.named(), LogMark::uncommitted(time));
            let unknown = |error| {
                CommandError::Failed(format!(
                    "{error}. Its log has to be compared with the bucket, so it needs a leader and min.insync.replicas"
                ))
            };
            let comparison = Comparison {
                tiered: &tiered,
                own,
                local_start: Offset(mark(LOCAL_START).map_err(unknown)?),
                end: Offset(mark(LATEST).map_err(unknown)?),
            };
            match comparison.fate(bucket, cluster)? {
                Fate::Kept => {}
                Fate::Behind => drop(self.cut.insert(tiered.partition)),
                Fate::Replaced => {
                    self.cut.insert(tiered.partition);
                    (self.replaced).insert((topic.name.clone(), tiered.named().1));
                    self.losses.push(format!(
                        "{tiered}: the bucket replaces its log, which has other records"
                    ));
                }
                Fate::Emptied => self.losses.push(format!(
                    "{tiered}: this cluster has deleted the offsets below {}, so the bucket loses them too",
                    head.end()
                )),
            }
        }
        Ok(())
    }
}

impl Comparison<'_> {
    fn fate(&self, bucket: &Bucket, cluster: &mut Cluster) -> Result<Fate, CommandError> {
        if let Some(fate) = self.fate_by_offsets() {
            return Ok(fate);
        }
        let head = &self.tiered.head;
        if self.end >= head.end() {
            let continues = self.in_log(cluster, head.all.end - 1)? == Some(last_batch(head));
            return Ok(if continues {
                Fate::Kept
            } else {
                Fate::Replaced
            });
        }
        let last = self.in_log(cluster, self.end - 1)?;
        let is_prefix = last.is_some() && last == self.in_bucket(bucket, self.end - 1)?;
        Ok(if is_prefix {
            Fate::Behind
        } else {
            Fate::Replaced
        })
    }

    /// `None` if batches have to be compared. The leader's disk has them then.
    fn fate_by_offsets(&self) -> Option<Fate> {
        let head = &self.tiered.head;
        let own_start = self.own.map_or(Offset::ZERO, |it| it.committed.start);
        if self.local_start > head.end().max(own_start) {
            return Some(Fate::Replaced);
        }
        if self.end < head.end() {
            let published = self.own.and_then(|it| it.published);
            let uploaded_end = published.map_or(Offset::ZERO, |it| it.end());
            return (self.end <= self.local_start.max(uploaded_end)).then_some(Fate::Behind);
        }
        if head.has_records() && own_start >= head.end() {
            return Some(Fate::Emptied);
        }
        // Metadata that has gone back does not know of the eviction, so the leader can not read that batch.
        (!head.has_records() || self.local_start == head.end()).then_some(Fate::Kept)
    }

    /// The batch of the leader that has this offset.
    fn in_log(&self, cluster: &mut Cluster, offset: Offset) -> Result<Option<Mark>, CommandError> {
        Ok(
            match cluster.fetch_uncommitted(self.tiered.named(), offset.0)? {
                Read::Batches(bytes, _) => mark_at(&bytes, offset),
                Read::Nothing | Read::OutOfRange => None,
            },
        )
    }

    fn in_bucket(&self, bucket: &Bucket, offset: Offset) -> Result<Option<Mark>, CommandError> {
        let (
            found,
            Tiered {
                partition, head, ..
            },
        ) = (Rc::new(Cell::new(None)), self.tiered);
        let noted = Rc::clone(&found);
        let walked = bucket.run(|patience| {
            inspect::walk((*partition, *head), offset, patience, move |_, object| {
                noted.set(mark_at(&object.bytes, offset));
                Err("one object is enough".to_owned())
            })
        });
        match walked {
            Ok(()) | Err(Failure::Host(_)) => Ok(found.get()),
            Err(failure) => Err(bucket.failed(&failure)),
        }
    }
}

const fn last_batch(head: &Head) -> Mark {
    (head.all.end, head.last_epoch, head.last_checksum)
}

fn mark_at(log: &[u8], offset: Offset) -> Option<Mark> {
    let mut headers = batches(log).map_while(Result::ok).map(|it| *it.header());
    let mark = |it: BatchHeader| (it.next_offset(), it.leader_epoch(), it.crc());
    headers.find(|it| it.next_offset() > offset).map(mark)
}

/// Refuses the bucket of another cluster to one with topics of its own. It may have got that address by mistake.
pub(super) fn check_not_foreign(
    bucket: &Bucket,
    catalog: &Catalog,
    (cluster, tiers): (&mut Cluster, &RemoteResponse),
    cluster_id: &str,
) -> Result<(), CommandError> {
    let present = cluster.topics()?;
    let tiered: BTreeSet<_> = tiers.topics.iter().map(|it| it.id).into_btree();
    let own = present.iter().map(|it| OwnTopic {
        name: it.name.as_str(),
        id: it.id,
        is_tiered: tiered.contains(&it.id),
    });
    let own = own.chain(tiers.deleted.iter().map(|it| OwnTopic::deleted(*it)));
    if !catalog.is_foreign_to(cluster_id, &Vec::from_iter(own)) {
        return Ok(());
    }
    let theirs = catalog.contents.topics.0.iter().flat_map(Tiered::all_of);
    Err(Usage(format!(
        "{} belongs to cluster {}, whose newest catalog is from {}, and this cluster has or had topics of its own. Give it a prefix of its own in chronik.remote.url. Only if the other cluster is gone for good, add --take-over: this one then owns its {} in the bucket, and can delete them",
        bucket.url,
        plain(&catalog.contents.cluster_id),
        calendar::format(catalog.written_ms),
        size(
            theirs
                .map(|it| it.head.all.bytes)
                .fold(0, u64::saturating_add)
        )
    )))
}

/// Heads that the catalog does not replace have to be whole in this bucket.
fn check_own_heads(
    bucket: &Bucket,
    contents: &Contents,
    tiers: &RemoteResponse,
) -> Result<(), CommandError> {
    for topic in &tiers.topics {
        let theirs = contents.topics.0.iter().filter(|it| it.id == topic.id);
        let replaced: BTreeSet<_> = theirs
            .flat_map(Tiered::all_of)
            .map(|it| it.partition)
            .into_btree();
        let mut is_lost = contents.deleted.0.contains(&topic.id);
        for (index, heads) in (0..).zip(&topic.partitions) {
            let partition = partition_of(topic.id, index);
            let kept = heads.filter(|_| !is_lost && !replaced.contains(&partition));
            let base = kept
                .map(|it| bucket.run(|patience| inspect::base(partition, it.committed, patience)));
            if let Some(Err(failure)) = base {
                bucket.fault(&failure)?;
                is_lost = true;
            }
        }
        if is_lost {
            return Err(Usage(format!(
                "{0} has deleted or lacks the objects of topic {1}. Check the address. To keep only what the disks have, run `chronik remote return {1} --accept-data-loss` first, or delete that topic",
                bucket.url, topic.name
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_decide_where_the_leader_has_no_batch_to_compare() {
        let head = |start, end| {
            let mut head = Head::first(Offset(start), LeaderEpoch(3), 0);
            head.all.end = Offset(end);
            head
        };
        let tiered = Tiered {
            topic: TopicName::new("t").unwrap(),
            partition: partition_of(chronik_model::TopicId::ZERO, 0),
            head: head(0, 10),
        };
        for (own_start, local, fate) in [
            (0, 0..12, None),
            (0, 0..7, None),
            (0, 0..5, Some(Fate::Behind)),
            (0, 7..7, Some(Fate::Behind)),
            (0, 10..12, Some(Fate::Kept)),
            (0, 11..12, Some(Fate::Replaced)),
            (11, 11..12, Some(Fate::Emptied)),
        ] {
            let comparison = Comparison {
                tiered: &tiered,
                own: Some(Heads {
                    committed: head(own_start, 5),
                    committed_at: Offset(1),
                    published: Some(head(0, 5)),
                }),
                local_start: Offset(local.start),
                end: Offset(local.end),
            };
            assert_eq!(comparison.fate_by_offsets(), fate, "{local:?}");
        }
    }
}

//! What a recovery does to a cluster that has topics already. All of it is known before anything changes.

use std::cell::Cell;
use std::rc::Rc;

use chronik_client::{LATEST, LogMark, Topic};
use chronik_model::batch::{BatchHeader, batches};
use chronik_model::tier::{CatalogTopic, Head, Heads};
use chronik_model::{LeaderEpoch, Offset, TopicName};
use chronik_protocol::own::remote::RemoteResponse;
use chronik_tier::catalog::Contents;
use chronik_tier::{Failure, inspect};

use super::bucket::Bucket;
use super::{LOCAL_START, Tiered, partition_of};
use crate::cluster::{Cluster, Read, heads_in};
use crate::error::BackupError::{self, Usage};

/// Tells one batch from another: its end, its leader epoch and its checksum.
type Mark = (Offset, LeaderEpoch, u32);

/// The topics that a recovery sends, and what they will cost.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// Each with whether the cluster has it.
    pub(super) topics: Vec<(CatalogTopic, bool)>,
    /// Topics of groups and transactions. They have no records, but their leader epochs name the objects of groups.
    pub(super) internal: Vec<(CatalogTopic, bool)>,
    /// Topics without records in the bucket, whose names the cluster has given to others.
    pub(super) passed_over: Vec<String>,
    /// Partitions whose logs may have records that the bucket lacks, and will be replaced.
    pub(super) losses: Vec<String>,
}

/// What becomes of a log that the cluster has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// It continues the bucket, or the bucket has all of it.
    Whole,
    /// The leader will begin anew behind the bucket.
    Replaced,
    /// It differs, and its leader would not see that.
    Alike,
    /// Offsets between the bucket's end and its own start are in neither.
    Gap,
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
    ) -> Result<Self, BackupError> {
        check_own_heads(bucket, contents, tiers)?;
        let (mut plan, present) = (Self::default(), cluster.topics()?);
        for topic in &contents.topics.0 {
            let (name, id) = (&topic.name, topic.id);
            let tiered: Vec<_> = Tiered::all_of(topic).collect();
            match present.iter().find(|it| it.name.as_str() == name) {
                own if TopicName::new(name).is_ok_and(|it| it.is_internal()) => {
                    plan.internal.push((topic.clone(), own.is_some()));
                }
                None => plan.topics.push((topic.clone(), false)),
                Some(own) if own.id == id => {
                    plan.compare(bucket, (cluster, tiers), own, &tiered)?;
                    plan.topics.push((topic.clone(), true));
                }
                Some(_) if tiered.is_empty() => plan.passed_over.push(name.clone()),
                Some(_) => {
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
        partitions: &[Tiered],
    ) -> Result<(), BackupError> {
        let exists = |it: &&Tiered| {
            own.partitions
                .iter()
                .any(|own| own.index == it.partition.partition)
        };
        for tiered in partitions.iter().filter(exists) {
            let own = heads_in(tiers, tiered.partition);
            // So it is after a recovery that was broken off, when the partition may have no leader yet.
            if own.is_some_and(|it| it.committed.root == tiered.head.root) {
                continue;
            }
            let comparison = Comparison {
                tiered,
                own,
                local_start: Offset(cluster.offset(tiered.named(), LOCAL_START)?),
                end: Offset(cluster.mark(tiered.named(), LogMark::uncommitted(LATEST))?),
            };
            let why = match comparison.fate(bucket, cluster)? {
                Fate::Whole => continue,
                Fate::Replaced => {
                    self.losses.push(tiered.to_string());
                    continue;
                }
                Fate::Alike => {
                    "has other records than the bucket under the same offsets and leader epoch"
                }
                Fate::Gap => "has evicted records that this bucket lacks",
            };
            return Err(Usage(format!(
                "{tiered} {why}, so it can not be mended in place. Save what you need with backup create, and recover into an empty cluster"
            )));
        }
        Ok(())
    }
}

impl Comparison<'_> {
    fn fate(&self, bucket: &Bucket, cluster: &mut Cluster) -> Result<Fate, BackupError> {
        let head = &self.tiered.head;
        if self.local_start > head.end() {
            return Ok(Fate::Gap);
        }
        if self.end >= head.end() {
            let last = head
                .has_records()
                .then(|| self.in_log(cluster, head.all.end - 1));
            return Ok(last
                .transpose()?
                .map_or(Fate::Whole, |it| fate_by_last_batch(head, it)));
        }
        let published = self.own.and_then(|it| it.published);
        if self.end <= self.local_start || published.is_some_and(|it| self.end <= it.end()) {
            return Ok(Fate::Whole);
        }
        let last = self.in_log(cluster, self.end - 1)?;
        let is_prefix = last.is_some() && last == self.in_bucket(bucket, self.end - 1)?;
        Ok(if is_prefix {
            Fate::Whole
        } else {
            Fate::Replaced
        })
    }

    /// The batch of the leader that has this offset.
    fn in_log(&self, cluster: &mut Cluster, offset: Offset) -> Result<Option<Mark>, BackupError> {
        Ok(
            match cluster.fetch_uncommitted(self.tiered.named(), offset.0)? {
                Read::Batches(bytes, _) => mark_at(&bytes, offset),
                Read::Nothing | Read::OutOfRange => None,
            },
        )
    }

    fn in_bucket(&self, bucket: &Bucket, offset: Offset) -> Result<Option<Mark>, BackupError> {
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

/// Of a log that reaches the head's end. A leader tells by the epoch alone whether it continues the head.
fn fate_by_last_batch(head: &Head, last: Option<Mark>) -> Fate {
    match last {
        Some(mark) if mark == (head.all.end, head.last_epoch, head.last_checksum) => Fate::Whole,
        Some((_, epoch, _)) if epoch != head.last_epoch => Fate::Replaced,
        Some(_) | None => Fate::Alike,
    }
}

fn mark_at(log: &[u8], offset: Offset) -> Option<Mark> {
    let mut headers = batches(log).map_while(Result::ok).map(|it| *it.header());
    let mark = |it: BatchHeader| (it.next_offset(), it.leader_epoch(), it.crc());
    headers.find(|it| it.next_offset() > offset).map(mark)
}

/// Heads that the catalog does not replace have to be whole in this bucket.
fn check_own_heads(
    bucket: &Bucket,
    contents: &Contents,
    tiers: &RemoteResponse,
) -> Result<(), BackupError> {
    for topic in &tiers.topics {
        let theirs = contents.topics.0.iter().filter(|it| it.id == topic.id);
        let replaced: Vec<_> = theirs
            .flat_map(Tiered::all_of)
            .map(|it| it.partition)
            .collect();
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
                "{} has deleted or lacks the objects of topic {}. Check the address, or delete that topic first",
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
    fn a_log_continues_a_head_only_with_its_last_batch() {
        let mut head = Head::first(Offset(0), LeaderEpoch(3), 0);
        (head.all.end, head.last_epoch, head.last_checksum) = (Offset(10), LeaderEpoch(3), 7);
        for (last, fate) in [
            (Some((10, 3, 7)), Fate::Whole),
            (Some((10, 4, 7)), Fate::Replaced),
            (Some((10, 3, 8)), Fate::Alike),
            (Some((11, 3, 7)), Fate::Alike),
            (None, Fate::Alike),
        ] {
            let mark = last.map(|(end, epoch, crc)| (Offset(end), LeaderEpoch(epoch), crc));
            assert_eq!(fate_by_last_batch(&head, mark), fate, "{last:?}");
        }
    }
}

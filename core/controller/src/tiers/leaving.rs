//! A topic leaves its bucket. Its objects stand still, and each replica downloads what it lacks and reports what it has.
//!
//! The heads are emptied when every replica is in the ISR and has all records. One that is away is waited for: it could
//! lead later, and its followers would delete what it lacks.

use chronik_model::config::TopicTiering;
use chronik_model::tier::{Head, Holding, Holdings, Keep, Leaving, ReturnStep};
use chronik_model::{ErrorCode, LeaderEpoch, NodeId, Offset, TopicId, TopicPartition, mutant};
use imbl::OrdMap;

use super::TierRecord;
use super::recovery::MAX_EPOCH;
use crate::delta::MetadataDelta;
use crate::failover::draft::Draft;
use crate::image::{MetadataImage, PartitionImage, TopicImage};
use crate::record::{ConfigSet, ConfigTarget, MetadataRecord};
use crate::replay::ReplayError;
use crate::request::RequestError;

type Decided = Result<Vec<MetadataRecord>, RequestError>;

/// The topics that leave their bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Leavers {
    topics: OrdMap<TopicId, Leaving>,
    holdings: OrdMap<TopicPartition, Holdings>,
}

impl MetadataImage {
    /// Set while a topic leaves its bucket.
    #[must_use]
    pub fn leaving(&self, topic_id: TopicId) -> Option<Leaving> {
        self.tiers.leavers.topics.get(&topic_id).copied()
    }

    /// What the replicas of a partition of such a topic have reported, if any has.
    #[must_use]
    pub fn holdings(&self, partition: TopicPartition) -> Option<&Holdings> {
        self.tiers.leavers.holdings.get(&partition)
    }

    /// Whether a topic has `remote.storage.enable=true`, or still leaves its bucket.
    #[must_use]
    pub fn is_tiered(&self, topic: &TopicImage) -> bool {
        TopicTiering::is_on(&topic.configs) || self.leaving(topic.id).is_some()
    }

    pub(super) fn replay_leaving(
        &mut self,
        topic_id: TopicId,
        leaving: Option<Leaving>,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let topic = self.topic(topic_id).cloned();
        let topic = topic.ok_or(ReplayError::NoTopic(topic_id))?;
        let leavers = &mut self.tiers.leavers;
        leavers.forget(&topic);
        leavers.topics.extend(leaving.map(|it| (topic_id, it)));
        delta.topic_configs_changed.insert(topic_id);
        Ok(())
    }

    pub(super) fn replay_holdings(
        &mut self,
        partition: TopicPartition,
        holdings: &Holdings,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        let known = (self.leaving(partition.topic_id)).and_then(|_| self.partition(partition));
        known.ok_or(ReplayError::NoTopic(partition.topic_id))?;
        let leavers = &mut self.tiers.leavers;
        leavers.holdings.insert(partition, holdings.clone());
        delta.heads_changed.insert(partition);
        Ok(())
    }
}

impl Leavers {
    pub(super) fn records(&self) -> impl Iterator<Item = TierRecord> {
        let topics = self.topics.iter().map(|(id, it)| TierRecord::Leaving {
            topic_id: *id,
            leaving: Some(*it),
        });
        topics.chain(self.holdings.iter().map(|(id, it)| TierRecord::Holdings {
            partition: *id,
            holdings: it.clone(),
        }))
    }

    pub(super) fn forget(&mut self, topic: &TopicImage) {
        if self.topics.remove(&topic.id).is_some() {
            for partition in topic.identities() {
                self.holdings.remove(&partition);
            }
        }
    }
}

/// The records with which a tiered topic begins to leave. Before the first upload it leaves at once.
pub(super) fn begin(image: &MetadataImage, topic: &TopicImage, keep: Keep) -> Vec<MetadataRecord> {
    if topic.identities().any(|it| uploaded(image, it).is_some()) {
        vec![set(
            topic,
            Some(Leaving {
                since: image.offset(),
                keep,
            }),
        )]
    } else {
        end(image, topic, keep)
    }
}

/// The record with which a topic stays tiered.
pub(super) fn cancel(topic: &TopicImage) -> MetadataRecord {
    set(topic, None)
}

/// A step of `remote return`. One that was taken before gets a record that changes nothing.
pub(super) fn step(image: &MetadataImage, topic_id: TopicId, step: ReturnStep) -> Decided {
    let topic = image
        .topic(topic_id)
        .ok_or_else(|| RequestError::new(ErrorCode::UnknownTopicId, "the topic does not exist"))?;
    let returns = image
        .leaving(topic_id)
        .is_some_and(|it| it.keep == Keep::All);
    let unchanged = MetadataRecord::Tier(TierRecord::Catalogs(image.catalogs().clone()));
    match step {
        ReturnStep::Cancel if TopicTiering::is_on(&topic.configs) => Ok(vec![cancel(topic)]),
        ReturnStep::Cancel => {
            let (name, key) = (&topic.name, TopicTiering::KEY);
            let message = format!("topic {name} has {key}=false: set it to true");
            Err(RequestError::new(ErrorCode::InvalidRequest, message))
        }
        _ if !image.is_tiered(topic) => Ok(vec![unchanged]),
        ReturnStep::Begin if returns => Ok(vec![unchanged]),
        ReturnStep::Begin => Ok(begin(image, topic, Keep::All)),
        ReturnStep::Abandon => Ok(abandon(image, topic)),
        ReturnStep::Trim { partition, start } => {
            let trimmed = trim(
                image,
                TopicPartition {
                    topic_id,
                    partition,
                },
                start,
            );
            Ok(trimmed.unwrap_or_else(|| vec![unchanged]))
        }
    }
}

/// Ends the tiering of a topic whose bucket is lost.
fn abandon(image: &MetadataImage, topic: &TopicImage) -> Vec<MetadataRecord> {
    let mut draft = Draft::on(image);
    let loses = |it: &TopicPartition| uploaded(image, *it).is_some_and(Head::has_records);
    for partition in topic.identities().filter(loses) {
        mark_loss(&mut draft, partition);
    }
    [draft.into_records(), end(image, topic, Keep::All)].concat()
}

/// Moves a log start behind objects that are lost; `None` if it is there already.
fn trim(
    image: &MetadataImage,
    partition: TopicPartition,
    start: Offset,
) -> Option<Vec<MetadataRecord>> {
    let mut heads = Box::new(*image.heads(partition)?);
    let head = &mut heads.committed;
    head.start = Some(start.min(head.all.end)).filter(|it| *it > head.start)?;
    let mut draft = Draft::on(image);
    mark_loss(&mut draft, partition);
    draft.add(MetadataRecord::Tier(TierRecord::Heads { partition, heads }));
    Some(draft.into_records())
}

/// Tells mirrors that the log start moves with this entry because records are lost (rule C12).
fn mark_loss(draft: &mut Draft, partition: TopicPartition) {
    draft.change(partition, |state, _| {
        let jumped = state.leader_epoch.0.saturating_add(LeaderEpoch::LOSS_JUMP);
        // Half of the epochs are left to elections.
        state.leader_epoch = state
            .leader_epoch
            .max(LeaderEpoch(jumped.min(MAX_EPOCH / 2)));
    });
}

/// A replica reports. The last report that is missing ends the tiering of its topic.
pub(super) fn report(
    image: &MetadataImage,
    partition: TopicPartition,
    since: Offset,
    holding: &Holding,
) -> Decided {
    let leaving = image.leaving(partition.topic_id);
    let state = image.partition(partition).filter(|it| {
        it.partition_epoch.0 == holding.partition_epoch && it.replicas.contains(&holding.node)
    });
    let found = (leaving.filter(|it| it.since == since).zip(state))
        .zip(image.topic(partition.topic_id).zip(image.heads(partition)));
    let Some(((leaving, state), (topic, heads))) = found else {
        let code = ErrorCode::InvalidUpdateVersion;
        return Err(RequestError::new(code, "another change came first"));
    };
    let mut holdings = image.holdings(partition).cloned().unwrap_or_default();
    let stays = |it: &Holding| it.node != holding.node && state.replicas.contains(&it.node);
    holdings.replicas.retain(stays);
    holdings.replicas.push(holding.clone());
    let (mut heads, mut records) = (Box::new(*heads), Vec::new());
    let undecided = leaving.keep == Keep::OnDisks && !holdings.is_decided;
    if let Some(lowest) = lowest_start(state, &holdings).filter(|_| undecided) {
        holdings.is_decided = true;
        heads.committed.start = heads.committed.start.max(lowest);
        let heads = heads.clone();
        records.push(MetadataRecord::Tier(TierRecord::Heads { partition, heads }));
    }
    let is_done = |other: TopicPartition| {
        if other == partition {
            return is_whole(state, &holdings, &heads.committed);
        }
        let found = image.partition(other).zip(image.holdings(other));
        uploaded(image, other).is_none_or(|head| found.is_some_and(|it| is_whole(it.0, it.1, head)))
    };
    if is_done(partition) && topic.identities().all(is_done) {
        records.extend(end(image, topic, leaving.keep));
    } else {
        records.push(MetadataRecord::Tier(TierRecord::Holdings {
            partition,
            holdings,
        }));
    }
    Ok(records)
}

/// The head of a partition that has uploaded. The replicas of any other have evicted nothing.
fn uploaded(image: &MetadataImage, partition: TopicPartition) -> Option<&Head> {
    let head = image.heads(partition).map(|it| &it.committed);
    head.filter(|it| it.root.is_some())
}

/// The local start of a node, if it has reported in the present state of the partition.
fn local_start(state: &PartitionImage, holdings: &Holdings, node: NodeId) -> Option<Offset> {
    let holding = holdings.of(node)?;
    (holding.partition_epoch == state.partition_epoch.0).then_some(holding.local_start)
}

/// The lowest local start of the replicas that may lead, once all of them have reported.
fn lowest_start(state: &PartitionImage, holdings: &Holdings) -> Option<Offset> {
    let counts = |it: &&NodeId| !mutant!(SwitchOffKeepsLeadersDisk) || state.leader == Some(**it);
    let members = state.isr.iter().filter(counts);
    let starts = members.map(|it| local_start(state, holdings, *it));
    // A missing report is lower than any.
    starts.min().flatten().filter(|_| state.elr.is_empty())
}

/// Whether all replicas are in sync, and have the records from the log start on.
fn is_whole(state: &PartitionImage, holdings: &Holdings, head: &Head) -> bool {
    state.replicas.iter().all(|node| {
        let has_all = local_start(state, holdings, *node).is_some_and(|it| it <= head.start);
        (has_all && state.isr.contains(node))
            || (mutant!(ReturnEndsWithLeader) && state.leader.is_some_and(|it| it != *node))
    })
}

/// The records that end the tiering of a topic. Who switches it off has changed the setting already.
fn end(image: &MetadataImage, topic: &TopicImage, keep: Keep) -> Vec<MetadataRecord> {
    let is_on = keep == Keep::All && TopicTiering::is_on(&topic.configs);
    let off = is_on.then(|| {
        MetadataRecord::ConfigSet(ConfigSet {
            target: ConfigTarget::Topic(topic.id),
            key: TopicTiering::KEY.to_owned(),
            value: None,
        })
    });
    let has_heads = topic.identities().any(|it| image.heads(it).is_some());
    let emptied = has_heads.then_some(MetadataRecord::Tier(TierRecord::Emptied(topic.id)));
    let left = image.leaving(topic.id).map(|_| set(topic, None));
    [off, emptied, left].into_iter().flatten().collect()
}

const fn set(topic: &TopicImage, leaving: Option<Leaving>) -> MetadataRecord {
    let topic_id = topic.id;
    MetadataRecord::Tier(TierRecord::Leaving { topic_id, leaving })
}

//! Attached topics, which follow the catalogs of another cluster.
//!
//! Their heads lie apart from those of tiered topics. So no round, sweep or tombstone ever meets them.

use chronik_model::codec::own;
use chronik_model::config::TopicTiering;
use chronik_model::rng::Rng;
use chronik_model::tier::{Attach, Attachment, Head};
use chronik_model::{
    ErrorCode, IntoBTree, LeaderEpoch, NodeId, PartitionIndex, TopicId, TopicName, TopicPartition,
    fields,
};
use imbl::OrdMap;

use super::TierRecord;
use super::recovery::{Decided, grow, invalid, is_possible};
use crate::controller::Context;
use crate::delta::MetadataDelta;
use crate::failover::draft::Draft;
use crate::image::{MetadataImage, TopicImage};
use crate::record::MetadataRecord;
use crate::replay::ReplayError;
use crate::request::{NewTopic, RequestError};
use crate::topics_create::create_topic;

/// What the controller's node has read of an attached topic's source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Follow {
    /// The node that takes itself for the controller.
    pub node_id: NodeId,
    /// The attached topic.
    pub topic_id: TopicId,
    /// See [`Attachment::is_gone`].
    pub is_gone: bool,
    /// Heads that have changed. The topic gets the partitions that it lacks for them.
    pub heads: Vec<(PartitionIndex, Head)>,
}

/// One change of what is kept of attached topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttachRecord {
    /// The whole new state of a topic.
    Topic {
        /// The topic.
        topic_id: TopicId,
        /// What it reads.
        attachment: Attachment,
    },
    /// The source's head of a partition.
    Head {
        /// The partition.
        partition: TopicPartition,
        /// The head.
        head: Box<Head>,
    },
}

fields! { own:
    struct Follow { node_id, topic_id, is_gone, heads }
    enum AttachRecord { 0 => Topic { topic_id, attachment }, 1 => Head { partition, head } }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Attached {
    topics: OrdMap<TopicId, Attachment>,
    heads: OrdMap<TopicPartition, Box<Head>>,
}

impl MetadataImage {
    /// Whether any topic is attached.
    #[must_use]
    #[inline]
    pub fn has_attachments(&self) -> bool {
        !self.tiers.attached.topics.is_empty()
    }

    /// What a topic reads, if it is attached.
    #[must_use]
    #[inline]
    pub fn attachment(&self, topic_id: TopicId) -> Option<&Attachment> {
        let topics = &self.tiers.attached.topics;
        self.has_attachments().then(|| topics.get(&topic_id))?
    }

    /// All attached topics.
    pub fn attachments(&self) -> impl Iterator<Item = (TopicId, &Attachment)> {
        let all = self.tiers.attached.topics.iter();
        all.map(|(topic_id, attachment)| (*topic_id, attachment))
    }

    /// The head of a partition of an attached topic, once a catalog has been read.
    #[must_use]
    pub fn attached_head(&self, partition: TopicPartition) -> Option<Head> {
        self.tiers.attached.heads.get(&partition).map(|it| **it)
    }

    pub(super) fn replay_attach(
        &mut self,
        record: &AttachRecord,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        match record {
            AttachRecord::Topic {
                topic_id,
                attachment,
            } => {
                self.topic(*topic_id)
                    .ok_or(ReplayError::NoTopic(*topic_id))?;
                (self.tiers.attached.topics).insert(*topic_id, attachment.clone());
                delta.catalogs_changed = true;
            }
            AttachRecord::Head { partition, head } => {
                let (topic_id, index) = (partition.topic_id, partition.partition);
                let topic = self.attachment(topic_id).and_then(|_| self.topic(topic_id));
                let topic = topic.ok_or(ReplayError::NoTopic(topic_id))?;
                if topic.partition(index).is_none() {
                    return Err(ReplayError::NoPartition(index, topic.partitions.len()));
                }
                self.tiers.attached.heads.insert(*partition, head.clone());
                delta.heads_changed.insert(*partition);
            }
        }
        Ok(())
    }
}

impl Attached {
    /// The records that give an image with its topics this state.
    pub(super) fn records(&self) -> impl Iterator<Item = TierRecord> {
        let topics = self.topics.iter().map(|(id, it)| AttachRecord::Topic {
            topic_id: *id,
            attachment: it.clone(),
        });
        let heads = self.heads.iter().map(|(id, it)| AttachRecord::Head {
            partition: *id,
            head: it.clone(),
        });
        topics.chain(heads).map(TierRecord::Attach)
    }

    /// The topic is deleted. Nothing of it stays, so nothing is deleted in its bucket.
    pub(super) fn forget(&mut self, topic: &TopicImage, delta: &mut MetadataDelta) {
        if self.topics.remove(&topic.id).is_some() {
            for partition in topic.identities() {
                self.heads.remove(&partition);
                delta.heads_changed.remove(&partition);
            }
        }
    }
}

/// Creates an attached topic. The same request may come twice.
pub(super) fn attach(context: &Context<'_>, rng: &mut Rng, request: &Attach) -> Decided {
    let (image, name) = (context.image, &request.name);
    let known = image.topic_by_name(name).map(|it| it.id);
    if let Some((topic_id, known)) = known.and_then(|id| Some((id, image.attachment(id)?)))
        && known.source == request.source
    {
        return Ok(vec![topic_record(topic_id, known.clone())]);
    }
    if TopicName::new(name).is_ok_and(|it| it.is_internal()) {
        return invalid(format!("{name} is an internal topic"));
    }
    if TopicName::new(&request.source.name).is_err() {
        return invalid("the source has no valid name".to_owned());
    }
    if TopicTiering::is_on(&request.configs.iter().cloned().into_btree()) {
        return invalid("an attached topic is not tiered".to_owned());
    }
    let configs = request.configs.iter().cloned();
    let topic = NewTopic {
        name: name.clone(),
        partitions: request.partitions.max(0),
        replication_factor: request.replication_factor,
        assignments: Vec::new(),
        configs: configs.map(|(key, value)| (key, Some(value))).collect(),
    };
    let (topic_id, mut records) = create_topic(context, rng, &topic)?;
    let attachment = Attachment {
        source: request.source.clone(),
        is_gone: false,
    };
    records.push(topic_record(topic_id, attachment));
    Ok(records)
}

/// Takes heads of the source. A client refuses a leader whose epoch is below that of a record, so the epochs rise with them.
pub(super) fn follow(context: &Context<'_>, rng: &mut Rng, request: &Follow) -> Decided {
    let (topic_id, is_gone) = (request.topic_id, request.is_gone);
    let known = context.image.attachment(topic_id);
    let Some(known) = known.filter(|_| request.node_id == context.node_id) else {
        let message = "the topic is detached, or another node is the controller";
        return Err(RequestError::new(ErrorCode::InvalidUpdateVersion, message));
    };
    if !(request.heads.iter()).all(|(index, head)| index.0 >= 0 && is_possible(head)) {
        return invalid("a head of the catalog is impossible".to_owned());
    }
    let mut draft = Draft::on(context.image);
    let source = known.source.clone();
    draft.add(topic_record(topic_id, Attachment { source, is_gone }));
    let total = request.heads.iter().map(|it| it.0.0.saturating_add(1));
    grow(context, rng, &mut draft, topic_id, total.max().unwrap_or(0))?;
    for (index, head) in &request.heads {
        let partition = TopicPartition {
            topic_id,
            partition: *index,
        };
        draft.change(partition, |state, _| {
            if state.leader_epoch < head.last_epoch {
                state.leader_epoch = LeaderEpoch(head.last_epoch.0 + 1);
            }
        });
        let head = Box::new(*head);
        let record = TierRecord::Attach(AttachRecord::Head { partition, head });
        draft.add(MetadataRecord::Tier(record));
    }
    Ok(draft.into_records())
}

const fn topic_record(topic_id: TopicId, attachment: Attachment) -> MetadataRecord {
    MetadataRecord::Tier(TierRecord::Attach(AttachRecord::Topic {
        topic_id,
        attachment,
    }))
}

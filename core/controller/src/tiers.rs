//! What the metadata keeps for tiered storage: the heads of partitions, the catalogs, and deleted topics that still have objects.
//!
//! The rules are those of [`Heads::after`] and [`Catalogs::apply`].

mod attached;
mod gaps;
mod leaving;
pub(crate) mod mirrored;
mod recovery;
pub(crate) mod switch;

use bytes::Bytes;
use chronik_model::codec::own;
use chronik_model::config::broker_key;
use chronik_model::gap::Gap;
use chronik_model::rng::Rng;
use chronik_model::tier::{
    Attach, CatalogChange, Catalogs, Commit, Head, HeadChange, Heads, Holding, Holdings, Leaving,
    Recovery, Refusal, ReturnStep,
};
use chronik_model::{
    ErrorCode, LeaderEpoch, Level, NodeId, Offset, TopicId, TopicPartition, fields,
};
use imbl::OrdMap;

pub use self::attached::{AttachRecord, Follow};
use self::leaving::Leavers;
use crate::controller::{Context, Outcome};
use crate::delta::MetadataDelta;
use crate::image::{MetadataImage, TopicImage};
use crate::record::{ConfigSet, ConfigTarget, MetadataRecord, encode_batch};
use crate::replay::ReplayError;
use crate::request::{ControllerReply, RequestError};

/// The code that each refusal travels as.
const REFUSALS: [(Refusal, ErrorCode); 6] = [
    (Refusal::NotLeader, ErrorCode::FencedLeaderEpoch),
    (Refusal::Overtaken, ErrorCode::InvalidUpdateVersion),
    (Refusal::Unpublished, ErrorCode::OperationNotAttempted),
    (Refusal::Backwards, ErrorCode::InvalidRequest),
    (Refusal::Foreign, ErrorCode::InconsistentClusterId),
    (Refusal::Unknown, ErrorCode::CorruptMessage),
];

/// What a leader or the publisher of catalogs asks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TierRequest {
    /// A leader changes the head of its partition.
    Commit {
        /// The partition.
        partition: TopicPartition,
        /// Who asks for what.
        commit: Box<Commit>,
    },
    /// The controller's node takes a step towards the next catalog.
    Catalog {
        /// The node that takes itself for the controller.
        node_id: NodeId,
        /// The step.
        change: CatalogChange,
    },
    /// A deleted topic has no objects any more.
    Purged(TopicId),
    /// A partition whose topic is tiered no more has no objects any more.
    Swept {
        /// The partition.
        partition: TopicPartition,
        /// The revision of its emptied head.
        revision: u64,
    },
    /// A step of `remote recover`. Its errors are no [`Refusal`]s.
    Recover(Recovery),
    /// `remote attach`. Its errors are none either.
    Attach(Attach),
    /// The controller's node brings an attached topic to its source's newest catalog.
    Follow(Follow),
    /// A step of `remote return`. Nor are its errors.
    Return {
        /// The topic.
        topic_id: TopicId,
        /// The step.
        step: ReturnStep,
    },
    /// A replica of a topic that leaves its bucket says what it has.
    Holds {
        /// The partition.
        partition: TopicPartition,
        /// See [`Leaving::since`].
        since: Offset,
        /// Who has what.
        holding: Holding,
    },
    /// A leader has written the gap that was planned. Level 4.
    Skipped {
        /// The partition.
        partition: TopicPartition,
        /// That of the leader.
        leader_epoch: LeaderEpoch,
        /// Where it is in the log.
        gap: Gap,
    },
}

/// One change of what is kept for tiered storage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TierRecord {
    /// The whole new state of a partition.
    Heads {
        /// The partition.
        partition: TopicPartition,
        /// Its heads.
        heads: Box<Heads>,
    },
    /// The whole new state of the catalogs.
    Catalogs(Catalogs),
    /// A catalog has all heads and deletions of the entries below this offset.
    Published(Offset),
    /// A topic with heads was deleted. In the log its deletion says so, and this record only takes that back.
    Deleted {
        /// The topic.
        topic_id: TopicId,
        /// The offset of its deletion; `None` once its objects are gone.
        at: Option<Offset>,
    },
    /// The topic is tiered no more. Each of its heads is followed by one that reaches no object.
    Emptied(TopicId),
    /// The partition has no heads any more.
    Forgotten(TopicPartition),
    /// A topic reads the bucket of another cluster.
    Attach(AttachRecord),
    /// A topic begins to leave its bucket, or that is over. The reports of its replicas are forgotten.
    Leaving {
        /// The topic.
        topic_id: TopicId,
        /// Its new state.
        leaving: Option<Leaving>,
    },
    /// All reports of a partition whose topic leaves its bucket.
    Holdings {
        /// The partition.
        partition: TopicPartition,
        /// The reports.
        holdings: Holdings,
    },
    /// All gaps of a partition, which need not exist yet. Level 4.
    Gaps {
        /// The partition.
        partition: TopicPartition,
        /// In the order of their offsets.
        gaps: Vec<Gap>,
    },
    /// A recovery or a claim begins. The next catalog that is published ends it. Level 4.
    Recovering,
}

fields! { own:
    enum TierRequest {
        0 => Commit { partition, commit },
        1 => Catalog { node_id, change },
        2 => Purged(topic_id),
        3 => Swept { partition, revision },
        4 => Recover(step),
        5 => Return { topic_id, step },
        6 => Holds { partition, since, holding },
        10 => Attach(attach),
        11 => Follow(follow),
        12 => Skipped { partition, leader_epoch, gap },
    }
    enum TierRecord {
        0 => Heads { partition, heads },
        1 => Catalogs(catalogs),
        2 => Published(as_of),
        3 => Deleted { topic_id, at },
        4 => Emptied(topic_id),
        5 => Forgotten(partition),
        6 => Leaving { topic_id, leaving },
        7 => Holdings { partition, holdings },
        10 => Attach(record),
        11 => Gaps { partition, gaps },
        12 => Recovering,
    }
}

/// The part of an image for tiered storage. It lies beside the topics, so that a commit copies no list of partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tiers {
    heads: OrdMap<TopicPartition, Box<Heads>>,
    catalogs: Catalogs,
    published_below: Offset,
    deleted: OrdMap<TopicId, Offset>,
    attached: attached::Attached,
    leavers: Leavers,
    gaps: OrdMap<TopicPartition, Vec<Gap>>,
    is_recovering: bool,
}

impl MetadataImage {
    /// The heads of a partition, if it is or was tiered.
    #[must_use]
    pub fn heads(&self, partition: TopicPartition) -> Option<&Heads> {
        self.tiers.heads.get(&partition).map(|it| &**it)
    }

    /// The committed head of a partition that has records in the bucket.
    pub(crate) fn head_with_records(&self, partition: TopicPartition) -> Option<Head> {
        let head = self.heads(partition).map(|it| it.committed);
        head.filter(Head::has_records)
    }

    /// All partitions that have heads.
    pub fn all_heads(&self) -> impl Iterator<Item = (TopicPartition, &Heads)> {
        let all = self.tiers.heads.iter();
        all.map(|(partition, heads)| (*partition, &**heads))
    }

    /// Whether a topic is or was tiered. Until then nothing is written to the bucket.
    #[must_use]
    pub fn uses_bucket(&self) -> bool {
        let tiers = &self.tiers;
        !tiers.heads.is_empty() || !tiers.deleted.is_empty() || tiers.catalogs.number > 0
    }

    /// Which catalogs are this cluster's.
    #[must_use]
    pub const fn catalogs(&self) -> &Catalogs {
        &self.tiers.catalogs
    }

    /// Whether a recovery or a claim has begun, and no catalog has its result yet. Never below level 4.
    #[must_use]
    pub const fn is_recovering(&self) -> bool {
        self.tiers.is_recovering
    }

    /// The deleted topics that may still have objects, each with whether a published catalog says that it is deleted.
    pub fn deleted_tiered_topics(&self) -> impl Iterator<Item = (TopicId, bool)> {
        let deleted = self.tiers.deleted.iter();
        deleted.map(|(topic_id, at)| (*topic_id, *at < self.tiers.published_below))
    }

    /// What a catalog has beside the topics, as one entry each: settings of the cluster, of groups and of client metrics, teams, ACLs, quotas and gaps.
    /// A key that is secret, or that may be because only a plug-in knows it, is left out.
    pub fn catalog_entries(&self) -> impl Iterator<Item = Bytes> {
        let set = |target, (key, value): (&String, &String)| {
            let (key, value) = (key.clone(), Some(value.clone()));
            MetadataRecord::ConfigSet(ConfigSet { target, key, value })
        };
        let of_cluster = (self.broker_configs(None).into_iter().flatten())
            .filter(|(key, _)| broker_key(key).is_some_and(|it| !it.sensitive()))
            .map(move |pair| set(ConfigTarget::Broker(None), pair));
        let of_groups = self.groups_with_configs().flat_map(move |(id, configs)| {
            (configs.iter()).map(move |pair| set(ConfigTarget::Group(id.clone()), pair))
        });
        let of_clients = self.subscriptions().flat_map(move |(name, configs)| {
            (configs.iter()).map(move |pair| set(ConfigTarget::Subscription(name.clone()), pair))
        });
        // The settings of a team count only together.
        let teams = self.teams().iter().map(move |team| {
            let of_team = |pair| set(ConfigTarget::Team(team.name.clone()), pair);
            encode_batch(&Vec::from_iter(team.settings.iter().map(of_team)))
        });
        let acls = (self.acls().iter()).map(|acl| MetadataRecord::AclCreated(acl.clone()));
        let all = of_cluster.chain(of_groups).chain(of_clients).chain(acls);
        all.chain(crate::quotas::records(self.quotas()))
            .chain(self.gaps_for_catalog())
            .map(|record| encode_batch(&[record]))
            .chain(teams)
    }

    pub(crate) fn replay_tier(
        &mut self,
        offset: Offset,
        record: &TierRecord,
        delta: &mut MetadataDelta,
    ) -> Result<(), ReplayError> {
        if self.level < Level::ONE {
            return Err(ReplayError::BeforeLevel);
        }
        match record {
            TierRecord::Heads { partition, heads } => {
                let topic = self.topic(partition.topic_id);
                let topic = topic.ok_or(ReplayError::NoTopic(partition.topic_id))?;
                if topic.partition(partition.partition).is_none() {
                    return Err(ReplayError::NoPartition(
                        partition.partition,
                        topic.partitions.len(),
                    ));
                }
                self.tiers.heads.insert(*partition, heads.clone());
                delta.heads_changed.insert(*partition);
                return Ok(());
            }
            TierRecord::Emptied(topic_id) => {
                let topic = self.topic(*topic_id);
                let partitions = topic.ok_or(ReplayError::NoTopic(*topic_id))?.identities();
                for partition in Vec::from_iter(partitions) {
                    self.tiers.empty(partition, offset, delta);
                }
                return Ok(());
            }
            TierRecord::Forgotten(partition) => {
                self.tiers.heads.remove(partition);
                delta.heads_changed.insert(*partition);
                return Ok(());
            }
            TierRecord::Leaving { topic_id, leaving } => {
                return self.replay_leaving(*topic_id, *leaving, delta);
            }
            TierRecord::Holdings {
                partition,
                holdings,
            } => return self.replay_holdings(*partition, holdings, delta),
            TierRecord::Gaps { partition, gaps } => {
                return self.replay_gaps(*partition, gaps, delta);
            }
            TierRecord::Attach(record) => return self.replay_attach(record, delta),
            TierRecord::Recovering if self.level < Gap::FORM.level() => {
                return Err(ReplayError::BeforeLevel);
            }
            TierRecord::Recovering => self.tiers.is_recovering = true,
            TierRecord::Catalogs(catalogs) => self.tiers.catalogs = catalogs.clone(),
            TierRecord::Published(as_of) => self.tiers.publish(*as_of, delta),
            TierRecord::Deleted { topic_id, at } => {
                match at {
                    Some(at) => self.tiers.deleted.insert(*topic_id, *at),
                    None => self.tiers.deleted.remove(topic_id),
                };
            }
        }
        delta.catalogs_changed = true;
        Ok(())
    }
}

impl Tiers {
    /// The records that give an image with its topics this state.
    pub(crate) fn records(&self) -> impl Iterator<Item = TierRecord> {
        let catalogs = (self.catalogs != Catalogs::default()).then(|| self.catalogs.clone());
        let published = Some(self.published_below).filter(|it| *it != Offset::ZERO);
        let heads = self
            .heads
            .iter()
            .map(|(partition, heads)| TierRecord::Heads {
                partition: *partition,
                heads: heads.clone(),
            });
        let deleted = self
            .deleted
            .iter()
            .map(|(topic_id, at)| TierRecord::Deleted {
                topic_id: *topic_id,
                at: Some(*at),
            });
        let gaps = self.gaps.iter().map(|(partition, gaps)| TierRecord::Gaps {
            partition: *partition,
            gaps: gaps.clone(),
        });
        // The heads come after the publication, which would change them.
        (catalogs.map(TierRecord::Catalogs).into_iter())
            .chain(published.map(TierRecord::Published))
            .chain(heads)
            .chain(deleted)
            .chain(self.attached.records())
            .chain(self.leavers.records())
            .chain(gaps)
            .chain(self.is_recovering.then_some(TierRecord::Recovering))
    }

    /// The topic is deleted by the entry at `at`.
    pub(crate) fn bury(&mut self, topic: &TopicImage, at: Offset, delta: &mut MetadataDelta) {
        self.leavers.forget(topic);
        self.attached.forget(topic, delta);
        for partition in topic.identities() {
            self.gaps.remove(&partition);
            if self.heads.remove(&partition).is_some() {
                self.deleted.insert(topic.id, at);
                delta.heads_changed.remove(&partition);
                delta.catalogs_changed = true;
            }
        }
    }

    /// Whether the folder of this id is still being emptied.
    pub(crate) fn is_buried(&self, topic_id: TopicId) -> bool {
        self.deleted.contains_key(&topic_id)
    }

    fn empty(&mut self, partition: TopicPartition, at: Offset, delta: &mut MetadataDelta) {
        if let Some(heads) = self.heads.get_mut(&partition) {
            let last = heads.committed;
            heads.committed = Head {
                revision: last.revision.saturating_add(1),
                floor: last.floor,
                ..Head::first(last.end(), last.floor.epoch, last.uploaded_ms)
            };
            heads.committed_at = at;
            delta.heads_changed.insert(partition);
        }
    }

    fn publish(&mut self, as_of: Offset, delta: &mut MetadataDelta) {
        self.published_below = as_of;
        // A stop takes no attempt, and its end forgets the earlier ones. So this catalog was made after it.
        delta.recovery_ended |= std::mem::take(&mut self.is_recovering);
        for (partition, before) in &self.heads.clone() {
            let mut heads = **before;
            heads.publish(as_of);
            if heads != **before {
                self.heads.insert(*partition, Box::new(heads));
                delta.heads_changed.insert(*partition);
            }
        }
    }
}

impl RequestError {
    /// The refusal that the answer to a [`TierRequest`] stands for, if it is one.
    #[must_use]
    pub fn tier_refusal(&self) -> Option<Refusal> {
        let found = REFUSALS.iter().find(|(_, code)| *code == self.code);
        found.map(|(refusal, _)| *refusal)
    }
}

/// `at` is where the records will be. Every yes has a record: only its commit shows that this controller is not deposed.
pub(crate) fn decide(
    context: &Context<'_>,
    rng: &mut Rng,
    request: &TierRequest,
    at: Offset,
) -> Outcome {
    let (mut records, result) = match records_for(context, rng, request, at) {
        Ok(records) => (records, Ok(())),
        Err(error) => (Vec::new(), Err(error)),
    };
    let gap = crate::registry::gap_after_tiering(context, request, &records);
    records.extend(gap);
    Outcome {
        records,
        reply: ControllerReply::Partitions(vec![result]),
    }
}

fn records_for(
    context: &Context<'_>,
    rng: &mut Rng,
    request: &TierRequest,
    at: Offset,
) -> Result<Vec<MetadataRecord>, RequestError> {
    if let TierRequest::Recover(step) = request {
        return recovery::decide(context, rng, step, at);
    } else if let TierRequest::Attach(attach) = request {
        return attached::attach(context, rng, attach);
    } else if let TierRequest::Follow(follow) = request {
        return attached::follow(context, rng, follow);
    }
    if let TierRequest::Return { topic_id, step } = request {
        return leaving::step(context.image, *topic_id, *step);
    }
    if let TierRequest::Holds {
        partition,
        since,
        holding,
    } = request
    {
        return leaving::report(context.image, *partition, *since, holding);
    }
    let records = records_of(context, request, at).map_err(|refusal| {
        let known = REFUSALS.iter().find(|(known, _)| *known == refusal);
        RequestError::new(
            known.expect("each refusal has a code").1,
            refusal.to_string(),
        )
    })?;
    Ok(records.into_iter().map(MetadataRecord::Tier).collect())
}

fn committed(
    image: &MetadataImage,
    partition: TopicPartition,
    commit: &Commit,
    at: Offset,
) -> Result<TierRecord, Refusal> {
    let state = image.partition(partition).ok_or(Refusal::NotLeader)?;
    let leadership = (state.leader.ok_or(Refusal::NotLeader)?, state.leader_epoch);
    if image.catalogs().is_stopped && matches!(commit.change, HeadChange::Next(_)) {
        return Err(Refusal::Foreign);
    }
    // The emptied head of a topic that is tiered no more may still get a higher floor.
    let adds = |head: Head| head.root.is_some() || image.heads(partition).is_none();
    if matches!(commit.change, HeadChange::Next(head) if adds(head)) && !is_tiered(image, partition)
    {
        return Err(Refusal::Overtaken);
    }
    // Replicas download by the head that a leaving topic has.
    let is_leaving = image.leaving(partition.topic_id).is_some();
    if matches!(commit.change, HeadChange::Next(head) if is_leaving && head.root.is_some()) {
        return Err(Refusal::Overtaken);
    }
    let heads = Box::new(Heads::after(
        image.heads(partition),
        leadership,
        commit,
        at,
    )?);
    Ok(TierRecord::Heads { partition, heads })
}

fn records_of(
    context: &Context<'_>,
    request: &TierRequest,
    at: Offset,
) -> Result<Vec<TierRecord>, Refusal> {
    let image = context.image;
    match *request {
        TierRequest::Commit {
            partition,
            ref commit,
        } => committed(image, partition, commit, at).map(|it| vec![it]),
        TierRequest::Catalog { node_id, .. } if node_id != context.node_id => {
            Err(Refusal::Overtaken)
        }
        TierRequest::Catalog { change, .. } => {
            let mut catalogs = image.catalogs().clone();
            let published = catalogs.apply(change, at)?.map(TierRecord::Published);
            Ok([TierRecord::Catalogs(catalogs)]
                .into_iter()
                .chain(published)
                .collect())
        }
        TierRequest::Purged(topic_id) => {
            if image
                .deleted_tiered_topics()
                .any(|it| it == (topic_id, false))
            {
                return Err(Refusal::Unpublished);
            }
            Ok(vec![TierRecord::Deleted { topic_id, at: None }])
        }
        TierRequest::Swept {
            partition,
            revision,
        } => {
            let heads = image.heads(partition);
            let heads = heads.filter(|it| it.committed.revision == revision && it.is_published());
            if heads.is_none_or(|it| it.committed.root.is_some()) || is_tiered(image, partition) {
                return Err(Refusal::Overtaken);
            }
            Ok(vec![TierRecord::Forgotten(partition)])
        }
        TierRequest::Skipped {
            partition,
            leader_epoch,
            gap,
        } => gaps::written(image, partition, leader_epoch, gap).map(|it| vec![it]),
        TierRequest::Recover(_)
        | TierRequest::Attach(_)
        | TierRequest::Follow(_)
        | TierRequest::Return { .. }
        | TierRequest::Holds { .. } => {
            unreachable!("it has errors of its own")
        }
    }
}

fn is_tiered(image: &MetadataImage, partition: TopicPartition) -> bool {
    let topic = image.topic(partition.topic_id);
    topic.is_some_and(|it| image.is_tiered(it))
}

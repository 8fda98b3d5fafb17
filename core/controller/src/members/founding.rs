//! A generation that one node begins with the metadata that it has: a standalone server, or the survivor of a lost majority.
//!
//! Such a generation begins with a snapshot behind the end of the log. Every other member starts from that snapshot or a later
//! one, so none sees the entries before it, which name other voters.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_model::gap::{Gap, OFFSET_GAP};
use chronik_model::schema_ids::FLOOR_KEY;
use chronik_model::{LeaderEpoch, NodeId, Offset, ProducerId, TopicPartition};

use super::{Member, Members, Roles};
use crate::RecoveryError;
use crate::cause::Cause;
use crate::consensus::{ConsensusSnapshot, Recovered};
use crate::controller::{load, replay};
use crate::controller_io::OpenError;
use crate::delta::MetadataDelta;
use crate::image::{MetadataImage, PartitionImage};
use crate::record::{DirectoryId, decode_batch};
use crate::registry::next_floor;
use crate::replication_defaults::ReplicationDefaults;
use crate::request::ControllerSettings;
use crate::snapshot::encode_snapshot;

/// All metadata of a data directory, committed or not.
#[derive(Debug)]
pub struct Heritage {
    image: MetadataImage,
    /// The latest term that the node has seen.
    term: u64,
}

/// What `cluster recover` costs, by the last metadata that the survivor has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Losses {
    /// The generation that begins.
    pub generation: u32,
    /// All other members. Their directories are of no use afterwards.
    pub nodes: Vec<NodeId>,
    /// Number of partitions in which the survivor was in sync.
    pub in_sync: usize,
    /// Partitions of which it lacks the newest records.
    pub behind: Vec<String>,
    /// Partitions of which it has no replica. They begin empty.
    pub lost: Vec<String>,
    /// Whether new records get the offsets of lost ones, as the feature version has no gaps.
    pub reuses_offsets: bool,
}

impl Heritage {
    /// Replays what is on disk.
    ///
    /// # Errors
    /// It is damaged, or of a later version.
    pub fn of(recovered: &Recovered) -> Result<Self, OpenError> {
        let delta = &mut MetadataDelta::default();
        let snapshot = recovered.snapshot.as_ref().map(|it| load(it, delta));
        let mut image = snapshot.transpose()?.unwrap_or_default();
        for entry in &recovered.entries {
            // A crash may have left entries that the snapshot was to replace.
            if entry.index == image.offset.0.unsigned_abs() + 1 && entry.term >= image.term {
                let index = entry.index;
                replay(&mut image, entry, delta).map_err(|reason| {
                    match decode_batch(&entry.data) {
                        Ok(_) => RecoveryError::Refused(reason).into(),
                        Err(error) => OpenError::Entry { index, error },
                    }
                })?;
            }
        }
        let term = recovered.hard_state.map_or(0, |it| it.term).max(image.term);
        Ok(Self { image, term })
    }

    /// The id of the cluster, if the metadata has one.
    #[must_use]
    pub fn cluster_id(&self) -> Option<&str> {
        self.image.cluster_id()
    }

    /// Makes a standalone server the only member of a cluster; `None` for any other metadata. `origin` is a random number.
    #[must_use]
    pub fn first_of_cluster(
        mut self,
        own: &Member,
        origin: u64,
        settings: &ControllerSettings,
    ) -> Option<ConsensusSnapshot> {
        self.cluster_id()?;
        if self.image.members.is_some() || self.image.brokers().any(|it| it.directory.is_some()) {
            return None;
        }
        let defaults = ReplicationDefaults::of(settings, &self.image);
        defaults.begin(self.image.broker_configs.entry(None).or_default());
        Some(self.begin(Members::first(origin, vec![own.voting(true)])))
    }

    /// Makes a survivor the only voter, and its logs, which have these `ends`, the truth. `origin` is a random number.
    ///
    /// # Errors
    /// Why this directory can not carry the cluster on, for the operator.
    pub fn recover(
        mut self,
        node_id: NodeId,
        directory: DirectoryId,
        ends: &BTreeMap<TopicPartition, Offset>,
        origin: u64,
    ) -> Result<(ConsensusSnapshot, Losses), &'static str> {
        let members = self.image.members().cloned();
        let mut members =
            members.ok_or("it has never been part of a cluster, so there is nothing to recover")?;
        if members
            .get(node_id)
            .is_some_and(|own| own.roles == Roles::Controller)
        {
            return Err("its node is no broker and has no records: recover a broker");
        }
        let own = members
            .get(node_id)
            .filter(|own| own.directory == Some(directory));
        let broker = self.image.broker(node_id);
        if own.is_none() || broker.is_none_or(|it| it.directory.is_some_and(|it| it != directory)) {
            return Err("its node was removed, or had not finished joining: recover another node");
        }
        members.generation = members.generation.saturating_add(1);
        members.origin = origin;
        let mut losses = Losses {
            generation: members.generation,
            ..Losses::default()
        };
        for member in &mut members.nodes {
            member.is_voter = member.node_id == node_id;
            if !member.is_voter {
                member.directory = None;
                losses.nodes.push(member.node_id);
            }
            if let Some(broker) = self.image.brokers.get_mut(&member.node_id) {
                Arc::make_mut(broker).fenced.get_or_insert(Cause::Silent);
            }
        }
        for mut topic in self.image.topics().cloned().collect::<Vec<_>>() {
            let name = topic.name.clone();
            for (index, state) in Arc::make_mut(&mut topic).partitions.iter_mut().enumerate() {
                inherit(state, node_id, format!("{name}-{index}"), &mut losses);
            }
            self.image.topics.insert(topic.id, topic);
        }
        self.image.next_producer_id = ProducerId(
            self.image
                .next_producer_id
                .0
                .saturating_add(PRODUCER_ID_LEAP),
        );
        self.leave_schema_gap(origin);
        losses.reuses_offsets = self.image.level() < Gap::FORM.level();
        if !losses.reuses_offsets {
            self.leave_offset_gaps(ends);
        }
        Ok((self.begin(members), losses))
    }

    /// The lost majority may have gone on in any partition. A copy has the offsets of its source.
    fn leave_offset_gaps(&mut self, ends: &BTreeMap<TopicPartition, Offset>) {
        let image = &mut self.image;
        let own = image.topics().filter(|it| {
            let is_copy =
                it.is_mirrored() || it.is_restoring() || image.attachment(it.id).is_some();
            !is_copy && !it.name.is_internal()
        });
        let partitions = Vec::from_iter(own.flat_map(|it| it.identities()));
        for partition in partitions {
            let uploaded = image.heads(partition).map(|it| it.committed.end());
            let end = ends.get(&partition).copied().max(uploaded);
            image.leave_gap(partition, end.unwrap_or_default(), OFFSET_GAP);
        }
    }

    /// The lost majority may have registered schemas, even the first. `origin` keeps two recoveries of one directory apart.
    fn leave_schema_gap(&mut self, origin: u64) {
        if let Some(floor) = next_floor(&self.image, origin.cast_signed()) {
            let defaults = self.image.broker_configs.entry(None).or_default();
            defaults.insert(FLOOR_KEY.to_owned(), floor.to_string());
        }
    }

    fn begin(mut self, members: Members) -> ConsensusSnapshot {
        self.image.members = Some(Arc::new(members));
        self.image.offset = self.image.offset.next();
        self.image.term = self.term.saturating_add(1);
        ConsensusSnapshot {
            index: self.image.offset.0.unsigned_abs(),
            term: self.image.term,
            bytes: encode_snapshot(&self.image),
        }
    }
}

/// Leaves the survivor as the only replica that may lead.
fn inherit(state: &mut PartitionImage, survivor: NodeId, name: String, losses: &mut Losses) {
    // A move is undone, unless only its target has the survivor. Lost nodes that it added would raise the min ISR.
    let sides = [state.original(), state.target()];
    let side = sides.into_iter().find(|it| it.contains(&survivor));
    let mut replicas = side.unwrap_or_else(|| state.original()).to_vec();
    if side.is_none() {
        replicas.pop();
        replicas.insert(0, survivor);
    }
    if state.is_eligible(survivor) {
        losses.in_sync += 1;
    } else if state.replicas.contains(&survivor) {
        losses.behind.push(name);
    } else {
        losses.lost.push(name);
    }
    let leader_epoch = LeaderEpoch(state.leader_epoch.0.saturating_add(LEADER_EPOCH_LEAP));
    *state = PartitionImage {
        leader: None,
        isr: Vec::new(),
        elr: vec![survivor],
        partition_epoch: state.partition_epoch.next(),
        cause: Cause::Unclean,
        is_short: state.is_short || state.moving.as_ref().is_some_and(|it| it.is_growth),
        ..PartitionImage::new(replicas, leader_epoch)
    };
}

/// The lost majority may have gone on without the survivor, and clients ignore leaders of epochs that they have seen end.
const LEADER_EPOCH_LEAP: i32 = 1_000;
/// It may also have handed out producer ids.
const PRODUCER_ID_LEAP: i64 = 1_000_000_000;

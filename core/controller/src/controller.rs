//! The controller: requests in, entries to persist, images and replies out.
//!
//! ```text
//! request -> records -> propose -> Persist ... Persisted -> committed -> replay -> Publish -> Reply
//! ```

mod cluster;
mod demotion;
mod elections;
mod flushes;
mod leadership;
mod levels;
mod live_settings;
mod membership;
mod requests;
mod restart_lock;
mod snapshots;
mod witness;

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use chronik_model::rng::Rng;
use chronik_model::{Level, Mono, NodeId, Now, Offset};

use crate::cause::Cause;
use crate::codec::DecodeError;
use crate::consensus::{Consensus, ConsensusSnapshot, Entry, Recovered};
use crate::controller_io::{
    ControllerConfig, ControllerInput, ControllerOutput, OpenError, SnapshotPolicy,
};
use crate::delta::MetadataDelta;
use crate::failover::{Failover, Restarts};
use crate::heartbeat::Heartbeat;
use crate::image::MetadataImage;
use crate::members::Member;
use crate::raft_consensus::RaftConsensus;
use crate::record::{MetadataRecord, decode_batch, encode_batch, level_of, members_of_entry};
use crate::registry::{gap_after_election, tiering_with};
use crate::replay::ReplayError;
use crate::request::{ConfigValidator, ControllerReply, ControllerRequest, ControllerSettings};
use crate::snapshot::decode_with_delta;
use crate::succession::Succession;
use elections::Election;
use flushes::Flushing;
use requests::Waiting;
use witness::Witness;

/// The cluster's metadata and the right to change it, while this node leads.
#[derive(Debug)]
pub struct Controller {
    config: ControllerConfig,
    /// The settings in `config` as they are without overrides.
    started: (ControllerSettings, SnapshotPolicy),
    consensus: Box<dyn Consensus>,
    /// All committed entries, replayed.
    image: Arc<MetadataImage>,
    /// What `image` has that was not published yet.
    delta: MetadataDelta,
    /// While this node leads and knows everything its predecessors committed.
    active: Option<Active>,
    /// Requests that arrived before that.
    early: VecDeque<(u64, ControllerRequest)>,
    /// The last heartbeat of each broker that arrived before that.
    early_heartbeats: BTreeMap<NodeId, Heartbeat>,
    /// The nodes whose connections have ended.
    gone: BTreeMap<NodeId, Cause>,
    restarts: Restarts,
    /// The highest level that each connected node knows.
    known_levels: BTreeMap<NodeId, Level>,
    /// The most replicas that each node has inodes for, if it has named a limit.
    replica_limits: BTreeMap<NodeId, usize>,
    /// The highest level that all founders know.
    founders_level: Level,
    /// Set while Raft's leader is gone and has no successor.
    succession: Option<Succession>,
    /// The last other node that this one knew as Raft's leader, and when that last spoke.
    predecessor: Option<(NodeId, Mono)>,
    /// From when a demoted node may hand the controller's role to another.
    hands_over_at: Mono,
    /// The offset of the last restart lock, and when this node learned of it.
    lock_seen: Option<(Offset, Mono)>,
    /// The time of this step.
    now: Mono,
    wall_ms: i64,
    witness: Witness,
    snapshots: SnapshotProgress,
    halted: bool,
}

/// What only a leader has. Dropped as a whole when leadership is lost.
#[derive(Debug)]
struct Active {
    term: u64,
    rng: Rng,
    /// The committed image and all entries proposed since, so that requests see those before them.
    pending: MetadataImage,
    /// Replies in the order of the offsets they wait for.
    waiting: VecDeque<Waiting>,
    /// Those that wait for leaders to hand over first.
    elections: Vec<Election>,
    /// Requests that wait for the writers of tables.
    flushing: Vec<Flushing>,
    /// `None` for a broker that is alone.
    failover: Option<Failover>,
    /// Nodes that introduced themselves while a change of the members was under way, with the highest level that each knows.
    applicants: BTreeMap<NodeId, (Member, Level)>,
}

#[derive(Debug, Default)]
struct SnapshotProgress {
    entries: u64,
    bytes: u64,
    /// When the first of these entries was noticed.
    since: Option<Mono>,
    /// On its way to disk.
    writing: Option<ConsensusSnapshot>,
}

/// What handlers may read.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) image: &'a MetadataImage,
    pub(crate) settings: &'a ControllerSettings,
    pub(crate) validator: &'a dyn ConfigValidator,
    pub(crate) node_id: NodeId,
    pub(crate) now: Now,
    pub(crate) failover: Option<&'a Failover>,
    pub(crate) replica_limits: &'a BTreeMap<NodeId, usize>,
}

/// What a handler decides.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) records: Vec<MetadataRecord>,
    pub(crate) reply: ControllerReply,
}

impl Outcome {
    pub(crate) const fn unchanged(reply: ControllerReply) -> Self {
        Self {
            records: Vec::new(),
            reply,
        }
    }
}

impl Controller {
    /// Continues from what an earlier life left on disk, or begins with nothing. What is to be
    /// done first goes to `out`.
    ///
    /// # Errors
    /// [`OpenError`] when what is on disk is damaged or of a later version.
    pub fn open(
        config: ControllerConfig,
        recovered: Recovered,
        out: &mut Vec<ControllerOutput>,
    ) -> Result<Self, OpenError> {
        let mut delta = MetadataDelta::default();
        let image = match &recovered.snapshot {
            None => MetadataImage::default(),
            Some(snapshot) => load(snapshot, &mut delta)?,
        };
        let mut is_member = image.brokers().any(|broker| broker.directory.is_some());
        for entry in &recovered.entries {
            let records = decode_batch(&entry.data).map_err(|error| OpenError::Entry {
                index: entry.index,
                error,
            })?;
            is_member |= records
                .iter()
                .any(|record| matches!(record, MetadataRecord::BrokerChanged { .. }));
        }
        // A node of a cluster must not start alone: it would elect itself, and its metadata would diverge.
        let newest = recovered
            .entries
            .iter()
            .rev()
            .find_map(|it| members_of_entry(&it.data));
        if let Some(members) = newest.as_ref().or_else(|| image.members()) {
            is_member = members.nodes.iter().any(|it| it.node_id != config.node_id);
        }
        if is_member && config.voters.len() == 1 {
            return Err(OpenError::NotAlone);
        }
        let consensus = RaftConsensus::open(
            config.node_id,
            &config.voters,
            config.directory,
            recovered,
            config.seed,
        )?;
        let mut controller = Self {
            started: (config.settings.clone(), config.snapshots),
            config,
            consensus: Box::new(consensus),
            image: Arc::new(image),
            delta,
            active: None,
            early: VecDeque::new(),
            early_heartbeats: BTreeMap::new(),
            gone: BTreeMap::new(),
            restarts: Restarts::default(),
            known_levels: BTreeMap::new(),
            replica_limits: BTreeMap::new(),
            founders_level: Level::NEWEST,
            succession: None,
            predecessor: None,
            hands_over_at: Mono::default(),
            lock_seen: None,
            now: Mono::default(),
            wall_ms: 0,
            witness: Witness::default(),
            snapshots: SnapshotProgress::default(),
            halted: false,
        };
        controller.follow_overrides();
        controller.run(out);
        Ok(controller)
    }

    /// Takes one input; what is to be done goes to `out`.
    pub fn step(&mut self, now: Now, input: ControllerInput, out: &mut Vec<ControllerOutput>) {
        if self.halted {
            return;
        }
        (self.now, self.wall_ms) = (now.mono, now.wall_ms);
        self.witness.see(now, &input, self.consensus.leader());
        let watches_restart_lock =
            matches!(input, ControllerInput::Tick | ControllerInput::Gone(..));
        match input {
            ControllerInput::Request { ticket, request } => self.request(ticket, request, out),
            ControllerInput::Persisted { sequence } => self.consensus.persisted(sequence),
            ControllerInput::SnapshotPersisted { index } => self.snapshot_persisted(index, out),
            ControllerInput::SnapshotFailed { index } => self.snapshot_failed(index),
            ControllerInput::Due => {}
            ControllerInput::Heartbeat(heartbeat) => self.heartbeat(&heartbeat, out),
            ControllerInput::Gone(node_id, cause) => self.node_gone(node_id, cause),
            ControllerInput::Back(node_id) => drop(self.gone.remove(&node_id)),
            ControllerInput::Doubt(node_id) => self.doubt(node_id),
            ControllerInput::HandOver => {
                let successors: Vec<NodeId> = self.successors().collect();
                self.consensus.hand_over(&successors);
            }
            ControllerInput::Found(founders, level) => self.found(founders, level),
            ControllerInput::Introduced(node, level) => self.introduce(node, level),
            ControllerInput::KnownLevel(node_id, level) => self.note_known_level(node_id, level),
            ControllerInput::ReplicaLimit(limit) => self.note_limit(self.config.node_id, limit),
            ControllerInput::ExpiryTime(time_ms) => {
                self.witness.take_expiry_time(now.mono, time_ms)
            }
            ControllerInput::Peer(message) => self.hear_voter(message),
            ControllerInput::Tick => self.consensus.tick(),
        }
        self.campaign_if_due();
        // Before anything is applied: another leader's entries may stand at the offsets that replies wait for.
        self.follow_leadership(out);
        if let Some(active) = &self.active
            && let Some(record) = self.witness.expiry_record(now, &active.pending)
        {
            self.propose_all(&[record], out);
        }
        self.supervise(out);
        self.end_elections();
        self.end_flushes(out);
        if watches_restart_lock {
            self.watch_restart_lock(out);
        }
        self.run(out);
        self.release_replies(out);
        self.steer(out);
        self.hand_over_role(out);
        self.snapshot_if_due(now.mono, out);
        if cfg!(debug_assertions) {
            self.invariants();
        }
    }

    /// When [`ControllerInput::Due`] is wanted.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        let campaign = self.succession.filter(|_| !self.halted).map(|it| it.due);
        let active = self.active.iter().filter(|_| !self.halted);
        let flushes = active.flat_map(|it| &it.flushing).map(|it| it.until);
        let others = campaign.into_iter().chain(self.snapshot_deadline());
        flushes.chain(others).min()
    }

    /// Whether [`ControllerInput::Tick`] is needed: not on a standalone server.
    #[must_use]
    pub fn needs_ticks(&self) -> bool {
        self.consensus.needs_ticks()
    }

    /// All committed metadata.
    #[must_use]
    pub const fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }

    /// The node that decides requests, when it is known.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        self.consensus.leader()
    }

    /// The latest term that this node has seen.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.consensus.term()
    }

    /// The term in which this node decides requests, if it does.
    #[must_use]
    pub fn deciding_term(&self) -> Option<u64> {
        self.active.as_ref().map(|active| active.term)
    }

    /// Index of the last entry of the log, committed or not.
    #[must_use]
    pub fn last_entry(&self) -> u64 {
        self.consensus.last_index()
    }

    /// The nodes whose connections have ended.
    pub fn unreachable(&self) -> impl Iterator<Item = NodeId> {
        self.gone.keys().copied()
    }

    /// Whether this node decides requests now.
    #[must_use]
    pub const fn is_active(&self) -> bool {
        self.active.is_some()
    }

    /// Checks what holds for the active controller between two steps.
    fn invariants(&self) {
        let Some(active) = &self.active else {
            return;
        };
        assert!(!self.halted, "a controller that has halted decides");
        let leading = self.consensus.leading_term();
        assert_eq!(leading, Some(active.term), "only Raft's leader decides");
        assert!(self.early.is_empty(), "a request is never decided");
        let (applied, proposed) = (self.image.offset(), active.pending.offset());
        let last = offset_of(self.consensus.last_index());
        assert_eq!(proposed, last, "requests are decided on the whole log");
        assert!(applied <= proposed, "more is committed than was proposed");
        let awaited = active.waiting.back().map(|it| it.offset);
        assert!(awaited <= Some(proposed), "a reply waits for no entry");
    }

    /// Appends one entry and makes its effects visible to later requests.
    fn propose(
        &mut self,
        mut data: Bytes,
        records: &[MetadataRecord],
        out: &mut Vec<ControllerOutput>,
    ) {
        let Some(active) = &mut self.active else {
            return;
        };
        if let Some(failover) = &mut active.failover {
            failover.note_partitions(records);
        }
        let mut records = Cow::Borrowed(records);
        let mut added = self.witness.events(&active.pending, &records);
        let registry_topic = &self.config.settings.registry_topic;
        added.extend(gap_after_election(
            &active.pending,
            registry_topic,
            self.wall_ms,
            &records,
        ));
        added.extend(tiering_with(&active.pending, registry_topic, &records));
        if !added.is_empty() {
            records.to_mut().extend(added);
            data = encode_batch(&records);
        }
        let expected = self.consensus.last_index() + 1;
        let Ok(proposal) = self.consensus.propose(data) else {
            return self.resign(out);
        };
        assert_eq!(
            (proposal.index, proposal.term),
            (expected, active.term),
            "a leader appends in its own term at the end of its log"
        );
        let offset = offset_of(proposal.index);
        let replayed = active.pending.replay_entry(
            offset,
            proposal.term,
            &records,
            &mut MetadataDelta::default(),
        );
        if let Err(error) = replayed {
            return self.halt(proposal.index, &error.to_string(), out);
        }
        let level = active.pending.level();
        assert!(
            level == Level::NEWEST || level.covers(level_of(&records)),
            "records are written above level {level} (rule V1)"
        );
    }

    /// Does what consensus wants until it wants no more.
    fn run(&mut self, out: &mut Vec<ControllerOutput>) {
        while !self.halted {
            let ready = self.consensus.ready();
            let idle = ready.is_empty();
            if let Some(sequence) = ready.sequence {
                out.push(ControllerOutput::Persist {
                    sequence,
                    hard_state: ready.hard_state,
                    reset: ready.snapshot.clone(),
                    entries: ready.entries,
                });
            }
            out.extend(ready.messages.into_iter().map(ControllerOutput::Send));
            if let Some(snapshot) = &ready.snapshot {
                self.install(snapshot, out);
            }
            if !ready.committed.is_empty() {
                self.apply(&ready.committed, out);
            }
            let changed = self.follow_leadership(out);
            if idle && !changed {
                break;
            }
        }
    }

    fn apply(&mut self, committed: &[Entry], out: &mut Vec<ControllerOutput>) {
        let mut image = (*self.image).clone();
        for entry in committed {
            let previous = offset_of(entry.index.saturating_sub(1));
            debug_assert!(
                self.halted || previous == image.offset(),
                "an entry is skipped"
            );
            let replayed = replay(&mut image, entry, &mut self.delta);
            if let Err(reason) = replayed {
                return self.halt(entry.index, &reason, out);
            }
            self.snapshots.entries += 1;
            self.snapshots.bytes += u64::try_from(entry.data.len()).unwrap_or(u64::MAX);
        }
        assert!(image.level() >= self.image.level(), "the level falls");
        assert!(
            image.next_producer_id() >= self.image.next_producer_id(),
            "producer ids would be handed out twice"
        );
        self.restarts.note(self.now, &self.image, &image);
        self.image = Arc::new(image);
        // The image leaves before the replies, so a client that is told of a new topic finds it on this node.
        self.publish(out);
        self.release_replies(out);
    }

    fn publish(&mut self, out: &mut Vec<ControllerOutput>) {
        let delta = Arc::new(std::mem::take(&mut self.delta));
        if cfg!(debug_assertions) {
            self.image.invariants(&delta);
        }
        if delta.reset || !delta.broker_configs_changed.is_empty() {
            self.follow_overrides();
        }
        out.push(ControllerOutput::Publish {
            image: Arc::clone(&self.image),
            delta,
        });
    }

    /// Replaces everything by a peer's snapshot.
    fn install(&mut self, snapshot: &ConsensusSnapshot, out: &mut Vec<ControllerOutput>) {
        match load(snapshot, &mut MetadataDelta::default()) {
            Err(error) => self.halt(snapshot.index, &error.to_string(), out),
            Ok(image) => {
                self.image = Arc::new(image);
                self.delta = MetadataDelta {
                    reset: true,
                    ..MetadataDelta::default()
                };
                self.snapshots = SnapshotProgress::default();
                self.publish(out);
            }
        }
    }

    fn halt(&mut self, index: u64, reason: &str, out: &mut Vec<ControllerOutput>) {
        let reason = format!("metadata log entry {index}: {reason}");
        self.halted = true;
        self.resign(out);
        out.push(ControllerOutput::Halt { reason });
    }
}

pub(crate) fn load(
    snapshot: &ConsensusSnapshot,
    delta: &mut MetadataDelta,
) -> Result<MetadataImage, OpenError> {
    let image = decode_with_delta(&snapshot.bytes, delta)?;
    if image.offset() != offset_of(snapshot.index) || image.term() != snapshot.term {
        let found = image.offset().0;
        return Err(OpenError::SnapshotIndex {
            expected: snapshot.index,
            found,
        });
    }
    Ok(image)
}

pub(crate) fn replay(
    image: &mut MetadataImage,
    entry: &Entry,
    delta: &mut MetadataDelta,
) -> Result<(), String> {
    let records = decode_batch(&entry.data).map_err(|error: DecodeError| error.to_string())?;
    image
        .replay_entry(offset_of(entry.index), entry.term, &records, delta)
        .map_err(|error: ReplayError| error.to_string())
}

fn offset_of(index: u64) -> Offset {
    Offset(i64::try_from(index).unwrap_or(i64::MAX))
}

fn index_of(offset: Offset) -> u64 {
    u64::try_from(offset.0).unwrap_or(0)
}

//! Quorums and their peers on a network that loses and reorders frames, with disks that take their time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use chronik_controller::{
    ConsensusSnapshot, ControllerReply, DirectoryId, Members, MetadataImage, PeerAddress,
    Recovered, Roles, SnapshotPolicy, Standing,
};
use chronik_model::rng::Rng;
use chronik_model::{Level, Mono, NodeId, Now, Offset};
use chronik_storage::meta_properties::MetaProperties;
use chronik_storage::store::StoreLimits;

use crate::metadata_log::Loaded;
use crate::{
    ClusterStart, FrontendInput, Identity, Levels, LinkId, Listed, Message, Order, Peers,
    PeersConfig, PeersInput, PeersOutput, Quorum, QuorumInput, ShardInput, SnapshotWritten, Start,
};

const STEP_MS: i64 = 20;

/// One end of a connection: the node, and the connection's id there.
type End = (i32, LinkId);

pub(super) struct World {
    pub(super) rng: Rng,
    pub(super) nodes: BTreeMap<i32, Node>,
    /// Nodes that reach only each other.
    pub(super) island: BTreeSet<i32>,
    /// Frames in a hundred that are lost, and that are late.
    pub(super) trouble: u64,
    /// The end of each acknowledged block of producer ids, by its first id.
    pub(super) acknowledged: BTreeMap<i64, i64>,
    /// Nodes whose next process claims level 0, and founds at it.
    pub(super) old: BTreeSet<i32>,
    /// What the controller has told requests of frontends.
    pub(super) replies: Vec<ControllerReply>,
    /// What happened, for the report of a failure.
    story: Vec<String>,
    now: Now,
    ends: BTreeMap<End, End>,
    accepted: u64,
    images: BTreeMap<Offset, Arc<MetadataImage>>,
    leaders: BTreeMap<u64, i32>,
}

pub(super) struct Node {
    pub(super) directory: DirectoryId,
    pub(super) disk: Recovered,
    pub(super) process: Option<Process>,
    cluster: ClusterStart,
}

pub(super) struct Process {
    pub(super) quorum: Quorum,
    peers: Peers,
    arriving: Vec<(Mono, PeersInput)>,
    writes: VecDeque<ShardInput>,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: Rng::new(seed),
            nodes: BTreeMap::new(),
            island: BTreeSet::new(),
            trouble: 0,
            acknowledged: BTreeMap::new(),
            old: BTreeSet::new(),
            replies: Vec::new(),
            story: Vec::new(),
            now: Now::default(),
            ends: BTreeMap::new(),
            accepted: 0,
            images: BTreeMap::new(),
            leaders: BTreeMap::new(),
        }
    }

    pub(super) fn note(&mut self, id: i32, line: &str) {
        self.story
            .push(format!("{:?} {id}: {line}", self.now.mono.since(Mono(0))));
    }

    pub(super) fn story(&self) -> String {
        self.story.join("\n")
    }

    /// The newest committed image.
    pub(super) fn image(&self) -> Option<&Arc<MetadataImage>> {
        self.images.values().next_back()
    }

    pub(super) fn members(&self) -> Option<&Members> {
        self.image()?.members()
    }

    /// Gives a node an empty disk, and a list of the nodes below `listed`.
    pub(super) fn install(&mut self, id: i32, listed: i32, timeout: Option<Duration>) {
        self.crash(id);
        self.note(id, "EMPTY DISK");
        let address = |id: i32| PeerAddress {
            host: id.to_string(),
            port: 1,
        };
        let entry = |id| Listed {
            node_id: Some(NodeId(id)),
            quorum: address(id),
            brokers: None,
        };
        let cluster = ClusterStart {
            list: (0..listed).map(entry).collect(),
            quorum: address(id),
            brokers: None,
            roles: Roles::Both,
            is_id_chosen: false,
            timeout,
            founds: false,
        };
        let directory = DirectoryId(self.rng.bytes16());
        self.nodes.insert(
            id,
            Node {
                directory,
                disk: Recovered::default(),
                process: None,
                cluster,
            },
        );
    }

    pub(super) fn start(&mut self, id: i32) {
        let Some(node) = self.nodes.get_mut(&id).filter(|it| it.process.is_none()) else {
            return;
        };
        let (node_id, directory, cluster_id) = (NodeId(id), node.directory, "c".to_owned());
        let known = if self.old.contains(&id) {
            Level::ZERO
        } else {
            Level::NEWEST
        };
        let start = Start {
            meta: MetaProperties {
                cluster_id: cluster_id.clone(),
                node_id: id,
                directory_id: directory.0,
                journal_files: 3,
                journal_file_bytes: 1 << 20,
                level: Level::ZERO,
            },
            identity: Identity {
                node_id,
                cluster_id: cluster_id.clone(),
                listeners: Vec::new(),
                rack: Some((id / 2).to_string()),
                nodes: 2,
            },
            settings: [
                ("broker.session.timeout.ms", "2000"),
                ("broker.heartbeat.interval.ms", "500"),
                ("chronik.version.initial", &*known.to_string()),
            ]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
            incarnation: self.rng.bytes16(),
            shard_count: 1,
            limits: StoreLimits::default(),
            max_request_bytes: usize::MAX,
            snapshots: Some(SnapshotPolicy {
                entries: 2 << self.rng.below(8),
                ..SnapshotPolicy::default()
            }),
            cluster: Some(node.cluster.clone()),
        };
        let loaded = Loaded {
            recovered: node.disk.clone(),
            ..Loaded::default()
        };
        let mut out = Vec::new();
        node.process = Some(Process {
            quorum: start.quorum(loaded, None, self.now, &mut out).unwrap(),
            peers: Peers::new(PeersConfig {
                node_id,
                directory,
                cluster_id,
                standing: Standing::Undecided,
                levels: Levels {
                    known,
                    ..Levels::AT_START
                },
                peers: Vec::new(),
            }),
            arriving: Vec::new(),
            writes: VecDeque::new(),
        });
        self.note(id, "START");
        self.carry(id, out);
    }

    pub(super) fn crash(&mut self, id: i32) {
        if self
            .nodes
            .get_mut(&id)
            .and_then(|it| it.process.take())
            .is_some()
        {
            self.note(id, "CRASH");
        }
        let own: Vec<End> = self
            .ends
            .keys()
            .copied()
            .filter(|end| end.0 == id)
            .collect();
        for end in own {
            self.hang_up(end);
        }
    }

    pub(super) fn pass(&mut self, steps: u64) {
        for _ in 0..steps {
            self.now.mono = self.now.mono.plus_ms(STEP_MS);
            for id in self.nodes.keys().copied().collect::<Vec<_>>() {
                let due = self.due(id);
                self.carry(id, due);
            }
        }
    }

    fn process(&mut self, id: i32) -> Option<&mut Process> {
        self.nodes.get_mut(&id)?.process.as_mut()
    }

    fn due(&mut self, id: i32) -> Vec<Message> {
        let Some(Node {
            disk,
            process: Some(process),
            ..
        }) = self.nodes.get_mut(&id)
        else {
            return Vec::new();
        };
        let now = self.now.mono;
        let arrived = process.arriving.extract_if(.., |(at, _)| *at <= now);
        let mut due: Vec<Message> = arrived.map(|(_, input)| Message::Peers(input)).collect();
        if self.rng.below(3) == 0 {
            due.extend(
                process
                    .writes
                    .drain(..)
                    .filter_map(|it| write(disk, it))
                    .map(Message::Quorum),
            );
        }
        due.extend(
            process
                .peers
                .deadline()
                .filter(|at| *at <= now)
                .map(|_| Message::Peers(PeersInput::Tick)),
        );
        due.extend(
            process
                .quorum
                .deadline()
                .filter(|at| *at <= now)
                .map(|_| Message::Quorum(QuorumInput::Tick)),
        );
        due
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "there are no other machines here"
    )]
    pub(super) fn carry(&mut self, id: i32, messages: Vec<Message>) {
        let (mut queue, now) = (VecDeque::from(messages), self.now);
        while let Some((message, process)) = queue.pop_front().zip(self.process(id)) {
            match message {
                Message::Quorum(input) => {
                    let mut out = Vec::new();
                    process.quorum.step(now, input, &mut out);
                    queue.extend(out);
                    if let Some(term) = process.quorum.deciding_term() {
                        assert_eq!(
                            *self.leaders.entry(term).or_insert(id),
                            id,
                            "two leaders in term {term}"
                        );
                    }
                }
                Message::Peers(input) => {
                    let mut out = Vec::new();
                    process.peers.step(now, input, &mut out);
                    queue.extend(
                        out.into_iter()
                            .filter_map(|output| self.transmit(id, output)),
                    );
                }
                Message::Shard(shard, ShardInput::View(view, _)) => {
                    let first = self
                        .images
                        .entry(view.image.offset())
                        .or_insert_with(|| Arc::clone(&view.image));
                    assert_eq!(*first, view.image, "committed entries differ");
                    queue.push_back(Message::Quorum(QuorumInput::ViewTaken(shard)));
                }
                Message::Shard(_, input) => process.writes.push_back(input),
                Message::Frontend(_, FrontendInput::ProducerIds(ids)) if !ids.is_empty() => {
                    assert_eq!(
                        self.acknowledged.insert(ids.start, ids.end),
                        None,
                        "an acknowledged entry was lost"
                    );
                }
                Message::Process(Order::Halt(line) | Order::Retire(line)) => {
                    assert!(line.contains("was removed"), "{line}");
                    self.note(id, &line);
                    self.crash(id);
                    self.nodes.remove(&id);
                }
                Message::Frontend(_, FrontendInput::Controller(_, reply, _)) => {
                    self.replies.push(reply)
                }
                Message::Process(Order::Mark(_)) => {
                    queue.push_back(Message::Quorum(QuorumInput::Marked(Ok(()))))
                }
                Message::Process(Order::Tell(_, line)) => self.note(id, &line),
                _ => {}
            }
        }
    }

    fn transmit(&mut self, id: i32, output: PeersOutput) -> Option<Message> {
        match output {
            PeersOutput::Message(message) => return Some(message),
            PeersOutput::Close(link, _) => self.hang_up((id, link)),
            PeersOutput::Connect(link, address) => {
                let to: i32 = address.host.parse().unwrap();
                let outcome = if self.is_cut(id, to) {
                    PeersInput::Lost(link)
                } else if self.process(to).is_none() {
                    PeersInput::Refused(link)
                } else {
                    self.accepted += 1;
                    let (near, far) = ((id, link), (to, LinkId::Accepted(self.accepted)));
                    self.ends.extend([(near, far), (far, near)]);
                    PeersInput::Opened(link)
                };
                self.post(id, 1, outcome);
            }
            PeersOutput::Send(link, frame) => {
                let (to, link) = *self.ends.get(&(id, link))?;
                let delay_ms = if self.rng.below(100) < self.trouble {
                    self.rng.below(1_500)
                } else {
                    1
                };
                if !self.is_cut(id, to) && self.rng.below(100) >= self.trouble {
                    self.post(to, delay_ms, PeersInput::Frame(link, frame.slice(4..)));
                }
            }
        }
        None
    }

    fn is_cut(&self, one: i32, other: i32) -> bool {
        self.island.contains(&one) != self.island.contains(&other)
    }

    fn hang_up(&mut self, end: End) {
        if let Some(far) = self.ends.remove(&end) {
            self.ends.remove(&far);
            self.post(far.0, 1, PeersInput::Lost(far.1));
        }
    }

    fn post(&mut self, to: i32, delay_ms: u64, input: PeersInput) {
        let at = self.now.mono + Duration::from_millis(delay_ms);
        if let Some(process) = self.process(to) {
            process.arriving.push((at, input));
        }
    }
}

fn write(disk: &mut Recovered, input: ShardInput) -> Option<QuorumInput> {
    if let ShardInput::Snapshot { id, bytes } = input {
        disk.snapshot = Some(ConsensusSnapshot {
            index: id.index,
            term: id.term,
            bytes,
        });
        disk.entries.retain(|entry| entry.index > id.index);
        return Some(QuorumInput::Snapshot(SnapshotWritten { id, durable: true }));
    }
    let ShardInput::Persist(write) = input else {
        return None;
    };
    if let Some(install) = write.install {
        disk.snapshot = Some(ConsensusSnapshot {
            index: install.id.index,
            term: install.id.term,
            bytes: install.bytes,
        });
        disk.entries.clear();
    }
    if let Some(first) = write.entries.first() {
        disk.entries.retain(|entry| entry.index < first.index);
    }
    disk.entries.extend(write.entries);
    disk.hard_state = write.hard_state.or(disk.hard_state);
    Some(QuorumInput::Persisted(write.sequence))
}

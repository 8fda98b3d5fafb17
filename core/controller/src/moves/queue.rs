//! When the copies of moves begin and pause (rules P5 and P6), whoever has asked for the moves.
//!
//! A copy that waits is in the target of its move, and is no replica yet. So it costs its node nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_model::words::size;
use chronik_model::{ErrorCode, IntoBTree, Mono, NodeId, Now, TopicPartition, mutant};
use chronik_planner::{Goal, plan};

use super::loads::Loads;
use crate::failover::draft::Draft;
use crate::image::{MetadataImage, PartitionImage};
use crate::record::MetadataRecord;
use crate::request::RequestError;

/// A node makes copies of so many slots at a time: 4 large ones, or 64 small ones.
const SLOTS: u64 = 64;
/// A copy takes a slot for each 256 KiB, and so many at most.
const MOST_SLOTS: u64 = 16;
/// A move begins without the figures of its partition or its nodes only while it is this new, in ms.
const NEW_MS: u64 = 1_000;
/// The pause between two looks at the moves, for each of them.
const PAUSE_PER_MOVE: Duration = Duration::from_micros(10);

#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// The partitions that move; `None` until the image has been searched for them.
    moving: Option<BTreeSet<TopicPartition>>,
    has_news: bool,
    not_before: Mono,
    /// The nodes that have reported since the last look.
    reported: BTreeSet<NodeId>,
    promised: BTreeMap<NodeId, Promised>,
}

/// Bytes of copies that the free space in a node's report may not show. A report is older than its arrival, so a copy counts
/// until the second one after its end.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Promised {
    now: u64,
    after_next_report: u64,
}

/// The copies of one move that wait, or that run.
#[derive(Debug)]
struct Copies {
    partition: TopicPartition,
    nodes: Vec<NodeId>,
    bytes: Option<u64>,
    since_ms: i64,
    /// These have slots of their own, so that a node is relieved beside the throttled moves of an operator.
    is_balancing: bool,
}

impl Copies {
    fn slots(&self) -> u64 {
        (self.bytes).map_or(MOST_SLOTS, |it| (it >> 18).clamp(1, MOST_SLOTS))
    }
}

impl Queue {
    /// Notes the moves that these records begin, change or end.
    pub(crate) fn note(&mut self, records: &[MetadataRecord]) {
        for record in records {
            if let (MetadataRecord::PartitionChanged(it), Some(moving)) = (record, &mut self.moving)
            {
                let partition = TopicPartition {
                    topic_id: it.topic_id,
                    partition: it.partition,
                };
                self.has_news |= match it.state.moving {
                    Some(_) => moving.insert(partition) || it.state.adding().next().is_some(),
                    None => moving.remove(&partition),
                };
            }
        }
    }

    pub(crate) fn note_report(&mut self, node_id: NodeId) {
        self.reported.insert(node_id);
        self.has_news = true;
    }

    /// The next look does not wait: a client does.
    pub(crate) const fn hurry(&mut self) {
        self.not_before = Mono(0);
    }

    /// The partitions that move, and some that have just ceased to.
    pub(crate) fn moving(&self) -> impl Iterator<Item = TopicPartition> {
        self.moving.iter().flatten().copied()
    }

    /// Those of the `new` moves in an image that find no room, also when all others have ended.
    pub(crate) fn misfits(
        &self,
        image: &MetadataImage,
        loads: &Loads,
        new: &BTreeSet<TopicPartition>,
    ) -> BTreeMap<TopicPartition, RequestError> {
        let older = self.moving().filter(|it| !new.contains(it));
        let all = older.chain(new.iter().copied());
        let all = Vec::from_iter(all.filter_map(|it| Some((it, image.partition(it)?))));
        let mut cluster = loads.cluster(image, all.iter().copied());
        // A copy that runs may have taken its space already.
        for copies in self.copies(image, loads, |it| it.copying().collect()) {
            let nodes = cluster.nodes.iter_mut();
            for node in nodes.filter(|it| copies.nodes.contains(&it.id)) {
                let with_copy = |it: i64| it.saturating_add_unsigned(copies.bytes.unwrap_or(0));
                node.free_bytes = node.free_bytes.map(with_copy);
            }
        }
        let mut misfits = BTreeMap::new();
        for shortage in plan(&cluster, Goal::Assign(&[])).shortages {
            let (node, missing) = (shortage.id.0, size(shortage.missing_bytes));
            let message = format!(
                "node {node} lacks {missing} of disk space for its moves: free space there, or choose another node"
            );
            let error = RequestError::new(ErrorCode::KafkaStorageError, message);
            let stuck = shortage.partitions.iter().filter_map(|it| all.get(*it));
            let stuck = stuck.filter(|it| new.contains(&it.0));
            misfits.extend(stuck.map(|it| (it.0, error.clone())));
        }
        misfits
    }

    /// Begins the copies whose turn it is, and takes back those that their node has no room for any more.
    pub(crate) fn review(&mut self, now: Now, draft: &mut Draft, loads: &Loads) {
        self.note(draft.records());
        if self.moving.is_some() && (!self.has_news || now.mono < self.not_before) {
            return;
        }
        let image = draft.image().clone();
        let moves = |state: &PartitionImage| state.moving.is_some();
        let moving = self.moving.get_or_insert_with(|| {
            let all = image.partitions();
            all.filter(|it| moves(it.1)).map(|it| it.0).into_btree()
        });
        moving.retain(|it| image.partition(*it).is_some_and(moves));
        let count = u32::try_from(moving.len()).unwrap_or(u32::MAX);
        (self.has_news, self.not_before) = (false, now.mono + PAUSE_PER_MOVE * count);
        let running = self.copies(&image, loads, |it| it.copying().collect());
        let reported = std::mem::take(&mut self.reported);
        self.follow_promises(&running, &reported);
        for node in reported {
            pause_if_short(draft, loads, &running, node);
        }
        let mut slots = BTreeMap::<(NodeId, bool), u64>::new();
        for copies in &running {
            for node in &copies.nodes {
                *slots.entry((*node, copies.is_balancing)).or_default() += copies.slots();
            }
        }
        for copies in self.copies(draft.image(), loads, |it| it.waiting().collect()) {
            let is_new = now.wall_ms.abs_diff(copies.since_ms) <= NEW_MS;
            let may_begin = |node: &NodeId| {
                let promised = self.promised.get(node).map_or(0, |it| it.now);
                let needed = promised.saturating_add(copies.bytes.unwrap_or(0));
                let has_room = loads.disk(&image, *node).map_or(is_new, |disk| {
                    disk.free_bytes().saturating_sub_unsigned(needed) >= 0
                });
                let taken = slots.get(&(*node, copies.is_balancing));
                (has_room || mutant!(CopyIgnoresDisk)) && taken.is_none_or(|it| *it < SLOTS)
            };
            if (is_new || copies.bytes.is_some()) && copies.nodes.iter().all(may_begin) {
                for node in &copies.nodes {
                    *slots.entry((*node, copies.is_balancing)).or_default() += copies.slots();
                    let promised = self.promised.entry(*node).or_default();
                    for sum in [&mut promised.now, &mut promised.after_next_report] {
                        *sum = sum.saturating_add(copies.bytes.unwrap_or(0));
                    }
                }
                draft.change(copies.partition, PartitionImage::begin_copies);
            }
        }
    }

    /// Some of the copies of each move that has a leader to copy from, the oldest move first.
    fn copies(
        &self,
        image: &MetadataImage,
        loads: &Loads,
        nodes: fn(&PartitionImage) -> Vec<NodeId>,
    ) -> Vec<Copies> {
        let mut all = Vec::from_iter(self.moving().filter_map(|partition| {
            let state = image.partition(partition).filter(|it| it.leader.is_some());
            let moving = state?.moving.as_deref()?;
            Some(Copies {
                partition,
                nodes: state.map(nodes).filter(|it| !it.is_empty())?,
                bytes: loads.bytes(partition),
                since_ms: moving.since_ms,
                is_balancing: moving.is_balancing,
            })
        }));
        all.sort_by_key(|it| (!it.is_balancing, it.since_ms));
        all
    }

    fn follow_promises(&mut self, running: &[Copies], reported: &BTreeSet<NodeId>) {
        for (_, it) in self
            .promised
            .iter_mut()
            .filter(|it| reported.contains(it.0))
        {
            it.now = std::mem::take(&mut it.after_next_report);
        }
        let mut sums = BTreeMap::<NodeId, u64>::new();
        for copies in running {
            for node in &copies.nodes {
                let sum = sums.entry(*node).or_default();
                *sum = sum.saturating_add(copies.bytes.unwrap_or(0));
            }
        }
        for (node, bytes) in sums {
            let it = self.promised.entry(node).or_default();
            (it.now, it.after_next_report) = (it.now.max(bytes), it.after_next_report.max(bytes));
        }
        self.promised.retain(|_, it| *it != Promised::default());
    }
}

/// A node that has stopped copying gives the space of its newest copies back to the producers. The others may then go on.
fn pause_if_short(draft: &mut Draft, loads: &Loads, running: &[Copies], node: NodeId) {
    let disk = loads.disk(draft.image(), node);
    let Some(disk) = disk.filter(|it| it.pauses_copies() && !mutant!(PausedCopyStays)) else {
        return;
    };
    let mut wanted = disk.margin_bytes().unsigned_abs();
    for copies in running.iter().rev().filter(|it| it.nodes.contains(&node)) {
        draft.change(copies.partition, |state, min_isr| {
            state.pause_copy(min_isr, node)
        });
        wanted = wanted.saturating_sub(copies.bytes.unwrap_or(u64::MAX));
        if wanted == 0 {
            return;
        }
    }
}

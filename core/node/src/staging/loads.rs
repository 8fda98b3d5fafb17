//! A replica reads its batches of another node's object into memory, and keeps them for a while (rules Z3 and Z6).

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use chronik_memory::{Kind, Memory, Reservation};
use chronik_model::checksum::crc32c;
use chronik_model::staging::{ObjectId, Reference, Staged};
use chronik_model::{IntoBTree, Mono, NodeId, mutant};
use chronik_protocol::staging::{LoadAnswer, Note, Piece};
use chronik_status::{FaultKind, Node, StagingFault};
use chronik_tier::{ObjectData, ObjectError, ObjectOp};

use super::store::Job;
use super::{Context, TOLD_MS, fault_of};

/// Batches with no more than this between them are read with one request.
const GAP_BYTES: u64 = 128 << 10;
/// What a read counts for at least. So the reads that a store never answers are limited too.
const LEAST_READ_BYTES: u64 = 4 << 10;
/// What the ways between the nodes may take, beside the waits of a reference.
const TRAVEL_MS: i64 = 200;

/// The loads that are under way on this node.
#[derive(Debug, Default)]
pub(super) struct Loads {
    under_way: BTreeMap<ObjectId, Load>,
    /// Of the last load from each node, if that has failed.
    failures: BTreeMap<NodeId, (Mono, StagingFault)>,
}

#[derive(Debug)]
struct Load {
    from: NodeId,
    since: Mono,
    reads: usize,
    failure: Option<StagingFault>,
}

/// One request of a load.
#[derive(Debug)]
pub(super) struct Read {
    object: ObjectId,
    start: u64,
    pieces: Vec<Piece>,
    memory: Reservation,
}

/// When the records of each object leave the node's table.
#[derive(Debug, Default)]
pub(super) struct Expiries(VecDeque<(Mono, ObjectId)>);

impl Loads {
    /// Another node asks for a load. This one never waits for memory: the records can come directly.
    pub(super) fn begin(
        &mut self,
        cx: &mut Context<'_>,
        from: NodeId,
        object: ObjectId,
        pieces: &[Piece],
    ) {
        if pieces.is_empty() || self.under_way.contains_key(&object) {
            return;
        }
        let (gap_bytes, least_bytes) = (cx.size(GAP_BYTES), cx.size(LEAST_READ_BYTES));
        let is_near = |one: &Piece, next: &Piece| {
            let gap = next.range().start.checked_sub(one.range().end);
            gap.is_some_and(|it| it <= gap_bytes)
        };
        let ranges = pieces.chunk_by(is_near).filter_map(|run| {
            let range = run.first()?.range().start..run.last()?.range().end;
            Some(((range.end - range.start).max(least_bytes), range, run))
        });
        let ranges = Vec::from_iter(ranges);
        let bytes: u64 = ranges.iter().map(|it| it.0).sum();
        if cx.memory.held(Kind::Loaded) + bytes > cx.memory.staging_share() {
            return cx.tell(from, &Note::Answer(object, LoadAnswer::NoMemory));
        }
        let load = Load {
            from,
            since: cx.now,
            reads: ranges.len(),
            failure: None,
        };
        self.under_way.insert(object, load);
        for (bytes, range, run) in ranges {
            let mut read = Read {
                object,
                start: range.start,
                pieces: run.to_vec(),
                memory: cx.memory.take(Kind::Loaded, 0),
            };
            read.memory.resize(bytes);
            let name = object.to_string();
            cx.ask(ObjectOp::Get { name, range }, Job::Read(read));
        }
    }

    /// The store has answered one request of a load.
    pub(super) fn read(
        &mut self,
        cx: &mut Context<'_>,
        read: Read,
        result: Result<ObjectData, ObjectError>,
    ) {
        let object = read.object;
        let load = self.under_way.get_mut(&object);
        let load = load.expect("a load ends with its last read");
        let is_late = load.since + cx.view.broker.staging.timeout <= cx.now;
        let kept = match result {
            Ok(ObjectData::Bytes(bytes)) => read.keep(cx, bytes),
            Ok(ObjectData::Done | ObjectData::Listing(_)) => panic!("a read brings bytes"),
            Err(error @ ObjectError::Absent) => Err(FaultKind::NotShared.says(error.to_string())),
            Err(error) => Err(fault_of(&error)),
        };
        // By then the writer has deleted the object.
        let kept = kept.map_err(|fault| match is_late {
            true => FaultKind::Slow.says("a read has not ended in time"),
            false => fault,
        });
        load.reads -= 1;
        load.failure = load.failure.take().or_else(|| kept.err());
        if load.reads > 0 {
            return;
        }
        let (from, answer) = match load.failure {
            Some(_) => (load.from, LoadAnswer::Failed),
            None => (load.from, LoadAnswer::Loaded),
        };
        let failure = self.under_way.remove(&object).and_then(|it| it.failure);
        self.failures.remove(&from);
        self.failures.extend(failure.map(|it| (from, (cx.now, it))));
        cx.tell(from, &Note::Answer(object, answer));
    }

    pub(super) fn failures(&self, now: Mono) -> BTreeMap<Node, StagingFault> {
        let recent = (self.failures.iter()).filter(|(_, it)| now < it.0.plus_ms(TOLD_MS));
        recent.map(|(from, it)| (from.0, it.1.clone())).into_btree()
    }
}

impl Read {
    /// Puts the pieces into the node's table, if all are sound.
    fn keep(self, cx: &mut Context<'_>, bytes: Bytes) -> Result<(), StagingFault> {
        let (object, start, bytes) = (self.object, self.start, self.memory.keep(bytes));
        let sound = self.pieces.iter().map(|piece| {
            let from = usize::try_from(piece.range().start - start).ok()?;
            let records = bytes.get(from..)?.get(..piece.length as usize)?;
            let is_sound = crc32c(records) == piece.crc || mutant!(LoadNotChecked);
            is_sound.then(|| (piece, bytes.slice_ref(records)))
        });
        let sound = Option::<Vec<_>>::from_iter(sound);
        let damage =
            || FaultKind::Damaged.says("the store has given other bytes than were written");
        for (piece, records) in sound.ok_or_else(damage)? {
            let position = piece.position;
            (cx.memory.loaded()).insert(Reference { object, position }, piece.partition, records);
        }
        cx.expire(object);
        Ok(())
    }
}

impl Context<'_> {
    /// Records of this object have entered the table. They stay until its release, the entry node and the leader may each
    /// have taken their time.
    pub(super) fn expire(&mut self, object: ObjectId) {
        let released = self.now + self.view.broker.staging.timeout;
        let at = released.plus_ms(2 * Staged::USABLE_MS + TRAVEL_MS);
        self.expiries.0.push_back((at, object));
    }
}

impl Expiries {
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.0.front().map(|it| it.0)
    }

    pub(super) fn advance(&mut self, now: Mono, memory: &Memory) {
        while let Some((_, object)) = self.0.pop_front_if(|it| it.0 <= now) {
            if !mutant!(LoadedKept) {
                memory.loaded().forget(object);
            }
        }
    }
}

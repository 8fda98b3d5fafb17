//! The walk over the partitions of a search: one hit or one read at a time, so that the caller decides when it ends.
//!
//! Each partition is a lane. The lane whose next record comes first has the turn: it gives a hit if it holds one, and
//! reads otherwise. A partition's place moves only over records that were given or did not match, so a walk may end
//! after any step, and another goes on from its cursor without a gap or a repeat. The place also moves over offsets
//! that an index has excluded.

mod coverage;
mod remarks;
mod skipping;
mod upcoming;
mod window;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::ops::Range;

use chronik_model::batch::{OwnedRecord, RecordView};
use chronik_model::compression::Decompressor;
use chronik_model::{IntoBTree, Offset, PartitionIndex, TopicId, TopicName};

use crate::cursor::{Cursor, Order, Place};
use crate::decoding::{Decoded, Decoding, MAX_HELD_BYTES, Opened, Part};
use crate::doubt::Doubts;
use crate::index::{Candidates, Plan};
use crate::logs::{Extent, Failure, Logs, Read};
use crate::matcher::Matcher;
use crate::query::{Position, Query, QueryError};
pub use coverage::{Coverage, Covered};
use window::{Stride, Window};

const NOTHING: Extent = Extent {
    log: Offset::ZERO..Offset::ZERO,
    since: Offset::ZERO,
    written: Offset::ZERO,
};

/// A search under way, with its place in each partition.
#[derive(Debug)]
pub struct Walk {
    /// Without its places, which are in the lanes.
    cursor: Cursor,
    matcher: Matcher,
    /// `None` if no index can help. It lets records in doubt through until one is met, so that no index hides them all.
    plan: Option<Plan>,
    lanes: Vec<Lane>,
    /// One for each topic.
    decodings: BTreeMap<TopicName, Decoding>,
    /// The lanes that are neither done nor being read.
    turns: BinaryHeap<Precedence>,
    reading: Option<(usize, Window)>,
    may_read: bool,
    has_moved: bool,
    /// Whether the indexes of all lanes were asked with this plan.
    has_asked_all: bool,
    held_bytes: usize,
    /// What the hits of all lanes may take.
    hits_bytes: usize,
    /// What the hits of one lane may take, though it always holds one.
    share_bytes: usize,
    read_bytes: u64,
    scratch: Decompressor,
}

/// What one step has done.
#[derive(Debug)]
pub enum Step {
    /// It has found the next hit.
    Hit(Hit),
    /// It has read and matched some batches, or skipped some.
    Read,
    /// Nothing more can be done. [`Walk::coverage`] says whether that is everything.
    Ended,
}

/// A record that matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hit {
    /// Its topic.
    pub topic: TopicName,
    /// Its partition.
    pub partition: PartitionIndex,
    /// The record.
    pub record: OwnedRecord,
}

#[derive(Debug)]
struct Lane {
    topic: TopicName,
    topic_id: TopicId,
    partition: PartitionIndex,
    place: Option<Place>,
    /// As in the cursor.
    held_back: Option<Range<i64>>,
    /// The last answer of its index.
    candidates: Option<Candidates>,
    /// In the order in which they are given.
    hits: VecDeque<OwnedRecord>,
    /// Those of each move that the place has yet to make over its window: to a hit, or to the end.
    doubts: VecDeque<Doubts>,
    /// The place moves here with the last of those hits.
    searched_to: Offset,
    /// The time of the farthest record that was searched.
    last_ms: Option<i64>,
    stride: Stride,
    failure: Option<Failure>,
}

/// The greatest has the turn: by rank, then who holds a hit, then the first lane.
type Precedence = (i64, bool, Reverse<usize>);

impl Walk {
    /// Asks for the offsets of the partitions that the cursor does not know yet.
    ///
    /// # Errors
    /// The query is beyond a limit.
    pub fn open(mut cursor: Cursor, logs: &mut dyn Logs) -> Result<Self, QueryError> {
        let matcher = Matcher::new(&cursor.query)?;
        let since_ms = Some(*cursor.query.bounds(Position::Timestamp).start()).filter(|ms| *ms > 0);
        let mut lanes = Vec::new();
        for topic in &mut cursor.topics {
            let id = TopicId(topic.id.to_be_bytes());
            let places = (0..).map(PartitionIndex).zip(topic.partitions.drain(..));
            let mut own: Vec<_> = places.map(|it| Lane::new(&topic.name, id, it)).collect();
            for lane in &mut own {
                lane.held_back = topic.held_back.remove(&lane.partition.0);
            }
            lanes.append(&mut own);
        }
        let new = Vec::from_iter(lanes.iter_mut().filter(|it| it.place.is_none()));
        let names = Vec::from_iter(new.iter().map(|it| (it.topic.clone(), it.partition)));
        let extents = logs.extents(&names, since_ms);
        assert_eq!(extents.len(), new.len(), "each partition has an answer");
        for (lane, extent) in new.into_iter().zip(extents) {
            match extent {
                Ok(extent) => lane.begin(&extent, &cursor.query),
                // No record of it could match, so its offsets do not matter.
                Err(_) if !lane.can_match(&cursor.query) => lane.begin(&NOTHING, &cursor.query),
                Err(failure) => lane.failure = Some(failure),
            }
        }
        let open = (0..).zip(&lanes).filter(|(_, lane)| lane.has_rest());
        let turns: BinaryHeap<_> = open.map(|it| (i64::MAX, false, Reverse(it.0))).collect();
        let decoding = |name: &TopicName| (name.clone(), Decoding::new(name.clone()));
        Ok(Self {
            decodings: cursor
                .topics
                .iter()
                .map(|it| decoding(&it.name))
                .into_btree(),
            hits_bytes: logs.hits_bytes(),
            share_bytes: logs.hits_bytes() / turns.len().max(1),
            plan: Plan::of(&cursor.query, cursor.doubts.is_empty()),
            cursor,
            matcher,
            lanes,
            turns,
            reading: None,
            may_read: true,
            has_moved: false,
            has_asked_all: false,
            held_bytes: 0,
            read_bytes: 0,
            scratch: Decompressor::new(),
        })
    }

    /// Gives one hit, or makes one read.
    pub fn step(&mut self, logs: &mut dyn Logs) -> Step {
        while self.reading.is_none() {
            let Some((_, _, Reverse(index))) = self.turns.pop() else {
                return Step::Ended;
            };
            if let Some(hit) = self.give(index) {
                return Step::Hit(hit);
            }
            if self.may_read {
                self.limit_schemas();
                let Some(rest) = self.next_stretch(index, logs) else {
                    return Step::Read;
                };
                let (order, share_bytes) = (self.cursor.order, self.share_bytes);
                let stride = self.lane(index).stride;
                self.reading = Some((index, Window::new(rest, order, stride, share_bytes)));
            }
        }
        self.read(logs);
        Step::Read
    }

    /// The key and the value of a hit, as far as they name a schema. One stays bytes if its JSON has more than `most_bytes`.
    pub fn decoded(
        &mut self,
        hit: &Hit,
        logs: &mut dyn Logs,
        most_bytes: usize,
    ) -> Vec<(Part, Decoded)> {
        let decoding = self.decodings.get_mut(&hit.topic);
        decoding.map_or_else(Vec::new, |it| {
            it.shown(&hit.record.view(), logs, most_bytes)
        })
    }

    /// From now on the steps give the hits that are held, and end. A partition that was not read that far may have hits
    /// that belong before them.
    pub fn stop_reading(&mut self) {
        (self.may_read, self.reading) = (false, None);
    }

    /// Whether this walk has searched anything. One that ends before would leave the next where it began itself.
    #[must_use]
    pub const fn has_moved(&self) -> bool {
        self.has_moved
    }

    /// Bytes of batches that this walk has read.
    #[must_use]
    pub const fn read_bytes(&self) -> u64 {
        self.read_bytes
    }

    /// Hits that were given, by this walk and by those before it.
    #[must_use]
    pub const fn found(&self) -> u64 {
        self.cursor.found
    }

    /// Where another walk goes on.
    #[must_use]
    pub fn cursor(&self) -> Cursor {
        let mut cursor = self.cursor.clone();
        let mut lanes = self.lanes.iter().peekable();
        for topic in &mut cursor.topics {
            while let Some(lane) = lanes.next_if(|it| it.topic == topic.name) {
                topic.partitions.push(lane.place.clone());
                let held_back = lane.held_back.clone();
                topic
                    .held_back
                    .extend(held_back.map(|it| (lane.partition.0, it)));
            }
        }
        cursor
    }

    fn give(&mut self, index: usize) -> Option<Hit> {
        let lane = self.lane(index);
        let hit = Hit {
            record: lane.hits.pop_front()?,
            topic: lane.topic.clone(),
            partition: lane.partition,
        };
        self.held_bytes -= hit.record.size_bytes();
        self.cursor.found = self.cursor.found.saturating_add(1);
        self.line_up(index);
        Some(hit)
    }

    fn read(&mut self, logs: &mut dyn Logs) {
        let (index, mut window) = self.reading.take().expect("a lane is being read");
        let (from, max_bytes) = window.next_read();
        let lane = self.lanes.get(index).expect("a turn names a lane");
        let upcoming = || self.upcoming(index, &window);
        logs.read_ahead((&lane.topic, lane.partition, from), &upcoming);
        let lane = self.lanes.get_mut(index).expect("a turn names a lane");
        let taken = match logs.read(&lane.topic, lane.partition, from, max_bytes) {
            Ok(Read::Batches(bytes, aborted)) => {
                self.read_bytes += bytes.len() as u64;
                let decoding = self
                    .decodings
                    .get_mut(&lane.topic)
                    .expect("each topic has one");
                let judge = |record: &RecordView<'_>| {
                    let parts = self.matcher.parts();
                    // Records without a schema do not pay for the call.
                    if parts.iter().all(|it| it.framed(record).is_none()) {
                        return Ok(self.matcher.judge(lane.partition, &Opened::plain(record)));
                    }
                    let opened = decoding.open(record, parts, logs, None)?;
                    Ok(self.matcher.judge(lane.partition, &opened))
                };
                window
                    .take(&bytes, aborted, &mut self.scratch, judge)
                    .map_err(Failure::from)
            }
            Ok(Read::StartsAt(start)) if start > from => {
                lane.start_at(start);
                let turn = lane.has_rest().then_some((i64::MAX, false, Reverse(index)));
                return self.turns.extend(turn);
            }
            Ok(Read::StartsAt(_)) => Err(format!("the log no longer reaches offset {from}").into()),
            Err(failure) => Err(failure),
        };
        match taken {
            Ok(()) if window.is_done() => self.close(index, window),
            Ok(()) => self.reading = Some((index, window)),
            Err(failure) => lane.failure = Some(failure),
        }
    }

    /// All topics together hold no more schemas than one may.
    fn limit_schemas(&mut self) {
        if self
            .decodings
            .values()
            .map(Decoding::held_bytes)
            .sum::<usize>()
            > MAX_HELD_BYTES
        {
            self.decodings
                .values_mut()
                .for_each(Decoding::forget_schemas);
        }
    }

    fn close(&mut self, index: usize, window: Window) {
        let found = window.finish();
        // Single hits are larger than their shares. The other lanes read theirs again when they have the turn.
        if self.held_bytes > self.hits_bytes {
            for lane in &mut self.lanes {
                lane.hits.clear();
                lane.doubts.clear();
            }
            self.held_bytes = 0;
        }
        self.held_bytes += found.hits_bytes;
        self.has_moved = true;
        let lane = self.lane(index);
        (lane.hits, lane.searched_to, lane.stride) = (found.hits, found.searched_to, found.stride);
        (lane.doubts, lane.last_ms) = (found.doubts, found.last_ms.or(lane.last_ms));
        self.line_up(index);
    }

    /// Moves the lane's place to its next hit, and gives it its next turn.
    fn line_up(&mut self, index: usize) {
        let doubts = self.lane(index).doubts.pop_front();
        self.count(doubts.unwrap_or_default());
        let order = self.cursor.order;
        let lane = self.lane(index);
        let next = lane.hits.front().map(|it| it.view());
        let (next, searched_to) = (next.map(|it| (it.offset, it.timestamp)), lane.searched_to);
        let ms = next.map(|(_, ms)| ms).or(lane.last_ms);
        let rest = &mut lane.place().rest;
        match order {
            Order::NewestFirst => rest.end = next.map_or(searched_to, |it| it.0.next()),
            Order::OldestFirst | Order::AsStored => {
                rest.start = next.map_or(searched_to, |it| it.0);
            }
        }
        assert!(rest.start <= rest.end, "a window lies within the rest");
        let rank = match (order, ms) {
            (Order::NewestFirst, Some(ms)) => ms,
            (Order::OldestFirst, Some(ms)) => !ms,
            (Order::AsStored, _) | (_, None) => i64::MAX,
        };
        if !rest.is_empty() {
            self.turns.push((rank, next.is_some(), Reverse(index)));
        }
    }

    fn count(&mut self, doubts: Doubts) {
        if self.cursor.doubts.is_empty() && !doubts.is_empty() {
            self.plan = Plan::of(&self.cursor.query, false);
            self.lanes.iter_mut().for_each(|it| it.candidates = None);
            self.has_asked_all = false;
        }
        self.cursor.doubts += doubts;
    }

    fn lane(&mut self, index: usize) -> &mut Lane {
        self.lanes.get_mut(index).expect("a turn names a lane")
    }
}

impl Lane {
    fn new(
        topic: &TopicName,
        topic_id: TopicId,
        (partition, place): (PartitionIndex, Option<Place>),
    ) -> Self {
        Self {
            topic: topic.clone(),
            topic_id,
            partition,
            place,
            held_back: None,
            candidates: None,
            hits: VecDeque::new(),
            doubts: VecDeque::new(),
            searched_to: Offset::ZERO,
            last_ms: None,
            stride: Stride::FIRST,
            failure: None,
        }
    }

    /// Takes the part of the log in which the query can match.
    fn begin(&mut self, extent: &Extent, query: &Query) {
        let start = extent.log.start.max(Offset::ZERO);
        let end = extent.log.end.max(start);
        let (first, last) = query.bounds(Position::Offset).into_inner();
        let from = Offset(first).max(extent.since).clamp(start, end);
        let to = match self.can_match(query) {
            true => Offset(last).next().clamp(from, end),
            false => from,
        };
        self.place = Some(Place {
            log: start..end,
            rest: from..to,
        });
        let hidden = end.0.max(first)..extent.written.0.min(last.saturating_add(1));
        self.held_back = Some(hidden).filter(|it| !it.is_empty() && self.can_match(query));
    }

    fn can_match(&self, query: &Query) -> bool {
        let partitions = query.bounds(Position::Partition);
        partitions.contains(&self.partition.0.into())
    }

    /// Records were deleted before they were searched.
    fn start_at(&mut self, start: Offset) {
        let Place { log, rest } = self.place();
        log.start = start.min(log.end);
        *rest = log.start..rest.end.max(log.start);
    }

    fn has_rest(&self) -> bool {
        self.place.as_ref().is_some_and(|it| !it.rest.is_empty())
    }

    fn place(&mut self) -> &mut Place {
        self.place.as_mut().expect("a lane with a turn has a place")
    }
}

//! Order by key. A record is available only if no lower unfinished offset has its key, and no record of that key is busy.
//!
//! A record is *busy* while it is held, and until its finish is confirmed. So a new leader repeats only the newest record of a
//! key. Keys are hashes, and nothing of them is stored: a load reads them from the log.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::NonZeroU64;

use chronik_model::{Offset, mutant};

use super::ranges::{Ranges, State};
use super::{BlockingKey, RangeState};

/// The hash of a record's key. Two keys with one hash share their order, which only costs time.
pub type KeyHash = NonZeroU64;

/// About what one record takes in the trees.
const RECORD_BYTES: usize = 64;

/// The keys of the unfinished records of one share-partition.
#[derive(Debug, Default)]
pub(super) struct Order {
    /// The keys of the records from this offset on are not read yet.
    pub(super) unread: Option<Offset>,
    keys: BTreeMap<Offset, KeyHash>,
    /// The same by key.
    by_key: BTreeSet<(KeyHash, Offset)>,
    busy: BTreeSet<(KeyHash, Offset)>,
    /// Those that are busy until a change is confirmed, by that change.
    finishing: VecDeque<(u64, KeyHash, Offset)>,
}

impl Order {
    /// One that has yet to read the keys of all records in flight.
    pub(super) fn begin(ranges: &mut Ranges) -> Self {
        ranges.moved = Some(Vec::new());
        Self {
            unread: Some(ranges.start()).filter(|_| !mutant!(KeysNotReadAtLoad)),
            ..Self::default()
        }
    }

    /// No record waits for another any more.
    pub(super) fn end(ranges: &mut Ranges) {
        ranges.moved = None;
        ranges.change(ranges.start()..ranges.end(), |range| {
            if range.state == State::Blocked {
                range.state = State::Available;
            }
        });
    }

    /// The records that it remembers.
    pub(super) fn len(&self) -> usize {
        self.keys.len() + self.finishing.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.len() * RECORD_BYTES
    }

    /// No record from this offset on may be lent. A held one whose key is unread could have any key.
    pub(super) fn end_of_lending(&self, ranges: &Ranges) -> Option<Offset> {
        let unread = self.unread?;
        let is_any_held = ranges.of(RangeState::Held, unread).next().is_some();
        Some(if is_any_held { Offset::ZERO } else { unread })
    }

    /// Takes the key of an unfinished record.
    pub(super) fn join(&mut self, offset: Offset, key: KeyHash, ranges: &mut Ranges) {
        if let Some(kind) = ranges.kind_at(offset)
            && self.keys.insert(offset, key).is_none()
        {
            self.by_key.insert((key, offset));
            self.see_state(key, offset, kind, ranges);
        }
    }

    /// Acts on all records that have got another state. Those that are finished were so by `change` at the latest.
    pub(super) fn review(&mut self, ranges: &mut Ranges, change: u64) {
        let moved = ranges.moved.take().expect("order has asked for them");
        for span in moved {
            let records = Vec::from_iter(self.keys.range(span).map(|it| (*it.0, *it.1)));
            for (offset, key) in records {
                match ranges.kind_at(offset) {
                    Some(kind) => self.see_state(key, offset, kind, ranges),
                    None => self.see_finish(key, offset, change, ranges),
                }
            }
        }
        ranges.moved = Some(Vec::new());
        self.unread = self.unread.and_then(|it| ranges.unfinished_from(it));
    }

    /// All changes up to this one are durable.
    pub(super) fn confirm(&mut self, change: u64, ranges: &mut Ranges) {
        while let Some((_, key, offset)) = self.finishing.pop_front_if(|it| it.0 <= change) {
            self.busy.remove(&(key, offset));
            self.pass_on(key, ranges);
        }
    }

    /// The `most` keys that have the most records behind their first.
    pub(super) fn blocking(&self, most: usize) -> Vec<BlockingKey> {
        let records = Vec::from_iter(self.by_key.iter().copied());
        let keys = records.chunk_by(|a, b| a.0 == b.0).filter_map(|records| {
            let ((_, first), behind) = records.split_first()?;
            let (first, behind) = (*first, behind.len() as u64);
            (behind > 0).then_some(BlockingKey { first, behind })
        });
        let mut keys = Vec::from_iter(keys);
        keys.sort_unstable_by_key(|it| (std::cmp::Reverse(it.behind), it.first));
        keys.truncate(most);
        keys
    }

    fn see_state(&mut self, key: KeyHash, offset: Offset, kind: RangeState, ranges: &mut Ranges) {
        if kind == RangeState::Held {
            self.busy.insert((key, offset));
        } else {
            self.busy.remove(&(key, offset));
        }
        if kind == RangeState::Available && self.first_of(key) != Some(offset) {
            set_available(ranges, offset, false);
        }
        self.pass_on(key, ranges);
    }

    /// A record that is finished in the middle of its key's line has had no turn, and holds up nobody.
    fn see_finish(&mut self, key: KeyHash, offset: Offset, change: u64, ranges: &mut Ranges) {
        let had_turn = self.first_of(key) == Some(offset) || self.busy.contains(&(key, offset));
        self.keys.remove(&offset);
        self.by_key.remove(&(key, offset));
        if had_turn && !mutant!(KeyGoesOnBeforeConfirm) {
            self.busy.insert((key, offset));
            self.finishing.push_back((change, key, offset));
        } else {
            self.busy.remove(&(key, offset));
        }
        self.pass_on(key, ranges);
    }

    /// Only the first record of a key is ever available, so a new first one has to block no more than the second.
    fn pass_on(&self, key: KeyHash, ranges: &mut Ranges) {
        let is_free = offsets_of(&self.busy, key).next().is_none();
        for (offset, may_go) in offsets_of(&self.by_key, key).zip([is_free, false]) {
            set_available(ranges, offset, may_go);
        }
    }

    fn first_of(&self, key: KeyHash) -> Option<Offset> {
        offsets_of(&self.by_key, key).next()
    }
}

fn offsets_of(set: &BTreeSet<(KeyHash, Offset)>, key: KeyHash) -> impl Iterator<Item = Offset> {
    let rest = set.range((key, Offset::ZERO)..);
    rest.take_while(move |it| it.0 == key).map(|it| it.1)
}

/// Moves a record between available and blocked, and leaves it alone in any other state.
fn set_available(ranges: &mut Ranges, offset: Offset, is_available: bool) {
    let (from, to) = match is_available {
        true => (RangeState::Blocked, State::Available),
        false => (RangeState::Available, State::Blocked),
    };
    if ranges.kind_at(offset) == Some(from) {
        // Order knows of this change, and need not review it.
        let moved = ranges.moved.take();
        ranges.change(offset..offset.next(), |range| range.state = to.clone());
        ranges.moved = moved;
    }
}

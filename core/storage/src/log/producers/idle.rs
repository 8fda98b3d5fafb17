//! The producers of a partition that do not write at the moment, packed into blocks in the order of their ids.
//!
//! A job that takes a new producer id for each transaction leaves 100,000 of them in each partition. A checkpoint shares
//! the blocks instead of copying them, and expiry skips those that have nothing to expire.

use std::ops::Range;
use std::sync::Arc;

use chronik_model::Offset;

use super::packed::{Packed, pack};
use super::producer::Producer;

/// A lookup reads about so much.
const BLOCK_BYTES: usize = 1_024;
/// What a block's `Arc` takes, and what the allocator adds to its bytes.
const BLOCK_OVERHEAD_BYTES: usize = 96;

/// Packed producers by id.
#[derive(Debug, Clone, Default)]
pub(super) struct IdleProducers {
    /// None is empty.
    blocks: Vec<Block>,
    count: usize,
}

#[derive(Debug, Clone)]
struct Block {
    /// No id in here is higher, and all in the next block are.
    last_id: i64,
    bounds: Bounds,
    bytes: Arc<Vec<u8>>,
}

/// What holds for all producers of a block. A removal does not narrow it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    /// No id is lower.
    pub(super) first_id: i64,
    /// No entry ends before this.
    pub(super) first_offset: Offset,
    /// No entry lies behind this.
    pub(super) last_offset: Offset,
    /// The least [`Producer::active_until_ms`].
    pub(super) active_until_ms: i64,
    /// Whether any may have entries that are kept only for a truncation.
    pub(super) has_backlog: bool,
    /// Whether the transaction of any may have ended.
    pub(super) has_ended: bool,
}

impl IdleProducers {
    pub(super) const fn len(&self) -> usize {
        self.count
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let blocks = self
            .blocks
            .iter()
            .map(|it| it.bytes.capacity() + BLOCK_OVERHEAD_BYTES);
        blocks.sum::<usize>() + self.blocks.capacity() * size_of::<Block>()
    }

    /// The producers of the chosen blocks, by id.
    pub(super) fn iter(
        &self,
        is_chosen: impl Fn(Bounds) -> bool,
    ) -> impl Iterator<Item = Packed<'_>> {
        let chosen = self.blocks.iter().filter(move |it| is_chosen(it.bounds));
        chosen.flat_map(|it| Packed::all_in(&it.bytes))
    }

    #[cold]
    pub(super) fn get(&self, id: i64) -> Option<Producer> {
        let (_, found) = self.blocks.get(self.block_of(id))?.find(id);
        Some(found?.unpack())
    }

    pub(super) fn remove(&mut self, id: i64) -> Option<Producer> {
        let index = self.block_of(id);
        let block = self.blocks.get_mut(index)?;
        let (place, found) = block.find(id);
        let producer = found?.unpack();
        block.replace(place, &[]);
        if block.bytes.is_empty() {
            self.blocks.remove(index);
        }
        self.count -= 1;
        Some(producer)
    }

    /// Replaces a producer with the same id.
    pub(super) fn insert(&mut self, id: i64, producer: &Producer) {
        let (bytes, bounds) = (pack(id, producer), Bounds::of(id, producer));
        let index = self.block_of(id);
        let Some(block) = self.blocks.get_mut(index) else {
            return self.push(id, &bytes, bounds);
        };
        let (place, _) = block.find(id);
        self.count += usize::from(place.is_empty());
        block.replace(place, &bytes);
        block.bounds.widen(bounds);
        if let Some(front) = block.split_if_full() {
            self.blocks.insert(index, front);
        }
    }

    /// Lets `keep` change or drop each producer of the chosen blocks.
    pub(super) fn retain(
        &mut self,
        is_chosen: impl Fn(Bounds) -> bool,
        mut keep: impl FnMut(i64, &mut Producer) -> bool,
    ) {
        self.rebuild(is_chosen, |this, packed, _| {
            let mut producer = packed.unpack();
            if keep(packed.id, &mut producer) {
                this.push(
                    packed.id,
                    &pack(packed.id, &producer),
                    Bounds::of(packed.id, &producer),
                );
            }
        });
    }

    /// Drops producers of the chosen blocks without unpacking any.
    pub(super) fn remove_where(
        &mut self,
        is_chosen: impl Fn(Bounds) -> bool,
        is_gone: impl Fn(&Packed<'_>) -> bool,
    ) {
        self.rebuild(is_chosen, |this, packed, bounds| {
            if !is_gone(&packed) {
                this.push(packed.id, packed.bytes, bounds);
            }
        });
    }

    /// Takes the producers out of the chosen blocks. `put_back` pushes those that stay, which also merges small blocks.
    fn rebuild(
        &mut self,
        is_chosen: impl Fn(Bounds) -> bool,
        mut put_back: impl FnMut(&mut Self, Packed<'_>, Bounds),
    ) {
        for block in std::mem::take(&mut self.blocks) {
            if !is_chosen(block.bounds) {
                self.blocks.push(block);
                continue;
            }
            for packed in Packed::all_in(&block.bytes) {
                self.count -= 1;
                put_back(self, packed, block.bounds);
            }
        }
        self.blocks.shrink_to_fit();
        assert_eq!(self.count == 0, self.blocks.is_empty(), "no block is empty");
    }

    /// Adds a producer behind all others.
    fn push(&mut self, id: i64, bytes: &[u8], bounds: Bounds) {
        assert!(
            self.blocks.last().is_none_or(|it| it.last_id < id),
            "ids are in order"
        );
        self.count += 1;
        match self.blocks.last_mut() {
            Some(last) if last.bytes.len() + bytes.len() <= BLOCK_BYTES => {
                last.replace(last.bytes.len()..last.bytes.len(), bytes);
                last.bounds.widen(bounds);
                last.last_id = id;
            }
            Some(_) | None => self.blocks.push(Block {
                last_id: id,
                bounds,
                bytes: Arc::new(bytes.to_vec()),
            }),
        }
    }

    fn block_of(&self, id: i64) -> usize {
        self.blocks.partition_point(|it| it.last_id < id)
    }
}

impl Block {
    /// Where the bytes of a producer are, or would be.
    fn find(&self, id: i64) -> (Range<usize>, Option<Packed<'_>>) {
        let mut start = 0;
        for packed in Packed::all_in(&self.bytes).take_while(|it| it.id <= id) {
            if packed.id == id {
                return (start..start + packed.bytes.len(), Some(packed));
            }
            start += packed.bytes.len();
        }
        (start..start, None)
    }

    /// Keeps little spare room, and asks the allocator for few different sizes.
    fn replace(&mut self, place: Range<usize>, new: &[u8]) {
        let bytes = Arc::make_mut(&mut self.bytes);
        let room = (bytes.len() - place.len() + new.len()).next_multiple_of(BLOCK_BYTES / 8);
        bytes.drain(place.clone());
        bytes.reserve_exact(room - bytes.len());
        bytes.extend_from_slice(new);
        bytes.split_at_mut(place.start).1.rotate_right(new.len());
        bytes.shrink_to(room);
    }

    /// Returns the first half.
    fn split_if_full(&mut self) -> Option<Self> {
        if self.bytes.len() <= BLOCK_BYTES {
            return None;
        }
        let half = Packed::all_in(&self.bytes).count() / 2;
        let last_id = Packed::all_in(&self.bytes).take(half).last()?.id;
        let (front, back) = self.bytes.split_at(self.find(last_id).0.end);
        let bytes = Arc::new(front.to_vec());
        self.bytes = Arc::new(back.to_vec());
        Some(Self {
            last_id,
            bounds: self.bounds,
            bytes,
        })
    }
}

impl Bounds {
    fn of(id: i64, producer: &Producer) -> Self {
        let offsets = || producer.entries().map(|it| it.last_offset());
        Self {
            first_id: id,
            first_offset: offsets().min().expect("each producer has an entry"),
            last_offset: offsets().max().expect("each producer has an entry"),
            active_until_ms: producer.active_until_ms(),
            has_backlog: producer.has_backlog(),
            has_ended: producer.has_ended(),
        }
    }

    fn widen(&mut self, other: Self) {
        self.first_id = self.first_id.min(other.first_id);
        self.first_offset = self.first_offset.min(other.first_offset);
        self.last_offset = self.last_offset.max(other.last_offset);
        self.active_until_ms = self.active_until_ms.min(other.active_until_ms);
        self.has_backlog |= other.has_backlog;
        self.has_ended |= other.has_ended;
    }
}

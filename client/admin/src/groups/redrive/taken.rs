//! Which offsets of one partition of dead letters need no redrive any more.
//!
//! They are a committed offset, below which all are taken, and its metadata. That has the lengths of the stretches from there on,
//! which are in turn left and taken:
//!
//! ```text
//! offsets    0 1 2 3 4 5 6 7 8 9
//! taken      x x x . . x . x x .      offset 3, metadata "2,1,1,2"
//! ```

use std::ops::Range;

use chronik_client_core::calls::CommittedOffset;
use chronik_model::Offset;

/// Brokers allow 4,096 bytes by default. The rest is for the ranges that refused records split.
const MAX_METADATA_BYTES: usize = 3_000;

/// Ascending ranges that do not touch. The first has everything below the committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Taken(Vec<Range<i64>>);

impl Taken {
    /// `log` has the offsets of the partition now.
    pub(super) fn new(stored: Option<&CommittedOffset>, log: &Range<Offset>) -> Self {
        let mut taken = Self(Vec::from_iter(Some(i64::MIN..log.start.0)));
        let ranges = stored.map(ranges).unwrap_or_default();
        // Offsets beyond the end are those of an earlier topic of this name.
        if ranges.iter().all(|it| it.end <= log.end.0) {
            for range in ranges {
                taken.add(Offset(range.start)..Offset(range.end));
            }
        }
        taken
    }

    /// The first offset that is left.
    pub(super) fn first_left(&self) -> Offset {
        Offset(self.0.first().expect("the first range stays").end)
    }

    pub(super) fn contains(&self, offset: Offset) -> bool {
        self.0.iter().any(|it| it.contains(&offset.0))
    }

    /// Whether a range that begins here only makes another one longer.
    pub(super) fn reaches(&self, offset: Offset) -> bool {
        (self.0.iter()).any(|it| (it.start..=it.end).contains(&offset.0))
    }

    /// Whether a range that begins here can be stored.
    pub(super) fn has_room_for(&self, offset: Offset) -> bool {
        self.reaches(offset) || self.metadata().len() < MAX_METADATA_BYTES
    }

    pub(super) fn add(&mut self, range: Range<Offset>) {
        let (start, end) = (range.start.0, range.end.0);
        let first = self.0.partition_point(|it| it.end < start);
        let behind = self.0.partition_point(|it| it.start <= end);
        let touched = self.0.drain(first..behind);
        let joined = touched.fold(start..end, |all, it| {
            all.start.min(it.start)..all.end.max(it.end)
        });
        self.0.insert(first, joined);
    }

    pub(super) fn remove(&mut self, Offset(offset): Offset) {
        if let Some(place) = self.0.iter().position(|it| it.contains(&offset)) {
            let around = self.0.remove(place);
            let parts = [around.start..offset, offset + 1..around.end];
            (self.0).splice(place..place, parts.into_iter().filter(|it| !it.is_empty()));
        }
    }

    pub(super) fn metadata(&self) -> String {
        let pairs = self.0.iter().zip(self.0.iter().skip(1));
        let lengths =
            pairs.map(|(last, it)| format!("{},{}", it.start - last.end, it.end - it.start));
        Vec::from_iter(lengths).join(",")
    }
}

/// Metadata of any other form has none.
fn ranges(stored: &CommittedOffset) -> Vec<Range<i64>> {
    let lengths: Result<Vec<u32>, _> = stored.metadata.split(',').map(str::parse).collect();
    let (mut all, mut end) = (Vec::from_iter(Some(i64::MIN..stored.offset)), stored.offset);
    for [left, taken] in lengths.unwrap_or_default().as_chunks::<2>().0 {
        let start = end.saturating_add(i64::from(*left));
        end = start.saturating_add(i64::from(*taken));
        all.push(start..end);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(offset: i64, metadata: &str, log: Range<i64>) -> Taken {
        let stored = CommittedOffset {
            topic: String::new(),
            partition: 0,
            offset,
            metadata: metadata.to_owned(),
        };
        Taken::new(Some(&stored), &(Offset(log.start)..Offset(log.end)))
    }

    #[test]
    fn taken_offsets_are_stored_as_lengths_and_join() {
        let stored = |it: &Taken| (it.first_left().0, it.metadata());
        let mut some = taken(3, "2,1,1,2", 0..10);
        let left = Vec::from_iter((0..10).filter(|it| !some.contains(Offset(*it))));
        assert_eq!(left, [3, 4, 6, 9]);
        some.add(Offset(6)..Offset(7));
        assert_eq!(stored(&some), (3, "2,4".to_owned()));
        some.add(Offset(3)..Offset(5));
        assert_eq!(stored(&some), (9, String::new()));
        some.remove(Offset(6));
        assert_eq!(stored(&some), (6, "1,2".to_owned()));
        assert_eq!(stored(&taken(3, "2,1,1,2", 5..10)), (6, "1,2".to_owned()));
        assert_eq!(stored(&taken(3, "2,1,1,2", 0..8)), (0, String::new()));
        assert_eq!(stored(&taken(3, "by hand", 0..8)), (3, String::new()));
    }

    #[test]
    fn at_the_limit_only_ranges_that_join_another_have_room() {
        let full = taken(0, &["1,1"; 800].join(","), 0..2_000);
        assert!(full.has_room_for(Offset(0)) && !full.has_room_for(Offset(1_900)));
    }
}

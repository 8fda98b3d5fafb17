//! What a walk is going to read, so that its logs can fetch for many partitions at once.

use std::cmp::Reverse;
use std::ops::Range;

use chronik_model::Offset;

use super::window::{Stride, Window};
use super::{Lane, Walk};
use crate::cursor::Order;
use crate::logs::Upcoming;

/// The most stretches of an index that are told for one lane.
const STRETCHES: usize = 16;

impl Walk {
    /// The lane that is being read, and then the others in their turns.
    pub(super) fn upcoming(&self, index: usize, window: &Window) -> Vec<Upcoming> {
        let is_backwards = self.cursor.order == Order::NewestFirst;
        let lane = self.lanes.get(index).expect("a turn names a lane");
        let mut first = lane.upcoming(is_backwards);
        first.step_offsets = lane.stride.offsets();
        if let Some((done, left)) = window.progress() {
            first.later = first.later.start..done.start;
            first.step_offsets = usize::try_from(left.end.since(left.start)).unwrap_or(0);
            first.ranges = vec![left];
        }
        // In that order, the turn of the others may never come.
        let has_others = self.cursor.order != Order::AsStored;
        let mut turns = self.turns.clone();
        let others = std::iter::from_fn(|| turns.pop().filter(|_| has_others));
        let others = others.filter_map(|(_, _, Reverse(index))| self.lanes.get(index));
        let others = others.map(|it| it.upcoming(is_backwards));
        let all = [first].into_iter().chain(others);
        // The first record in doubt narrows the plan, and the index may then exclude all the rest.
        let may_narrow = self.read_bytes == 0 && self.cursor.doubts.is_empty();
        match may_narrow && lane.candidates.is_some() {
            true => all.map(next_step).collect(),
            false => all.collect(),
        }
    }
}

fn next_step(mut it: Upcoming) -> Upcoming {
    let step = i64::try_from(it.step_offsets).unwrap_or(i64::MAX);
    it.ranges.truncate(1);
    for range in &mut it.ranges {
        let step = step.min(range.end.since(range.start));
        *range = match it.is_backwards {
            true => range.end - step..range.end,
            false => range.start..range.start + step,
        };
    }
    it
}

impl Lane {
    fn upcoming(&self, is_backwards: bool) -> Upcoming {
        let place = self.place.as_ref().expect("a lane with a turn has a place");
        let rest = match (self.hits.is_empty(), is_backwards) {
            (true, _) => place.rest.clone(),
            (false, true) => place.rest.start..self.searched_to,
            (false, false) => self.searched_to..place.rest.end,
        };
        Upcoming {
            partition: (self.topic.clone(), self.partition),
            ranges: self.stretches(rest.clone(), is_backwards),
            later: rest,
            is_backwards,
            // A window forwards makes do with whatever is there.
            step_offsets: if is_backwards {
                self.stride
            } else {
                Stride::FIRST
            }
            .offsets(),
        }
    }

    /// The first parts of `rest` that have to be read, as far as that is known.
    fn stretches(&self, mut rest: Range<Offset>, is_backwards: bool) -> Vec<Range<Offset>> {
        let next = || {
            let stretch = match &self.candidates {
                _ if rest.is_empty() => return None,
                Some(candidates) => candidates.next(&rest, is_backwards)?,
                None => rest.clone(),
            };
            match is_backwards {
                true => rest.end = stretch.start,
                false => rest.start = stretch.end,
            }
            Some(stretch).filter(|it| !it.is_empty())
        };
        std::iter::from_fn(next).take(STRETCHES).collect()
    }
}

//! What the replies of a coordinator wait for.

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_model::Offset;
use rustc_hash::FxHashMap;

/// Where the newest records of each subject end, as far as that may be above the high watermark.
#[derive(Debug)]
pub(super) struct Written {
    /// What was loaded counts for everybody: it may be above the high watermark as well.
    loaded: Offset,
    ends: FxHashMap<Arc<str>, Offset>,
    /// The same in the order of offsets, with ends that are no longer the newest.
    order: VecDeque<(Offset, Arc<str>)>,
}

impl Written {
    /// All records before `loaded` were replayed.
    pub(super) fn new(loaded: Offset) -> Self {
        Self {
            loaded,
            ends: FxHashMap::default(),
            order: VecDeque::new(),
        }
    }

    /// Records of `subjects` were appended, the last of which ends at `end`.
    pub(super) fn add(&mut self, subjects: Vec<Arc<str>>, end: Offset) {
        assert!(
            end >= self.loaded,
            "the log has lost records that the coordinator loaded"
        );
        assert!(
            self.order.back().is_none_or(|(newest, _)| *newest <= end),
            "the log has lost records that the coordinator wrote"
        );
        for subject in subjects {
            self.ends.insert(Arc::clone(&subject), end);
            self.order.push_back((end, subject));
        }
    }

    /// Nobody waits for what is below the high watermark.
    pub(super) fn forget_before(&mut self, high_watermark: Offset) {
        while let Some((end, subject)) = self.order.pop_front_if(|(end, _)| *end <= high_watermark)
        {
            if self.ends.get(&subject) == Some(&end) {
                self.ends.remove(&subject);
            }
        }
        assert!(
            self.ends.len() <= self.order.len(),
            "a subject would never be forgotten"
        );
    }

    /// The high watermark that a reply about `subject` waits for.
    pub(super) fn end_of(&self, subject: &str) -> Offset {
        self.ends.get(subject).copied().unwrap_or(self.loaded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_waits_for_its_own_newest_records() {
        let mut written = Written::new(Offset(3));
        written.add(vec!["a".into(), "b".into()], Offset(5));
        written.add(vec!["a".into()], Offset(8));
        let check = |written: &Written, expected: [i64; 3]| {
            let found = ["a", "b", "c"].map(|subject| written.end_of(subject).0);
            assert_eq!(found, expected);
        };
        check(&written, [8, 5, 3]);
        written.forget_before(Offset(5));
        check(&written, [8, 3, 3]);
        written.forget_before(Offset(7));
        check(&written, [8, 3, 3]);
        written.forget_before(Offset(9));
        check(&written, [3, 3, 3]);
        assert!(written.ends.is_empty() && written.order.is_empty());
    }
}

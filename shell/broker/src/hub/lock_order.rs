//! Checks the order of locks: a thread that steps a shard takes no other shard, no controller and no journal.
//!
//! A wrong order deadlocks only when two threads meet, which a test may never see. This check fails in the first thread.

use std::cell::Cell;

thread_local! {
    static IS_STEPPING: Cell<bool> = const { Cell::new(false) };
}

/// Lives for as long as its thread holds a shard's lock for a step.
#[derive(Debug)]
pub(super) struct Stepping(());

impl Stepping {
    pub(super) fn begin() -> Self {
        IS_STEPPING.set(true);
        Self(())
    }
}

impl Drop for Stepping {
    fn drop(&mut self) {
        IS_STEPPING.set(false);
    }
}

/// To be called before the lock of `what` is taken.
pub(crate) fn assert_no_shard_is_held(what: &str) {
    assert!(!IS_STEPPING.get(), "{what} is locked under a shard's lock");
}

#[cfg(test)]
mod tests {
    use super::{Stepping, assert_no_shard_is_held};

    #[test]
    #[should_panic(expected = "the journal is locked under a shard's lock")]
    fn a_lock_is_refused_during_a_step_and_allowed_after_it() {
        drop(Stepping::begin());
        assert_no_shard_is_held("a shard");
        let _stepping = Stepping::begin();
        assert_no_shard_is_held("the journal");
    }
}

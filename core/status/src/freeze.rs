//! Decides whether a thread stands still. It counts looks and reads no clock, so a pause of the whole process is one look.

use std::time::Duration;

/// The time between two looks at a thread.
pub const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// A thread is frozen after so many looks without progress.
const FROZEN_LOOKS: u64 = 10;

/// What the looks at one thread have shown.
#[derive(Debug, Clone, Copy, Default)]
pub struct Stillness {
    task: Option<u64>,
    looks: u64,
}

impl Stillness {
    /// Takes a look. `task` numbers what the thread works on; `None` if it has nothing to do.
    pub fn look(&mut self, task: Option<u64>) {
        let is_still = task.is_some() && task == self.task;
        self.looks = if is_still { self.looks + 1 } else { 0 };
        self.task = task;
    }

    /// For how long the thread has stood still, once that counts as frozen.
    #[must_use]
    pub fn frozen_seconds(self) -> Option<u64> {
        (self.looks >= FROZEN_LOOKS).then_some(self.looks * LOOK_INTERVAL.as_secs())
    }
}

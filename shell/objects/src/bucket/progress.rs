//! Tells a slow transfer from a silent server: time counts only while no byte moves.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use tokio::time::timeout;

/// The time between two looks at a transfer.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

tokio::task_local! {
    /// The library stands between an operation and its requests.
    static WATCHED: Progress;
}

/// Until when the bytes of one operation are known to move.
#[derive(Debug, Clone)]
pub(super) struct Progress {
    began: Instant,
    moving_ms: Arc<AtomicU64>,
}

impl Progress {
    /// That of the operation which the caller is a part of, or a new one.
    pub(super) fn current() -> Self {
        WATCHED.try_with(Self::clone).unwrap_or_else(|_| Self {
            began: Instant::now(),
            moving_ms: Arc::default(),
        })
    }

    /// A piece of a request has left, whose first one left at `since`. Pieces wait in buffers after that, and the longer the slower
    /// the line is. So their time counts twice.
    pub(super) fn sent(&self, since: Instant) {
        self.moves_for(since.elapsed());
    }

    /// A piece of an answer has come.
    pub(super) fn received(&self) {
        self.moves_for(Duration::ZERO);
    }

    /// The result of `work`, or `None` once no byte has moved for `silence`. Calls `moving` at each look that finds progress.
    pub(super) async fn watch<T>(
        self,
        work: impl Future<Output = T>,
        silence: Duration,
        moving: impl Fn(),
    ) -> Option<T> {
        let mut work = pin!(WATCHED.scope(self.clone(), work));
        // The first look does not count: buffers take the first bytes also for a server that hangs.
        let mut looked = Duration::MAX;
        loop {
            let left = (self.moved() + silence).saturating_sub(self.began.elapsed());
            if let Ok(result) = timeout(LOOK_INTERVAL.min(left), &mut work).await {
                return Some(result);
            }
            let (now, moved) = (self.began.elapsed(), self.moved());
            if now.saturating_sub(moved) >= silence {
                return None;
            }
            if moved > looked {
                moving();
            }
            looked = now;
        }
    }

    fn moved(&self) -> Duration {
        Duration::from_millis(self.moving_ms.load(Relaxed))
    }

    fn moves_for(&self, time: Duration) {
        let ms = (self.began.elapsed() + time).as_millis();
        self.moving_ms.store(ms.try_into().unwrap_or(0), Relaxed);
    }
}

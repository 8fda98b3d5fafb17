//! The operating system's clocks as the core's [`Now`].

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use chronik_model::{ClusterTime, Mono, Now, TimeRange};

const NO_CLUSTER_TIME: i64 = i64::MIN;

/// Counts from its creation.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    start: Instant,
    /// The ends of a [`TimeRange`], which all copies of a node's clock share.
    cluster_time: Option<&'static [AtomicI64; 2]>,
}

impl Clock {
    /// A clock whose monotonic time begins now.
    pub fn start() -> Self {
        Self {
            start: Instant::now(),
            cluster_time: None,
        }
    }

    /// The same for a node, which has one for as long as its process lives. It can [`Clock::follow`] its cluster.
    pub fn of_node() -> Self {
        let ends = [NO_CLUSTER_TIME; 2].map(AtomicI64::new);
        Self {
            cluster_time: Some(Box::leak(Box::new(ends))),
            ..Self::start()
        }
    }

    /// Monotonic time since the start.
    #[inline]
    pub fn mono(&self) -> Mono {
        Mono(u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// Both clocks. In a cluster, the wall clock is that of the other nodes if this machine's is far from theirs.
    #[inline]
    pub fn now(&self) -> Now {
        self.correct(self.uncorrected())
    }

    /// How far the machine's wall clock is ahead of [`Clock::now`].
    pub fn error_ms(&self) -> i64 {
        let own = self.uncorrected();
        own.wall_ms.saturating_sub(self.correct(own).wall_ms)
    }

    #[inline]
    fn correct(&self, own: Now) -> Now {
        let read = |end: &AtomicI64| ClusterTime(end.load(Ordering::Acquire));
        match self.cluster_time.map(|ends| ends.each_ref().map(read)) {
            None | Some([ClusterTime(NO_CLUSTER_TIME), _]) => own,
            Some([earliest, latest]) => TimeRange { earliest, latest }.correct(own),
        }
    }

    /// Has this clock and all its copies go by the cluster's time from now on.
    ///
    /// # Panics
    /// It is no clock [of a node](Clock::of_node).
    pub fn follow(&self, time: TimeRange) {
        let [earliest, latest] = self.cluster_time.expect("only a node has a cluster");
        // Readers go the other way, so one that finds the first end finds the second too.
        latest.store(time.latest.0, Ordering::Release);
        earliest.store(time.earliest.0, Ordering::Release);
    }

    /// Both clocks, as the machine has them.
    #[inline]
    pub fn uncorrected(&self) -> Now {
        let wall = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Now::new(
            self.mono(),
            i64::try_from(wall.as_millis()).unwrap_or(i64::MAX),
        )
    }
}

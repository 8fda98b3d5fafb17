//! The operating system's clocks as the core's [`Now`].

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use chronik_model::{ClusterTime, Mono, Now};

const NO_CLUSTER_TIME: i64 = i64::MIN;

/// Counts from its creation.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    start: Instant,
    /// A [`ClusterTime`], which all copies of a node's clock share.
    cluster_time: Option<&'static AtomicI64>,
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
        Self {
            cluster_time: Some(Box::leak(Box::new(AtomicI64::new(NO_CLUSTER_TIME)))),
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
        match self.cluster_time.map(|it| it.load(Ordering::Relaxed)) {
            None | Some(NO_CLUSTER_TIME) => own,
            Some(time) => ClusterTime(time).correct(own),
        }
    }

    /// Has this clock and all its copies go by the cluster's time from now on.
    ///
    /// # Panics
    /// It is no clock [of a node](Clock::of_node).
    pub fn follow(&self, time: ClusterTime) {
        let shared = self.cluster_time.expect("only a node has a cluster");
        shared.store(time.0, Ordering::Relaxed);
    }

    /// Both clocks, as the machine has them.
    #[inline]
    pub fn uncorrected(&self) -> Now {
        let wall = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Now {
            mono: self.mono(),
            wall_ms: i64::try_from(wall.as_millis()).unwrap_or(i64::MAX),
        }
    }
}

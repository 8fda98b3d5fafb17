//! When a request is done, under the limits of a cloud's volume. Reads and writes share them, in the order of arrival.

use std::time::Duration;

/// A larger request counts as several operations.
pub(super) const OPERATION_BYTES: u32 = 256 << 10;
/// The base limit of AWS's gp3.
const OPERATIONS_PER_S: u32 = 3_000;
/// Of each request. Those of concurrent requests overlap.
const LATENCY: Duration = Duration::from_micros(500);
/// An idle volume saves up for so long.
const BURST: Duration = Duration::from_millis(10);

/// Up to when each allowance is spent. All times count from the start of the volume.
#[derive(Debug)]
pub(super) struct Budget {
    bytes_per_s: u32,
    bytes: Duration,
    operations: Duration,
}

impl Budget {
    pub(super) const fn new(bytes_per_s: u32) -> Self {
        Self {
            bytes_per_s,
            bytes: Duration::ZERO,
            operations: Duration::ZERO,
        }
    }

    /// Returns when a request that arrives now is done. That is never before an earlier one.
    pub(super) fn spend(&mut self, now: Duration, bytes: u32) -> Duration {
        let (second, earliest) = (Duration::from_secs(1), now.saturating_sub(BURST));
        let operations = bytes.div_ceil(OPERATION_BYTES);
        self.bytes = self.bytes.max(earliest) + second * bytes / self.bytes_per_s;
        self.operations = self.operations.max(earliest) + second * operations / OPERATIONS_PER_S;
        now.max(self.bytes).max(self.operations) + LATENCY
    }
}

#[cfg(test)]
mod tests {
    use super::{Budget, Duration, OPERATION_BYTES};

    /// So many requests of so many bytes arrive together at a volume that has long been idle.
    fn check(requests: &[(usize, u32)], last_done_ms: f64) {
        let (mut budget, now) = (Budget::new(125_000_000), Duration::from_secs(60));
        let sizes = requests.iter().flat_map(|it| vec![it.1; it.0]);
        let done = Vec::from_iter(sizes.map(|bytes| budget.spend(now, bytes)));
        assert!(done.is_sorted());
        let ms = done.last().unwrap().abs_diff(now).as_secs_f64() * 1e3;
        assert!((ms - last_done_ms).abs() < 0.01, "{requests:?}: {ms}");
    }

    #[test]
    fn requests_within_the_burst_overlap() {
        check(&[(1, 4_096)], 0.5);
        check(&[(30, 4_096)], 0.5);
        check(&[(33, 4_096)], 1.5);
    }

    #[test]
    fn the_scarcer_allowance_sets_the_pace() {
        check(&[(3_000, 4_096)], 990.5);
        check(&[(500, 250_000)], 990.5);
        check(&[(400, 250_000), (2_500, 10_000)], 990.5);
    }

    #[test]
    fn a_large_request_is_several_operations() {
        check(&[(2_999, 512), (1, OPERATION_BYTES)], 990.5);
        check(&[(2_998, 512), (1, OPERATION_BYTES + 1)], 990.5);
    }
}

//! What a load costs the servers, up to the time when they have written what it left in their memory.

use std::thread;
use std::time::{Duration, Instant};

use crate::bench::RUN_DEADLINE;
use crate::names::{Found, Metric};
use crate::process::{self, Counters};

/// Servers rest when they write less than so many bytes in `RESTING_LOOKS`.
const RESTING_BYTES: f64 = 200e3;
const RESTING_LOOKS: u32 = 5;
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// The counters of some servers before a load.
#[derive(Debug)]
pub(super) struct Meter {
    pids: Vec<u32>,
    threads: Counters,
    compilers: Counters,
    written_bytes: f64,
    cpu_s: f64,
}

/// Sums over the servers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cost {
    /// Of all threads, also of those that have ended.
    pub(super) cpu_s: f64,
    pub(super) written_bytes: f64,
    pub(super) wake_ups: f64,
    compilers_s: f64,
    peak_mb: f64,
}

impl Meter {
    /// Begins when the servers have finished with what came before.
    pub(super) fn at_rest(pids: Vec<u32>) -> Result<Self, String> {
        wait_for_rest(&pids, || ())?;
        Ok(Self::now(pids))
    }

    pub(super) fn now(pids: Vec<u32>) -> Self {
        // A profiler can wait for this line.
        let names = Vec::from_iter(pids.iter().map(u32::to_string));
        eprintln!("  measuring {}", names.join(","));
        process::forget_peak(&pids);
        Self {
            threads: Counters::of(&pids),
            compilers: Counters::of_compilers(&pids),
            written_bytes: process::written_bytes(&pids),
            cpu_s: process::cpu_s(&pids),
            pids,
        }
    }

    /// Waits for the servers' last writes. The idle time that shows them to be the last costs no CPU here.
    pub(super) fn read_at_rest(&self) -> Result<Cost, String> {
        wait_for_rest(&self.pids, || self.read())
    }

    /// For a part of a load that goes on.
    pub(super) fn read(&self) -> Cost {
        Cost {
            cpu_s: process::cpu_s(&self.pids) - self.cpu_s,
            written_bytes: process::written_bytes(&self.pids) - self.written_bytes,
            wake_ups: Counters::of(&self.pids).since(&self.threads).1,
            compilers_s: Counters::of_compilers(&self.pids).since(&self.compilers).0,
            peak_mb: process::memory_mb(&self.pids, "VmHWM"),
        }
    }
}

impl Cost {
    /// The CPU in microseconds for each of so many records or calls, as this metric, and the figures that need no count.
    pub(super) fn figures(&self, cpu: Metric, count: f64) -> Found {
        let mut found = vec![
            (cpu, self.cpu_s / count * 1e6),
            (Metric::PeakMb, self.peak_mb),
        ];
        if self.compilers_s > 0.0 {
            let percent = self.compilers_s / self.cpu_s * 100.0;
            found.push((Metric::CompilersPercent, percent));
        }
        found
    }
}

/// Returns what was read one look after the servers' last write.
fn wait_for_rest<T>(pids: &[u32], read: impl Fn() -> T) -> Result<T, String> {
    let (began, mut known_bytes) = (Instant::now(), process::written_bytes(pids));
    let (mut quiet_looks, mut found) = (0, None);
    while quiet_looks < RESTING_LOOKS {
        if began.elapsed() > RUN_DEADLINE {
            return Err("the servers do not come to rest".to_owned());
        }
        thread::sleep(LOOK_AGAIN);
        if quiet_looks == 0 {
            found = Some(read());
        }
        quiet_looks += 1;
        let bytes = process::written_bytes(pids);
        if bytes - known_bytes > RESTING_BYTES {
            (quiet_looks, known_bytes) = (0, bytes);
        }
    }
    Ok(found.expect("the first look reads"))
}

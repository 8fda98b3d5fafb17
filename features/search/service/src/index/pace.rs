//! Keeps the indexer out of the way of producers: of their CPU time, and of their disk space.

use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use chronik_disk::filesystem::free_bytes;
use chronik_http::Node;

/// While clients write, the indexer has one part in so many of all cores' time, and half a core at most.
const CPU_PARTS: u32 = 40;
/// The indexer works this long before it looks up.
const STINT: Duration = Duration::from_millis(2);
/// A stint that asks for a longer rest has waited, not worked.
const LONGEST_REST: Duration = Duration::from_secs(5);
/// During a rest the indexer looks this often whether clients still write, and whether the disk has room.
const NAP: Duration = Duration::from_millis(250);
/// The index gives way when less is free. Produce is refused at a fifth of it.
const RESERVE_BYTES: u64 = 320 << 20;

/// The disk has no room for an index.
#[derive(Debug, Clone, Copy)]
pub(super) struct DiskShort;

/// The indexer's account of its CPU time and of the free disk space.
#[derive(Debug)]
pub(super) struct Pace {
    node: Arc<dyn Node>,
    data_dir: PathBuf,
    cores: u32,
    /// When this stint began.
    began: Instant,
    /// What clients had written at the last look.
    written_bytes: u64,
}

impl Pace {
    pub(super) fn new(node: Arc<dyn Node>, data_dir: PathBuf, cores: usize) -> Self {
        Self {
            node,
            data_dir,
            cores: u32::try_from(cores).unwrap_or(u32::MAX),
            began: Instant::now(),
            written_bytes: 0,
        }
    }

    /// The indexer has slept, and begins to work.
    pub(super) fn begin(&mut self) {
        self.began = Instant::now();
    }

    /// Called between small pieces of work. Rests while clients write.
    pub(super) fn step(&mut self) -> Result<(), DiskShort> {
        let worked = self.began.elapsed();
        if worked < STINT {
            return Ok(());
        }
        let cores = self.cores.clamp(1, CPU_PARTS / 2);
        let mut rest = (worked * (CPU_PARTS - cores) / cores).min(LONGEST_REST);
        self.check_space(0)?;
        while !rest.is_zero() && self.take_writes() {
            thread::sleep(rest.min(NAP));
            rest = rest.saturating_sub(NAP);
            self.check_space(0)?;
        }
        self.begin();
        Ok(())
    }

    /// Whether clients have written since the last call.
    fn take_writes(&mut self) -> bool {
        let to_segments = self.node.written_bytes();
        let written_bytes = self
            .node
            .sources()
            .journal
            .committed_bytes()
            .wrapping_add(to_segments);
        std::mem::replace(&mut self.written_bytes, written_bytes) != written_bytes
    }

    /// Whether so many bytes are free beyond the reserve.
    pub(super) fn check_space(&self, wanted_bytes: u64) -> Result<(), DiskShort> {
        let needed = RESERVE_BYTES + self.node.unwritten_bytes() + wanted_bytes;
        match free_bytes(&self.data_dir) {
            Ok(free) if free < needed => Err(DiskShort),
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

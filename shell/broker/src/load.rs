//! Measures the data disk, and tells the controller of it and of the partitions that this node leads.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use chronik_disk::filesystem::{free_bytes, total_bytes};
use chronik_model::Mono;
use chronik_model::load::Disk;
use chronik_node::{QuorumInput, Space};

use crate::hub::Hub;
use crate::server::let_others_lock;

/// The least time between two reports.
const INTERVAL: Duration = Duration::from_millis(900);
/// The same for each partition of the cluster. The controller takes all samples on the thread that answers pings.
const INTERVAL_PER_PARTITION: Duration = Duration::from_micros(100);

/// The data disk, by what producers have left of it (rule J9). Those of tiered topics are refused first.
pub(crate) fn measure_disk(hub: &Hub, data_dir: &Path) -> Option<Disk> {
    let total_bytes = total_bytes(data_dir).ok().filter(|it| *it > 0)?;
    let for_uploads = hub.remote.get().map(|_| Space::reserve_bytes(total_bytes));
    let taken = hub.memory.unwritten() + hub.journal.reserve_bytes() + for_uploads.unwrap_or(0);
    let free = i64::try_from(free_bytes(data_dir).ok()?).unwrap_or(i64::MAX);
    Some(Disk {
        total_bytes,
        room_bytes: free.saturating_sub_unsigned(taken),
    })
}

/// Makes the reports of a node of a cluster.
pub(crate) struct LoadWatch {
    data_dir: PathBuf,
    due: Mono,
}

impl LoadWatch {
    pub(crate) const fn new(data_dir: PathBuf) -> Self {
        Self {
            data_dir,
            due: Mono(0),
        }
    }

    pub(crate) fn look(&mut self, hub: &Hub) {
        if hub.links().is_none() || hub.clock.mono() < self.due {
            return;
        }
        let partitions = hub.view().map_or(0, |it| it.image.partitions().count());
        let interval = INTERVAL_PER_PARTITION * u32::try_from(partitions).unwrap_or(u32::MAX);
        self.due = hub.clock.mono() + interval.max(INTERVAL);
        let (mut samples, mut since) = (Vec::new(), Instant::now());
        for index in 0..hub.shard_count() {
            let mut next = |after| hub.shard(index)?.add_samples(after, &mut samples);
            let mut after = next(None);
            while after.is_some() {
                let_others_lock(&mut since);
                after = next(after);
            }
        }
        let disk = measure_disk(hub, &self.data_dir).unwrap_or(Disk::UNLIMITED);
        hub.step_quorum(QuorumInput::Load(disk, samples));
    }
}

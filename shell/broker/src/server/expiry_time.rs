//! Keeps the time that expiry goes by from one process to the next, so that a start notices a clock that has leapt (rule S8).

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use chronik_disk::os_disk::OsDisk;
use chronik_model::Mono;
use chronik_node::{QuorumInput, Shard};
use chronik_runtime::log;
use chronik_settings::ServerConfig;
use chronik_storage::disk::replace_file;

use super::Failure;
use super::process::spawn;
use crate::hub::Hub;

/// It has the milliseconds since 1970, as text.
const FILE: &str = "expiry-time";
/// A time that is older by this much is no leap yet.
const INTERVAL: Duration = Duration::from_secs(30 * 60);

/// A directory without that file begins with the time of its cluster, or else with that of the clock.
pub(super) fn resume(data_dir: &Path, shards: &mut [Shard], now: Mono) {
    let text = std::fs::read_to_string(data_dir.join(FILE)).unwrap_or_default();
    if let Ok(stored_ms) = text.trim().parse() {
        for shard in shards {
            shard.resume_expiry(now, stored_ms);
        }
    }
}

/// Stores the time now, and then on a thread until the process ends.
pub(super) fn keep(hub: &Arc<Hub>, config: &ServerConfig) -> Result<(), Failure> {
    if config.is_ephemeral {
        return Ok(());
    }
    let data_dir = &config.data_dir;
    store(hub, data_dir);
    let (hub, data_dir) = (Arc::clone(hub), data_dir.clone());
    let run = move || {
        loop {
            std::thread::sleep(INTERVAL);
            store(&hub, &data_dir);
        }
    };
    spawn("expiry", run).map(drop)
}

fn store(hub: &Hub, data_dir: &Path) {
    let read = |index| Some(hub.shard(index)?.expiry_time(hub.clock.now()));
    let (times, lines): (Vec<Option<i64>>, Vec<Option<String>>) =
        (0..hub.shard_count()).filter_map(read).collect();
    if let Some(line) = lines.into_iter().flatten().next() {
        log!(WARN, "{line}");
    }
    let time_ms = times.into_iter().min().flatten();
    if hub.links().is_some() {
        hub.step_quorum(QuorumInput::ExpiryTime(time_ms));
    }
    if let Some(time_ms) = time_ms {
        let (mut disk, text) = (OsDisk::new(data_dir.to_owned()), format!("{time_ms}\n"));
        // With an older time in the file, a start deletes later, never earlier.
        drop(replace_file(&mut disk, FILE, text.as_bytes()));
    }
}

//! What makes a node sick.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde::Deserialize;

use crate::cluster::{Cluster, OWN_DISK_BYTES};
use crate::process::{Process, Undo, run, run_on, split};

const SLOW_WRITE: Duration = Duration::from_millis(100);
/// A stuttering node stands still for the first time, and runs for the second.
const STUTTER: [Duration; 2] = [Duration::from_millis(400), Duration::from_millis(100)];

/// What is wrong with one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Fault {
    SlowDisk,
    Stutter,
    FullDisk,
    /// From its peers, but not from its clients.
    CutOff,
    /// Its process stands still, and its peers get no packet from its host.
    Silent,
}

impl Fault {
    /// Long enough for figures behind the time that a cluster has to react, and for Kafka's session timeout of 9 s.
    pub(super) const fn length(self) -> Duration {
        Duration::from_secs(match self {
            Self::SlowDisk | Self::Stutter => 8,
            Self::FullDisk | Self::CutOff | Self::Silent => 12,
        })
    }

    /// Makes a node sick, and returns when that is over.
    pub(super) fn inflict(self, cluster: &Cluster<'_>, id: u32) -> Result<(), String> {
        let node = cluster.node(id);
        let pid = node.pid().ok_or("the node does not run")?;
        let began = Instant::now();
        let hold = || sleep(self.length().saturating_sub(began.elapsed()));
        match self {
            Self::SlowDisk => {
                let mut command = split(&format!("strace -p {pid}"));
                command.extend(node.held_flushes(SLOW_WRITE));
                let log = node.folder.join("strace.log");
                let mut strace = Process::spawn(&command, &node.folder, &log)?;
                hold();
                strace.check("strace")?;
            }
            Self::Stutter => {
                while began.elapsed() < self.length() {
                    let stopped = stop(pid)?;
                    sleep(STUTTER[0]);
                    drop(stopped);
                    sleep(STUTTER[1]);
                }
            }
            Self::FullDisk => {
                let disk = node.own_disk().ok_or("a disk of its own takes root")?;
                let ballast = disk.join("ballast");
                let _freed = Undo("rm -f".to_owned(), Some(ballast.clone()));
                // It fails, and keeps every block that it got.
                drop(run_on(
                    &format!("fallocate -l {OWN_DISK_BYTES}"),
                    &[&ballast],
                ));
                if fs::write(disk.join("probe"), vec![1; 1 << 20]).is_ok() {
                    return Err(format!("fallocate has not filled {}", disk.display()));
                }
                hold();
            }
            Self::CutOff | Self::Silent => {
                let _cut = cluster.network()?.cut_off(id)?;
                let _stopped = (self == Self::Silent).then(|| stop(pid)).transpose()?;
                hold();
            }
        }
        Ok(())
    }
}

fn stop(pid: u32) -> Result<Undo, String> {
    run(&format!("kill -STOP {pid}"))?;
    Ok(Undo(format!("kill -CONT {pid}"), None))
}

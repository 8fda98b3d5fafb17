//! What the race is run on.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use rustix::fs::{Advice, fadvise};
use serde_json::{Value, json};

use crate::programs::KAFKA_VERSION;
use crate::stats::quantile;

/// Facts for people and files.
pub(crate) fn facts(folder: &Path) -> Value {
    json!({
        "cpu": field("/proc/cpuinfo", "model name"),
        "cpus": std::thread::available_parallelism().map_or(0, usize::from),
        "memory_gb": (memory_bytes("MemTotal") as f64 / 1e9).round(),
        "kernel": read("/proc/sys/kernel/osrelease"),
        "congestion_control": read("/proc/sys/net/ipv4/tcp_congestion_control"),
        "disk": said(Command::new("df").args(["--output=source,fstype"]).arg(folder)),
        "java": java_version(),
        "kafka": KAFKA_VERSION,
        "date": said(Command::new("date").args(["-u", "+%Y-%m-%d"])),
        "commit": said(Command::new("git").args(["describe", "--always", "--dirty"])),
        "load_average": load_average(),
    })
}

/// A line of /proc/meminfo; 0 where there is none.
pub(crate) fn memory_bytes(name: &str) -> u64 {
    let text = field("/proc/meminfo", name).unwrap_or_default();
    let kib = text
        .split_whitespace()
        .next()
        .and_then(|it| it.parse::<u64>().ok());
    kib.unwrap_or_default() * 1_024
}

/// Of 1, 5 and 15 minutes.
pub(crate) fn load_average() -> String {
    let text = read("/proc/loadavg");
    let words: Vec<&str> = text.split_whitespace().take(3).collect();
    words.join(" ")
}

/// Writes out what waits for this disk, so that nobody pays for what the one before has left.
pub(crate) fn calm_down(folder: &Path) -> Result<(), String> {
    let opened = File::open(folder).map_err(crate::at(folder))?;
    rustix::fs::syncfs(opened).map_err(crate::at(folder))
}

/// Drops the clean pages of all files below a folder, which needs no rights. A file that goes meanwhile is left out.
pub(crate) fn forget_pages(folder: &Path) {
    for path in fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|it| it.path())
    {
        if path.is_dir() {
            forget_pages(&path);
        } else if let Ok(file) = File::open(&path) {
            let _only_advice = fadvise(file, 0, None, Advice::DontNeed);
        }
    }
}

/// The median time of a synchronous write of 4 KiB over what is there already, in microseconds.
pub(crate) fn device_sync_us(folder: &Path) -> Result<f64, String> {
    let path = folder.join("sync-probe");
    let measured = sync_times(&path).map_err(crate::at(&path));
    // The folder goes at the end in any case.
    drop(fs::remove_file(&path));
    quantile(measured?, 0.5).ok_or_else(|| "no write was made".to_owned())
}

/// Does `work` beside a synchronous write of 4 KiB each [`PROBE_PAUSE`]. Returns its result, and the longest of those writes.
pub(crate) fn beside_probe<T>(
    folder: &Path,
    work: impl FnOnce() -> T,
) -> Result<(T, Duration), String> {
    let path = folder.join("stall-probe");
    let file = probe_file(&path).map_err(crate::at(&path))?;
    let (working, ended) = channel::<()>();
    let probe = move || {
        let mut longest = Duration::ZERO;
        while ended.recv_timeout(PROBE_PAUSE) == Err(RecvTimeoutError::Timeout) {
            let before = Instant::now();
            file.write_all_at(&BLOCK, 0)?;
            longest = longest.max(before.elapsed());
        }
        Ok(longest)
    };
    let probe = std::thread::spawn(probe);
    let result = work();
    drop(working);
    let longest: std::io::Result<_> = probe.join().expect("a probe does not panic");
    Ok((result, longest.map_err(crate::at(&path))?))
}

/// A file whose blocks are on the disk, opened for synchronous writes.
fn probe_file(path: &Path) -> std::io::Result<File> {
    let mut options = File::options();
    let mut file = options
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    for _block in 0..PROBE_BLOCKS {
        file.write_all(&BLOCK)?;
    }
    file.sync_all()?;
    options.custom_flags(libc::O_DSYNC).open(path)
}

fn sync_times(path: &Path) -> std::io::Result<Vec<f64>> {
    let file = probe_file(path)?;
    let started = Instant::now();
    let mut times = Vec::new();
    for round in 0..PROBE_WRITES {
        let before = Instant::now();
        file.write_all_at(&BLOCK, round % PROBE_BLOCKS * 4096)?;
        times.push(before.elapsed().as_secs_f64() * 1e6);
        if started.elapsed() > PROBE_TIME {
            break;
        }
    }
    Ok(times)
}

fn java_version() -> String {
    let output = Command::new("java").arg("-version").output();
    let text = output.map_or_else(|_| Vec::new(), |output| output.stderr);
    let text = String::from_utf8_lossy(&text);
    text.lines().next().unwrap_or_default().to_owned()
}

/// The last line of what a command says.
fn said(command: &mut Command) -> String {
    let output = command.output().map_or_else(|_| Vec::new(), |it| it.stdout);
    let text = String::from_utf8_lossy(&output);
    let last = text.lines().last().unwrap_or_default();
    last.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn field(path: &str, name: &str) -> Option<String> {
    read(path).lines().find_map(|line| {
        let (key, value) = line.split_once(':')?;
        (key.trim() == name).then(|| value.trim().to_owned())
    })
}

fn read(path: &str) -> String {
    fs::read_to_string(path)
        .unwrap_or_default()
        .trim()
        .to_owned()
}

const BLOCK: [u8; 4096] = [7; 4096];
const PROBE_PAUSE: Duration = Duration::from_millis(50);
const PROBE_BLOCKS: u64 = 1_024;
const PROBE_WRITES: u64 = 1_000;
const PROBE_TIME: Duration = Duration::from_millis(500);

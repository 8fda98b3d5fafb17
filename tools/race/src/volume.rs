//! A file system with the limits of a cloud's volume: ext4, on a loop device, on a file in memory that FUSE serves.
//!
//! It has no write cache, so a completed write counts as durable. It models limits, not power cuts.
//!
//! Each volume has a keeper, which is this program started again. It unmounts when its input ends, so also after the
//! race was killed. A thread would not do: a process that is killed while it waits for its own device never ends.

mod budget;
mod fuse;
mod memory;

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread;

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use crate::process::{Undo, run, run_on};

const SECTOR_BYTES: f64 = 512.0;

/// How fast and how large a volume is. The default speed is the base limit of AWS's gp3.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::Args)]
pub(crate) struct Limits {
    /// With --volumes: the speed of each.
    #[arg(long, default_value_t = 125_000_000)]
    pub(crate) volume_bytes_per_s: u32,
    #[arg(long, hide = true, default_value_t = 5 << 10)]
    volume_mib: usize,
}

/// A mounted volume. Dropped, it is gone.
#[derive(Debug)]
pub(crate) struct Volume {
    keeper: Child,
    /// The kernel's counters of its device.
    stat: PathBuf,
}

/// What a device has done.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Traffic {
    pub(crate) written_bytes: f64,
    /// Reads and writes.
    pub(crate) operations: f64,
}

impl Volume {
    /// A new one, on a folder that is there.
    pub(crate) fn mount(at: &Path, limits: Limits) -> Result<Self, String> {
        let mut keeper = Command::new(std::env::current_exe().map_err(crate::at(at))?)
            .arg("--keep-volume")
            .arg(at)
            .arg(format!(
                "--volume-bytes-per-s={}",
                limits.volume_bytes_per_s
            ))
            .arg(format!("--volume-mib={}", limits.volume_mib))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Ctrl-C must not reach the commands that it runs.
            .process_group(0)
            .spawn()
            .map_err(crate::at(at))?;
        let output = BufReader::new(keeper.stdout.take().expect("it is piped"));
        let Some(Ok(stat)) = output.lines().next() else {
            drop(keeper.wait());
            return Err(format!("no volume can be made at {}", at.display()));
        };
        let stat = stat.into();
        Ok(Self { keeper, stat })
    }

    /// Up to now. Only differences have a meaning.
    pub(crate) fn traffic(&self) -> Result<Traffic, String> {
        let text = crate::read(&self.stat)?;
        let numbers: Vec<f64> = text.split_whitespace().flat_map(str::parse).collect();
        let [reads, _, _, _, writes, _, sectors, ..] = numbers[..] else {
            return Err(format!("these are no counters of a device: {text}"));
        };
        Ok(Traffic {
            written_bytes: sectors * SECTOR_BYTES,
            operations: reads + writes,
        })
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // This closes its input first.
        drop(self.keeper.wait());
    }
}

/// The life of a keeper. Prints the file with the device's counters once the volume is mounted.
pub(crate) fn keep(at: &Path, limits: Limits) -> Result<(), String> {
    for signal in [SIGHUP, SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::default()).map_err(crate::at(at))?;
    }
    let file = at.with_extension("device");
    crate::write(&file, "")?;
    let kernel = fuse::mount(&file).map_err(crate::at(&file))?;
    let server = thread::spawn(move || fuse::serve(&kernel, limits));
    let held = hold(&file, at);
    // It ends when the last user of the volume has.
    let served = server.join().map_err(|_panic| "the volume panicked")?;
    served.map_err(crate::at(&file)).and(held)
}

/// Builds the volume on the file, and takes both away when the input ends.
fn hold(file: &Path, at: &Path) -> Result<(), String> {
    let unmount = |path: &Path| Undo("umount --lazy".to_owned(), Some(path.to_owned()));
    let _file = unmount(file);
    let device = run_on("losetup --find --show --direct-io=on", &[file])?;
    let device = device.trim();
    let _device = Undo(format!("losetup --detach {device}"), None);
    let block = PathBuf::from(device.replace("/dev", "/sys/block"));
    let _cache = Setting::change(block.join("queue/write_cache"), "write through")?;
    // So the kernel counts operations as the budget does.
    let most_kib = (budget::OPERATION_BYTES >> 10).to_string();
    let _size = Setting::change(block.join("queue/max_sectors_kb"), &most_kib)?;
    run(&format!(
        "mkfs.ext4 -q -E nodiscard,assume_storage_prezeroed=1 {device}"
    ))?;
    run_on(&format!("mount {device}"), &[at])?;
    let _mount = unmount(at);
    writeln!(io::stdout(), "{}/stat", block.display()).map_err(crate::at(at))?;
    io::copy(&mut io::stdin(), &mut io::sink()).map_err(crate::at(at))?;
    Ok(())
}

/// A setting of a loop device, and its earlier value. Dropped, that is put back: the next user would inherit ours.
struct Setting(PathBuf, String);

impl Setting {
    fn change(path: PathBuf, value: &str) -> Result<Self, String> {
        let earlier = crate::read(&path)?;
        crate::write(&path, value).map(|()| Self(path, earlier))
    }
}

impl Drop for Setting {
    fn drop(&mut self) {
        if let Err(problem) = crate::write(&self.0, &self.1) {
            eprintln!("{problem}");
        }
    }
}

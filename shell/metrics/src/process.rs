//! What the operating system knows of this process, under the names that every Prometheus library uses.

use std::fs;
use std::str::FromStr;

use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, getrlimit};

use super::histogram::to_f64;

/// This process at the moment of a scrape; zeros where the system does not tell.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct ProcessSample {
    pub(super) cpu_seconds: f64,
    /// Since 1970.
    pub(super) start_seconds: f64,
    pub(super) virtual_bytes: u64,
    pub(super) resident_bytes: u64,
    /// The resident pages of the program and its libraries.
    pub(super) code_bytes: u64,
    pub(super) open_files: u64,
    pub(super) most_files: u64,
    /// From and to disks, caches left out.
    pub(super) disk_read_bytes: u64,
    pub(super) disk_written_bytes: u64,
}

impl ProcessSample {
    pub(super) fn take() -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let io = read("/proc/self/io");
        let boot = field(&read("/proc/stat"), "btime ");
        let shared_pages: u64 = read("/proc/self/statm").split(' ').nth(2).map_or(0, parsed);
        let files = fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
        Self {
            // The one that reads the directory is not there any more.
            open_files: (files as u64).saturating_sub(1),
            most_files: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
            code_bytes: shared_pages * page_size() as u64,
            disk_read_bytes: field(&io, "read_bytes: "),
            disk_written_bytes: field(&io, "write_bytes: "),
            ..Self::of_stat(&read("/proc/self/stat"), boot)
        }
    }

    /// Reads proc_pid_stat(5). The name of the process may hold anything, so that fields count from behind it.
    fn of_stat(stat: &str, boot_seconds: u64) -> Self {
        let behind_name = stat.rsplit_once(") ").map_or("", |(_, fields)| fields);
        let fields: Vec<&str> = behind_name.split(' ').collect();
        // The first of them is number 3 of the manual.
        let number = |place: usize| fields.get(place - 3).map_or(0, |text| parsed(text));
        let ticks = to_f64(clock_ticks_per_second());
        Self {
            cpu_seconds: to_f64(number(14) + number(15)) / ticks,
            start_seconds: to_f64(boot_seconds) + to_f64(number(22)) / ticks,
            virtual_bytes: number(23),
            resident_bytes: number(24) * page_size() as u64,
            ..Self::default()
        }
    }
}

/// The memory of this process that is not swapped out or given back; 0 where the system does not tell.
#[must_use]
pub fn resident_bytes() -> u64 {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    ProcessSample::of_stat(&stat, 0).resident_bytes
}

/// The number behind `name` at the beginning of a line.
fn field(text: &str, name: &str) -> u64 {
    let mut lines = text.lines();
    lines
        .find_map(|line| line.strip_prefix(name))
        .map_or(0, parsed)
}

fn parsed<N: FromStr + Default>(text: &str) -> N {
    text.trim().parse().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_spaces_does_not_shift_fields() {
        let stat =
            "7 (a) b c) S 1 7 7 0 -1 4194560 100 0 0 0 250 150 0 0 20 0 9 0 500 8192 3 184467 1";
        let sample = ProcessSample::of_stat(stat, 1000);
        let ticks = to_f64(clock_ticks_per_second());
        assert_eq!(sample.cpu_seconds, 400.0 / ticks);
        assert_eq!(sample.start_seconds, 1000.0 + 500.0 / ticks);
        assert_eq!(sample.virtual_bytes, 8192);
        assert_eq!(sample.resident_bytes, 3 * page_size() as u64);
    }

    #[test]
    fn this_process_is_alive() {
        let sample = ProcessSample::take();
        assert!(sample.resident_bytes > 0 && sample.virtual_bytes > sample.resident_bytes);
        assert!(sample.open_files >= 3 && sample.most_files > sample.open_files);
        assert!(sample.start_seconds > 1e9);
    }
}

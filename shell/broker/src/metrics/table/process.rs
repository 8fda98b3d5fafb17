//! What the process uses.

use crate::metrics::family::{Family, counters, gauge, gauges};

pub(super) const PROCESS: &[Family] = &[
    counters(
        "process_cpu_seconds_total",
        "Time on all processors",
        &[],
        |s, out| out.put(&[], s.process.cpu_seconds),
    ),
    gauge("process_resident_memory_bytes", "Memory in use", |s| {
        s.process.resident_bytes
    }),
    gauge(
        "process_virtual_memory_bytes",
        "Address space in use",
        |s| s.process.virtual_bytes,
    ),
    gauge("process_open_fds", "Open files and sockets", |s| {
        s.process.open_files
    }),
    gauge("process_max_fds", "How many there may be", |s| {
        s.process.most_files
    }),
    gauges(
        "process_start_time_seconds",
        "When it was started, in seconds since 1970",
        &[],
        |s, out| out.put(&[], s.process.start_seconds),
    ),
    gauge(
        "kafka_server_kafkaserver_linux_disk_read_bytes",
        "Read from disks, caches left out",
        |s| s.process.disk_read_bytes,
    ),
    gauge(
        "kafka_server_kafkaserver_linux_disk_write_bytes",
        "Written to disks",
        |s| s.process.disk_written_bytes,
    ),
];

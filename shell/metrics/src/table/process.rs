//! What the process uses.

use crate::family::{Family, counters, gauge, gauges};

pub(super) const PROCESS: &[Family] = &[
    counters("process_cpu_seconds_total", "CPU time", &[], |s, out| {
        out.put(&[], s.process.cpu_seconds)
    }),
    gauge("process_resident_memory_bytes", "Resident memory", |s| {
        s.process.resident_bytes
    }),
    gauge("process_virtual_memory_bytes", "Virtual memory", |s| {
        s.process.virtual_bytes
    }),
    gauge("process_open_fds", "Open files and sockets", |s| {
        s.process.open_files
    }),
    gauge("process_max_fds", "Limit of open files and sockets", |s| {
        s.process.most_files
    }),
    gauges(
        "process_start_time_seconds",
        "Start time of the process, in seconds since 1970",
        &[],
        |s, out| out.put(&[], s.process.start_seconds),
    ),
    gauge(
        "kafka_server_kafkaserver_linux_disk_read_bytes",
        "Bytes read from disks, without reads from the page cache",
        |s| s.process.disk_read_bytes,
    ),
    gauge(
        "kafka_server_kafkaserver_linux_disk_write_bytes",
        "Bytes written to disks",
        |s| s.process.disk_written_bytes,
    ),
];

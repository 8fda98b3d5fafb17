//! The rows about the Iceberg tables that this node writes.

use chronik_status::TableStatus;

use crate::family::{Family, counters, gauges};
use crate::scrape::Scrape;
use crate::text::Series;

const TOPIC: &[&str] = &["topic"];

pub(super) const TABLES: &[Family] = &[
    gauges(
        "chronik_table_state",
        "1 for the state of each table that this node writes: starting, writing, waiting or stopped",
        &["topic", "state"],
        |s, out| {
            for (it, _) in &s.store.tables {
                out.put(&[it.topic.as_str(), it.state()].map(Into::into), 1_u64);
            }
        },
    ),
    gauges(
        "chronik_table_lag_seconds",
        "Time since the topic had nothing that its table lacks now; up to chronik.table.lag.ms while it keeps up",
        TOPIC,
        |s, out| {
            for (it, lag) in &s.store.tables {
                out.put(&[it.topic.as_str().into()], lag.as_secs_f64());
            }
        },
    ),
    gauges(
        "chronik_table_lag_offsets",
        "Stable offsets that the table lacks, as last seen",
        TOPIC,
        |s, out| put(s, out, |it| it.lag_offsets),
    ),
    gauges(
        "chronik_table_files",
        "Files of the table's current snapshot",
        TOPIC,
        |s, out| put(s, out, |it| it.files),
    ),
    gauges(
        "chronik_table_bytes",
        "Size of these files",
        TOPIC,
        |s, out| put(s, out, |it| it.bytes),
    ),
    gauges(
        "chronik_table_unaccepted_changes",
        "Renamed columns, and other changes that can make a query wrong, until `table accept`",
        TOPIC,
        |s, out| put(s, out, |it| it.change_count),
    ),
    counters(
        "chronik_table_rejected_records_total",
        "Records that became rows with an error, since the table was created",
        TOPIC,
        |s, out| put(s, out, |it| it.rejected_records),
    ),
    counters(
        "chronik_table_missed_offsets_total",
        "Offsets that the topic deleted before the table had them, since it was created",
        TOPIC,
        |s, out| put(s, out, |it| it.missed_offsets),
    ),
];

fn put(scrape: &Scrape, out: &mut Series<'_>, figure: fn(&TableStatus) -> u64) {
    for (it, _) in &scrape.store.tables {
        out.put(&[it.topic.as_str().into()], figure(it));
    }
}

//! What clients push (KIP-714).

use std::collections::BTreeMap;

use chronik_telemetry::Instance;

use crate::family::{Family, counter, gauge};
use crate::text::{Kind, Page};

pub(super) const TELEMETRY: &[Family] = &[
    gauge(
        "chronik_telemetry_clients",
        "Clients that have asked this node which metrics to push, or have pushed some, within three of their intervals",
        |s| s.store.clients.0.len() as u64,
    ),
    gauge(
        "chronik_telemetry_series",
        "Series of clients on this page, whose names begin with `chronik_client_`; at most 50,000",
        |s| s.store.clients.1.series as u64,
    ),
    counter(
        "chronik_telemetry_pushes_total",
        "Pushes of client metrics that were taken",
        |s| s.store.clients.1.pushes,
    ),
    counter(
        "chronik_telemetry_refused_pushes_total",
        "Pushes that were too early, too large, damaged, or for a subscription that has changed",
        |s| s.store.clients.1.refused_pushes,
    ),
    counter(
        "chronik_telemetry_dropped_series_total",
        "Values in pushes that were left out because of a limit, or because they were differences",
        |s| s.store.clients.1.dropped_series,
    ),
];

/// Writes the series of all clients, family by family.
pub(crate) fn write_pushed(page: &mut Page, clients: &[Instance]) {
    let ids = Vec::from_iter(clients.iter().map(|it| it.who.instance.to_string()));
    let mut families: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for (client, id) in clients.iter().zip(&ids) {
        for series in client.series.iter() {
            let of_family = families.entry(&series.name).or_default();
            of_family.push((client.who.client_id.as_str(), id.as_str(), series));
        }
    }
    for (name, all) in &families {
        // OpenMetrics calls a counter by its name without the suffix, and allows no other family of that name.
        if families.contains_key(format!("{name}_total").as_str()) {
            continue;
        }
        let is_counter = name.ends_with("_total");
        let kind = if is_counter {
            Kind::Counter
        } else {
            Kind::Gauge
        };
        let mut family = page.family(name, kind, "Pushed by clients", &[]);
        for (client_id, id, series) in all.iter().filter(|it| !is_counter || it.2.value >= 0.0) {
            let labels = series
                .labels
                .iter()
                .map(|(name, value)| (name.as_str(), value.as_str()));
            let own = [("client_id", *client_id), ("client_instance_id", *id)];
            family.put_named(own.into_iter().chain(labels), series.value);
        }
    }
}

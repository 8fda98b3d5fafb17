//! `docs/reference/metrics.md`, made of the table.

use std::fmt::Write;

use super::family::{Family, MOST_APART};
use super::table::TABLE;

pub(super) fn of_table() -> String {
    let mut page = HEAD.replace("MOST_APART", &MOST_APART.to_string());
    for section in TABLE {
        write!(
            page,
            "\n## {}\n\n| Metric | Meaning |\n| --- | --- |\n",
            section.question
        )
        .unwrap();
        for family in section.families {
            page.push_str(&row(family));
        }
    }
    page
}

fn row(family: &Family) -> String {
    let labels = match family.labels {
        [] => String::new(),
        labels => format!(" by {}", labels.join(", ")),
    };
    let also = family.also.iter().copied();
    let names = std::iter::once(family.name).chain(also);
    let names: Vec<String> = names.map(|name| format!("`{name}`")).collect();
    format!("| {}{labels} | {} |\n", names.join("<br>"), family.help)
}

const HEAD: &str = "\
# Metrics

`http://localhost:9990/metrics` has every number of this page, for Prometheus and for browsers. Names that begin with
`kafka_` are those of the JMX exporter and of `kafka_exporter`, so that dashboards and alerts made for Kafka find their
series; where two names share a row, so do their numbers.

In a cluster, scrape every node. The leader of a partition reports its replicas and its ISR, so those series add up over
all nodes. Every node reports the counts of brokers, topics, partitions and offline partitions for the whole cluster.

The coordinator of a group reports all of its offsets, but its lag only in partitions that have a replica on that node.
With more nodes than replicas, subtract `kafka_consumergroup_current_offset` from `kafka_topic_partition_current_offset`,
as the dashboard does.

The dashboard and the alert rules are in [operating](../operate/operating.md#watch).

`metrics.kafka.names.enable=false` leaves Kafka's names out, `metrics.partition.level=false` the series of single
partitions. With more than MOST_APART partitions, what says the same of nearly all of them is added up by topic.

This page is made of `shell/broker/src/metrics/table.rs`.
";

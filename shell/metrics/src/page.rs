//! `docs/reference/metrics.md`, made of the table.

use super::family::{Family, MOST_APART};
use super::table::TABLE;

/// The page, in Markdown.
pub fn manual_page() -> String {
    let mut page = HEAD.replace("MOST_APART", &MOST_APART.to_string());
    for section in TABLE {
        let question = section.question;
        page += &format!("\n## {question}\n\n| Metric | Meaning |\n| --- | --- |\n");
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

This page lists every metric, by the question that it answers. Each node serves them in the format of Prometheus:

```sh
curl localhost:9990/metrics
```

A scraper that asks for gzip, as Prometheus and `curl --compressed` do, gets less than a fifth of the bytes.

Names that begin with `kafka_` are those of the JMX exporter and of `kafka_exporter`, so dashboards and alerts made for Kafka
find their series. Two names in one row have the same value. Chronik has [a dashboard and alert rules](../operate/monitor.md) of its own.

In a cluster, scrape every node:

- The leader of a partition reports its replicas and its in-sync replicas. Sum these series over all nodes.
- Every node reports the number of brokers, topics, partitions and offline partitions for the whole cluster. Do not sum these.
- The coordinator of a group reports its committed offsets and its lag. It asks the leaders of partitions that it does not have, and leaves out those that do not answer within a second.

To get fewer series, set `metrics.kafka.names.enable=false`, which drops Kafka's names, or `metrics.partition.level=false`, which drops
the series of single partitions. With more than MOST_APART partitions, the series that have the same value for nearly all of them are summed by topic.
";

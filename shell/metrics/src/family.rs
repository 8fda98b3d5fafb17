//! A row of the table of metrics.

use chronik_status::ClusterStatus;

use super::histogram::HistogramSnapshot;
use super::scrape::Scrape;
use super::text::{Kind, Label, Page, Series};
use super::{MetricsView, PartitionSample, Replicas};

/// Metrics that answer one question of an operator.
#[derive(Debug)]
pub(super) struct Section {
    pub(super) question: &'static str,
    pub(super) families: &'static [Family],
}

/// Series of one name and meaning, and how to read them.
#[derive(Debug)]
pub(super) struct Family {
    /// As its series are called, but those of a histogram.
    pub(super) name: &'static str,
    /// The same numbers under the names of Kafka's exporters.
    pub(super) also: &'static [&'static str],
    /// Without a full stop.
    pub(super) help: &'static str,
    pub(super) labels: &'static [&'static str],
    pub(super) kind: Kind,
    read: Read,
}

#[derive(Debug)]
enum Read {
    One(fn(&Scrape) -> u64),
    Many(fn(&Scrape, &mut Series<'_>)),
    Status(fn(&ClusterStatus, &mut Series<'_>)),
    Partitions(fn(&PartitionSample) -> i64),
    Replicas(fn(&PartitionSample, Replicas) -> u64),
}

const TOPIC_PARTITION: &[&str] = &["topic", "partition"];

impl Family {
    const fn new(
        (name, help): (&'static str, &'static str),
        labels: &'static [&'static str],
        kind: Kind,
        read: Read,
    ) -> Self {
        Self {
            name,
            also: &[],
            help,
            labels,
            kind,
            read,
        }
    }

    /// Other names for the same series.
    pub(super) const fn also(mut self, names: &'static [&'static str]) -> Self {
        self.also = names;
        self
    }

    /// Writes the family if it is read from the status.
    pub(super) fn write_status(&self, page: &mut Page, status: &ClusterStatus) {
        if let Read::Status(read) = self.read {
            read(
                status,
                &mut page.family(self.name, self.kind, self.help, self.labels),
            );
        }
    }

    /// Writes any other family, under all names that are wanted.
    pub(super) fn write(&self, page: &mut Page, scrape: &Scrape, view: MetricsView) {
        let is_apart =
            self.labels.contains(&"partition") && !matches!(self.read, Read::Replicas(_));
        if (is_apart && !view.partitions) || matches!(self.read, Read::Status(_)) {
            return;
        }
        for name in [self.name].iter().chain(self.also) {
            if view.kafka_names || !name.starts_with("kafka_") {
                let mut series = page.family(name, self.kind, self.help, self.labels);
                self.read.put(&mut series, scrape, view);
            }
        }
    }
}

impl Read {
    fn put(&self, series: &mut Series<'_>, scrape: &Scrape, view: MetricsView) {
        match self {
            Self::One(read) => series.put(&[], read(scrape)),
            Self::Many(read) => read(scrape, series),
            Self::Status(_) => unreachable!("a scrape has no status"),
            Self::Partitions(read) => {
                for one in &scrape.partitions {
                    series.put(&labels(one), read(one));
                }
            }
            Self::Replicas(read) if view.partitions && scrape.partitions.len() <= MOST_APART => {
                for one in &scrape.partitions {
                    if let Some(led) = one.led {
                        series.put(&labels(one), read(one, led));
                    }
                }
            }
            Self::Replicas(read) => {
                for (topic, partitions) in scrape.topics() {
                    let sum: u64 = partitions
                        .iter()
                        .filter_map(|one| Some(read(one, one.led?)))
                        .sum();
                    series.put(&[topic.into()], sum);
                }
            }
        }
    }
}

pub(super) fn labels(one: &PartitionSample) -> [Label<'_>; 2] {
    [one.topic.as_str().into(), one.partition.0.into()]
}

/// A gauge that is read from the status.
pub(super) const fn of_status(
    name: &'static str,
    help: &'static str,
    labels: &'static [&'static str],
    read: fn(&ClusterStatus, &mut Series<'_>),
) -> Family {
    Family::new((name, help), labels, Kind::Gauge, Read::Status(read))
}

/// A counter without labels.
pub(super) const fn counter(
    name: &'static str,
    help: &'static str,
    read: fn(&Scrape) -> u64,
) -> Family {
    Family::new((name, help), &[], Kind::Counter, Read::One(read))
}

/// A gauge without labels.
pub(super) const fn gauge(
    name: &'static str,
    help: &'static str,
    read: fn(&Scrape) -> u64,
) -> Family {
    Family::new((name, help), &[], Kind::Gauge, Read::One(read))
}

/// A counter with labels, or in fractions.
pub(super) const fn counters(
    name: &'static str,
    help: &'static str,
    labels: &'static [&'static str],
    read: fn(&Scrape, &mut Series<'_>),
) -> Family {
    Family::new((name, help), labels, Kind::Counter, Read::Many(read))
}

/// A gauge with labels, or in fractions.
pub(super) const fn gauges(
    name: &'static str,
    help: &'static str,
    labels: &'static [&'static str],
    read: fn(&Scrape, &mut Series<'_>),
) -> Family {
    Family::new((name, help), labels, Kind::Gauge, Read::Many(read))
}

/// A histogram.
pub(super) const fn histogram(
    name: &'static str,
    help: &'static str,
    labels: &'static [&'static str],
    read: fn(&Scrape, &mut Series<'_>),
) -> Family {
    Family::new((name, help), labels, Kind::Histogram, Read::Many(read))
}

/// A gauge for each partition.
pub(super) const fn partitions(
    name: &'static str,
    help: &'static str,
    read: fn(&PartitionSample) -> i64,
) -> Family {
    let read = Read::Partitions(read);
    Family::new((name, help), TOPIC_PARTITION, Kind::Gauge, read)
}

/// A gauge for each partition that this node leads. Where there are more than [`MOST_APART`], those of
/// a topic are added up: dashboards do so too, and scrapes stay small.
pub(super) const fn replicas(
    name: &'static str,
    help: &'static str,
    read: fn(&PartitionSample, Replicas) -> u64,
) -> Family {
    let read = Read::Replicas(read);
    Family::new((name, help), TOPIC_PARTITION, Kind::Gauge, read)
}

/// Partitions whose replicas have series of their own.
pub(super) const MOST_APART: usize = 1000;

/// Nanoseconds as a histogram of seconds has them.
pub(super) fn put_seconds(
    series: &mut Series<'_>,
    labels: &[Label<'_>],
    nanos: &HistogramSnapshot,
) {
    const NANOS_PER_SECOND: f64 = 1e9;
    series.put_histogram(labels, NANOS_PER_SECOND, nanos);
}

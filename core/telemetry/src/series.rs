//! The points of a push under names that Prometheus takes.

use std::collections::BTreeMap;
use std::fmt;

use chronik_model::IntoBTree;

use crate::otlp::Attribute;

/// Labels of one series, without the two that name its client.
pub(crate) const MAX_LABELS: usize = 8;
/// The name and the labels of one series, as the client has sent them.
pub(crate) const MAX_SERIES_BYTES: usize = 512;
/// Series of one push.
pub(crate) const MAX_SERIES_OF_PUSH: usize = 2_000;

/// Labels that the node sets, or that mean something to Prometheus.
const TAKEN_LABELS: [&str; 6] = [
    "client_id",
    "client_instance_id",
    "instance",
    "job",
    "le",
    "quantile",
];

/// One number of one client.
#[derive(Debug, Clone, PartialEq)]
pub struct Series {
    /// Such as `chronik_client_producer_record_send_total`. That of a counter ends with `_total`.
    pub name: String,
    /// Names and values, by name.
    pub labels: Vec<(String, String)>,
    /// It is finite.
    pub value: f64,
}

/// What one push says.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Reading {
    /// By name and labels, each once.
    pub series: Vec<Series>,
    /// Points that were over a limit, or were differences.
    pub dropped: u64,
}

/// Makes a [`Reading`] point by point.
#[derive(Debug, Default)]
pub(crate) struct Collector {
    values: BTreeMap<(String, BTreeMap<String, String>), f64>,
    dropped: u64,
}

impl Collector {
    /// Takes a point. Of several whose names become the same, the last counts.
    pub(crate) fn add(
        &mut self,
        (metric, is_counter): (&str, bool),
        attributes: &[Attribute<'_>],
        value: f64,
    ) {
        let label_bytes = attributes.iter().map(|(key, text)| key.len() + text.len());
        if metric.len() + label_bytes.sum::<usize>() > MAX_SERIES_BYTES
            || attributes.len() > MAX_LABELS
            || self.values.len() >= MAX_SERIES_OF_PUSH
        {
            return self.drop_one();
        }
        let short = metric.strip_prefix("org.apache.kafka.").unwrap_or(metric);
        let mut name = format!("chronik_client_{}", cleaned(short));
        if is_counter && !name.ends_with("_total") {
            name.push_str("_total");
        }
        let labels = attributes.iter().filter_map(|(key, text)| {
            let key = cleaned(key);
            let is_name = key.starts_with(|c: char| c.is_ascii_alphabetic());
            // To Prometheus an empty label is the same as none.
            let counts = is_name && !text.is_empty() && !TAKEN_LABELS.contains(&key.as_str());
            counts.then(|| (key, text.to_string()))
        });
        self.values.insert((name, labels.into_btree()), value);
    }

    pub(crate) const fn drop_one(&mut self) {
        self.dropped += 1;
    }

    pub(crate) fn finish(self) -> Reading {
        let series = self
            .values
            .into_iter()
            .map(|((name, labels), value)| Series {
                name,
                labels: labels.into_iter().collect(),
                value,
            });
        Reading {
            series: series.collect(),
            dropped: self.dropped,
        }
    }
}

impl fmt::Display for Series {
    /// The name with its labels, for people.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        let mut before = '{';
        for (name, value) in &self.labels {
            write!(f, "{before}{name}={value:?}")?;
            before = ',';
        }
        f.write_str(if self.labels.is_empty() { "" } else { "}" })
    }
}

/// Lower-case letters and digits stay, and all else becomes `_`.
fn cleaned(name: &str) -> String {
    let clean = |c: char| match c.is_ascii_alphanumeric() {
        true => c.to_ascii_lowercase(),
        false => '_',
    };
    name.chars().map(clean).collect()
}

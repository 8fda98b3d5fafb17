//! Runs of chronik-bench.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;

use crate::names::{Found, Metric, value};
use crate::process::{Process, command};

/// The load generator, and the servers that it is pointed at.
#[derive(Debug)]
pub(crate) struct Bench {
    pub(crate) program: PathBuf,
    /// Addresses with commas between them.
    pub(crate) servers: String,
    /// Where it runs.
    pub(crate) folder: PathBuf,
}

/// What a run found.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct BenchResult {
    /// Those of the warm-up too: the server had work with them.
    pub(crate) records: f64,
    pub(crate) bytes_per_s: f64,
    /// When the measurement began, in seconds since 1970.
    pub(crate) started_s: f64,
    pub(crate) metrics: Found,
}

impl BenchResult {
    /// Of the values of all its records.
    pub(crate) fn bytes(&self) -> f64 {
        let rate = value(&self.metrics, Metric::RecordsPerS);
        rate.map_or(0.0, |rate| self.records * self.bytes_per_s / rate)
    }
}

impl Bench {
    /// A run to its end.
    pub(crate) fn run(&self, topic: &str, args: &str) -> Result<BenchResult, String> {
        self.start(topic, args)?.finish()
    }

    /// A run of this length.
    pub(crate) fn run_for(
        &self,
        topic: &str,
        args: &str,
        length: Duration,
    ) -> Result<BenchResult, String> {
        self.run(topic, &format!("{args} -d {}ms", length.as_millis()))
    }

    /// A run beside which something else happens.
    pub(crate) fn start(&self, topic: &str, args: &str) -> Result<Running, String> {
        // Connections are made when the first record is sent. Where few are, that would be the latency of the slowest.
        let warm_up = if args.contains("--warmup") {
            ""
        } else if args.contains("--rate") {
            "--warmup 200ms"
        } else {
            "--warmup 0"
        };
        let (servers, json) = (&self.servers, format!("bench-{topic}.json"));
        let line = format!(
            "-b {servers} --topic {topic} --timeout {TIMEOUT} {warm_up} --json {json} {args}"
        );
        let (command, log) = (command(&self.program, &line), self.folder.join("bench.log"));
        Ok(Running {
            process: Process::spawn(&command, &self.folder, &log)?,
            json: self.folder.join(json),
            line,
        })
    }
}

/// A run on its way; dropped, it is killed.
#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) process: Process,
    pub(crate) json: PathBuf,
    pub(crate) line: String,
}

impl Running {
    pub(crate) fn finish(&mut self) -> Result<BenchResult, String> {
        if let Err(words) = self.process.wait(RUN_DEADLINE) {
            eprintln!("  chronik-bench {}: {words}", self.line);
            // It says why it failed at the end.
            let status = words.split(';').next().unwrap_or_default();
            return Err(format!(
                "{} ({status})",
                words.lines().last().unwrap_or_default()
            ));
        }
        let text = crate::read(&self.json)?;
        figures(&text).ok_or_else(|| format!("this is not what chronik-bench writes: {text}"))
    }
}

fn figures(text: &str) -> Option<BenchResult> {
    let document: Value = serde_json::from_str(text).ok()?;
    let results = document.get("results")?;
    let number = |value: Option<&Value>| value.and_then(Value::as_f64);
    let rate = number(results.get("records_per_s"))?;
    let mut metrics = vec![(Metric::RecordsPerS, rate)];
    // Who does not keep up with what is offered shows how long the queue in front of it is allowed to be.
    let offered = number(document.pointer("/settings/rate"));
    let unsent = number(results.get("unsent")).unwrap_or(0.0);
    let keeps_up = unsent <= 0.0 && offered.is_none_or(|offered| rate >= offered * KEPT_RATE);
    let latency = results.get("latency").filter(|it| !it.is_null());
    if let Some(latency) = latency.filter(|_| keeps_up) {
        metrics.push((Metric::P50Ms, number(latency.get("p50_ms"))?));
        metrics.push((Metric::P99Ms, number(latency.get("p99_ms"))?));
    }
    Some(BenchResult {
        records: number(results.get("records"))?
            + number(results.get("warm_up_records")).unwrap_or(0.0),
        bytes_per_s: number(results.get("bytes_per_s")).unwrap_or(0.0),
        started_s: number(document.get("started_ms")).unwrap_or(0.0) / 1e3,
        metrics,
    })
}

/// Share of an offered rate at which latencies are those of that rate; a last answer that is late takes some of it.
pub(crate) const KEPT_RATE: f64 = 0.9;
pub(crate) const RUN_DEADLINE: Duration = Duration::from_secs(180);
/// Less than the deadline of a run, so that the load generator can say what it waits for.
const TIMEOUT: &str = "150s";

#[cfg(test)]
mod tests {
    use super::{Metric, figures};

    #[test]
    fn bytes_include_the_warm_up() {
        let text = r#"{"results": {"records": 10, "warm_up_records": 2, "records_per_s": 5, "bytes_per_s": 500}}"#;
        assert_eq!(figures(text).unwrap().bytes(), 1_200.0);
    }

    #[test]
    fn figures_come_from_the_results() {
        let check = |text: &str, expected: Option<(f64, usize)>| {
            let found = figures(text).map(|it| (it.records, it.metrics.len()));
            assert_eq!(found, expected, "{text}");
        };
        let produce = r#"{"results": {"records": 10, "records_per_s": 5.5,
            "latency": {"p50_ms": 0.1, "p99_ms": 0.2}}}"#;
        check(produce, Some((10.0, 3)));
        assert_eq!(figures(produce).unwrap().metrics[2], (Metric::P99Ms, 0.2));
        check(
            r#"{"results": {"records": 10, "records_per_s": 5, "latency": null}}"#,
            Some((10.0, 1)),
        );
        let offered = |rate| format!(r#"{{"settings": {{"rate": {rate}}}, {}"#, &produce[1..]);
        check(&offered(6.0), Some((10.0, 3)));
        check(&offered(6.2), Some((10.0, 1)));
        check(r#"{"results": {"records": 10}}"#, None);
        check("", None);
    }
}

//! Runs of chronik-bench.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use super::process::{Process, words};
use super::programs::Programs;
use super::samples::Metric;

/// The load generator, and the server it is pointed at.
#[derive(Debug, Clone)]
pub(super) struct Bench<'a> {
    pub(super) programs: &'a Programs,
    /// Addresses with commas between them.
    pub(super) servers: String,
    /// For its files.
    pub(super) folder: &'a Path,
}

/// What a run found.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Figures {
    /// Those of the warm-up too: the server had work with them.
    pub(super) records: f64,
    pub(super) bytes_per_s: f64,
    /// When the measurement began, in seconds since 1970.
    pub(super) started_s: f64,
    pub(super) metrics: Vec<(Metric, f64)>,
}

impl Bench<'_> {
    /// A run to its end.
    pub(super) fn run(
        &self,
        topic: &str,
        args: &str,
        deadline: Duration,
    ) -> Result<Figures, String> {
        self.start(topic, args)?.finish(deadline)
    }

    /// A run beside which something else happens.
    pub(super) fn start(&self, topic: &str, args: &str) -> Result<Running, String> {
        let json = self.folder.join(format!("bench-{topic}.json"));
        // Connections are made when the first record is sent. Where few are, that would be the latency of the slowest.
        let warm_up: &[&str] = if args.contains("--warmup") {
            &[]
        } else if args.contains("--rate") {
            &["--warmup", "200ms"]
        } else {
            &["--warmup", "0"]
        };
        let mut command = words([&self.programs.bench]);
        command.extend(["-b".to_owned(), self.servers.clone()]);
        command.extend(words(["--topic", topic, "--timeout", TIMEOUT]));
        command.extend(words(warm_up.iter().copied()));
        command.extend(["--json".to_owned(), json.display().to_string()]);
        command.extend(words(args.split_whitespace()));
        let log = self.folder.join("bench.log");
        let process = Process::spawn(&command, self.folder, &log)?;
        Ok(Running {
            process,
            json,
            command,
        })
    }
}

/// A run on its way; dropped, it is killed.
#[derive(Debug)]
pub(super) struct Running {
    process: Process,
    json: std::path::PathBuf,
    command: Vec<String>,
}

impl Running {
    pub(super) fn pid(&self) -> u32 {
        self.process.pid()
    }

    pub(super) fn finish(&mut self, deadline: Duration) -> Result<Figures, String> {
        let status = self.process.wait(deadline)?;
        if !status.success() {
            let words = self.process.last_words();
            eprintln!("  {}: {words}", self.command.join(" "));
            // It says why it failed at the end.
            let reason = words.lines().last().unwrap_or_default();
            return Err(format!("{reason} ({status})"));
        }
        let path = self.json.display();
        let text = fs::read_to_string(&self.json).map_err(|error| format!("{path}: {error}"))?;
        figures(&text).ok_or_else(|| format!("{path} is not what chronik-bench writes: {text}"))
    }

    /// How it ended, if it has, with its last words.
    pub(super) fn ended(&mut self) -> Option<String> {
        let status = self.process.ended()?;
        Some(format!("{status}; {}", self.process.last_words()))
    }
}

fn figures(text: &str) -> Option<Figures> {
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
    Some(Figures {
        records: number(results.get("records"))?
            + number(results.get("warm_up_records")).unwrap_or(0.0),
        bytes_per_s: number(results.get("bytes_per_s")).unwrap_or(0.0),
        started_s: number(document.get("started_ms")).unwrap_or(0.0) / 1e3,
        metrics,
    })
}

/// Share of an offered rate at which latencies are those of that rate; a last answer that is late takes some of it.
const KEPT_RATE: f64 = 0.9;
/// Less than any deadline of a run, so that the load generator can say what it waits for.
const TIMEOUT: &str = "150s";

#[cfg(test)]
mod tests {
    use super::super::samples::Metric;
    use super::figures;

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

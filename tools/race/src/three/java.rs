//! Kafka's own load tool, `kafka-producer-perf-test`, with the defaults of the Java client.

use super::meter::Meter;
use crate::bench::RUN_DEADLINE;
use crate::cluster::Cluster;
use crate::names::{Found, Metric};
use crate::process::{Process, split};
use crate::requests::{Topic, at_least, wait_for};

/// In the folder of the run.
const LOG: &str = "java.log";
const RECORD_BYTES: u32 = 256;
/// Until the producer's JVM has compiled its paths. These records count only for CPU and memory.
const WARM_UP_SHARE: u32 = 3;
const KILL_LOAD: JavaLoad = JavaLoad {
    records: 9_000,
    rate: Some(1_000),
};

/// The arguments of a run.
#[derive(Debug, Clone, Copy, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct JavaLoad {
    records: u32,
    /// Records per second; without it, as many as the cluster takes.
    rate: Option<u32>,
}

/// What the tool says of the records after its warm-up.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Summary {
    records_per_s: f64,
    p50_ms: f64,
    p99_ms: f64,
    max_ms: f64,
}

/// Rate and latency, and what they cost the servers.
pub(super) fn load(cluster: &Cluster<'_>, topic: &str, load: JavaLoad) -> Result<Found, String> {
    let meter = Meter::at_rest(cluster.pids())?;
    let summary = finish(cluster, start(cluster, topic, load)?)?;
    let cost = meter.read_at_rest()?;
    let mut found = cost.figures(Metric::CpuPerMillion, load.records.into());
    found.extend([
        (Metric::RecordsPerS, summary.records_per_s),
        (Metric::P50Ms, summary.p50_ms),
        (Metric::P99Ms, summary.p99_ms),
    ]);
    Ok(found)
}

/// The longest time that a record waits when its leader is killed.
pub(super) fn kill(cluster: &mut Cluster<'_>, topic: &str) -> Result<Found, String> {
    let leader = cluster.wait_in_sync(topic)?;
    let mut producer = start(cluster, topic, KILL_LOAD)?;
    // A record of the warm-up that waits would not count, however long the JVM has taken to start.
    let sent = Topic(topic.to_owned().leak(), 1);
    wait_for(
        cluster.node(leader).address.clients,
        "half of the records",
        |it| at_least(sent.records(it)?, f64::from(KILL_LOAD.records / 2)),
    )?;
    producer.check("the producer")?;
    cluster.kill(leader);
    Ok(vec![(
        Metric::GapS,
        finish(cluster, producer)?.max_ms / 1e3,
    )])
}

fn start(cluster: &Cluster<'_>, topic: &str, load: JavaLoad) -> Result<Process, String> {
    let (bench, programs) = (cluster.bench(), cluster.programs());
    let (records, rate) = (load.records, load.rate.map_or(-1, i64::from));
    let arguments = format!(
        "org.apache.kafka.tools.ProducerPerformance --bootstrap-server {} --topic {topic} \
         --record-size {RECORD_BYTES} --num-records {records} --warmup-records {} --throughput {rate}",
        bench.servers,
        records / WARM_UP_SHARE
    );
    let files = vec![
        format!("-Dlog4j2.configurationFile={}", programs.log4j.display()),
        "-cp".to_owned(),
        programs.kafka_jars.join("*").display().to_string(),
    ];
    let line = [split("java -Xmx512m"), files, split(&arguments)].concat();
    let log = bench.folder.join(LOG);
    crate::write(&log, "")?;
    Process::spawn(&line, &bench.folder, &log)
}

fn finish(cluster: &Cluster<'_>, mut producer: Process) -> Result<Summary, String> {
    producer.wait(RUN_DEADLINE)?;
    let said = crate::read(&cluster.bench().folder.join(LOG))?;
    summary(&said).ok_or_else(|| format!("the producer has failed: {}", producer.last_words()))
}

/// `None` unless all records were acknowledged. The tool prints a trace for each that was not, and still succeeds.
fn summary(said: &str) -> Option<Summary> {
    let is_failure = |line: &str| line.starts_with("org.apache.kafka.common.errors.");
    let line = said
        .lines()
        .rfind(|it| it.contains(" steady state records sent"));
    let line = line.filter(|_| !said.lines().any(is_failure))?;
    let figure = |unit: &str| {
        let part = line.split(", ").find(|it| it.contains(unit))?;
        part.split(' ').next()?.parse().ok()
    };
    Some(Summary {
        records_per_s: figure(" records/sec")?,
        p50_ms: figure(" ms 50th")?,
        p99_ms: figure(" ms 99th")?,
        max_ms: figure(" ms max latency")?,
    })
}

#[cfg(test)]
mod tests {
    use super::{Summary, summary};

    #[test]
    fn figures_are_those_after_the_warm_up_of_a_run_without_failures() {
        let line = |what: &str, max: u32| {
            format!(
                "60 {what} sent, 20.5 records/sec (0.01 MB/sec), 3.1 ms avg latency, {max}.00 ms max latency, \
                 2 ms 50th, 5 ms 95th, 7 ms 99th, 8 ms 99.9th.\n"
            )
        };
        let said = line("records", 900) + &line("steady state records", 9);
        let expected = Summary {
            records_per_s: 20.5,
            p50_ms: 2.0,
            p99_ms: 7.0,
            max_ms: 9.0,
        };
        assert_eq!(summary(&said), Some(expected));
        assert_eq!(summary(&line("records", 900)), None);
        let failed = format!("org.apache.kafka.common.errors.TimeoutException: Expiring\n{said}");
        assert_eq!(summary(&failed), None);
    }
}

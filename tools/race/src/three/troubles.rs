//! What a producer sees of a sick or a killed node: one run of chronik-bench that notes every answer, while something
//! is done to the cluster. The run fails if an acknowledged record is lost, doubled or out of order.

use std::ops::Range;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde::Deserialize;

use super::{Fault, NODES};
use crate::bench::{Bench, Running};
use crate::cluster::Cluster;
use crate::names::{Found, Metric};
use crate::process::run;
use crate::stats::quantile;

/// It goes on until it is interrupted, and no fault is long enough to fill its window.
const LOAD: &str = "-d 1h -c 100000 --acks all --idempotent --validate --answers";
/// With this `reconnect.backoff.max.ms`, a gap is the cluster's and not the client's.
pub(crate) const SHORT_BACKOFF_MS: u32 = 100;
/// In the folder of the run.
const ANSWERS: &str = "answers.csv";
/// An idempotent librdkafka takes up to a second for its producer id.
const WARM_UP: Duration = Duration::from_millis(1_500);
const SICK_RATE: u32 = 300;
const KILL_RATE: u32 = 1_000;
/// Measured before a fault. The first second of it has passed when the load is seen to run.
const HEALTHY: Duration = Duration::from_secs(3);
/// So many seconds a cluster has to react to a sick node.
const REACTION_S: f64 = 3.0;
/// Between the return of a node and the next kill, at least.
const CALM_S: f64 = 0.2;
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// Latencies before and during a fault of one node.
pub(super) fn sicken(
    cluster: &Cluster<'_>,
    topic: &str,
    fault: Fault,
    id: u32,
) -> Result<Found, String> {
    let load = Load::start(&cluster.bench(), topic, SICK_RATE, SHORT_BACKOFF_MS)?;
    sleep(HEALTHY);
    let onset = now_s();
    fault.inflict(cluster, id)?;
    let sick = onset..onset + fault.length().as_secs_f64();
    sickness(&load.finish()?, sick).ok_or_else(|| "no record was acknowledged".to_owned())
}

/// The gap of each kill. A node is started again when the producer has got over its loss.
pub(crate) fn kill(
    cluster: &mut Cluster<'_>,
    topic: &str,
    victim: Victim,
    kills: u32,
    backoff_ms: u32,
) -> Result<Found, String> {
    let mut load = Load::start(&cluster.bench(), topic, KILL_RATE, backoff_ms)?;
    let mut absences = Vec::new();
    for number in 0..kills {
        cluster.revive()?;
        let id = victim.of(cluster.wait_in_sync(topic)?);
        // librdkafka looks for leaders once a second. Steps of the golden ratio spread the kills over that second.
        let phase_s = (f64::from(number) * 0.618).fract();
        sleep(Duration::from_secs_f64(CALM_S + phase_s));
        let killed = now_s();
        cluster.kill(id);
        load.wait_for_progress()?;
        absences.push(killed..now_s());
    }
    let answers = load.finish()?;
    let gap = |absence| Some((Metric::GapS, longest_wait_s(&answers, absence)?));
    let gaps: Option<Found> = absences.into_iter().map(gap).collect();
    gaps.ok_or_else(|| "no record was acknowledged".to_owned())
}

/// Whom a kill or a fault hits.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Victim {
    Follower,
    Leader,
}

impl Victim {
    /// Its id, in a partition with this leader.
    pub(super) fn of(self, leader: u32) -> u32 {
        match self {
            Self::Leader => leader,
            Self::Follower => leader % u32::from(NODES) + 1,
        }
    }
}

/// When a record was due and when it was acknowledged, in seconds since 1970.
type Flight = Range<f64>;

fn sickness(answers: &[Flight], sick: Range<f64>) -> Option<Found> {
    let p99_ms = |counts: &dyn Fn(&Flight) -> bool| {
        let counted = answers.iter().filter(|it| counts(it));
        quantile(counted.map(|it| (it.end - it.start) * 1e3), 0.99)
    };
    let healthy = p99_ms(&|it| it.end < sick.start)?;
    let later = p99_ms(&|it| (sick.start + REACTION_S..sick.end).contains(&it.start))?;
    Some(vec![
        (Metric::HealthyP99Ms, healthy),
        (Metric::SickP99Ms, later),
        (Metric::SickByHealthy, later / healthy),
        (Metric::GapS, longest_wait_s(answers, sick)?),
    ])
}

/// Of the records that were on their way at some moment of this time.
fn longest_wait_s(answers: &[Flight], time: Range<f64>) -> Option<f64> {
    let met = answers
        .iter()
        .filter(|it| it.end >= time.start && it.start < time.end);
    met.map(|it| it.end - it.start).reduce(f64::max)
}

/// A producer at a fixed rate that notes every answer.
pub(crate) struct Load {
    running: Running,
    answers: PathBuf,
    spawned: Instant,
}

impl Load {
    /// Returns when records are acknowledged.
    pub(crate) fn start(
        bench: &Bench,
        topic: &str,
        rate: u32,
        backoff_ms: u32,
    ) -> Result<Self, String> {
        let answers = bench.folder.join(ANSWERS);
        crate::write(&answers, "")?;
        let args = format!(
            "{LOAD} {ANSWERS} --rate {rate} --warmup {}ms -X reconnect.backoff.max.ms={backoff_ms}",
            WARM_UP.as_millis()
        );
        let mut load = Self {
            spawned: Instant::now(),
            running: bench.start(topic, &args)?,
            answers,
        };
        load.wait_for_progress()?;
        Ok(load)
    }

    /// Waits for the answer to a record that was sent after now.
    fn wait_for_progress(&mut self) -> Result<(), String> {
        // The file's clock begins at the end of the warm-up, or later.
        let now_s = self.spawned.elapsed().saturating_sub(WARM_UP).as_secs_f64();
        // The load generator ends by itself when nothing is answered.
        loop {
            // The last line may be a part of one.
            let newest = crate::read(&self.answers)?
                .lines()
                .nth_back(1)
                .and_then(parse);
            if newest.is_some_and(|(sent_s, _)| sent_s > now_s) {
                return Ok(());
            }
            self.running.process.check("the load")?;
            sleep(LOOK_AGAIN);
        }
    }

    /// Ends the load, which waits for what is in flight and reads everything back.
    pub(crate) fn finish(mut self) -> Result<Vec<Flight>, String> {
        self.running.process.check("the load")?;
        run(&format!("kill -INT {}", self.running.process.pid()))?;
        let began_s = self.running.finish()?.started_s;
        let answer = |(sent_s, latency_s)| began_s + sent_s..began_s + sent_s + latency_s;
        Ok(crate::read(&self.answers)?
            .lines()
            .filter_map(parse)
            .map(answer)
            .collect())
    }
}

/// When a record was sent, and its latency, in seconds.
fn parse(line: &str) -> Option<(f64, f64)> {
    let mut numbers = line.split(',').map(|it| it.parse::<f64>().ok());
    Some((numbers.next()??, numbers.next()?? / 1e3))
}

/// Since 1970.
pub(crate) fn now_s() -> f64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default().as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::sickness;

    #[test]
    fn what_is_over_within_three_seconds_counts_for_the_gap_only() {
        // A record every 10 ms, which takes 1 ms, or 500 within some time. The node is sick from 4 s to 12 s.
        let check = |slow: std::ops::Range<u32>, expected: [f64; 4]| {
            let answer = |number| {
                let sent = f64::from(number) / 100.0;
                sent..sent + if slow.contains(&number) { 0.5 } else { 0.001 }
            };
            let answers: Vec<_> = (0..1_400).map(answer).collect();
            let found = sickness(&answers, 4.0..12.0).unwrap();
            let found: Vec<_> = found.iter().map(|it| (it.1 * 1e3).round() / 1e3).collect();
            assert_eq!(found, expected, "{slow:?}");
        };
        check(399..700, [1.0, 1.0, 1.0, 0.5]);
        check(399..720, [1.0, 500.0, 500.0, 0.5]);
        check(1_200..1_400, [1.0, 1.0, 1.0, 0.001]);
        assert_eq!(sickness(&[], 4.0..12.0), None);
    }
}

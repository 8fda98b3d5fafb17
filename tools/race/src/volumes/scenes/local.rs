//! Three nodes on the machine's own disk, where they are short of CPU sooner than of bytes.

use std::thread;

use super::{BUSY_100, LARGE, OLD_RECORDS, PROBE_PARTITIONS, Stage};
use crate::goals::Bound::{AtLeast, AtMost};
use crate::machine::forget_pages;
use crate::names::{Metric, value};
use crate::process::{Process, command, run_on};
use crate::requests::{DEADLINE, at_least, wait_for};
use crate::table::Goal;
use crate::three::{Victim, kill};

/// Of the probe's p99 in ms, beside any background work.
const GOAL: Goal = Goal::Own(AtMost, 20.0);
/// librdkafka's `reconnect.backoff.max.ms`.
const DEFAULT_BACKOFF_MS: u32 = 10_000;
const KILLS: u32 = 24;

impl Stage<'_> {
    /// The probe beside each kind of background work in turn.
    pub(super) fn beside_all(&mut self) -> Result<(), String> {
        let probe = self.cluster.plain_topic(PROBE_PARTITIONS)?;
        self.part = "alone, ";
        self.probe(&probe, Goal::None, Self::idle)?;
        self.part = "catch-up, ";
        let old = self.copy(&probe, GOAL)?;
        self.part = "replay, ";
        self.wait_for_rest()?;
        (1..=3).for_each(|id| forget_pages(&self.cluster.node(id).data()));
        self.probe(&probe, GOAL, |it| it.read(&old))?;
        self.part = "bulk load, ";
        self.probe(&probe, GOAL, |it| it.fill(&old))?;
        self.part = "deletion, ";
        self.probe(&probe, GOAL, |it| {
            it.chronik("", &format!("topic delete {old}"))?;
            it.idle()
        })
    }

    pub(super) fn beside_creation(&mut self) -> Result<(), String> {
        let probe = self.cluster.plain_topic(PROBE_PARTITIONS)?;
        self.probe(&probe, GOAL, |it| {
            it.cluster.plain_topic(3_000)?;
            it.idle()
        })
    }

    /// Each key has two records in a row, so every batch is written anew.
    pub(super) fn beside_compaction(&mut self) -> Result<(), String> {
        let probe = self.cluster.plain_topic(PROBE_PARTITIONS)?;
        let topic = self.cluster.plain_topic(3)?;
        let set = format!("config set --yes --topic {topic}");
        self.chronik("", "config set --broker-default log.cleaner.backoff.ms=100")?;
        self.chronik("", &format!("{set} segment.bytes=16000000"))?;
        let keys = OLD_RECORDS / self.lengths.divisor / 4;
        let lines = format!("seq -f %.0f:{} {keys} | sed p |", "v".repeat(1_000));
        self.chronik(&lines, &format!("produce {topic} -K :"))?;
        self.wait_for_rest()?;
        // The active segments keep their duplicates.
        let wanted_bytes = self.stored_bytes()? - 3.0 * f64::from(keys) * 1_000.0 + 9.0 * 8e6;
        self.probe(&probe, GOAL, |it| {
            it.chronik("", &format!("{set} cleanup.policy=compact"))?;
            wait_for(it.cluster.address(), "the compaction", |_| {
                thread::sleep(it.lengths.settle);
                at_least(
                    wanted_bytes,
                    it.stored_bytes().map_err(std::io::Error::other)?,
                )
                .map(drop)
            })
        })
    }

    pub(super) fn costs(&mut self) -> Result<(), String> {
        self.part = "100 partitions, ";
        self.cost(100, BUSY_100, None)?;
        self.part = "large batches, ";
        self.cost(6, LARGE, None)
    }

    /// 64 records in flight, with one leader and with three.
    pub(super) fn rounds(&mut self) -> Result<(), String> {
        for (partitions, title, goal) in [
            (1, "1 partition, records/s", Goal::None),
            (10, "10 partitions, records/s", Goal::Own(AtLeast, 40e3)),
        ] {
            let topic = self.cluster.plain_topic(partitions)?;
            self.wait_for_rest()?;
            let rate = value(&self.run(&topic, "-c 64")?.metrics, Metric::RecordsPerS);
            self.add(title, goal, rate.ok_or("there is no rate")?);
        }
        Ok(())
    }

    /// Each leader is killed soon after the one before it has come back.
    pub(super) fn kills(&mut self) -> Result<(), String> {
        let topic = self.cluster.plain_topic(1)?;
        self.wait_for_rest()?;
        let gaps = kill(
            &mut self.cluster,
            &topic,
            Victim::Leader,
            KILLS,
            DEFAULT_BACKOFF_MS,
        )?;
        let longest_s = gaps.iter().map(|it| it.1).fold(0.0, f64::max);
        self.add("longest gap, s", Goal::Own(AtMost, 0.25), longest_s);
        Ok(())
    }

    /// Of all nodes. Fails if a file goes meanwhile.
    fn stored_bytes(&self) -> Result<f64, String> {
        let of = |id| {
            let said = run_on("du -sb --exclude=journal", &[&self.cluster.node(id).data()])?;
            let bytes = said
                .split_whitespace()
                .find_map(|it| it.parse::<f64>().ok());
            bytes.ok_or(said)
        };
        (1..=3).map(of).sum()
    }

    /// Runs a client command of the server. `pipe` is the shell's line that gives it its input.
    fn chronik(&self, pipe: &str, args: &str) -> Result<(), String> {
        let (node, address) = (self.cluster.node(1), self.cluster.address());
        let mut line = vec![
            "sh".to_owned(),
            "-c".to_owned(),
            format!("{pipe} \"$0\" \"$@\""),
        ];
        line.extend(command(self.server, &format!("{args} -X {address}")));
        Process::spawn(&line, &node.folder, &node.folder.join("command.log"))?.wait(DEADLINE)
    }
}

//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, value_parser};

use crate::names::{Product, Race};

const ROUNDS: usize = 5;
/// Also the fewest that the table of one node takes.
const MANUAL_ROUNDS: usize = 3;
const SECONDS: f64 = 1.2;

/// Measures Chronik beside Apache Kafka. It needs the machine for itself, and for hours if it runs all workloads.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask race", bin_name = "cargo xtask race")]
pub(crate) struct Options {
    /// Nodes of each system: 1 or 3. Some faults of three nodes need root.
    #[arg(long, default_value_t = 1)]
    nodes: u16,
    /// Measure three nodes under Java's producers and consumer groups, with TLS and retention. --only takes U1 to U9.
    #[arg(long, conflicts_with_all = ["nodes", "mirror", "tiered", "queues", "volumes"])]
    pub(crate) day: bool,
    /// With --day: the length of the load with retention, which has one round; 10 without it, and 0.2 with --quick.
    #[arg(long, requires = "day")]
    minutes: Option<f64>,
    /// With --day: how long Kafka is warmed up; 120 without it, and 0 with --quick. The clients get the same, up to 25.
    #[arg(long, requires = "day", value_name = "SECONDS")]
    warm_up: Option<u16>,
    /// Measure a mirror beside MirrorMaker 2, and print a table.
    #[arg(long, conflicts_with_all = ["nodes", "only", "without_kafka", "json", "from", "write"])]
    pub(crate) mirror: bool,
    /// With --mirror: only the mirror.
    #[arg(long, requires = "mirror")]
    pub(crate) without_mirror_maker: bool,
    /// Measure tiered storage beside Kafka's, and print a table. --only takes upload, first, replay, produce, delay, replica and start.
    #[arg(long, conflicts_with_all = ["nodes", "mirror", "json", "from", "write"])]
    pub(crate) tiered: bool,
    /// With --tiered: where the buckets are; beside the servers' data without it.
    #[arg(long, requires = "tiered", value_name = "DIR")]
    pub(crate) bucket_dir: Option<PathBuf>,
    /// With --tiered: the size of the partition that is uploaded and replayed. 100 others have half of it together.
    #[arg(long, requires = "tiered", default_value_t = 2_000, value_parser = value_parser!(u32).range(200..=1_000_000))]
    pub(crate) backlog_mb: u32,
    /// With --tiered: the size of the partition that gets a new replica.
    #[arg(long, requires = "tiered", default_value_t = 5_000, value_parser = value_parser!(u32).range(200..=1_000_000))]
    pub(crate) replica_mb: u32,
    /// With --tiered: the objects in the bucket of the node that starts.
    #[arg(long, requires = "tiered", default_value_t = 20_000, value_parser = value_parser!(u32).range(200..=1_000_000))]
    pub(crate) objects: u32,
    /// Measure share groups, and print tables. --only takes waiting, lateness, failover, order and backoff; plain, which is beside
    /// Kafka and RabbitMQ; and one and three, which are beside so many nodes of Kafka.
    #[arg(long, conflicts_with_all = ["nodes", "mirror", "tiered", "json", "from", "write"])]
    pub(crate) queues: bool,
    /// With --queues: divide the numbers of jobs by this, to try the rows from waiting to backoff.
    #[arg(long, requires = "queues", default_value_t = 1, value_parser = value_parser!(u32).range(1..=20))]
    pub(crate) shrink: u32,
    /// Measure on volumes of 125 MB/s and 3,000 operations/s, and print a table. It needs root, and 8 GB of memory. --only takes
    /// large, large-one, small-one, alone, alone-one, copy, busy, busy-one, reader, reader-one, sizing-5, sizing-25 and sizing-80.
    /// On the machine's own disk it has local-background, local-compaction, local-creation, local-costs, local-rounds and local-kills.
    #[arg(long, conflicts_with_all = ["nodes", "mirror", "tiered", "queues", "json", "from", "write"])]
    pub(crate) volumes: bool,
    /// With --nodes 3, --day, --volumes, or the row plain of --queues: a second chronik-server, which takes turns with the first.
    #[arg(long, value_name = "PROGRAM")]
    pub(crate) before: Option<PathBuf>,
    /// Keep a volume mounted there until the input ends.
    #[arg(long, hide = true, value_name = "DIR")]
    pub(crate) keep_volume: Option<PathBuf>,
    /// Of each volume.
    #[command(flatten)]
    pub(crate) volume: crate::volume::Limits,
    /// Only these groups or workloads of tools/race/plan.toml: P1, or "P2 8 x 64".
    #[arg(long, value_delimiter = ',', value_name = "NAME,...")]
    pub(crate) only: Vec<String>,
    /// Only the workloads and systems that the manual shows. Loads have all their rounds after one warm-up.
    #[arg(long, conflicts_with_all = ["only", "mirror", "tiered", "queues", "from"])]
    manual: bool,
    /// Leave Kafka out.
    #[arg(long, conflicts_with = "write")]
    pub(crate) without_kafka: bool,
    /// Take the programs from there, and build nothing.
    #[arg(long, value_name = "DIR")]
    pub(crate) binaries: Option<PathBuf>,
    /// How often everything is measured; 5 without it, 3 with --manual or --day, and 1 on volumes.
    #[arg(long)]
    pub(crate) rounds: Option<usize>,
    /// Length of a measurement; 1.2 without it, 2 for three nodes, 5 with --day, and 8 on volumes. Four times that where the page shows a p99.
    /// For the jobs of --queues it is 10, and 3 with --quick.
    #[arg(long)]
    pub(crate) seconds: Option<f64>,
    /// One short round, to try it.
    #[arg(long)]
    pub(crate) quick: bool,
    /// Where the servers' data is, on the disk to be measured; target/ without it.
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
    /// Write every single value.
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Show what such a file has, or docs/reference/benchmarks.json, and run nothing.
    #[arg(long, value_name = "FILE")]
    pub(crate) from: Option<PathBuf>,
    /// Put the results into docs/reference/benchmarks.md, its JSON file, its chart and README.md; with --only, just those rows.
    /// Without --only it implies --manual.
    #[arg(long)]
    pub(crate) write: bool,
}

/// How long things take.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lengths {
    pub(crate) measure: Duration,
    /// Before each measurement, with the same load.
    pub(crate) settle: Duration,
    /// After a start of Kafka, once for each path that records take.
    pub(crate) warm_up: Duration,
    /// Fixed numbers of records and topics are divided by this.
    pub(crate) divisor: u32,
    pub(crate) idle: Duration,
}

impl Options {
    /// Fails on values that make no race, or none for the page.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.rounds() == 0 || !(0.1..=600.0).contains(&self.seconds()) {
            return Err("--rounds is at least 1, --seconds from 0.1 to 600".to_owned());
        }
        if ![1, 3].contains(&self.nodes) {
            return Err("--nodes is 1 or 3".to_owned());
        }
        if self.before.is_some() && self.race() == Race::One && !self.queues && !self.volumes {
            return Err("--before is for --nodes 3, --day, --queues and --volumes".to_owned());
        }
        if self
            .minutes
            .is_some_and(|it| !(0.1..=1_440.0).contains(&it))
        {
            return Err("--minutes is from 0.1 to 1440".to_owned());
        }
        if self.write && self.from.is_none() && !self.is_long_enough(self.rounds()) {
            return Err(format!(
                "--write is for at least {MANUAL_ROUNDS} rounds at full length"
            ));
        }
        Ok(())
    }

    pub(crate) const fn race(&self) -> Race {
        match (self.day, self.nodes) {
            (true, _) => Race::Day,
            (false, 1) => Race::One,
            (false, _) => Race::Three,
        }
    }

    /// Whether a product takes part.
    pub(crate) const fn has(&self, product: Product) -> bool {
        match product {
            Product::Chronik | Product::Reference => true,
            Product::Before => self.before.is_some(),
            Product::Kafka => !self.without_kafka,
        }
    }

    /// Of the load with retention.
    pub(crate) fn lasting(&self) -> Duration {
        let default = if self.quick { 0.2 } else { 10.0 };
        Duration::from_secs_f64(self.minutes.unwrap_or(default) * 60.0)
    }

    /// Of Kafka with `--day`.
    pub(crate) fn warm_up(&self) -> Duration {
        let default = if self.quick { 0 } else { 120 };
        Duration::from_secs(self.warm_up.unwrap_or(default).into())
    }

    /// Fails if `--only` names another row than these.
    pub(crate) fn check_rows(&self, known: &[&str]) -> Result<(), String> {
        if let Some(row) = self.only.iter().find(|it| !known.contains(&it.as_str())) {
            return Err(format!(
                "there is no row {row:?}: choose from {}",
                known.join(", ")
            ));
        }
        Ok(())
    }

    pub(crate) fn wants(&self, row: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|it| it == row)
    }

    /// Whether only what the manual shows is measured.
    pub(crate) const fn is_for_manual(&self) -> bool {
        self.manual || (self.write && self.only.is_empty())
    }

    pub(crate) fn rounds(&self) -> usize {
        let default = if self.quick || self.volumes {
            1
        } else if self.is_for_manual() || self.day {
            MANUAL_ROUNDS
        } else {
            ROUNDS
        };
        self.rounds.unwrap_or(default)
    }

    pub(crate) fn seconds(&self) -> f64 {
        let default = if self.quick || self.nodes > 1 {
            2.0
        } else if self.day {
            // Consumers commit once in this time.
            5.0
        } else if self.volumes {
            8.0
        } else {
            SECONDS
        };
        self.seconds.unwrap_or(default)
    }

    /// Whether what is measured in so many rounds may stand for the project.
    pub(crate) fn is_whole(&self, rounds: usize) -> bool {
        self.only.is_empty() && !self.without_kafka && self.is_long_enough(rounds)
    }

    /// Three nodes go on the page at any length.
    fn is_long_enough(&self, rounds: usize) -> bool {
        self.race() != Race::One
            || (!self.quick && rounds >= MANUAL_ROUNDS && self.seconds() >= SECONDS)
    }

    pub(crate) fn lengths(&self) -> Lengths {
        Lengths {
            measure: Duration::from_secs_f64(self.seconds()),
            settle: Duration::from_secs_f64((self.seconds() / 4.0).min(0.6)),
            warm_up: Duration::from_secs_f64(if self.quick { 1.0 } else { 4.5 }),
            divisor: if self.quick { 10 } else { 1 },
            idle: Duration::from_secs(if self.quick { 1 } else { 4 }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Options, Parser};

    fn parse(args: &[&str]) -> Option<Options> {
        let options = Options::try_parse_from([&["race"], args].concat()).ok()?;
        options.check().ok().map(|()| options)
    }

    #[test]
    fn the_page_is_written_from_races_of_full_length_only() {
        let check = |args: &[&str], works: bool| {
            assert_eq!(parse(args).is_some(), works, "{args:?}");
        };
        check(&[], true);
        check(&["--write"], true);
        check(&["--write", "--rounds", "7"], true);
        check(&["--write", "--rounds", "2"], false);
        check(&["--write", "--quick"], false);
        check(&["--write", "--seconds", "1"], false);
        check(&["--write", "--only", "P1"], true);
        check(&["--write", "--only", "P1", "--rounds", "2"], false);
        check(&["--write", "--from", "race.json"], true);
        check(&["--quick", "--only", "P1,P2 8 x 64"], true);
        check(&["--rounds"], false);
        check(&["--rounds", "0"], false);
        check(&["--seconds", "soon"], false);
        check(&["--fast"], false);
        check(&["--queues", "--before", "old"], true);
        check(&["--volumes", "--before", "old"], true);
        check(&["--before", "old"], false);
        check(&["--nodes", "3", "--before", "old"], true);
        check(&["--day", "--before", "old", "--minutes", "3"], true);
        check(&["--day", "--minutes", "0"], false);
        check(&["--minutes", "3"], false);
    }

    #[test]
    fn three_nodes_go_on_the_page_only_with_kafka() {
        let works = |args: &str| parse(&args.split(' ').collect::<Vec<_>>()).is_some();
        assert!(works("--nodes 3 --quick --write"));
        assert!(works("--nodes 3 --without-kafka --only L1"));
        assert!(!works("--nodes 3 --without-kafka --write"));
        assert!(works("--nodes 3 --only L1 --write"));
        assert!(!works("--nodes 2"));
    }

    #[test]
    fn quick_is_one_short_round() {
        let options = parse(&["--quick", "--seconds", "1"]).unwrap();
        assert_eq!(options.rounds(), 1);
        assert_eq!(options.lengths().measure.as_secs_f64(), 1.0);
        assert_eq!(parse(&["--quick"]).unwrap().seconds(), 2.0);
    }
}

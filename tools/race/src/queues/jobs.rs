//! Jobs with delay, order and back-off, each beside a group without; and plain jobs beside other servers.
//!
//! The programs in tools/race/jobs are the clients, and take the measurements. Each row has new servers.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::rabbitmq::RabbitMq;
use crate::bench::RUN_DEADLINE;
use crate::cluster::{Cluster, Disks, Layout};
use crate::goals::Bound::{AtLeast, AtMost};
use crate::machine::calm_down;
use crate::names::Product;
use crate::options::Options;
use crate::plan::Life;
use crate::process::{Process, split};
use crate::programs::{self, Programs};
use crate::table::{Figure, Goal, table_of};

/// What `--only` takes.
pub(super) const ROWS: [&str; 6] = ["waiting", "lateness", "failover", "order", "backoff", PLAIN];
const PLAIN: &str = "plain";
const CHRONIK: &str = "Chronik";
/// The column of a group that lacks what the row is about.
const WITHOUT: &str = "Without";
const BEFORE: &str = "Before";
const KAFKA: &str = "Kafka";
const RABBITMQ: &str = "RabbitMQ";
/// A JVM needs so many times the warm-up of the others.
const KAFKA_WARM_UPS: u32 = 4;
/// Of an older Chronik's figure. The rest is noise.
const AS_BEFORE: f64 = 0.95;

/// By the word with which a driver reports it.
#[rustfmt::skip]
const FIGURES: [(&str, &str, Goal); 18] = [
    ("waiting-accounted", "10 million wait: memory that the server accounts for, MiB", Goal::Own(AtMost, 4.0)),
    ("waiting-resident", "10 million wait: growth of anonymous resident memory, MiB", Goal::Own(AtMost, 4.0)),
    ("waiting-stored", "10 million wait: stored state, bytes", Goal::Own(AtMost, 1_024.0)),
    ("waiting-first", "10 million wait: until a new group has its first due jobs, s", Goal::None),
    ("waiting-rate", "10 million wait: due jobs/s", Goal::Ratio(AtLeast, 0.9)),
    ("waiting-cpu", "10 million wait: server CPU for each due job, us", Goal::None),
    ("waiting-all-due", "The 10 million become due at once: jobs/s", Goal::None),
    ("lateness-p50", "A million wait, 1,000/s become due: median lateness, ms", Goal::None),
    ("lateness-p99", "A million wait, 1,000/s become due: p99 of lateness, ms", Goal::Own(AtMost, 50.0)),
    ("lateness-early", "A million wait, 1,000/s become due: early jobs", Goal::Own(AtMost, 0.0)),
    ("failover-new", "`kill -9` of their leader: until new jobs flow, s", Goal::Own(AtMost, 1.0)),
    ("failover-timed", "`kill -9` of their leader: until timed jobs flow, s", Goal::Own(AtMost, 10.0)),
    ("failover-early", "`kill -9` of their leader: early jobs", Goal::Own(AtMost, 0.0)),
    ("order-rate", "Order by 1,000 keys, 32 workers, jobs of 10 ms: jobs/s", Goal::Ratio(AtLeast, 0.8)),
    ("order-cpu", "Order by 1,000 keys: server CPU for each job, us", Goal::None),
    ("order-broken", "Order by 1,000 keys: jobs that overlap or are out of order", Goal::Own(AtMost, 0.0)),
    ("backoff-rate", "15,000 in back-off: accepts/s", Goal::None),
    ("backoff-cpu", "15,000 in back-off: server CPU for each accept, us", Goal::Ratio(AtMost, 2.0)),
];
/// The same with the goal beside another product.
#[rustfmt::skip]
const OF_PLAIN: [(&str, &str, Goal); 4] = [
    ("bulk-rate", "4 workers, 500 jobs at a time: jobs/s", Goal::None),
    ("bulk-per-cpu", "4 workers, 500 jobs at a time: jobs per server CPU-second", Goal::Ratio(AtLeast, 1.0)),
    ("single-rate", "8 workers, one job at a time: jobs/s", Goal::None),
    ("single-per-cpu", "8 workers, one job at a time: jobs per server CPU-second", Goal::Ratio(AtLeast, 1.0)),
];

/// A word of a driver, a column, and a value.
type Said = (String, &'static str, f64);

/// All rounds of the chosen rows. Prints tables in Markdown, and returns the turns that have failed.
pub(super) fn run(
    options: &Options,
    programs: &Programs,
    race: &Path,
) -> Result<Vec<String>, String> {
    let rows = ROWS.into_iter().filter(|it| options.wants(it));
    let mut turns = Vec::from_iter(rows.map(|row| (row, CHRONIK)));
    if turns.is_empty() {
        return Ok(Vec::new());
    }
    let mut peers = Vec::from_iter(options.before.as_ref().map(|_| BEFORE));
    peers.extend(
        [KAFKA, RABBITMQ]
            .into_iter()
            .filter(|_| !options.without_kafka),
    );
    peers.retain(|_| options.wants(PLAIN));
    turns.extend(peers.iter().map(|peer| (PLAIN, *peer)));
    let drivers = Drivers::compile(options, programs, race, peers.contains(&RABBITMQ))?;
    let (mut said, mut problems) = (Vec::new(), Vec::new());
    for round in 1..=options.rounds() {
        for &(row, column) in &turns {
            let (what, began) = (format!("round {round}, {row}, {column}"), Instant::now());
            match drivers.measure(row, column) {
                Ok(lines) => said.extend(lines.lines().filter_map(|it| parse(it, column))),
                Err(problem) => {
                    eprintln!("{what}: {problem}");
                    problems.push(what.clone());
                }
            }
            eprintln!("{what}: {} s", began.elapsed().as_secs());
        }
        turns.reverse();
    }
    if options.shrink > 1 {
        println!("Counts are divided by {}.\n", options.shrink);
    }
    print("Delay, order and back-off", WITHOUT, &FIGURES, &said);
    if peers.is_empty() {
        print("Plain jobs", KAFKA, &OF_PLAIN, &said);
    }
    for peer in peers {
        let as_before = OF_PLAIN.map(|it| (it.0, it.1, Goal::Ratio(AtLeast, AS_BEFORE)));
        let known = if peer == BEFORE { as_before } else { OF_PLAIN };
        print("Plain jobs", peer, &known, &said);
    }
    Ok(problems)
}

/// The compiled Java programs, with what they are run on.
#[derive(Debug)]
struct Drivers<'a> {
    options: &'a Options,
    programs: &'a Programs,
    race: &'a Path,
    class_path: String,
    rabbitmq: Option<PathBuf>,
}

impl<'a> Drivers<'a> {
    fn compile(
        options: &'a Options,
        programs: &'a Programs,
        race: &'a Path,
        has_rabbitmq: bool,
    ) -> Result<Self, String> {
        let rabbitmq = has_rabbitmq.then(programs::rabbitmq).transpose()?;
        let (sources, classes) = (crate::root().join("tools/race/jobs"), race.join("classes"));
        let mut path = vec![classes.clone(), programs.kafka_jars.join("*")];
        let mut files = vec!["Run.java", "Workers.java", "ShareJobs.java"];
        if let Some(prefix) = &rabbitmq {
            path.push(prefix.join("java/*"));
            files.push("RabbitJobs.java");
        }
        let class_path = Vec::from_iter(path.iter().map(|it| it.display().to_string())).join(":");
        let classes = classes.display().to_string();
        let line = [
            vec!["javac", "-proc:none", "-cp", &class_path, "-d", &classes],
            files,
        ];
        let line = Vec::from_iter(line.concat().into_iter().map(str::to_owned));
        Process::spawn(&line, &sources, &race.join("javac.log"))?.wait(RUN_DEADLINE)?;
        Ok(Self {
            options,
            programs,
            race,
            class_path,
            rabbitmq,
        })
    }

    /// One row on new servers. Returns the driver's lines of figures.
    fn measure(&self, row: &str, column: &str) -> Result<String, String> {
        calm_down(self.race)?;
        if let Some(prefix) = self.rabbitmq.as_ref().filter(|_| column == RABBITMQ) {
            let folder = self.race.join(RABBITMQ);
            crate::remove(&folder)?;
            let node = RabbitMq::start(prefix, &folder)?;
            let line = format!(
                "-Dservers={} -Dpids={} RabbitJobs",
                node.address(),
                node.pid()
            );
            return self.java(&folder, 1, &line);
        }
        let (product, warm_ups) = match column {
            KAFKA => (Product::Kafka, KAFKA_WARM_UPS),
            BEFORE => (Product::Before, 1),
            _ => (Product::Chronik, 1),
        };
        let layout = Layout {
            product,
            nodes: if row == "failover" { 3 } else { 1 },
            programs: self.programs,
            race: self.race,
            network: None,
            disks: Disks::Shared,
        };
        let mut cluster = Cluster::start(layout, &Life::default())?;
        let (bench, metrics) = (cluster.bench(), cluster.node(1).address.metrics);
        let pids = Vec::from_iter(cluster.pids().iter().map(u32::to_string)).join(",");
        let line = format!(
            "-Dservers={} -Dpids={pids} -Dmetrics={metrics} ShareJobs {row}",
            bench.servers
        );
        let said = self.java(&bench.folder, warm_ups, &line);
        let mut lines = said.iter().flat_map(|it| it.lines());
        if let Some(id) = lines.find_map(|it| it.strip_prefix("killed ")?.parse().ok()) {
            cluster.kill(id);
        }
        match (said, cluster.check()) {
            (Err(problem), Err(ended)) => Err(format!("{problem}\n{ended}")),
            (said, ended) => ended.and(said),
        }
    }

    fn java(&self, folder: &Path, warm_ups: u32, line: &str) -> Result<String, String> {
        let usual = if self.options.quick { 3.0 } else { 10.0 };
        let length = Duration::from_secs_f64(self.options.seconds.unwrap_or(usual));
        let (warm_up, shrink) = (length * warm_ups, self.options.shrink);
        let log4j = format!(
            "-Dlog4j2.configurationFile={}",
            self.programs.log4j.display()
        );
        let line = [
            split("java -Xms512m -Xmx512m -XX:+UseSerialGC"),
            vec![log4j, "-cp".to_owned(), self.class_path.clone()],
            split(&format!(
                "-Dwarm.up.ms={} -Dlength.ms={} -Dshrink={shrink} {line}",
                warm_up.as_millis(),
                length.as_millis()
            )),
        ];
        let mut driver = Process::spawn(&line.concat(), folder, &folder.join("java.log"))?;
        driver.wait(RUN_DEADLINE + 2 * (warm_up + length))?;
        crate::read(&folder.join("figures.txt"))
    }
}

fn parse(line: &str, column: &'static str) -> Option<Said> {
    let (line, column) = (line.strip_prefix("without:")).map_or((line, column), |it| (it, WITHOUT));
    let (word, value) = line.split_once(' ')?;
    Some((word.to_owned(), column, value.parse().ok()?))
}

/// Prints nothing if none of the figures was measured.
fn print(heading: &str, peer: &'static str, known: &[(&str, &'static str, Goal)], said: &[Said]) {
    let figures = Vec::from_iter(known.iter().flat_map(|&(word, title, goal)| {
        let own = said.iter().filter(move |it| it.0 == word);
        own.map(move |it| (Figure(title, goal), it.1, it.2))
    }));
    if !figures.is_empty() {
        println!("{heading}\n\n{}", table_of(peer, [CHRONIK, peer], &figures));
    }
}

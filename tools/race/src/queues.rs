//! Share groups beside Kafka's, on one node and on three.
//!
//! Java members show what users get. On a small machine they take most of the CPU, so `chronik-bench` shows the limit
//! of the servers. All read one topic, each in a group of its own. The rows about delay, order and back-off are in `jobs`.

mod jobs;
mod rabbitmq;

use std::path::Path;
use std::time::{Duration, Instant};

use crate::bench::{BenchResult, RUN_DEADLINE};
use crate::cluster::{Cluster, Disks, Layout};
use crate::goals::Bound::{AtLeast, AtMost};
use crate::machine::calm_down;
use crate::names::{Metric, Product};
use crate::options::{Lengths, Options};
use crate::plan::Life;
use crate::process::{Counters, Process, command, split};
use crate::programs::{Programs, target_folder};
use crate::table::{Figure, Goal, table};
use crate::track::{DataFolder, FOLDER};

/// What `--only` takes, with the number of nodes.
const SIZES: [(&str, u16); 2] = [("one", 1), ("three", 3)];
const PARTITIONS: u32 = 4;
const RECORDS: u32 = 1_000_000;
/// Batches of the size that Java's producer makes under load.
const FILL: &str = "--driver native -s 256 --batch-size 16384 --connections 4 --pipeline 4";
const SINGLE: &str = "--driver native --mode share --connections 8 --poll-records 1 --record-limit";
const BULK: &str = "--driver native --mode share --connections 4 --poll-records 500";

const SINGLE_RATE: Figure = Figure(
    "chronik-bench, 8 members, one record at a time: acknowledgements/s",
    Goal::Ratio(AtLeast, 2.0),
);
const SINGLE_P99: Figure = Figure("The same: p99, ms", Goal::Ratio(AtMost, 0.5));
const SINGLE_CPU: Figure = Figure(
    "The same: CPU of the servers for each, without a JVM's compilers, us",
    Goal::Ratio(AtMost, 0.2),
);
const COMPILING: Figure = Figure(
    "The same: CPU of a JVM's compilers for each, us",
    Goal::None,
);
const BULK_RATE: Figure = Figure(
    "chronik-bench, 4 members, 500 records at a time: records/s",
    Goal::Ratio(AtLeast, 1.5),
);
/// By the word with which QueueMembers.java reports it.
const OF_JAVA: [(&str, &str, Goal); 8] = [
    (
        "single-rate",
        "Java, 8 members, one record at a time: acknowledgements/s",
        Goal::Ratio(AtLeast, 2.0),
    ),
    (
        "single-p99",
        "The same: p99 of `commitSync`, ms",
        Goal::Ratio(AtMost, 0.5),
    ),
    (
        "small-rate",
        "The same with a `fetch.max.bytes` of 128 KiB: acknowledgements/s",
        Goal::Ratio(AtLeast, 2.0),
    ),
    (
        "small-p99",
        "With that limit: p99 of `commitSync`, ms",
        Goal::Ratio(AtMost, 0.5),
    ),
    (
        "bulk",
        "Java, 4 members, 500 records at a time: records/s",
        Goal::Ratio(AtLeast, 1.5),
    ),
    (
        "single-first",
        "Java, from `subscribe` to the first record of a new group, ms",
        Goal::Ratio(AtMost, 0.2),
    ),
    (
        "pause",
        "Java, pause after `kill -9` of a leader, ms",
        Goal::Ratio(AtMost, 0.2),
    ),
    (
        "lost",
        "The same: confirmed acknowledgements lost",
        Goal::Own(AtMost, 0.0),
    ),
];

/// All rounds. Prints tables in Markdown, for jobs and for each size, and fails if one lacks something.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    options.check_rows(&[&SIZES.map(|it| it.0)[..], &jobs::ROWS].concat())?;
    let programs = Programs::prepare(options)?;
    let dir = options.dir.clone().unwrap_or_else(target_folder);
    let folder = DataFolder::new(dir.join(FOLDER))?;
    let mut products = vec![Product::Chronik];
    products.extend((!options.without_kafka).then_some(Product::Kafka));
    let mut problems = jobs::run(options, &programs, &folder.0)?;
    for (_, nodes) in SIZES.into_iter().filter(|it| options.wants(it.0)) {
        let mut figures = Vec::new();
        for round in 1..=options.rounds() {
            for &product in &products {
                let layout = Layout {
                    product,
                    nodes,
                    programs: &programs,
                    race: &folder.0,
                    network: None,
                    disks: Disks::Shared,
                };
                let (what, began) = (
                    format!("round {round}, {nodes} x {product:?}"),
                    Instant::now(),
                );
                let mut note = |figure, value| figures.push((figure, product, value));
                let result = live(layout, options.lengths(), &mut note);
                eprintln!("{what}: {} s", began.elapsed().as_secs());
                problems.extend(result.err().map(|problem| format!("{what}: {problem}")));
            }
            products.reverse();
        }
        println!("Nodes: {nodes}\n\n{}", table(&figures));
    }
    let missing = || format!("not measured:\n{}", problems.join("\n"));
    problems.is_empty().then_some(()).ok_or_else(missing)
}

/// New servers with a full topic, and everything that is measured on them.
fn live(
    layout: Layout<'_>,
    lengths: Lengths,
    note: &mut dyn FnMut(Figure, f64),
) -> Result<(), String> {
    let mut cluster = Cluster::start(layout, &Life::default())?;
    let topic = cluster.plain_topic(PARTITIONS)?;
    let (bench, records) = (cluster.bench(), RECORDS / lengths.divisor);
    bench.run(&topic, &format!("{FILL} --message-count {records}"))?;
    calm_down(layout.race)?;
    // Each JVM compiles the paths for itself, on the same cores.
    let warm_up = match layout.product {
        Product::Kafka => lengths.warm_up * (1 + u32::from(layout.nodes)),
        Product::Chronik | Product::Before | Product::Reference => lengths.settle,
    };
    bench.run(&topic, BULK)?;
    bench.run_for(&topic, SINGLE, warm_up)?;

    let pids = cluster.pids();
    let before = (Counters::of(&pids), Counters::of_compilers(&pids));
    let single = bench.run_for(&topic, SINGLE, 2 * lengths.measure)?;
    let all_s = Counters::of(&pids).since(&before.0).0;
    let compiling_s = Counters::of_compilers(&pids).since(&before.1).0;
    note(SINGLE_RATE, metric(&single, Metric::RecordsPerS));
    note(SINGLE_P99, metric(&single, Metric::P99Ms));
    note(SINGLE_CPU, (all_s - compiling_s) * 1e6 / single.records);
    note(COMPILING, compiling_s * 1e6 / single.records);
    note(
        BULK_RATE,
        metric(&bench.run(&topic, BULK)?, Metric::RecordsPerS),
    );

    let leader = cluster.wait_in_sync(&topic)?;
    let victim = cluster.node(leader).pid().filter(|_| layout.nodes > 1);
    let ms = |length: Duration| length.as_millis();
    let arguments = format!(
        "{} {topic} {PARTITIONS} {records} {} {} {}",
        bench.servers,
        ms(lengths.warm_up),
        ms(2 * lengths.measure),
        victim.unwrap_or(0)
    );
    let said = java_members(layout.programs, &bench.folder, &arguments)?;
    for (word, title, goal) in OF_JAVA {
        let value = said.lines().find_map(|it| it.strip_prefix(word));
        if let Some(value) = value.and_then(|it| it.trim().parse().ok()) {
            note(Figure(title, goal), value);
        }
    }
    if victim.is_some() {
        cluster.kill(leader);
    }
    cluster.check()
}

/// Runs QueueMembers.java, and returns its lines of figures.
fn java_members(programs: &Programs, folder: &Path, arguments: &str) -> Result<String, String> {
    let log4j = format!("-Dlog4j2.configurationFile={}", programs.log4j.display());
    let source = crate::root().join("tools/race/QueueMembers.java");
    let jars = programs.kafka_jars.join("*").display().to_string();
    let line = [
        split("java -Xmx512m -XX:+UseSerialGC"),
        vec![log4j, "-cp".to_owned(), jars],
        command(&source, &format!("{arguments} figures.txt")),
    ];
    Process::spawn(&line.concat(), folder, &folder.join("java.log"))?.wait(RUN_DEADLINE)?;
    crate::read(&folder.join("figures.txt"))
}

fn metric(result: &BenchResult, wanted: Metric) -> f64 {
    let found = result.metrics.iter().find(|it| it.0 == wanted);
    found.map_or(f64::NAN, |it| it.1)
}

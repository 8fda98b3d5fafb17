//! Tiered storage beside Kafka with its `LocalTieredStorage`. Each has a directory as its bucket, and the same client.

mod clients;
mod scenes;

use std::path::Path;

use self::scenes::Race;
use crate::cluster::{Cluster, Disks, Layout};
use crate::names::Product;
use crate::options::Options;
use crate::plan::Life;
use crate::programs::{Programs, target_folder};
use crate::table::{Figure, table};
use crate::track::{DataFolder, FOLDER};

/// The rows that share the processes of a server, with the number of its nodes, and their work.
const LIVES: [(&[&str], u16, Scene); 3] = [
    (
        &["upload", "first", "replay", "produce", "delay"],
        1,
        |it| it.serve(),
    ),
    (&["replica"], 3, |it| it.add_replica()),
    (&["start"], 1, |it| it.restart()),
];
/// Rounds and looks at retention are so far apart, in ms. Kafka's 30 s and 5 minutes would be all that is measured.
const INTERVAL_MS: &str = "500";

type Scene = fn(&mut Race<'_>) -> Result<(), String>;

/// All rounds. Prints the table in Markdown, and fails if it lacks something.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    let known = Vec::from_iter(LIVES.iter().flat_map(|it| it.0).copied());
    options.check_rows(&known)?;
    let programs = Programs::prepare(options)?;
    crate::process::allow_open_files()?;
    let dir = options.dir.clone().unwrap_or_else(target_folder);
    let folder = DataFolder::new(dir.join(FOLDER))?;
    let mut products = vec![Product::Chronik];
    products.extend((!options.without_kafka).then_some(Product::Kafka));
    let (mut figures, mut problems) = (Vec::new(), Vec::new());
    for round in 1..=options.rounds() {
        let chosen = LIVES
            .iter()
            .filter(|it| it.0.iter().any(|row| options.wants(row)));
        for (&(rows, nodes, scene), &product) in
            chosen.flat_map(|it| products.iter().map(move |of| (it, of)))
        {
            let what = format!("round {round}, {product:?}, {}", rows.join(" "));
            eprintln!("{what}");
            let layout = Layout {
                product,
                nodes,
                programs: &programs,
                race: &folder.0,
                network: None,
                disks: Disks::Shared,
            };
            if let Err(problem) = live(options, layout, scene, &mut figures) {
                eprintln!("  NOT MEASURED: {problem}");
                problems.push(format!("{what}: {problem}"));
            }
        }
        products.reverse();
    }
    println!("{}", table(&figures));
    let missing = || format!("not measured:\n{}", problems.join("\n"));
    problems.is_empty().then_some(()).ok_or_else(missing)
}

/// New servers with an empty bucket. What they have measured is kept, also if they fail.
fn live(
    options: &Options,
    layout: Layout<'_>,
    scene: Scene,
    figures: &mut Vec<(Figure, Product, f64)>,
) -> Result<(), String> {
    let began = std::time::Instant::now();
    let dir = options.bucket_dir.as_deref().unwrap_or(layout.race);
    let bucket = DataFolder::new(dir.join("chronik-race-bucket"))?;
    let life = Life {
        settings: settings(layout, &bucket.0),
        ..Life::default()
    };
    let mut race = Race {
        options,
        cluster: Cluster::start(layout, &life)?,
        bucket: &bucket.0,
        began,
        figures: Vec::new(),
    };
    let result = scene(&mut race);
    figures.extend(race.figures.iter().map(|it| (it.0, layout.product, it.1)));
    race.cluster.check().and(result)
}

fn settings(layout: Layout<'_>, bucket: &Path) -> Vec<(String, String)> {
    let (bucket, jars) = (bucket.display(), layout.programs.tiered_jars());
    let own = if layout.product == Product::Kafka {
        format!(
            "remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage
             remote.log.storage.manager.class.path={}/*
             rsm.config.dir={bucket}
             remote.log.metadata.manager.listener.name=PLAINTEXT
             rlmm.config.remote.log.metadata.topic.replication.factor={}
             rlmm.config.remote.log.metadata.topic.min.isr=1
             remote.log.manager.copier.thread.pool.size=32",
            jars.display(),
            layout.nodes
        )
    } else {
        format!("chronik.remote.url={bucket}")
    };
    let all = format!(
        "{own}
         remote.log.storage.system.enable=true
         follower.fetch.last.tiered.offset.enable=true
         remote.log.manager.task.interval.ms={INTERVAL_MS}
         log.retention.check.interval.ms={INTERVAL_MS}
         log.initial.task.delay.ms=0"
    );
    let pairs = all.lines().filter_map(|it| it.trim().split_once('='));
    pairs
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

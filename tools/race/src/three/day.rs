//! What a cluster does all day: Java's producers and consumer groups with their defaults, and keyed JSON records of 1,000 bytes.

mod clients;
mod lasting;

pub(crate) use clients::Clients;
pub(crate) use lasting::FEWEST_PARTS;

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use self::clients::{Answer, Command, Topic};
use super::meter::Meter;
use crate::bench::KEPT_RATE;
use crate::cluster::Cluster;
use crate::machine::beside_probe;
use crate::names::{Found, Metric, Product, value};
use crate::plan::{Kind, Life, Workload};
use crate::process::with_compilers_first;
use crate::track::Track;

/// Of a flow before it is measured, so that all its connections stand.
const SETTLE: Duration = Duration::from_secs(1);
/// Of each workload in its turn during a warm-up.
const WARM_UP_TURN: Duration = Duration::from_secs(4);
/// The clients' JVM is warmed up on the first cluster, for at most so long.
const CLIENTS_WARM_UP: Duration = Duration::from_secs(25);

/// A flow during which a bare write takes so long has measured the disk. It is repeated, whichever system it is of.
const STALL: Duration = Duration::from_millis(100);
/// The last try counts in any case, as a server may be the cause.
const FLOW_TRIES: u32 = 3;

/// What the clients do.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Scene {
    Flow(Flow),
    /// The same for minutes, with retention at work.
    Lasting(Flow),
    /// A new group reads so many records from the page cache.
    Replay {
        records: u32,
    },
    /// One call after the other asks all partitions for the offset of a time.
    Search {
        records: u32,
    },
}

/// Producers at a fixed rate, and groups that each have to get each record.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Flow {
    /// Records per second, of all producers together.
    rate: u32,
    producers: u32,
    groups: u32,
    /// Of each group.
    members: u32,
}

/// The settings of a scene's topic.
pub(super) fn config(track: &Track<'_>, scene: Scene) -> Vec<(&'static str, String)> {
    match scene {
        Scene::Lasting(_) => lasting::config(track.options.lasting()),
        Scene::Flow(_) | Scene::Replay { .. } | Scene::Search { .. } => Vec::new(),
    }
}

/// Creates and fills the topics. Then the workloads take turns for as long as a JVM needs: Kafka's, or that of the clients.
pub(super) fn warm_up(
    track: &mut Track<'_>,
    cluster: &mut Cluster<'_>,
    life: &Life,
) -> Result<(), String> {
    let (product, lengths) = (cluster.product(), track.options.lengths());
    let length = match (product, &track.clients) {
        (Product::Kafka, _) => track.options.warm_up(),
        (_, None) => track.options.warm_up().min(CLIENTS_WARM_UP),
        (_, Some(_)) => Duration::ZERO,
    };
    let mut turns = Vec::new();
    for workload in &life.workloads {
        let name = match workload.is_lasting() {
            true => cluster.plain_topic(workload.partitions)?,
            false => cluster.topic_of(workload, product.with_defaults(), &[])?,
        };
        if let Kind::Clients(scene) = workload.kind {
            let topic = Topic::new(cluster, workload, &name);
            turns.push((topic, scene.shrunk(lengths.divisor)));
        } else if let Kind::Load(args) = &workload.kind {
            // More would fill the disk.
            let length = length.clamp(lengths.settle, WARM_UP_TURN);
            cluster.bench().run_for(&name, args, length)?;
        }
    }
    if turns.is_empty() {
        return Ok(());
    }
    with_clients(track, |clients| {
        for (topic, scene) in &turns {
            clients.ask(topic, scene.first_records())?;
        }
        let (began, pids) = (Instant::now(), [cluster.pids(), vec![clients.pid()]]);
        let mut turns = (turns.iter().cycle()).take_while(|_| began.elapsed() < length);
        with_compilers_first(&pids.concat(), || {
            turns.try_for_each(|(topic, scene)| {
                let (before, work, after) = scene.commands(WARM_UP_TURN);
                let mut all = before.into_iter().chain([work]).chain(after);
                all.try_for_each(|it| clients.ask(topic, it).map(drop))
            })
        })
    })
}

/// The figures of one scene.
pub(super) fn measure(
    track: &mut Track<'_>,
    cluster: &Cluster<'_>,
    workload: &Workload,
    topic: &str,
    scene: Scene,
) -> Result<Found, String> {
    let (topic, lengths) = (
        Topic::new(cluster, workload, topic),
        track.options.lengths(),
    );
    if let Scene::Lasting(flow) = scene {
        let length = track.options.lasting();
        return with_clients(track, |it| lasting::run(it, cluster, &topic, flow, length));
    }
    let folder = track.layout.race;
    with_clients(track, |clients| {
        let ask = |command| clients.ask(&topic, command);
        let (before, work, after) = scene.shrunk(lengths.divisor).commands(lengths.measure);
        before.into_iter().try_for_each(|it| ask(it).map(drop))?;
        let mut tries_left = if matches!(scene, Scene::Flow(_)) {
            FLOW_TRIES
        } else {
            1
        };
        let (Answer { count, figures }, cost) = loop {
            let (measured, longest_write) = beside_probe(folder, || {
                let meter = Meter::at_rest(cluster.pids())?;
                Ok::<_, String>((ask(work)?, meter))
            })?;
            let (answer, meter) = measured?;
            let cost = meter.read_at_rest()?;
            tries_left -= 1;
            if longest_write < STALL || tries_left == 0 {
                break (answer, cost);
            }
            eprintln!("  the disk has stalled for {longest_write:.0?}: once more");
        };
        after.map(ask).transpose()?;
        let mut found = cost.figures(scene.cpu_metric(), count);
        found.extend(figures);
        if let Scene::Flow(flow) = scene {
            found.push((Metric::WakeUpsPerRecord, cost.wake_ups / count));
            flow.drop_latencies_if_behind(&mut found);
        }
        Ok(found)
    })
}

/// Starts the JVM if none runs. A failure leaves its clients in any state, so the next work gets a new one.
fn with_clients<T>(
    track: &mut Track<'_>,
    work: impl FnOnce(&Clients) -> Result<T, String>,
) -> Result<T, String> {
    let start = || Clients::start(track.layout.programs, track.layout.race);
    let clients = track.clients.take().map_or_else(start, Ok)?;
    let result = work(&clients)?;
    track.clients = Some(clients);
    Ok(result)
}

impl Scene {
    const fn shrunk(mut self, divisor: u32) -> Self {
        if let Self::Replay { records } | Self::Search { records } = &mut self {
            *records /= divisor;
        }
        self
    }

    /// What its topic holds before it begins.
    const fn first_records(self) -> Command {
        match self {
            Self::Flow(_) | Self::Lasting(_) => Command::Stagger,
            Self::Replay { records } | Self::Search { records } => Command::Fill { records },
        }
    }

    /// The commands before its measurement, the one that is measured, and the one after it.
    fn commands(self, length: Duration) -> (Vec<Command>, Command, Option<Command>) {
        let (ms, settle_ms) = (length.as_millis(), SETTLE.as_millis());
        match self {
            Self::Flow(flow) | Self::Lasting(flow) => (
                vec![Command::Open { flow }, Command::Send { ms: settle_ms }],
                Command::Send { ms },
                Some(Command::Close),
            ),
            // The first replay brings the records back into the page cache, where other loads have taken their place.
            Self::Replay { records } => {
                let replay = Command::Replay { records };
                (vec![replay], replay, None)
            }
            Self::Search { records } => {
                let search = |ms| Command::Search { records, ms };
                (vec![search(settle_ms)], search(ms / 2), None)
            }
        }
    }

    const fn cpu_metric(self) -> Metric {
        match self {
            Self::Flow(_) | Self::Lasting(_) | Self::Replay { .. } => Metric::CpuUs,
            Self::Search { .. } => Metric::CallCpuUs,
        }
    }
}

impl Flow {
    /// The latencies of a cluster that falls behind only say how long the load lasted.
    fn drop_latencies_if_behind(self, found: &mut Found) {
        if value(found, Metric::RecordsPerS) < Some(f64::from(self.rate) * KEPT_RATE) {
            found.retain(|it| ![Metric::ArrivalP50Ms, Metric::ArrivalP99Ms].contains(&it.0));
        }
    }
}

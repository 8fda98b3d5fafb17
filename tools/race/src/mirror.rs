//! A mirror beside MirrorMaker 2. Each copies the same node of Kafka to a new node of Chronik.

mod copier;
mod traffic;

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use self::copier::{Copier, Kind};
use self::traffic::{Traffic, VALUE_BYTES};
use crate::cluster::{Cluster, Disks, Layout};
use crate::names::Product;
use crate::numbers::{short, spread};
use crate::options::Options;
use crate::plan::Life;
use crate::process::{Counters, memory_mb};
use crate::programs::{Programs, mirror_maker, target_folder};
use crate::requests::{Topic, at_least, wait_for};
use crate::stats::Spread;
use crate::track::{DataFolder, FOLDER};
use crate::wire::Connection;

const PARTITIONS: i32 = 12;
const BULK: Topic = Topic("bulk", PARTITIONS);
const BULK_RECORDS: u32 = 6_000_000;
/// The group that has stopped in the middle of [`BULK`].
const GROUP: &str = "stopped";
const KILLS: u32 = 20;

/// One race on its way.
struct Race<'a> {
    options: &'a Options,
    /// Of the targets.
    layout: Layout<'a>,
    source: SocketAddr,
    /// In the order in which they were measured.
    figures: Vec<(&'static str, Kind, f64)>,
}

/// All rounds. Returns the table, in Markdown.
pub(crate) fn run(options: &Options) -> Result<String, String> {
    let programs = Programs::prepare(options)?;
    let mut kinds = vec![Kind::Mirror];
    if !options.without_mirror_maker {
        mirror_maker()?;
        kinds.push(Kind::MirrorMaker);
    }
    let dir = options.dir.clone().unwrap_or_else(target_folder);
    let folder = DataFolder::new(dir.join(FOLDER))?;
    let layout = |product| Layout {
        product,
        nodes: 1,
        programs: &programs,
        race: &folder.0,
        network: None,
        disks: Disks::Shared,
    };
    let mut figures = Vec::new();
    for round in 1..=options.rounds() {
        eprintln!("round {round}");
        let kafka = Cluster::start(layout(Product::Kafka), &Life::default())?;
        let mut race = Race {
            options,
            layout: layout(Product::Chronik),
            source: kafka.address(),
            figures,
        };
        race.fill()?;
        kinds.iter().try_for_each(|it| race.copy(*it))?;
        // The second finds a Kafka that has compiled more.
        kinds.reverse();
        race.promote()?;
        race.fail_over(kafka)?;
        figures = race.figures;
    }
    Ok(table(&figures))
}

impl Race<'_> {
    fn fill(&self) -> Result<(), String> {
        self.create(BULK)?;
        let records = BULK_RECORDS / self.options.lengths().divisor;
        let filled =
            Connection::open(self.source).and_then(|mut it| traffic::fill(&mut it, BULK, records));
        filled.map_err(|error| format!("the source can not be filled: {error}"))?;
        let middle = i64::from(records) / i64::from(PARTITIONS) / 2;
        wait_for(self.source, "a commit", |it| BULK.commit(it, GROUP, middle))
    }

    fn copy(&mut self, kind: Kind) -> Result<(), String> {
        let tail = Topic(["tail-0", "tail-1"][kind as usize], PARTITIONS);
        self.create(tail)?;
        let mut copier = Copier::new(kind, self.layout, self.source)?;
        self.first_copy(&mut copier, tail)?;
        let (target, lengths) = (copier.target(), self.options.lengths());
        let traffic = Traffic::start(tail, &[self.source], target);
        thread::sleep(lengths.warm_up);
        traffic.await_progress()?;
        let from = Instant::now();
        thread::sleep(4 * lengths.measure);
        let until = Instant::now();
        for _ in 0..KILLS / lengths.divisor {
            traffic.await_progress()?;
            copier.kill_and_start()?;
        }
        traffic.await_progress()?;
        let seen = traffic.finish()?;
        let figures = [
            (
                "Delay at 5,000 records/s, p50, ms",
                seen.delay_ms(from..until, 0.5),
            ),
            ("The same, p99, ms", seen.delay_ms(from..until, 0.99)),
            ("Records doubled by the kills", seen.doubled),
            ("Records with another offset after them", seen.moved),
        ];
        self.add(kind, &figures);
        Ok(())
    }

    fn first_copy(&mut self, copier: &mut Copier<'_>, tail: Topic) -> Result<(), String> {
        let all = wait_for(self.source, "the source's ends", |it| BULK.records(it))?;
        let (cpu, memory) = (
            Counters::of(&copier.pids()),
            memory_mb(&copier.pids(), "VmRSS"),
        );
        let (began, target) = (Instant::now(), copier.target());
        copier.start(&[BULK, tail])?;
        let reached = |least: f64| {
            let enough = |it: &mut Connection| BULK.records(it).and_then(|it| at_least(it, least));
            wait_for(target, "the first copy", enough).map(|it| (began.elapsed().as_secs_f64(), it))
        };
        let ends = reached(1.0).and_then(|first| Ok((first, reached(all)?)));
        copier.has_started()?;
        let (first, last) = ends.map_err(|it| copier.explain(&it))?;
        let (cpu_s, _) = Counters::of(&copier.pids()).since(&cpu);
        let memory = memory_mb(&copier.pids(), "VmHWM") - memory;
        let offsets = |address| {
            wait_for(address, "the group's offsets", |it| {
                BULK.committed(it, GROUP)
            })
        };
        offsets(target)?;
        // MirrorMaker may correct its first translation.
        thread::sleep(self.options.lengths().idle);
        let figures = [
            ("Time to the first record, s", first.0),
            (
                "First copy from then on, records/s",
                (all - first.1) / (last.0 - first.0),
            ),
            (
                "CPU of copier and target, s for each GB of values",
                cpu_s * 1e9 / all / f64::from(VALUE_BYTES),
            ),
            ("Their peak memory beyond an idle target, MB", memory),
            (
                "Records that a stopped group reads again",
                offsets(self.source)? - offsets(target)?,
            ),
        ];
        self.add(copier.kind, &figures);
        Ok(())
    }

    /// The producer tries the other cluster whenever one refuses it.
    fn promote(&mut self) -> Result<(), String> {
        let topic = Topic("wide", 100);
        self.create(topic)?;
        let mut copier = Copier::new(Kind::Mirror, self.layout, self.source)?;
        copier.start(&[topic])?;
        copier.has_started()?;
        let traffic = Traffic::start(topic, &[self.source, copier.target()], copier.target());
        thread::sleep(self.options.lengths().warm_up);
        traffic.await_progress()?;
        let began = Instant::now();
        copier.command("promote race --all")?;
        traffic.await_progress()?;
        let seen = traffic.finish()?;
        let figures = [
            (
                "Promotion of 100 partitions, pause of the producer, s",
                seen.longest_pause_s(began),
            ),
            ("Records doubled or moved by it", seen.doubled + seen.moved),
        ];
        self.add(Kind::Mirror, &figures);
        Ok(())
    }

    fn fail_over(&mut self, mut kafka: Cluster<'_>) -> Result<(), String> {
        let topic = Topic("vast", 1_000 / self.options.lengths().divisor.cast_signed());
        self.create(topic)?;
        let groups: Vec<_> = (0..100).map(|it| format!("group-{it}")).collect();
        let commit = |source, offset| {
            let all = |it: &mut Connection| {
                groups
                    .iter()
                    .try_for_each(|group| topic.commit(it, group, offset))
            };
            wait_for(source, "commits", all)
        };
        let records = 2 * topic.1.unsigned_abs();
        wait_for(self.source, "records", |it| {
            traffic::fill(it, topic, records)
        })?;
        let mut copier = Copier::new(Kind::Mirror, self.layout, self.source)?;
        copier.start(&[topic])?;
        copier.has_started()?;
        let mut age = Duration::ZERO;
        for offset in 1..=2_i32 {
            commit(self.source, offset.into())?;
            let (began, least) = (Instant::now(), f64::from(offset * topic.1));
            for group in &groups {
                let is_copied = |it: &mut Connection| at_least(topic.committed(it, group)?, least);
                wait_for(copier.target(), "the groups' offsets", is_copied)?;
            }
            age = began.elapsed();
        }
        kafka.kill(1);
        let began = Instant::now();
        copier.command("failover race --accept-data-loss")?;
        wait_for(copier.target(), "a first record", |it| it.produce(topic.0))?;
        let figures = [
            ("Age of the offsets of 100 groups, s", age.as_secs_f64()),
            (
                "Failover of 1,000 partitions, s",
                began.elapsed().as_secs_f64(),
            ),
        ];
        self.add(Kind::Mirror, &figures);
        Ok(())
    }

    fn create(&self, topic: Topic) -> Result<(), String> {
        let create = |it: &mut Connection| it.create_topic(topic.0, topic.1.unsigned_abs(), 1, &[]);
        wait_for(self.source, topic.0, create)?;
        wait_for(self.source, topic.0, |it| topic.records(it).map(drop))
    }

    fn add(&mut self, kind: Kind, figures: &[(&'static str, f64)]) {
        for (title, value) in figures {
            eprintln!("  {kind:?}: {title}: {}", short(*value));
            self.figures.push((title, kind, *value));
        }
    }
}

fn table(figures: &[(&'static str, Kind, f64)]) -> String {
    let mut out = "| Figure | Mirror | MirrorMaker 2 |\n| --- | ---: | ---: |\n".to_owned();
    for (index, (title, ..)) in figures.iter().enumerate() {
        if figures[..index].iter().any(|it| it.0 == *title) {
            continue;
        }
        let [ours, theirs] = [Kind::Mirror, Kind::MirrorMaker].map(|kind| {
            let own = figures.iter().filter(|it| (it.0, it.1) == (title, kind));
            spread(Spread::of(own.map(|it| it.2)))
        });
        let _infallible = writeln!(out, "| {title} | {ours} | {theirs} |");
    }
    out
}

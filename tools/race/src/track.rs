//! The race itself: who runs when.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::Value;

use super::figures::Figures;
use super::filler::Filler;
use super::machine;
use super::numbers::short;
use super::options::Options;
use super::process::{self, words};
use super::programs::{Programs, target_folder};
use super::report::Report;
use super::samples::{Metric, Sample, Samples, System};
use super::server::{BIG_HEAP_GB, Brand, HEAP_GB, Server, remove};
use super::stage::{RUN_DEADLINE, Stage};
use super::workloads::{Kind, Who, Workload, choose, flush_delay, lives};

/// All rounds of the chosen workloads.
pub(super) fn run(options: &Options) -> Result<Report, String> {
    let chosen = choose(&options.only)?;
    let programs = Programs::prepare(options)?;
    process::allow_open_files();
    let data = DataFolder::new(options)?;
    let folder = data.0.clone();
    let machine = machine::facts(&folder);
    let mut track = Track {
        options,
        programs,
        filler: Filler::new(&folder)?,
        folder,
        samples: Samples::default(),
        problems: Vec::new(),
        turn: 0,
        started: Instant::now(),
    };
    let mut round = 0;
    loop {
        round += 1;
        for life in lives(&chosen) {
            let of_life = chosen.iter().filter(|it| it.life == life);
            let of_life = in_turn(round, of_life.copied().collect());
            track.take_turns(round, life, &of_life);
        }
        let report = track.report(round, machine.clone());
        save_so_far(options, &report);
        if round >= options.rounds {
            return Ok(report);
        }
    }
}

/// Keeps what is known after a round.
pub(super) fn save_so_far(options: &Options, report: &Report) {
    let so_far = options
        .dir
        .clone()
        .unwrap_or_else(target_folder)
        .join(SO_FAR);
    let (round, rounds, minutes) = (report.rounds, options.rounds, report.minutes);
    eprintln!("round {round} of {rounds} done after {minutes:.1} min");
    match fs::write(&so_far, report.to_text()) {
        Ok(()) => eprintln!("so far: --from {}", so_far.display()),
        Err(error) => eprintln!("{}: {error}", so_far.display()),
    }
}

/// A folder that is removed whatever comes; only a signal leaves it, to the next race.
pub(super) struct DataFolder(pub(super) PathBuf);

impl DataFolder {
    /// An empty one on the disk that is measured.
    pub(super) fn new(options: &Options) -> Result<Self, String> {
        let folder = options
            .dir
            .clone()
            .unwrap_or_else(target_folder)
            .join(FOLDER);
        remove(&folder)?;
        let problem = |error| format!("{}: {error}", folder.display());
        fs::create_dir_all(&folder).map_err(problem)?;
        // Servers run in folders of their own, and what slows their flushes knows files by their whole names.
        folder.canonicalize().map(Self).map_err(problem)
    }
}

impl Drop for DataFolder {
    fn drop(&mut self) {
        if let Err(problem) = remove(&self.0) {
            eprintln!("{problem}");
        }
    }
}

/// The state between lives.
struct Track<'a> {
    options: &'a Options,
    programs: Programs,
    filler: Filler,
    folder: PathBuf,
    samples: Samples,
    problems: Vec<String>,
    turn: usize,
    started: Instant,
}

impl Track<'_> {
    /// What is known after so many rounds.
    fn report(&self, rounds: usize, machine: Value) -> Report {
        Report {
            nodes: 1,
            machine,
            load_after: machine::load_average(),
            rounds: u64::try_from(rounds).unwrap_or(u64::MAX),
            seconds: self.options.seconds(),
            minutes: self.started.elapsed().as_secs_f64() / 60.0,
            whole: self.options.is_whole(rounds),
            figures: Figures::of(&self.samples),
            samples: self.samples.clone(),
            problems: self.problems.clone(),
            renewed: Vec::new(),
        }
    }

    /// Every server has its life, one after the other; what they find is a pair.
    fn take_turns(&mut self, round: usize, life: &str, workloads: &[Workload]) {
        let rounds = self.options.rounds;
        for brand in BRANDS {
            let share: Vec<_> = workloads
                .iter()
                .filter(|workload| !systems(brand, workload.who).is_empty())
                .copied()
                .collect();
            if share.is_empty() || (brand != Brand::Chronik && !self.options.has_kafka) {
                continue;
            }
            let minutes = self.started.elapsed().as_secs_f64() / 60.0;
            eprintln!("{minutes:5.1} min, round {round} of {rounds}, {life}, {brand:?}");
            if let Err(problem) = self.live(brand, life, &share) {
                self.note(format!("round {round}, {life}, {brand:?}: {problem}"));
            }
        }
        self.turn += PAIRS;
    }

    /// One life of a broker.
    fn live(&mut self, brand: Brand, life: &str, workloads: &[Workload]) -> Result<(), String> {
        calm_down(&self.folder)?;
        self.filler.fill()?;
        let sync_us = machine::device_sync_us(&self.folder)?;
        let programs = self.programs.clone();
        let mut stage = self.start(brand, &programs, (life, "server"))?;
        let system = stage.server.as_it_comes();
        self.add("start", system, (Metric::DeviceSyncUs, sync_us));
        if flush_delay(life).is_zero() {
            self.greet(&mut stage, system)?;
        }
        let lengths = self.options.lengths();
        if workloads.iter().any(Workload::wants_warm_up) {
            stage.warm_up(system, lengths.warm_up.div_f64(warm_up_divisor(brand)))?;
        }
        let mut references = if brand == Brand::Chronik {
            self.references(&programs, life, workloads)?
        } else {
            BTreeMap::new()
        };
        for workload in workloads {
            for system in systems(brand, workload.who) {
                self.measure(&mut stage, workload, *system, sync_us)?;
                if *system == System::Chronik
                    && workload.who.has_reference()
                    && let Some(references) = references.get_mut(&workload.partitions)
                {
                    self.pair(&mut stage, references, workload, sync_us)?;
                }
            }
        }
        if stage.peak_mb > 0.0 {
            let name = format!("memory in {life}");
            self.add(&name, system, (Metric::PeakMb, stage.peak_mb));
        }
        Ok(())
    }

    fn start<'a>(
        &self,
        brand: Brand,
        programs: &'a Programs,
        (life, folder): (&str, &str),
    ) -> Result<Stage<'a>, String> {
        let folder = self.folder.join(folder);
        let server = Server::start(brand, programs, &folder, flush_delay(life))?;
        Ok(Stage::new(server, programs, self.options.lengths()))
    }

    /// The reference servers of a life, by the partitions that their topics have: they know them from the start. They stay
    /// until the end, as the disk and the memory are busy for a while with what goes when a server does.
    fn references<'a>(
        &self,
        programs: &'a Programs,
        life: &str,
        workloads: &[Workload],
    ) -> Result<BTreeMap<u32, [Stage<'a>; 2]>, String> {
        let compared = workloads.iter().filter(|it| it.who.has_reference());
        let partitions: BTreeSet<u32> = compared.map(|it| it.partitions).collect();
        let start = |partitions, keeps_log| {
            let folder = format!("reference-{partitions}-{keeps_log}");
            let brand = Brand::Reference {
                partitions,
                keeps_log,
            };
            self.start(brand, programs, (life, &folder))
        };
        let both = |it| Ok((it, [start(it, false)?, start(it, true)?]));
        partitions.into_iter().map(both).collect()
    }

    /// The reference, right behind Chronik, and both of them again: what is told by tenths is measured within seconds, as
    /// a machine that others share is faster in one minute than in the next. The one with a log comes last.
    fn pair(
        &mut self,
        chronik: &mut Stage<'_>,
        [reference, with_log]: &mut [Stage<'_>; 2],
        workload: &Workload,
        sync_us: f64,
    ) -> Result<(), String> {
        let first = self.turn;
        let mut found = self.measure(reference, workload, System::Reference, sync_us);
        for pair in 1..PAIRS {
            self.turn = first + pair;
            found = found
                .and_then(|()| self.measure(chronik, workload, System::Chronik, sync_us))
                .and_then(|()| self.measure(reference, workload, System::Reference, sync_us));
        }
        found = found
            .and_then(|()| self.measure(with_log, workload, System::KeepingReference, sync_us));
        // Also behind a failure: Kafka's turn is the first.
        self.turn = first;
        found
    }

    /// How long a start takes, and what stands between it and the first record.
    fn greet(&mut self, stage: &mut Stage<'_>, system: System) -> Result<(), String> {
        stage.topic_for(1, system)?;
        let first = stage.server.started.elapsed();
        let millis = |time: Duration| time.as_secs_f64() * 1e3;
        self.add(
            "start",
            system,
            (Metric::ReadyMs, millis(stage.server.ready)),
        );
        self.add("start", system, (Metric::FirstRecordMs, millis(first)));
        Ok(())
    }

    /// Fails when the server is gone; otherwise the next workload may fare better.
    fn measure(
        &mut self,
        stage: &mut Stage<'_>,
        workload: &Workload,
        system: System,
        sync_us: f64,
    ) -> Result<(), String> {
        calm_down(&self.folder)?;
        self.filler.fill()?;
        let found = match stage.measure(workload, system) {
            Ok(found) => found,
            Err(problem) => {
                self.note(format!("{}, {}: {problem}", workload.id, system.title()));
                return if stage.server.answers() {
                    Ok(())
                } else {
                    Err(format!("gone after {}", workload.id))
                };
            }
        };
        let words: Vec<_> = found
            .iter()
            .map(|(metric, value)| format!("{} {}", metric.title(), short(*value)))
            .collect();
        eprintln!(
            "  {}, {}: {}",
            workload.id,
            system.title(),
            words.join("; ")
        );
        for (metric, value) in found {
            self.add(workload.id, system, (metric, value));
            let syncs = matches!(
                system,
                System::Chronik | System::KafkaSync | System::Reference
            );
            if metric == Metric::P50Ms && syncs && workload.id == SINGLE {
                let beyond = value - sync_us / 1e3;
                self.add(workload.id, system, (Metric::P50AboveSyncMs, beyond));
            }
        }
        Ok(())
    }

    fn add(&mut self, workload: &str, system: System, (metric, value): (Metric, f64)) {
        // Without the kernel's statistics of threads no work takes any time.
        let is_unknown = metric == Metric::CpuPerMillion && value <= 0.0;
        if !value.is_finite() || is_unknown {
            let (who, what) = (system.title(), metric.title());
            return self.note(format!("{workload}, {who}: {what} is {value}"));
        }
        self.samples.add(Sample {
            workload: workload.to_owned(),
            system,
            metric,
            turn: self.turn,
            value,
        });
    }

    fn note(&mut self, problem: String) {
        eprintln!("  NOT MEASURED: {problem}");
        self.problems.push(problem);
    }
}

/// Loads change places from round to round, as the later ones find a JVM that has compiled more. Where things are
/// created or killed the order matters.
fn in_turn(round: usize, mut workloads: Vec<Workload>) -> Vec<Workload> {
    let only_loads = workloads.iter().all(|it| matches!(it.kind, Kind::Timed(_)));
    if only_loads && round.is_multiple_of(2) {
        workloads.reverse();
    }
    workloads
}

/// What a server stands for in a workload, in the order in which it runs.
const fn systems(brand: Brand, who: Who) -> &'static [System] {
    match (brand, who) {
        (Brand::Chronik, Who::AsTheyCome | Who::Syncing) => &[System::Chronik],
        (Brand::Chronik, Who::Everybody | Who::WithBigHeap | Who::Brokers) => {
            &[System::Chronik, System::ChronikLazy]
        }
        (Brand::Kafka { heap_gb: HEAP_GB }, Who::AsTheyCome) => &[System::Kafka],
        (Brand::Kafka { heap_gb: HEAP_GB }, Who::Everybody | Who::WithBigHeap | Who::Brokers) => {
            &[System::KafkaSync, System::Kafka]
        }
        (Brand::Kafka { heap_gb: HEAP_GB }, Who::Syncing) => &[System::KafkaSync],
        (Brand::Kafka { .. }, Who::WithBigHeap) => &[System::KafkaBigHeap],
        (Brand::Reference { .. }, _) => &[System::Reference],
        (Brand::Kafka { .. }, Who::Everybody | Who::Syncing | Who::Brokers | Who::AsTheyCome) => {
            &[]
        }
    }
}

/// A JVM compiles for seconds; everything else is warm when its files and connections are.
const fn warm_up_divisor(brand: Brand) -> f64 {
    match brand {
        Brand::Kafka { .. } => 1.0,
        Brand::Chronik | Brand::Reference { .. } => 4.0,
    }
}

/// Nobody pays for what the one before has left to write.
pub(super) fn calm_down(folder: &Path) -> Result<(), String> {
    let command = words(["sync", "-f", &folder.display().to_string()]);
    process::run(&command, folder, RUN_DEADLINE)
}

/// Who has a life for a whole group of workloads. The reference is measured beside Chronik.
const BRANDS: [Brand; 3] = [
    Brand::Chronik,
    Brand::Kafka { heap_gb: HEAP_GB },
    Brand::Kafka {
        heap_gb: BIG_HEAP_GB,
    },
];
/// How often Chronik and the reference are measured in a round. Each pair is a turn of its own; Kafka's is the first.
const PAIRS: usize = 2;
/// Below the folder that is asked for; it is removed whatever is in it.
const FOLDER: &str = "chronik-race-data";
/// A race of an hour may be ended early without losing its rounds.
const SO_FAR: &str = "chronik-race.json";
const SINGLE: &str = "P1 c=1";

#[cfg(test)]
mod tests {
    use super::super::workloads::WORKLOADS;
    use super::{BRANDS, Brand, System, Who, systems};

    #[test]
    fn every_workload_has_all_of_its_systems_once() {
        for workload in WORKLOADS {
            let all = BRANDS
                .iter()
                .flat_map(|brand| systems(*brand, workload.who));
            let mut all: Vec<_> = all.copied().collect();
            all.extend(workload.who.has_reference().then_some(System::Reference));
            let expected = match workload.who {
                Who::WithBigHeap => 6,
                Who::Everybody => 5,
                Who::Brokers => 4,
                Who::Syncing => 3,
                Who::AsTheyCome => 2,
            };
            assert_eq!(all.len(), expected, "{}", workload.id);
            for system in &all {
                let times = all.iter().filter(|it| *it == system).count();
                assert_eq!(times, 1, "{} {system:?}", workload.id);
            }
        }
    }

    #[test]
    fn syncing_comes_before_its_opposite() {
        let both = systems(Brand::Kafka { heap_gb: 1 }, Who::Brokers);
        assert_eq!(both, [System::KafkaSync, System::Kafka]);
    }
}

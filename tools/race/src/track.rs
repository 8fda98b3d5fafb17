//! The rounds of a race, and what the races of one node and of three share.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, Disks, Layout};
use crate::figures::{Figures, Sample};
use crate::filler::Filler;
use crate::names::{Metric, Product, Race, System};
use crate::numbers::short;
use crate::options::Options;
use crate::plan::{Life, Plan};
use crate::process::Counters;
use crate::programs::{Programs, target_folder};
use crate::report::{self, Report};
use crate::three::{self, Clients, Network};
use crate::{machine, one, process};

/// Below the folder that is asked for; it is removed whatever is in it.
pub(crate) const FOLDER: &str = "chronik-race-data";
/// A race of an hour may be ended early without losing its rounds.
const SO_FAR: &str = "chronik-race.json";
/// A warm-up ends when the compilers of the JVMs take less than this, on average.
const QUIET_CORES_PER_NODE: f64 = 0.05;

/// A race on its way.
pub(crate) struct Track<'a> {
    pub(crate) options: &'a Options,
    /// Of Chronik. Other products begin with a copy of it.
    pub(crate) layout: Layout<'a>,
    pub(crate) filler: Filler,
    /// Java's producers and consumers, once a workload has needed them.
    pub(crate) clients: Option<Clients>,
    pub(crate) report: Report,
    /// From 1.
    pub(crate) round: usize,
    /// Values of one turn are a pair.
    pub(crate) turn: usize,
    pub(crate) started: Instant,
}

/// All rounds of the chosen workloads.
pub(crate) fn run(options: &Options) -> Result<Report, String> {
    let race = options.race();
    let plan = Plan::of(race);
    let mut lives = if options.is_for_manual() {
        plan.for_manual(options.rounds())
    } else {
        plan.choose(&options.only)?
    };
    let are_shared = options.day || options.before.is_some();
    for life in lives.iter_mut().filter(|it| are_shared || it.is_java()) {
        life.share_rounds(options.rounds());
    }
    let programs = Programs::prepare(options)?;
    let is_apart = lives.iter().any(Life::is_apart) && three::enter_namespaces()?;
    process::allow_open_files()?;
    let dir = options.dir.clone().unwrap_or_else(target_folder);
    let folder = DataFolder::new(dir.join(FOLDER))?;
    let network = is_apart.then(|| Network::new(&folder.0)).transpose()?;
    let mut track = Track {
        options,
        layout: Layout {
            product: Product::Chronik,
            nodes: race.nodes(),
            programs: &programs,
            race: &folder.0,
            network: network.as_ref(),
            disks: Disks::Shared,
        },
        filler: Filler::new(&folder.0)?,
        clients: None,
        report: Report {
            race,
            warm_up_s: options.day.then(|| options.warm_up().as_secs()),
            machine: machine::facts(&folder.0),
            seconds: options.seconds(),
            ..Report::default()
        },
        round: 0,
        turn: 0,
        started: Instant::now(),
    };
    for round in 1..=options.rounds() {
        track.round = round;
        for life in lives.iter().filter(|it| round == 1 || it.rounds.is_none()) {
            match race {
                Race::One => one::take_turns(&mut track, life),
                Race::Three | Race::Day => three::take_turns(&mut track, life),
            }
        }
        let (report, so_far) = (&mut track.report, dir.join(SO_FAR));
        (report.rounds, report.whole) = (round, options.is_whole(round));
        report.minutes = track.started.elapsed().as_secs_f64() / 60.0;
        report.load_average_after = machine::load_average();
        report.figures = Figures::of(&report.samples);
        match report::write_all(&so_far, std::slice::from_ref(report)) {
            Ok(()) => eprintln!("round {round} is done; so far: --from {}", so_far.display()),
            Err(problem) => eprintln!("{problem}"),
        }
    }
    Ok(track.report)
}

impl Track<'_> {
    /// Lets these products live. A failure ends only this life.
    pub(crate) fn live(
        &mut self,
        products: &[Product],
        life: &Life,
        work: impl FnOnce(&mut Self) -> Result<(), String>,
    ) {
        let names = Vec::from_iter(products.iter().map(|it| format!("{it:?}")));
        let what = format!(
            "round {}, {}, from {} on",
            self.round,
            names.join(" and "),
            life.workloads[0].id
        );
        eprintln!(
            "{:5.1} min, {what}",
            self.started.elapsed().as_secs_f64() / 60.0
        );
        let turn = self.turn;
        if let Err(problem) = work(self) {
            self.note(format!("{what}: {problem}"));
        }
        self.turn = turn;
    }

    /// Notes how long a synced write takes now, and returns it in microseconds.
    pub(crate) fn probe_disk(&mut self, product: Product) -> Result<f64, String> {
        let sync_us = machine::device_sync_us(self.layout.race)?;
        self.add(
            "start",
            product.with_defaults(),
            &[(Metric::DeviceSyncUs, sync_us)],
        );
        Ok(sync_us)
    }

    /// Runs the loads, each for its time, and repeats them while a JVM compiles. A quick race has one pass.
    pub(crate) fn warm_up(
        &self,
        cluster: &Cluster<'_>,
        topic: &str,
        loads: &[(&str, Duration)],
        most_passes: usize,
    ) -> Result<(), String> {
        let run = |&(load, length)| cluster.bench().run_for(topic, load, length).map(drop);
        self.repeat_while_compiling(cluster, most_passes, &|| loads.iter().try_for_each(run))
    }

    /// The same for any load.
    pub(crate) fn repeat_while_compiling(
        &self,
        cluster: &Cluster<'_>,
        most_passes: usize,
        load: &dyn Fn() -> Result<(), String>,
    ) -> Result<(), String> {
        let pids = cluster.pids();
        for pass in 1..=most_passes {
            let (before, began) = (Counters::of_compilers(&pids), Instant::now());
            // The load leaves the compilers a third of two cores otherwise.
            process::with_compilers_first(&pids, load)?;
            let seconds = began.elapsed().as_secs_f64();
            let cores = Counters::of_compilers(&pids).since(&before).0 / seconds;
            eprintln!("  warm-up {pass}: {seconds:.0} s, compilers took {cores:.2} cores");
            if self.options.quick || cores < QUIET_CORES_PER_NODE * f64::from(self.layout.nodes) {
                break;
            }
        }
        Ok(())
    }

    /// Runs the loads that only this life needs as a warm-up. In a full race, Kafka gets a minute of each.
    pub(crate) fn warm_up_more(
        &self,
        cluster: &mut Cluster<'_>,
        life: &Life,
    ) -> Result<(), String> {
        let share = if cluster.product() == Product::Kafka {
            13.0
        } else {
            1.0
        };
        for load in &life.warm_up {
            let (topic, length) = (cluster.plain_topic(6)?, self.options.lengths().warm_up);
            cluster
                .bench()
                .run_for(&topic, load, length.mul_f64(share))?;
        }
        Ok(())
    }

    /// Keeps and prints the values of a measurement.
    pub(crate) fn add(&mut self, workload: &str, system: System, found: &[(Metric, f64)]) {
        let (who, mut words) = (system.title(), Vec::new());
        for (index, &(metric, value)) in found.iter().enumerate() {
            if !value.is_finite() || (value <= 0.0 && !metric.may_be_zero()) {
                self.note(format!("{workload}, {who}: {} is {value}", metric.title()));
                continue;
            }
            words.push(format!("{} {}", metric.title(), short(value)));
            // Of several kills in a round, the first is a pair with Kafka's.
            let earlier = found[..index].iter().filter(|it| it.0 == metric).count();
            let turn = self.turn + earlier * self.options.rounds();
            self.report.samples.push(Sample {
                workload: workload.to_owned(),
                system,
                metric,
                turn,
                value,
            });
        }
        eprintln!("  {workload}, {who}: {}", words.join("; "));
    }

    /// Keeps and prints why something was not measured.
    pub(crate) fn note(&mut self, problem: String) {
        eprintln!("  NOT MEASURED: {problem}");
        self.report.problems.push(problem);
    }
}

/// A folder that is removed whatever comes; only a signal leaves it, to the next race.
pub(crate) struct DataFolder(pub(crate) PathBuf);

impl DataFolder {
    pub(crate) fn new(folder: PathBuf) -> Result<Self, String> {
        crate::remove(&folder)?;
        fs::create_dir_all(&folder).map_err(crate::at(&folder))?;
        // Servers run in folders of their own, and what slows their flushes knows files by their whole names.
        folder.canonicalize().map(Self).map_err(crate::at(&folder))
    }
}

impl Drop for DataFolder {
    fn drop(&mut self) {
        if let Err(problem) = crate::remove(&self.0) {
            eprintln!("{problem}");
        }
    }
}

//! What drills and the soak share: a cluster as operators have it, with the steady client.

use std::cell::RefCell;
use std::rc::Rc;

use chronik_model::Mono;

use super::setup::pick;
use super::{Pace, Setup, panics, whereabouts};
use crate::actor::ActorInput;
use crate::checker::{Calm, Rule, Violation};
use crate::client::dice::{Dice, MS};
use crate::client::script::{Client, Terms};
use crate::client::steady::{self, Meter, SteadyTopic};
use crate::host::Host;
use crate::random::{Purpose, Seed};
use crate::world::{Trace, Watch, World};

pub(super) const SECOND: u64 = 1_000 * MS;

/// A cluster with the steady client, for a drill or the soak.
#[derive(Debug)]
pub(super) struct Stand {
    pub(super) world: World,
    pub(super) meter: Rc<RefCell<Meter>>,
    pub(super) calm: Rc<RefCell<Calm>>,
}

impl Stand {
    /// Brokers that are about to start. `watch` makes the watch around the checker of calm.
    pub(super) fn new(
        (seed, setup): (Seed, &Setup),
        trace: Trace,
        watch: impl FnOnce(Rc<RefCell<Calm>>) -> Box<dyn Watch>,
    ) -> Self {
        let calm = Rc::default();
        let watch = watch(Rc::clone(&calm));
        Self {
            world: World::new(seed, &Rc::new(setup.clone()), trace, watch),
            meter: Rc::default(),
            calm,
        }
    }

    /// Plays. A panic is a violation.
    pub(super) fn play(
        &mut self,
        act: impl FnOnce(&mut Self) -> Result<(), Violation>,
    ) -> Option<Violation> {
        let played = panics::caught(|| act(self));
        let panicked = |words| Err(self.broken(Rule::Panicked, words));
        played.unwrap_or_else(panicked).err()
    }

    /// Waits for the cluster, and has the client create its topics.
    pub(super) fn begin(&mut self, seed: Seed, topics: Vec<SteadyTopic>) -> Result<(), Violation> {
        let serves = |world: &World| world.hosts().iter().all(Host::serves) && world.is_whole();
        self.wait(30 * SECOND, (Rule::Stuck, "the first start"), serves)?;
        let brokers = u16::try_from(self.world.hosts().len()).unwrap_or(u16::MAX);
        let dice = Dice::new(seed.stream(Purpose::Actor, 0));
        let meter = Rc::clone(&self.meter);
        let script = async move |it: &mut Client| steady::run(it, &meter, &topics).await;
        let client = Terms::new(brokers, dice).play("steady client", script);
        self.world.enter(client);
        self.drain()
    }

    /// The client writes a record in this time on average, or none.
    pub(super) fn pace(&mut self, gap_ns: Option<u64>) {
        self.meter.borrow_mut().gap_ns = gap_ns;
        self.world.tell_all(&ActorInput::Tick);
    }

    /// Lets time pass.
    pub(super) fn pass(&mut self, time_ns: u64) -> Result<(), Violation> {
        let end = Mono(self.world.now().0 + time_ns);
        self.world.run_until(end, |_| false);
        let seen = self.meter.borrow_mut().violation.take();
        let first = self.world.violation().cloned().or(seen);
        first.map_or(Ok(()), Err)
    }

    /// Stops the client, and waits until all its records are acknowledged and read.
    pub(super) fn drain(&mut self) -> Result<(), Violation> {
        self.pace(None);
        let meter = Rc::clone(&self.meter);
        let is_done = |_: &World| meter.borrow().is_drained;
        self.wait(60 * SECOND, (Rule::Stuck, "the client waits"), is_done)
    }

    /// Waits until nobody is demoted, and every partition has a full ISR and its preferred leader.
    pub(super) fn wait_for_return(&mut self, most_ns: u64) -> Result<(), Violation> {
        let is_back = |world: &World| {
            let view = world.hosts().iter().find_map(Host::view);
            let mut partitions = view.into_iter().flat_map(|it| it.image.partitions());
            world.is_whole()
                && !view.is_some_and(|it| it.image.has_demotions())
                && partitions.all(|(_, it)| it.leader == it.replicas.first().copied())
        };
        self.wait(most_ns, (Rule::NotBack, "all nodes are well"), is_back)
    }

    pub(super) const fn broken(&self, rule: Rule, what: String) -> Violation {
        Violation::new(rule, self.world.now(), what)
    }

    /// Lets time pass until `is_over`. After `most_ns` the rule is broken.
    pub(super) fn wait(
        &mut self,
        most_ns: u64,
        (rule, name): (Rule, &str),
        is_over: impl Fn(&World) -> bool,
    ) -> Result<(), Violation> {
        const LOOK_NS: u64 = SECOND / 4;
        for _ in 0..most_ns / LOOK_NS {
            if is_over(&self.world) {
                return Ok(());
            }
            self.pass(LOOK_NS)?;
        }
        let what = format!("{name} for {} s", most_ns / SECOND);
        Err(self.broken(rule, format!("{what}: {}", whereabouts(&self.world))))
    }
}

/// Brokers with quick disks and links, and the default settings but for their number of replicas.
pub(super) fn setup(seed: Seed, brokers: u16, replicas: u16) -> Setup {
    let mut rng = seed.stream(Purpose::Sickness, 0);
    let mut setup = Setup {
        brokers,
        hardware: Some(crate::run::Hardware::roomy(
            pick(&mut rng, &[1, 2, 4]),
            pick(&mut rng, &[1, 2]),
        )),
        max_pipelined: 256,
        journal_files: 4,
        journal_file_bytes: 1 << 20,
        tail_bytes: 1 << 20,
        write_back_bytes: 64 << 10,
        bulk_bytes: 1 << 20,
        journaled_batch_bytes: 32 << 10,
        lent_batch_bytes: 1 << 20,
        settings: Vec::new(),
        pace: Pace {
            message_ns: 20_000,
            slow_class: None,
            network_ns: pick(&mut rng, &[50_000, 100_000, 1_000_000]),
            jitter_ns: 100_000,
            cut_percent: 0,
            journal_ns: pick(&mut rng, &[1_000_000, 1_000_000, 4_000_000]),
            disk_ns: 1_000_000,
            checkpoint_ns: 0,
            throughput: None,
            skew_ppm: 0,
        },
        ..Setup::draw(seed, 0)
    };
    setup.set("default.replication.factor", replicas);
    // These runs are held to promises about the replicas that they begin with.
    setup.set("chronik.balance.mode", "off");
    setup
}

/// The time that so many of a hundred do not exceed; 0 without any.
pub(super) fn percentile(values: impl Iterator<Item = u64>, percent: usize) -> u64 {
    let mut sorted: Vec<u64> = values.collect();
    sorted.sort_unstable();
    let place = sorted.len().saturating_sub(1) * percent / 100;
    sorted.get(place).copied().unwrap_or(0)
}

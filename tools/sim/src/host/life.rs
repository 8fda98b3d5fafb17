//! How a broker's processes begin and end.

use chronik_model::rng::Rng;
use chronik_model::{Level, Mono, TopicPartition};
use chronik_node::{Shard, Started, Threads};
use chronik_sim_disk::Crash;
use chronik_storage::recovery::RecoveryReport;

use super::node::{From, Moment, Node};
use super::process::{self, Ending};
use super::start;
use super::{Ambush, Damaged, Host, HostEvent, Machine, State, Wanted};
use crate::checker::{Excuse, Rule, Violation};
use crate::history::Happening;
use crate::run::Hardware;
use crate::world::{Event, Loss, Note, Stage};

/// A broker that can not be started for what its disk does is tried again after this time.
const RESTART_NS: u64 = 500_000_000;
/// A broker whose directory is offline gets a new life within this time.
const REPLACE_NS: u64 = 2_000_000_000;
/// Changes to the disk within which a recovery is crashed.
const RECOVERY_CHANGES: u64 = 40;

impl Host {
    /// Starts a process.
    pub(crate) fn start(&mut self, stage: &mut Stage) {
        if self.is_up() {
            return;
        }
        self.life += 1;
        self.replacing = false;
        self.state = State::Idle;
        stage.count("starts");
        stage.note(Note::Starts(self.id));
        let crash = self
            .ambush
            .take_if(|ambush| ambush.wanted == Wanted::Recovery);
        if let Some(ambush) = crash {
            let within = Rng::new(ambush.fault.seed).below(RECOVERY_CHANGES);
            let at = self.disk.operations() + 1 + within;
            self.disk.faults().crash_at = Some(at);
        }
        let excused = self.disk_is_faulty();
        let now = self.clocks.read(stage.now);
        // The kernel may have needed the memory for something else meanwhile.
        if self.disk_rng.below(2) == 0 && self.disk.evict() {
            stage.happened(Happening::Forgotten);
            stage.lost(self.id, Loss::Cache);
        }
        let drawn = || Hardware::draw(&mut self.schedule_rng, self.setup.brokers > 1);
        self.hardware = self.setup.hardware.unwrap_or_else(drawn);
        let Threads { frontends, shards } = self.hardware.threads;
        let line = format!(
            "has {shards} shards, {frontends} frontends and a budget of {} bytes",
            self.hardware.memory_bytes
        );
        stage.note(Note::Says(self.id, line.into()));
        let (disk, chance) = (&mut self.disk, &mut self.product_rng);
        let started = start::start(disk, (&self.setup, self.hardware), self.id, now, chance);
        if let Some(ambush) = crash {
            if self.disk.is_crashed() {
                return self.die_recovering(stage, ambush);
            }
            self.disk.faults().crash_at = None;
        }
        match started {
            Ok(started) => self.live(stage, started),
            Err(reason) => self.could_not_start(stage, reason, excused),
        }
    }

    fn die_recovering(&mut self, stage: &mut Stage, ambush: Ambush) {
        stage.count("crashes-recovery");
        let mut rng = Rng::new(ambush.fault.seed);
        let power = rng.below(2) == 0;
        self.die(stage, power, ambush.fault.lasts_ns, &mut rng);
    }

    /// What a server does that finds its disk in no state to be served from: it ends, and says why.
    fn could_not_start(&mut self, stage: &mut Stage, reason: String, excused: bool) {
        stage.count("recoveries-failed");
        // A voter that has lost its vote with its checkpoints does not guess it. The operator empties its directory.
        let has_lost_vote = self.setup.brokers > 1
            && self.damaged == Some(Damaged::Checkpoints)
            && reason.starts_with("metadata")
            && !excused;
        if has_lost_vote {
            self.replace_disk(stage);
        }
        let excuses = &stage.excuses;
        if excuses.grant(Excuse::FailingDisk, excused)
            || excuses.grant(Excuse::LostVote, has_lost_vote)
        {
            stage.note(Note::Says(self.id, reason.into()));
            self.start_after(stage, RESTART_NS);
            return;
        }
        let what = format!("broker {} can not be started: {reason}", self.id.0);
        stage.judge(Err(Violation::new(Rule::Stuck, stage.now, what)));
    }

    /// Only the checkpoints of a disk know the producers of the batches that it has evicted.
    fn tell_forgotten_producers(&self, stage: &mut Stage, shards: &[Shard]) {
        for log in shards.iter().flat_map(Shard::unclaimed) {
            let is_tiered = (stage.bucket.as_ref()).is_some_and(|it| it.has_objects(log.partition));
            if is_tiered && log.local_start.0 > 0 {
                let place = log.partition.into();
                stage.happened(Happening::BeganAnew(place, self.id, log.local_start.0));
            }
        }
    }

    /// Other replicas and the bucket know where a log ends. Without them only its files do.
    fn tell_forgotten_end(&self, stage: &mut Stage, started: &Started) {
        let is_known = |partition: &TopicPartition| {
            let mut logs = started.shards.iter().flat_map(Shard::unclaimed);
            let log = logs.find(|log| log.partition == *partition);
            let has_end = log.is_some_and(|log| log.log_end.0 > 0)
                || (stage.bucket.as_ref()).is_some_and(|it| it.has_objects(*partition));
            // Large batches bypass the journal, so what it still has of a removed segment may have a gap.
            let has_gap = started.report.gaps.contains(partition);
            self.setup.brokers > 1 || (has_end && !has_gap)
        };
        if let Some(partition) = stage.fileless.values().copied().find(|it| !is_known(it)) {
            stage.excuses.grant(Excuse::ForgottenEnd, true);
            stage.happened(Happening::EndForgotten(partition.into()));
        }
    }

    fn live(&mut self, stage: &mut Stage, (started, level): (Started, Level)) {
        self.count_recovery(stage, &started.report);
        for line in &started.report.warnings {
            stage.note(Note::Warns(self.id, line.as_str().into()));
        }
        let damaged = self.damaged == Some(Damaged::Checkpoints);
        if started.report.rebuilt && damaged {
            stage.happened(Happening::Rebuilt);
            self.tell_forgotten_producers(stage, &started.shards);
            self.tell_forgotten_end(stage, &started);
        }
        self.tell_damage_in_active_segments(stage);
        let logs = started.shards.iter().flat_map(Shard::unclaimed);
        for log in logs.filter(|log| log.failed.is_some()) {
            stage.happened(Happening::Offline(log.partition.into(), log.log_end.0));
        }
        let delays = self.delays();
        let (mut node, wanted) = Node::new(started, &self.setup, (self.id, self.hardware), delays);
        node.marks.durable = level;
        node.remote = self.new_remote();
        node.staging = self.new_staging(&node.memory);
        if let Some(bucket) = &mut stage.bucket {
            bucket.see_recovered((self.id, self.life), &node.shards);
        }
        self.state = State::Up(Box::new(node));
        self.audit_transactions(stage);
        let moment = self.moment(stage);
        if let State::Up(node) = &mut self.state {
            node.deliver(stage, &moment, From::Quorum, wanted);
            if self.setup.brokers > 1 {
                // Nobody says anything before the first election.
                let deadline = node.quorum.deadline();
                node.arm(stage, &moment, Machine::Quorum, deadline);
            }
        }
        if self.sickness.is_full(stage.now) {
            self.tell_of_space(stage, super::faults::LOW_SPACE);
        } else {
            self.tell_remote_of_space(stage, chronik_tier::replica::Space::Enough);
        }
    }

    fn count_recovery(&self, stage: &mut Stage, report: &RecoveryReport) {
        let counters = &mut stage.counters;
        counters.add("recoveries", u64::from(report.frames > 0));
        counters.add("recoveries-clean", u64::from(report.clean));
        counters.add("recoveries-torn", u64::from(report.torn));
        counters.add(
            "recoveries-rebuilt",
            u64::from(report.rebuilt && self.life > 1),
        );
        counters.add("frames-recovered", report.frames);
        counters.add("batches-recovered", report.batches);
    }

    /// What follows from any step of the process as a whole.
    pub(super) fn after_step(&mut self, stage: &mut Stage, moment: &Moment) {
        let State::Up(node) = &mut self.state else {
            return;
        };
        if !self.serves && node.registered && node.ending == Ending::No {
            node.open_frontends(start::identity(self.id, &self.setup));
            if self.setup.has_access {
                node.guard(stage);
            }
            node.tell_of_view(stage, moment);
            self.serves = true;
            stage.note(Note::Serves(self.id, self.life));
            stage.happened(Happening::Serves { life: self.life });
        }
        node.carry_memory_news(stage, moment);
        if node.halted {
            return self.replace(stage);
        }
        if node.directory.is_offline() && !std::mem::replace(&mut self.replacing, true) {
            let at = Mono(stage.now.0 + 1 + self.disk_rng.below(REPLACE_NS));
            let event = Event::Replace(self.id, self.life);
            stage.schedule.push(at, event);
        }
        node.go_on_ending(stage, moment);
        let ending = node.ending;
        self.spring(stage);
        match ending {
            Ending::Over { clean: true } => self.end_in_order(stage),
            // What was not written back is in the journal: as after a crash.
            Ending::Over { clean: false } => self.replace(stage),
            Ending::No
            | Ending::Asked
            | Ending::Draining
            | Ending::FrontendsGone
            | Ending::Alone
            | Ending::JournalEnds
            | Ending::JournalGone => {}
        }
    }

    /// The operator gives a broker that is of no use any more a new life.
    pub(crate) fn replace(&mut self, stage: &mut Stage) {
        if self.is_up() {
            let mut rng = Rng::new(self.disk_rng.next_u64());
            self.die(stage, false, 0, &mut rng);
        }
    }

    fn end_in_order(&mut self, stage: &mut Stage) {
        stage.count("stops-clean");
        self.state = State::Idle;
        self.serves = false;
        // Whoever watches its machines will see others.
        stage.happened(Happening::Died { power: false });
        stage.lost(self.id, Loss::Process);
        let pause = self.disk_rng.below(RESTART_NS);
        self.start_after(stage, pause);
    }

    /// The process dies, or the machine, in the middle of whatever it does; after a time it is
    /// started again.
    pub(crate) fn die(&mut self, stage: &mut Stage, power: bool, lasts_ns: u64, rng: &mut Rng) {
        let was_dark = matches!(self.state, State::Dark);
        if let State::Up(node) = &self.state {
            if let Some(write) = &node.writing {
                process::tear(write, &mut self.disk, rng);
            }
            if node.marks.writing > Some(node.marks.initial) {
                stage.count("crashes-between-raise-and-mark");
            }
            if node.journal.die(&mut self.disk, rng) {
                stage.count("crashes-journal-write-underway");
            }
            if node.pool.die(&mut self.disk, rng) {
                stage.count("crashes-disk-write-underway");
            }
        }
        self.disk
            .crash(if power { Crash::Power } else { Crash::Kill }, rng);
        stage.count(if power {
            "crashes-power"
        } else {
            "crashes-process"
        });
        if self.is_sick(stage.now) {
            stage.count("sick-and-dies");
        }
        stage.note(Note::Died(self.id, power));
        stage.happened(Happening::Died { power });
        stage.lost(self.id, if power { Loss::Cache } else { Loss::Process });
        let id = self.id;
        stage.on_network(|network, times| {
            if power {
                network.machine_died(id, rng);
            } else {
                network.process_died(times, id, rng);
            }
        });
        let dark = power || was_dark;
        self.state = if dark { State::Dark } else { State::Idle };
        self.serves = false;
        if self.paused_until > stage.now {
            // The pause ends with the process.
            stage.watch.out_of_touch(stage.now, id, stage.now);
        }
        self.paused_until = Mono(0);
        self.stalled_until = Mono(0);
        self.hangs_until = Mono(0);
        stage.watch.hangs(stage.now, self.id, stage.now);
        self.ambush = self
            .ambush
            .filter(|ambush| ambush.wanted == Wanted::Recovery);
        self.start_after(stage, lasts_ns);
    }

    /// Has the broker started later, where nothing else starts it before.
    pub(super) fn start_after(&self, stage: &mut Stage, after_ns: u64) {
        let at = Mono(stage.now.0 + 1 + after_ns);
        stage.schedule.push(at, Event::Start(self.id, self.life));
    }

    /// The moment may be the one that a crash waits for.
    fn spring(&mut self, stage: &mut Stage) {
        let (State::Up(node), Some(ambush)) = (&self.state, &mut self.ambush) else {
            return;
        };
        let within = match ambush.wanted {
            Wanted::Journal if node.journal.is_writing() => self.setup.pace.journal_ns,
            Wanted::Segment if !node.pool.is_idle() => self.setup.pace.disk_ns,
            Wanted::Journal | Wanted::Segment | Wanted::Recovery => return,
        };
        if std::mem::replace(&mut ambush.sprung, true) {
            return;
        }
        let mut rng = Rng::new(ambush.fault.seed);
        let power = rng.below(2) == 0;
        let at = Mono(stage.now.0 + 1 + rng.below(within / 8));
        self.moment(stage).at(stage, at, HostEvent::Die { power });
    }
}

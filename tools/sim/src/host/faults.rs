//! What goes wrong with one broker.

use chronik_model::Mono;
use chronik_model::rng::Rng;
use chronik_node::ShardInput;
use chronik_sim_disk::{Action, Crash, Failure, Fault as DiskFault, Faults, SimDisk};
use chronik_storage::checkpoint::CHECKPOINT_PATHS;
use chronik_storage::disk::DiskErrorKind;
use chronik_storage::store::FreeSpace;
use chronik_tier::replica::Space;

use super::node::From;
use super::process::Ending;
use super::sickness::Sickness;
use super::{Ambush, Damaged, Host, State, Wanted};
use crate::history::Happening;
use crate::plan::{Fault, FaultKind};
use crate::world::{Event, Loss, Stage};

/// A full disk leaves the coordinators so little that they use it up in some runs.
pub(super) const LOW_SPACE: FreeSpace = FreeSpace::Low {
    allowed_bytes: 4 << 10,
    compaction_bytes: 4 << 10,
};

const HOUR_MS: i64 = 3_600_000;

impl Host {
    /// A fault begins. False where there is nothing that it could hit.
    pub(crate) fn afflict(&mut self, stage: &mut Stage, fault: Fault, number: u32) -> bool {
        let mut rng = Rng::new(fault.seed);
        let (lasts_ns, until) = (fault.lasts_ns, Mono(stage.now.0 + fault.lasts_ns));
        match fault.kind {
            FaultKind::Crash if self.is_up() => self.die(stage, false, lasts_ns, &mut rng),
            FaultKind::Crash => return false,
            FaultKind::Power | FaultKind::Blackout => self.die(stage, true, lasts_ns, &mut rng),
            FaultKind::Torn => self.lie_in_wait(fault, &mut rng),
            FaultKind::Fsync => self.fail_once(Action::Sync, &mut rng),
            FaultKind::Journal => self.fail_journal(&mut rng),
            FaultKind::Io => {
                let action = [Action::Write, Action::Read, Action::SyncDirectory];
                self.fail_once(action[draw(&mut rng, 3)], &mut rng);
            }
            FaultKind::Full => self.fill(stage, until, number, &mut rng),
            FaultKind::Slow => {
                self.disk_factor = [10, 100, 1_000][draw(&mut rng, 3)];
                // In a cluster a full journal is a reason to demote the broker.
                self.holds_checkpoints = self.setup.brokers == 1;
                self.ends(stage, until, number);
            }
            FaultKind::Rot => return self.rot(stage, &mut rng),
            FaultKind::Checkpoint => return self.harm_checkpoint(stage, &fault, &mut rng),
            FaultKind::Misdirect => self.misdirect(&mut rng),
            FaultKind::Reset => {
                let id = self.id;
                let count = stage.on_network(|network, times| network.reset(times, id, &mut rng));
                stage.counters.add("resets", count);
                return count > 0;
            }
            FaultKind::HalfOpen => {
                let id = self.id;
                return stage.on_network(|network, times| network.halve(times, id, &mut rng)) > 0;
            }
            FaultKind::Clog => stage.network.clog(self.id, until, &mut rng),
            FaultKind::Pause if self.is_up() => {
                self.paused_until = until;
                stage.watch.out_of_touch(stage.now, self.id, until);
            }
            FaultKind::Stall if self.is_up() => self.stalled_until = until,
            FaultKind::Hang if self.is_up() => {
                self.hangs_until = until;
                stage.watch.hangs(stage.now, self.id, until);
            }
            FaultKind::WrongClock => return self.set_clock_wrong(stage, &fault, &mut rng),
            FaultKind::Hang | FaultKind::Pause | FaultKind::Stall => return false,
            FaultKind::Cut => {
                if stage.network.cut(self.id, until, &mut rng) {
                    stage.watch.out_of_touch(stage.now, self.id, until);
                }
            }
            FaultKind::Clock => self.leap_clock(&mut rng),
            FaultKind::Restart => return self.stop(stage),
            FaultKind::Wipe => {
                self.die(stage, true, lasts_ns, &mut rng);
                self.replace_disk(stage);
            }
            FaultKind::Rollback => return self.roll_back(stage, lasts_ns, &mut rng),
            FaultKind::SlowDisk
            | FaultKind::SlowLink
            | FaultKind::Stutter
            | FaultKind::FullDisk
            | FaultKind::Silence
            | FaultKind::ClosedPort
            | FaultKind::FlappingDisk => self.sicken(stage, &fault, number),
        }
        true
    }

    /// False if there is no older copy of the disk.
    fn roll_back(&mut self, stage: &mut Stage, lasts_ns: u64, rng: &mut Rng) -> bool {
        let Some(backup) = self.backup.take() else {
            return false;
        };
        let down_ns = rng.below(lasts_ns.max(1));
        self.die(stage, true, down_ns, rng);
        self.disk = backup;
        stage.lost(self.id, Loss::Disk);
        true
    }

    /// By up to an hour, in either direction.
    fn leap_clock(&mut self, rng: &mut Rng) {
        let most = u64::try_from(2 * HOUR_MS).unwrap_or(0);
        let leap = i64::try_from(rng.below(most)).unwrap_or(0) - HOUR_MS;
        self.clocks.leap(leap);
    }

    /// A cluster outvotes one wrong clock.
    fn set_clock_wrong(&mut self, stage: &mut Stage, fault: &Fault, rng: &mut Rng) -> bool {
        if std::mem::replace(&mut stage.has_wrong_clock, true) {
            return false;
        }
        if rng.below(2) == 0 {
            self.die(stage, false, fault.lasts_ns, rng);
        }
        let days = if rng.below(4) == 0 { -30 } else { 30 };
        self.clock_error_ms = days * 24 * HOUR_MS;
        self.clocks.leap(self.clock_error_ms);
        true
    }

    /// The broker gets an empty disk.
    pub(super) fn replace_disk(&mut self, stage: &mut Stage) {
        self.disk = SimDisk::default();
        self.damaged = None;
        self.backup = None;
        self.rotten.clear();
        stage.lost(self.id, Loss::Directory);
        stage.happened(Happening::Wiped);
    }

    /// Keeps what a power cut would leave of the disk now, unless there is such a copy already.
    pub(crate) fn back_up(&mut self, rng: &mut Rng) {
        if self.has_backup() {
            return;
        }
        let mut backup = self.disk.after(Crash::Power, rng);
        *backup.faults() = Faults::default();
        self.backup = Some(backup);
    }

    pub(crate) const fn has_backup(&self) -> bool {
        self.backup.is_some()
    }

    /// What a fault did for a while is over.
    pub(crate) fn relieve(&mut self, stage: &mut Stage, kind: FaultKind) {
        match kind {
            FaultKind::Slow => self.disk_factor = 1,
            FaultKind::Full | FaultKind::FullDisk if self.sickness.is_full(stage.now) => {}
            FaultKind::Full | FaultKind::FullDisk => {
                self.disk.faults().writes = None;
                self.tell_of_space(stage, FreeSpace::Enough);
            }
            FaultKind::Crash
            | FaultKind::Power
            | FaultKind::Torn
            | FaultKind::Fsync
            | FaultKind::Journal
            | FaultKind::Io
            | FaultKind::Rot
            | FaultKind::Checkpoint
            | FaultKind::Misdirect
            | FaultKind::Reset
            | FaultKind::Clog
            | FaultKind::HalfOpen
            | FaultKind::Pause
            | FaultKind::Clock
            | FaultKind::Restart
            | FaultKind::Cut
            | FaultKind::Stall
            | FaultKind::Hang
            | FaultKind::WrongClock
            | FaultKind::Blackout
            | FaultKind::Rollback
            | FaultKind::SlowDisk
            | FaultKind::SlowLink
            | FaultKind::Stutter
            | FaultKind::Silence
            | FaultKind::FlappingDisk
            | FaultKind::ClosedPort
            | FaultKind::Wipe => {}
        }
    }

    /// Nothing goes wrong any more. A broker that is of no use is replaced.
    pub(crate) fn heal(&mut self, stage: &mut Stage) {
        self.sickness = Sickness::default();
        self.relieve(stage, FaultKind::Slow);
        self.holds_checkpoints = false;
        self.relieve(stage, FaultKind::Full);
        self.disk.faults().once.clear();
        self.ambush = None;
        self.paused_until = Mono(0);
        self.stalled_until = Mono(0);
        self.hangs_until = Mono(0);
        self.clocks.leap(-std::mem::take(&mut self.clock_error_ms));
        stage.network.unclog(self.id);
        if self.is_offline() {
            self.replace(stage);
        }
        self.start(stage);
    }

    /// Whether the disk does something on purpose that no server can start with.
    pub(super) fn disk_is_faulty(&mut self) -> bool {
        let faults = self.disk.faults();
        !faults.once.is_empty() || faults.writes.is_some()
    }

    pub(super) fn ends(&self, stage: &mut Stage, until: Mono, number: u32) {
        stage
            .schedule
            .push(until, Event::FaultEnds(self.id, number));
    }

    fn lie_in_wait(&mut self, fault: Fault, rng: &mut Rng) {
        let wanted = match rng.below(3) {
            0 => Wanted::Journal,
            1 => Wanted::Segment,
            _ => Wanted::Recovery,
        };
        self.ambush = Some(Ambush {
            fault,
            wanted,
            sprung: false,
        });
    }

    fn fail_once(&mut self, action: Action, rng: &mut Rng) {
        let failure = failure(rng);
        let fault = match action {
            Action::SyncDirectory => DiskFault {
                prefix: "topics",
                suffix: "",
                ..DiskFault::on_segment(action, failure)
            },
            Action::Write
            | Action::WriteThrough
            | Action::Truncate
            | Action::Sync
            | Action::Rename
            | Action::Remove
            | Action::Read => DiskFault::on_segment(action, failure),
        };
        self.disk.faults().once.push(fault);
    }

    fn fail_journal(&mut self, rng: &mut Rng) {
        let fault = DiskFault {
            prefix: "journal/",
            suffix: "",
            ..DiskFault::on_segment(Action::WriteThrough, failure(rng))
        };
        self.disk.faults().once.push(fault);
    }

    /// The next checkpoint can not be written, or what the next start finds of them is damaged.
    fn harm_checkpoint(&mut self, stage: &mut Stage, fault: &Fault, rng: &mut Rng) -> bool {
        if rng.below(2) == 0 {
            let action = [Action::Write, Action::Sync, Action::Rename][draw(rng, 3)];
            let fault = DiskFault {
                prefix: "checkpoint.",
                suffix: "",
                ..DiskFault::on_segment(action, failure(rng))
            };
            self.disk.faults().once.push(fault);
            return true;
        }
        if self.damaged == Some(Damaged::Segments) {
            return false;
        }
        let chosen = match draw(rng, 3) {
            2 => &CHECKPOINT_PATHS[..],
            one => &CHECKPOINT_PATHS[one..=one],
        };
        let mut damaged = false;
        for chosen in chosen {
            damaged |= self.disk.rot(rng, |path, _| path == *chosen).is_some();
        }
        if !damaged {
            return false;
        }
        self.damaged = Some(Damaged::Checkpoints);
        // A server that runs does not read them, and writes new ones before long.
        if self.is_up() {
            self.die(stage, false, fault.lasts_ns, rng);
        }
        true
    }

    /// One reading at a time: when both readings of a batch go the same way astray, nothing tells, as a
    /// batch does not name its partition.
    fn misdirect(&mut self, rng: &mut Rng) {
        let astray = |fault: &DiskFault| {
            matches!(
                fault.failure,
                Failure::OtherPosition(_) | Failure::OtherFile(_)
            )
        };
        if self.disk.faults().once.iter().any(astray) {
            return;
        }
        let chance = rng.next_u64();
        let failure = match rng.below(2) {
            0 => Failure::OtherPosition(chance),
            _ => Failure::OtherFile(chance),
        };
        let fault = DiskFault::on_segment(Action::Read, failure);
        self.disk.faults().once.push(fault);
    }

    /// Segments find no space, or the server sees that there is little, or both.
    fn fill(&mut self, stage: &mut Stage, until: Mono, number: u32, rng: &mut Rng) {
        let kinds = 1 + rng.below(3);
        if kinds & 1 > 0 {
            self.disk.faults().writes = Some(DiskErrorKind::Full);
        }
        if kinds & 2 > 0 {
            self.tell_of_space(stage, LOW_SPACE);
        } else {
            self.tell_remote_of_space(stage, Space::Short);
        }
        self.ends(stage, until, number);
    }

    pub(super) fn tell_of_space(&mut self, stage: &mut Stage, free: FreeSpace) {
        let moment = self.moment(stage);
        if let State::Up(node) = &mut self.state {
            node.load.is_full = free != FreeSpace::Enough;
            let input = || ShardInput::FreeSpace(free);
            node.tell_shards(stage, &moment, From::Journal, input);
        }
        let space = match free {
            FreeSpace::Enough => Space::Enough,
            FreeSpace::Low { .. } => Space::Full,
        };
        self.tell_remote_of_space(stage, space);
    }

    /// Asks for a stop in good order.
    fn stop(&mut self, stage: &mut Stage) -> bool {
        let moment = self.moment(stage);
        let State::Up(node) = &mut self.state else {
            return false;
        };
        if !self.serves || node.ending != Ending::No {
            return false;
        }
        node.begin_stop(stage, &moment);
        true
    }
}

/// Whether a `checkpoint` fault with this chance damages both checkpoints.
pub(crate) fn harms_both_checkpoints(chance: u64) -> bool {
    let mut rng = Rng::new(chance);
    rng.below(2) > 0 && draw(&mut rng, 3) == 2
}

fn failure(rng: &mut Rng) -> Failure {
    match rng.below(2) {
        0 => Failure::Nothing(DiskErrorKind::Failed),
        _ => Failure::Part(DiskErrorKind::Failed, rng.next_u64()),
    }
}

fn draw(rng: &mut Rng, bound: u64) -> usize {
    usize::try_from(rng.below(bound)).unwrap_or(0)
}

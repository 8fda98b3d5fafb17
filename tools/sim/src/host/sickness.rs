//! What lasting faults do to one broker. They belong to its machine, so a new process has them too.

use chronik_model::Mono;
use chronik_model::rng::Rng;
use chronik_storage::disk::DiskErrorKind;

use super::Host;
use crate::plan::{Fault, FaultKind};
use crate::sickness::{Spell, delay_ns};
use crate::world::Stage;

/// The lasting faults of one broker's machine.
#[derive(Debug, Default)]
pub(super) struct Sickness {
    /// With what it adds to each operation, in ns.
    slow_disk: (Spell, u64),
    stutter: Spell,
    full_until: Mono,
    /// The end of the last lasting fault of any kind.
    until: Mono,
}

impl Sickness {
    /// What the disk adds to an operation that begins now, in ns.
    pub(super) fn disk_delay_ns(&self, now: Mono) -> u64 {
        let (spell, delay_ns) = self.slow_disk;
        spell.felt_until(now).map_or(0, |_| delay_ns)
    }

    /// Until when the process stands still.
    pub(super) fn still_until(&self, now: Mono) -> Mono {
        self.stutter.felt_until(now).unwrap_or(Mono(0))
    }

    pub(super) fn is_full(&self, now: Mono) -> bool {
        now < self.full_until
    }
}

impl Host {
    /// Whether it has a lasting fault.
    pub(crate) fn is_sick(&self, now: Mono) -> bool {
        now < self.sickness.until
    }

    /// A lasting fault begins.
    pub(super) fn sicken(&mut self, stage: &mut Stage, fault: &Fault, number: u32) {
        let mut rng = Rng::new(fault.seed);
        let (spell, until) = (Spell::of(fault, stage.now), stage.now.0 + fault.lasts_ns);
        let until = Mono(until);
        self.sickness.until = until.max(self.sickness.until);
        if fault.kind == FaultKind::Stutter {
            self.sickness.stutter = spell;
        } else if fault.kind == FaultKind::Silence {
            stage.network.silence(self.id, until);
        } else if fault.kind == FaultKind::SlowLink {
            stage.network.slow_down(fault, until);
        } else if fault.kind == FaultKind::ClosedPort {
            stage.network.close_port(fault, until);
        } else if fault.kind == FaultKind::FullDisk {
            self.sickness.full_until = until.max(self.sickness.full_until);
            // Mostly the server sees it coming, and the space that it keeps in reserve takes what is under way.
            if rng.below(3) == 0 {
                self.disk.faults().writes = Some(DiskErrorKind::Full);
            }
            self.tell_of_space(stage, super::faults::LOW_SPACE);
            self.ends(stage, until, number);
        } else {
            self.sickness.slow_disk = (spell, delay_ns(fault));
        }
    }

    /// The files on its disk, and the bytes of the simulator's heap that they take.
    pub(crate) fn files(&self) -> (usize, usize) {
        (self.disk.paths().len(), self.disk.heap_bytes())
    }
}

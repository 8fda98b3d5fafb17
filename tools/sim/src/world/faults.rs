//! Faults as far as they concern more than one broker: those that hit several, and those that have to wait.
//!
//! A cluster promises to survive one bad disk at a time. So a fault that spoils a disk waits until the cluster is whole.
//! All other faults come when they are due, also while a bad disk is being refilled.

use chronik_model::Mono;
use chronik_model::rng::Rng;

use super::{Event, Note, World};
use crate::history::Happening;
use crate::host::Host;
use crate::plan::{Fault, FaultKind};

/// A fault that has to wait is tried again after this time.
const RETRY_NS: u64 = 100_000_000;

impl World {
    /// Whether all brokers serve with the same metadata, in which every partition has a leader and a full ISR.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        let Some(view) = self.hosts.first().and_then(Host::view) else {
            return false;
        };
        let image = &view.image;
        let agrees = |host: &Host| {
            host.view()
                .is_some_and(|it| it.image.offset() == image.offset())
        };
        let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
        self.hosts.iter().all(agrees)
            && image.live_brokers().count() == self.hosts.len()
            && partitions.all(|it| it.leader.is_some() && it.isr.len() == it.replicas.len())
    }

    /// Compares the transactions of every replica with a replay of its log.
    pub(crate) fn audit_transactions(&mut self) {
        for host in &self.hosts {
            host.audit_transactions(&mut self.stage);
        }
    }

    pub(super) fn begin_fault(&mut self, fault: Fault, number: u32) {
        let index = usize::from(fault.broker.0);
        if index >= self.hosts.len() {
            return;
        }
        if let Some(delay_ns) = self.delay_ns(fault) {
            let at = Mono(self.stage.now.0 + delay_ns);
            return self.stage.schedule.push(at, Event::Fault(number));
        }
        self.audit_transactions();
        self.stage.note(Note::Fault(fault));
        self.stage.happened(Happening::Fault(fault));
        if self.hosts[index].afflict(&mut self.stage, fault, number) {
            self.stage.counters.fault(fault.kind);
        }
        // A power cut is when disks fail, and the worst time for it: the bad replica is still eligible.
        let loses_disk = matches!(fault.kind, FaultKind::Wipe | FaultKind::Rollback);
        if fault.kind == FaultKind::Blackout || (loses_disk && fault.seed.is_multiple_of(2)) {
            self.black_out_others(fault);
        }
    }

    /// How long a fault has to wait. A rollback first takes its copy of the disk, and lets that grow old.
    fn delay_ns(&mut self, fault: Fault) -> Option<u64> {
        if self.hosts.len() == 1 || !fault.kind.spoils_disk() {
            return None;
        }
        let host = &mut self.hosts[usize::from(fault.broker.0)];
        if fault.kind == FaultKind::Rollback && host.back_up(&mut Rng::new(fault.seed)) {
            return Some(fault.lasts_ns);
        }
        let is_sound = |host: &Host| host.id() == fault.broker || host.rotten().is_empty();
        // An entry that two voters have is lost with one's disk, if the other is away during the next election (rule Q5).
        let is_spread =
            fault.kind != FaultKind::Rollback || self.hosts.iter().all(Host::has_applied_all);
        let may_begin = self.is_whole() && is_spread && self.hosts.iter().all(is_sound);
        (!may_begin).then_some(RETRY_NS)
    }

    fn black_out_others(&mut self, fault: Fault) {
        let mut rng = Rng::new(!fault.seed);
        let (hits_all, power) = (rng.below(3) > 0, rng.below(4) > 0);
        for host in self.hosts.iter_mut().filter(|it| it.id() != fault.broker) {
            if hits_all || rng.below(2) == 0 {
                let lasts_ns = rng.below(fault.lasts_ns.max(1));
                host.die(&mut self.stage, power, lasts_ns, &mut rng);
            }
        }
    }
}

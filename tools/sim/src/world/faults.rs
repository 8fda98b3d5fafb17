//! Faults as far as they concern more than one broker: those that hit several, and those that have to wait.
//!
//! A cluster promises to survive one bad disk at a time. So a fault that spoils a disk waits until the cluster is whole.
//! All other faults come when they are due, also while a bad disk is being refilled.
//!
//! A rollback does not wait for the metadata log: it may take a committed entry from the smallest majority (rule Q5).

use chronik_model::Mono;
use chronik_model::rng::Rng;
use chronik_node::MetadataImage;

use super::{Event, Note, World};
use crate::actor::BrokerId;
use crate::checker::DEMOTION_COUNTERS;
use crate::history::Happening;
use crate::host::Host;
use crate::plan::{Fault, FaultKind};
use crate::run::Setup;

/// A fault that has to wait is tried again after this time.
const RETRY_NS: u64 = 100_000_000;
/// Of a hundred rollbacks, those that are aimed at an entry which some voters lack.
const AIMED_PERCENT: u64 = 60;
/// They wait so long for one: too short for an election, or for an ISR to shrink.
const AIM_NS: u64 = 700_000_000;
/// Meanwhile they look for it this often.
const LOOK_NS: u64 = 2_000_000;

impl World {
    /// Whether all brokers serve with the same metadata, in which every partition has a leader and a full ISR.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        let offset = |host: &Host| host.view().map(|it| it.image.offset());
        let agree = |pair: &[Host]| offset(&pair[0]) == offset(&pair[1]);
        self.hosts.windows(2).all(agree) && self.has_full_isrs()
    }

    /// The same by the newest metadata, which some brokers may lack.
    fn has_full_isrs(&self) -> bool {
        let Some(image) = self.newest_image() else {
            return false;
        };
        let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
        image.live_brokers().count() == self.hosts.len()
            && partitions.all(|it| it.leader.is_some() && it.isr.len() == it.replicas.len())
    }

    /// `None` unless all brokers serve.
    fn newest_image(&self) -> Option<&MetadataImage> {
        let views: Option<Vec<_>> = self.hosts.iter().map(Host::view).collect();
        let images = views?.into_iter().map(|view| &*view.image);
        images.max_by_key(|image| image.offset())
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
        if let Some(delay_ns) = self.delay_ns(fault, number) {
            let at = Mono(self.stage.now.0 + delay_ns);
            return self.stage.schedule.push(at, Event::Fault(number));
        }
        self.audit_transactions();
        self.announce(fault);
        let is_at_risk = fault.kind == FaultKind::Rollback && self.is_entry_at_risk(fault.broker);
        if is_at_risk {
            self.stage.count("rollbacks-of-unspread-entries");
        }
        if self.hosts[index].afflict(&mut self.stage, fault, number) {
            self.stage.counters.fault(fault.kind);
        }
        if fault.kind.is_lasting() {
            self.count_sick();
        }
        // A power cut is when disks fail, and the worst time for it: the bad replica is still eligible.
        let loses_disk = matches!(fault.kind, FaultKind::Wipe | FaultKind::Rollback);
        if fault.kind == FaultKind::Blackout || (loses_disk && fault.seed.is_multiple_of(2)) {
            self.black_out_others(fault);
        }
    }

    /// Lets what has to happen in runs with lasting faults show as zero.
    pub(super) fn expect_sickness(&mut self, setup: &Setup) {
        let counters = &mut self.stage.counters;
        counters.expect_sickness();
        for name in DEMOTION_COUNTERS.into_iter().chain(["sick-and-dies"]) {
            counters.add(name, 0);
        }
        if setup.brokers == 3 {
            counters.add("sick-with-two-replicas", 0);
        }
        self.count_sick();
    }

    fn count_sick(&mut self) {
        let now = self.stage.now;
        let sick = self.hosts.iter().filter(|it| it.is_sick(now)).count();
        let images = self.hosts.iter().filter_map(Host::view);
        let mut partitions = images.flat_map(|view| view.image.partitions());
        let counters = &mut self.stage.counters;
        counters.add("sick-all-at-once", u64::from(sick == self.hosts.len()));
        if self.hosts.len() == 5 {
            counters.add("sick-two-of-five", u64::from(sick == 2));
        }
        if partitions.any(|(_, it)| it.replicas.len() == 2) {
            counters.add("sick-with-two-replicas", 1);
        }
    }

    /// How long a fault has to wait. A rollback first takes its copy of the disk, and lets that grow old.
    fn delay_ns(&mut self, fault: Fault, number: u32) -> Option<u64> {
        if self.hosts.len() == 1 || !fault.kind.spoils_disk() {
            return None;
        }
        let host = &self.hosts[usize::from(fault.broker.0)];
        if fault.kind == FaultKind::Rollback && !host.has_backup() {
            // The leader's loss brings an election with it.
            let leader = host.raft_leader().filter(|_| is_aimed(fault));
            let victim = leader.unwrap_or(fault.broker);
            self.plan.faults.get_mut(number as usize)?.broker = victim;
            self.hosts[usize::from(victim.0)].back_up(&mut Rng::new(fault.seed));
            return Some(fault.lasts_ns);
        }
        let is_sound = |host: &Host| host.id() == fault.broker || host.rotten().is_empty();
        let is_ready = match fault.kind == FaultKind::Rollback {
            true => self.has_full_isrs(),
            false => self.is_whole(),
        };
        if !is_ready || !self.hosts.iter().all(is_sound) {
            self.aims.remove(&number);
            return Some(RETRY_NS);
        }
        (is_aimed(fault) && self.takes_aim(fault, number)).then_some(LOOK_NS)
    }

    /// Whether a rollback still waits for an entry that it can put at risk.
    fn takes_aim(&mut self, fault: Fault, number: u32) -> bool {
        let now = self.stage.now;
        if self.is_entry_at_risk(fault.broker) {
            return false;
        }
        if let Some(until) = self.aims.get(&number) {
            return now < *until;
        }
        let Some(leader) = self.hosts[usize::from(fault.broker.0)].raft_leader() else {
            return false;
        };
        let until = Mono(now.0 + AIM_NS);
        self.aims.insert(number, until);
        // The largest minority hears nothing more from the leader.
        let voters = self.voters();
        let others = voters
            .iter()
            .filter(|it| ![leader, fault.broker].contains(it));
        for broker in others.copied().take(voters.len().saturating_sub(1) / 2) {
            self.announce(Fault {
                broker,
                kind: FaultKind::Cut,
                lasts_ns: AIM_NS,
                ..fault
            });
            self.stage.network.cut_one_way((leader, broker), until);
        }
        true
    }

    /// Whether the newest committed entry needs this broker's log to be on a majority of the voters.
    fn is_entry_at_risk(&self, broker: BrokerId) -> bool {
        let Some(image) = self.newest_image() else {
            return false;
        };
        let index = image.offset().0.unsigned_abs();
        let mut holders = self.voters();
        let majority = holders.len() / 2 + 1;
        holders.retain(|it| self.hosts[usize::from(it.0)].last_entry() >= index);
        holders.len() == majority && holders.contains(&broker)
    }

    fn voters(&self) -> Vec<BrokerId> {
        let members = self.newest_image().and_then(MetadataImage::members);
        let voters = members.into_iter().flat_map(|it| it.voters());
        voters
            .filter_map(|it| BrokerId::of_node(it.node_id.0))
            .collect()
    }

    fn announce(&mut self, fault: Fault) {
        self.stage.has_seen_fault = true;
        self.stage.note(Note::Fault(fault));
        self.stage.happened(Happening::Fault(fault));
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

/// The lowest bit of its chance decides on the blackout.
fn is_aimed(fault: Fault) -> bool {
    fault.kind == FaultKind::Rollback && (fault.seed >> 1) % 100 < AIMED_PERCENT
}

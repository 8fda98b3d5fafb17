//! Lasting faults: a node stays sick for seconds or hours, through all deaths of its process.
//!
//! The lowest two bits of a fault's chance are its grade. Grade 0 is what the drills use.

use chronik_model::Mono;
use chronik_model::rng::Rng;

use crate::actor::BrokerId;
use crate::plan::{Fault, FaultKind, Odds};

const MS: u64 = 1_000_000;
/// By grade: what a disk or a link adds to everything, in ms.
const DELAY_MS: [u64; 4] = [100, 30, 10, 400];
/// By grade: a process stands still for the first time of each second one, in ms.
const STUTTER_MS: [(u64, u64); 4] = [(400, 500), (150, 200), (50, 250), (900, 1_000)];
/// A flapping disk is slow for the first time of each second one, in ms.
const FLAP_MS: [(u64, u64); 4] = [
    (1_500, 3_000),
    (5_000, 20_000),
    (3_000, 45_000),
    (30_000, 120_000),
];

/// The times at which a sickness is felt.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Spell {
    from: Mono,
    until: Mono,
    /// It is felt for the first time of each second one, in ns.
    rhythm: (u64, u64),
}

impl Spell {
    /// Of a fault that begins now.
    pub(crate) fn of(fault: &Fault, now: Mono) -> Self {
        let in_ns = |(felt_ms, every_ms)| (felt_ms * MS, every_ms * MS);
        let rhythm = if fault.kind == FaultKind::Stutter {
            in_ns(STUTTER_MS[two_bits(fault.seed)])
        } else if fault.kind == FaultKind::FlappingDisk {
            in_ns(FLAP_MS[two_bits(fault.seed >> 2)])
        } else {
            (fault.lasts_ns, fault.lasts_ns)
        };
        Self {
            from: now,
            until: Mono(now.0 + fault.lasts_ns),
            rhythm,
        }
    }

    /// Until when it is felt without a break; `None` if it is not felt now.
    pub(crate) fn felt_until(&self, now: Mono) -> Option<Mono> {
        if now >= self.until {
            return None;
        }
        let (felt_ns, every_ns) = self.rhythm;
        let into_ns = (now.0 - self.from.0) % every_ns;
        (into_ns < felt_ns).then(|| self.until.min(Mono(now.0 - into_ns + felt_ns)))
    }
}

/// What a slow disk or link adds to everything, in ns.
pub(crate) const fn delay_ns(fault: &Fault) -> u64 {
    DELAY_MS[two_bits(fault.seed)] * MS
}

/// Draws `odds.count` sicknesses. Each hits one node, two, or all of them.
pub(crate) fn draw(rng: &mut Rng, odds: &Odds) -> Vec<Fault> {
    let mut faults = Vec::new();
    for _ in 0..odds.count {
        let fault = draw_one(rng, odds);
        let brokers = (0..odds.brokers).map(BrokerId);
        match rng.below(6) {
            0 => faults.extend(brokers.map(|broker| Fault { broker, ..fault })),
            1 | 2 if odds.brokers > 3 => {
                let broker = BrokerId((fault.broker.0 + 1) % odds.brokers);
                let (at, other) = (fault.at, draw_one(rng, odds));
                let second = Fault {
                    at,
                    broker,
                    ..other
                };
                faults.extend([fault, second]);
            }
            _ => faults.push(fault),
        }
    }
    faults
}

/// It begins in the first half of the time, and may last to its end.
fn draw_one(rng: &mut Rng, odds: &Odds) -> Fault {
    const SHORTEST_NS: u64 = 2_000 * MS;
    let at = odds.from.0 + rng.below((odds.until.0 - odds.from.0) / 2);
    let kind = usize::try_from(rng.below(odds.kinds.len() as u64)).unwrap_or(0);
    Fault {
        at: Mono(at),
        broker: BrokerId(u16::try_from(rng.below(u64::from(odds.brokers))).unwrap_or(0)),
        kind: odds.kinds[kind],
        lasts_ns: SHORTEST_NS + rng.below((odds.until.0 - at).saturating_sub(SHORTEST_NS).max(1)),
        seed: rng.next_u64(),
    }
}

const fn two_bits(chance: u64) -> usize {
    (chance & 3) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_stutters_in_its_rhythm_until_the_fault_ends() {
        let fault = Fault {
            at: Mono(0),
            broker: BrokerId(0),
            kind: FaultKind::Stutter,
            lasts_ns: 1_200 * MS,
            seed: 0,
        };
        let spell = Spell::of(&fault, Mono(1_000 * MS));
        let felt = [1_000, 1_399, 1_400, 1_500, 2_100, 2_200]
            .map(|ms| spell.felt_until(Mono(ms * MS)).map(|until| until.0 / MS));
        let expected = [
            Some(1_400),
            Some(1_400),
            None,
            Some(1_900),
            Some(2_200),
            None,
        ];
        assert_eq!(felt, expected);
        assert_eq!(Spell::default().felt_until(Mono(0)), None);
    }
}

//! Producers of both protocols, their earlier selves, failovers and time, in an order that a seed decides.

use std::collections::BTreeSet;

use chronik_model::rng::Rng;

use super::*;

const IDS: [&str; 2] = ["a", "b"];

/// What clients and partitions have seen of one run.
#[derive(Default)]
struct Seen {
    /// For each transactional id, every producer that was granted, in order.
    granted: BTreeMap<&'static str, Vec<Producer>>,
    asked: BTreeMap<Waiter, &'static str>,
    /// By the producer of markers that have raised its epoch.
    decisions: BTreeMap<Producer, Markers>,
}

fn below(rng: &mut Rng, bound: usize) -> usize {
    usize::try_from(rng.below(bound as u64)).unwrap()
}

fn request(rng: &mut Rng, id: &str, known: &[Producer]) -> TxnRequest {
    // Mostly the newest one.
    let back = [0, 0, 0, 0, 0, 1, 1, 2][below(rng, 8)];
    let Some(&by) = known.iter().rev().nth(back) else {
        return init(id, None);
    };
    let joining = [Joining::ByClient, Joining::ByPartition, Joining::Verify][below(rng, 3)];
    let protocol = [1, 2, 2][below(rng, 3)];
    match rng.below(12) {
        0 => init(id, None),
        1 => init(id, Some(by)),
        2..=7 => add(id, by, &[[0, 1, 2][below(rng, 3)]], joining),
        _ => end(id, protocol, by, rng.below(2) == 0),
    }
}

impl Seen {
    fn check(&mut self, bench: &mut Bench) {
        let replayed = bench.replayed();
        assert_eq!(replayed.stored, bench.machine.stored);
        assert_eq!(replayed.counts().open, bench.machine.counts().open);
        for (waiter, reply) in std::mem::take(&mut bench.replies) {
            let id = self.asked.remove(&waiter).expect("one answer each");
            let known = self.granted.entry(id).or_default();
            if let TxnResponse::Producer(next) = reply
                && known.last() != Some(&next)
            {
                assert!((0..i16::MAX).contains(&next.epoch.0), "{next:?}");
                assert!(known.last() < Some(&next), "{next:?} after {known:?}");
                known.push(next);
            }
        }
        for markers in bench
            .markers
            .iter()
            .filter(|it| it.transaction_version == 2)
        {
            let first = self.decisions.entry(markers.producer);
            assert_eq!(first.or_insert_with(|| markers.clone()), markers);
        }
    }
}

/// Returns the states that it has come through.
fn run(seed: u64) -> BTreeSet<TxnState> {
    let (mut rng, mut seen, mut states) = (Rng::new(seed), Seen::default(), BTreeSet::new());
    let config = TransactionConfig {
        id_expiration_ms: 200_000,
        transaction_version: [0, 2][below(&mut rng, 2)],
        ..TransactionConfig::default()
    };
    let mut bench = Bench::with(config, 32_760);
    for _ in 0..150 {
        match rng.below(20) {
            0 => {
                bench.fail_over();
                seen.asked.clear();
            }
            1 => bench.pass([50, 100, 60_000, 200_000][below(&mut rng, 4)]),
            2..=5 => drop(bench.write_markers()),
            _ => {
                let id = IDS[below(&mut rng, IDS.len())];
                let request = request(&mut rng, id, seen.granted.entry(id).or_default());
                seen.asked.insert(bench.send(request), id);
            }
        }
        seen.check(&mut bench);
        states.extend(bench.machine.stored.iter(None).map(|(_, it)| it.state));
    }
    for _ in 0..4 {
        bench.pass(200_000);
        bench.write_markers();
    }
    seen.check(&mut bench);
    assert!(seen.asked.is_empty(), "seed {seed}: a request still waits");
    assert_eq!(
        bench.machine.stored.iter(None).next(),
        None,
        "seed {seed}: an id stays"
    );
    assert_eq!(bench.machine.deadline(), None);
    states
}

#[test]
fn after_each_step_the_state_is_that_of_a_replay_and_in_the_end_nothing_is_left() {
    let states: BTreeSet<TxnState> = (0..100).flat_map(run).collect();
    assert_eq!(states, TxnState::ALL.into());
}

//! Logins by SASL.

use crate::family::{Family, counters};
use crate::text::Label;

pub(super) const LOGINS: &[Family] = &[counters(
    "chronik_logins_total",
    "Authentications at SASL listeners that have had any: `first` or `repeated` on their connection, with `success` or `failure`",
    &["listener", "kind", "result"],
    |s, out| {
        for (index, listener) in s.listeners.iter().enumerate() {
            let counts = SERIES.map(|(kind, result)| {
                let loops = s.loops.iter().filter_map(|one| one.logins.get(index));
                loops.map(|it| it[kind][result].get()).sum::<u64>()
            });
            let series = SERIES.into_iter().zip(counts);
            for ((kind, result), count) in series.filter(|_| counts != [0; 4]) {
                let labels = [listener.as_str(), KINDS[kind], RESULTS[result]];
                out.put(&labels.map(Label::from), count);
            }
        }
    },
)];

const KINDS: [&str; 2] = ["first", "repeated"];
const RESULTS: [&str; 2] = ["success", "failure"];
const SERIES: [(usize, usize); 4] = [(0, 0), (0, 1), (1, 0), (1, 1)];

//! A table in Markdown with Chronik beside Kafka, for the races that have no rows in `plan.toml`.

use std::fmt::Write as _;

use crate::goals::Bound::{self, AtLeast, AtMost};
use crate::names::Product;
use crate::numbers::{short, spread};
use crate::stats::Spread;

/// A line of the table.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Figure(pub(crate) &'static str, pub(crate) Goal);

/// What a figure has to reach.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Goal {
    None,
    /// For Chronik's value divided by its peer's.
    Ratio(Bound, f64),
    /// For Chronik's value.
    Own(Bound, f64),
}

/// One line for each figure, with the median of its values.
pub(crate) fn table(figures: &[(Figure, Product, f64)]) -> String {
    table_of("Kafka", [Product::Chronik, Product::Kafka], figures)
}

/// The same with another peer than Kafka.
pub(crate) fn table_of<T: Copy + PartialEq>(
    peer: &str,
    columns: [T; 2],
    figures: &[(Figure, T, f64)],
) -> String {
    let mut out = format!(
        "| Figure | Chronik | {peer} | Ratio | Goal |\n| --- | ---: | ---: | ---: | --- |\n"
    );
    for (index, &(figure, ..)) in figures.iter().enumerate() {
        if figures[..index].iter().any(|it| it.0 == figure) {
            continue;
        }
        let both = columns.map(|column| {
            let own = figures.iter().filter(|it| (it.0, it.1) == (figure, column));
            Spread::of(own.map(|it| it.2))
        });
        let [own, peer] = both.map(|it| it.map(|it| it.median));
        let ratio = own.zip(peer).map(|(own, peer)| own / peer);
        let ratio = ratio.filter(|it| it.is_finite());
        let goal = match figure.1 {
            Goal::None => String::new(),
            Goal::Ratio(bound, limit) => verdict(ratio, bound, limit),
            Goal::Own(bound, limit) => format!("Chronik's {}", verdict(own, bound, limit)),
        };
        let (title, [own, peer]) = (figure.0, both.map(spread));
        let ratio = ratio.map(short).unwrap_or_default();
        let _infallible = writeln!(out, "| {title} | {own} | {peer} | {ratio} | {goal} |");
    }
    out
}

fn verdict(value: Option<f64>, bound: Bound, limit: f64) -> String {
    let (words, is_met) = match bound {
        AtLeast => ("at least", value.map(|it| it >= limit)),
        AtMost => ("at most", value.map(|it| it <= limit)),
    };
    let verdict = is_met.map_or("not measured", |it| if it { "met" } else { "**missed**" });
    format!("{words} {limit}: {verdict}")
}

#[cfg(test)]
mod tests {
    use super::{AtLeast, AtMost, Figure, Goal, Product, table};

    #[test]
    fn a_goal_is_judged_by_the_ratio_or_by_our_own_value() {
        let check = |goal, values: &[f64], line: &str| {
            let pairs = [Product::Chronik, Product::Kafka].into_iter().zip(values);
            let figures = Vec::from_iter(pairs.map(|(of, it)| (Figure("x", goal), of, *it)));
            assert_eq!(Vec::from_iter(table(&figures).lines().skip(2)), [line]);
        };
        check(
            Goal::Ratio(AtMost, 0.5),
            &[1.0, 4.0],
            "| x | 1.00 | 4.00 | 0.250 | at most 0.5: met |",
        );
        check(
            Goal::Ratio(AtLeast, 0.5),
            &[1.0, 4.0],
            "| x | 1.00 | 4.00 | 0.250 | at least 0.5: **missed** |",
        );
        check(
            Goal::Own(AtMost, 0.5),
            &[1.0, 4.0],
            "| x | 1.00 | 4.00 | 0.250 | Chronik's at most 0.5: **missed** |",
        );
        check(
            Goal::Ratio(AtMost, 2.0),
            &[1.0],
            "| x | 1.00 |  |  | at most 2: not measured |",
        );
    }
}

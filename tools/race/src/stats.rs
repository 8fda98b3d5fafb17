//! Medians and spreads of a few rounds.

use serde::{Deserialize, Serialize, Serializer};

/// The median of some values with the lowest and the highest. A file has its fields as a list.
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
pub(crate) struct Spread {
    pub(crate) median: f64,
    pub(crate) lowest: f64,
    pub(crate) highest: f64,
    /// How many values there were.
    pub(crate) count: usize,
}

impl Spread {
    /// Of the values that are numbers; none without any.
    pub(crate) fn of(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut values: Vec<f64> = values.into_iter().filter(|v| v.is_finite()).collect();
        values.sort_by(f64::total_cmp);
        Some(Self {
            median: quantile(values.iter().copied(), 0.5)?,
            lowest: *values.first()?,
            highest: *values.last()?,
            count: values.len(),
        })
    }

    /// The same to nine digits, of which tables show fewer: files are shorter.
    pub(crate) fn rounded(self) -> Self {
        let round = |value: f64| format!("{value:.8e}").parse().unwrap_or(value);
        Self {
            median: round(self.median),
            lowest: round(self.lowest),
            highest: round(self.highest),
            count: self.count,
        }
    }
}

impl Serialize for Spread {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        (self.median, self.lowest, self.highest, self.count).serialize(out)
    }
}

/// The value that a share of all is not above, between two neighbours in proportion.
pub(crate) fn quantile(values: impl IntoIterator<Item = f64>, share: f64) -> Option<f64> {
    let mut sorted = Vec::from_iter(values);
    sorted.sort_by(f64::total_cmp);
    let last = sorted.len().checked_sub(1)?;
    let place = share.clamp(0.0, 1.0) * last as f64;
    let below = (0..last).rev().find(|i| *i as f64 <= place).unwrap_or(0);
    let low = *sorted.get(below)?;
    let high = *sorted.get((below + 1).min(last))?;
    Some(low + (high - low) * (place - below as f64))
}

#[cfg(test)]
mod tests {
    use super::{Spread, quantile};

    #[test]
    fn medians_lie_in_the_middle() {
        let check = |values: &[f64], expected: Option<(f64, f64, f64)>| {
            let spread = Spread::of(values.iter().copied());
            let found = spread.map(|it| (it.median, it.lowest, it.highest));
            assert_eq!(found, expected, "{values:?}");
        };
        check(&[], None);
        check(&[f64::NAN], None);
        check(&[3.0], Some((3.0, 3.0, 3.0)));
        check(&[4.0, 1.0, 2.0], Some((2.0, 1.0, 4.0)));
        check(&[4.0, 1.0, 2.0, 10.0], Some((3.0, 1.0, 10.0)));
    }

    #[test]
    fn files_have_nine_digits() {
        let spread = Spread::of([1.0 / 3.0, 1_234_567.891_25, 0.0])
            .unwrap()
            .rounded();
        assert_eq!((spread.lowest, spread.median), (0.0, 0.333_333_333));
        assert_eq!((spread.highest, spread.count), (1_234_567.89, 3));
    }

    #[test]
    fn quantiles_lie_between_neighbours() {
        let check = |share: f64, expected: f64| {
            let found = quantile([30.0, 10.0, 20.0], share).unwrap();
            assert!((found - expected).abs() < 1e-9, "{share}: {found}");
        };
        check(0.0, 10.0);
        check(0.5, 20.0);
        check(0.75, 25.0);
        check(1.0, 30.0);
        assert_eq!(quantile([], 0.5), None);
    }
}

//! Whether the goals of the plan were met.

use serde::Deserialize;

use crate::figures::Figures;
use crate::names::{Metric, Product, Race, Subject};
use crate::plan::Plan;
use crate::stats::Spread;

/// Of the reference server's rate, what one node of Chronik has to reach.
const LEAST_SHARE: f64 = 0.8;

/// A figure, and how far it has to go.
#[derive(Debug, Clone)]
pub(crate) struct Goal {
    pub(crate) workload: String,
    pub(crate) metric: Metric,
    pub(crate) of: Subject,
    pub(crate) bound: Bound,
    pub(crate) limit: f64,
}

/// On which side of its limit a figure has to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub(crate) enum Bound {
    #[serde(rename = ">=")]
    AtLeast,
    #[serde(rename = "<=")]
    AtMost,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Met,
    /// Below the goal beside a Kafka that syncs, but close to the reference server: the machine has no more to give.
    AtTheCeiling,
    Missed,
    Unmeasured,
}

/// All goals of a race.
pub(crate) fn all(race: Race) -> Vec<Goal> {
    let (plan, mut goals) = (Plan::of(race), Vec::new());
    let mut add = |workload: &str, metric, of, bound, limit| {
        goals.push(Goal {
            workload: workload.to_owned(),
            metric,
            of,
            bound,
            limit,
        });
    };
    for (names, metric, bound, limits) in &plan.goals {
        for id in names.split(", ").flat_map(|name| ids(plan, name)) {
            for (of, limit) in limits {
                add(id, *metric, *of, *bound, *limit);
            }
        }
    }
    let compared = plan.lives.iter().filter_map(|it| it.of(Product::Reference));
    for it in compared
        .filter(|_| race == Race::One)
        .flat_map(|it| it.workloads)
    {
        add(
            &it.id,
            Metric::RecordsPerS,
            Subject::Share,
            Bound::AtLeast,
            LEAST_SHARE,
        );
    }
    goals
}

/// The workloads that a name means, or the name itself if it is of figures that are measured besides.
fn ids<'a>(plan: &'a Plan, name: &'a str) -> Vec<&'a str> {
    let called = plan.workloads().filter(|it| it.is_called(name));
    let ids: Vec<_> = called.map(|it| it.id.as_str()).collect();
    if ids.is_empty() { vec![name] } else { ids }
}

impl Goal {
    pub(crate) fn found(&self, figures: &Figures) -> Option<Spread> {
        figures.find(&self.workload, self.of, self.metric)
    }

    pub(crate) fn verdict(&self, figures: &Figures) -> Verdict {
        // The reference server syncs, so it says nothing about what can be had without.
        let is_at_the_ceiling = || {
            let share = figures.find(&self.workload, Subject::Share, self.metric);
            (self.metric, self.of) == (Metric::RecordsPerS, Subject::BothSyncing)
                && share.is_some_and(|share| share.median >= LEAST_SHARE)
        };
        match (self.found(figures), self.bound) {
            (None, _) => Verdict::Unmeasured,
            (Some(found), Bound::AtLeast) if found.median >= self.limit => Verdict::Met,
            (Some(found), Bound::AtMost) if found.median <= self.limit => Verdict::Met,
            _ if is_at_the_ceiling() => Verdict::AtTheCeiling,
            _ => Verdict::Missed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Figures, Metric, Plan, Race, Subject, Verdict, all};
    use crate::figures::Sample;
    use crate::figures::tests::sample;
    use crate::names::System;

    fn verdict(measured: &[Sample], of: Subject) -> Verdict {
        let wanted = (&measured[0].workload, measured[0].metric, of);
        let goal = all(Race::One)
            .into_iter()
            .find(|it| (&it.workload, it.metric, it.of) == wanted);
        goal.unwrap().verdict(&Figures::of(measured))
    }

    #[test]
    fn a_goal_is_met_by_its_bound_or_by_the_ceiling() {
        let check = |rates: &[f64], expected| {
            let systems = [System::Chronik, System::KafkaSync, System::Reference];
            let rate = |(system, value): (_, &f64)| sample(system, Metric::RecordsPerS, 0, *value);
            let measured: Vec<_> = systems.into_iter().zip(rates).map(rate).collect();
            assert_eq!(verdict(&measured, Subject::BothSyncing), expected);
        };
        check(&[200.0, 100.0], Verdict::Met);
        check(&[190.0, 100.0], Verdict::Missed);
        check(&[190.0, 100.0, 200.0], Verdict::AtTheCeiling);
        check(&[190.0, 100.0, 300.0], Verdict::Missed);
        check(&[190.0, 0.0, 200.0], Verdict::Unmeasured);
    }

    #[test]
    fn costs_are_bounded_from_above() {
        let p50 = |value| [sample(System::Chronik, Metric::P50AboveSyncMs, 0, value)];
        assert_eq!(verdict(&p50(0.10), Subject::Chronik), Verdict::Met);
        assert_eq!(verdict(&p50(0.12), Subject::Chronik), Verdict::Missed);
    }

    #[test]
    fn goals_are_of_workloads_that_there_are() {
        for race in [Race::One, Race::Three, Race::Day] {
            for id in all(race).into_iter().map(|goal| goal.workload) {
                let is_besides =
                    ["start", "all loads"].contains(&&*id) || id.starts_with("memory in ");
                assert!(
                    is_besides || Plan::of(race).workloads().any(|it| it.id == id),
                    "{id}"
                );
            }
        }
    }
}

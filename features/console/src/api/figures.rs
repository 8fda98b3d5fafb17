//! Readings of the nodes as the API gives them.

use std::collections::BTreeSet;

use chronik_client::now_ms;
use chronik_client::shape::Field;
use chronik_client::shape::Shape::{Flag, Integer, List, Number, Object, OrNull, Table};
use serde_json::{Map, Value, json};

use crate::Console;
use crate::activity::{ActivityAnswers, ActivityQuestion, Reading, STEP_MS, Subject};
use crate::call::{Input, merged};

/// A figure that is not known. Its JSON is null.
const UNKNOWN: f64 = f64::NAN;

/// The names of a [`Reading`] of a node or a topic.
pub(super) const TRAFFIC: &[Field] = fields! {
    has "records_in_per_s": Number, "Records written, over the last 10 s.";
    has "bytes_in_per_s": Number, "Bytes of their batches.";
    has "bytes_out_per_s": Number, "Bytes that consumers got.";
    has "bytes": Number, "On disk: of a topic one replica, of a node all that it has.";
};
/// The names of a [`Reading`] of a group.
pub(super) const LAG: &[Field] = fields! {
    may "lag_records": Number, "Stored records behind the committed offsets. Null if it is not known, or may count a topic that the caller may not describe.";
    may "lag_seconds": Number, "The age of the oldest of them, likewise.";
    has "members": Number, "Its members.";
    may "partitions_not_counted": Number, "Partitions whose lag is not known, likewise.";
};
pub(super) const TRAFFIC_NOW: &[Field] = fields! {
    may "now": Object(&[TRAFFIC]), "Null if no node has told.";
};
pub(super) const LAG_NOW: &[Field] = fields! {
    may "now": Object(&[LAG]), "As the coordinator sees it. Null if that has not told.";
};
pub(super) const REVERSE: &[Field] = fields! {
    may "reverse": Flag, "The opposite order. Items without the figure stay last.";
};
pub(super) const SILENT: &[Field] = fields! {
    has "not_answered": List(&Integer), "Nodes whose figures are missing.";
};
pub(super) const HOUR: &[Field] = fields! {
    has "hour": Object(&[SERIES]), "The last hour.";
};
const SERIES: &[Field] = fields! {
    has "end_ms": Integer, "The end of the last step, in ms since 1970.";
    has "step_ms": Integer, "The length of a step.";
    has "series": Table(&List(&OrNull(&Number))), "For each name of now: 360 values, oldest first. Null before the last start of a node that has a share in it, and where a lag would leave out more partitions than now.";
};

/// The wanted page of a list, each item with its field `now`, and the fields of `PAGE` and [`SILENT`].
///
/// If `sort` is one of `names`, the nodes are asked about all items. Otherwise the items are in their order already, and only those of
/// the page cost anything.
pub(super) fn sorted_page<T>(
    input: &Input,
    mut all: Vec<T>,
    (names, sort): (&[Field], &str),
    ask: impl Fn(&[T]) -> Figures,
) -> (Vec<(T, Value)>, Value) {
    let is_reversed = input.flag("reverse");
    let column = names.iter().position(|it| it.name == sort);
    let (figures, (shown, page)) = if let Some(column) = column {
        let figures = ask(&all);
        let sign: f64 = if is_reversed { 1.0 } else { -1.0 };
        let figure = |index| Some(sign * figures.reading(index)?.get(column)?);
        let known = |index| figure(index).filter(|it: &f64| !it.is_nan());
        let keys = (0..all.len()).map(|index| known(index).unwrap_or(f64::INFINITY));
        let mut keyed = Vec::from_iter(keys.zip(all.into_iter().enumerate()));
        keyed.sort_by(|a, b| a.0.total_cmp(&b.0));
        let numbered = keyed.into_iter().map(|it| it.1).collect();
        (figures, input.page(numbered))
    } else {
        if is_reversed {
            all.reverse();
        }
        let (shown, page) = input.page(all);
        (ask(&shown), (shown.into_iter().enumerate().collect(), page))
    };
    let items = (shown.into_iter()).map(|(index, it)| (it, figures.now(index)));
    (items.collect(), merged([page, figures.silent()]))
}

/// What the nodes have said about some subjects.
pub(super) struct Figures {
    pub(super) answers: ActivityAnswers,
    names: &'static [Field],
    end_ms: i64,
    /// For each subject, whether it is a share group. Missing ones are none.
    are_shares: Vec<bool>,
    /// The lags may count a topic that the caller may not describe.
    hides_lag: bool,
}

impl Figures {
    /// About subjects of one kind. The hour is that of the first.
    pub(super) fn ask(console: &Console, subjects: Vec<Subject>, with_hour: bool) -> Self {
        let names = match subjects.first() {
            Some(Subject::Group(_)) => LAG,
            Some(Subject::Node | Subject::Topic(_) | Subject::Mirrored(_)) | None => TRAFFIC,
        };
        // Steps end at round times, so that a chart keeps its form from one answer to the next.
        let now_ms = now_ms();
        let ahead_ms = STEP_MS - now_ms.rem_euclid(STEP_MS);
        let question = ActivityQuestion::new(subjects, with_hour.then_some(ahead_ms));
        Self {
            answers: console.activity().ask(&question),
            names,
            end_ms: now_ms + ahead_ms,
            are_shares: Vec::new(),
            hides_lag: false,
        }
    }

    /// Says which of the subjects are share groups.
    pub(super) fn with_shares(self, are_shares: Vec<bool>) -> Self {
        Self { are_shares, ..self }
    }

    /// Leaves out the lags, unless all nodes say that none of these topics counts in them.
    pub(super) fn without_topics(self, hidden: &BTreeSet<String>) -> Self {
        let is_clear = |topics: &Vec<String>| !topics.iter().any(|it| hidden.contains(it));
        let mut answers = self.answers.by_node.values();
        let is_clear = answers.all(|it| it.topics.as_ref().is_some_and(is_clear));
        let hides_lag = !hidden.is_empty() && !is_clear;
        Self { hides_lag, ..self }
    }

    /// The field `now` of one subject.
    fn now(&self, index: usize) -> Value {
        self.named(self.reading(index))
    }

    fn reading(&self, index: usize) -> Option<Reading> {
        let readings = self.answers.by_node.values();
        self.joined(index, readings.filter_map(|it| *it.now.get(index)?))
    }

    /// A reading as the field `now`.
    pub(super) fn named(&self, reading: Option<Reading>) -> Value {
        let names = self.names.iter().map(|it| it.name.to_owned());
        let named = reading.map(|it| names.zip(it.map(rounded)).collect::<Map<_, _>>());
        json!({ "now": named })
    }

    /// The fields of [`SILENT`].
    pub(super) fn silent(&self) -> Value {
        json!({ "not_answered": self.answers.silent })
    }

    /// `now`, and the fields of [`HOUR`] and [`SILENT`].
    pub(super) fn whole(&self) -> Value {
        let hours = || self.answers.by_node.values().map(|it| &it.hour);
        let steps = 0..hours().map(Vec::len).max().unwrap_or(0);
        // A node forgets its share when it restarts. The sum of the others would look like growth afterwards.
        let sharers = || hours().filter(|it| matches!(it.last(), Some(Some(_))));
        let readings = steps.map(|step| {
            let shares: Option<Vec<_>> = sharers().map(|it| *it.get(step)?).collect();
            self.joined(0, shares?.into_iter())
        });
        let mut readings: Vec<_> = readings.collect();
        // The lag of fewer partitions would look like a smaller lag.
        if self.is_of_groups()
            && let Some(&Some([.., not_counted])) = readings.last()
        {
            for reading in &mut readings {
                reading.take_if(|it| it[3] > not_counted);
            }
        }
        let series = self.names.iter().enumerate().map(|(index, field)| {
            let values = readings
                .iter()
                .map(|it| it.and_then(|it| it.get(index).copied()));
            let values = values.map(|it| it.map_or(Value::Null, rounded));
            (field.name.to_owned(), values.collect::<Value>())
        });
        let series: Map<_, _> = series.collect();
        let hour =
            json!({ "hour": { "end_ms": self.end_ms, "step_ms": STEP_MS, "series": series } });
        merged([self.now(0), hour, self.silent()])
    }

    fn is_of_groups(&self) -> bool {
        self.names.first().map(|it| it.name) == LAG.first().map(|it| it.name)
    }

    /// Traffic adds up. A group has one coordinator, though two nodes may claim it for a moment. Each node knows the lag
    /// of a share group in some partitions, so its records and its partitions add up.
    fn joined(&self, subject: usize, readings: impl Iterator<Item = Reading>) -> Option<Reading> {
        let is_share = self.are_shares.get(subject) == Some(&true);
        let adds_up = [is_share, false, false, is_share].map(|it| it || !self.is_of_groups());
        let all = readings.reduce(|mut all, one| {
            for ((all, one), adds_up) in all.iter_mut().zip(one).zip(adds_up) {
                *all = if adds_up { *all + one } else { all.max(one) };
            }
            all
        })?;
        Some(match all {
            [_, _, members, _] if self.hides_lag => [UNKNOWN, UNKNOWN, members, UNKNOWN],
            // A part of the lag is a minimum, but 0 would say that nothing is unread.
            [lag, _, members, not_counted]
                if self.is_of_groups() && lag < 1.0 && not_counted > 0.0 =>
            {
                [UNKNOWN, UNKNOWN, members, not_counted]
            }
            _ => all,
        })
    }
}

fn rounded(value: f64) -> Value {
    json!((value * 100.0).round() / 100.0)
}

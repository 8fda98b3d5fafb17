//! The coordinator's part of the document, and what the operator's commands do to it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::fence::{self, Fences};
use super::tails::Tail;
use super::watch::Watch;
use super::write_back::WriteBack;
use crate::document::Source;

/// What the coordinator has done, and the step that it is at.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::partial_pub_fields, reason = "commands read two of them")]
pub struct State {
    /// The order that is under way.
    pub order: Option<Order>,
    /// How the last one ended.
    pub(super) outcome: Option<Outcome>,
    /// All topics were opened, so no new topic and no rule is copied.
    pub(super) is_finished: bool,
    /// What a person should know, by the task that says it.
    pub notes: BTreeMap<String, Vec<String>>,
    /// Digests of the ACLs and quotas that this mirror has created, and so may remove.
    pub(super) acls: BTreeSet<u64>,
    pub(super) quotas: BTreeSet<u64>,
    /// The same for the names of teams.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) teams: BTreeSet<u64>,
    /// By topic. A fence is here before it is at the source, and until it is lifted there.
    pub(super) fences: Fences,
    /// The fences that are to be gone. A late request may set one again, so they are looked for until `lifted_until_ms`.
    pub(super) lifted: Fences,
    pub(super) lifted_until_ms: i64,
    /// The topics that were opened. They are not copied again, even if somebody deletes them.
    pub(super) opened: BTreeMap<String, Watch>,
    /// The topics of a reversed mirror whose logs have yet to be cut, with one entry for each partition.
    pub(super) tails: BTreeMap<String, Vec<Tail>>,
    /// The topics whose new records are produced to the source.
    pub(super) write_back: BTreeMap<String, WriteBack>,
    /// By topic: under a former setting the source may have removed tombstones up to this time, in ms since 1970.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) purged_ms: BTreeMap<String, i64>,
}

/// What a command has asked for. A mirror has one order at a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// Chosen by the command, which finds its [`Outcome`] by it.
    pub id: u64,
    /// What is to be done.
    pub kind: Kind,
    /// From this time on, in ms since 1970, the coordinator undoes the order.
    pub deadline_ms: i64,
    /// How far it is.
    pub step: Step,
    /// Its topics, once they are chosen.
    pub topics: BTreeSet<String>,
    /// The operator has asked to undo it.
    pub is_aborted: bool,
    /// What holds the step up, if it takes long.
    pub waits_for: String,
    /// In [`Step::Undoing`], why.
    pub failure: Option<String>,
    /// When the fences were decided, in ms since 1970.
    pub fenced_ms: Option<i64>,
    /// The report so far.
    pub lines: Vec<String>,
}

/// See [`Order::kind`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Fence the source, copy the rest, and open the topics.
    Promote(Promotion),
    /// Open all topics without the source.
    Failover {
        /// So many offsets of each partition stay unused.
        skip: i32,
    },
    /// Make the source follow the open topics. This is how a source that is Chronik reaches this cluster.
    Reverse(Source),
    /// Fence the topics that are written back to Kafka, and write the rest.
    HandBack,
}

/// See [`Kind::Promote`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Promotion {
    /// Names with `*`. Without any, all topics are promoted and the mirror copies no new ones.
    pub patterns: Vec<String>,
    /// The operator has cut all clients off from the source.
    pub is_cut_off: bool,
    /// Only check, and say what would be done.
    pub is_dry_run: bool,
    /// Topics that validate schemas are promoted although this cluster has none.
    #[serde(skip_serializing_if = "is_default")]
    pub is_without_schemas: bool,
    /// Go on with [`Kind::Reverse`].
    pub reverse: Option<Source>,
}

/// See [`Order::step`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Nothing has changed yet.
    Checking,
    /// The side that was written to is fenced, and its last records are copied.
    Fencing,
    /// The topics here take nothing, so their ends are final.
    Sealed,
    /// The source is told to follow this cluster.
    Turning,
    /// The order has failed, and its fences are lifted.
    Undoing,
}

/// How an order has ended.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outcome {
    /// [`Order::id`].
    pub id: u64,
    /// Why it was not carried out.
    pub failure: Option<String>,
    /// The report.
    pub lines: Vec<String>,
}

impl Order {
    /// An order that the coordinator has not seen yet.
    #[must_use]
    pub const fn new(id: u64, kind: Kind, deadline_ms: i64) -> Self {
        Self {
            id,
            kind,
            deadline_ms,
            step: Step::Checking,
            topics: BTreeSet::new(),
            is_aborted: false,
            waits_for: String::new(),
            failure: None,
            fenced_ms: None,
            lines: Vec::new(),
        }
    }

    fn is_fencing_here(&self) -> bool {
        self.kind == Kind::HandBack && self.step == Step::Fencing
    }

    /// One line about its step.
    #[must_use]
    pub fn line(&self) -> String {
        let step = match self.step {
            Step::Checking => "checking",
            Step::Fencing => "fencing, and copying the last records",
            Step::Sealed => "opening the topics",
            Step::Turning => "making the source follow",
            Step::Undoing => "lifting the fences",
        };
        let colon = if self.waits_for.is_empty() { "" } else { ": " };
        format!("{}: {step}{colon}{}", self.kind.name(), self.waits_for)
    }
}

impl Kind {
    /// The command that asks for it.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Promote(_) => "promote",
            Self::Failover { .. } => "failover",
            Self::Reverse(_) => "reverse",
            Self::HandBack => "reverse --finish",
        }
    }
}

impl State {
    /// The topics whose new records are produced to the source.
    pub fn written_back(&self) -> impl Iterator<Item = &str> {
        self.write_back.keys().map(String::as_str)
    }

    /// Gives an order. A failover replaces another, since that may wait for a source that is gone; but not one that has fenced
    /// topics here. To give an order again changes nothing.
    ///
    /// # Errors
    /// Another order is under way.
    pub fn ask(&mut self, order: Order) -> Result<(), String> {
        let is_given = self.order.as_ref().is_some_and(|it| it.id == order.id);
        if is_given || self.outcome(order.id).is_some() {
            return Ok(());
        }
        if let Some(other) = &self.order
            && (!matches!(order.kind, Kind::Failover { .. }) || other.is_fencing_here())
        {
            return Err(format!(
                "another command is under way ({}). Wait for it, or end it with `mirror promote NAME --abort`",
                other.line()
            ));
        }
        self.order = Some(order);
        Ok(())
    }

    /// Asks to undo the order that is under way, and returns its id.
    ///
    /// # Errors
    /// There is none.
    pub fn abort(&mut self) -> Result<u64, String> {
        let none =
            "nothing is under way. To return open topics to the source, use `mirror reverse`";
        let order = self.order.as_mut().ok_or(none)?;
        order.is_aborted = true;
        Ok(order.id)
    }

    /// The order that is under way.
    #[must_use]
    pub const fn order(&self) -> Option<&Order> {
        self.order.as_ref()
    }

    /// How this order has ended, until the next one ends.
    #[must_use]
    pub fn outcome(&self, id: u64) -> Option<&Outcome> {
        self.outcome.as_ref().filter(|it| it.id == id)
    }

    /// Whether all topics were promoted or failed over.
    #[must_use]
    pub const fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// The records that reached the source behind a cutover point, and were quarantined here.
    #[must_use]
    pub fn late_records(&self) -> u64 {
        self.opened.values().map(|it| it.records).sum()
    }

    /// The first reason why a topic is not copied, or not written back.
    #[must_use]
    pub fn obstacle(&self) -> Option<&String> {
        let mut subjects = ["topics", super::write_back::SUBJECT].into_iter();
        subjects.find_map(|it| self.notes.get(it)?.first())
    }

    /// What the status says beside its figures.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let late = self.opened.iter().filter(|(_, it)| it.records > 0);
        let late = late.map(|(topic, it)| {
            let records = it.records;
            format!("records that the source has behind the seam of {topic} are in {topic}.aside: {records}")
        });
        let notes = self.notes.values().flatten().cloned();
        let order = self.order.iter().map(Order::line);
        let back: Vec<_> = self.write_back.keys().collect();
        let back = (!back.is_empty())
            .then(|| format!("written back to the source: {}", super::listed(&back)));
        order.chain(back).chain(late).chain(notes).collect()
    }

    /// Whether new records are produced to the source.
    #[must_use]
    pub fn writes_back(&self) -> bool {
        !self.write_back.is_empty()
    }

    /// One line for each kind of fence that the source has from this mirror.
    #[must_use]
    pub fn fence_lines(&self) -> Vec<String> {
        fence::lines(&self.fences)
    }

    /// The fences of the topics that were not opened.
    pub(super) fn idle_fences(&self) -> Fences {
        let mut fences = self.fences.clone();
        fences.retain(|topic, _| !self.opened.contains_key(topic));
        fences
    }

    /// Hands these fences to [`fence::sweep`].
    pub(super) fn retire(&mut self, fences: &Fences, now_ms: i64) {
        if !fences.is_empty() {
            self.fences.retain(|topic, _| !fences.contains_key(topic));
            self.lifted.extend(fences.clone());
            self.lifted_until_ms = now_ms.saturating_add(fence::SWEEP_MS);
        }
    }

    /// Whether an order has stopped this topic at the source, or may have.
    pub(super) fn is_leaving(&self, topic: &str) -> bool {
        self.order
            .as_ref()
            .is_some_and(|it| it.topics.contains(topic))
    }

    /// Ends the order that is under way.
    pub(super) fn conclude(&mut self, failure: Option<String>) {
        if let Some(order) = self.order.take() {
            self.outcome = Some(Outcome {
                id: order.id,
                failure,
                lines: super::few(order.lines),
            });
        }
    }
}

/// For `skip_serializing_if`: a document has room for few bytes for each topic.
pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests {
    use super::{Kind, Order, Promotion, State, Step};

    #[test]
    fn a_failover_leaves_no_fence_behind_in_this_cluster() {
        let is_replaced = |kind, step| {
            let order = Some(Order {
                step,
                ..Order::new(1, kind, 0)
            });
            let mut state = State {
                order,
                ..State::default()
            };
            (state.ask(Order::new(2, Kind::Failover { skip: 0 }, 0))).is_ok()
        };
        assert!(is_replaced(
            Kind::Promote(Promotion::default()),
            Step::Fencing
        ));
        assert!(is_replaced(Kind::HandBack, Step::Undoing));
        assert!(!is_replaced(Kind::HandBack, Step::Fencing));
    }
}

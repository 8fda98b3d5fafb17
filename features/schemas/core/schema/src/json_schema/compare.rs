//! Whether one schema accepts what another does, with the verdicts of Confluent's registry.
//!
//! The rules for one pair of nodes are in [`rules`]. Here is the search over all pairs, which can refer to each other in
//! circles. A pair counts as accepted until its rules refuse it, and then the pairs that relied on it are judged again.

mod containers;
mod rules;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use self::rules::Judge;
use super::node::{Graph, Id, ROOT};
use crate::compatibility::MAX_FINDINGS;
use crate::{Direction, Finding, Policy};
use chronik_model::IntoBTree;

/// The most work of one comparison. A step is a look at a verdict, a name or a value.
const MAX_STEPS: u64 = 4_000_000;
/// What a pair costs that is judged. It bounds their count, and so the memory.
const STEPS_PER_PAIR: u64 = 48;
/// What it costs to note that a pair relies on another.
const STEPS_PER_ASKER: u64 = 7;
/// Pairs that lie deeper wait in a queue, so the stack does not grow with the schema.
const MAX_RECURSION: usize = 24;
/// A longer path of a finding loses its start.
const MAX_PATH_BYTES: usize = 500;

pub(super) fn refusals(
    reader: &Graph,
    writer: &Graph,
    direction: Direction,
    policy: Policy,
) -> Vec<Finding> {
    let (verdicts, queue) = (BTreeMap::new(), BTreeSet::new());
    let mut search = Search {
        reader,
        writer,
        direction,
        policy,
        verdicts,
        queue,
        steps: 0,
    };
    let root = search.pair(ROOT, ROOT, false);
    search.verdicts.insert(root, Some(Vec::new()));
    search.queue.insert(root);
    while let Some(pair) = search.queue.pop_last() {
        search.judge(pair, 0);
    }
    let is_refused = search.verdicts.get(&root) == Some(&None);
    let is_cut_short = search.steps > MAX_STEPS;
    let mut findings = if is_refused {
        search.explain(root)
    } else {
        Vec::new()
    };
    if findings.is_empty() && (is_refused || is_cut_short) {
        findings.push(Finding {
            kind: "SCHEMA_TOO_COMPLEX",
            path: String::new(),
            reason: "the schemas have too many alternatives to compare".to_owned(),
            advice: "keep the order of the parts of each oneOf and anyOf, or set the compatibility to NONE".to_owned(),
        });
    }
    findings
}

/// A node that has to accept what another does. Neither is a `$ref`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Pair {
    reader: Id,
    writer: Id,
    /// Under a `not`, the node that reads is in the writer's schema.
    is_reversed: bool,
}

/// Why a pair is refused.
enum Objection {
    /// The path of the finding starts at the pair.
    Own(Finding),
    /// Another pair is refused, which lies at this path.
    Within(String, Pair),
}

struct Search<'a> {
    reader: &'a Graph,
    writer: &'a Graph,
    direction: Direction,
    policy: Policy,
    /// `None` for a refused pair. An accepted one has the pairs that rely on it.
    verdicts: BTreeMap<Pair, Option<Vec<Pair>>>,
    queue: BTreeSet<Pair>,
    steps: u64,
}

impl<'a> Search<'a> {
    /// The graphs of a pair's reader and writer.
    const fn graphs(&self, is_reversed: bool) -> (&'a Graph, &'a Graph) {
        if is_reversed {
            (self.writer, self.reader)
        } else {
            (self.reader, self.writer)
        }
    }

    fn pair(&self, reader: Id, writer: Id, is_reversed: bool) -> Pair {
        let graphs = self.graphs(is_reversed);
        Pair {
            reader: graphs.0.target(reader),
            writer: graphs.1.target(writer),
            is_reversed,
        }
    }

    /// Whether there are steps left after these.
    fn spend(&mut self, steps: u64) -> bool {
        self.steps = self.steps.saturating_add(steps);
        self.steps <= MAX_STEPS
    }

    /// What is known of `pair` now. Without steps all is accepted, so that no refusal is made up.
    fn accepts(&mut self, pair: Pair, asker: Pair, depth: usize) -> bool {
        if !self.spend(1) {
            return true;
        }
        if !self.verdicts.contains_key(&pair) && self.spend(STEPS_PER_PAIR) {
            self.verdicts.insert(pair, Some(Vec::new()));
            match depth < MAX_RECURSION {
                true => self.judge(pair, depth + 1),
                false => _ = self.queue.insert(pair),
            }
        }
        match self.verdicts.get_mut(&pair) {
            Some(Some(askers)) => {
                askers.push(asker);
                self.spend(STEPS_PER_ASKER);
            }
            Some(None) => return false,
            None => {}
        }
        true
    }

    fn judge(&mut self, pair: Pair, depth: usize) {
        let is_open = matches!(self.verdicts.get(&pair), Some(Some(_))) && self.spend(1);
        if is_open && !Judge::objections(self, pair, depth, 1).is_empty() {
            let askers = self.verdicts.insert(pair, None);
            self.queue.extend(askers.flatten().unwrap_or_default());
        }
    }

    /// The findings below a refused pair, the nearest first.
    fn explain(&mut self, root: Pair) -> Vec<Finding> {
        self.steps = 0;
        let (mut findings, mut seen) = (Vec::new(), [root].into_btree::<BTreeSet<_>>());
        let mut open = VecDeque::from([("#".to_owned(), root)]);
        while let Some((path, pair)) = open.pop_front().filter(|_| findings.len() < MAX_FINDINGS) {
            let under = |step: &str| {
                let whole = if step.is_empty() {
                    path.clone()
                } else {
                    format!("{path}/{step}")
                };
                match whole.len().saturating_sub(MAX_PATH_BYTES) {
                    0 => whole,
                    cut => format!("...{}", whole.split_at(whole.ceil_char_boundary(cut + 3)).1),
                }
            };
            for objection in Judge::objections(self, pair, 0, MAX_FINDINGS) {
                match objection {
                    Objection::Own(it) => findings.push(Finding {
                        path: under(&it.path),
                        ..it
                    }),
                    Objection::Within(step, pair) if seen.insert(pair) => {
                        open.push_back((under(&step), pair))
                    }
                    Objection::Within(..) => {}
                }
            }
        }
        findings.truncate(MAX_FINDINGS);
        findings
    }
}

//! The rules for one pair of nodes: types, scalars, and `allOf`, `anyOf` and `oneOf`.
//!
//! They are Confluent's, also where those let a break pass: `if`, `format`, `contains` and `propertyNames` are not compared.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;
use std::mem::discriminant;

use super::super::node::{Bounds, Combine, Graph, Id, Node, Numbers, Texts};
use super::super::number::Number;

use super::{Objection, Pair, Search};
use crate::error::shortened;
use crate::{Direction, Finding};

/// A keyword with a limit, and what Confluent calls it if the reader adds the limit, or has a tighter one.
pub(super) type Limit = (&'static str, &'static str, &'static str);

/// Applies the rules to one pair.
pub(super) struct Judge<'s, 'a> {
    pub search: &'s mut Search<'a>,
    pub reader: &'a Graph,
    pub writer: &'a Graph,
    pub pair: Pair,
    pub depth: usize,
    pub objections: Vec<Objection>,
    /// So many objections are enough.
    pub most: usize,
}

impl<'s, 'a> Judge<'s, 'a> {
    pub(super) fn objections(
        search: &'s mut Search<'a>,
        pair: Pair,
        depth: usize,
        most: usize,
    ) -> Vec<Objection> {
        let (reader, writer) = search.graphs(pair.is_reversed);
        let mut judge = Self {
            search,
            reader,
            writer,
            pair,
            depth,
            objections: Vec::new(),
            most,
        };
        judge.nodes(pair.reader, pair.writer);
        judge.objections
    }

    fn nodes(&mut self, read: Id, written: Id) {
        let (reader, writer) = (&self.reader[read], &self.writer[written]);
        match (&reader.node, &writer.node) {
            (Node::Any, _) | (_, Node::Never) => {}
            (Node::Combined(read, reads), Node::Combined(written, writes)) => {
                self.combined((*read, reads), (*written, writes))
            }
            (Node::Combined(combine, parts), _) if parts.len() == 1 || *combine != Combine::All => {
                if !parts.iter().any(|it| self.accepts(*it, written)) {
                    self.type_changed(read, written);
                    self.explain_by_kind(parts, &[written], combine.keyword());
                }
            }
            (_, Node::Combined(combine, parts)) if parts.len() == 1 || *combine == Combine::All => {
                if !parts.iter().any(|it| self.accepts(read, *it)) {
                    self.type_changed(read, written);
                    self.explain_by_kind(&[read], parts, "");
                }
            }
            (Node::Number(read), Node::Number(written)) => self.numbers(read, written),
            (Node::Text(read), Node::Text(written)) => self.texts(read, written),
            (Node::Array(read), Node::Array(written)) => self.arrays(read, written),
            (Node::Object(read), Node::Object(written)) => self.objects(read, written),
            (Node::Enum(read), Node::Enum(written)) => {
                self.search.spend(
                    read.iter()
                        .chain(written)
                        .map(|it| 1 + it.len() as u64 / 256)
                        .sum(),
                );
                if let Some(value) = written.difference(read).next() {
                    let kind = if read.is_subset(written) {
                        "ENUM_ARRAY_NARROWED"
                    } else {
                        "ENUM_ARRAY_CHANGED"
                    };
                    let advice = self.advice("keep the value", "do not add the value");
                    self.refuse(
                        kind,
                        "enum",
                        ("not", &format!("the value {}", shortened(value))),
                        advice,
                    );
                }
            }
            (Node::Const(read), Node::Const(written))
                if self.search.spend(read.len() as u64 / 256) && read != written =>
            {
                self.refuse(
                    "ENUM_ARRAY_CHANGED",
                    "const",
                    (&shortened(read), &shortened(written)),
                    "keep the old value",
                );
            }
            (Node::Not(read), Node::Not(written)) => {
                let reversed = self.search.pair(*written, *read, !self.pair.is_reversed);
                if !self.search.accepts(reversed, self.pair, self.depth) {
                    self.refuse(
                        "NOT_TYPE_EXTENDED",
                        "not",
                        ("one that rules out more", "a \"not\""),
                        "keep the old one",
                    );
                }
            }
            (read, written) if discriminant(read) == discriminant(written) => {}
            _ if reader.is_connect_bytes && writer.is_connect_bytes => {}
            _ => self.type_changed(read, written),
        }
    }

    fn type_changed(&mut self, read: Id, written: Id) {
        let (read, written) = (self.reader.describe(read), self.writer.describe(written));
        let advice = self.advice(
            "keep the old type, or allow both with oneOf",
            "keep the old type",
        );
        self.refuse("TYPE_CHANGED", "", (&read, &written), advice);
    }

    /// Points to the first parts of one kind that do not fit, as they are likely meant to be the same.
    fn explain_by_kind(&mut self, reads: &[Id], writes: &[Id], step: &str) {
        let kind = |graph: &Graph, id: Id| discriminant(&graph[graph.target(id)].node);
        let (reader, writer) = (self.reader, self.writer);
        let pairs = reads
            .iter()
            .flat_map(|read| writes.iter().map(move |written| (*read, *written)));
        let mut alike = pairs
            .take(reads.len().max(writes.len()))
            .filter(|it| kind(reader, it.0) == kind(writer, it.1));
        if !self.has_enough()
            && let Some((read, written)) = alike.next()
        {
            self.within(step, read, written);
        }
    }

    fn numbers(&mut self, read: &Numbers, written: &Numbers) {
        if read.is_integer && !written.is_integer {
            self.refuse(
                "TYPE_NARROWED",
                "",
                ("integer", "number"),
                "keep the old type",
            );
        }
        let mut limit = |limit,
                         of: fn(&Numbers) -> &Option<Number>,
                         is_tighter: fn(&&Number, &&Number) -> bool| {
            self.limit(limit, of(read).as_ref(), of(written).as_ref(), is_tighter);
        };
        limit(
            ("minimum", "MINIMUM_ADDED", "MINIMUM_INCREASED"),
            |it| &it.minimum,
            |a, b| a > b,
        );
        limit(
            ("maximum", "MAXIMUM_ADDED", "MAXIMUM_DECREASED"),
            |it| &it.maximum,
            |a, b| a < b,
        );
        limit(
            (
                "exclusiveMinimum",
                "EXCLUSIVE_MINIMUM_ADDED",
                "EXCLUSIVE_MINIMUM_INCREASED",
            ),
            |it| &it.exclusive_minimum,
            |a, b| a > b,
        );
        limit(
            (
                "exclusiveMaximum",
                "EXCLUSIVE_MAXIMUM_ADDED",
                "EXCLUSIVE_MAXIMUM_DECREASED",
            ),
            |it| &it.exclusive_maximum,
            |a, b| a < b,
        );
        let changed = match (&read.multiple_of, &written.multiple_of) {
            (Some(read), Some(written)) if read.is_multiple_of(written) => "MULTIPLE_OF_EXPANDED",
            _ => "MULTIPLE_OF_CHANGED",
        };
        limit(
            ("multipleOf", "MULTIPLE_OF_ADDED", changed),
            |it| &it.multiple_of,
            |a, b| !b.is_multiple_of(a),
        );
    }

    fn texts(&mut self, read: &Texts, written: &Texts) {
        let limits = [
            ("minLength", "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"),
            ("maxLength", "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"),
        ];
        self.bounds(limits, read.length, written.length);
        let source = |graph: &'a Graph, it: &Texts| Some(graph.patterns.source(it.pattern?));
        let (read, written) = (source(self.reader, read), source(self.writer, written));
        self.search.spend(
            read.into_iter()
                .chain(written)
                .map(|it| it.len() as u64 / 256)
                .sum(),
        );
        self.limit(
            ("pattern", "PATTERN_ADDED", "PATTERN_CHANGED"),
            read,
            written,
            |a, b| a != b,
        );
    }

    fn combined(&mut self, (read, reads): (Combine, &[Id]), (written, writes): (Combine, &[Id])) {
        // With a single part, the three keywords mean the same.
        let keywords_fit = match (read, reads) {
            (Combine::Any, _) => true,
            _ if read == written => true,
            (Combine::One, [_, _, ..] | []) => writes.len() == 1,
            (_, [_]) => writes.len() == 1 || written == Combine::All,
            (Combine::All, _) => false,
        };
        if !keywords_fit {
            return self.refuse(
                "COMBINED_TYPE_CHANGED",
                "",
                (read.keyword(), written.keyword()),
                "keep the old keyword",
            );
        }
        let kind = match (read, written) {
            (Combine::All, _) if reads.len() > writes.len() => Some("PRODUCT_TYPE_EXTENDED"),
            (_, Combine::Any | Combine::One) if reads.len() < writes.len() => {
                Some("SUM_TYPE_NARROWED")
            }
            _ => None,
        };
        if let Some(kind) = kind {
            let (read, written) = (
                self.reader.describe(self.pair.reader),
                self.writer.describe(self.pair.writer),
            );
            let [read, written] = [(read, reads), (written, writes)]
                .map(|it| format!("{} parts ({})", it.1.len(), it.0));
            return self.refuse(
                kind,
                "",
                (&read, &written),
                "keep the old parts, and only those",
            );
        }
        self.parts((read, reads), (written, writes));
    }

    /// Each part of the shorter list needs a partner of its own in the other.
    fn parts(&mut self, (read, reads): (Combine, &[Id]), (written, writes): (Combine, &[Id])) {
        let is_by_writer = writes.len() <= reads.len();
        let (fewer, more) = if is_by_writer {
            (writes, reads)
        } else {
            (reads, writes)
        };
        let mut fits = |few: Id, other: Id| {
            if is_by_writer {
                self.accepts(other, few)
            } else {
                self.accepts(few, other)
            }
        };
        let Some((index, left)) = left_over(fewer, more, &mut fits) else {
            return;
        };
        let step = format!(
            "{}/{index}",
            if is_by_writer { written } else { read }.keyword()
        );
        let sides = if is_by_writer {
            ("none that accepts it", "this part")
        } else {
            ("this part", "none that satisfies it")
        };
        self.refuse(
            "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
            &step,
            sides,
            "change each part only in ways that would pass alone",
        );
        let others: Vec<_> = more
            .iter()
            .cycle()
            .skip(index)
            .take(more.len())
            .copied()
            .collect();
        match is_by_writer {
            true => self.explain_by_kind(&others, &[left], &step),
            false => self.explain_by_kind(&[left], &others, &step),
        }
    }

    /// The limits of a count: its minimum, and its maximum.
    pub(super) fn bounds(&mut self, [min, max]: [Limit; 2], read: Bounds, written: Bounds) {
        self.limit(min, read.min, written.min, |a, b| a > b);
        self.limit(max, read.max, written.max, |a, b| a < b);
    }

    fn limit<T: Display>(
        &mut self,
        (keyword, added, changed): Limit,
        read: Option<T>,
        written: Option<T>,
        is_tighter: fn(&T, &T) -> bool,
    ) {
        let Some(read) = read.filter(|read| written.as_ref().is_none_or(|it| is_tighter(read, it)))
        else {
            return;
        };
        let (kind, written) = written.map_or_else(
            || (added, "none".to_owned()),
            |it| (changed, it.to_string()),
        );
        let read = read.to_string();
        let advice = format!("leave {keyword} as it was");
        self.refuse(
            kind,
            keyword,
            (&shortened(&read), &shortened(&written)),
            &advice,
        );
    }

    pub(super) fn accepts(&mut self, read: Id, written: Id) -> bool {
        let pair = self.search.pair(read, written, self.pair.is_reversed);
        self.search.accepts(pair, self.pair, self.depth)
    }

    /// Objects unless `read` accepts `written`, which lie at the path `step`. It says whether it did.
    pub(super) fn within(&mut self, step: &str, read: Id, written: Id) -> bool {
        let objects = !self.has_enough() && !self.accepts(read, written);
        if objects {
            let pair = self.search.pair(read, written, self.pair.is_reversed);
            self.objections
                .push(Objection::Within(step.to_owned(), pair));
        }
        objects
    }

    /// Objects, with what the reader and the writer have at the path `step`.
    pub(super) fn refuse(
        &mut self,
        kind: &'static str,
        step: &str,
        (read, written): (&str, &str),
        advice: &str,
    ) {
        if !self.has_enough() {
            let (reader, writer) = self.search.direction.words();
            self.objections.push(Objection::Own(Finding {
                kind,
                path: step.to_owned(),
                reason: format!(
                    "the {writer} schema has {written}, and the {reader} one has {read}"
                ),
                advice: advice.to_owned(),
            }));
        }
    }

    pub(super) const fn advice(
        &self,
        backward: &'static str,
        forward: &'static str,
    ) -> &'static str {
        match self.search.direction {
            Direction::Backward => backward,
            Direction::Forward => forward,
        }
    }

    pub(super) fn has_enough(&self) -> bool {
        self.objections.len() >= self.most
    }
}

/// Gives each of `fewer` a partner of its own in `more`. Returns the first that gets none, with its place.
fn left_over(
    fewer: &[Id],
    more: &[Id],
    fits: &mut impl FnMut(Id, Id) -> bool,
) -> Option<(usize, Id)> {
    // For each place in `more` that is taken, its partner.
    let (mut taken, mut next) = (BTreeMap::new(), 0);
    for (index, part) in fewer.iter().enumerate() {
        // Parts mostly keep their order, so the search starts behind the last partner.
        let (before, after) = more.split_at(next);
        let places = (next..).zip(after).chain((0..).zip(before));
        // Each part that wants another partner, with the one it has; and for each place, who asked for it.
        let (mut open, mut asked) = (VecDeque::from([(*part, None)]), BTreeMap::new());
        let free = 'search: loop {
            let Some((part, own)) = open.pop_front() else {
                return Some((index, *part));
            };
            for (place, other) in places.clone() {
                if !fits(part, *other) || asked.contains_key(&place) {
                    continue;
                }
                asked.insert(place, (part, own));
                match taken.get(&place) {
                    Some(holder) => open.push_back((*holder, Some(place))),
                    None => break 'search place,
                }
            }
        };
        let mut place = Some(free);
        while let Some((at, (part, own))) = place.and_then(|at| Some((at, *asked.get(&at)?))) {
            taken.insert(at, part);
            place = own;
        }
        next = free + 1;
    }
    None
}

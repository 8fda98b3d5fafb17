//! Unions whose bare value may not tell the branch.
//!
//! Such a value gets Avro's wrapper, `{"shop.Deleted": ...}`. But that is also the sign of Avro's own JSON, which spells bytes in
//! another way. In a text that would be misread so, the names of the wrappers begin with [`MARK`].

use std::collections::BTreeSet;

use super::{Body, Kind, Node, Primitive, Schema};
use crate::error::PayloadError;
use crate::form::JsonWriter;
use crate::json::Json;
use crate::walk::{Budget, Leaf, Visitor};

/// No name of Avro has it.
pub(super) const MARK: char = '@';
/// To parse so many bytes of text again costs one step.
const BYTES_PER_STEP: u64 = 16;

type Visited = Result<(), PayloadError>;

/// A union, and the branch that a payload has of it.
#[derive(Debug, Clone, Copy)]
pub struct Choice<'a> {
    pub(super) branches: &'a [Node],
    pub(super) branch: &'a Node,
}

/// Writes JSON with marked wrappers.
struct Wrapper<'a> {
    schema: &'a Schema,
    writer: JsonWriter<'a>,
    /// For finding out where a bare value would go. Once it is spent, every value gets a wrapper.
    budget: Budget,
    /// The positions of the values of the choices that have not ended.
    open: Vec<usize>,
    /// The positions of the marks, rising.
    marks: Vec<usize>,
}

/// Collects the indexes of the named types that were chosen.
struct Chosen(BTreeSet<usize>);

/// Whether a union is more than an optional value.
#[inline]
pub(super) fn is_choice(branches: &[Node]) -> bool {
    let is_null = |it: &Node| matches!(it.kind, Kind::Primitive(Primitive::Null));
    branches.len() != 2 || !branches.iter().any(is_null)
}

impl Schema {
    pub(crate) fn chosen_records(&self, payload: &[u8]) -> Vec<&str> {
        let (mut chosen, mut budget) = (Chosen(BTreeSet::new()), Budget::for_avro(payload.len()));
        if self.walk(payload, &mut budget, &mut chosen).is_err() {
            return Vec::new();
        }
        let definitions = chosen.0.into_iter().map(|it| self.definition(it));
        let records = definitions.filter(|it| matches!(it.body, Body::Record { .. }));
        records.map(|it| it.name.0.as_str()).collect()
    }

    pub(crate) fn decode_wrapped(
        &self,
        payload: &[u8],
        most_bytes: usize,
    ) -> Result<Option<String>, PayloadError> {
        let (mut text, mut budget) = (Vec::new(), Budget::for_avro(payload.len()));
        let mut wrapper = Wrapper {
            schema: self,
            writer: JsonWriter::new(&mut text, most_bytes.min(budget.output_bytes())),
            budget: Budget::for_payload(payload.len()),
            open: Vec::new(),
            marks: Vec::new(),
        };
        self.walk(payload, &mut budget, &mut wrapper)?;
        let marks = wrapper.marks;
        if marks.is_empty() {
            return Ok(None);
        }
        let marked = String::from_utf8(text).expect("the JSON form is UTF-8");
        let others = marked
            .char_indices()
            .filter(|it| marks.binary_search(&it.0).is_err());
        let unmarked: String = others.map(|it| it.1).collect();
        let encoded = |text: &str| {
            let (mut out, mut budget) = (Vec::new(), Budget::for_payload(payload.len()));
            self.encode(text, &mut budget, &mut out).ok().map(|()| out)
        };
        let means_the_same =
            encoded(&unmarked).is_some_and(|it| it == payload || Some(it) == encoded(&marked));
        Ok(Some(if means_the_same { unmarked } else { marked }))
    }
}

impl Wrapper<'_> {
    /// Whether the text from `position` on would be encoded as the branch that it is.
    fn is_implied(&mut self, choice: Choice<'_>, position: usize) -> bool {
        let text = self.writer.since(position);
        let steps = (choice.branches.len() + text.len()) as u64 / BYTES_PER_STEP;
        if self.budget.spend(steps).is_err() {
            return false;
        }
        self.is_first_record_of_its_size(choice)
            || Json::of_payload(text)
                .is_ok_and(|value| self.schema.implies(choice, &value, &mut self.budget))
    }

    /// Spares most events the encoder. It takes the first branch that fits an object exactly.
    fn is_first_record_of_its_size(&self, Choice { branches, branch }: Choice<'_>) -> bool {
        let size = |node: &Node| self.schema.fields(node).map(<[_]>::len);
        let mut earlier = branches.iter().take_while(|it| *it != branch);
        size(branch).is_some_and(|own| {
            earlier.all(|it| {
                matches!(it.kind, Kind::Primitive(_)) || size(it).is_some_and(|other| other != own)
            })
        })
    }
}

impl Visitor for Wrapper<'_> {
    fn leaf(&mut self, leaf: Leaf<'_>) -> Visited {
        self.writer.leaf(leaf)
    }

    fn begin_object(&mut self) -> Visited {
        self.writer.begin_object()
    }

    fn key(&mut self, name: &str) -> Visited {
        self.writer.key(name)
    }

    fn end_object(&mut self) -> Visited {
        self.writer.end_object()
    }

    fn begin_array(&mut self) -> Visited {
        self.writer.begin_array()
    }

    fn end_array(&mut self) -> Visited {
        self.writer.end_array()
    }

    fn begin_choice(&mut self, _branch: usize) {
        self.open.push(self.writer.next_position());
    }

    fn end_choice(&mut self, choice: Choice<'_>) -> Visited {
        let position = self.open.pop().expect("a choice has begun");
        if self.is_implied(choice, position) {
            return Ok(());
        }
        let key = format!("{MARK}{}", self.schema.tag(choice.branch));
        let moved_bytes = self.writer.wrap(position, &key)?;
        let outside = self.marks.partition_point(|it| *it < position);
        let inside = self.marks.split_off(outside);
        self.marks.push(position + "{\"".len());
        self.marks.extend(inside.iter().map(|it| it + moved_bytes));
        Ok(())
    }
}

impl Visitor for Chosen {
    fn end_choice(&mut self, choice: Choice<'_>) -> Visited {
        if let Kind::Named(index) = choice.branch.kind {
            self.0.insert(index);
        }
        Ok(())
    }
}

//! The rules for objects and arrays.

use super::super::node::{Arrays, Graph, Id, Node, Objects, Rest};
use super::rules::Judge;
use crate::Policy;
use crate::error::shortened;

/// What an object does with a property that it does not list, or an array with an item after its tuple.
#[derive(Clone, Copy)]
enum Unlisted {
    Open,
    Closed,
    /// It must satisfy this node.
    Covered(Id),
}

/// Two keywords for what is not listed, and what Confluent calls it if the reader closes or narrows each.
type RestWords = [(&'static str, &'static str, &'static str); 2];

const REST_OF_OBJECTS: RestWords = [
    (
        "additionalProperties",
        "ADDITIONAL_PROPERTIES_REMOVED",
        "ADDITIONAL_PROPERTIES_NARROWED",
    ),
    (
        "unevaluatedProperties",
        "UNEVALUATED_PROPERTIES_REMOVED",
        "UNEVALUATED_PROPERTIES_NARROWED",
    ),
];
const REST_OF_ARRAYS: RestWords = [
    (
        "additionalItems",
        "ADDITIONAL_ITEMS_REMOVED",
        "ADDITIONAL_ITEMS_NARROWED",
    ),
    (
        "unevaluatedItems",
        "UNEVALUATED_ITEMS_REMOVED",
        "UNEVALUATED_ITEMS_NARROWED",
    ),
];

impl Judge<'_, '_> {
    pub(super) fn objects(&mut self, read: &Objects, written: &Objects) {
        for (name, id) in &written.properties {
            if !self.goes_on(name) {
                return;
            }
            match read.properties.get(name) {
                Some(own) => {
                    if read.required.contains(name)
                        && !written.required.contains(name)
                        && !self.reader[*own].has_default
                    {
                        let advice = self.advice(
                            "leave it optional, or give it a default",
                            "keep it required",
                        );
                        self.refuse(
                            "REQUIRED_ATTRIBUTE_ADDED",
                            &step(name),
                            ("a required one", "an optional property"),
                            advice,
                        );
                    }
                    self.within(&step(name), *own, *id);
                }
                None => self.only_written(read, name, *id),
            }
        }
        for (name, id) in &read.properties {
            if !self.goes_on(name) {
                return;
            }
            if !written.properties.contains_key(name) {
                self.only_read(written, name, *id, read.required.contains(name));
            }
        }
        self.dependencies(read, written);
        self.rest(REST_OF_OBJECTS, read.rest, written.rest, self.is_lenient());
        let limits = [
            (
                "minProperties",
                "MIN_PROPERTIES_ADDED",
                "MIN_PROPERTIES_INCREASED",
            ),
            (
                "maxProperties",
                "MAX_PROPERTIES_ADDED",
                "MAX_PROPERTIES_DECREASED",
            ),
        ];
        self.bounds(limits, read.length, written.length);
    }

    /// A property that the reader does not list.
    fn only_written(&mut self, read: &Objects, name: &str, id: Id) {
        let advice = self.advice(
            "keep the property",
            "do not add it, or set compatibilityPolicy to LENIENT",
        );
        let written = self.writer.describe(id);
        match self.unlisted_property(self.reader, read, name) {
            Unlisted::Covered(rest) if self.within(&step(name), rest, id) => {
                let advice = self.advice(
                    "keep the property",
                    "give it the type of the other properties",
                );
                let read = format!("{} for other properties", self.reader.describe(rest));
                self.refuse(
                    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                    &step(name),
                    (&read, &written),
                    advice,
                );
            }
            Unlisted::Closed if !self.is_lenient() && !is_never(self.writer, id) => {
                self.refuse(
                    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                    &step(name),
                    ("a closed object without it", &written),
                    advice,
                );
            }
            Unlisted::Open | Unlisted::Closed | Unlisted::Covered(_) => {}
        }
    }

    /// A property that the writer does not list.
    fn only_read(&mut self, written: &Objects, name: &str, id: Id, is_required: bool) {
        let (step, read) = (&step(name), &self.reader.describe(id));
        let is_needed = is_required && !self.reader[id].has_default;
        let unlisted = self.unlisted_property(self.writer, written, name);
        let kind = match unlisted {
            Unlisted::Open if is_any(self.reader, id) => return,
            Unlisted::Open if is_needed => "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
            Unlisted::Open if self.is_lenient() => return,
            Unlisted::Open if is_required => {
                "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL"
            }
            Unlisted::Open => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
            Unlisted::Covered(rest) if self.within(step, id, rest) => {
                let written = format!("{} for other properties", self.writer.describe(rest));
                let advice = self.advice(
                    "give it the type of the other properties",
                    "keep the property",
                );
                return self.refuse(
                    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                    step,
                    (read, &written),
                    advice,
                );
            }
            Unlisted::Closed | Unlisted::Covered(_) if is_needed => {
                "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL"
            }
            Unlisted::Closed | Unlisted::Covered(_) => return,
        };
        let advice = match (is_needed, unlisted) {
            (true, Unlisted::Open) => "make it optional, and set compatibilityPolicy to LENIENT",
            (true, _) => "make it optional, or give it a default",
            (false, _) => {
                "set compatibilityPolicy to LENIENT, or begin the subject with \"additionalProperties\": false"
            }
        };
        let (read, written) = match is_needed {
            true => (format!("a required {read}"), "no such property"),
            false => (read.clone(), "an open object, with any value here"),
        };
        self.refuse(
            kind,
            step,
            (&read, written),
            self.advice(advice, "keep the property"),
        );
    }

    fn unlisted_property(&mut self, graph: &Graph, object: &Objects, name: &str) -> Unlisted {
        for (pattern, id) in &object.patterns {
            let prepared = graph.patterns.prepare(*pattern, name);
            if !self.search.spend(prepared.map_or(1, |it| it.1)) {
                return Unlisted::Open;
            }
            if prepared.is_some_and(|it| it.0.is_match(name)) {
                return Unlisted::Covered(*id);
            }
        }
        match unlisted(graph, object.rest) {
            // Confluent takes an object with patterns as closed for the names that none matches.
            Unlisted::Open if !object.patterns.is_empty() => Unlisted::Closed,
            it @ (Unlisted::Open | Unlisted::Closed | Unlisted::Covered(_)) => it,
        }
    }

    fn dependencies(&mut self, read: &Objects, written: &Objects) {
        let (step, advice) = (
            |name| format!("dependencies/{}", shortened(name)),
            "leave the dependencies as they were",
        );
        for (name, names) in &read.dependent_names {
            if !self.goes_on(name) || !names.iter().all(|it| self.goes_on(it)) {
                return;
            }
            let kind = match written.dependent_names.get(name) {
                None => "DEPENDENCY_ARRAY_ADDED",
                Some(known) if names.is_subset(known) => continue,
                Some(known) if known.is_subset(names) => "DEPENDENCY_ARRAY_EXTENDED",
                Some(_) => "DEPENDENCY_ARRAY_CHANGED",
            };
            self.refuse(
                kind,
                &step(name),
                (
                    "others that must come with it",
                    "fewer demands on this property",
                ),
                advice,
            );
        }
        for (name, id) in &read.dependent_schemas {
            if !self.goes_on(name) {
                return;
            }
            match written.dependent_schemas.get(name) {
                Some(known) => _ = self.within(&step(name), *id, *known),
                None => self.refuse(
                    "DEPENDENCY_SCHEMA_ADDED",
                    &step(name),
                    ("one", "no schema"),
                    advice,
                ),
            }
        }
    }

    pub(super) fn arrays(&mut self, read: &Arrays, written: &Arrays) {
        match (read.items, written.items) {
            (Some(read), Some(written)) => _ = self.within("items", read, written),
            (Some(read), None) => self.refuse(
                "SCHEMA_ADDED",
                "items",
                (&self.reader.describe(read), "any value"),
                "leave items as it was",
            ),
            (None, _) => {}
        }
        self.tuples(read, written);
        self.rest(REST_OF_ARRAYS, read.rest, written.rest, false);
        let limits = [
            ("minItems", "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"),
            ("maxItems", "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"),
        ];
        self.bounds(limits, read.length, written.length);
        let limits = [
            (
                "minContains",
                "MIN_CONTAINS_ADDED",
                "MIN_CONTAINS_INCREASED",
            ),
            (
                "maxContains",
                "MAX_CONTAINS_ADDED",
                "MAX_CONTAINS_DECREASED",
            ),
        ];
        self.bounds(limits, read.contained, written.contained);
        if read.is_unique && !written.is_unique {
            self.refuse(
                "UNIQUE_ITEMS_ADDED",
                "uniqueItems",
                ("true", "false"),
                "leave uniqueItems as it was",
            );
        }
    }

    fn tuples(&mut self, read: &Arrays, written: &Arrays) {
        let [reads, writes] = [read, written].map(|it| it.tuple.as_deref().unwrap_or_default());
        for index in 0..reads.len().max(writes.len()) {
            if !self.goes_on("") {
                return;
            }
            let step = &format!("items/{index}");
            let side = |tuple: &[Id], graph, rest| {
                tuple
                    .get(index)
                    .map_or_else(|| unlisted(graph, rest), |it| Unlisted::Covered(*it))
            };
            let (kind, sides) = match (
                side(reads, self.reader, read.rest),
                side(writes, self.writer, written.rest),
            ) {
                (Unlisted::Covered(read), Unlisted::Covered(written)) => {
                    self.within(step, read, written);
                    continue;
                }
                (Unlisted::Covered(id), Unlisted::Open) if !is_any(self.reader, id) => (
                    "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
                    (self.reader.describe(id), "any value".to_owned()),
                ),
                (Unlisted::Closed, Unlisted::Covered(id)) if !is_never(self.writer, id) => (
                    "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                    ("no such item".to_owned(), self.writer.describe(id)),
                ),
                _ => continue,
            };
            self.refuse(
                kind,
                step,
                (&sides.0, &sides.1),
                "keep the length of the tuple",
            );
        }
    }

    fn rest(&mut self, words: RestWords, read: Rest, written: Rest, may_narrow: bool) {
        let pairs = [
            (additional(read), additional(written)),
            (read.unevaluated, written.unevaluated),
        ];
        for ((keyword, closed, narrowed), (read, written)) in words.into_iter().zip(pairs) {
            let Some(read) = read.filter(|_| !written.is_some_and(|it| is_never(self.writer, it)))
            else {
                continue;
            };
            let kind = match written {
                _ if is_never(self.reader, read) => closed,
                None => narrowed,
                Some(written) => {
                    self.within(keyword, read, written);
                    continue;
                }
            };
            if !may_narrow {
                let written =
                    written.map_or_else(|| "any value".to_owned(), |it| self.writer.describe(it));
                self.refuse(
                    kind,
                    keyword,
                    (&self.reader.describe(read), &written),
                    &format!("leave {keyword} as it was"),
                );
            }
        }
    }

    /// Pays for a look at `name`, unless the pair is decided.
    fn goes_on(&mut self, name: &str) -> bool {
        !self.has_enough() && self.search.spend(1 + name.len() as u64 / 256)
    }

    fn is_lenient(&self) -> bool {
        self.search.policy == Policy::Lenient
    }
}

fn step(name: &str) -> String {
    format!("properties/{}", shortened(name))
}

fn additional(rest: Rest) -> Option<Id> {
    rest.additional.filter(|_| !rest.is_true)
}

fn unlisted(graph: &Graph, rest: Rest) -> Unlisted {
    match additional(rest).or_else(|| rest.unevaluated.filter(|it| !is_any(graph, *it))) {
        None => Unlisted::Open,
        Some(id) if is_never(graph, id) => Unlisted::Closed,
        Some(id) => Unlisted::Covered(id),
    }
}

fn is_any(graph: &Graph, id: Id) -> bool {
    matches!(graph[graph.target(id)].node, Node::Any)
}

fn is_never(graph: &Graph, id: Id) -> bool {
    matches!(graph[graph.target(id)].node, Node::Never)
}

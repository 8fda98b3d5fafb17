//! Whether a value satisfies a schema.
//!
//! Some formats and patterns can not be checked. A value passes them with a doubt, for which a topic refuses it and a
//! serializer does not. `not`, `oneOf`, `if` and `maxContains` can refuse a value because it passes a part, and do so only
//! without a doubt.
//!
//! The crate `jsonschema` takes no budget of steps, and 64 definitions that each refer twice to the
//! next ask for 2^64 checks. It also needs the system's randomness, and changes how `serde_json`
//! reads numbers in every crate.

use std::collections::BTreeMap;
use std::fmt;

use super::format::Format;
use super::member;
use super::node::{
    Arrays, Bounds, Combine, Graph, Id, Node, Numbers, Objects, ROOT, Texts, canonical,
};
use super::number::Number;

use crate::error::shortened;
use crate::json::Json;
use crate::{Budget, MAX_DEPTH, PayloadError};

/// The most nodes that are checked inside each other. One level of a payload can take several.
const MAX_NESTING: usize = 6 * MAX_DEPTH;
/// So many bytes that are compared or copied are one step.
const BYTES_PER_STEP: usize = 16;
/// The most defaults that one record gets.
const MAX_MISSING: usize = 10_000;

/// The keys of `json` are sorted. Gives a doubt if the value has passed with any.
pub(super) fn payload<'a>(
    graph: &'a Graph,
    json: &Json,
    budget: &mut Budget,
) -> Result<Option<Doubt<'a>>, PayloadError> {
    let mut validator = Validator::new(graph, budget, 0);
    validator.check(ROOT, json, &mut [])?;
    Ok(validator.last_doubt.filter(|_| validator.doubts > 0))
}

/// As [`payload`], but a required property with a default may be missing. Gives those, sorted by object and name.
pub(super) fn missing_defaults<'a>(
    graph: &'a Graph,
    json: &Json,
    budget: &mut Budget,
) -> Result<Vec<Missing<'a>>, PayloadError> {
    let mut validator = Validator::new(graph, budget, MAX_MISSING);
    validator.check(ROOT, json, &mut [])?;
    let mut missing = validator.missing;
    missing.sort_unstable_by_key(|it| (it.object, it.name));
    missing.dedup_by_key(|it| (it.object, it.name));
    Ok(missing)
}

/// A required property that an object lacks.
pub(super) struct Missing<'a> {
    pub object: *const Json,
    pub name: &'a str,
    /// As JSON.
    pub default: &'a str,
}

/// A part of a schema that could not be checked.
#[derive(Clone, Copy)]
pub(super) enum Doubt<'a> {
    Pattern(&'a str),
    Format(&'static str),
    /// See [`super::node::Slot::is_partial`].
    Keyword,
}

impl fmt::Display for Doubt<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pattern(source) => write!(
                out,
                "the pattern {}, which has lookaround, backreferences or flags, or costs too much",
                shortened(source)
            ),
            Self::Format(name) => write!(out, "the format {name}"),
            Self::Keyword => {
                out.write_str("a $ref out of the schema, or a keyword with a wrong value")
            }
        }
    }
}

struct Validator<'a, 'b> {
    graph: &'a Graph,
    budget: &'b mut Budget,
    /// The resource of each node that is being checked, the outermost first.
    open: Vec<usize>,
    /// How often a value has passed something that was not checked.
    doubts: u64,
    last_doubt: Option<Doubt<'a>>,
    missing: Vec<Missing<'a>>,
    /// So many required properties may be missing, if they have a default.
    max_missing: usize,
}

/// Whether a value satisfies a part.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Yes,
    Perhaps,
    No,
}

type Checked = Result<(), PayloadError>;

/// For each property or item, whether a keyword has looked at it. Empty if no `unevaluated` keyword asks.
type Seen = [bool];

impl<'a, 'b> Validator<'a, 'b> {
    const fn new(graph: &'a Graph, budget: &'b mut Budget, max_missing: usize) -> Self {
        Self {
            graph,
            budget,
            open: Vec::new(),
            doubts: 0,
            last_doubt: None,
            missing: Vec::new(),
            max_missing,
        }
    }

    fn check(&mut self, id: Id, json: &Json, seen: &mut Seen) -> Checked {
        self.budget.spend(1)?;
        if self.open.len() == MAX_NESTING {
            return Err(PayloadError::over_budget(
                "the schema refers to itself too often for this value",
            ));
        }
        if !fits_type(&self.graph[id].node, json) {
            return Err(self.expected(id, json));
        }
        if self.graph[id].is_partial {
            self.doubt(Doubt::Keyword);
        }
        if let (Some(format), Json::Text(text)) = (self.graph[id].format, json) {
            self.format(format, text)?;
        }
        self.open.push(self.graph[id].resource);
        let checked = self.node(&self.graph[id].node, json, seen);
        self.open.pop();
        checked
    }

    const fn doubt(&mut self, doubt: Doubt<'a>) {
        self.doubts += 1;
        self.last_doubt = Some(doubt);
    }

    fn format(&mut self, Format { name, fits }: Format, text: &str) -> Checked {
        let Some(fits) = fits else {
            self.doubt(Doubt::Format(name));
            return Ok(());
        };
        self.spend_bytes(text.len())?;
        require(fits(text), || {
            format!("\"{}\" does not have the format {name}", shortened(text))
        })
    }

    fn node(&mut self, node: &'a Node, json: &Json, seen: &mut Seen) -> Checked {
        match (node, json) {
            (Node::Never, _) => Err(PayloadError::new("the schema allows nothing here")),
            (Node::Number(rules), Json::Number(text)) => self.number(rules, text),
            (Node::Text(rules), Json::Text(text)) => self.text(rules, text),
            (Node::Array(rules), Json::Array(items)) => self.array(rules, items, seen),
            (Node::Object(rules), Json::Object(members)) => self.object(rules, json, members, seen),
            (Node::Enum(values), _) => require(values.contains(&self.canonical(json)?), || {
                format!("{} is not in the enum", json.quoted())
            }),
            (Node::Const(value), _) => require(*value == self.canonical(json)?, || {
                format!("expected {}, and found {}", shortened(value), json.quoted())
            }),
            (Node::Not(id), _) => {
                require(self.verdict(*id, json, &mut [])? != Verdict::Yes, || {
                    format!("the schema rules out {} with \"not\"", json.quoted())
                })
            }
            (Node::Conditional([Some(when), then, otherwise]), _) => {
                self.conditional(*when, [*then, *otherwise], json, seen)
            }
            (Node::Combined(Combine::All, parts), _) => {
                parts.iter().try_for_each(|id| self.check(*id, json, seen))
            }
            (Node::Combined(combine, parts), _) => self.choice(*combine, parts, json, seen),
            (Node::Ref(id, anchor), _) => {
                let id = self.dynamic(anchor.as_deref())?.unwrap_or(*id);
                self.check(id, json, seen)
            }
            (
                Node::Unevaluated {
                    inner,
                    properties,
                    items,
                },
                _,
            ) => {
                let rest = if json.as_array().is_some() {
                    items
                } else {
                    properties
                };
                self.unevaluated(*inner, *rest, json, seen)
            }
            _ => Ok(()),
        }
    }

    /// A check that may fail without harm. Then it has seen nothing, and leaves no doubt.
    fn attempt(&mut self, id: Id, json: &Json, seen: &mut Seen) -> Checked {
        self.spend_bytes(seen.len())?;
        let (mut own, doubts, missing) = (seen.to_vec(), self.doubts, self.missing.len());
        self.check(id, json, &mut own).inspect_err(|_| {
            self.doubts = doubts;
            self.missing.truncate(missing);
        })?;
        seen.copy_from_slice(&own);
        Ok(())
    }

    /// A budget that ran out is no verdict.
    fn verdict(&mut self, id: Id, json: &Json, seen: &mut Seen) -> Result<Verdict, PayloadError> {
        let doubts = self.doubts;
        match self.attempt(id, json, seen) {
            Ok(()) if self.doubts == doubts => Ok(Verdict::Yes),
            Ok(()) => Ok(Verdict::Perhaps),
            Err(error) if error.is_over_budget() => Err(error),
            Err(_) => Ok(Verdict::No),
        }
    }

    fn conditional(
        &mut self,
        when: Id,
        [then, otherwise]: [Option<Id>; 2],
        json: &Json,
        seen: &mut Seen,
    ) -> Checked {
        let branch = match self.verdict(when, json, seen)? {
            Verdict::Yes => then,
            Verdict::No => otherwise,
            Verdict::Perhaps => {
                let other =
                    otherwise.map_or(Ok(Verdict::Yes), |id| self.verdict(id, json, seen))?;
                if other != Verdict::No {
                    return then.map_or(Ok(()), |id| self.verdict(id, json, seen).map(drop));
                }
                then
            }
        };
        branch.map_or(Ok(()), |id| self.check(id, json, seen))
    }

    fn choice(&mut self, combine: Combine, parts: &[Id], json: &Json, seen: &mut Seen) -> Checked {
        let (graph, mut nearest) = (self.graph, None::<PayloadError>);
        let (mut matches, mut sure) = (0, 0);
        for id in parts {
            self.budget.spend(1)?;
            if !fits_type(&graph[graph.target(*id)].node, json) && graph.dynamic.is_empty() {
                continue;
            }
            let doubts = self.doubts;
            match self.attempt(*id, json, seen) {
                Ok(()) if combine == Combine::Any && seen.is_empty() => return Ok(()),
                Ok(()) => {
                    (matches, sure) = (matches + 1, sure + usize::from(self.doubts == doubts))
                }
                Err(error) if error.is_over_budget() => return Err(error),
                Err(error)
                    if nearest
                        .as_ref()
                        .is_some_and(|it| it.path().len() >= error.path().len()) => {}
                Err(error) => nearest = Some(error),
            }
        }
        match matches {
            0 => Err(nearest.unwrap_or_else(|| {
                let words: Vec<_> = parts.iter().take(7).map(|it| graph.describe(*it)).collect();
                PayloadError::new(format!(
                    "expected {}, and found {}",
                    words.join(" or "),
                    json.quoted()
                ))
            })),
            _ => require(sure <= 1 || combine == Combine::Any, || {
                format!("the value fits {sure} schemas of a oneOf, and may fit only one")
            }),
        }
    }

    /// The outermost of the open resources that has the dynamic anchor.
    fn dynamic(&mut self, anchor: Option<&str>) -> Result<Option<Id>, PayloadError> {
        let Some(anchor) = anchor else {
            return Ok(None);
        };
        self.spend_bytes(self.open.len() + anchor.len())?;
        let places = self.graph.dynamic.get(anchor);
        Ok(places.and_then(|places| self.open.iter().find_map(|it| places.get(it).copied())))
    }

    fn unevaluated(
        &mut self,
        inner: Id,
        rest: Option<Id>,
        json: &Json,
        outer: &mut Seen,
    ) -> Checked {
        let Some(rest) = rest else {
            return self.check(inner, json, outer);
        };
        let (items, members) = (
            json.as_array().unwrap_or_default(),
            json.as_object().unwrap_or_default(),
        );
        self.spend_bytes(items.len() + members.len())?;
        let mut seen = vec![false; items.len() + members.len()];
        self.check(inner, json, &mut seen)?;
        for ((index, item), _) in items.iter().enumerate().zip(&seen).filter(|it| !it.1) {
            self.check(rest, item, &mut [])
                .map_err(|it| it.in_item(index))?;
        }
        for ((name, value), _) in members.iter().zip(&seen).filter(|it| !it.1) {
            self.property(rest, name, value)?;
        }
        outer.fill(true);
        Ok(())
    }

    fn number(&mut self, rules: &Numbers, text: &str) -> Checked {
        self.spend_bytes(text.len())?;
        let number = std::cell::LazyCell::new(|| Number::new(text));
        let fault = |what: &str, limit: &Number| {
            format!(
                "{} is {what} {}",
                shortened(text),
                shortened(&limit.to_string())
            )
        };
        if rules.is_integer && text.contains(['.', 'e', 'E']) {
            require(number.is_integer(), || {
                format!("expected integer, and found {}", shortened(text))
            })?;
        }
        for (limit, excludes) in [
            (&rules.minimum, rules.excludes[0]),
            (&rules.exclusive_minimum, true),
        ] {
            let Some(limit) = limit else { continue };
            let holds = if excludes {
                *number > *limit
            } else {
                *number >= *limit
            };
            require(holds, || {
                fault(
                    if excludes {
                        "not above"
                    } else {
                        "below the minimum of"
                    },
                    limit,
                )
            })?;
        }
        for (limit, excludes) in [
            (&rules.maximum, rules.excludes[1]),
            (&rules.exclusive_maximum, true),
        ] {
            let Some(limit) = limit else { continue };
            let holds = if excludes {
                *number < *limit
            } else {
                *number <= *limit
            };
            require(holds, || {
                fault(
                    if excludes {
                        "not below"
                    } else {
                        "above the maximum of"
                    },
                    limit,
                )
            })?;
        }
        let divisor = rules.multiple_of.as_ref();
        divisor.map_or(Ok(()), |it| {
            require(number.is_multiple_of(it), || fault("no multiple of", it))
        })
    }

    fn text(&mut self, rules: &Texts, text: &str) -> Checked {
        if rules.length.min.or(rules.length.max).is_some() {
            self.spend_bytes(text.len())?;
            within(rules.length, text.chars().count(), "characters")?;
        }
        let Some(pattern) = rules.pattern else {
            return Ok(());
        };
        require(self.matches(pattern, text)? != Some(false), || {
            let source = self.graph.patterns.source(pattern);
            format!(
                "\"{}\" does not match {}",
                shortened(text),
                shortened(source)
            )
        })
    }

    /// `None` if the pattern can not be run, or if it would take most of the budget.
    fn matches(&mut self, pattern: usize, text: &str) -> Result<Option<bool>, PayloadError> {
        let graph = self.graph;
        let prepared = graph.patterns.prepare(pattern, text);
        let prepared = prepared.filter(|it| it.1 <= self.budget.steps() / 2);
        self.budget.spend(prepared.map_or(1, |it| it.1))?;
        if prepared.is_none() {
            self.doubt(Doubt::Pattern(graph.patterns.source(pattern)));
        }
        Ok(prepared.map(|it| it.0.is_match(text)))
    }

    fn array(&mut self, rules: &Arrays, items: &[Json], seen: &mut Seen) -> Checked {
        within(rules.length, items.len(), "items")?;
        let (mut contained, mut sure, mut places) = (0, 0, BTreeMap::new());
        for (index, item) in items.iter().enumerate() {
            self.budget.spend(1)?;
            let schema = match &rules.tuple {
                Some(tuple) => tuple.get(index).copied().or(rules.rest.additional),
                None => rules.items,
            };
            if let Some(id) = schema {
                self.check(id, item, &mut [])
                    .map_err(|it| it.in_item(index))?;
            }
            let verdict = rules
                .contains
                .map_or(Ok(Verdict::No), |id| self.verdict(id, item, &mut []))?;
            contained += usize::from(verdict != Verdict::No);
            sure += usize::from(verdict == Verdict::Yes);
            if let Some(seen) = seen.get_mut(index) {
                *seen |= verdict != Verdict::No || schema.is_some();
            }
            if rules.is_unique
                && let Some(first) = places.insert(self.canonical(item)?, index)
            {
                return Err(PayloadError::new(format!(
                    "it equals item {first}, and items must be unique"
                ))
                .in_item(index));
            }
        }
        let min = rules.contained.min.or_else(|| rules.contains.map(|_| 1));
        let (max, what) = (rules.contained.max, "items that fit \"contains\"");
        within(Bounds { min, max: None }, contained, what)?;
        within(Bounds { min: None, max }, sure, what)
    }

    fn object(
        &mut self,
        rules: &'a Objects,
        json: &Json,
        members: &[(String, Json)],
        seen: &mut Seen,
    ) -> Checked {
        within(rules.length, members.len(), "properties")?;
        for name in &rules.required {
            if let Err(error) = self.has_all(json, [name]) {
                let may_lack = self.missing.len() < self.max_missing && !error.is_over_budget();
                let default = rules.defaults.get(name).filter(|_| may_lack).ok_or(error)?;
                self.missing.push(Missing {
                    object: json,
                    name,
                    default,
                });
            }
        }
        for (index, (name, value)) in members.iter().enumerate() {
            self.spend_bytes(BYTES_PER_STEP + name.len())?;
            let own = rules.properties.get(name);
            own.map_or(Ok(()), |id| self.property(*id, name, value))?;
            let mut is_known = own.is_some();
            for (pattern, id) in &rules.patterns {
                let matches = self.matches(*pattern, name)?;
                is_known |= matches != Some(false);
                if matches == Some(true) {
                    self.property(*id, name, value)?;
                }
            }
            if let Some(id) = rules.rest.additional.filter(|_| !is_known) {
                self.property(id, name, value)?;
            }
            if let Some(seen) = seen.get_mut(index) {
                *seen |= is_known || rules.rest.additional.is_some();
            }
            if let Some(id) = rules.names {
                self.property(id, name, &name.as_str().into())?;
            }
            if let Some(names) = rules.dependent_names.get(name) {
                self.has_all(json, names)?;
            }
            if let Some(id) = rules.dependent_schemas.get(name) {
                self.check(*id, json, seen)?;
            }
        }
        Ok(())
    }

    fn has_all<'n>(&mut self, json: &Json, names: impl IntoIterator<Item = &'n String>) -> Checked {
        names.into_iter().try_for_each(|name| {
            self.spend_bytes(BYTES_PER_STEP + name.len())?;
            require(member(json, name).is_some(), || {
                "this required property is missing".to_owned()
            })
            .map_err(|it| it.in_field(name))
        })
    }

    fn property(&mut self, id: Id, name: &str, value: &Json) -> Checked {
        self.check(id, value, &mut [])
            .map_err(|it| it.in_field(name))
    }

    fn canonical(&mut self, json: &Json) -> Result<String, PayloadError> {
        let text = canonical(json);
        self.spend_bytes(text.len()).map(|()| text)
    }

    fn spend_bytes(&mut self, bytes: usize) -> Checked {
        self.budget.spend((bytes / BYTES_PER_STEP) as u64)
    }

    fn expected(&self, id: Id, json: &Json) -> PayloadError {
        PayloadError::new(format!(
            "expected {}, and found {}",
            self.graph.describe(id),
            json.quoted()
        ))
    }
}

fn fits_type(node: &Node, json: &Json) -> bool {
    match (node, json) {
        (Node::Null, _) => matches!(json, Json::Null),
        (Node::Boolean, _) => matches!(json, Json::Bool(_)),
        (Node::Number(it), _) => !it.typed || matches!(json, Json::Number(_)),
        (Node::Text(it), _) => !it.typed || matches!(json, Json::Text(_)),
        (Node::Array(it), _) => !it.typed || matches!(json, Json::Array(_)),
        (Node::Object(it), _) => !it.typed || matches!(json, Json::Object(_)),
        _ => true,
    }
}

fn require(holds: bool, reason: impl FnOnce() -> String) -> Checked {
    if holds {
        Ok(())
    } else {
        Err(PayloadError::new(reason()))
    }
}

fn within(bounds: Bounds, count: usize, what: &str) -> Checked {
    let (count, min, max) = (
        count as u64,
        bounds.min.unwrap_or(0),
        bounds.max.unwrap_or(u64::MAX),
    );
    require(count >= min, || {
        format!("it has {count} {what}, and needs at least {min}")
    })?;
    require(count <= max, || {
        format!("it has {count} {what}, and may have at most {max}")
    })
}

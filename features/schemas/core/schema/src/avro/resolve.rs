//! Whether one schema reads what another wrote: the specification's schema resolution, without data.

use std::collections::{BTreeMap, BTreeSet};

use chronik_model::IntoBTree;

use super::{Body, Definition, Field, Kind, Node, Primitive, Schema};
use crate::compatibility::{Direction, Finding, MAX_FINDINGS};
use crate::error::shortened;
use crate::walk::MAX_DEPTH;

/// The work of one comparison, in comparisons of two names. Two unions of 3,000 records each fit.
const MAX_STEPS: usize = 20_000_000;
/// What it costs to keep or look up something in a map.
const ENTRY_STEPS: usize = 20;
/// Recursive types are followed until a pair of them repeats, which can be deeper than either schema.
const MAX_PATH: usize = 2 * MAX_DEPTH;

struct Resolver<'a> {
    reader: &'a Schema,
    writer: &'a Schema,
    direction: Direction,
    /// The first fault of each pair of named types. A pair has none while it is compared, which ends recursion.
    pairs: BTreeMap<(usize, usize), Option<Box<Finding>>>,
    path: Vec<&'a str>,
    steps: usize,
    /// What refuses the schemas even if another branch of a union fits.
    fatal: Option<Finding>,
    warnings: Vec<Finding>,
}

impl Schema {
    /// Why this schema can not read what `writer` wrote.
    pub(crate) fn refusals(&self, writer: &Self, direction: Direction) -> Vec<Finding> {
        Resolver::run(self, writer, direction).0
    }

    pub(crate) fn warnings(&self, earlier: &Self) -> Vec<Finding> {
        Resolver::run(self, earlier, Direction::Backward).1
    }
}

impl<'a> Resolver<'a> {
    fn run(
        reader: &'a Schema,
        writer: &'a Schema,
        direction: Direction,
    ) -> (Vec<Finding>, Vec<Finding>) {
        let mut resolver = Self {
            reader,
            writer,
            direction,
            pairs: BTreeMap::new(),
            path: Vec::from_iter(reader.named(&reader.root).map(|it| it.name.simple())),
            steps: 0,
            fatal: None,
            warnings: Vec::new(),
        };
        let mut findings = resolver.reads(&reader.root, &writer.root);
        merge(&mut findings, resolver.fatal);
        (findings, resolver.warnings)
    }

    fn reads(&mut self, reader: &'a Node, writer: &'a Node) -> Vec<Finding> {
        if !self.spend(1) {
            return Vec::new();
        }
        let findings = match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                let mut findings = Vec::new();
                for branch in branches {
                    merge(&mut findings, self.reads(reader, branch));
                }
                return findings;
            }
            (Kind::Union(branches), _) => return self.any_branch(reader, branches, writer),
            (Kind::Array(reader), Kind::Array(writer)) => self.under("[]", reader, writer),
            (Kind::Map(reader), Kind::Map(writer)) => self.under("*", reader, writer),
            (Kind::Primitive(to), Kind::Primitive(from)) if promotes(*from, *to) => Vec::new(),
            (Kind::Named(to), Kind::Named(from)) if self.same_sort(*to, *from) => {
                self.named(*to, *from)
            }
            _ => return vec![self.mismatch("TYPE_MISMATCH", reader, writer)],
        };
        if let (Some(new), Some(old)) = (self.reader.logical(reader), self.writer.logical(writer))
            && new.differs_from(old)
            && self.warnings.len() < MAX_FINDINGS
        {
            let reason = format!("{old} became {new}, so every old value is read as another");
            let warning = self.finding("LOGICAL_TYPE_CHANGED", reason, "add a new field instead");
            self.warnings.push(warning);
        }
        findings
    }

    fn under(&mut self, step: &'a str, reader: &'a Node, writer: &'a Node) -> Vec<Finding> {
        self.path.push(step);
        let findings = self.reads(reader, writer);
        self.path.pop();
        findings
    }

    /// If a branch is meant for the writer's type, its faults say more than that no branch fits.
    fn any_branch(
        &mut self,
        union: &'a Node,
        branches: &'a [Node],
        writer: &'a Node,
    ) -> Vec<Finding> {
        let mut first = None;
        for branch in branches {
            let is_meant = match (&branch.kind, &writer.kind) {
                (Kind::Array(_), Kind::Array(_)) | (Kind::Map(_), Kind::Map(_)) => true,
                (Kind::Primitive(to), Kind::Primitive(from)) => promotes(*from, *to),
                (Kind::Named(to), Kind::Named(from)) => {
                    self.same_sort(*to, *from) && self.same_name(*to, *from)
                }
                _ => false,
            };
            if self.spend(1) && is_meant {
                match self.reads(branch, writer) {
                    findings if findings.is_empty() => return findings,
                    findings => first = first.or(Some(findings)),
                }
            }
            if self.fatal.is_some() {
                return Vec::new();
            }
        }
        first.unwrap_or_else(|| vec![self.mismatch("MISSING_UNION_BRANCH", union, writer)])
    }

    fn named(&mut self, to: usize, from: usize) -> Vec<Finding> {
        if let Some(known) = self.pairs.get(&(to, from)) {
            let known = Vec::from_iter(known.as_deref().cloned());
            self.spend(ENTRY_STEPS * (1 + known.len()));
            return known;
        }
        self.spend(10 * ENTRY_STEPS);
        self.pairs.insert((to, from), None);
        let (reader, writer) = (self.reader.definition(to), self.writer.definition(from));
        let mut findings = Vec::new();
        if !self.same_name(to, from) {
            findings.push(self.renamed(reader, writer));
        }
        let inner = match (&reader.body, &writer.body) {
            (
                Body::Record { fields, .. },
                Body::Record {
                    fields: written, ..
                },
            ) => self.fields(fields, written),
            (
                Body::Enum { symbols, default },
                Body::Enum {
                    symbols: written, ..
                },
            ) => Vec::from_iter(self.symbols(symbols, default.as_ref(), written)),
            (Body::Fixed(size), Body::Fixed(written)) if size != written => {
                let (old, new) = self.old_and_new(size, written);
                let reason = format!("the fixed had {old} bytes, and now has {new}");
                vec![self.finding(
                    "FIXED_SIZE_MISMATCH",
                    reason,
                    "keep the size, or add a new field",
                )]
            }
            _ => Vec::new(),
        };
        merge(&mut findings, inner);
        self.pairs
            .insert((to, from), findings.first().cloned().map(Box::new));
        findings
    }

    fn fields(&mut self, fields: &'a [Field], written: &'a [Field]) -> Vec<Finding> {
        let written: BTreeMap<_, _> = written.iter().map(|it| (&it.name, it)).into_btree();
        self.spend(ENTRY_STEPS * written.len());
        let mut findings = Vec::new();
        for field in fields {
            if !self.spend(ENTRY_STEPS * (1 + field.aliases.len())) {
                break;
            }
            let names = [&field.name].into_iter().chain(&field.aliases);
            let mut sources = names.filter_map(|it| written.get(it).copied());
            self.path.push(&field.name);
            match (sources.next(), sources.next()) {
                (Some(source), None) => merge(&mut findings, self.reads(&field.node, &source.node)),
                (Some(one), Some(other)) => self.fatal = Some(self.ambiguous(one, other)),
                (None, _) if field.default.is_some() => {}
                (None, _) => merge(&mut findings, [self.no_default(field)]),
            }
            self.path.pop();
        }
        findings
    }

    fn symbols(
        &mut self,
        symbols: &[String],
        default: Option<&String>,
        written: &[String],
    ) -> Option<Finding> {
        self.spend(ENTRY_STEPS * (symbols.len() + written.len()));
        let known: BTreeSet<_> = symbols.iter().into_btree();
        let missing = written.iter().filter(|it| !known.contains(it));
        let missing: Vec<_> = missing.take(MAX_FINDINGS).map(|it| shortened(it)).collect();
        if missing.is_empty() || default.is_some_and(|it| known.contains(it)) {
            return None;
        }
        let advice = match self.direction {
            Direction::Backward => "keep the symbols, or give the enum a \"default\"",
            Direction::Forward => "first register the old symbols with a \"default\" for the enum",
        };
        let missing = shortened(&missing.join(", "));
        let reason = format!("the {} enum lacks {missing}", self.direction.words().0);
        Some(self.finding("MISSING_ENUM_SYMBOLS", reason, advice))
    }

    fn same_sort(&self, to: usize, from: usize) -> bool {
        let sort = |schema: &Schema, index| std::mem::discriminant(&schema.definition(index).body);
        sort(self.reader, to) == sort(self.writer, from)
    }

    /// Namespaces count only in aliases.
    fn same_name(&mut self, to: usize, from: usize) -> bool {
        let (reader, writer) = (self.reader.definition(to), self.writer.definition(from));
        self.spend(reader.aliases.len() + (reader.name.0.len() + writer.name.0.len()) / 256);
        reader.name.simple() == writer.name.simple() || reader.aliases.contains(&writer.name)
    }

    /// Whether the comparison goes on.
    fn spend(&mut self, steps: usize) -> bool {
        self.steps += steps;
        if self.fatal.is_none() && (self.steps > MAX_STEPS || self.path.len() > MAX_PATH) {
            self.fatal = Some(Finding {
                kind: "TOO_COMPLEX",
                path: String::new(),
                reason: "the schemas are too large or too deep to be compared".to_owned(),
                advice: "split the schema, or set the subject's compatibility to NONE".to_owned(),
            });
        }
        self.fatal.is_none()
    }

    fn mismatch(&mut self, kind: &'static str, reader: &Node, writer: &Node) -> Finding {
        let (reads, wrote) = self.direction.words();
        let (to, from) = (self.reader.describe(reader), self.writer.describe(writer));
        let advice = match (self.direction, &reader.kind) {
            (Direction::Backward, Kind::Union(_)) => format!("keep {from} in the union"),
            (Direction::Backward, _) => format!("keep {from}, or use a union of both"),
            (Direction::Forward, _) => format!("keep {to}, and add a new field for {from}"),
        };
        let reason = format!("the {reads} type {to} can not read the {wrote} type {from}");
        self.finding(kind, reason, &advice)
    }

    fn renamed(&mut self, reader: &Definition, writer: &Definition) -> Finding {
        let (old, new) = self.old_and_new(shortened(&reader.name.0), shortened(&writer.name.0));
        let dot = if writer.name.space().is_empty() && !reader.name.space().is_empty() {
            "."
        } else {
            ""
        };
        let advice = match self.direction {
            Direction::Backward => format!("keep the name, or add \"aliases\": [\"{dot}{old}\"]"),
            Direction::Forward => "keep the name".to_owned(),
        };
        let reason = format!("the {} {old} is now called {new}", reader.body.word());
        self.finding("NAME_MISMATCH", reason, &advice)
    }

    fn no_default(&mut self, field: &Field) -> Finding {
        let (reads, wrote) = self.direction.words();
        let kind = self.reader.describe(&field.node);
        let reason = format!(
            "the {reads} field of type {kind} has no default, and the {wrote} schema lacks it"
        );
        let advice = match self.direction {
            Direction::Backward => "give it a \"default\", or its old name in \"aliases\"",
            Direction::Forward => "keep the field, or first register it with a \"default\"",
        };
        self.finding("READER_FIELD_MISSING_DEFAULT_VALUE", reason, advice)
    }

    fn ambiguous(&mut self, one: &Field, other: &Field) -> Finding {
        let (reads, wrote) = self.direction.words();
        let (one, other) = (shortened(&one.name), shortened(&other.name));
        let reason = format!(
            "by its aliases, the {reads} field matches the {wrote} fields {one} and {other}"
        );
        let advice = match self.direction {
            Direction::Backward => "remove an alias",
            Direction::Forward => "rename one of them",
        };
        self.finding("AMBIGUOUS_ALIAS", reason, advice)
    }

    fn finding(&mut self, kind: &'static str, reason: String, advice: &str) -> Finding {
        let steps: Vec<_> = self.path.iter().map(|it| shortened(it)).collect();
        let path = steps.join(".").replace(".[]", "[]");
        self.spend(10 * ENTRY_STEPS + path.len());
        let advice = advice.to_owned();
        Finding {
            kind,
            path,
            reason,
            advice,
        }
    }

    fn old_and_new<T>(&self, of_reader: T, of_writer: T) -> (T, T) {
        match self.direction {
            Direction::Backward => (of_writer, of_reader),
            Direction::Forward => (of_reader, of_writer),
        }
    }
}

fn promotes(from: Primitive, to: Primitive) -> bool {
    use Primitive::{Bytes, Double, Float, Int, Long, String};
    from == to
        || matches!(
            (from, to),
            (Int, Long | Float | Double)
                | (Long, Float | Double)
                | (Float, Double)
                | (String, Bytes)
                | (Bytes, String)
        )
}

fn merge(findings: &mut Vec<Finding>, more: impl IntoIterator<Item = Finding>) {
    for finding in more {
        if findings.len() < MAX_FINDINGS && !findings.contains(&finding) {
            findings.push(finding);
        }
    }
}

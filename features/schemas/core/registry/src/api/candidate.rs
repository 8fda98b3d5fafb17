//! The schema in a request: its text as it would be stored, the version that is the same, and why it can not be the next.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use chronik_model::IntoBTree;
use chronik_model::rights::Operation::Describe;
use chronik_schema::{Format, Rules, Schema, SchemaError};
use serde::Deserialize;

use super::Step;
use super::tags::TagChanges;
use crate::contract::VERSION_PROPERTY;
use crate::settings::Config;
use crate::{Definition, Image, Metadata, Refusal, RuleSet, Version, subject};

/// The most text of earlier versions, with their references, that is parsed to find a schema, or to check it.
const MAX_PARSED_BYTES: usize = 128 << 20;

/// The body of a request with a schema.
#[derive(Deserialize)]
pub(super) struct Body {
    pub(super) id: Option<i32>,
    pub(super) version: Option<i32>,
    #[serde(flatten)]
    pub(super) tags: TagChanges,
    #[serde(flatten)]
    pub(super) definition: Definition,
}

/// A schema that was sent for a subject.
pub(super) struct Candidate<'a> {
    image: &'a Image,
    pub(super) subject: String,
    pub(super) config: Config,
    /// Only an import names one.
    pub(super) id: Option<i32>,
    /// The number that it must get, or -1 for the next.
    pub(super) number: Option<i32>,
    pub(super) definition: Definition,
    /// Its text, as it was sent.
    pub(super) sent: String,
    schema: Schema,
    /// The request or the config has `normalize`.
    normalizes: bool,
    /// Why it can not become a new version. It may still be an old one.
    pub(super) fault: Option<SchemaError>,
}

impl<'a> Candidate<'a> {
    /// Reads the body.
    pub(super) fn read(step: &mut Step<'a>, subject: String) -> Result<Self, Refusal> {
        Self::new(step, subject, step.request.body()?)
    }

    /// A body without a text means that of the latest version, which so gets other metadata, rules or tags.
    pub(super) fn new(step: &mut Step<'a>, subject: String, body: Body) -> Result<Self, Refusal> {
        let (image, mut definition, names_tags) =
            (step.image, body.definition, body.tags.names_tags());
        definition.rule_set.iter().try_for_each(RuleSet::check)?;
        definition.metadata.iter().try_for_each(Metadata::check)?;
        if definition.text.trim().is_empty() {
            let adds = names_tags || definition.metadata.is_some() || definition.rule_set.is_some();
            let latest = image.live(&subject).next_back().filter(|_| adds);
            let empty = || Refusal::invalid_schema("the field schema is empty");
            definition = Definition {
                metadata: definition.metadata,
                rule_set: definition.rule_set,
                ..Definition::clone(&latest.ok_or_else(empty)?.definition)
            };
        }
        let (context, config) = (subject::context_of(&subject), image.config(&subject));
        let deleted = settle_references(step, context, &mut definition)?;
        let tagged = body.tags.apply(image, &subject, &mut definition);
        tagged.map_err(Refusal::invalid_schema)?;
        let parse = |rules| image.parse(context, &definition, rules);
        let (schema, fault) = match parse(Rules::New) {
            Ok(schema) => (schema, None),
            Err(fault) => {
                let schema = parse(Rules::Stored)
                    .ok()
                    .ok_or_else(|| Refusal::invalid_schema(&fault))?;
                (
                    schema,
                    (config.validate_new_schemas != Some(false)).then_some(fault),
                )
            }
        };
        let normalizes = step.request.is_set("normalize") || config.normalize == Some(true);
        let text = match normalizes {
            true => schema.normalized(),
            false => schema.text(),
        };
        let sent = std::mem::replace(&mut definition.text, text);
        // What is stored is compared, and a normalized schema is another one than that which was sent.
        let schema = match definition.text == schema.text() {
            true => schema,
            false => image
                .parse(context, &definition, Rules::Stored)
                .map_err(Refusal::invalid_schema)?,
        };
        Ok(Self {
            image,
            subject,
            config,
            id: body.id.filter(|it| *it >= 0),
            number: body
                .version
                .filter(|it| *it != 0)
                .or_else(|| names_tags.then_some(-1)),
            definition,
            sent,
            schema,
            normalizes,
            fault: fault.or(deleted),
        })
    }

    /// Takes the metadata and rules of the latest version if it has none, and then those of the config.
    pub(super) fn inherit(&mut self) {
        fn merged<T: Clone>(layers: [Option<&T>; 3], merge: fn(T, T) -> T) -> Option<T> {
            layers.into_iter().flatten().cloned().reduce(merge)
        }
        let latest = self.image.live(&self.subject).next_back();
        let (own, config) = (&mut self.definition, &self.config);
        let metadata = own.metadata.take().or_else(|| {
            let mut inherited = latest?.definition.metadata.clone()?;
            inherited.properties.remove(VERSION_PROPERTY);
            Some(inherited)
        });
        let rules = own
            .rule_set
            .take()
            .or_else(|| latest?.definition.rule_set.clone());
        let layers = [
            &config.default_metadata,
            &metadata,
            &config.override_metadata,
        ];
        own.metadata = merged(layers.map(Option::as_ref), Metadata::merged);
        let layers = [&config.default_rule_set, &rules, &config.override_rule_set];
        own.rule_set = merged(layers.map(Option::as_ref), RuleSet::merged);
    }

    /// The one of `versions` that is this schema. A subject may have it in several spellings, and each has to find its own
    /// version. So the same text comes first, which needs no parsing, then the same identity, and then the same canonical form.
    pub(super) fn find(&self, versions: &[&'a Version]) -> Option<&'a Version> {
        let own = &self.definition;
        let alike = versions
            .iter()
            .copied()
            .filter(|it| self.has_contract_of(&it.definition));
        let is_copy = |it: &&Version| {
            it.definition.text == own.text && it.definition.references == own.references
        };
        if let Some(copy) = alike.clone().find(is_copy) {
            return Some(copy);
        }
        let (identity, canonical) = (
            self.schema.identity(),
            LazyCell::new(|| self.schema.canonical()),
        );
        let (mut bytes, mut equivalent) = (0, None);
        let affordable = alike.take_while(|it| {
            bytes += self.image.bytes_to_parse(it);
            bytes <= MAX_PARSED_BYTES
        });
        for (version, schema) in affordable.filter_map(|it| Some((it, self.image.schema(it).ok()?)))
        {
            let has_references = own.references == version.definition.references;
            if (has_references || own.references.is_empty()) && schema.identity() == identity {
                return Some(version);
            }
            let may_differ = self.normalizes || (own.format == Format::Avro && !has_references);
            if may_differ && equivalent.is_none() && schema.canonical() == *canonical {
                equivalent = Some(version);
            }
        }
        equivalent
    }

    /// Why it can not follow `earlier`, which has the latest first. Empty if it can.
    pub(super) fn objections(&self, earlier: &[&Version]) -> Vec<String> {
        let check = self.config.check();
        let earlier = || self.of_group(earlier).take(check.level.versions());
        let bytes = earlier().map(|it| self.image.bytes_to_parse(it));
        if bytes.sum::<usize>() > MAX_PARSED_BYTES {
            return vec![format!(
                "the earlier versions and their references have more than {} MiB: delete old versions, or set a level that is not transitive",
                MAX_PARSED_BYTES >> 20
            )];
        }
        for version in earlier() {
            let mut lines = match self.image.schema(version) {
                Ok(old) => match check.refusal(&self.schema, [old]) {
                    Some((_, findings)) => findings.iter().map(ToString::to_string).collect(),
                    None => continue,
                },
                Err(error) => vec![format!(
                    "the old schema can not be read: {error}; delete it, or set the level NONE"
                )],
            };
            lines.push(format!("{{oldSchemaVersion: {}}}", version.number));
            lines.push(format!("{{compatibility: '{}'}}", check.level.name()));
            return lines;
        }
        Vec::new()
    }

    /// What passes the check against the first of `earlier`, and yet gives old values another meaning.
    pub(super) fn warnings(&self, earlier: &[&Version]) -> Vec<String> {
        let old = self
            .of_group(earlier)
            .next()
            .and_then(|it| self.image.schema(it).ok());
        let findings = old.iter().flat_map(|old| self.schema.warnings(old));
        findings.map(|it| it.to_string()).collect()
    }

    fn of_group<'v>(&self, versions: &[&'v Version]) -> impl Iterator<Item = &'v Version> {
        let group = self.config.compatibility_group.as_deref();
        versions.iter().copied().filter(move |it| {
            group.is_none_or(|name| it.definition.property(name) == self.definition.property(name))
        })
    }

    /// A client may have put the referenced schemas into the text, and need not know the number of the version.
    fn has_contract_of(&self, stored: &Definition) -> bool {
        let own = &self.definition;
        let mut metadata = stored.metadata.clone().unwrap_or_default();
        if own.property(VERSION_PROPERTY).is_none() {
            metadata.properties.remove(VERSION_PROPERTY);
        }
        let has_references = match self.normalizes {
            true => {
                own.references.iter().into_btree::<BTreeSet<_>>()
                    == stored.references.iter().into_btree()
            }
            false => own.references == stored.references,
        };
        own.format == stored.format
            && (own.references.is_empty() || has_references)
            && own.metadata.clone().unwrap_or_default() == metadata
            && own.rule_set.clone().unwrap_or_default()
                == stored.rule_set.clone().unwrap_or_default()
    }
}

/// Gives references to the latest version its number, and checks that the caller may read each. Tells of a deleted one.
fn settle_references(
    step: &mut Step<'_>,
    context: &str,
    definition: &mut Definition,
) -> Result<Option<SchemaError>, Refusal> {
    let mut deleted = None;
    for reference in &mut definition.references {
        let (subject, number) = (
            subject::within(context, &reference.subject),
            reference.version,
        );
        let found = match number {
            -1 => step.image.live(&subject).next_back(),
            _ => step.image.version(&subject, number),
        };
        let named = format!("it refers to version {number} of {subject}");
        let Some(version) = found else {
            step.require(Describe, Some(&subject))?;
            return Err(Refusal::invalid_schema(format!(
                "{named}, which does not exist: register that first"
            )));
        };
        step.require_reading(version)?;
        reference.version = version.number;
        if version.is_deleted {
            deleted = Some(SchemaError(format!("{named}, which is deleted")));
        }
    }
    Ok(deleted)
}

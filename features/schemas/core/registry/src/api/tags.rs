//! Tags in the text of a schema: the fields of a registration that change them, their own route, and `findTags`.

use std::collections::BTreeSet;

use chronik_model::IntoBTree;
use chronik_model::rights::Operation::Describe;
use chronik_schema::{Rules, SchemaError, SchemaTags};
use serde::Deserialize;

use super::candidate::{Body, Candidate};
use super::{Answer, Step, register};
use crate::contract::{VERSION_PROPERTY, or_default};
use crate::{Definition, Image, Metadata, Refusal, RuleSet, Version, subject};

/// What a request with a schema does to its tags.
#[derive(Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct TagChanges {
    #[serde(rename = "schemaTagsToAdd", deserialize_with = "or_default")]
    added: Vec<SchemaTags>,
    #[serde(rename = "schemaTagsToRemove", deserialize_with = "or_default")]
    removed: Vec<SchemaTags>,
    /// The schema first gets the tags of the latest version.
    #[serde(rename = "propagateSchemaTags", deserialize_with = "or_default")]
    propagates: bool,
}

/// The body of the route for tags.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Tagging {
    new_version: Option<i32>,
    tags_to_add: Option<Vec<SchemaTags>>,
    tags_to_remove: Option<Vec<SchemaTags>>,
    metadata: Option<Metadata>,
    rule_set: Option<RuleSet>,
    rules_to_merge: Option<RuleSet>,
    rules_to_remove: Option<BTreeSet<String>>,
}

/// Registers the version in the path again, with other tags, metadata or rules.
pub(super) fn change(step: &mut Step<'_>) -> Answer {
    let subject = step.own_subject(Describe)?;
    let mut definition = Definition::clone(&step.version(&subject, false)?.definition);
    let tagging: Tagging = step.request.body()?;
    let mut metadata = tagging.metadata.or(definition.metadata).unwrap_or_default();
    metadata.properties.remove(VERSION_PROPERTY);
    definition.metadata = Some(metadata);
    definition.rule_set = match (
        tagging.rule_set,
        tagging.rules_to_merge,
        tagging.rules_to_remove,
    ) {
        (whole, None, None) => whole,
        (None, merged, removed) => {
            let latest = step.image.live(&subject).next_back();
            let rules = latest
                .and_then(|it| it.definition.rule_set.clone())
                .unwrap_or_default();
            Some(
                rules
                    .merged(merged.unwrap_or_default())
                    .without(&removed.unwrap_or_default()),
            )
        }
        (Some(_), ..) => {
            return Err(Refusal::new(
                42210,
                "Send either ruleSet, or rulesToMerge and rulesToRemove",
            ));
        }
    };
    let body = Body {
        id: None,
        version: tagging.new_version.filter(|it| *it != 0).or(Some(-1)),
        tags: TagChanges {
            added: tagging.tags_to_add.unwrap_or_default(),
            removed: tagging.tags_to_remove.unwrap_or_default(),
            propagates: false,
        },
        definition,
    };
    let candidate = Candidate::new(step, subject, body)?;
    register::find_or_add(step, candidate)
}

/// The records and fields that have a tag of `findTags`, or any for `*`.
pub(super) fn found(step: &Step<'_>, version: &Version) -> Result<Vec<SchemaTags>, Refusal> {
    let wanted: BTreeSet<_> = step.request.parameters("findTags").into_btree();
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    if step.request.route.path == "schemas" {
        return Err(Refusal::new(
            400,
            "The parameter findTags is for one schema: ask for its id or version",
        ));
    }
    let all = step.image.schema(version).and_then(|it| it.tags());
    let mut all = all.map_err(Refusal::invalid_schema)?;
    all.retain(|it| {
        wanted.contains("*") || it.tags.iter().any(|tag| wanted.contains(tag.as_str()))
    });
    Ok(all)
}

impl TagChanges {
    /// Whether it names tags. Such a schema becomes the latest version, also if an earlier one is the same.
    pub(super) const fn names_tags(&self) -> bool {
        !self.added.is_empty() || !self.removed.is_empty()
    }

    /// Rewrites the text. A propagated tag whose field is gone is an error, so that a renamed field does not lose its
    /// encryption unnoticed.
    pub(super) fn apply(
        mut self,
        image: &Image,
        subject: &str,
        definition: &mut Definition,
    ) -> Result<(), SchemaError> {
        if let Some(latest) = image.live(subject).next_back().filter(|_| self.propagates) {
            self.added.splice(..0, image.schema(latest)?.own_tags()?);
        }
        if self.names_tags() {
            let schema = image.parse(subject::context_of(subject), definition, Rules::Stored)?;
            definition.text = schema.with_tags(&self.added, &self.removed)?;
        }
        Ok(())
    }
}

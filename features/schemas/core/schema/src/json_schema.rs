//! JSON Schema, drafts 4 to 2020-12.
//!
//! One graph of [`node::Node`]s serves comparison and validation. Both count their steps, as a few lines of `allOf` and `$ref`
//! can ask for 2^64 of them. A `$ref` reaches the schema and its imports, and nothing is fetched.

mod compare;
mod documents;
mod format;
mod java;
mod java_pattern;
mod load;
mod node;
mod number;
mod pattern;
#[cfg(test)]
mod tests;
mod validate;
mod value_type;

use self::node::Graph;
use self::validate::{Doubt, Missing};
use crate::json::{Json, SchemaTexts, Syntax};
use crate::{Budget, Direction, Finding, Import, PayloadError, Policy, Rules, SchemaError};

/// The most text that defaults add to one record.
const MAX_FILLED_BYTES: usize = 64 << 10;

/// One document, with the parts of its imports that it reaches.
#[derive(Debug)]
pub(crate) struct Schema {
    text: String,
    normalized: String,
    title: Option<String>,
    graph: Graph,
}

impl Schema {
    pub(crate) fn parse(
        text: &str,
        imports: &[Import<'_>],
        rules: Rules,
    ) -> Result<Self, SchemaError> {
        let mut texts = SchemaTexts::new(Syntax::Strict);
        let mut root = texts
            .parse(text)
            .map_err(|it| SchemaError(it.to_string()))?;
        let text = root.to_string();
        root.sort_keys();
        let mut imported = Vec::new();
        for Import { name, text } in imports {
            let fault = |it| SchemaError(format!("in {}: {it}", crate::error::shortened(name)));
            let mut json = texts.parse(text).map_err(fault)?;
            json.sort_keys();
            imported.push((*name, json));
        }
        Ok(Self {
            graph: load::graph(&root, &imported, rules)?,
            title: root.get("title").and_then(Json::as_str).map(str::to_owned),
            normalized: root.to_string(),
            text,
        })
    }

    pub(crate) fn text(&self) -> String {
        self.text.clone()
    }

    pub(crate) fn normalized(&self) -> String {
        self.normalized.clone()
    }

    pub(crate) fn identity(&self) -> Vec<u8> {
        self.text().into_bytes()
    }

    pub(crate) fn record_name(&self) -> Option<String> {
        self.title.clone()
    }

    pub(crate) fn refusals(
        &self,
        writer: &Self,
        direction: Direction,
        policy: Policy,
    ) -> Vec<Finding> {
        compare::refusals(&self.graph, &writer.graph, direction, policy)
    }

    /// A value that fits stays as it is. Another gets the defaults of the required properties that it lacks, as from Java.
    pub(crate) fn encode(
        &self,
        json: &str,
        budget: &mut Budget,
        out: &mut Vec<u8>,
    ) -> Result<(), PayloadError> {
        let mut value = Json::parse(json)?;
        let mut compact = value.to_string();
        if self.check(compact.as_bytes(), &mut budget.clone()).is_err() {
            let mut sorted = Json::of_payload(compact.as_bytes())?;
            sorted.sort_keys();
            let missing = validate::missing_defaults(&self.graph, &sorted, &mut budget.clone())?;
            if missing
                .iter()
                .map(|it| it.name.len() + it.default.len())
                .sum::<usize>()
                > MAX_FILLED_BYTES
            {
                return Err(PayloadError::over_budget(
                    "too many required properties are missing",
                ));
            }
            fill(&mut value, &sorted, &missing)?;
            compact = value.to_string();
            self.check(compact.as_bytes(), budget)?;
        }
        out.extend_from_slice(compact.as_bytes());
        Ok(())
    }

    /// A value passes only if it is known to fit.
    pub(crate) fn validate(&self, payload: &[u8], budget: &mut Budget) -> Result<(), PayloadError> {
        self.check(payload, budget)?.map_or(Ok(()), |doubt| {
            Err(PayloadError::over_budget(format!(
                "validation can not check {doubt}: change the schema"
            )))
        })
    }

    /// Refuses a value that is known not to fit. Gives a part of the schema that has left a doubt.
    fn check(
        &self,
        payload: &[u8],
        budget: &mut Budget,
    ) -> Result<Option<Doubt<'_>>, PayloadError> {
        let mut json = Json::of_payload(payload)?;
        json.sort_keys();
        validate::payload(&self.graph, &json, budget)
    }
}

/// Adds to `value` what its copy `sorted` was found to lack.
fn fill(value: &mut Json, sorted: &Json, missing: &[Missing<'_>]) -> Result<(), PayloadError> {
    match (value, sorted) {
        (Json::Array(items), Json::Array(copies)) => items
            .iter_mut()
            .zip(copies)
            .try_for_each(|(it, copy)| fill(it, copy, missing)),
        (Json::Object(members), _) => {
            for (name, inner) in &mut *members {
                member(sorted, name).map_or(Ok(()), |copy| fill(inner, copy, missing))?;
            }
            let object = std::ptr::from_ref(sorted);
            let own = missing
                .iter()
                .skip(missing.partition_point(|it| it.object < object));
            for it in own.take_while(|it| it.object == object) {
                members.push((it.name.to_owned(), Json::parse(it.default)?));
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// The value under `key`, in an object whose keys are sorted.
fn member<'a>(json: &'a Json, key: &str) -> Option<&'a Json> {
    let members = json.as_object()?;
    let at = members.binary_search_by(|it| it.0.as_str().cmp(key)).ok()?;
    members.get(at).map(|it| &it.1)
}

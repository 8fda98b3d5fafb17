//! Versions of subjects, and the schemas that they parse to.

use std::collections::BTreeSet;

use chronik_schema::{
    Format, Import, MAX_DEPTH, MAX_IMPORTED_BYTES, Rules, Schema, SchemaError, SchemaId,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Session, escaped};
use crate::error::{ClientError, ClientResult};
use crate::output::plain;

/// The most schemas that one reaches through its references.
const MAX_IMPORTS: usize = 1_000;

/// A schema as a registry takes and gives it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Definition {
    /// `AVRO` if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_type: Option<String>,
    /// The text.
    pub schema: String,
    /// The versions that the text names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub references: Option<Vec<Reference>>,
    /// Tags and properties.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Value>,
    /// What serializers do with its records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Value>,
}

/// A version that a schema names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reference {
    /// What the schema calls it: a type, a file or a URI.
    pub name: String,
    /// It lies in the context of the schema, unless it names one.
    pub subject: String,
    /// Or -1 for the latest, in a schema that is not yet registered.
    pub version: i32,
}

/// One version of a subject.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Version {
    /// With its context.
    pub subject: String,
    /// Counts from 1.
    pub version: i32,
    /// Of its schema.
    pub id: i32,
    /// Only newer registries have one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    /// Whether it is soft-deleted. Only [`Session::versions`] is sure of it.
    #[serde(default)]
    pub deleted: bool,
    /// Its schema.
    #[serde(flatten)]
    pub definition: Definition,
}

/// The names and texts that a schema reaches, each behind those that it refers to.
#[derive(Default)]
struct Gathered {
    names: BTreeSet<String>,
    texts: Vec<(String, String)>,
    bytes: usize,
}

impl Session<'_> {
    /// The subjects of all contexts, perhaps with the soft-deleted ones.
    ///
    /// # Errors
    /// Here and below: the registry does not answer, or refuses.
    pub fn subjects(&mut self, deleted: bool) -> ClientResult<Vec<String>> {
        self.get(&format!("/subjects?deleted={deleted}"), "list the subjects")?
            .json()
    }

    /// The version with this number, also if it is soft-deleted, or else the latest that is not.
    pub fn version(&mut self, subject: &str, number: Option<i32>) -> ClientResult<Version> {
        self.version_answer(subject, number)?.json()
    }

    /// The latest version, if the subject has one.
    pub fn latest(&mut self, subject: &str) -> ClientResult<Option<Version>> {
        self.version_answer(subject, None)?.found()
    }

    /// All versions, oldest first, perhaps with the soft-deleted ones.
    pub fn versions(&mut self, subject: &str, deleted: bool) -> ClientResult<Vec<Version>> {
        let (path, what) = (
            format!("/subjects/{}/versions", escaped(subject)),
            format!("list the versions of {subject}"),
        );
        let numbers: BTreeSet<i32> = self
            .get(&format!("{path}?deleted={deleted}"), &what)?
            .json()?;
        let live: BTreeSet<i32> = match deleted {
            true => self.get(&path, &what)?.found()?.unwrap_or_default(),
            false => numbers.clone(),
        };
        let one = |number| {
            let deleted = !live.contains(&number);
            Ok(Version {
                deleted,
                ..self.version(subject, Some(number))?
            })
        };
        numbers.into_iter().map(one).collect()
    }

    /// The schema that a record names, if there is one, and its subject if the registry tells. `subject` chooses the context.
    pub fn definition(
        &mut self,
        id: SchemaId,
        subject: &str,
    ) -> ClientResult<Option<(Definition, String)>> {
        #[derive(Deserialize)]
        struct Found {
            subject: Option<String>,
            #[serde(flatten)]
            definition: Definition,
        }
        let what = format!("read schema {id}");
        let path = match id {
            SchemaId::Id(id) => format!("/schemas/ids/{id}"),
            SchemaId::Guid(guid) => format!("/schemas/guids/{guid}"),
        };
        let mut found: Option<Found> = None;
        if !subject.is_empty() && matches!(id, SchemaId::Id(_)) {
            found = self
                .get(&format!("{path}?subject={}", escaped(subject)), &what)?
                .found()?;
        }
        // Confluent finds no id under a subject that lacks it.
        if found.is_none() {
            found = self.get(&path, &what)?.found()?;
        }
        Ok(found.map(|it| {
            (
                it.definition,
                it.subject.unwrap_or_else(|| subject.to_owned()),
            )
        }))
    }

    /// Registers a schema, unless it is a version already.
    pub fn register(
        &mut self,
        subject: &str,
        definition: &Definition,
        normalize: bool,
    ) -> ClientResult<Version> {
        let (path, what) = (
            format!("/subjects/{}", escaped(subject)),
            format!("register a schema under {subject}"),
        );
        let (query, body) = (
            if normalize { "?normalize=true" } else { "" },
            json!(definition),
        );
        let answer = self.call(
            "POST",
            &format!("{path}/versions{query}"),
            Some(&body),
            &what,
        )?;
        match serde_json::from_value(answer.json()?) {
            Ok(version) => Ok(version),
            // Older registries tell only the id.
            Err(_) => self
                .call("POST", &format!("{path}{query}"), Some(&body), &what)?
                .json(),
        }
    }

    /// Fetches all that a schema of `subject` refers to, and parses it. The inner error is a fault of the schema.
    pub fn parse(
        &mut self,
        definition: &Definition,
        subject: &str,
    ) -> ClientResult<Result<Schema, SchemaError>> {
        let mut gathered = Gathered::default();
        if let Err(fault) = self.gather(definition, subject, 0, &mut gathered)? {
            return Ok(Err(fault));
        }
        let imports: Vec<_> = gathered
            .texts
            .iter()
            .map(|(name, text)| Import { name, text })
            .collect();
        let name = definition.schema_type.as_deref();
        Ok(match name.map_or(Some(Format::Avro), Format::from_name) {
            Some(format) => Schema::parse(format, &definition.schema, &imports, Rules::Stored),
            None => Err(SchemaError(
                "its type is none of AVRO, PROTOBUF and JSON".to_owned(),
            )),
        })
    }

    /// The parsed schema of a version.
    pub fn schema(&mut self, version: &Version) -> ClientResult<Schema> {
        self.parse(&version.definition, &version.subject)?
            .map_err(|fault| {
                let what = format!(
                    "use version {} of {}",
                    version.version,
                    plain(&version.subject)
                );
                ClientError::cannot(what, plain(&fault.0))
            })
    }

    fn version_answer(
        &mut self,
        subject: &str,
        number: Option<i32>,
    ) -> ClientResult<super::Answer> {
        let (version, what) = match number.filter(|it| *it != -1) {
            Some(number) => (
                format!("{number}?deleted=true"),
                format!("read version {number} of {subject}"),
            ),
            None => (
                "latest".to_owned(),
                format!("read the latest version of {subject}"),
            ),
        };
        self.get(
            &format!("/subjects/{}/versions/{version}", escaped(subject)),
            &what,
        )
    }

    fn gather(
        &mut self,
        definition: &Definition,
        subject: &str,
        depth: usize,
        gathered: &mut Gathered,
    ) -> ClientResult<Result<(), SchemaError>> {
        for reference in definition.references() {
            // Of two references with one name the first counts, so a circle ends.
            if !gathered.names.insert(reference.name.clone()) {
                continue;
            }
            if depth == MAX_DEPTH
                || gathered.names.len() > MAX_IMPORTS
                || gathered.bytes > MAX_IMPORTED_BYTES
            {
                return Ok(Err(SchemaError(
                    "its references are too many, too deep or too long".to_owned(),
                )));
            }
            let (other, number) = (reference.subject_from(subject), reference.version);
            let Some(version) = self
                .version_answer(&other, Some(number))?
                .found::<Version>()?
            else {
                return Ok(Err(SchemaError(format!(
                    "it refers to version {number} of {other}, which does not exist"
                ))));
            };
            gathered.bytes += version.definition.schema.len();
            if let Err(fault) =
                self.gather(&version.definition, &version.subject, depth + 1, gathered)?
            {
                return Ok(Err(fault));
            }
            gathered
                .texts
                .push((reference.name.clone(), version.definition.schema));
        }
        Ok(Ok(()))
    }
}

impl Definition {
    /// The versions that it names.
    #[must_use]
    pub fn references(&self) -> &[Reference] {
        self.references.as_deref().unwrap_or_default()
    }

    /// Its `schemaType`.
    #[must_use]
    pub fn type_name(&self) -> &str {
        self.schema_type
            .as_deref()
            .unwrap_or_else(|| Format::Avro.name())
    }
}

impl Reference {
    /// Its subject with the context, for a schema of the subject `referrer`.
    #[must_use]
    pub fn subject_from(&self, referrer: &str) -> String {
        let (context, name) = match self.subject.starts_with(":.") {
            true => context_of(&self.subject),
            false => (context_of(referrer).0, self.subject.as_str()),
        };
        match context {
            "" => name.to_owned(),
            _ => format!(":.{context}:{name}"),
        }
    }
}

/// The context without its dot, and the name within it: `prod` and `orders-value` of `:.prod:orders-value`.
#[must_use]
pub fn context_of(subject: &str) -> (&str, &str) {
    let qualified = subject.strip_prefix(":.").and_then(|it| it.split_once(':'));
    qualified.unwrap_or(("", subject))
}

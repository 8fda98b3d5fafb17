//! Versions of subjects, and the schemas that they parse to.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use chronik_client::{ClientError, ClientResult, plain};
use chronik_schema::{
    Format, Import, MAX_DEPTH, MAX_IMPORTED_BYTES, Picker, Rules, Schema, SchemaError, SchemaId,
};
use chronik_search::Known;
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Session, escaped};

/// The most schemas that one reaches through its references.
const MAX_IMPORTS: usize = 1_000;
/// The stack of the thread that parses a schema for decoding: as much as the registry has, whoever calls.
const STACK_BYTES: usize = 8 << 20;
/// Schemas that one request lists.
const PAGE: usize = 200;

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
        let numbers = self.numbers(subject, deleted)?;
        let one = |(number, deleted)| {
            Ok(Version {
                deleted,
                ..self.version(subject, Some(number))?
            })
        };
        numbers.into_iter().map(one).collect()
    }

    /// Only their numbers, each with whether it is soft-deleted.
    pub fn numbers(&mut self, subject: &str, deleted: bool) -> ClientResult<Vec<(i32, bool)>> {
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
        Ok(numbers
            .into_iter()
            .map(|it| (it, !live.contains(&it)))
            .collect())
    }

    /// The latest version. If there is none and `deleted` is set, the last that is soft-deleted.
    pub fn newest(&mut self, subject: &str, deleted: bool) -> ClientResult<Option<Version>> {
        let latest = self.latest(subject)?;
        if latest.is_some() || !deleted {
            return Ok(latest);
        }
        let last = self.numbers(subject, true)?.pop();
        let version = last
            .map(|it| self.version(subject, Some(it.0)))
            .transpose()?;
        Ok(version.map(|it| Version { deleted, ..it }))
    }

    /// [`Self::newest`] of each subject, in few requests.
    pub fn newest_of_all(&mut self, deleted: bool) -> ClientResult<Vec<Version>> {
        let (subjects, mut listed) = (self.subjects(deleted)?, BTreeMap::new());
        // An outside registry may ignore `latestOnly`.
        let paged = if self.registry.is_outside() {
            0
        } else {
            subjects.len()
        };
        for offset in (0..paged).step_by(PAGE) {
            let path =
                format!("/schemas?subjectPrefix=:*:&latestOnly=true&offset={offset}&limit={PAGE}");
            // A page of very large schemas is refused.
            let Ok(page) = self
                .get(&path, "list the schemas")
                .and_then(|it| it.json::<Vec<Version>>())
            else {
                break;
            };
            listed.extend(page.into_iter().map(|it| (it.subject.clone(), it)));
        }
        let newest = subjects.iter().map(|subject| match listed.remove(subject) {
            Some(version) => Ok(Some(version)),
            None => self.newest(subject, deleted),
        });
        newest.filter_map(Result::transpose).collect()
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

    /// The number of a schema, which is higher for one that was registered later. `None` if the registry does not tell it.
    pub fn number_of(&mut self, id: SchemaId) -> ClientResult<Option<i32>> {
        let guid = match id {
            SchemaId::Id(id) => return Ok(Some(id)),
            SchemaId::Guid(guid) => guid,
        };
        let answer = self.get(
            &format!("/schemas/guids/{guid}/ids"),
            &format!("read schema {id}"),
        )?;
        let ids = answer.found::<Value>()?.unwrap_or_default();
        Ok(ids[0]["id"].as_i64().and_then(|it| it.try_into().ok()))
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
        Ok(self.parse_and_measure(definition, subject)?.map(|it| it.0))
    }

    /// The same, with the bytes of all its texts.
    pub fn parse_and_measure(
        &mut self,
        definition: &Definition,
        subject: &str,
    ) -> ClientResult<Result<(Schema, usize), SchemaError>> {
        let mut gathered = Gathered::default();
        if let Err(fault) = self.gather(definition, subject, 0, &mut gathered)? {
            return Ok(Err(fault));
        }
        let text_bytes = definition.schema.len() + gathered.bytes;
        Ok(gathered.parse(definition).map(|it| (it, text_bytes)))
    }

    /// The same for decoding records.
    pub(super) fn known(
        &mut self,
        definition: &Definition,
        subject: &str,
    ) -> ClientResult<Result<Known, SchemaError>> {
        let mut gathered = Gathered::default();
        if let Err(fault) = self.gather(definition, subject, 0, &mut gathered)? {
            return Ok(Err(fault));
        }
        let parsed = std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
            let thread = thread.spawn_scoped(scope, || gathered.parse(definition));
            thread.map(|it| it.join().expect("a parser does not panic"))
        });
        let parsed = parsed.map_err(|error| ClientError::cannot("parse a schema", error))?;
        Ok(parsed.map(|schema| Known {
            picker: Picker::new(schema),
            fingerprint: gathered.fingerprint(definition),
            text_bytes: definition.schema.len() + gathered.bytes,
        }))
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

impl Gathered {
    fn parse(&self, definition: &Definition) -> Result<Schema, SchemaError> {
        let imports = self.texts.iter().map(|(name, text)| Import { name, text });
        let imports: Vec<_> = imports.collect();
        match Format::from_name(definition.type_name()) {
            Some(format) => Schema::parse(format, &definition.schema, &imports, Rules::Stored),
            None => Err(SchemaError(
                "its type is none of AVRO, PROTOBUF and JSON".to_owned(),
            )),
        }
    }

    /// Slices of the search index hold it. Were it made otherwise, searches would dispute them.
    fn fingerprint(&self, definition: &Definition) -> u64 {
        let imports = self
            .texts
            .iter()
            .flat_map(|(name, text)| [name.as_str(), text]);
        let mut hash = Context::new(&SHA256);
        for text in [definition.type_name(), &definition.schema]
            .into_iter()
            .chain(imports)
        {
            hash.update(&(text.len() as u64).to_le_bytes());
            hash.update(text.as_bytes());
        }
        u64::from_le_bytes(
            *hash
                .finish()
                .as_ref()
                .first_chunk()
                .expect("a hash has 32 bytes"),
        )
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

impl FromStr for Reference {
    type Err = String;

    /// `NAME=SUBJECT`, or with `:VERSION`.
    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text
            .rsplit_once('=')
            .filter(|it| !it.0.is_empty() && !it.1.is_empty());
        let (name, rest) = parts.ok_or("expected NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
        // The colons of a context are no such separator.
        let bare = context_of(rest).1;
        let version = bare.rsplit_once(':').and_then(|(_, version)| {
            let subject = rest.strip_suffix(version)?.strip_suffix(':')?;
            Some((subject, parse_version_or_latest(version).ok()?))
        });
        let (subject, version) = version.unwrap_or((rest, -1));
        Ok(Self {
            name: name.to_owned(),
            subject: subject.to_owned(),
            version,
        })
    }
}

/// The number of a version.
///
/// # Errors
/// What was expected.
pub fn parse_version(text: &str) -> Result<i32, String> {
    let number = text.parse().ok().filter(|it| *it > 0);
    number.ok_or_else(|| "expected a number from 1".to_owned())
}

/// The same, or -1 for `latest`.
///
/// # Errors
/// What was expected.
pub fn parse_version_or_latest(text: &str) -> Result<i32, String> {
    match text.eq_ignore_ascii_case("latest") {
        true => Ok(-1),
        false => parse_version(text).map_err(|why| why + ", or latest"),
    }
}

/// The context without its dot, and the name within it: `prod` and `orders-value` of `:.prod:orders-value`.
#[must_use]
pub fn context_of(subject: &str) -> (&str, &str) {
    let qualified = subject.strip_prefix(":.").and_then(|it| it.split_once(':'));
    qualified.unwrap_or(("", subject))
}

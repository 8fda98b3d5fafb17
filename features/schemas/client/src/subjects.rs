//! What the commands and the console do to a subject: check, create, delete, and its settings.

use chronik_client::shape::Shape;
use chronik_client::{ClientResult, described};
use serde::Serialize;
use serde_json::{Value, json};

use super::{Definition, Session, Version, escaped};

/// The codes with which a registry says that a subject or version is soft-deleted already.
const SOFT_DELETED: [i64; 2] = [40_404, 40_406];

described! {
    /// Whether a schema could be the next version of a subject.
    #[derive(Debug, Serialize)]
    pub struct Verdict {
        /// Changes that count as compatible, and yet give old values another meaning.
        pub warnings: Vec<String>,
        /// Whether it could.
        pub compatible: bool,
        /// Why not.
        pub reasons: Vec<String>,
        /// The version that it would follow.
        pub latest: Option<i32>,
    }
}

/// A schema that is a version now.
#[derive(Debug)]
pub struct Created {
    /// That version.
    pub version: Version,
    /// `false` if it was one before.
    pub is_new: bool,
    /// As in a [`Verdict`].
    pub warnings: Vec<String>,
}

/// What a subject, a context such as `:.prod:`, or the whole registry can have set. Their name is the *scope*, and that
/// of the registry is empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setting {
    /// The level, such as `BACKWARD`.
    Compatibility,
    /// Such as `READONLY`.
    Mode,
}

described! {
    /// A version without its schema.
    #[derive(Debug, Serialize)]
    pub struct VersionSummary {
        /// Its subject, with the context.
        pub subject: String,
        /// Its number.
        pub version: i32,
        /// Of its schema.
        pub id: i32,
        /// AVRO, PROTOBUF or JSON.
        pub r#type: String,
        /// Whether it is soft-deleted.
        pub deleted: bool,
    }
}

impl From<&Version> for VersionSummary {
    fn from(it: &Version) -> Self {
        Self {
            subject: it.subject.clone(),
            version: it.version,
            id: it.id,
            r#type: it.definition.type_name().to_owned(),
            deleted: it.deleted,
        }
    }
}

described! {
    /// What a deletion has taken.
    #[derive(Debug, Serialize)]
    pub struct DeletedVersions {
        /// Its name.
        pub subject: String,
        /// Those that were deleted.
        pub versions: Value as Shape::List(&Shape::Integer),
        /// What was done.
        pub result: &'static str as Shape::Word(&["soft-deleted", "deleted"]),
    }
}

impl Session<'_> {
    /// Asks what [`Self::create`] would do.
    ///
    /// # Errors
    /// Here and below: the registry does not answer, or refuses.
    pub fn check(
        &mut self,
        subject: &str,
        definition: &Definition,
        normalize: bool,
    ) -> ClientResult<Verdict> {
        let path = format!(
            "/compatibility/subjects/{}/versions?verbose=true&normalize={normalize}",
            escaped(subject)
        );
        let what = format!("check a schema against {subject}");
        let answer: Value = self
            .call("POST", &path, Some(&json!(definition)), &what)?
            .json()?;
        let latest = self.latest(subject)?;
        let messages = answer["messages"].as_array().into_iter().flatten();
        let reasons = messages.filter_map(Value::as_str).map(in_words);
        Ok(Verdict {
            compatible: answer["is_compatible"] == true,
            reasons: reasons.collect(),
            warnings: self.warnings(definition, latest.as_ref())?,
            latest: latest.map(|it| it.version),
        })
    }

    /// As [`Self::register`], and tells what has come of it.
    pub fn create(
        &mut self,
        subject: &str,
        definition: &Definition,
        normalize: bool,
    ) -> ClientResult<Created> {
        let before = self.latest(subject)?;
        // They come first, so that no failure is reported of a change that was made.
        let warnings = self.warnings(definition, before.as_ref())?;
        let version = self.register(subject, definition, normalize)?;
        let is_new = before.is_none_or(|it| it.version < version.version);
        Ok(Created {
            version,
            is_new,
            warnings: if is_new { warnings } else { Vec::new() },
        })
    }

    /// Deletes one version or all, and returns their numbers.
    pub fn delete(
        &mut self,
        subject: &str,
        version: Option<i32>,
        permanent: bool,
    ) -> ClientResult<DeletedVersions> {
        let (path, what) = match (escaped(subject), version) {
            (path, Some(number)) => (
                format!("/subjects/{path}/versions/{number}"),
                format!("delete version {number} of {subject}"),
            ),
            (path, None) => (format!("/subjects/{path}"), format!("delete {subject}")),
        };
        let mut answer = self.call("DELETE", &path, None, &what)?;
        // A registry deletes for good only what is soft-deleted.
        if permanent {
            if !answer.code().is_some_and(|it| SOFT_DELETED.contains(&it)) {
                answer.found::<Value>()?;
            }
            answer = self.call("DELETE", &format!("{path}?permanent=true"), None, &what)?;
        }
        let deleted: Value = answer.json()?;
        Ok(DeletedVersions {
            subject: subject.to_owned(),
            versions: version.map_or(deleted, |it| json!([it])),
            result: if permanent { "deleted" } else { "soft-deleted" },
        })
    }

    /// The value that holds in a scope, and where it is set: `subject` or `default`.
    pub fn setting(
        &mut self,
        setting: Setting,
        scope: &str,
    ) -> ClientResult<(Value, &'static str)> {
        let (path, what) = (setting.path(scope), setting.what("read", scope));
        let own: Option<Value> = self.get(&path, &what)?.found()?;
        let is_own = own.is_some() && !scope.is_empty();
        let holds = match own {
            Some(own) => own,
            None => self
                .get(&format!("{path}?defaultToGlobal=true"), &what)?
                .json()?,
        };
        let value = holds
            .get("compatibilityLevel")
            .unwrap_or_else(|| &holds[setting.name()]);
        Ok((value.clone(), if is_own { "subject" } else { "default" }))
    }

    /// Sets a value, or with `None` returns to the default. `force` allows IMPORT although there are schemas.
    pub fn set(
        &mut self,
        setting: Setting,
        scope: &str,
        value: Option<&str>,
        force: bool,
    ) -> ClientResult<()> {
        let path = setting.path(scope) + if force { "?force=true" } else { "" };
        match value.map(|it| json!({ setting.name(): it })) {
            Some(body) => self
                .call("PUT", &path, Some(&body), &setting.what("set", scope))?
                .json::<Value>()
                .map(drop),
            None => self
                .call("DELETE", &path, None, &setting.what("reset", scope))?
                .found::<Value>()
                .map(drop),
        }
    }

    /// Other registries do not tell them, so they are found here.
    fn warnings(&mut self, new: &Definition, old: Option<&Version>) -> ClientResult<Vec<String>> {
        let Some(old) = old else {
            return Ok(Vec::new());
        };
        let new = self.parse(new, &old.subject)?.ok();
        let old = self.parse(&old.definition, &old.subject)?.ok();
        let findings = new
            .zip(old)
            .into_iter()
            .flat_map(|(new, old)| new.warnings(&old));
        Ok(findings.map(|it| it.to_string()).collect())
    }
}

/// Behind its reasons a registry lists two facts in Confluent's notation.
fn in_words(message: &str) -> String {
    let fact = message
        .strip_prefix('{')
        .and_then(|it| it.strip_suffix('}'));
    match fact.and_then(|it| it.split_once(": ")) {
        Some(("oldSchemaVersion", number)) => format!("The old schema is version {number}"),
        Some(("compatibility", level)) => {
            format!("The compatibility level is {}", level.trim_matches('\''))
        }
        _ => message.to_owned(),
    }
}

impl Setting {
    /// Its field in a change, and in what is shown.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Compatibility => "compatibility",
            Self::Mode => "mode",
        }
    }

    /// Where the registry has it for a scope.
    #[must_use]
    pub fn path(self, scope: &str) -> String {
        let route = match self {
            Self::Compatibility => "config",
            Self::Mode => "mode",
        };
        match scope {
            "" => format!("/{route}"),
            _ => format!("/{route}/{}", escaped(scope)),
        }
    }

    fn what(self, verb: &str, scope: &str) -> String {
        let scope = if scope.is_empty() {
            "all subjects"
        } else {
            scope
        };
        format!("{verb} the {} of {scope}", self.name())
    }
}

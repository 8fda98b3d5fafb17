//! `schema create|list|get|check|diff|delete|config|mode|export|import`.

mod args;
mod copy;
mod diff;
mod encoder;
mod file;

use std::io::Write;

use chronik_client::registry::{Definition, Session, Version, escaped};
use chronik_client::{Client, ClientError, ClientResult, plain};
use chronik_schema::SchemaId;
use serde_json::{Value, json};

use crate::args::{GlobalArgs, OutputFormat};
use crate::output::{Table, warn, write_json};
use args::{FileArgs, SchemaCommand};
pub use args::{RegistryArgs, SchemaArgs};
pub use encoder::EncodeArgs;
pub(crate) use encoder::Encoder;

/// The codes with which a registry says that a subject or version is soft-deleted already.
const SOFT_DELETED: [i64; 2] = [40_404, 40_406];

/// One command with its registry and its output.
struct Run<'a> {
    session: Session<'a>,
    format: OutputFormat,
    out: &'a mut dyn Write,
}

/// Runs a `schema` command.
pub(crate) fn run(
    args: &SchemaArgs,
    client: &mut Client,
    globals: &GlobalArgs,
    out: &mut dyn Write,
) -> ClientResult<()> {
    let registry = args.registry.open(globals)?;
    let mut run = Run {
        session: registry.through(client),
        format: globals.output,
        out,
    };
    match &args.command {
        SchemaCommand::Create(args) => run.create(args),
        SchemaCommand::List { subject, deleted } => run.list(subject.as_deref(), *deleted),
        SchemaCommand::Get {
            subject,
            version,
            id,
        } => run.get(subject.as_deref().unwrap_or_default(), *version, *id),
        SchemaCommand::Check(args) => run.check(args),
        SchemaCommand::Diff { subject, old, new } => run.diff(subject, *old, *new),
        SchemaCommand::Delete {
            subject,
            version,
            permanent,
        } => run.delete(subject, *version, *permanent),
        SchemaCommand::Config {
            subject,
            set,
            reset,
        } => {
            let change = set.as_ref().map(|it| ("", json!({"compatibility": it})));
            run.setting(
                ("config", "compatibility"),
                subject.as_deref(),
                change,
                *reset,
            )
        }
        SchemaCommand::Mode {
            subject,
            set,
            force,
            reset,
        } => {
            let query = if *force { "?force=true" } else { "" };
            let change = set
                .as_ref()
                .map(|it| (query, json!({"mode": it.to_uppercase()})));
            run.setting(("mode", "mode"), subject.as_deref(), change, *reset)
        }
        SchemaCommand::Export => run.export(),
        SchemaCommand::Import(args) => run.import(args, globals.request_timeout()),
    }
}

impl Run<'_> {
    fn create(&mut self, args: &FileArgs) -> ClientResult<()> {
        let definition = file::read(&args.file, args.language, &args.references)?;
        let before = self.session.latest(&args.subject)?;
        let version = self
            .session
            .register(&args.subject, &definition, args.normalize)?;
        let before = before.filter(|it| it.version < version.version);
        self.write_versions(&[version], false)?;
        for warning in self.warnings(&definition, before.as_ref())? {
            warn(&warning);
        }
        Ok(())
    }

    fn list(&mut self, subject: Option<&str>, deleted: bool) -> ClientResult<()> {
        if let Some(subject) = subject {
            let versions = self.session.versions(subject, deleted)?;
            return self.write_versions(&versions, deleted);
        }
        let mut versions = Vec::new();
        for subject in self.session.subjects(deleted)? {
            versions.extend(match self.session.latest(&subject)? {
                None if deleted => self.session.versions(&subject, true)?.pop(),
                latest => latest,
            });
        }
        self.write_versions(&versions, deleted)
    }

    fn get(
        &mut self,
        subject: &str,
        number: Option<i32>,
        id: Option<SchemaId>,
    ) -> ClientResult<()> {
        let (whole, definition) = match id {
            Some(id) => {
                let unknown = || {
                    ClientError::cannot(
                        format!("read schema {id}"),
                        "the registry has none with this id",
                    )
                };
                let (definition, _) = self.session.definition(id, subject)?.ok_or_else(unknown)?;
                (json!(definition), definition)
            }
            None => {
                let version = self.session.version(subject, number)?;
                (json!(version), version.definition)
            }
        };
        match self.format {
            OutputFormat::Json => write_json(&whole, self.out)?,
            OutputFormat::Table => file::lines(&definition)
                .iter()
                .try_for_each(|it| writeln!(self.out, "{it}"))?,
        }
        Ok(())
    }

    fn check(&mut self, args: &FileArgs) -> ClientResult<()> {
        let (subject, shown) = (&args.subject, plain(&args.subject));
        let definition = file::read(&args.file, args.language, &args.references)?;
        let path = format!(
            "/compatibility/subjects/{}/versions?verbose=true&normalize={}",
            escaped(subject),
            args.normalize
        );
        let what = format!("check a schema against {subject}");
        let answer: Value = self
            .session
            .call("POST", &path, Some(&json!(definition)), &what)?
            .json()?;
        let (is_compatible, latest) = (
            answer["is_compatible"] == true,
            self.session.latest(subject)?,
        );
        let messages = answer["messages"].as_array().into_iter().flatten();
        let reasons: Vec<_> = messages.filter_map(Value::as_str).collect();
        let warnings = self.warnings(&definition, latest.as_ref())?;
        if self.format == OutputFormat::Json {
            write_json(
                &json!({"compatible": is_compatible, "reasons": reasons, "warnings": warnings}),
                self.out,
            )?;
        } else {
            reasons
                .iter()
                .try_for_each(|it| writeln!(self.out, "{}", plain(it)))?;
            warnings
                .iter()
                .try_for_each(|it| writeln!(self.out, "warning: {}", plain(it)))?;
            match latest {
                _ if !is_compatible => {}
                Some(latest) => writeln!(
                    self.out,
                    "The schema can follow version {} of {shown}",
                    latest.version
                )?,
                None => writeln!(self.out, "The schema can be the first version of {shown}")?,
            }
        }
        match is_compatible {
            true => Ok(()),
            false => Err(ClientError::No(format!(
                "The schema can not be the next version of {shown}"
            ))),
        }
    }

    fn delete(&mut self, subject: &str, version: Option<i32>, permanent: bool) -> ClientResult<()> {
        let (path, what) = match (escaped(subject), version) {
            (path, Some(number)) => (
                format!("/subjects/{path}/versions/{number}"),
                format!("delete version {number} of {subject}"),
            ),
            (path, None) => (format!("/subjects/{path}"), format!("delete {subject}")),
        };
        let mut answer = self.session.call("DELETE", &path, None, &what)?;
        // A registry deletes for good only what is soft-deleted.
        if permanent {
            if !answer.code().is_some_and(|it| SOFT_DELETED.contains(&it)) {
                answer.found::<Value>()?;
            }
            answer = self
                .session
                .call("DELETE", &format!("{path}?permanent=true"), None, &what)?;
        }
        let deleted: Value = answer.json()?;
        let versions = version.map_or(deleted, |it| json!([it]));
        let mut table = Table::new(["subject", "versions", "result"]);
        table.push(vec![
            json!(subject),
            versions,
            json!(if permanent { "deleted" } else { "soft-deleted" }),
        ]);
        Ok(table.write(self.format, self.out)?)
    }

    /// Changes the config or the mode if that is asked for, and shows what holds. `change` has a query and a body.
    fn setting(
        &mut self,
        (route, column): (&str, &'static str),
        subject: Option<&str>,
        change: Option<(&str, Value)>,
        reset: bool,
    ) -> ClientResult<()> {
        let path = setting_path(route, subject.unwrap_or_default());
        let what = |verb: &str| {
            format!(
                "{verb} the {column} of {}",
                subject.unwrap_or("all subjects")
            )
        };
        if let Some((query, body)) = change {
            self.session
                .call("PUT", &format!("{path}{query}"), Some(&body), &what("set"))?
                .json::<Value>()?;
        }
        if reset {
            self.session
                .call("DELETE", &path, None, &what("reset"))?
                .found::<Value>()?;
        }
        let own: Option<Value> = self.session.get(&path, &what("read"))?.found()?;
        let is_own = own.is_some() && subject.is_some();
        let holds = match own {
            Some(own) => own,
            None => self
                .session
                .get(&format!("{path}?defaultToGlobal=true"), &what("read"))?
                .json()?,
        };
        let value = holds
            .get("compatibilityLevel")
            .unwrap_or_else(|| &holds[column]);
        let mut table = Table::new(["subject", column, "source"]);
        table.push(vec![
            json!(subject),
            value.clone(),
            json!(if is_own { "subject" } else { "default" }),
        ]);
        Ok(table.write(self.format, self.out)?)
    }

    /// What passes as compatible, and yet changes the meaning of old values. Other registries do not tell.
    fn warnings(&mut self, new: &Definition, old: Option<&Version>) -> ClientResult<Vec<String>> {
        let Some(old) = old else {
            return Ok(Vec::new());
        };
        let new = self.session.parse(new, &old.subject)?.ok();
        let old = self.session.parse(&old.definition, &old.subject)?.ok();
        let findings = new
            .zip(old)
            .into_iter()
            .flat_map(|(new, old)| new.warnings(&old));
        Ok(findings.map(|it| it.to_string()).collect())
    }

    fn write_versions(&mut self, versions: &[Version], deleted: bool) -> ClientResult<()> {
        let columns = ["subject", "version", "id", "type", "deleted"];
        let count = columns.len() - usize::from(!deleted);
        let mut table = Table::new(&columns[..count]);
        for it in versions {
            let row = [
                json!(it.subject),
                json!(it.version),
                json!(it.id),
                json!(it.definition.type_name()),
                json!(it.deleted),
            ];
            table.push(row[..count].to_vec());
        }
        Ok(table.write(self.format, self.out)?)
    }
}

/// The path of the config or the mode of a subject or context. An empty one is the default.
fn setting_path(route: &str, scope: &str) -> String {
    match scope {
        "" => format!("/{route}"),
        _ => format!("/{route}/{}", escaped(scope)),
    }
}

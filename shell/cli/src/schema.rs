//! `schema create|list|get|check|diff|delete|config|mode|export|import`.

mod args;
mod copy;
mod diff;
mod encoder;
mod file;

use std::io::Write;

use chronik_client::{Client, ClientError, ClientResult, plain};
use chronik_registry_client::{Session, Setting, Version};
use chronik_schema::SchemaId;
use serde_json::json;

use crate::args::{GlobalArgs, OutputFormat};
use crate::output::{Table, warn, write_json};
use args::{FileArgs, SchemaCommand};

pub use args::{RegistryArgs, SchemaArgs};
pub use encoder::EncodeArgs;
pub(crate) use encoder::Encoder;

const NAME_THE_TYPE: &str = "Add --type avro, protobuf or json";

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
        } => run.setting(
            Setting::Compatibility,
            subject.as_deref(),
            set.as_deref(),
            *reset,
            false,
        ),
        SchemaCommand::Mode {
            subject,
            set,
            force,
            reset,
        } => {
            let set = set.as_deref().map(str::to_uppercase);
            run.setting(
                Setting::Mode,
                subject.as_deref(),
                set.as_deref(),
                *reset,
                *force,
            )
        }
        SchemaCommand::Export => run.export(),
        SchemaCommand::Import(args) => run.import(args, globals.request_timeout()),
    }
}

impl Run<'_> {
    fn create(&mut self, args: &FileArgs) -> ClientResult<()> {
        let definition = file::read(&args.file, args.language, &args.references, NAME_THE_TYPE)?;
        let created = (self.session).create(&args.subject, &definition, args.normalize)?;
        self.write_versions(&[created.version], false)?;
        created.warnings.iter().for_each(|it| warn(it));
        Ok(())
    }

    fn list(&mut self, subject: Option<&str>, deleted: bool) -> ClientResult<()> {
        if let Some(subject) = subject {
            let versions = self.session.versions(subject, deleted)?;
            return self.write_versions(&versions, deleted);
        }
        let mut versions = Vec::new();
        for subject in self.session.subjects(deleted)? {
            versions.extend(self.session.newest(&subject, deleted)?);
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
            OutputFormat::Table => definition
                .lines()
                .iter()
                .try_for_each(|it| writeln!(self.out, "{it}"))?,
        }
        Ok(())
    }

    fn check(&mut self, args: &FileArgs) -> ClientResult<()> {
        let (subject, shown) = (&args.subject, plain(&args.subject));
        let definition = file::read(&args.file, args.language, &args.references, NAME_THE_TYPE)?;
        let verdict = self.session.check(subject, &definition, args.normalize)?;
        if self.format == OutputFormat::Json {
            write_json(&json!(verdict), self.out)?;
        } else {
            verdict
                .reasons
                .iter()
                .try_for_each(|it| writeln!(self.out, "{}", plain(it)))?;
            verdict
                .warnings
                .iter()
                .try_for_each(|it| writeln!(self.out, "warning: {}", plain(it)))?;
            match verdict.latest {
                _ if !verdict.compatible => {}
                Some(latest) => writeln!(
                    self.out,
                    "The schema can follow version {latest} of {shown}"
                )?,
                None => writeln!(self.out, "The schema can be the first version of {shown}")?,
            }
        }
        match verdict.compatible {
            true => Ok(()),
            false => Err(ClientError::No(format!(
                "The schema can not be the next version of {shown}"
            ))),
        }
    }

    fn delete(&mut self, subject: &str, version: Option<i32>, permanent: bool) -> ClientResult<()> {
        let versions = self.session.delete(subject, version, permanent)?;
        let mut table = Table::new(["subject", "versions", "result"]);
        table.push(vec![
            json!(subject),
            versions,
            json!(if permanent { "deleted" } else { "soft-deleted" }),
        ]);
        Ok(table.write(self.format, self.out)?)
    }

    /// Changes a setting if that is asked for, and shows what holds.
    fn setting(
        &mut self,
        setting: Setting,
        subject: Option<&str>,
        value: Option<&str>,
        reset: bool,
        force: bool,
    ) -> ClientResult<()> {
        let scope = subject.unwrap_or_default();
        if value.is_some() || reset {
            self.session.set(setting, scope, value, force)?;
        }
        let (value, source) = self.session.setting(setting, scope)?;
        let mut table = Table::new(["subject", setting.name(), "source"]);
        table.push(vec![json!(subject), value, json!(source)]);
        Ok(table.write(self.format, self.out)?)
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

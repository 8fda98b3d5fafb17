//! `schema create|list|get|check|diff|delete|config|mode|export|import`.

mod args;
mod copy;
mod encoder;
mod file;

use std::io::Write;

use chronik_client::{Client, ClientError, ClientResult, plain};
use chronik_registry_client::{Session, Setting, Version, VersionSummary};
use chronik_schema::SchemaId;
use serde_json::json;

use crate::args::GlobalArgs;
use crate::output::{Output, prefixed, warn};
use crate::table::Table;
use args::{FileArgs, SchemaCommand};

pub use args::{RegistryArgs, SchemaArgs};
pub use encoder::EncodeArgs;
pub(crate) use encoder::Encoder;

const NAME_THE_TYPE: &str = "Add --type avro, protobuf or json";

/// One command with its registry.
struct Run<'a> {
    session: Session<'a>,
}

/// Runs a `schema` command.
pub(crate) fn run(
    args: &SchemaArgs,
    client: &mut Client,
    globals: &GlobalArgs,
    out: &mut dyn Write,
) -> ClientResult<Output> {
    let registry = args.registry.open(globals)?;
    let mut run = Run {
        session: registry.through(client),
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
        } => Ok(Table::of(&[run.session.delete(subject, *version, *permanent)?]).into()),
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
        SchemaCommand::Export => copy::export(&registry, globals, client.login(), out),
        SchemaCommand::Import(args) => run.import(args, globals.request_timeout()),
    }
}

impl Run<'_> {
    fn create(&mut self, args: &FileArgs) -> ClientResult<Output> {
        let definition = file::read(&args.file, args.language, &args.references, NAME_THE_TYPE)?;
        let created = (self.session).create(&args.subject, &definition, args.normalize)?;
        created.warnings.iter().for_each(|it| warn(it));
        Ok(summaries(&[created.version], false))
    }

    fn list(&mut self, subject: Option<&str>, deleted: bool) -> ClientResult<Output> {
        let versions = match subject {
            Some(subject) => self.session.versions(subject, deleted)?,
            None => self.session.newest_of_all(deleted)?,
        };
        Ok(summaries(&versions, deleted))
    }

    fn get(
        &mut self,
        subject: &str,
        number: Option<i32>,
        id: Option<SchemaId>,
    ) -> ClientResult<Output> {
        match id {
            Some(id) => {
                let unknown = || {
                    ClientError::cannot(
                        format!("read schema {id}"),
                        "the registry has none with this id",
                    )
                };
                let (definition, _) = self.session.definition(id, subject)?.ok_or_else(unknown)?;
                Ok(Output::new(&definition, definition.lines()))
            }
            None => {
                let version = self.session.version(subject, number)?;
                Ok(Output::new(&version, version.definition.lines()))
            }
        }
    }

    fn check(&mut self, args: &FileArgs) -> ClientResult<Output> {
        let (subject, shown) = (&args.subject, plain(&args.subject));
        let definition = file::read(&args.file, args.language, &args.references, NAME_THE_TYPE)?;
        let verdict = self.session.check(subject, &definition, args.normalize)?;
        let mut lines = prefixed("", &verdict.reasons);
        lines.extend(prefixed("warning: ", &verdict.warnings));
        if !verdict.compatible {
            let no = format!("The schema can not be the next version of {shown}");
            return Ok(Output::new(verdict, lines).failing(Some(ClientError::No(no))));
        }
        lines.push(match verdict.latest {
            Some(latest) => format!("The schema can follow version {latest} of {shown}"),
            None => format!("The schema can be the first version of {shown}"),
        });
        Ok(Output::new(verdict, lines))
    }

    fn diff(&mut self, subject: &str, old: Option<i32>, new: Option<i32>) -> ClientResult<Output> {
        let found = self.session.difference(subject, old, new)?;
        let (old, new) = (found.old, found.new);
        let mut lines = vec![format!("--- version {old}"), format!("+++ version {new}")];
        lines.extend_from_slice(&found.lines);
        lines.push(String::new());
        for (name, reader, writer, reasons) in [
            ("backward", new, old, &found.backward),
            ("forward", old, new, &found.forward),
        ] {
            let can = if reasons.is_empty() { "can" } else { "can not" };
            lines.push(format!(
                "{name}: version {reader} {can} read the records of version {writer}"
            ));
            lines.extend(prefixed("  ", reasons));
        }
        lines.extend(prefixed("warning: ", &found.warnings));
        Ok(Output::new(found, lines))
    }

    /// Changes a setting if that is asked for, and shows what holds.
    fn setting(
        &mut self,
        setting: Setting,
        subject: Option<&str>,
        value: Option<&str>,
        reset: bool,
        force: bool,
    ) -> ClientResult<Output> {
        let scope = subject.unwrap_or_default();
        if value.is_some() || reset {
            self.session.set(setting, scope, value, force)?;
        }
        let (value, source) = self.session.setting(setting, scope)?;
        let row = json!({ "subject": subject, setting.name(): value, "source": source });
        Ok(Table::new(&[row])
            .fields(&["subject", setting.name(), "source"])
            .into())
    }
}

fn summaries(versions: &[Version], with_deleted: bool) -> Output {
    let rows = Vec::from_iter(versions.iter().map(VersionSummary::from));
    Output::from(match with_deleted {
        true => Table::of(&rows),
        false => Table::new(&rows).fields(&["subject", "version", "id", "type"]),
    })
}

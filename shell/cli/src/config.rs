//! `config get|set|delete|history|revert`.

use std::io::Write;

use chronik_client::admin::configs::{self, Alteration};
use chronik_client::admin::own_topics;
use chronik_client::{Client, ClientResult};
use clap::Args;

use crate::args::{ConfigCommand, OutputFormat, ResourceArgs};
use crate::output::{Table, write_json};
use crate::terminal;

/// How a change is made.
#[derive(Debug, Clone, Copy, Args)]
pub struct ChangeArgs {
    /// Change nothing: say when it would take effect, and what it would do to stored records.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before a change that deletes records. Scripts are never asked.
    #[arg(long, short)]
    pub yes: bool,
    /// Also change the retention or cleanup policy of an internal topic, whose name begins with two underscores.
    #[arg(long)]
    pub internal: bool,
}

/// Arguments of `config revert`.
#[derive(Debug, Clone, Args)]
pub struct RevertArgs {
    /// The number of the change, as `config history` shows it.
    #[arg(value_name = "CHANGE")]
    pub change: u64,
    /// Set the old values also where a key has changed since.
    #[arg(long)]
    pub force: bool,
    /// How to go about it.
    #[command(flatten)]
    pub manner: ChangeArgs,
}

/// Runs a `config` command.
pub(crate) fn run(
    command: &ConfigCommand,
    client: &mut Client,
    format: OutputFormat,
    out: &mut dyn Write,
) -> ClientResult<()> {
    let alteration = |of: &ResourceArgs, values| Alteration {
        resource: of.resource(),
        values,
        reverts: None,
    };
    match command {
        ConfigCommand::Get {
            resource,
            keys,
            changed,
        } => {
            let mut entries = configs::entries(client, &resource.resource(), keys)?;
            entries.retain(|entry| !changed || entry.is_changed());
            Table::of(["key", "value", "source", "read_only", "counts"], &entries)
                .write(format, out)?;
        }
        ConfigCommand::Set {
            resource,
            entries,
            manner,
        } => {
            let values = entries
                .iter()
                .map(|it| (it.key.clone(), Some(it.value.clone())));
            alter(
                &alteration(resource, values.collect()),
                *manner,
                client,
                format,
                out,
            )?;
        }
        ConfigCommand::Delete {
            resource,
            keys,
            manner,
        } => {
            let values = keys.iter().map(|key| (key.clone(), None));
            alter(
                &alteration(resource, values.collect()),
                *manner,
                client,
                format,
                out,
            )?;
        }
        ConfigCommand::History { resource } => {
            let resource = resource.as_ref().map(ResourceArgs::resource);
            let columns = ["change", "time", "user", "resource", "key", "old", "new"];
            Table::of(columns, &configs::history(client, resource.as_ref())?).write(format, out)?;
        }
        ConfigCommand::Revert(args) => {
            let reversal = configs::reversal(client, args.change, args.force)?;
            alter(&reversal, args.manner, client, format, out)?;
            let mut keys = reversal.values.iter().map(|(key, _)| key);
            let may_have_deleted =
                keys.any(|it| it.contains("retention") || it.ends_with("cleanup.policy"));
            if format == OutputFormat::Table && !args.manner.dry_run && may_have_deleted {
                writeln!(out, "What was deleted meanwhile does not come back.")?;
            }
        }
    }
    Ok(())
}

/// Makes the change and says so. A person is asked before one that deletes records.
fn alter(
    alteration: &Alteration,
    manner: ChangeArgs,
    client: &mut Client,
    format: OutputFormat,
    out: &mut dyn Write,
) -> ClientResult<()> {
    if !manner.internal {
        own_topics::check_expiry(alteration)?;
    }
    if manner.dry_run || (!manner.yes && format == OutputFormat::Table && terminal::is_typed()) {
        let forecast = alteration.dry_run(client)?;
        let lines = forecast.lines().join("\n");
        if manner.dry_run {
            return Ok(match format {
                OutputFormat::Table => writeln!(out, "{lines}\nnothing was changed"),
                OutputFormat::Json => write_json(&forecast.to_json(), out),
            }?);
        }
        if forecast.may_lose_records() {
            writeln!(out, "{lines}")?;
            terminal::ask("Deleted records do not come back.", out)?;
        }
    }
    Ok(Table::of(["key", "result"], &alteration.apply(client)?).write(format, out)?)
}

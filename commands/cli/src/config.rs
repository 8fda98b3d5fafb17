//! `config get|list|set|delete|history|revert`.

use chronik_admin::configs::{self, Alteration, ConfigResource};
use chronik_admin::own_topics;
use chronik_client::{Client, ClientResult};
use clap::Args;

use crate::args::{ConfigCommand, ResourceArgs};
use crate::output::{Output, warn};
use crate::table::Table;

/// How a change is made.
#[derive(Debug, Clone, Copy, Args)]
pub struct ChangeArgs {
    /// Change nothing: say when it would take effect, and what it would do to stored records.
    #[arg(long)]
    pub dry_run: bool,
    /// Also make a change by which stored records go sooner, such as a lower retention.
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
pub(crate) fn run(command: &ConfigCommand, client: &mut Client) -> ClientResult<Output> {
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
            Ok(Table::of(&entries).into())
        }
        ConfigCommand::List => {
            let all = configs::resources(client)?;
            let table = Table::new(&all).column("type", |it| it.0);
            Ok(table.column("name", |it| &it.1).into())
        }
        ConfigCommand::Set {
            resource,
            entries,
            manner,
        } => {
            // Brokers take levels only in capitals, and --log-level has them in small letters.
            let values = entries.iter().map(|it| match resource.broker_logger {
                Some(_) => (it.key.clone(), Some(it.value.to_uppercase())),
                None => (it.key.clone(), Some(it.value.clone())),
            });
            alter(&alteration(resource, values.collect()), *manner, client)
        }
        ConfigCommand::Delete {
            resource,
            keys,
            manner,
        } => {
            let values = keys.iter().map(|key| (key.clone(), None));
            alter(&alteration(resource, values.collect()), *manner, client)
        }
        ConfigCommand::History { resource } => {
            let resource = resource.as_ref().map(ResourceArgs::resource);
            Ok(Table::of(&configs::history(client, resource.as_ref())?).into())
        }
        ConfigCommand::Revert(args) => {
            let reversal = configs::reversal(client, args.change, args.force)?;
            let output = alter(&reversal, args.manner, client)?;
            let mut keys = reversal.values.iter().map(|(key, _)| key);
            let may_have_deleted =
                keys.any(|it| it.contains("retention") || it.ends_with("cleanup.policy"));
            let note = "What was deleted meanwhile does not come back.";
            Ok(output.note_if(!args.manner.dry_run && may_have_deleted, note))
        }
    }
}

/// Makes the change and says so.
fn alter(alteration: &Alteration, manner: ChangeArgs, client: &mut Client) -> ClientResult<Output> {
    if !manner.internal {
        own_topics::check_expiry(alteration)?;
    }
    if manner.dry_run {
        let forecast = alteration.dry_run(client)?;
        let mut lines = forecast.lines();
        lines.extend((alteration.space_warning(client)).map(|it| format!("  warning: {it}")));
        lines.push("nothing was changed".to_owned());
        return Ok(Output::new(forecast.to_json(), lines));
    }
    if !manner.yes {
        alteration.losses(client)?.check()?;
    }
    let of_space = alteration.space_warning(client);
    let altered = alteration.apply(client)?;
    of_space.iter().for_each(|it| warn(it));
    // The change is made, also for a user who may not read the settings.
    if matches!(alteration.resource, ConfigResource::Group(_))
        && let Ok(forecast) = alteration.dry_run(client)
        && let Some(warning) = forecast.warning()
    {
        warn(warning);
    }
    alteration.warnings(client).iter().for_each(|it| warn(it));
    Ok(Table::of(&altered).into())
}

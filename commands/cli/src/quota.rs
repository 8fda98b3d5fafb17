//! `quota set|list|delete`.

use chronik_admin::quotas::{self, Entity};
use chronik_client::{Client, ClientResult, KeyValue};
use chronik_model::{ErrorCode, IntoBTree};
use clap::{Args, Subcommand};

use crate::args::parse_non_empty;
use crate::output::{Output, UNCHANGED};
use crate::table::Table;

/// What to do with quotas.
#[derive(Debug, Clone, Subcommand)]
pub enum QuotaCommand {
    /// Set limits, per second and broker; other keys stay as they are.
    Set {
        /// Whose quotas.
        #[command(flatten)]
        entity: EntityArgs,
        /// producer_byte_rate and consumer_byte_rate (500K, 50M, 1G), request_percentage, controller_mutation_rate; for
        /// addresses connection_creation_rate.
        #[arg(required = true, value_name = "KEY=VALUE")]
        values: Vec<KeyValue>,
    },
    /// List the quotas that are set; without an option, all of them.
    List(EntityArgs),
    /// Remove limits, and show what they were.
    Delete {
        /// Whose quotas.
        #[command(flatten)]
        entity: EntityArgs,
        /// Keys to remove; without any, all of them.
        #[arg(value_name = "KEY")]
        keys: Vec<String>,
        /// Succeed when none of them is set.
        #[arg(long)]
        if_exists: bool,
        /// Change nothing: show what would be removed.
        #[arg(long)]
        dry_run: bool,
    },
}

/// A user, a client id, both, or an address.
#[derive(Debug, Clone, Args)]
pub struct EntityArgs {
    /// A user, such as ann.
    #[arg(long, value_name = "NAME", value_parser = parse_non_empty)]
    user: Option<String>,
    /// Each user without a quota of its own.
    #[arg(long, conflicts_with = "user")]
    user_default: bool,
    /// A client.id; together with a user, that pair.
    #[arg(long, value_name = "ID", value_parser = parse_non_empty)]
    client_id: Option<String>,
    /// Each client.id without a quota of its own.
    #[arg(long, conflicts_with = "client_id")]
    client_id_default: bool,
    /// An IP address.
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = OF_CLIENTS)]
    ip: Option<String>,
    /// Each address without a quota of its own.
    #[arg(long, conflicts_with = "ip", conflicts_with_all = OF_CLIENTS)]
    ip_default: bool,
}

const OF_CLIENTS: [&str; 4] = ["user", "user_default", "client_id", "client_id_default"];

impl EntityArgs {
    fn entity(&self) -> Entity {
        let parts = [
            ("user", &self.user, self.user_default),
            ("client-id", &self.client_id, self.client_id_default),
            ("ip", &self.ip, self.ip_default),
        ];
        let given = parts
            .into_iter()
            .filter(|(_, name, is_default)| name.is_some() || *is_default);
        Entity(
            given
                .map(|(kind, name, _)| (kind.to_owned(), name.clone()))
                .into_btree(),
        )
    }
}

/// Runs a `quota` command.
pub(crate) fn run(command: &QuotaCommand, client: &mut Client) -> ClientResult<Output> {
    let shown = match command {
        QuotaCommand::Set { entity, values } => quotas::set(client, &entity.entity(), values)?,
        QuotaCommand::List(wanted) => quotas::list(client, &wanted.entity())?,
        QuotaCommand::Delete {
            entity,
            keys,
            if_exists,
            dry_run,
        } => match quotas::delete_or_check(client, &entity.entity(), keys, *dry_run) {
            Err(error) if *if_exists && error.code() == Some(ErrorCode::ResourceNotFound) => {
                Vec::new()
            }
            deleted => deleted?,
        },
    };
    let table = Table::new(&shown)
        .column("entity", |it| it.entity.to_string())
        .fields(&["key", "value"]);
    let has_deleted = matches!(command, QuotaCommand::Delete { .. }) && !shown.is_empty();
    let note = match matches!(command, QuotaCommand::Delete { dry_run: true, .. }) {
        true => UNCHANGED,
        false => "\nThese quotas were deleted.",
    };
    Ok(Output::new(&shown, table.lines()).note_if(has_deleted, note))
}

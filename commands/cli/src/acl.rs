//! `acl create|list|delete`.

use chronik_admin::acls::{self, Acl, Selection};
use chronik_client::{Client, ClientError, ClientResult};
use clap::{Args, Subcommand};

use crate::output::{Output, UNCHANGED, warn};
use crate::report::count;
use crate::table::Table;
use crate::terminal::Prompt;

/// What to do with ACLs.
#[derive(Debug, Clone, Subcommand)]
pub enum AclCommand {
    /// Allow or deny operations, such as: --allow User:ann --producer --topic orders.
    #[command(mut_arg("principal", |it| it.hide(true)))]
    Create(Selection),
    /// List ACLs; an option that you leave out matches everything.
    List(Selection),
    /// Delete ACLs; an option that you leave out matches everything.
    ///
    /// If that finds more than `create` would make of the same options, the command shows them and asks.
    Delete(AclDeleteArgs),
}

/// Arguments of `acl delete`.
#[derive(Debug, Clone, Args)]
pub struct AclDeleteArgs {
    #[command(flatten)]
    selection: Selection,
    /// Change nothing: show what would be deleted.
    #[arg(long)]
    dry_run: bool,
    /// Delete all that is found, without a question. A script needs this for such a wide delete.
    #[arg(long, short)]
    yes: bool,
    /// Succeed when no ACL is found.
    #[arg(long)]
    if_exists: bool,
}

/// Runs an `acl` command.
pub(crate) fn run(
    command: &AclCommand,
    client: &mut Client,
    prompt: Option<Prompt<'_>>,
) -> ClientResult<Output> {
    let shown = match command {
        AclCommand::Create(selection) => {
            let created = acls::create(client, selection)?;
            acls::warnings(&created).iter().for_each(|it| warn(it));
            created
        }
        AclCommand::List(selection) => {
            let mut selection = selection.clone();
            selection.pattern.get_or_insert("match");
            acls::list(client, &selection)?
        }
        AclCommand::Delete(args) => return delete(args, client, prompt),
    };
    Ok(table(&shown).into())
}

fn delete(
    args: &AclDeleteArgs,
    client: &mut Client,
    prompt: Option<Prompt<'_>>,
) -> ClientResult<Output> {
    if args.selection == Selection::default() {
        let why = "say which ACLs to delete, such as --principal User:ann or --topic orders";
        return Err(ClientError::Usage(why.to_owned()));
    }
    let found = acls::list(client, &args.selection)?;
    if args.dry_run {
        acls::check_own_access(client, &[], &found)?;
    }
    let (table, counted) = (table(&found), count(found.len(), "ACL"));
    let spelled_out = args.selection.acls().unwrap_or_default();
    let asks = !args.yes
        && found
            .iter()
            .any(|it| spelled_out.binary_search(it).is_err());
    let mut lines = table.lines();
    if args.dry_run || (found.is_empty() && args.if_exists) {
        lines.push(UNCHANGED.to_owned());
        return Ok(Output::new(table.to_json(), lines));
    }
    if asks {
        let Some(prompt) = prompt else {
            let refusal = ClientError::No(format!(
                "nothing was changed: your options leave something open, and find {counted}. Add --yes to delete what is listed"
            ));
            return Ok(Output::from(table).failing(Some(refusal)));
        };
        prompt.ask(&std::mem::take(&mut lines), "\nThese ACLs will be deleted.")?;
    }
    acls::delete(client, &found)?;
    lines.push(format!("\nDeleted {counted}."));
    Ok(Output::new(table.to_json(), lines))
}

fn table(acls: &[Acl]) -> Table<'_, Acl> {
    Table::new(acls)
        .fields(&["permission", "principal", "host", "operation"])
        .fields(&["resource_type", "pattern", "name"])
}

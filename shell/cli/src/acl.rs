//! `acl create|list|delete`.

use std::io::Write;

use chronik_client::admin::acls::{self, Acl, Selection};
use chronik_client::{Client, ClientError, ClientResult};
use clap::{Args, Subcommand};

use crate::args::OutputFormat;
use crate::output::Table;
use crate::terminal;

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
    format: OutputFormat,
    out: &mut dyn Write,
) -> ClientResult<()> {
    let shown = match command {
        AclCommand::Create(selection) => acls::create(client, selection)?,
        AclCommand::List(selection) => {
            let mut selection = selection.clone();
            selection.pattern.get_or_insert("match");
            acls::list(client, &selection)?
        }
        AclCommand::Delete(args) => return delete(args, client, format, out),
    };
    Ok(table(&shown).write(format, out)?)
}

fn delete(
    args: &AclDeleteArgs,
    client: &mut Client,
    format: OutputFormat,
    out: &mut dyn Write,
) -> ClientResult<()> {
    if args.selection == Selection::default() {
        let why = "say which ACLs to delete, such as --principal User:ann or --topic orders";
        return Err(ClientError::Usage(why.to_owned()));
    }
    let found = acls::list(client, &args.selection)?;
    let (table, is_text) = (table(&found), format == OutputFormat::Table);
    let counted = format!(
        "{} ACL{}",
        found.len(),
        if found.len() == 1 { "" } else { "s" }
    );
    let spelled_out = args.selection.acls().unwrap_or_default();
    let asks = !args.yes
        && found
            .iter()
            .any(|it| spelled_out.binary_search(it).is_err());
    if args.dry_run || (found.is_empty() && args.if_exists) {
        table.write(format, out)?;
        if is_text {
            writeln!(out, "\nNothing was changed.")?;
        }
        return Ok(());
    }
    if asks {
        // A closed pipe must not turn a refusal into a success.
        let written = table.write(format, out);
        if !is_text || !terminal::is_typed() {
            return Err(ClientError::No(format!(
                "nothing was changed: your options leave something open, and find {counted}. Add --yes to delete what is listed"
            )));
        }
        written?;
        terminal::ask("\nThese ACLs will be deleted.", out)?;
    }
    acls::delete(client, &found)?;
    if !asks {
        table.write(format, out)?;
    }
    if is_text {
        writeln!(out, "\nDeleted {counted}.")?;
    }
    Ok(())
}

fn table(acls: &[Acl]) -> Table {
    let columns = [
        "permission",
        "principal",
        "host",
        "operation",
        "resource_type",
        "pattern",
        "name",
    ];
    Table::of(columns, acls)
}

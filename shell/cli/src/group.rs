//! `group list|describe|reset-offsets|delete`.

use std::io::{self, Write};

use chronik_client::admin::groups::{self, Group};
use chronik_client::{Client, ClientResult};
use serde_json::json;

use crate::args::{GroupCommand, OutputFormat};
use crate::output::{Table, write_json, write_outcomes};

/// Runs a `group` command.
pub(crate) fn run(
    command: &GroupCommand,
    client: &mut Client,
    format: OutputFormat,
    out: &mut dyn Write,
) -> ClientResult<()> {
    match command {
        GroupCommand::List { state } => {
            let groups = groups::list(client, state)?;
            Table::of(["group", "type", "protocol", "state"], &groups).write(format, out)?;
        }
        GroupCommand::Describe { groups } => {
            let described = groups.iter().map(|it| groups::describe(client, it));
            let described: Vec<_> = described.collect::<Result<_, _>>()?;
            match format {
                OutputFormat::Json => write_json(&json!(described), out)?,
                OutputFormat::Table => write_groups(&described, out)?,
            }
        }
        GroupCommand::ResetOffsets(args) => {
            let moves = groups::reset(client, &args.group, &args.topics, args.to(), args.execute)?;
            Table::of(["topic", "partition", "committed", "new", "result"], &moves)
                .write(format, out)?;
            if !args.execute && format == OutputFormat::Table {
                writeln!(out, "\nNothing was changed. Add --execute to do it.")?;
            }
        }
        GroupCommand::Delete { groups } => {
            let outcomes = groups::delete(client, groups)?;
            write_outcomes(("group", "deleted"), outcomes, None, format, out)?;
        }
    }
    Ok(())
}

fn write_groups(groups: &[Group], out: &mut dyn Write) -> io::Result<()> {
    let columns = [
        "topic",
        "partition",
        "committed",
        "end",
        "lag",
        "member",
        "client_id",
        "host",
    ];
    for (number, group) in groups.iter().enumerate() {
        if number > 0 {
            writeln!(out)?;
        }
        writeln!(out, "group     {}", group.group)?;
        writeln!(out, "type      {}", group.r#type)?;
        writeln!(out, "state     {}", group.state)?;
        if !group.assignor.is_empty() {
            writeln!(out, "assignor  {}", group.assignor)?;
        }
        writeln!(out, "members   {}", group.members.len())?;
        writeln!(out, "lag       {}", group.lag)?;
        if !group.partitions.is_empty() {
            writeln!(out)?;
            Table::of(columns, &group.partitions).write_text(out)?;
        }
    }
    Ok(())
}

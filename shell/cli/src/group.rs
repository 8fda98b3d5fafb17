//! `group list|describe|reset-offsets|redrive|delete`.

use std::io::{self, Write};

use chronik_client::admin::groups::{self, Group, Position, Redrive};
use chronik_client::{Client, ClientError, ClientResult, plain};
use serde_json::{Value, json};

use crate::args::{GroupCommand, OutputFormat, RedriveArgs};
use crate::output::{Table, warn, write_json, write_outcomes};

const DRY_RUN: &str = "\nNothing was changed. Add --execute to do it.";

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
        GroupCommand::Describe { groups, records } => {
            let described = groups.iter().map(|it| groups::describe(client, it));
            let described: Vec<_> = described.collect::<Result<_, _>>()?;
            if *records {
                described.iter().try_for_each(check_records)?;
            }
            match format {
                OutputFormat::Json => {
                    write_json(
                        &described
                            .iter()
                            .map(|it| group_json(it, *records))
                            .collect(),
                        out,
                    )?;
                }
                OutputFormat::Table => write_groups(&described, *records, out)?,
            }
        }
        GroupCommand::ResetOffsets(args) => {
            let reset = if args.share {
                groups::reset_shared
            } else {
                groups::reset
            };
            let moves = reset(client, &args.group, &args.topics, args.to(), args.execute)?;
            Table::of(["topic", "partition", "committed", "new", "result"], &moves)
                .write(format, out)?;
            if !args.execute && format == OutputFormat::Table {
                writeln!(out, "{DRY_RUN}")?;
            }
        }
        GroupCommand::Redrive(args) => redrive(args, client, format, out)?,
        GroupCommand::Delete { groups } => {
            let outcomes = groups::delete(client, groups)?;
            write_outcomes(("group", "deleted"), outcomes, None, format, out)?;
        }
    }
    Ok(())
}

/// A time for people.
pub(crate) fn age(ms: i64) -> String {
    match ms / 1_000 {
        0 => format!("{ms} ms"),
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

fn redrive(
    args: &RedriveArgs,
    client: &mut Client,
    format: OutputFormat,
    out: &mut dyn Write,
) -> ClientResult<()> {
    let redrive = Redrive {
        group: args.group.clone(),
        from: args.from.clone(),
        to: args.to.clone(),
        from_beginning: args.from_beginning,
        execute: args.execute,
    };
    let counts = redrive.run(client)?;
    Table::of(
        ["topic", "partition", "originals", "copies", "missing"],
        &counts,
    )
    .write(format, out)?;
    if !args.execute && format == OutputFormat::Table {
        writeln!(out, "{DRY_RUN}")?;
    }
    Ok(())
}

/// An empty list of records would say that none is stuck.
fn check_records(group: &Group) -> ClientResult<()> {
    let name = &group.group;
    if group.r#type != Group::SHARE {
        let kind = group.r#type;
        return Err(ClientError::Usage(format!(
            "--records is for share groups, and {name} is a {kind} group"
        )));
    }
    let untold = group
        .partitions
        .iter()
        .filter(|it| it.unfinished.is_none())
        .count();
    if untold > 0 {
        warn(&format!(
            "the records of {name} in {untold} of its partitions are left out: their leaders do not tell them"
        ));
    }
    Ok(())
}

fn group_json(group: &Group, with_records: bool) -> Value {
    let mut fields = json!(group);
    if with_records {
        fields["records"] = json!(Vec::from_iter(group.records()));
    }
    fields
}

fn write_groups(groups: &[Group], with_records: bool, out: &mut dyn Write) -> io::Result<()> {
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
        let offsets = || {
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
            Table::of(columns, &group.partitions)
        };
        let mut tables = match group.r#type {
            Group::SHARE => {
                let columns = ["member", "client_id", "host", "partitions"];
                vec![
                    queue_table(&group.partitions),
                    Table::of(columns, &group.members),
                ]
            }
            Group::STREAMS => {
                let columns = ["member", "process", "host", "active", "standby"];
                vec![offsets(), Table::of(columns, &group.members)]
            }
            _ => vec![offsets()],
        };
        tables.extend(with_records.then(|| records_table(group)));
        for table in tables.iter().filter(|it| !it.is_empty()) {
            writeln!(out)?;
            table.write_text(out)?;
        }
        write_troubles(&group.partitions, out)?;
    }
    Ok(())
}

fn queue_table(partitions: &[Position]) -> Table {
    let mut table = Table::new([
        "topic",
        "partition",
        "start",
        "end",
        "lag",
        "oldest",
        "held",
        "delayed",
        "expired",
    ]);
    for position in partitions {
        let known = position.unfinished.as_ref();
        table.push(vec![
            json!(position.topic),
            json!(position.partition),
            json!(position.committed),
            json!(position.end),
            json!(position.lag),
            json!(known.and_then(|it| it.oldest_age_ms).map(age)),
            json!(known.map(|it| it.held)),
            json!(known.map(|it| it.delayed)),
            json!(known.map(|it| it.expired)),
        ]);
    }
    table
}

fn records_table(group: &Group) -> Table {
    let mut table = Table::new([
        "topic",
        "partition",
        "first",
        "last",
        "state",
        "attempts",
        "left",
        "member",
        "client_id",
    ]);
    for records in group.records() {
        table.push(vec![
            json!(records.topic),
            json!(records.partition),
            json!(records.first),
            json!(records.last),
            json!(records.state),
            json!(records.attempts),
            json!(records.left_ms.map(age)),
            json!(records.member),
            json!(records.client_id),
        ]);
    }
    table
}

fn write_troubles(partitions: &[Position], out: &mut dyn Write) -> io::Result<()> {
    let mut gap = "\n";
    for position in partitions {
        if let Some(known) = &position.unfinished
            && let Some(why) = &known.dead_letter_error
        {
            let (topic, index, count) = (&position.topic, position.partition, known.dead_letters);
            writeln!(
                out,
                "{gap}{topic} [{index}] can not write its dead letters ({count} wait): {}",
                plain(why)
            )?;
            gap = "";
        }
    }
    Ok(())
}

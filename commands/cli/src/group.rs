//! `group list|describe|reset-offsets|cancel|run-now|redrive|relay|delete|delete-offsets`.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use chronik_admin::groups::{
    self, Group, JobAction, Move, Position, Redrive, age, blocked_letters,
};
use chronik_client::calls::CommittedOffset;
use chronik_client::{Client, ClientError, ClientResult, now_ms, plain};
use chronik_model::calendar;
use serde_json::{Value, json};

use crate::args::{GlobalArgs, GroupCommand, GroupResetArgs, RedriveArgs};
use crate::output::{Output, of_outcomes, unless_dry, warn};
use crate::table::Table;
use crate::terminal::Prompt;
use crate::{relay, text};

/// A file of offsets is smaller.
const MAX_FILE_BYTES: u64 = 64 << 20;
pub(crate) const DRY_RUN: &str = "\nNothing was changed. Add --execute to do it.";

/// Runs a `group` command.
pub(crate) fn run(
    command: &GroupCommand,
    client: &mut Client,
    globals: &GlobalArgs,
    prompt: Option<Prompt<'_>>,
) -> ClientResult<Output> {
    match command {
        GroupCommand::List(args) => args.run(client),
        GroupCommand::Describe { groups, records } => {
            client.save_round_trips();
            let described = groups::describe_all(client, groups)?;
            if *records {
                described.iter().try_for_each(check_records)?;
            }
            let described = described.iter().map(|it| description(client, it, *records));
            Ok(Output::list(described.collect()))
        }
        GroupCommand::ResetOffsets(args) => {
            let moves = reset(args, client)?;
            Ok(Output::from(Table::of(&moves)).note_if(!args.execute, DRY_RUN))
        }
        GroupCommand::Cancel(args) => args.run(JobAction::Cancel, client),
        GroupCommand::RunNow(args) => args.run(JobAction::RunNow, client),
        GroupCommand::Redrive(args) => redrive(args, client),
        GroupCommand::Relay(args) => relay::run(args, client, globals).map(|()| Output::streamed()),
        GroupCommand::Delete { groups, dry_run } => {
            let outcomes = match dry_run {
                true => groups::check_deletions(client, groups),
                false => groups::delete(client, groups)?,
            };
            of_outcomes("group", unless_dry(*dry_run, "deleted"), outcomes, None)
        }
        GroupCommand::DeleteOffsets(args) => {
            let found = groups::offsets(client, &args.group, &args.topics)?;
            let table = Table::new(&found).fields(&["topic", "partition", "offset"]);
            let delete = || groups::delete_offsets(client, &args.group, &found);
            let warning = "These offsets will be deleted.";
            args.confirmation.run(prompt, table.into(), warning, delete)
        }
    }
}

fn reset(args: &GroupResetArgs, client: &mut Client) -> ClientResult<Vec<Move>> {
    let (group, topics, execute) = (&args.group, &args.topics, args.execute);
    let offsets = match (&args.to_group, &args.from_file) {
        (Some(other), _) => Some(groups::offsets(client, other, &[])?)
            .filter(|it| !it.is_empty())
            .ok_or_else(|| ClientError::Usage(format!("group {other} has no offsets to copy")))?,
        (_, Some(path)) => read_offsets(path)
            .map_err(|why| ClientError::Usage(format!("{}: {why}", path.display())))?,
        _ if args.share => return groups::reset_shared(client, group, topics, args.to(), execute),
        _ => return groups::reset(client, group, topics, args.to(), execute),
    };
    groups::reset_each(client, group, &offsets, args.share, execute)
}

fn read_offsets(path: &Path) -> Result<Vec<CommittedOffset>, String> {
    let (file, mut bytes) = (File::open(path).and_then(text::unmarked), Vec::new());
    let read = file.and_then(|it| it.take(MAX_FILE_BYTES).read_to_end(&mut bytes));
    if read.map_err(|it| it.to_string())? as u64 == MAX_FILE_BYTES {
        return Err("it is too large for a list of offsets".to_owned());
    }
    let text = text::checked(&bytes).map_err(|(line, why)| format!("line {line}: {why}"))?;
    groups::parse_offsets(text)
}

fn redrive(args: &RedriveArgs, client: &mut Client) -> ClientResult<Output> {
    let redrive = Redrive {
        group: args.group.clone(),
        from: args.from.clone(),
        to: args.to.clone(),
        topic: args.topic.clone(),
        dead_letter: args.dead_letter,
        from_beginning: args.from_beginning,
        key: args.key.clone().map(String::into_bytes),
        since_ms: args.since,
        with_finished: args.with_finished,
        execute: args.execute,
    };
    client.save_round_trips();
    let counts = redrive.run(client)?;
    if counts.iter().any(|it| it.later > 0) {
        warn(
            "some dead letters are left. Run the command again for each of their topics, with --topic TOPIC --to TOPIC. For another target, wait until the group has finished the records before theirs. Without --key and --since, a run may take more. Only topics that the group has read, and that you may describe, are looked at",
        );
    }
    if counts.iter().any(|it| it.mixed > 0) {
        warn(
            "the group has given up too many scattered records to tell the oldest from their neighbours. --with-finished copies all of them, up to the group's start offset",
        );
    }
    let refusal = counts.iter().find_map(|it| it.refusal.as_ref());
    let failure = refusal.map(|it| {
        ClientError::No(format!(
            "{it}. The REFUSED records are left for a later run"
        ))
    });
    if let Some(delay_ms) = redrive.delay_ms(client) {
        let (group, delay) = (&args.group, age(delay_ms));
        warn(&format!(
            "a copy has the present time, so in group {group} it waits for {delay} again (chronik.share.delay.ms)"
        ));
    }
    let output = Output::from(Table::of(&counts)).note_if(!args.execute, DRY_RUN);
    Ok(output.failing(failure))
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
    let unlisted = group.unlisted_waiting();
    if unlisted > 0 {
        warn(&format!(
            "{unlisted} waiting records of {name} are left out: a new leader has not looked for them yet"
        ));
    }
    Ok(())
}

fn description(client: &mut Client, group: &Group, with_records: bool) -> Output {
    let mut result = json!(group);
    let mut lines = vec![
        format!("group     {}", group.group),
        format!("type      {}", group.r#type),
        format!("state     {}", group.state),
    ];
    if !group.assignor.is_empty() {
        lines.push(format!("assignor  {}", group.assignor));
    }
    lines.push(format!("members   {}", group.members.len()));
    let lag = group.lag.map(|it| it.to_string());
    lines.push(format!("lag       {}", lag.as_deref().unwrap_or("unknown")));
    let deleted = group.deleted_unread.filter(|it| *it > 0);
    lines.extend(deleted.map(|it| format!("missed    {it} records were deleted unread")));
    let members = |columns| Table::new(&group.members).fields(columns).paragraph();
    if group.r#type == Group::SHARE {
        lines.extend(queue_table(&group.partitions).paragraph());
        lines.extend(members(&["member", "client_id", "host", "partitions"]));
    } else {
        let offsets = Table::new(&group.partitions)
            .fields(&["topic", "partition", "committed", "end", "lag"])
            .fields(&["member", "client_id", "host"]);
        lines.extend(offsets.paragraph());
    }
    if group.r#type == Group::STREAMS {
        lines.extend(members(&["member", "process", "host", "active", "standby"]));
    }
    if with_records {
        lines.extend(record_tables(client, group, &mut result));
    }
    let failures = Vec::from_iter(group.partitions.iter().filter_map(dead_letter_failure));
    lines.extend((!failures.is_empty()).then(String::new));
    lines.extend(failures);
    Output::new(result, lines)
}

/// It adds their rows to `result`.
fn record_tables(client: &mut Client, group: &Group, result: &mut Value) -> Vec<String> {
    // Describe on the topic is enough for the rest.
    let left_out = |error| warn(&format!("waiting records or keys are left out: {error}"));
    let records = Vec::from_iter(group.records());
    let due = group.next_due(client).map_err(left_out).unwrap_or_default();
    let keys = (group.blocking_keys(client).map_err(left_out)).unwrap_or_default();
    result["records"] = json!(records);
    result["next_due"] = json!(due);
    result["blocking_keys"] = json!(keys);
    let records = Table::new(&records)
        .fields(&["topic", "partition", "first", "last", "state", "attempts"])
        .column("left", |it| it.left_ms.map(age))
        .fields(&["member", "client_id"]);
    let due = Table::new(&due)
        .fields(&["topic", "partition", "offset"])
        .column("due", |it| calendar::format(it.due_ms))
        .fields(&["key"]);
    [
        records.paragraph(),
        due.paragraph(),
        Table::of(&keys).paragraph(),
    ]
    .concat()
}

fn queue_table(partitions: &[Position]) -> Table<'_, Position> {
    Table::new(partitions)
        .fields(&["topic", "partition"])
        .column("start", |it| it.committed)
        .fields(&["end", "lag"])
        .column("oldest", |it| {
            it.unfinished.as_ref()?.oldest_age_ms.map(age)
        })
        .fields(&["held", "delayed", "expired", "given_up", "waiting"])
        .column("next", |it| {
            Some(
                match it.stored.as_ref()?.next_due_ms?.saturating_sub(now_ms()) {
                    ..=0 => "due".to_owned(),
                    left_ms => age(left_ms),
                },
            )
        })
        .fields(&["blocked"])
}

fn dead_letter_failure(position: &Position) -> Option<String> {
    let known = position.unfinished.as_ref()?;
    let why = plain(known.dead_letter_error.as_ref()?);
    let (topic, index, count) = (&position.topic, position.partition, known.dead_letters);
    Some(format!(
        "{topic} [{index}] {}",
        blocked_letters(count, &why)
    ))
}

//! Groups and their lag.

use std::cmp::Reverse;

use chronik_admin::groups::{
    self, Group, GroupLag, GroupMember, ListedGroup, Move, Position, Records, ResetTo,
    TopicSelection,
};
use chronik_client::shape::Shape::{Integer, List, Object, Text, Word};
use chronik_client::shape::{Described, Field};
use chronik_client::{parse_offset, parse_timestamp_ms};
use chronik_http::{Need, Problem};
use serde_json::{Value, json};

use super::figures::{Figures, HOUR, LAG, LAG_NOW, REVERSE, SILENT, sorted_page};
use crate::activity::Subject;
use crate::call::{COMMAND, Call, Command, PAGE, PAGING, merged, outcome, parsed};
use crate::routes::{DRY_RUN, Route};

const MOST_MEMBERS: usize = 200;
/// Ranges of unfinished records in one answer.
const MOST_RECORDS: usize = 200;

const GROUP: &[Field] = fields! {
    has "group": Text, "Its id.";
    may "type": Text, "classic, consumer, share or streams.";
    may "state": Text, "As Kafka's tools write it.";
};

pub(crate) const LIST: Route = Route {
    id: "list_groups",
    method: "GET",
    path: "/v1/groups",
    about: "The groups that the caller may describe.",
    need: Need::Look,
    query: &[
        PAGING,
        fields! {
            may "q": Text, "Only ids that contain this, in any case.";
            may "sort": Word(&["group", "members", "lag_records", "lag_seconds"]), "The order over all pages: by id, or the largest number first.";
        },
        REVERSE,
    ],
    body: &[],
    answer: &[
        PAGE,
        SILENT,
        COMMAND,
        fields! {
            has "items": List(&Object(&[GroupLag::FIELDS, LAG_NOW])), "The groups.";
        },
    ],
    handler: Some(list),
};

pub(crate) const OF_TOPIC: Route = Route {
    id: "list_topic_groups",
    method: "GET",
    path: "/v1/topics/{topic}/groups",
    about: "The groups that have an offset or an assignment in a topic, the largest lag first. This reads the offsets of all groups.",
    need: Need::Look,
    query: &[PAGING],
    body: &[],
    answer: &[
        PAGE,
        COMMAND,
        fields! {
            has "items": List(&GroupLag::SHAPE), "Those that the caller may describe, with their lag in this topic.";
            has "groups_not_checked": Integer, "Groups whose offsets or lag a node has refused or not told.";
        },
    ],
    handler: Some(of_topic),
};

pub(crate) const DESCRIBE: Route = Route {
    id: "describe_group",
    method: "GET",
    path: "/v1/groups/{group}",
    about: "A group with its members and its lag. The pages are those of its partitions.",
    need: Need::Look,
    query: &[PAGING],
    body: &[],
    answer: &[
        GROUP,
        PAGE,
        LAG_NOW,
        HOUR,
        SILENT,
        COMMAND,
        fields! {
            has "assignor": Text, "Empty without members.";
            may "lag": Integer, "Stored records that it has still to read. Null if that is not known of every partition.";
            may "deleted_unread": Integer, "Records that were deleted before it had read them.";
            has "member_count": Integer, "How many members it has.";
            has "members": List(&GroupMember::SHAPE), "The first 200.";
            has "topics": List(&Text), "The topics of its partitions.";
            has "partitions": List(&Position::SHAPE), "By topic and index.";
            has "record_ranges": Integer, "Of a share group: ranges of unfinished records that were delivered before.";
            has "records": List(&Records::SHAPE), "The 200 of them with the most attempts.";
        },
    ],
    handler: Some(describe),
};

pub(crate) const DELETE: Route = Route {
    id: "delete_group",
    method: "DELETE",
    path: "/v1/groups/{group}",
    about: "Deletes a group without members, and its offsets.",
    need: Need::Change,
    query: &[],
    body: &[],
    answer: &[
        COMMAND,
        fields! {
            has "group": Text, "Its id.";
            has "result": Text, "What was done.";
        },
    ],
    handler: Some(delete),
};

pub(crate) const RESET: Route = Route {
    id: "reset_offsets",
    method: "POST",
    path: "/v1/groups/{group}/reset",
    about: "Moves the offsets of a group without members. The pages limit the answer, not the change.",
    need: Need::Change,
    query: &[DRY_RUN, PAGING],
    body: fields! {
        has "to": Word(&["earliest", "latest", "offset", "timestamp", "shift"]), "Where the group goes.";
        may "value": Integer, "The offset, the ms since 1970, or the records to shift by.";
        may "topic": Text, "TOPIC or TOPIC:0,2. Without it all that the group has committed.";
    },
    answer: &[
        PAGE,
        COMMAND,
        fields! {
            has "records_to_read": Integer, "Stored records that the group gets after the reset.";
            has "records_again": Integer, "Those of them that it has read, finished or cancelled before.";
            has "records_skipped": Integer, "Unread, unfinished and waiting records that it will not get.";
            has "partitions_without_commit": Integer, "They are in neither of these two sums: where the group would have begun depends on its consumers.";
            has "items": List(&Move::SHAPE), "Each partition.";
        },
    ],
    handler: Some(reset),
};

/// The lag in records is that of the command, which asks in the caller's name. The nodes' own figures give the rest.
fn list(call: &mut Call<'_>) -> Result<Value, Problem> {
    let mut listed = groups::list(&mut call.client, &[])?;
    let part = call.input.text("q").to_lowercase();
    listed.retain(|it| it.group.to_lowercase().contains(&part));
    let (is_by_lag, mut lags) = (call.input.text("sort") == "lag_records", Vec::new());
    if is_by_lag {
        lags = groups::lags(&mut call.client, listed, None)?.groups;
        if call.input.flag("reverse") {
            let known = lags.partition_point(|it| it.lag.is_some());
            lags.rotate_left(known);
        }
        listed = lags.iter().map(|it| it.listed.clone()).collect();
    }
    let hidden = call.hidden_topics()?;
    let ask = |groups: &[ListedGroup]| {
        let subjects = groups.iter().map(|it| Subject::Group(it.group.clone()));
        let types = groups.iter().map(|it| it.r#type.as_deref());
        let are_shares = types.map(|it| it == Some(Group::SHARE)).collect();
        Figures::ask(call.console, subjects.collect(), false)
            .with_shares(are_shares)
            .without_topics(&hidden)
    };
    let sort = if is_by_lag {
        ""
    } else {
        call.input.text("sort")
    };
    let (shown, page) = sorted_page(&call.input, listed, (LAG, sort), ask);
    if !is_by_lag {
        let listed = shown.iter().map(|it| it.0.clone()).collect();
        lags = groups::lags(&mut call.client, listed, None)?.groups;
    }
    let items = shown.into_iter().map(|(group, now)| {
        let lag = lags.iter().find(|it| it.listed.group == group.group);
        merged([json!(lag), now])
    });
    let items = json!({ "items": Value::from_iter(items) });
    let command = Command::new("group list").option("sort", is_by_lag.then(|| "lag".to_owned()));
    Ok(merged([items, page, command.fields()]))
}

fn of_topic(call: &mut Call<'_>) -> Result<Value, Problem> {
    let topic = call.topic()?;
    let listed = groups::list(&mut call.client, &[])?;
    let found = groups::lags(&mut call.client, listed, Some(&topic))?;
    let (items, page) = call.input.page(found.groups);
    let command = Command::new("group list --sort=lag").option("topic", [topic.name.to_string()]);
    let items = json!({ "items": items, "groups_not_checked": found.not_checked });
    Ok(merged([items, page, command.fields()]))
}

fn describe(call: &mut Call<'_>) -> Result<Value, Problem> {
    let name = call.input.text("group").to_owned();
    let mut group = groups::describe(&mut call.client, &name)?;
    let mut topics: Vec<_> = group.partitions.iter().map(|it| &it.topic).collect();
    topics.dedup();
    let mut records: Vec<_> = group.records().collect();
    records.sort_by_key(|it| Reverse(it.attempts));
    let parts = json!({
        "member_count": group.members.len(),
        "topics": topics,
        "record_ranges": records.len(),
        "records": records.get(..MOST_RECORDS).unwrap_or(&records),
    });
    let (partitions, page) = call.input.page(group.partitions);
    group.partitions = partitions;
    group.members.truncate(MOST_MEMBERS);
    let command = Command::new("group describe")
        .flag("records", group.r#type == Group::SHARE)
        .on(&[&name])
        .fields();
    let figures = Figures::ask(call.console, vec![Subject::Group(name)], true)
        .with_shares(vec![group.r#type == Group::SHARE])
        .without_topics(&call.hidden_topics()?);
    Ok(merged([
        json!(group),
        parts,
        page,
        figures.whole(),
        command,
    ]))
}

fn delete(call: &mut Call<'_>) -> Result<Value, Problem> {
    let names = [call.input.text("group").to_owned()];
    let done = outcome(
        "group",
        "deleted",
        groups::delete(&mut call.client, &names)?,
    )?;
    Ok(merged([
        done,
        Command::new("group delete").on(&names).fields(),
    ]))
}

fn reset(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (input, execute) = (&call.input, !call.input.flag("dry_run"));
    let (option, to) = match (
        input.text("to"),
        input.0.get("value").and_then(Value::as_i64),
    ) {
        ("earliest", None) => ("to-earliest", ResetTo::Earliest),
        ("latest", None) => ("to-latest", ResetTo::Latest),
        ("offset", Some(offset)) => {
            let offset = parsed(&offset.to_string(), "value", parse_offset)?;
            ("to-offset", ResetTo::Offset(offset))
        }
        ("timestamp", Some(time_ms)) => {
            let time_ms = parsed(&time_ms.to_string(), "value", parse_timestamp_ms)?;
            ("to-timestamp", ResetTo::Time(time_ms))
        }
        ("shift", Some(by)) => ("shift-by", ResetTo::Shift(by)),
        _ => {
            let why = "offset, timestamp and shift need a value, and the others take none";
            return Err(Problem::new(400, why));
        }
    };
    let topic = input
        .word("topic")
        .map(|it| parsed(&it, "topic", str::parse::<TopicSelection>));
    let topic = topic.transpose()?;
    let command = Command::new("group reset-offsets")
        .flag(option, input.word("value").is_none())
        .option(option, input.word("value"))
        .option("topic", input.word("topic"))
        .flag("all-topics", topic.is_none())
        .flag("execute", execute)
        .on(&[input.text("group")]);
    let moves = groups::reset(
        &mut call.client,
        input.text("group"),
        topic.as_slice(),
        to,
        execute,
    )?;
    let sum =
        |of: fn(&Move) -> Option<i64>| moves.iter().filter_map(of).fold(0, i64::saturating_add);
    let sums = json!({
        "records_to_read": sum(|it| Some(it.to_read)),
        "records_again": sum(|it| it.again),
        "records_skipped": sum(|it| it.skipped),
        "partitions_without_commit": moves.iter().filter(|it| it.again.is_none()).count(),
    });
    let (items, page) = call.input.page(moves);
    Ok(merged([
        json!({ "items": items }),
        sums,
        page,
        command.fields(),
    ]))
}

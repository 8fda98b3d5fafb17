//! Consumer groups and their lag.

use chronik_client::{Client, EARLIEST, IfMissing, LATEST, Topic, offsets_at_once, parse_topic};
use chronik_model::PartitionIndex;
use serde_json::{Value, json};

use super::figures::{Figures, HOUR, LAG_NOW, SILENT};
use crate::activity::Subject;
use crate::call::{COMMAND, Call, Command, PAGE, PAGING, items, merged};
use crate::guard::Need;
use crate::message::Problem;
use crate::routes::{DRY_RUN, Route};
use crate::shape::Field;
use crate::shape::Shape::{Integer, List, Object, Text, Word};

const MOST_MEMBERS: usize = 200;

const GROUP: &[Field] = fields! {
    has "group": Text, "Its id.";
    may "type": Text, "classic or consumer.";
    may "state": Text, "As Kafka's tools write it.";
};
const PROTOCOL: &[Field] = fields! {
    may "protocol": Text, "What its members speak, such as consumer or connect.";
};
const MEMBER: &[Field] = fields! {
    has "member": Text, "Its id.";
    has "client_id": Text, "Its client.id.";
    has "host": Text, "Its address.";
    has "partitions": Integer, "How many it has.";
};
const PLACE: &[Field] = fields! {
    has "topic": Text, "The topic.";
    has "partition": Integer, "The partition.";
    may "committed": Integer, "Null if the group has committed nothing.";
};
const POSITION: &[Field] = fields! {
    may "end": Integer, "The high watermark.";
    may "lag": Integer, "Records between them.";
    may "member": Text, "Who reads it.";
    may "client_id": Text, "Of that member.";
    may "host": Text, "Of that member.";
};
const MOVE: &[Field] = fields! {
    has "new": Integer, "Where the group goes on.";
    has "result": Text, "reset or dry run.";
};

pub(crate) const LIST: Route = Route {
    id: "list_groups",
    method: "GET",
    path: "/v1/groups",
    about: "The groups that the caller may describe, by id.",
    need: Need::Look,
    query: &[
        PAGING,
        fields! {
            may "q": Text, "Only ids that contain this, in any case.";
        },
    ],
    body: &[],
    answer: &[
        PAGE,
        SILENT,
        COMMAND,
        fields! {
            has "items": List(&Object(&[GROUP, PROTOCOL, LAG_NOW])), "The groups.";
        },
    ],
    handler: Some(list),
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
            has "lag": Integer, "Records in all its partitions, as their leaders say.";
            has "member_count": Integer, "How many members it has.";
            has "members": List(&Object(&[MEMBER])), "The first 200.";
            has "topics": List(&Text), "The topics of its partitions.";
            has "partitions": List(&Object(&[PLACE, POSITION])), "By topic and index.";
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
            has "records_again": Integer, "Records that the group reads once more.";
            has "records_skipped": Integer, "Records that it will not read.";
            has "partitions_without_commit": Integer, "They are in neither sum: where the group would have begun depends on its consumers.";
            has "items": List(&Object(&[PLACE, MOVE])), "Each partition.";
        },
    ],
    handler: Some(reset),
};

fn list(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (groups, command) = call.run(&Command::new("group list"))?;
    let (mut groups, part) = (items(groups), call.input.text("q").to_lowercase());
    groups.retain(|it| text(it, "group").to_lowercase().contains(&part));
    let (groups, page) = call.input.page(groups);
    let subjects = groups
        .iter()
        .map(|it| Subject::Group(text(it, "group").to_owned()));
    let figures = Figures::ask(call.host, subjects.collect(), false);
    let item = |(index, group)| merged([group, figures.now(index)]);
    let items: Vec<_> = groups.into_iter().enumerate().map(item).collect();
    Ok(merged([
        json!({ "items": items }),
        page,
        figures.silent(),
        command,
    ]))
}

fn describe(call: &mut Call<'_>) -> Result<Value, Problem> {
    let name = call.input.text("group").to_owned();
    let (described, command) = call.run(&Command::new("group describe").on(&[&name]))?;
    let mut group = merged(items(described));
    let mut take = |name| items(group.get_mut(name).map(Value::take).unwrap_or_default());
    let (partitions, members) = (take("partitions"), take("members"));
    let mut topics: Vec<_> = partitions
        .iter()
        .map(|it| text(it, "topic").to_owned())
        .collect();
    topics.dedup();
    let (partitions, page) = call.input.page(partitions);
    let parts = json!({
        "member_count": members.len(),
        "members": members.iter().take(MOST_MEMBERS).collect::<Vec<_>>(),
        "topics": topics,
        "partitions": partitions,
    });
    let figures = Figures::ask(call.host, vec![Subject::Group(name)], true);
    Ok(merged([group, parts, page, figures.whole(), command]))
}

fn delete(call: &mut Call<'_>) -> Result<Value, Problem> {
    let command = Command::new("group delete").on(&[call.input.text("group")]);
    let (outcomes, command) = call.run(&command)?;
    Ok(merged(items(outcomes).into_iter().chain([command])))
}

fn reset(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (input, command) = (&call.input, Command::new("group reset-offsets"));
    let command = match (input.text("to"), input.word("value")) {
        (to @ ("earliest" | "latest"), None) => command.flag(&format!("to-{to}"), true),
        (to @ ("offset" | "timestamp"), value @ Some(_)) => {
            command.option(&format!("to-{to}"), value)
        }
        ("shift", value @ Some(_)) => command.option("shift-by", value),
        _ => {
            return Err(Problem::new(
                400,
                "offset, timestamp and shift need a value, and the others take none",
            ));
        }
    };
    let command = command
        .option("topic", input.word("topic"))
        .flag("all-topics", input.word("topic").is_none())
        .flag("execute", !input.flag("dry_run"))
        .on(&[input.text("group")]);
    let (moves, command) = call.run(&command)?;
    let moves = items(moves);
    let mut distances = Vec::new();
    for of_topic in moves.chunk_by(|a, b| text(a, "topic") == text(b, "topic")) {
        distances.extend(distances_in_topic(&mut call.client, of_topic));
    }
    let sum = |sign: i64| {
        let distances = distances.iter().map(|it| it.saturating_mul(sign).max(0));
        distances.fold(0, i64::saturating_add)
    };
    let sums = json!({
        "records_again": sum(-1),
        "records_skipped": sum(1),
        "partitions_without_commit": moves.len() - distances.len(),
    });
    let (items, page) = call.input.page(moves);
    Ok(merged([json!({ "items": items }), sums, page, command]))
}

/// How many stored records each partition with a commit moves forward. Deleted and unwritten offsets do not count.
fn distances_in_topic(client: &mut Client, moves: &[Value]) -> Vec<i64> {
    let name = moves.first().map(|it| parse_topic(text(it, "topic")));
    let topic = name.and_then(|name| client.topic(&name.ok()?, IfMissing::Fail).ok());
    let [starts, ends] = [EARLIEST, LATEST].map(|time| {
        let ask = |it: &Topic| offsets_at_once(client, &it.name, &it.partitions, time);
        topic.as_ref().map(ask).unwrap_or_default()
    });
    let distance = |it: &Value| {
        let number = |name: &str| it.get(name)?.as_i64();
        let index = PartitionIndex(number("partition")?.try_into().ok()?);
        let start = starts.get(&index).map_or(0, |offset| offset.0);
        let end = ends.get(&index).map_or(i64::MAX, |offset| offset.0);
        let stored = |name: &str| Some(number(name)?.min(end).max(start));
        Some(stored("new")?.saturating_sub(stored("committed")?))
    };
    moves.iter().filter_map(distance).collect()
}

fn text<'a>(object: &'a Value, name: &str) -> &'a str {
    object.get(name).and_then(Value::as_str).unwrap_or_default()
}

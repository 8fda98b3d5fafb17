//! Topics and their partitions. The caller's client says which topics it may see, and the node where they are.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::str::FromStr;

use chronik_admin::guard::Losses;
use chronik_admin::own_topics;
use chronik_admin::partitions::PartitionSummary;
use chronik_admin::topics::{self, NewTopic};
use chronik_client::shape::Shape::{Flag, Integer, List, Object, Table, Text, Word};
use chronik_client::shape::{Described, Field};
use chronik_client::{
    Client, EARLIEST, LATEST, LogMark, Partition, Target, Topic, offsets_at_once, parse_topic,
};
use chronik_http::{Need, Problem};
use chronik_model::{ErrorCode, IntoBTree};
use serde_json::{Value, json};

use super::figures::{Figures, HOUR, REVERSE, SILENT, TRAFFIC, TRAFFIC_NOW, sorted_page};
use super::mirrored::{MIRRORED, mirrored};
use crate::activity::Subject;
use crate::call::{
    COMMAND, Call, Command, Input, PAGE, PAGING, WARNINGS, gone, merged, outcome, parsed, warned,
};
use crate::routes::{DRY_RUN, Route, YES};

const TOPIC: &[Field] = fields! {
    has "topic": Text, "Its name.";
    has "id": Text, "Tells it from an earlier topic of this name.";
    has "internal": Flag, "Whether the cluster keeps it for itself.";
    has "partitions": Integer, "How many it has.";
    has "replicas": Integer, "Of each partition.";
    has "under_replicated": Integer, "Partitions with a replica outside the ISR.";
    has "leaderless": Integer, "Partitions without a leader.";
};
const TIERED: &[Field] = fields! {
    may "bucket": Object(&[BUCKET]), "Null unless it is tiered.";
};
const BUCKET: &[Field] = fields! {
    has "bytes": Integer, "Of its batches in object storage.";
    may "uploaded_ms": Integer, "Its last upload, in ms since 1970. Null before the first one.";
};
const OUTCOME: &[Field] = fields! {
    has "topic": Text, "Its name.";
    has "result": Text, "What was done.";
};

pub(crate) const LIST: Route = Route {
    id: "list_topics",
    method: "GET",
    path: "/v1/topics",
    about: "The topics that the caller may describe.",
    need: Need::Look,
    query: &[
        PAGING,
        fields! {
            may "q": Text, "Only names that contain this, in any case.";
            may "internal": Flag, "Include internal topics.";
            may "tiered": Flag, "Only those in tiered storage.";
            may "mirror": Text, "Only those that this mirror fills.";
            may "sort": Word(&["topic", "partitions", "bytes", "records_in_per_s", "bytes_in_per_s", "bytes_out_per_s"]), "The order over all pages: by name, or the largest number first.";
        },
        REVERSE,
    ],
    body: &[],
    answer: &[
        PAGE,
        SILENT,
        fields! {
            has "items": List(&Object(&[TOPIC, TIERED, TRAFFIC_NOW])), "The topics.";
        },
    ],
    handler: Some(list),
};

pub(crate) const CREATE: Route = Route {
    id: "create_topic",
    method: "POST",
    path: "/v1/topics",
    about: "Creates a topic.",
    need: Need::Change,
    query: &[],
    body: fields! {
        has "topic": Text, "Its name.";
        may "partitions": Integer, "Without it num.partitions.";
        may "replicas": Integer, "Without it default.replication.factor.";
        may "config": Table(&Text), "Its settings. A duration can have a unit, as in 7d.";
    },
    answer: &[OUTCOME, WARNINGS, COMMAND],
    handler: Some(create),
};

pub(crate) const DESCRIBE: Route = Route {
    id: "describe_topic",
    method: "GET",
    path: "/v1/topics/{topic}",
    about: "A topic with its traffic.",
    need: Need::Look,
    query: &[],
    body: &[],
    answer: &[TOPIC, MIRRORED, TIERED, TRAFFIC_NOW, HOUR, SILENT],
    handler: Some(describe),
};

pub(crate) const DELETE: Route = Route {
    id: "delete_topic",
    method: "DELETE",
    path: "/v1/topics/{topic}",
    about: "Deletes a topic and its records.",
    need: Need::Change,
    query: &[fields! {
        may "id": Text, "Refuse with 409 if the topic of this name has another id.";
        may "internal": Flag, "Delete it even if its name begins with two underscores.";
    }],
    body: &[],
    answer: &[OUTCOME, COMMAND],
    handler: Some(delete),
};

pub(crate) const PARTITIONS: Route = Route {
    id: "list_partitions",
    method: "GET",
    path: "/v1/topics/{topic}/partitions",
    about: "The partitions of a topic, by index.",
    need: Need::Look,
    query: &[
        PAGING,
        fields! {
            may "troubled": Flag, "Only those without a leader or a full ISR.";
        },
    ],
    body: &[],
    answer: &[
        PAGE,
        fields! {
            has "items": List(&PartitionSummary::SHAPE), "The partitions.";
        },
    ],
    handler: Some(partitions),
};

pub(crate) const ADD_PARTITIONS: Route = Route {
    id: "add_partitions",
    method: "PATCH",
    path: "/v1/topics/{topic}",
    about: "Adds partitions. New records of a key may then go to another partition.",
    need: Need::Change,
    query: &[
        DRY_RUN,
        YES,
        fields! {
            may "internal": Flag, "Do so even to a topic that the cluster keeps for itself.";
        },
    ],
    body: fields! {
        has "partitions": Integer, "How many it is to have in all.";
    },
    answer: &[
        OUTCOME,
        COMMAND,
        fields! {
            may "losses": List(&Text), "After a dry run: why the change needs yes.";
        },
    ],
    handler: Some(add_partitions),
};

fn list(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (part, internal) = (
        call.input.text("q").to_lowercase(),
        call.input.flag("internal"),
    );
    let mut all = call.client.all_topics()?;
    all.retain(|it| {
        (internal || !call.console.is_internal(it))
            && it.name.as_str().to_lowercase().contains(&part)
    });
    if call.input.flag("tiered") {
        all.retain(|it| call.console.heads(&it.name).is_some());
    }
    if let Some(name) = call.input.word("mirror") {
        all.retain(|it| (call.console.mirrored(&it.name)).is_some_and(|by| by.mirror == name));
    }
    if call.input.text("sort") == "partitions" {
        all.sort_by_key(|it| Reverse(it.partitions.len()));
    }
    let ask = |it: &[Topic]| Figures::ask(call.console, it.iter().map(subject).collect(), false);
    let (shown, page) = sorted_page(&call.input, all, (TRAFFIC, call.input.text("sort")), ask);
    let item = |(it, now): (Topic, Value)| merged([summary(call, &it), tiered(call, &it), now]);
    let items = Value::from_iter(shown.into_iter().map(item));
    Ok(merged([json!({ "items": items }), page]))
}

fn create(call: &mut Call<'_>) -> Result<Value, Problem> {
    let input = &call.input;
    let command = Command::new("topic create")
        .option("partitions", input.word("partitions"))
        .option("replicas", input.word("replicas"))
        .option("config", input.assignments("config")?)
        .on(&[input.text("topic")]);
    let new = NewTopic {
        partitions: count(input, "partitions", i32::MAX)?,
        replicas: count(input, "replicas", i16::MAX)?,
        config: input.settings("config")?,
    };
    let name = parsed(input.text("topic"), "topic", parse_topic)?;
    let outcomes = topics::create(&mut call.client, std::slice::from_ref(&name), &new)?;
    Ok(merged([
        outcome("topic", "created", outcomes)?,
        warned(&new.warnings(&mut call.client, &name)),
        command.fields(),
    ]))
}

/// A number from 1 to `most`, which is the largest of its type.
fn count<T: FromStr + Into<i64> + Copy>(
    input: &Input,
    field: &str,
    most: T,
) -> Result<Option<T>, Problem> {
    let parse = |text: &str| {
        let count = text.parse::<T>().ok().filter(|it| (*it).into() > 0);
        count.ok_or_else(|| format!("{text} is not in 1..={}", most.into()))
    };
    let word = input.word(field);
    word.map(|it| parsed(&it, field, parse)).transpose()
}

fn describe(call: &mut Call<'_>) -> Result<Value, Problem> {
    let topic = call.topic()?;
    let figures = Figures::ask(call.console, vec![subject(&topic)], true);
    Ok(merged([
        summary(call, &topic),
        mirrored(call.console, &topic),
        tiered(call, &topic),
        figures.whole(),
    ]))
}

fn tiered(call: &Call<'_>, topic: &Topic) -> Value {
    let bucket = call.console.heads(&topic.name).map(|heads| {
        json!({
            "bytes": heads.iter().map(|it| it.all.bytes).fold(0, u64::saturating_add),
            "uploaded_ms": heads.iter().filter_map(|it| it.root.map(|_| it.uploaded_ms)).max(),
        })
    });
    json!({ "bucket": bucket })
}

fn delete(call: &mut Call<'_>) -> Result<Value, Problem> {
    let Topic { name, id, .. } = call.topic()?;
    if call
        .input
        .word("id")
        .is_some_and(|meant| meant != id.to_string())
    {
        let why = format!(
            "somebody has deleted {name} and created it again: the new topic was not deleted"
        );
        return Err(Problem::new(409, why));
    }
    let internal = call.input.flag("internal");
    if !internal {
        own_topics::check_deletion(&name)?;
    }
    let command = Command::new("topic delete")
        .flag("internal", internal)
        .on(&[name.as_str()]);
    let outcomes = topics::delete(&mut call.client, std::slice::from_ref(&name))?;
    match outcome("topic", "deleted", outcomes) {
        Ok(done) => Ok(merged([done, command.fields()])),
        Err(problem) if problem.code == Some(ErrorCode::UnknownTopicOrPartition) => {
            Err(gone(&name))
        }
        Err(problem) => Err(problem),
    }
}

fn partitions(call: &mut Call<'_>) -> Result<Value, Problem> {
    let topic = call.topic()?;
    let mut all = call.console.partitions(&topic.name);
    if call.input.flag("troubled") {
        all.retain(|it| it.leader.is_none() || is_under_replicated(it));
    }
    let (shown, page) = call.input.page(all);
    let is_shown = |index| {
        shown
            .iter()
            .any(|it| it.index == index && it.leader.is_some())
    };
    let led = topic.partitions.iter().filter_map(|it| {
        let leader = it.leader.filter(|_| is_shown(it.index))?;
        Some(((topic.name.clone(), it.index), Target::Broker(leader)))
    });
    let led = Vec::from_iter(led);
    let marks = [EARLIEST, LATEST].map(LogMark::uncommitted);
    let logs = led
        .iter()
        .zip(offsets_at_once(&mut call.client, &led, &marks));
    let logs: BTreeMap<_, _> =
        (logs.filter_map(|(it, log)| Some((it.0.1, log.ok()?)))).into_btree();
    let item = |it: &Partition| {
        let [start, end] = [0, 1].map(|at| Some(logs.get(&it.index)?.get(at)?.0));
        PartitionSummary::new(it, start, end)
    };
    let items: Vec<_> = shown.iter().map(item).collect();
    Ok(merged([json!({ "items": items }), page]))
}

fn add_partitions(call: &mut Call<'_>) -> Result<Value, Problem> {
    let (name, internal) = (call.topic()?.name, call.input.flag("internal"));
    if !internal {
        own_topics::check_change(&name)?;
    }
    let dry_run = call.input.flag("dry_run");
    let command = Command::new("topic alter")
        .option("partitions", call.input.word("partitions"))
        .flag("dry-run", dry_run)
        .flag("yes", call.input.flag("yes"))
        .flag("internal", internal)
        .on(&[name.as_str()]);
    let total = count(&call.input, "partitions", i32::MAX)?;
    let (names, total) = ([name], total.unwrap_or_default());
    let losses = |client: &mut Client| Losses::of_partitions(client, &names, total);
    let (result, foreseen) = if dry_run {
        let lines = losses(&mut call.client)?.lines();
        ("dry run".to_owned(), json!({ "losses": lines }))
    } else {
        call.guard(losses)?;
        (format!("{total} partitions"), Value::Null)
    };
    let outcomes = topics::add_partitions(&mut call.client, &names, total, dry_run)?;
    let done = outcome("topic", &result, outcomes)?;
    Ok(merged([done, foreseen, command.fields()]))
}

fn summary(call: &Call<'_>, topic: &Topic) -> Value {
    let partitions = call.console.partitions(&topic.name);
    json!({
        "topic": topic.name.as_str(),
        "id": topic.id.to_string(),
        "internal": call.console.is_internal(topic),
        "partitions": partitions.len(),
        "replicas": partitions.first().map_or(0, |it| it.replicas.len()),
        "under_replicated": partitions.iter().filter(|it| is_under_replicated(it)).count(),
        "leaderless": partitions.iter().filter(|it| it.leader.is_none()).count(),
    })
}

const fn is_under_replicated(partition: &Partition) -> bool {
    partition.isr.len() < partition.replicas.len()
}

fn subject(topic: &Topic) -> Subject {
    Subject::Topic(topic.name.to_string())
}

//! Settings of topics and nodes, and the history of all settings.

use chronik_admin::configs::{
    self, Alteration, Altered, ConfigEntry, ConfigResource, HistoryEntry,
};
use chronik_admin::own_topics;
use chronik_client::shape::Shape::{Any, Flag, Integer, List, Table, Text};
use chronik_client::shape::{Described, Field};
use chronik_client::{parse_node, parse_topic};
use chronik_http::{Need, Problem};
use serde_json::{Value, json};

use crate::call::{COMMAND, Call, Change, Command, PAGE, PAGING, WARNINGS, merged, parsed, warned};
use crate::routes::{DRY_RUN, Route, YES};

const INTERNAL: &[Field] = fields! {
    may "internal": Flag, "Change retention or cleanup policy even if the topic's name begins with two underscores.";
};
const OUTCOME: &[Field] = fields! {
    may "items": List(&Altered::SHAPE), "After a change: each key.";
    may "keys": List(&Any), "After a dry run: each key with old, new and counts.";
    may "partitions": Integer, "Partitions that get another retention, cleanup policy or min.insync.replicas.";
    may "effect": Any, "What would be deleted, compacted or refused in them.";
    may "loses_records": Flag, "Whether records go that would stay, or nobody can tell.";
    may "expiring_records": Integer, "Stored records that expire sooner than they would have.";
    may "expiring_by_ms": Integer, "When the last of them expires, in ms since 1970.";
    may "unread": Any, "The groups that have not read all that would be deleted.";
    may "complete": Flag, "Whether every leader has answered.";
    may "not_answered": List(&Any), "The leaders that have not.";
    may "lines": List(&Text), "All of this for people.";
};

pub(crate) const GET: Route = Route {
    id: "get_config",
    method: "GET",
    path: "/v1/topics/{topic}/config",
    about: "The settings of a topic.",
    need: Need::Look,
    query: &[],
    body: &[],
    answer: &[
        COMMAND,
        fields! {
            has "items": List(&ConfigEntry::SHAPE), "By key.";
        },
    ],
    handler: Some(get),
};

pub(crate) const OF_NODE: Route = Route {
    id: "get_node_config",
    path: "/v1/nodes/{node}/config",
    about: "The settings of a broker, without its secrets. Needs DescribeConfigs on the cluster.",
    handler: Some(of_node),
    ..GET
};

pub(crate) const CHANGE: Route = Route {
    id: "change_config",
    method: "PATCH",
    path: "/v1/topics/{topic}/config",
    about: "Sets keys of a topic, or returns keys to their default.",
    need: Need::Change,
    query: &[DRY_RUN, YES, INTERNAL],
    body: fields! {
        may "set": Table(&Text), "New values. A duration can have a unit, as in 7d.";
        may "delete": List(&Text), "Keys that return to their default, in place of set.";
    },
    answer: &[OUTCOME, WARNINGS, COMMAND],
    handler: Some(change),
};

pub(crate) const HISTORY: Route = Route {
    id: "config_history",
    method: "GET",
    path: "/v1/config/history",
    about: "Changes of the settings that the caller may describe, newest first.",
    need: Need::Look,
    query: &[PAGING],
    body: &[],
    answer: &[
        PAGE,
        COMMAND,
        fields! {
            has "items": List(&HistoryEntry::SHAPE), "One for each key of a change.";
        },
    ],
    handler: Some(history),
};

pub(crate) const REVERT: Route = Route {
    id: "revert_config",
    method: "POST",
    path: "/v1/config/history/{change}/revert",
    about: "Takes a change back. Deleted records do not come back.",
    need: Need::Change,
    query: &[DRY_RUN, YES, INTERNAL],
    body: fields! {
        may "force": Flag, "Set the old values also where a key has changed since.";
    },
    answer: &[OUTCOME, WARNINGS, COMMAND],
    handler: Some(revert),
};

fn get(call: &mut Call<'_>) -> Result<Value, Problem> {
    let command = Command::new("config get").option("topic", call.input.word("topic"));
    let topic = topic(call)?;
    let items = configs::entries(&mut call.client, &topic, &[])?;
    Ok(merged([json!({ "items": items }), command.fields()]))
}

fn of_node(call: &mut Call<'_>) -> Result<Value, Problem> {
    let command = Command::new("config get").option("broker", call.input.word("node"));
    let node = parsed(call.input.text("node"), "node", parse_node)?;
    if !call.console.is_live(node) {
        let why = format!("no node {} is running in this cluster", node.0);
        return Err(Problem::new(404, why));
    }
    let items = configs::of_broker(&mut call.client, node)?;
    Ok(merged([json!({ "items": items }), command.fields()]))
}

fn change(call: &mut Call<'_>) -> Result<Value, Problem> {
    let input = &call.input;
    let (verb, values, words) = match input.change()? {
        Change::Set(words) => {
            let pairs = input.settings("set")?.into_iter();
            (
                "config set",
                pairs.map(|it| (it.key, Some(it.value))).collect(),
                words,
            )
        }
        Change::Delete(keys) => (
            "config delete",
            keys.iter().map(|key| (key.clone(), None)).collect(),
            keys,
        ),
    };
    let alteration = Alteration {
        resource: topic(call)?,
        values,
        reverts: None,
    };
    let command = Command::new(verb)
        .option("topic", input.word("topic"))
        .flag("dry-run", input.flag("dry_run"))
        .flag("yes", input.flag("yes"))
        .flag("internal", input.flag("internal"))
        .on(&words);
    alter(call, &alteration, &command)
}

fn history(call: &mut Call<'_>) -> Result<Value, Problem> {
    let mut changes = configs::history(&mut call.client, None)?;
    changes.reverse();
    let (items, page) = call.input.page(changes);
    let command = Command::new("config history").fields();
    Ok(merged([json!({ "items": items }), page, command]))
}

fn revert(call: &mut Call<'_>) -> Result<Value, Problem> {
    let command = Command::new("config revert")
        .flag("force", call.input.flag("force"))
        .flag("dry-run", call.input.flag("dry_run"))
        .flag("yes", call.input.flag("yes"))
        .flag("internal", call.input.flag("internal"))
        .on(&[call.input.text("change")]);
    let change = parsed(call.input.text("change"), "change", str::parse::<u64>)?;
    let reversal = configs::reversal(&mut call.client, change, call.input.flag("force"))?;
    alter(call, &reversal, &command)
}

fn topic(call: &Call<'_>) -> Result<ConfigResource, Problem> {
    parsed(call.input.text("topic"), "topic", parse_topic).map(ConfigResource::Topic)
}

fn alter(
    call: &mut Call<'_>,
    alteration: &Alteration,
    command: &Command,
) -> Result<Value, Problem> {
    if !call.input.flag("internal") {
        own_topics::check_expiry(alteration)?;
    }
    let answer = match call.input.flag("dry_run") {
        true => alteration.dry_run(&mut call.client)?.to_json(),
        false => {
            call.guard(|client| alteration.losses(client))?;
            merged([
                json!({ "items": alteration.apply(&mut call.client)? }),
                warned(&alteration.warnings(&mut call.client)),
            ])
        }
    };
    Ok(merged([answer, command.fields()]))
}

//! The waiting records and dead letters of a share group, and changes to them.

use chronik_admin::groups::{
    self, Cancel, Cancelled, DeadLetters, Redrive, Redriven, WaitingRecord,
};
use chronik_client::shape::Described;
use chronik_client::shape::Shape::{Integer, List, Text};
use chronik_http::{Need, Problem};
use chronik_model::PartitionIndex;
use serde_json::{Value, json};

use crate::call::{COMMAND, Call, Command, merged, parsed};
use crate::routes::{DRY_RUN, Route};

pub(crate) const CANCEL: Route = Route {
    id: "cancel_records",
    method: "POST",
    path: "/v1/groups/{group}/cancel",
    about: "Keeps a share group from getting some records. It refuses if a member holds one of them.",
    need: Need::Change,
    query: &[DRY_RUN],
    body: fields! {
        has "topic": Text, "The topic of the records.";
        has "partition": Integer, "Their partition.";
        has "offsets": Text, "One offset, or the first and the last as in 3-5.";
    },
    answer: &[COMMAND, Cancelled::FIELDS],
    handler: Some(cancel),
};

pub(crate) const REDRIVE: Route = Route {
    id: "redrive_dead_letters",
    method: "POST",
    path: "/v1/groups/{group}/redrive",
    about: "Copies the given-up records and those behind the dead letters of a share group back, without those of an earlier redrive.",
    need: Need::Change,
    query: &[DRY_RUN],
    body: fields! {
        may "to": Text, "The topic for the copies. Without it each goes to its own. Every group that reads it gets them.";
        may "topic": Text, "Only the records of this topic.";
        may "dead_letter": Text, "Only this dead letter, as their list names it.";
    },
    answer: &[
        COMMAND,
        fields! {
            has "items": List(&Redriven::SHAPE), "By the partition that the records came from.";
        },
    ],
    handler: Some(redrive),
};

pub(crate) const WAITING: Route = Route {
    id: "list_waiting_records",
    method: "POST",
    path: "/v1/groups/{group}/waiting",
    about: "The records of a share group that wait for their time.",
    need: Need::Read,
    query: &[],
    body: &[],
    answer: &[
        COMMAND,
        fields! {
            has "items": List(&WaitingRecord::SHAPE), "The 100 that are due first.";
            has "not_listed": Integer, "Those that their leader finds only once a member has fetched.";
        },
    ],
    handler: Some(waiting),
};

pub(crate) const DEAD_LETTERS: Route = Route {
    id: "list_dead_letters",
    path: "/v1/groups/{group}/dead-letters",
    about: "The dead letters of a share group that no redrive has taken.",
    answer: &[DeadLetters::FIELDS],
    handler: Some(dead_letters),
    ..WAITING
};

fn waiting(call: &mut Call<'_>) -> Result<Value, Problem> {
    let name = call.input.text("group");
    let group = groups::describe(&mut call.client, name)?;
    let items = group.next_due(&mut call.client)?;
    let command = Command::new("group describe --records").on(&[name]);
    let found = json!({ "items": items, "not_listed": group.unlisted_waiting() });
    Ok(merged([found, command.fields()]))
}

fn dead_letters(call: &mut Call<'_>) -> Result<Value, Problem> {
    let found = groups::dead_letters(&mut call.client, call.input.text("group"))?;
    Ok(json!(found))
}

fn cancel(call: &mut Call<'_>) -> Result<Value, Problem> {
    let topic = call.topic()?.name;
    let input = &call.input;
    let partition = input.word("partition").unwrap_or_default();
    let offsets = input.text("offsets");
    let cancel = Cancel {
        group: input.text("group").to_owned(),
        topic,
        partition: PartitionIndex(parsed(&partition, "partition", str::parse)?),
        offsets: parsed(offsets, "offsets", Cancel::parse_offsets)?,
        execute: !input.flag("dry_run"),
    };
    let command = Command::new("group cancel")
        .option("topic", input.word("topic"))
        .option("partition", Some(partition))
        .option("offsets", input.word("offsets"))
        .flag("execute", cancel.execute)
        .on(&[&cancel.group]);
    let cancelled = cancel.run(&mut call.client)?;
    Ok(merged([json!(cancelled), command.fields()]))
}

fn redrive(call: &mut Call<'_>) -> Result<Value, Problem> {
    let to = call.input.word("to").map(|_| call.target("to"));
    let topic = call.input.word("topic").map(|_| call.topic());
    let dead_letter = call.input.word("dead_letter");
    let dead_letter = dead_letter.map(|it| parsed(&it, "dead_letter", Redrive::parse_dead_letter));
    let redrive = Redrive {
        group: call.input.text("group").to_owned(),
        from: None,
        to: to.transpose()?.map(|it| it.name),
        topic: topic.transpose()?.map(|it| it.name),
        dead_letter: dead_letter.transpose()?,
        from_beginning: false,
        key: None,
        since_ms: None,
        with_finished: false,
        execute: !call.input.flag("dry_run"),
    };
    let command = Command::new("group redrive")
        .option("to", call.input.word("to"))
        .option("topic", call.input.word("topic"))
        .option("dead-letter", call.input.word("dead_letter"))
        .flag("execute", redrive.execute)
        .on(&[&redrive.group]);
    let items = redrive.run(&mut call.client)?;
    Ok(merged([json!({ "items": items }), command.fields()]))
}

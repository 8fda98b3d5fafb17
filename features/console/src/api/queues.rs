//! The waiting records and dead letters of a share group, and changes to them.

use chronik_admin::groups::{
    self, ChangedJobs, DeadLetters, JobAction, JobChange, Jobs, Redrive, Redriven, WaitingRecord,
};
use chronik_client::parse_partition;
use chronik_client::shape::Described;
use chronik_client::shape::Shape::{Integer, List, Text};
use chronik_http::{Need, Problem};
use serde_json::{Value, json};

use crate::call::{COMMAND, Call, Command, merged, parsed};
use crate::routes::{DRY_RUN, Route};

pub(crate) const CANCEL: Route = Route {
    id: "cancel_records",
    method: "POST",
    path: "/v1/groups/{group}/cancel",
    about: "Keeps a share group from getting some records. With offsets, it refuses if a member holds one of them.",
    need: Need::Change,
    query: &[DRY_RUN],
    body: fields! {
        has "topic": Text, "The topic of the records.";
        may "key": Text, "Their key, in place of offsets.";
        may "partition": Integer, "Their partition. Offsets need it.";
        may "offsets": Text, "One offset, or the first and the last as in 3-5.";
    },
    answer: &[
        COMMAND,
        fields! {
            has "items": List(&ChangedJobs::SHAPE), "What has become of the records.";
        },
    ],
    handler: Some(cancel),
};

pub(crate) const RUN_NOW: Route = Route {
    id: "run_records_now",
    path: "/v1/groups/{group}/run-now",
    about: "Makes records of a share group due that wait for their time or in a back-off.",
    handler: Some(run_now),
    ..CANCEL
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
    change_jobs(call, JobAction::Cancel, "group cancel")
}

fn run_now(call: &mut Call<'_>) -> Result<Value, Problem> {
    change_jobs(call, JobAction::RunNow, "group run-now")
}

fn change_jobs(call: &mut Call<'_>, action: JobAction, words: &str) -> Result<Value, Problem> {
    let topic = call.topic()?.name;
    let input = &call.input;
    let partition = input
        .word("partition")
        .map(|it| parsed(&it, "partition", parse_partition));
    let offsets = input
        .word("offsets")
        .map(|it| parsed(&it, "offsets", Jobs::parse_offsets));
    let key = input.word("key").map(String::into_bytes);
    let change = JobChange {
        group: input.text("group").to_owned(),
        topic,
        jobs: Jobs::of(key, partition.transpose()?, offsets.transpose()?)?,
        action,
        execute: !input.flag("dry_run"),
    };
    let command = Command::new(words)
        .option("topic", input.word("topic"))
        .option("key", input.word("key"))
        .option("partition", input.word("partition"))
        .option("offsets", input.word("offsets"))
        .flag("execute", change.execute)
        .on(&[&change.group]);
    let items = change.run(&mut call.client)?;
    Ok(merged([json!({ "items": items }), command.fields()]))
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

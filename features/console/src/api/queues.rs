//! Changes to the records of a share group.

use chronik_admin::groups::{Cancel, Cancelled, Redrive, Redriven};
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
    about: "Copies the records behind the dead letters of a share group to a topic, without those of an earlier redrive.",
    need: Need::Change,
    query: &[DRY_RUN],
    body: fields! {
        has "to": Text, "The topic for the copies. Every group that reads it gets them.";
    },
    answer: &[
        COMMAND,
        fields! {
            has "items": List(&Redriven::SHAPE), "By the partition that the records came from.";
        },
    ],
    handler: Some(redrive),
};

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
    let redrive = Redrive {
        group: call.input.text("group").to_owned(),
        from: None,
        to: call.target("to")?.name,
        from_beginning: false,
        key: None,
        since_ms: None,
        execute: !call.input.flag("dry_run"),
    };
    let command = Command::new("group redrive")
        .option("to", call.input.word("to"))
        .flag("execute", redrive.execute)
        .on(&[&redrive.group]);
    let items = redrive.run(&mut call.client)?;
    Ok(merged([json!({ "items": items }), command.fields()]))
}

//! `config history` and `config revert`.

use std::io::Write;

use chronik_client::{CliError, Client, Target};
use chronik_model::{NodeId, TopicName, calendar};
use chronik_status::config::{Answer, Change, Question, Resource};
use serde_json::{Value, json};

use super::{Alteration, RevertArgs, alter, answer_in, asking, title};
use crate::args::{ConfigResource, OutputFormat};
use crate::output::Table;

/// Prints the changes of one resource, or of all.
pub(super) fn show(
    wanted: Option<&ConfigResource>,
    client: &mut Client,
    format: OutputFormat,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let mut table = Table::new(["change", "time", "user", "resource", "key", "old", "new"]);
    for change in fetch(client)? {
        let resource = resource_of(&change.resource)?;
        if wanted.is_some_and(|wanted| *wanted != resource) {
            continue;
        }
        let hidden = || (json!("(hidden)"), json!("(hidden)"));
        let (old, new): (Value, Value) = change
            .values
            .map_or_else(hidden, |(old, new)| (json!(old), json!(new)));
        table.push(vec![
            json!(change.change),
            json!(calendar::format(change.at_ms)),
            json!(change.user),
            json!(title(&resource)),
            json!(change.key),
            old,
            new,
        ]);
    }
    Ok(table.write(format, out)?)
}

/// Sets the keys of a change to what they were before it.
pub(super) fn revert(
    args: &RevertArgs,
    client: &mut Client,
    format: OutputFormat,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let number = args.change;
    let refused = |why: String, next: &'static str| CliError::Refused {
        what: format!("revert change {number}"),
        why,
        next: next.into(),
    };
    let mut keys = fetch(client)?;
    keys.retain(|it| it.change == number);
    let Some(first) = keys.first() else {
        return Err(refused(
            "the history does not have it".to_owned(),
            ". See: config history",
        ));
    };
    let values = keys.iter().map(|it| match &it.values {
        Some((old, _new)) => Ok((it.key.clone(), old.clone())),
        None => Err(refused(
            format!("the history does not keep the values of {}", it.key),
            ". Set the old value with: config set",
        )),
    });
    let alteration = Alteration {
        resource: resource_of(&first.resource)?,
        values: values.collect::<Result<_, _>>()?,
        reverts: (!args.force).then_some(number),
    };
    alter(&alteration, args.manner, client, format, out)?;
    let may_have_deleted =
        |it: &Change| it.key.contains("retention") || it.key.ends_with("cleanup.policy");
    if format == OutputFormat::Table && !args.manner.dry_run && keys.iter().any(may_have_deleted) {
        writeln!(out, "What was deleted meanwhile does not come back.")?;
    }
    Ok(())
}

fn fetch(client: &mut Client) -> Result<Vec<Change>, CliError> {
    let response = client.call(Target::Controller, &asking(&Question::History))?;
    let Some(Answer::History(changes)) = answer_in(&response) else {
        return Err(CliError::Refused {
            what: "read the history of configuration".to_owned(),
            why: "these brokers keep none".to_owned(),
            next: ". It takes Chronik in this version or a later one".into(),
        });
    };
    Ok(changes)
}

fn resource_of(resource: &Resource) -> Result<ConfigResource, CliError> {
    Ok(match resource {
        Resource::Topic(name) => {
            ConfigResource::Topic(TopicName::new(name).map_err(|error| CliError::Refused {
                what: "read the history of configuration".to_owned(),
                why: error.to_string(),
                next: "".into(),
            })?)
        }
        Resource::Broker(Some(id)) => ConfigResource::Broker(NodeId(*id)),
        Resource::Broker(None) => ConfigResource::BrokerDefault,
        Resource::Group(group_id) => ConfigResource::Group(group_id.clone()),
    })
}

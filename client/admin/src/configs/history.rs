//! The history of changes, and the way back.

use chronik_client::{Client, ClientError, ClientResult, described};
use chronik_client_core::Target;
use chronik_model::config::Team;
use chronik_model::{NodeId, TopicName, calendar};
use chronik_status::config::{Answer, Change, Question, Resource};
use serde::Serialize;

use super::{Alteration, ConfigResource, HIDDEN, answer_in, asking, title};

described! {
    /// One key of a change.
    #[derive(Debug, Serialize)]
    pub struct HistoryEntry {
        /// The keys that one request changed share this number.
        pub change: u64,
        /// When.
        pub time: String,
        /// Who asked.
        pub user: String,
        /// The topic, broker, group, subscription, team or quota.
        pub resource: String,
        /// The key.
        pub key: String,
        /// The override before. Null for none.
        pub old: Option<String>,
        /// The override after.
        pub new: Option<String>,
    }
}

/// The changes of one resource, or of all, oldest first.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`] by brokers without a history.
pub fn history(
    client: &mut Client,
    wanted: Option<&ConfigResource>,
) -> ClientResult<Vec<HistoryEntry>> {
    let mut entries = Vec::new();
    for change in fetch(client)? {
        let resource = resource_of(&change.resource)?;
        if wanted.is_some_and(|wanted| Ok(wanted) != resource.as_ref()) {
            continue;
        }
        let hidden = || Some(HIDDEN.to_owned());
        let (old, new) = change.values.unwrap_or_else(|| (hidden(), hidden()));
        entries.push(HistoryEntry {
            change: change.change,
            time: calendar::format(change.at_ms),
            user: change.user,
            resource: resource.map_or_else(|quota| quota, |it| title(&it)),
            key: change.key,
            old,
            new,
        });
    }
    Ok(entries)
}

/// What sets the keys of a change to what they were before it; with `force` also where they have changed since.
///
/// # Errors
/// As [`history`], and [`ClientError::Refused`] where the history lacks the change or its values.
pub fn reversal(client: &mut Client, number: u64, force: bool) -> ClientResult<Alteration> {
    let refused = |why: String, next: &'static str| {
        ClientError::cannot(format!("revert change {number}"), why).advising(next)
    };
    let mut keys = fetch(client)?;
    keys.retain(|it| it.change == number);
    let is_of_acls = |it: &Change| {
        matches!(it.resource, Resource::Team(_)) && [Team::PREFIX, Team::USERS].contains(&&*it.key)
    };
    if keys.iter().any(is_of_acls) {
        let why = "the team's ACLs would not follow".to_owned();
        return Err(refused(why, ". Apply the earlier file instead"));
    }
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
    let of_quota = |it| {
        refused(
            format!("it has changed the {it}"),
            ". Set the old value with: quota set",
        )
    };
    Ok(Alteration {
        resource: resource_of(&first.resource)?.map_err(of_quota)?,
        values: values.collect::<Result<_, _>>()?,
        reverts: (!force).then_some(number),
    })
}

fn fetch(client: &mut Client) -> ClientResult<Vec<Change>> {
    for question in [Question::WholeHistory, Question::History] {
        let response = client.call(Target::Controller, &asking(&question))?;
        if let Some(Answer::History(changes)) = answer_in(&response) {
            return Ok(changes);
        }
    }
    let error = ClientError::cannot(READ, "these brokers keep none");
    Err(error.advising(". It takes Chronik in this version or a later one"))
}

/// A quota is no resource of the requests for configs. Its title is the inner error.
fn resource_of(resource: &Resource) -> ClientResult<Result<ConfigResource, String>> {
    Ok(Ok(match resource {
        Resource::Quota(entity) => return Ok(Err(format!("quota of {entity}"))),
        Resource::Topic(name) => ConfigResource::Topic(
            TopicName::new(name).map_err(|error| ClientError::cannot(READ, error))?,
        ),
        Resource::Broker(Some(id)) => ConfigResource::Broker(NodeId(*id)),
        Resource::Broker(None) => ConfigResource::BrokerDefault,
        Resource::Group(group_id) => ConfigResource::Group(group_id.clone()),
        Resource::Subscription(name) => ConfigResource::Subscription(name.clone()),
        Resource::Team(name) => ConfigResource::Team(name.clone()),
    }))
}

const READ: &str = "read the history of configuration";

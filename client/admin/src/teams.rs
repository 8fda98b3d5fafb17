//! Teams: how they are read and stored, and the ACLs that they stand for.

use std::collections::BTreeMap;

use chronik_client::{Client, ClientError, ClientResult, OrRefused};
use chronik_client_core::calls::{self, ConfigResource};
use chronik_model::ErrorCode;
use chronik_model::config::{Team, Teams};
use chronik_protocol::messages::DescribeClusterRequest;
use chronik_status::{STATUS_TAG, TeamList};

use crate::acls::Acl;

/// All teams. Apache Kafka and earlier versions have none.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`] without DescribeConfigs on the cluster.
pub fn all(client: &mut Client) -> ClientResult<Teams> {
    let (what, mut teams) = ("read the teams", Teams::default());
    let names = match client.ask_any(&calls::list_config_resources(ConfigResource::Team)) {
        Err(ClientError::Unsupported { .. }) => Vec::new(),
        Ok(Err(error)) if error.is(ErrorCode::UnsupportedVersion) => Vec::new(),
        answer => answer?.or_refused(what)?,
    };
    let resources = Vec::from_iter(names.into_iter().map(ConfigResource::Team));
    let answers = match resources.is_empty() {
        true => BTreeMap::new(),
        false => client.ask_any(&calls::describe_configs(&resources, &[]))?,
    };
    for (name, answer) in answers {
        for (key, value) in answer.or_refused(what)?.own {
            teams.set(&name, &key, Some(&value));
        }
    }
    Ok(teams)
}

/// What the teams use: all of them, or without Describe on the cluster those of the caller.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`] for a caller who has neither that permission nor a team.
pub fn list(client: &mut Client) -> ClientResult<TeamList> {
    let request = DescribeClusterRequest::default()
        .with_unknown_tagged_field(STATUS_TAG, TeamList::QUESTION.into());
    let answer = client.ask_any(&request)?;
    if answer.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        let what = "list the teams, which needs Describe on the cluster, or a team of your own";
        return Err(ClientError::refused(what, answer.error_code, None));
    }
    let json = answer.unknown_tagged_fields.get(&STATUS_TAG);
    let list = json.and_then(|it| serde_json::from_slice(it).ok());
    list.ok_or_else(|| ClientError::cannot("list the teams", "only Chronik has them"))
}

/// What allows a team's users everything on the topics, groups and transactional ids with its prefix.
pub fn acls(team: &Team) -> impl Iterator<Item = Acl> {
    team.users().flat_map(|principal| {
        let topics = team.topic_prefixes().map(|it| ("topic", it));
        let ids = ["group", "transactional-id"].map(|it| (it, team.prefix().to_owned()));
        topics
            .into_iter()
            .chain(ids)
            .map(move |(resource_type, name)| Acl {
                principal: principal.to_owned(),
                resource_type,
                name,
                pattern: "prefixed",
                permission: "allow",
                operation: "all",
                host: "*".to_owned(),
            })
    })
}

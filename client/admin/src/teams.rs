//! Teams: how they are read and stored, and the ACLs that they stand for.

use std::collections::BTreeMap;

use chronik_client::{Client, ClientError, ClientResult, OrRefused};
use chronik_client_core::calls::{self, ConfigResource};
use chronik_model::ErrorCode;
use chronik_model::config::{Team, Teams};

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

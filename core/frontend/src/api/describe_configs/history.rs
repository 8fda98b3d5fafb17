//! The history of configuration as `config history` gets it.

use chronik_controller::{ChangedKey, ConfigResource};
use chronik_model::rights::Operation::DescribeConfigs;
use chronik_security::authorizer;
use chronik_status::config::{Answer, Change, Resource};

use crate::api::Context;

/// The changes of all resources whose configs the client may describe, of deleted topics too. Those of teams and quotas are
/// only in the whole history.
pub(super) fn of(context: &Context<'_>, is_whole: bool) -> Answer {
    let is_visible = |changed: &&ChangedKey| {
        let resource = match &changed.resource {
            ConfigResource::Topic(name) => authorizer::Resource::topic(name),
            ConfigResource::Group(group_id) => authorizer::Resource::group(group_id),
            ConfigResource::Team(_) | ConfigResource::Quota(_) if !is_whole => return false,
            ConfigResource::Broker(_)
            | ConfigResource::Quota(_)
            | ConfigResource::Subscription(_)
            | ConfigResource::Team(_) => authorizer::Resource::CLUSTER,
        };
        context.has(DescribeConfigs, resource)
    };
    let all = context.view.image.config_history().keys();
    Answer::History(all.filter(is_visible).cloned().map(change).collect())
}

fn change(changed: ChangedKey) -> Change {
    Change {
        change: changed.change,
        at_ms: changed.at_ms,
        user: changed.user,
        resource: match changed.resource {
            ConfigResource::Topic(name) => Resource::Topic(name),
            ConfigResource::Broker(node) => Resource::Broker(node.map(|node| node.0)),
            ConfigResource::Group(group_id) => Resource::Group(group_id),
            ConfigResource::Subscription(name) => Resource::Subscription(name),
            ConfigResource::Team(name) => Resource::Team(name),
            ConfigResource::Quota(entity) => Resource::Quota(entity),
        },
        key: changed.key,
        values: changed.values,
    }
}

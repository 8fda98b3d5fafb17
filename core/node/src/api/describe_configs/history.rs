//! The history of configuration as `config history` gets it.

use chronik_controller::{ChangedKey, ConfigResource};
use chronik_status::config::{Answer, Change, Resource};

use crate::view::ClusterView;

/// The changes of all resources, of deleted topics too.
pub(super) fn of(view: &ClusterView) -> Answer {
    let all = view.image.config_history().keys();
    Answer::History(all.cloned().map(change).collect())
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
        },
        key: changed.key,
        values: changed.values,
    }
}

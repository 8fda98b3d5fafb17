//! Keys that keep the ids of the schema registry from getting another meaning.

use crate::config::key::{ANY, at_least, config_keys};

config_keys! { REGISTRY:
    "chronik.registry.id.floor" Int ["0"] at_least(0), ClusterWide Honoured
        "New schemas get ids above this one. A recovery, a failover, a restore and the deletion of the registry's topic raise it, so that the id of a lost schema names no other.";
    "chronik.registry.topic.delete.enable" Boolean ["false"] ANY, ClusterWide Honoured
        "Allows the deletion of the schema registry's topic. Records that name its schemas can not be decoded afterwards.";
}

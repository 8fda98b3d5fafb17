//! Settings that were written for ZooKeeper. They name no other broker, so each server that gets them runs alone.

use std::collections::BTreeMap;

/// The key by which Kafka's brokers found each other.
pub const ZOOKEEPER_CONNECT: &str = "zookeeper.connect";
/// The key that says that one server is meant.
pub const STANDALONE_KEY: &str = "chronik.standalone.enable";
/// What is wrong with a server that has [`ZOOKEEPER_CONNECT`] and no list of nodes.
pub const ZOOKEEPER_IS_IGNORED: &str = "zookeeper.connect has no effect, so this server is a cluster of its own, and shares no record with other brokers";
/// What to change then.
pub const ZOOKEEPER_ADVICE: &str = "For one cluster, give each broker controller.quorum.voters=1@HOST1:9093,2@HOST2:9093,3@HOST3:9093 with their ids and hosts, and add CONTROLLER://:9093 to its listeners. For a single server, remove zookeeper.connect, or set chronik.standalone.enable=true.";

/// Whether the settings of the start count on ZooKeeper, and nobody has said that one server is meant.
#[must_use]
pub fn misses_zookeeper(values: &BTreeMap<String, String>) -> bool {
    let is_meant = |it: &String| it.eq_ignore_ascii_case("true");
    let connect = values.get(ZOOKEEPER_CONNECT);
    connect.is_some_and(|it| !it.is_empty()) && !values.get(STANDALONE_KEY).is_some_and(is_meant)
}

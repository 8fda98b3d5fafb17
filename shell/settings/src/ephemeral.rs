//! What `--ephemeral` changes: defaults that suit tests, and that every other source overrules.

use crate::settings::{Origin, Setting, Settings};
use crate::{ConfigFailure, ServerConfig, ServerFlags};

/// Where an ephemeral server listens. Unlike `localhost` it is one address, for which no client asks a resolver.
pub const EPHEMERAL_HOST: &str = "127.0.0.1";

/// Groups form and change without waiting, and many servers fit on one machine.
const DEFAULTS: [(&str, &str); 8] = [
    ("chronik.cores", "1"),
    ("chronik.journal.bytes", "33554432"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.consumer.heartbeat.interval.ms", "500"),
    ("group.consumer.min.heartbeat.interval.ms", "500"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.num.partitions", "3"),
];

/// Sets the keys that nobody has set.
pub(super) fn fill_in(settings: &mut Settings) {
    for (name, value) in DEFAULTS {
        if settings.get(name).is_none() {
            settings.set(Setting::new(name, value, Origin::Flag("--ephemeral")));
        }
    }
}

/// Port 0, unless the settings name the ports.
pub(super) fn kafka_port(settings: &Settings, flags: &ServerFlags) -> Option<u16> {
    let named = settings.text("listeners");
    let named = named.or_else(|| settings.text("advertised.listeners"));
    (flags.ephemeral && named.is_none()).then_some(0)
}

/// Keeps a node that syncs nothing out of clusters that rely on it. The only voter runs as a standalone server.
///
/// # Errors
/// The settings name other nodes.
pub(super) fn keep_alone(
    mut config: ServerConfig,
    flags: &ServerFlags,
) -> Result<ServerConfig, ConfigFailure> {
    if !flags.ephemeral || flags.is_of_dev || config.cluster.is_none() {
        return Ok(config);
    }
    config.alone.take().map(|it| *it).ok_or_else(|| {
        ConfigFailure::invalid(
            "--ephemeral: the settings name other nodes, and this server keeps no data for them: remove those settings, or run `dev --nodes 3 --ephemeral`",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::loaded;

    fn ephemeral(text: &str) -> Result<ServerConfig, ConfigFailure> {
        let flags = ServerFlags {
            ephemeral: true,
            ..ServerFlags::default()
        };
        let file = format!("# a test\n{text}");
        loaded(Some(("f", &file)), &[("container", "oci")], flags)
    }

    #[test]
    fn ports_are_free_ones_of_this_machine_also_in_a_container() {
        let config = ephemeral("").unwrap();
        assert_eq!(config.listeners[0].bind.to_string(), "127.0.0.1:0");
        assert_eq!(config.listeners[0].advertised.to_string(), "127.0.0.1:0");
        assert_eq!(config.metrics.address.to_string(), "127.0.0.1:0");
        assert_eq!(config.limits.journal_bytes, 32 << 20);
        assert!(config.notes.is_empty() && config.warnings.is_empty());
    }

    #[test]
    fn a_file_overrules_the_defaults() {
        let config = ephemeral("listeners=PLAINTEXT://a:7\nchronik.cores=5").unwrap();
        assert_eq!(config.listeners[0].bind.to_string(), "a:7");
        assert_eq!(config.limits.cores, 5);
    }

    #[test]
    fn it_joins_no_cluster() {
        let node =
            "node.id=1\nlisteners=PLAINTEXT://a:2,CONTROLLER://a:1\ncontroller.quorum.voters=1@a:1";
        assert!(ephemeral(node).unwrap().cluster.is_none());
        let refused = ephemeral(&format!("{node},2@b:1")).unwrap_err();
        assert!(refused.to_string().contains("dev --nodes 3"), "{refused}");
    }
}

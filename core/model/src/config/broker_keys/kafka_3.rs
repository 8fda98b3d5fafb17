//! Keys that brokers of Kafka 3 had, and those of Kafka 4 do not know.

/// Whether a file made for Kafka 3 can have this key, which means nothing any more. Those that tools still ask for are
/// among the keys of a broker.
#[must_use]
pub fn is_key_of_kafka_3(name: &str) -> bool {
    KAFKA_3.contains(&name)
}

const KAFKA_3: &[&str] = &[
    "delegation.token.master.key",
    "eligible.leader.replicas.enable",
    "group.share.enable",
    "group.share.max.groups",
    "log.message.downconversion.enable",
    "log.message.timestamp.difference.max.ms",
    "metadata.log.segment.min.bytes",
    "offsets.commit.required.acks",
    "password.encoder.cipher.algorithm",
    "password.encoder.iterations",
    "password.encoder.key.length",
    "password.encoder.keyfactory.algorithm",
    "password.encoder.old.secret",
    "password.encoder.secret",
    "unstable.metadata.versions.enable",
];

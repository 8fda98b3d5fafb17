//! The keys of a topic.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::IntoBTree;

use super::ConfigKey;
use super::key::{
    ANY, CLEANUP_POLICIES, COMPRESSION_TYPES, GZIP_LEVELS, LZ4_LEVELS, MIN_SEGMENT_BYTES,
    TIMESTAMP_TYPES, Validator, ZSTD_LEVELS, at_least, between, config_keys,
};
use super::schemas::STRATEGIES;

/// The topic key with this name.
#[must_use]
pub fn topic_key(name: &str) -> Option<&'static ConfigKey> {
    BY_NAME.get(name).copied()
}

/// All topic keys in alphabetical order.
pub fn topic_keys() -> impl Iterator<Item = &'static ConfigKey> {
    BY_NAME.values().copied()
}

static BY_NAME: LazyLock<BTreeMap<&'static str, &'static ConfigKey>> =
    LazyLock::new(|| TOPIC.iter().map(|key| (key.name, key)).into_btree());

config_keys! { TOPIC:
    "chronik.retention.hold.bytes" Long ["1073741824"] at_least(0), PerTopic Honoured(NextCheck)
        "The most bytes that a partition keeps on a disk, beside one segment, because retention and compaction wait for a reader such as its table.";
    "chronik.retention.hold.ms" Long ["604800000"] at_least(0), PerTopic Honoured(NextCheck)
        "Milliseconds for which retention and compaction wait for a reader that makes no progress, such as a stopped or disabled table; with 0 they never wait.";
    "chronik.retention.hold.offsets" List [] ANY, PerTopic Honoured(NextCheck) Internal
        "For each partition in turn, the first offset that retention and compaction leave alone. The writer of a table sets it.";
    "chronik.retention.hold.timestamp" Long [] at_least(0), PerTopic Honoured(NextCheck) Internal
        "When chronik.retention.hold.offsets was set, in milliseconds since 1970.";
    "chronik.schema.decode" String ["auto"] Validator::OneOfIgnoreCase(&["auto", "true", "false"]), PerTopic Honoured
        "Whether consume, search and the console decode records with their schemas; auto decodes values if the subject TOPIC-value exists, and keys if TOPIC-key does.";
    "chronik.schema.validation" String ["id"] Validator::OneOf(&["id", "payload", "audit"]), PerTopic Honoured(NewRecords)
        "How deep schema validation goes: id checks the schema id, payload also decodes the record, and audit checks as payload does but only counts and logs.";
    "chronik.search.enable" Boolean ["false"] ANY, PerTopic Honoured
        "Keeps an index of the topic's words, keys and headers, so that a search reads little; without it a search scans."
        <- "chronik.search.enable" Same;
    "chronik.staging.enable" Boolean ["false"] ANY, PerTopic Honoured
        "Replicates the topic through the bucket of chronik.staging.url, and keeps its clients in their racks. An acknowledgement then takes about 300 ms.";
    "chronik.table.enable" Boolean ["false"] ANY, PerTopic Honoured
        "Writes the topic to an Apache Iceberg table below chronik.table.url.";
    "chronik.table.flush.timestamp" Long [] at_least(0), PerTopic Honoured Internal
        "The number of the last flush of the table. A higher one asks for a flush.";
    "chronik.table.format" String ["binary"] Validator::OneOf(&["binary", "text", "json"]), PerTopic Honoured
        "How the table reads values that name no schema: as one column of binary or of text, or as json by the latest JSON Schema of the subject TOPIC-value.";
    "chronik.table.id" String [] ANY, PerTopic Honoured Internal
        "The UUID and the location of the table that the cluster writes. Its writer sets it, and stops at any other table.";
    "chronik.table.lag.ms" Long ["60000"] between(0, 3_600_000), PerTopic Honoured
        "Milliseconds between two commits to the table, and so the time that a record may wait for its row.";
    "chronik.table.mode" String ["append"] Validator::OneOf(&["append", "upsert"]), PerTopic Honoured
        "With append the table has a row for each record, and with upsert one for each key. A table keeps the mode that it was created with.";
    "chronik.table.partition.spec" String [""] Validator::PartitionSpec, PerTopic Honoured
        "How the new files of an append table are partitioned, such as day(created), bucket(16, id), or () for not at all. If it is empty, the table keeps its spec, and a new one gets day(_kafka.timestamp).";
    "cleanup.policy" List ["delete"] Validator::ListOf(CLEANUP_POLICIES), PerTopic Honoured(NextCheck)
        "How old records are removed: delete drops whole segments, compact keeps the newest record of each key, and an empty list keeps everything."
        <- "log.cleanup.policy" Same;
    "compression.gzip.level" Int ["-1"] GZIP_LEVELS, PerTopic Honoured(NewRecords)
        "Compression level where compression.type is gzip; -1 is the library's default."
        <- "compression.gzip.level" Same;
    "compression.lz4.level" Int ["9"] LZ4_LEVELS, PerTopic AcceptedNoEffect
        "Effort of lz4 where compression.type is lz4."
        <- "compression.lz4.level" Same;
    "compression.type" String ["producer"] Validator::OneOf(COMPRESSION_TYPES), PerTopic Honoured(NewRecords)
        "Compression of stored batches; producer keeps them as the producer sent them."
        <- "compression.type" Same;
    "compression.zstd.level" Int ["3"] ZSTD_LEVELS, PerTopic Honoured(NewRecords)
        "Compression level where compression.type is zstd."
        <- "compression.zstd.level" Same;
    "confluent.key.schema.validation" Boolean ["false"] ANY, PerTopic Honoured(NewRecords)
        "Refuses records whose key has no registered schema of the right subject.";
    "confluent.key.subject.name.strategy" String ["io.confluent.kafka.serializers.subject.TopicNameStrategy"] Validator::OneOf(STRATEGIES), PerTopic Honoured(NewRecords)
        "How schema validation finds the subject of a key.";
    "confluent.value.schema.validation" Boolean ["false"] ANY, PerTopic Honoured(NewRecords)
        "Refuses records whose value has no registered schema of the right subject.";
    "confluent.value.subject.name.strategy" String ["io.confluent.kafka.serializers.subject.TopicNameStrategy"] Validator::OneOf(STRATEGIES), PerTopic Honoured(NewRecords)
        "How schema validation finds the subject of a value.";
    "delete.retention.ms" Long ["86400000"] at_least(0), PerTopic Honoured(NextCompaction)
        "Milliseconds that a compacted topic keeps tombstones, so that slow readers still see them."
        <- "log.cleaner.delete.retention.ms" Same;
    "errors.deadletterqueue.group.enable" Boolean ["false"] ANY, PerTopic Honoured
        "Lets share groups write their dead letters to this topic.";
    "file.delete.delay.ms" Long ["60000"] at_least(0), PerTopic Honoured
        "Milliseconds that an object stays in the bucket after a tiered topic has dropped it."
        <- "log.segment.delete.delay.ms" Same;
    "flush.messages" Long ["1"] at_least(1), PerTopic Honoured(NewRecords)
        "Records between two syncs to disk. With 1, a batch is synced before it is acknowledged. With more, a power cut can lose acknowledged records."
        <- "log.flush.interval.messages" Same;
    "flush.ms" Long ["9223372036854775807"] at_least(0), PerTopic Honoured
        "Longest time in milliseconds that an accepted batch waits for its sync to disk."
        <- "log.flush.interval.ms" Same, "log.flush.scheduler.interval.ms" Same;
    "follower.replication.throttled.replicas" List [""] Validator::ThrottledReplicas, PerTopic Honoured
        "Replicas that are throttled as followers, as partition:broker pairs or * for all.";
    "index.interval.bytes" Int ["4096"] at_least(0), PerTopic Honoured(NewRecords)
        "Bytes of records between two entries of the offset index, of which a segment has 16,384 at most."
        <- "log.index.interval.bytes" Same;
    "internal.segment.bytes" Int [] ANY, PerTopic AcceptedNoEffect Internal
        "Size of segments in tests of Kafka.";
    "leader.replication.throttled.replicas" List [""] Validator::ThrottledReplicas, PerTopic Honoured
        "Replicas that are throttled as leaders, as partition:broker pairs or * for all.";
    "local.retention.bytes" Long ["-2"] at_least(-2), PerTopic Honoured(NextCheck)
        "Bytes that each replica of a tiered partition keeps on its disk; -2 for as many as retention.bytes."
        <- "log.local.retention.bytes" Same;
    "local.retention.ms" Long ["-2"] at_least(-2), PerTopic Honoured(NextCheck)
        "Milliseconds that records of a tiered topic stay on the disks; -2 for as long as retention.ms."
        <- "log.local.retention.ms" Same;
    "max.compaction.lag.ms" Long ["9223372036854775807"] at_least(1), PerTopic Honoured(NextCompaction)
        "Longest time in milliseconds until a record is eligible for compaction."
        <- "log.cleaner.max.compaction.lag.ms" Same;
    "max.decompressed.message.bytes" Int ["2147483639"] between(1, 2_147_483_639), PerTopic AcceptedNoEffect
        "Largest record of a compressed batch, in bytes after decompression."
        <- "max.decompressed.message.bytes" Same;
    "max.message.bytes" Int ["1048588"] at_least(0), PerTopic Honoured(NewRecords)
        "Largest record batch that is accepted, in bytes as sent."
        <- "message.max.bytes" Same;
    "message.timestamp.after.max.ms" Long ["3600000"] at_least(0), PerTopic Honoured(NewRecords)
        "Milliseconds that a record's timestamp may be later than the broker's clock."
        <- "log.message.timestamp.after.max.ms" Same;
    "message.timestamp.before.max.ms" Long ["9223372036854775807"] at_least(0), PerTopic Honoured(NewRecords)
        "Milliseconds that a record's timestamp may be earlier than the broker's clock."
        <- "log.message.timestamp.before.max.ms" Same;
    "message.timestamp.type" String ["CreateTime"] Validator::OneOf(TIMESTAMP_TYPES), PerTopic Honoured(NewRecords)
        "Whether a record's timestamp is the producer's, or the time at which the broker appends it."
        <- "log.message.timestamp.type" Same;
    "min.cleanable.dirty.ratio" Double ["0.5"] Validator::Fraction { min: 0.0, max: 1.0 }, PerTopic Honoured(NextCompaction)
        "Share of a log that must be uncompacted before it is compacted."
        <- "log.cleaner.min.cleanable.ratio" Same;
    "min.compaction.lag.ms" Long ["0"] at_least(0), PerTopic Honoured(NextCompaction)
        "Shortest time in milliseconds that a record stays uncompacted."
        <- "log.cleaner.min.compaction.lag.ms" Same;
    "min.insync.replicas" Int ["1"] at_least(1), PerTopic Honoured
        "In-sync replicas that a partition needs to accept a write with acks=all."
        <- "min.insync.replicas" Same;
    "preallocate" Boolean ["false"] ANY, PerTopic AcceptedNoEffect
        "Reserves the disk space of a segment when it is created."
        <- "log.preallocate" Same;
    "redpanda.key.schema.id.validation" Boolean ["false"] ANY, PerTopic Honoured(NewRecords) Internal
        "Another name of confluent.key.schema.validation; either one switches the check on.";
    "redpanda.key.subject.name.strategy" String ["TopicNameStrategy"] Validator::OneOf(STRATEGIES), PerTopic Honoured(NewRecords) Internal
        "Another name of confluent.key.subject.name.strategy, which wins if both are set.";
    "redpanda.value.schema.id.validation" Boolean ["false"] ANY, PerTopic Honoured(NewRecords) Internal
        "Another name of confluent.value.schema.validation; either one switches the check on.";
    "redpanda.value.subject.name.strategy" String ["TopicNameStrategy"] Validator::OneOf(STRATEGIES), PerTopic Honoured(NewRecords) Internal
        "Another name of confluent.value.subject.name.strategy, which wins if both are set.";
    "remote.copy.lag.bytes" Long ["-1"] at_least(-1), PerTopic AcceptedNoEffect
        "Bytes that must follow a segment before its upload."
        <- "log.remote.copy.lag.bytes" Same;
    "remote.copy.lag.ms" Long ["0"] at_least(-1), PerTopic AcceptedNoEffect
        "Milliseconds that a closed segment waits for its upload."
        <- "log.remote.copy.lag.ms" Same;
    "remote.log.copy.disable" Boolean ["false"] ANY, PerTopic Honoured
        "Pauses the uploads of a tiered topic. Object storage is still read.";
    "remote.log.delete.on.disable" Boolean ["false"] ANY, PerTopic Honoured
        "Allows remote.storage.enable=false, which gives up records that only object storage has.";
    "remote.storage.enable" Boolean ["false"] ANY, PerTopic Honoured
        "Copies records to object storage, so that the disks need to keep only the newest ones.";
    "retention.bytes" Long ["-1"] ANY, PerTopic Honoured(NextCheck)
        "Bytes that each partition keeps before old segments are deleted; negative for no limit."
        <- "log.retention.bytes" Same;
    "retention.ms" Long ["604800000"] at_least(-1), PerTopic Honoured(NextCheck)
        "Milliseconds that records are kept before their segment is deleted; -1 for no limit."
        <- "log.retention.ms" Milliseconds, "log.retention.minutes" Minutes, "log.retention.hours" Hours;
    "segment.bytes" Int ["1073741824"] at_least(MIN_SEGMENT_BYTES), PerTopic Honoured(NewRecords)
        "Size in bytes at which a segment is closed and the next one opened."
        <- "log.segment.bytes" Same;
    "segment.index.bytes" Int ["10485760"] at_least(4), PerTopic AcceptedNoEffect
        "Largest offset index of a segment; indexes grow as needed here."
        <- "log.index.size.max.bytes" Same;
    "segment.jitter.ms" Long ["0"] at_least(0), PerTopic AcceptedNoEffect
        "Random milliseconds taken off segment.ms, so that segments do not all close at once."
        <- "log.roll.jitter.ms" Same, "log.roll.jitter.hours" Hours;
    "segment.ms" Long ["604800000"] at_least(1), PerTopic Honoured(NewRecords)
        "Milliseconds after which a segment is closed even if it is not full."
        <- "log.roll.ms" Same, "log.roll.hours" Hours;
    "unclean.leader.election.enable" Boolean ["false"] ANY, PerTopic Honoured
        "Lets a replica that is not in sync become the leader when no other is left. This can lose acknowledged records."
        <- "unclean.leader.election.enable" Same;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::UpdateMode;

    #[test]
    fn the_table_is_sorted_without_duplicates() {
        assert!(TOPIC.is_sorted_by(|left, right| left.name < right.name));
        assert!(topic_keys().eq(TOPIC));
    }

    #[test]
    fn every_key_has_a_default_and_a_sentence() {
        for key in topic_keys() {
            assert!(key.default.is_some() || key.internal, "{}", key.name);
            assert!(key.doc.ends_with('.'), "{}", key.name);
            assert_eq!(key.update, UpdateMode::PerTopic, "{}", key.name);
            assert!(!key.read_only() && !key.sensitive(), "{}", key.name);
        }
    }

    #[test]
    fn names_are_found_exactly() {
        let check = |name: &str, expected: Option<&str>| {
            assert_eq!(
                topic_key(name).and_then(ConfigKey::synonym),
                expected,
                "{name}"
            );
        };
        check("retention.ms", Some("log.retention.ms"));
        check("max.message.bytes", Some("message.max.bytes"));
        check("remote.storage.enable", None);
        check("Retention.ms", None);
        check("", None);
    }
}

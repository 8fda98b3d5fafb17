//! The values of one broker as the node uses them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use super::group_keys::group_number;
use super::layers::lookup;
use super::share::ShareSettings;
use super::streams::StreamsSettings;
use super::topic_config::number;
use super::{
    Layers, RackNetwork, RegistrySettings, RemoteSettings, StagingSettings, broker_key, validate,
};

/// The effective values of one broker that are not defaults of topics. Times are in milliseconds
/// where the name does not say otherwise.
#[derive(Debug, Clone, PartialEq)]
pub struct BrokerConfig {
    /// Topics are created when a client asks for them.
    pub auto_create_topics_enable: bool,
    /// Replicas of a new topic.
    pub default_replication_factor: i16,
    /// Topics can be deleted.
    pub delete_topic_enable: bool,
    /// Names of the listeners that forward, in any case.
    pub forwarding_listeners: Vec<String>,
    /// Size of the journal ring in bytes; 0 chooses by the size of the disk.
    pub journal_bytes: u64,
    /// Bytes per second of compaction; `f64::MAX` for no limit.
    pub log_cleaner_io_max_bytes_per_second: f64,
    /// Time between two looks for segments to compact.
    pub log_cleaner_backoff_ms: i64,
    /// Bytes that the key tables of all compactions may take.
    pub log_cleaner_dedupe_buffer_bytes: u64,
    /// Compaction runs.
    pub log_cleaner_enable: bool,
    /// Threads that compact; 0 stops compaction, other numbers make no difference.
    pub log_cleaner_threads: usize,
    /// Time between two looks for segments to delete.
    pub log_retention_check_interval_ms: i64,
    /// A time that the operator says has come, in ms since 1970.
    pub clock_confirmed_ms: i64,
    /// Coordinators go on without the unreadable records up to this time, in ms since 1970.
    pub skip_unreadable_ms: i64,
    /// Memory budget of the process in bytes.
    pub memory_bytes: u64,
    /// Bytes of metadata records behind which the metadata is written down as a whole.
    pub metadata_snapshot_bytes: u64,
    /// Longest time that a metadata record waits for that; `None` for no limit.
    pub metadata_snapshot_interval_ms: Option<i64>,
    /// Partitions of a new topic.
    pub num_partitions: i32,
    /// Time after which an idle producer is forgotten.
    pub producer_id_expiration_ms: i64,
    /// Rack of this broker.
    pub rack: Option<String>,
    /// Leaders send consumers to a replica in their rack (KIP-392).
    pub selects_replica_by_rack: bool,
    /// Under protocol 1 a partition asks the coordinator before the first write of a transaction (KIP-890).
    pub verifies_transactions: bool,
    /// Groups and their offsets.
    pub groups: GroupSettings,
    /// Share groups and the topic of their state.
    pub shares: ShareSettings,
    /// Transactional ids and their topic.
    pub transactions: TransactionSettings,
    /// Sockets and requests.
    pub network: NetworkSettings,
    /// Sessions, ISRs and elections.
    pub cluster: ClusterSettings,
    /// Tiered storage.
    pub remote: RemoteSettings,
    /// Replication through a bucket.
    pub staging: StagingSettings,
    /// The racks of clients by their addresses.
    pub rack_networks: Vec<RackNetwork>,
    /// The schema registry.
    pub registry: RegistrySettings,
}

/// Sessions, ISRs and elections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterSettings {
    /// Time between two heartbeats of a broker.
    pub heartbeat_interval: Duration,
    /// Time without a heartbeat after which a broker is fenced.
    pub session_timeout: Duration,
    /// Time that a follower may lag before it leaves the ISR.
    pub replica_lag_time_max: Duration,
    /// Time that an election waits for a second log to compare.
    pub recovery_timeout: Duration,
    /// Time between two returns of preferred leaders; `None` for never.
    pub rebalance_interval: Option<Duration>,
    /// Slow and full nodes are demoted.
    pub demotes_nodes: bool,
    /// What the controller moves by itself.
    pub balance_mode: BalanceMode,
}

impl ClusterSettings {
    /// How long a lease lasts: a tenth less than a session, for clocks that drift and replies on their way out.
    #[must_use]
    pub fn lease(&self) -> Duration {
        self.session_timeout
            .saturating_sub(self.session_timeout / 10)
    }
}

/// `chronik.balance.mode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BalanceMode {
    /// Nothing moves.
    Off,
    /// Replicas leave a node that fills.
    Relieve,
    /// That too, and bytes and traffic are evened out at this interval.
    Even(Duration),
}

/// Sockets and requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NetworkSettings {
    /// Time after which an idle connection is closed; `None` for never.
    pub connections_max_idle_ms: Option<i64>,
    /// Largest answer to a fetch in bytes.
    pub fetch_max_bytes: usize,
    /// Connections held open.
    pub max_connections: usize,
    /// Connections held open by one address.
    pub max_connections_per_ip: usize,
    /// Connections held open by one user.
    pub max_connections_per_user: usize,
    /// Number of the windows over which quotas are measured, and the seconds of each.
    pub quota_windows: (u32, u32),
    /// The same for `controller_mutation_rate`.
    pub controller_quota_windows: (u32, u32),
    /// Fetch sessions remembered.
    pub max_incremental_fetch_session_cache_slots: usize,
    /// Partitions in one answer to DescribeTopicPartitions.
    pub max_request_partition_size_limit: usize,
    /// Largest request in bytes.
    pub socket_request_max_bytes: usize,
    /// Largest push of client metrics in bytes.
    pub telemetry_max_bytes: usize,
}

/// Which protocols a group with members may change between (`group.consumer.migration.policy`,
/// KIP-848).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// Neither way.
    Disabled,
    /// From the classic to the consumer protocol.
    Upgrade,
    /// From the consumer to the classic protocol.
    Downgrade,
    /// Both ways.
    Bidirectional,
}

impl MigrationPolicy {
    fn parse(text: &str) -> Self {
        match text.to_ascii_lowercase().as_str() {
            "disabled" => Self::Disabled,
            "upgrade" => Self::Upgrade,
            "downgrade" => Self::Downgrade,
            _ => Self::Bidirectional,
        }
    }

    /// Whether a classic group may become a consumer group.
    #[must_use]
    pub const fn allows_upgrade(self) -> bool {
        matches!(self, Self::Upgrade | Self::Bidirectional)
    }

    /// Whether a consumer group may become a classic group.
    #[must_use]
    pub const fn allows_downgrade(self) -> bool {
        matches!(self, Self::Downgrade | Self::Bidirectional)
    }
}

/// Times of a group of the new protocol, in ms. A group can have its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConsumerTimes {
    /// Time between two assignments.
    pub assignment_interval_ms: i32,
    /// Time between two heartbeats of a member.
    pub heartbeat_interval_ms: i32,
    /// Time without heartbeats after which a member is dropped.
    pub session_timeout_ms: i32,
}

impl ConsumerTimes {
    /// Those of a group with these overrides.
    #[must_use]
    pub fn resolve(overrides: &BTreeMap<String, String>, layers: &Layers<'_>) -> Self {
        let number = |name| {
            let value = group_number(name, overrides, layers);
            i32::try_from(value).unwrap_or(i32::MAX)
        };
        Self {
            assignment_interval_ms: number("consumer.assignment.interval.ms"),
            heartbeat_interval_ms: number("consumer.heartbeat.interval.ms"),
            session_timeout_ms: number("consumer.session.timeout.ms"),
        }
    }
}

/// Groups and their offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSettings {
    /// Assignors of the new protocol, the default first.
    pub consumer_assignors: Vec<String>,
    /// Times of groups of the new protocol that have none of their own.
    pub consumer_times: ConsumerTimes,
    /// Which protocols a group may change between while it has members.
    pub consumer_migration: MigrationPolicy,
    /// Time after which a regular expression is matched again.
    pub consumer_regex_refresh_interval_ms: i32,
    /// Members of a group of the new protocol.
    pub consumer_max_size: usize,
    /// Wait of a new classic group for more members.
    pub initial_rebalance_delay_ms: i32,
    /// Largest session timeout of a classic member.
    pub max_session_timeout_ms: i32,
    /// Members of a classic group.
    pub max_size: usize,
    /// Smallest session timeout of a classic member.
    pub min_session_timeout_ms: i32,
    /// Characters of metadata of a committed offset.
    pub offset_metadata_max_length: usize,
    /// Committed offsets are stored with the ids of their topics.
    pub offsets_have_topic_ids: bool,
    /// Time between two looks for expired offsets.
    pub offsets_retention_check_interval_ms: i64,
    /// Time that a reply of a coordinator may wait for followers.
    pub offsets_commit_timeout_ms: i64,
    /// Time that offsets outlive their group.
    pub offsets_retention_ms: i64,
    /// Partitions of the offsets topic.
    pub offsets_topic_num_partitions: i32,
    /// Replicas of the offsets topic.
    pub offsets_topic_replication_factor: i16,
    /// Segment size of the offsets topic.
    pub offsets_topic_segment_bytes: u64,
    /// Settings of streams groups that have none of their own.
    pub streams: StreamsSettings,
    /// Members of a streams group.
    pub streams_max_size: usize,
}

/// Transactional ids and their topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionSettings {
    /// Time after which an id without an open transaction is forgotten.
    pub id_expiration_ms: i64,
    /// Largest timeout that a producer may ask for.
    pub max_timeout_ms: i64,
    /// Time that a request waits at the coordinator for the end of the last transaction.
    pub question_wait_ms: i64,
    /// `min.insync.replicas` of the transaction topic.
    pub topic_min_isr: i32,
    /// Partitions of the transaction topic.
    pub topic_num_partitions: i32,
    /// Replicas of the transaction topic.
    pub topic_replication_factor: i16,
    /// Segment size of the transaction topic.
    pub topic_segment_bytes: u64,
    /// Producers may leave the end of their transactions to another system (KIP-939).
    pub two_phase_commit: bool,
}

impl BrokerConfig {
    /// The effective values. Values that do not validate are passed over.
    #[must_use]
    pub fn resolve(layers: &Layers<'_>) -> Self {
        let broker = Broker { layers };
        Self {
            auto_create_topics_enable: broker.flag("auto.create.topics.enable"),
            default_replication_factor: broker.number("default.replication.factor"),
            delete_topic_enable: broker.flag("delete.topic.enable"),
            forwarding_listeners: broker.list("chronik.forwarding.listeners"),
            journal_bytes: broker.number("chronik.journal.bytes"),
            log_cleaner_io_max_bytes_per_second: broker
                .text("log.cleaner.io.max.bytes.per.second")
                .parse()
                .unwrap_or(f64::MAX),
            log_cleaner_backoff_ms: broker.number("log.cleaner.backoff.ms"),
            log_cleaner_dedupe_buffer_bytes: broker.number("log.cleaner.dedupe.buffer.size"),
            log_cleaner_enable: broker.flag("log.cleaner.enable"),
            log_cleaner_threads: broker.number("log.cleaner.threads"),
            log_retention_check_interval_ms: broker.number("log.retention.check.interval.ms"),
            clock_confirmed_ms: broker.number("chronik.clock.confirmed.ms"),
            skip_unreadable_ms: broker.number("chronik.coordinator.skip.until.ms"),
            memory_bytes: broker.number("chronik.memory.bytes"),
            metadata_snapshot_bytes: broker
                .number("metadata.log.max.record.bytes.between.snapshots"),
            metadata_snapshot_interval_ms: broker
                .limit("metadata.log.max.snapshot.interval.ms")
                .filter(|interval| *interval > 0),
            num_partitions: broker.number("num.partitions"),
            producer_id_expiration_ms: broker.number("producer.id.expiration.ms"),
            rack: Some(broker.text("broker.rack").into_owned()).filter(|rack| !rack.is_empty()),
            selects_replica_by_rack: broker.text("replica.selector.class").rsplit('.').next()
                == Some("RackAwareReplicaSelector"),
            verifies_transactions: broker.flag("transaction.partition.verification.enable"),
            groups: groups(&broker),
            shares: shares(&broker),
            transactions: transactions(&broker),
            network: network(&broker),
            cluster: cluster(&broker),
            remote: remote(&broker),
            staging: staging(&broker),
            rack_networks: RackNetwork::parse_all(&broker.text("chronik.rack.networks"))
                .unwrap_or_default(),
            registry: RegistrySettings {
                id_floor: broker.number(crate::schema_ids::FLOOR_KEY),
                is_topic_deletable: broker.flag("chronik.registry.topic.delete.enable"),
            },
        }
    }
}

fn cluster(broker: &Broker<'_>) -> ClusterSettings {
    let millis = |name| Duration::from_millis(broker.number(name));
    let rebalance = Duration::from_secs(broker.number("leader.imbalance.check.interval.seconds"));
    ClusterSettings {
        heartbeat_interval: millis("broker.heartbeat.interval.ms"),
        session_timeout: millis("broker.session.timeout.ms"),
        replica_lag_time_max: millis("replica.lag.time.max.ms"),
        recovery_timeout: millis("unclean.recovery.timeout.ms"),
        rebalance_interval: broker
            .flag("auto.leader.rebalance.enable")
            .then_some(rebalance),
        demotes_nodes: broker.flag("chronik.slow.node.detection.enable"),
        balance_mode: match &*broker.text("chronik.balance.mode").to_ascii_lowercase() {
            "off" => BalanceMode::Off,
            "even" => BalanceMode::Even(rebalance),
            _ => BalanceMode::Relieve,
        },
    }
}

fn remote(broker: &Broker<'_>) -> RemoteSettings {
    let millis = |name| Duration::from_millis(broker.number(name));
    let rate = |name| Some(broker.number::<u64>(name)).filter(|it| *it != i64::MAX.unsigned_abs());
    RemoteSettings {
        has_bucket: broker.flag("remote.log.storage.system.enable"),
        task_interval: millis("remote.log.manager.task.interval.ms"),
        upload_ms: broker.number("chronik.remote.upload.ms"),
        copy_bytes_per_second: rate("remote.log.manager.copy.max.bytes.per.second"),
        fetch_bytes_per_second: rate("remote.log.manager.fetch.max.bytes.per.second"),
        fetch_max_wait: millis("remote.fetch.max.wait.ms"),
        list_offsets_timeout: millis("remote.list.offsets.request.timeout.ms"),
        followers_skip_tiered: broker.flag("follower.fetch.last.tiered.offset.enable"),
    }
}

fn staging(broker: &Broker<'_>) -> StagingSettings {
    let millis = |name| Duration::from_millis(broker.number(name));
    let timeout = millis("chronik.staging.timeout.ms");
    StagingSettings {
        has_bucket: !broker.text(StagingSettings::URL_KEY).is_empty(),
        linger: millis("chronik.staging.linger.ms").min(timeout / 2),
        timeout,
    }
}

fn network(broker: &Broker<'_>) -> NetworkSettings {
    NetworkSettings {
        connections_max_idle_ms: broker.limit("connections.max.idle.ms"),
        fetch_max_bytes: broker.number("fetch.max.bytes"),
        quota_windows: (
            broker.number("quota.window.num"),
            broker.number("quota.window.size.seconds"),
        ),
        controller_quota_windows: (
            broker.number("controller.quota.window.num"),
            broker.number("controller.quota.window.size.seconds"),
        ),
        max_connections: broker.number("max.connections"),
        max_connections_per_ip: broker.number("max.connections.per.ip"),
        max_connections_per_user: broker.number("chronik.max.connections.per.user"),
        max_incremental_fetch_session_cache_slots: broker
            .number("max.incremental.fetch.session.cache.slots"),
        max_request_partition_size_limit: broker.number("max.request.partition.size.limit"),
        socket_request_max_bytes: broker.number("socket.request.max.bytes"),
        telemetry_max_bytes: broker.number("telemetry.max.bytes"),
    }
}

fn transactions(broker: &Broker<'_>) -> TransactionSettings {
    TransactionSettings {
        id_expiration_ms: broker.number("transactional.id.expiration.ms"),
        max_timeout_ms: broker.number("transaction.max.timeout.ms"),
        question_wait_ms: broker.number("add.partitions.to.txn.retry.backoff.max.ms"),
        topic_min_isr: broker.number("transaction.state.log.min.isr"),
        topic_num_partitions: broker.number("transaction.state.log.num.partitions"),
        topic_replication_factor: broker.number("transaction.state.log.replication.factor"),
        topic_segment_bytes: (broker.number::<u64>("transaction.state.log.segment.bytes"))
            .max(super::key::MIN_SEGMENT_BYTES.unsigned_abs()),
        two_phase_commit: broker.flag("transaction.two.phase.commit.enable"),
    }
}

fn shares(broker: &Broker<'_>) -> ShareSettings {
    let segment_bytes: u64 = broker.number("share.coordinator.state.topic.segment.bytes");
    ShareSettings {
        creates_dead_letter_topics: broker.flag("errors.deadletterqueue.auto.create.topics.enable"),
        dead_letter_prefix: broker
            .text("errors.deadletterqueue.topic.name.prefix")
            .into(),
        defaults: super::ShareConfig::resolve(&BTreeMap::new(), broker.layers),
        max_sessions: broker.number("group.share.max.share.sessions"),
        max_size: broker.number("group.share.max.size"),
        topic_min_isr: broker.number("share.coordinator.state.topic.min.isr"),
        topic_num_partitions: broker.number("share.coordinator.state.topic.num.partitions"),
        topic_replication_factor: broker.number("share.coordinator.state.topic.replication.factor"),
        topic_segment_bytes: segment_bytes.max(super::key::MIN_SEGMENT_BYTES.unsigned_abs()),
        write_timeout_ms: broker.number("share.coordinator.write.timeout.ms"),
    }
}

fn groups(broker: &Broker<'_>) -> GroupSettings {
    const MILLIS_PER_MINUTE: i64 = 60_000;
    let retention_minutes: i64 = broker.number("offsets.retention.minutes");
    GroupSettings {
        consumer_assignors: broker
            .list("group.consumer.assignors")
            .iter()
            .map(|assignor| assignor_name(assignor).to_owned())
            .collect(),
        consumer_migration: MigrationPolicy::parse(&broker.text("group.consumer.migration.policy")),
        consumer_regex_refresh_interval_ms: broker
            .number("group.consumer.regex.refresh.interval.ms"),
        consumer_times: ConsumerTimes {
            assignment_interval_ms: broker.number("group.consumer.assignment.interval.ms"),
            heartbeat_interval_ms: broker.number("group.consumer.heartbeat.interval.ms"),
            session_timeout_ms: broker.number("group.consumer.session.timeout.ms"),
        },
        consumer_max_size: broker.number("group.consumer.max.size"),
        initial_rebalance_delay_ms: broker.number("group.initial.rebalance.delay.ms"),
        max_session_timeout_ms: broker.number("group.max.session.timeout.ms"),
        max_size: broker.number("group.max.size"),
        min_session_timeout_ms: broker.number("group.min.session.timeout.ms"),
        offset_metadata_max_length: broker.number("offset.metadata.max.bytes"),
        offsets_have_topic_ids: broker.number::<i16>("chronik.offsets.record.version") >= 4,
        offsets_retention_check_interval_ms: broker.number("offsets.retention.check.interval.ms"),
        offsets_commit_timeout_ms: broker.number("offsets.commit.timeout.ms"),
        offsets_retention_ms: retention_minutes.saturating_mul(MILLIS_PER_MINUTE),
        offsets_topic_num_partitions: broker.number("offsets.topic.num.partitions"),
        offsets_topic_replication_factor: broker.number("offsets.topic.replication.factor"),
        offsets_topic_segment_bytes: broker.number("offsets.topic.segment.bytes"),
        streams: StreamsSettings::resolve(&BTreeMap::new(), broker.layers),
        streams_max_size: broker.number("group.streams.max.size"),
    }
}

/// The name of an assignor that may be written as the class that it is in Kafka.
fn assignor_name(assignor: &str) -> &str {
    match assignor.rsplit('.').next() {
        Some("UniformAssignor") => "uniform",
        Some("RangeAssignor") => "range",
        _ => assignor,
    }
}

struct Broker<'a> {
    layers: &'a Layers<'a>,
}

impl<'a> Broker<'a> {
    /// The effective text; empty where the key is null.
    fn text(&self, name: &str) -> Cow<'a, str> {
        let Some(key) = broker_key(name) else {
            return Cow::Borrowed("");
        };
        let sources = self.layers.sources().into_iter();
        let mut set = sources.filter_map(|(map, _source)| lookup(map, name));
        let valid = set.find(|value| validate(key, value).is_ok());
        Cow::Borrowed(valid.or(key.default).unwrap_or_default().trim())
    }

    fn number<T: TryFrom<i64> + Default>(&self, name: &str) -> T {
        number(&self.text(name))
    }

    /// A bound whose negative values mean that there is none.
    fn limit<T: TryFrom<i64>>(&self, name: &str) -> Option<T> {
        let value: i64 = self.number(name);
        T::try_from(value).ok().filter(|_| value >= 0)
    }

    fn list(&self, name: &str) -> Vec<String> {
        let text = self.text(name);
        let items = text.split(',').map(str::trim);
        items
            .filter(|item| !item.is_empty())
            .map(str::to_owned)
            .collect()
    }

    fn flag(&self, name: &str) -> bool {
        self.text(name).eq_ignore_ascii_case("true")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(pairs: &[(&str, &str)]) -> BrokerConfig {
        let file = pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        BrokerConfig::resolve(&Layers::of_static(&file))
    }

    #[test]
    fn defaults_are_those_of_kafka() {
        let config = resolve(&[]);
        assert!(config.auto_create_topics_enable && config.delete_topic_enable);
        assert!(config.log_cleaner_enable);
        assert_eq!(config.rack, None);
        assert_eq!(config.log_cleaner_io_max_bytes_per_second, f64::MAX);
        let numbers = (config.num_partitions, config.default_replication_factor);
        assert_eq!(numbers, (1, 1));
        let bytes = (config.memory_bytes, config.journal_bytes);
        assert_eq!(bytes, (96 << 20, 1 << 30));
        let times = (
            config.log_retention_check_interval_ms,
            config.producer_id_expiration_ms,
        );
        assert_eq!(times, (300_000, 86_400_000));
        assert_eq!(config.log_cleaner_backoff_ms, 15_000);
        assert_eq!(config.log_cleaner_dedupe_buffer_bytes, 128 << 20);
        assert_eq!(config.log_cleaner_threads, 1);
        let snapshots = (
            config.metadata_snapshot_bytes,
            config.metadata_snapshot_interval_ms,
        );
        assert_eq!(snapshots, (20_971_520, Some(3_600_000)));
    }

    #[test]
    fn default_settings_of_each_part() {
        let none = BTreeMap::new();
        let layers = Layers::of_static(&none);
        let broker = Broker { layers: &layers };
        let expected = NetworkSettings {
            connections_max_idle_ms: Some(600_000),
            fetch_max_bytes: 55 << 20,
            quota_windows: (11, 1),
            controller_quota_windows: (11, 1),
            max_connections: 2_147_483_647,
            max_connections_per_ip: 2_147_483_647,
            max_connections_per_user: 2_147_483_647,
            max_incremental_fetch_session_cache_slots: 1000,
            max_request_partition_size_limit: 2000,
            socket_request_max_bytes: 100 << 20,
            telemetry_max_bytes: 1 << 20,
        };
        assert_eq!(network(&broker), expected);
        let expected = GroupSettings {
            consumer_assignors: vec!["uniform".to_owned(), "range".to_owned()],
            consumer_migration: MigrationPolicy::Bidirectional,
            consumer_regex_refresh_interval_ms: 600_000,
            consumer_times: ConsumerTimes {
                assignment_interval_ms: 1000,
                heartbeat_interval_ms: 5000,
                session_timeout_ms: 45_000,
            },
            consumer_max_size: 2_147_483_647,
            initial_rebalance_delay_ms: 3000,
            max_session_timeout_ms: 1_800_000,
            max_size: 2_147_483_647,
            min_session_timeout_ms: 6000,
            offset_metadata_max_length: 4096,
            offsets_have_topic_ids: true,
            offsets_retention_check_interval_ms: 600_000,
            offsets_commit_timeout_ms: 5000,
            offsets_retention_ms: 604_800_000,
            offsets_topic_num_partitions: 50,
            offsets_topic_replication_factor: 3,
            offsets_topic_segment_bytes: 100 << 20,
            streams: StreamsSettings::default(),
            streams_max_size: 2_147_483_647,
        };
        assert_eq!(groups(&broker), expected);
    }

    #[test]
    fn set_values_count_and_invalid_ones_do_not() {
        let config = resolve(&[
            ("num.partitions", " 4 "),
            ("default.replication.factor", "0"),
            ("auto.create.topics.enable", "False"),
            ("broker.rack", "b"),
            (
                "group.consumer.assignors",
                "org.apache.kafka.coordinator.group.assignor.RangeAssignor, uniform",
            ),
            ("connections.max.idle.ms", "-1"),
            ("metadata.log.max.snapshot.interval.ms", "0"),
        ]);
        assert_eq!(config.metadata_snapshot_interval_ms, None);
        assert_eq!(
            (config.num_partitions, config.default_replication_factor),
            (4, 1)
        );
        assert!(!config.auto_create_topics_enable);
        assert_eq!(config.rack.as_deref(), Some("b"));
        assert_eq!(config.groups.consumer_assignors, ["range", "uniform"]);
        let unknown = resolve(&[("group.consumer.assignors", "foo")]);
        assert_eq!(unknown.groups.consumer_assignors, ["uniform", "range"]);
        assert_eq!(config.network.connections_max_idle_ms, None);
    }
}

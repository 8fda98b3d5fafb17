//! Configuration keys: their names, types, defaults and rules, the order in which sources win, and
//! the typed values that the rest of the broker uses.
//!
//! A value is text until it is resolved. What passes [`validate()`] can be resolved
//! into [`TopicConfig`] and [`BrokerConfig`], and shown with its sources by [`describe_topic`] and
//! [`describe_broker`].

mod broker_config;
mod broker_keys;
mod describe;
mod group_keys;
mod hold;
mod key;
mod layers;
mod live;
mod needs;
mod partition_spec;
mod process_keys;
mod registry;
mod risks;
mod schemas;
mod share;
mod staging;
mod streams;
mod subscription;
mod table;
mod team;
mod tiering;
mod topic_config;
mod topic_keys;
mod validate;
mod zookeeper;

#[cfg(test)]
mod kafka_tests;

pub use broker_config::{
    BalanceMode, BrokerConfig, ClusterSettings, ConsumerTimes, GroupSettings, MigrationPolicy,
    NetworkSettings, TransactionSettings,
};
pub use broker_keys::{
    begins_like_a_broker_key, broker_key, broker_key_or_other, broker_keys, is_key_of_kafka_3,
};
pub use describe::{
    DescribedConfig, DescribedSynonym, describe_broker, describe_cluster_default, describe_group,
    describe_new_topic, describe_topic,
};
pub use group_keys::{group_key, group_keys, validate_group};
pub use hold::TopicHold;
pub use key::{ConfigKey, ConfigType, Counts, Effect, Synonym, Unit, UpdateMode, Validator};
pub use layers::{ConfigSource, Layers};
pub use live::{
    MEMORY_IS_DERIVED, Overruled, UNSET_DEFAULTS, check_live_values, is_one_for_a_cluster,
    is_unset_default, max_request_bytes, overruled,
};
pub use needs::{unmet_need, unmet_need_of_broker, unmet_protection};
pub use partition_spec::{PartitionTerm, Transform};
pub use process_keys::{process_key, process_keys};
pub use registry::RegistrySettings;
pub use risks::{Risk, risks};
pub use schemas::{SchemaDecode, SchemaValidation, SubjectStrategy, ValidationLevel};
pub use share::{DeadLetters, ShareConfig, ShareOffsetReset, ShareSettings};
pub use staging::{RackNetwork, StagingSettings};
pub use streams::StreamsSettings;
pub use subscription::{Selector, Subscription, describe_subscription, subscription_key};
pub use table::{TableFormat, TopicTable};
pub use team::{Allowance, Allowances, Team, TeamLimit, Teams, topic_value};
pub use tiering::{RemoteSettings, TopicTiering};
pub use topic_config::{TimestampType, TopicCompression, TopicConfig};
pub use topic_keys::{topic_key, topic_keys};
pub use validate::{
    ConfigError, UpdateScope, append_list, check_dynamic_update, check_topic_update, subtract_list,
    validate, validate_topic,
};
pub use zookeeper::{
    STANDALONE_KEY, ZOOKEEPER_ADVICE, ZOOKEEPER_CONNECT, ZOOKEEPER_IS_IGNORED, misses_zookeeper,
};

//! How a cluster takes the state of a catalog over: when it comes back from its bucket, or after a foreign catalog has stopped it.

use bytes::Bytes;

use super::{CatalogToken, Head};
use crate::codec::own;
use crate::config::TopicTiering;
use crate::gap::Gap;
use crate::{IntoBTree, LeaderEpoch, PartitionIndex, TopicId, TopicName, TopicPartition, fields};

/// A topic in a catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CatalogTopic {
    /// Its name, which obeys Kafka's rules.
    pub name: String,
    /// Its id, which names its folder.
    pub id: TopicId,
    /// Replicas of each partition.
    pub replication_factor: i16,
    /// Its own settings.
    pub configs: Vec<(String, String)>,
    /// By index: the leader epoch, and the committed head if the partition is tiered.
    pub partitions: Vec<(LeaderEpoch, Option<Head>)>,
}

/// Some partitions of a topic in a catalog. All of a large one would not fit into one entry of the metadata log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CatalogPartitions {
    /// The topic.
    pub topic_id: TopicId,
    /// The index of the first.
    pub first: PartitionIndex,
    /// As in [`CatalogTopic::partitions`].
    pub partitions: Vec<(LeaderEpoch, Option<Head>)>,
    /// Those with a head whose replicas all give up their logs, and begin anew behind it.
    pub replaced: Vec<PartitionIndex>,
}

/// One step of a recovery, in this order. Each may be repeated. A recovery that is broken off leaves the cluster stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Recovery {
    /// Stops uploads, evictions and deletions. The other steps are for a stopped cluster.
    Begin,
    /// Takes the records of a catalog: settings, ACLs and quotas.
    Records(Vec<Bytes>),
    /// Plans gaps, also for partitions that are about to be created. A restore takes this step too, so it needs no stop.
    Gaps(Vec<(TopicPartition, Gap)>),
    /// Creates a topic with its [id](CatalogTopic::recovered_id) and heads, or gives them to the topic that has this id, with the settings if it is tiered.
    /// Its leader epochs rise above those of the catalog. The caller has made sure that each log continues its head.
    Topic(CatalogTopic),
    /// The same for further partitions of that topic, and for those whose logs do not continue their heads.
    Partitions(CatalogPartitions),
    /// Makes the catalog this cluster's, and ends the stop. The next catalog fences the cluster that wrote it.
    Finish {
        /// The catalog.
        number: u64,
        /// Its token.
        token: CatalogToken,
        /// The highest number in the bucket. It is above `number` if the store has damaged newer catalogs.
        newest_number: u64,
        /// The deleted topics of the catalog.
        deleted: Vec<TopicId>,
    },
}

impl CatalogTopic {
    /// The id with which a recovery creates it. A topic without a folder in the bucket begins at offset 0 again, so it gets a
    /// new id: clients and mirrors must not take its records for those that they have seen.
    #[must_use]
    pub fn recovered_id(&self) -> TopicId {
        let is_kept = TopicTiering::is_on(&self.configs.iter().cloned().into_btree())
            || self.partitions.iter().any(|it| it.1.is_some())
            || TopicName::new(&self.name).is_ok_and(|it| it.is_internal());
        if is_kept {
            self.id
        } else {
            self.id.successor()
        }
    }

    /// Whether a cluster's topic with this id is this one, or was created for it by a recovery.
    #[must_use]
    pub fn is(&self, id: TopicId) -> bool {
        id == self.id || id == self.recovered_id()
    }
}

fields! { own:
    struct CatalogTopic { name, id, replication_factor, configs, partitions }
    struct CatalogPartitions { topic_id, first, partitions, replaced }
    enum Recovery {
        0 => Begin,
        1 => Records(records),
        2 => Topic(topic),
        3 => Finish { number, token, newest_number, deleted },
        10 => Partitions(partitions),
        11 => Gaps(gaps),
    }
}

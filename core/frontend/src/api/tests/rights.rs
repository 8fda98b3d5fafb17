//! The rights that the table names, beside those of Kafka.

use std::collections::{BTreeMap, BTreeSet};

use chronik_protocol::ApiKey;

use super::TABLE;

/// "Operations and Resources on Protocols", from the chapter "Authorization and ACLs" of Kafka's documentation.
const PUBLISHED: &str = "
Produce: Write TransactionalId, IdempotentWrite Cluster, Write Topic
Fetch: ClusterAction Cluster, Read Topic
ListOffsets: Describe Topic
Metadata: Describe Topic, Create Cluster, Create Topic
OffsetCommit: Read Group, Read Topic
OffsetFetch: Describe Group, Describe Topic
FindCoordinator: Describe Group, Describe TransactionalId
JoinGroup: Read Group
Heartbeat: Read Group
LeaveGroup: Read Group
SyncGroup: Read Group
DescribeGroups: Describe Group
ListGroups: Describe Cluster, Describe Group
SaslHandshake:
ApiVersions:
CreateTopics: Create Cluster, Create Topic
DeleteTopics: Delete Topic
DeleteRecords: Delete Topic
InitProducerId: Write TransactionalId, IdempotentWrite Cluster
OffsetForLeaderEpoch: ClusterAction Cluster, Describe Topic
AddPartitionsToTxn: Write TransactionalId, Write Topic
AddOffsetsToTxn: Write TransactionalId, Read Group
EndTxn: Write TransactionalId
WriteTxnMarkers: Alter Cluster, ClusterAction Cluster
TxnOffsetCommit: Write TransactionalId, Read Group, Read Topic
DescribeAcls: Describe Cluster
CreateAcls: Alter Cluster
DeleteAcls: Alter Cluster
DescribeConfigs: DescribeConfigs Cluster, DescribeConfigs Topic
AlterConfigs: AlterConfigs Cluster, AlterConfigs Topic
AlterReplicaLogDirs: Alter Cluster
DescribeLogDirs: Describe Cluster
CreatePartitions: Alter Topic
SaslAuthenticate:
CreateDelegationToken: CreateTokens User
RenewDelegationToken:
ExpireDelegationToken:
DescribeDelegationToken: Describe DelegationToken, DescribeTokens User
DeleteGroups: Delete Group
ElectLeaders: ClusterAction Cluster
IncrementalAlterConfigs: AlterConfigs Cluster, AlterConfigs Topic
AlterPartitionReassignments: Alter Cluster
ListPartitionReassignments: Describe Cluster
OffsetDelete: Delete Group, Read Topic
DescribeClientQuotas: DescribeConfigs Cluster
AlterClientQuotas: AlterConfigs Cluster
DescribeUserScramCredentials: Describe Cluster
AlterUserScramCredentials: Alter Cluster
DescribeQuorum: Describe Cluster
UpdateFeatures: Alter Cluster
DescribeCluster: Describe Cluster
DescribeProducers: Read Topic
UnregisterBroker: Alter Cluster
DescribeTransactions: Describe TransactionalId
ListTransactions: Describe TransactionalId
ConsumerGroupHeartbeat: Read Group
ConsumerGroupDescribe: Read Group
GetTelemetrySubscriptions:
PushTelemetry:
ListConfigResources: DescribeConfigs Cluster
DescribeTopicPartitions: Describe Topic
ShareGroupHeartbeat: Read Group
ShareGroupDescribe: Describe Group
DescribeShareGroupOffsets: Describe Group, Describe Topic
AlterShareGroupOffsets: Read Group, Read Topic
DeleteShareGroupOffsets: Delete Group, Read Topic
ShareFetch: Read Group, Read Topic
ShareAcknowledge: Read Group, Read Topic
InitializeShareGroupState: ClusterAction Cluster
ReadShareGroupState: ClusterAction Cluster
WriteShareGroupState: ClusterAction Cluster
DeleteShareGroupState: ClusterAction Cluster
ReadShareGroupStateSummary: ClusterAction Cluster
StreamsGroupHeartbeat: Read Group
StreamsGroupDescribe: Describe Group
StreamsGroupTopologyDescriptionUpdate: Read Group
UnregisterController: Alter Cluster
";

/// Where Kafka's brokers check something else than its documentation says: `-` for what they do not ask for, `+` for
/// what they ask for as well.
const CHECKED: &[(ApiKey, &str)] = &[
    // Only InitProducerId asks whether somebody may write idempotently (KIP-679).
    (ApiKey::Produce, "-IdempotentWrite Cluster"),
    // Not Kafka's: its brokers need Describe on each topic of a share group to find the lag.
    (ApiKey::ListOffsets, "+ClusterAction Cluster"),
    // Old versions tell what the client may do to the cluster.
    (ApiKey::Metadata, "+Describe Cluster"),
    // Coordinators of share groups are for brokers.
    (ApiKey::FindCoordinator, "+ClusterAction Cluster"),
    // The reply has the settings of the topic.
    (ApiKey::CreateTopics, "+DescribeConfigs Topic"),
    // Whoever may not see a topic is not told whether it exists.
    (ApiKey::DeleteTopics, "+Delete Cluster, +Describe Topic"),
    // Whoever may write to a topic may do so idempotently (KIP-679). Two-phase commit has a right of its own (KIP-939).
    (
        ApiKey::InitProducerId,
        "+Write Topic, +TwoPhaseCommit TransactionalId",
    ),
    // Its newer versions are for brokers (KIP-890).
    (ApiKey::AddPartitionsToTxn, "+ClusterAction Cluster"),
    // The topics of a topology are those of its member, and the internal ones are created for it.
    (
        ApiKey::StreamsGroupHeartbeat,
        "+Describe Topic, +Create Cluster, +Create Topic",
    ),
    // Groups have settings as well (KIP-848).
    (ApiKey::DescribeConfigs, "+DescribeConfigs Group"),
    // One of them names the topic of dead letters.
    (ApiKey::AlterConfigs, "+AlterConfigs Group, +Write Topic"),
    (
        ApiKey::IncrementalAlterConfigs,
        "+AlterConfigs Group, +Write Topic",
    ),
    (
        ApiKey::ElectLeaders,
        "-ClusterAction Cluster, +Alter Cluster",
    ),
    // Kafka checks only Describe. Here a join gives the group a start.
    (ApiKey::ShareGroupHeartbeat, "+Describe Topic, +Read Topic"),
    // The topics of a transaction, of members and of their subscriptions are shown to those who may see them.
    (ApiKey::DescribeTransactions, "+Describe Topic"),
    (ApiKey::StreamsGroupDescribe, "+Describe Topic"),
    (ApiKey::ShareGroupDescribe, "+Describe Topic"),
    (ApiKey::ConsumerGroupHeartbeat, "+Describe Topic"),
    (
        ApiKey::ConsumerGroupDescribe,
        "-Read Group, +Describe Group, +Describe Topic",
    ),
];

#[test]
fn every_api_needs_the_rights_that_kafka_asks_for() {
    let published: BTreeMap<&str, &str> = PUBLISHED
        .lines()
        .filter_map(|line| line.split_once(':'))
        .collect();
    for row in TABLE {
        if row.key.is_own() {
            assert!(!row.rights.is_empty(), "{} needs no right", row.key);
            continue;
        }
        let mut expected = rights(published[row.key.name()]);
        let differences = CHECKED.iter().find(|(key, _)| *key == row.key);
        for difference in differences.map_or_else(BTreeSet::new, |(_, text)| rights(text)) {
            let differs = match difference.split_at(1) {
                ("-", right) => expected.remove(right),
                (_, right) => expected.insert(right),
            };
            assert!(differs, "{}: {difference} is no difference", row.key);
        }
        let named: Vec<String> = row.rights.iter().map(ToString::to_string).collect();
        let distinct: BTreeSet<&str> = named.iter().map(String::as_str).collect();
        assert_eq!(distinct, expected, "{}", row.key);
        assert_eq!(distinct.len(), named.len(), "{} names one twice", row.key);
    }
}

fn rights(text: &str) -> BTreeSet<&str> {
    let rights = text.split(',').map(str::trim);
    rights.filter(|right| !right.is_empty()).collect()
}

"""The page of differences, and its rows that the comparison of single brokers does not show."""

from collections.abc import Sequence
from enum import StrEnum
from typing import NamedTuple


class Subject(StrEnum):
    """The sections, in their order."""

    MISSING = "Not supported"
    SETTINGS = "Settings"
    RECORDS = "Producing and consuming"
    TOPICS = "Topics and groups"
    SHARES = "Share groups"
    STREAMS = "Streams groups"
    TELEMETRY = "Client metrics"
    TRANSACTIONS = "Transactions"
    TIERS = "Tiered storage"
    CLUSTER = "Cluster"
    MOVES = "Moving partitions"
    SECURITY = "TLS, authentication and ACLs"
    QUOTAS = "Quotas"
    ANY = "Unusual requests"


class Row(NamedTuple):
    """One difference."""

    subject: Subject
    # The API, or the setting.
    where: str
    what: str
    why: str = ""


def render(compared: Sequence[Row]) -> str:
    """The page of these rows and of `OTHERS`."""
    page = HEAD
    for subject in Subject:
        rows = [row for row in (*compared, *OTHERS) if row.subject == subject]
        page += f"\n## {subject}\n\n| API or setting | In Chronik |\n| --- | --- |\n"
        for row in sorted(rows, key=lambda row: row.where):
            page += f"| {row.where} | {row.what}{row.why and f'<br>*Why:* {row.why}'} |\n"
    return page


HEAD = """# Differences from Apache Kafka

<!-- Written by PYTHONPATH=tests python -m differential.differences. Do not edit. -->

This page lists where Chronik behaves differently from Apache Kafka 4.4.0, one difference a row. You will most likely
notice [what is not supported](#not-supported), and that Chronik [syncs every batch to disk](#settings) by default.

Tests send the same valid and invalid requests to both servers, for every [API that Chronik serves](apis.md), and
compare the responses. Ids, timestamps, the wording of error messages, and the number at which an epoch begins differ
too, and are not listed.
"""

OTHERS = (
    Row(
        Subject.SHARES,
        "Dead letters",
        "If their topic is not allowed to take them, the records stay unfinished. Kafka drops them.",
        "You lose no record to a wrong setting.",
    ),
    Row(
        Subject.SHARES,
        "Dead letters",
        "They also have `__dlq.errors.timestamp`, and `__dlq.errors.message` is worded differently.",
    ),
    Row(
        Subject.SHARES,
        "Dead letters",
        "With a copy of the record, they also have its headers.",
        "Workers often need them to know what the job is.",
    ),
    Row(
        Subject.SHARES,
        "ShareGroupHeartbeat",
        "Each partition has at least two members, if two subscribe to its topic. In Kafka it may have one.",
        "A slow or dead member must not stop a partition beside an idle one.",
    ),
    Row(
        Subject.SHARES,
        "ShareFetch",
        "In version 1 or with `record_limit`, it waits at most 50 ms if other nodes lead partitions of its topics.",
        "librdkafka, and Java with `record_limit`, ask one node at a time, and would wait at each empty one.",
    ),
    Row(
        Subject.SHARES,
        "AlterShareGroupOffsets",
        "The response does not have the id of a topic that the user may not read.",
    ),
    Row(
        Subject.SHARES,
        "`share.partition.max.record.locks`",
        "It counts unfinished records, and also holds inside a batch. Kafka counts all offsets from the "
        "start offset on.",
        "One slow record does not stop its partition.",
    ),
    Row(
        Subject.SHARES,
        "`share.auto.offset.reset`",
        "All start offsets are stored before a member gets its first partitions. A topic or partition that is"
        " created later begins at 0.",
        "With `latest`, Kafka can skip records that were written after the group has joined.",
    ),
    Row(
        Subject.SHARES,
        "ShareFetch",
        "A member that acquires a small part of a batch is sent only those records. Kafka sends the whole batch.",
    ),
    Row(
        Subject.SHARES,
        "ShareFetch",
        "Markers of transactions and gaps between batches are never acquired, and BatchSize does not split "
        "the acquired ranges.",
    ),
    Row(
        Subject.SHARES,
        "ShareFetch",
        "Any record ends the wait, whatever MinBytes says. The wait is short while the connection holds "
        "unacknowledged records.",
        "An acknowledgement must not wait behind the member's own fetch.",
    ),
    Row(
        Subject.SHARES,
        "DescribeShareGroupOffsets",
        "Only the group's coordinator answers it, also if it names its topics.",
    ),
    Row(
        Subject.SHARES,
        "WriteShareGroupState",
        "The coordinator counts the finished records itself, and ignores DeliveryCompleteCount. A start "
        "offset never moves back.",
    ),
    Row(
        Subject.SHARES,
        "InitializeShareGroupState",
        "A request with the stored state epoch changes nothing.",
        "The group coordinator repeats it after a failover.",
    ),
    Row(
        Subject.SETTINGS,
        "`broker.heartbeat.interval.ms`",
        "The default in a cluster is 500. Kafka's is 2000.",
        "There are no pauses of a garbage collector to allow for.",
    ),
    Row(
        Subject.SETTINGS,
        "`broker.session.timeout.ms`",
        "The default in a cluster is 3000. Kafka's is 9000.",
        "A dead broker is replaced sooner.",
    ),
    Row(
        Subject.SETTINGS,
        "`segment.bytes`, `log.segment.bytes`",
        "The minimum is 1 KiB. Kafka's is 1 MiB.",
        "Kafka 3 took smaller segments.",
    ),
    Row(
        Subject.SETTINGS,
        "DescribeConfigs",
        "It shows `super.users`. Kafka hides it.",
    ),
    Row(
        Subject.SETTINGS,
        "AlterConfigs",
        "If a request drops the cluster's `min.insync.replicas`, the value in the controller's file applies again. "
        "Kafka answers INVALID_CONFIG.",
    ),
    Row(
        Subject.SETTINGS,
        "AlterConfigs, IncrementalAlterConfigs",
        "Brokers refuse a key of topics, such as `retention.ms`, and a misspelt key of their own. Kafka stores both "
        "without effect.",
        "The default that it is meant to replace would stay.",
    ),
    Row(
        Subject.MISSING,
        "Tiered storage",
        "There are no plug-ins, and the buckets of Kafka's plug-ins are not read.",
    ),
    Row(
        Subject.MISSING,
        "`log.dirs`",
        "A node has one data directory. Tier topics, join the disks with RAID or LVM, or run a node on each.",
    ),
    Row(
        Subject.MISSING,
        "`client.quota.callback.class`",
        "There are no quota plug-ins. Any value stops the start.",
    ),
    Row(
        Subject.MISSING,
        "`max.connections.per.ip.overrides`",
        "It is refused. `max.connections.per.ip` holds for every address.",
    ),
    Row(
        Subject.MISSING,
        "TLS",
        "There is no TLS before 1.2, and there are no cipher suites with CBC or without forward secrecy.",
    ),
    Row(
        Subject.MISSING,
        "TLS",
        "There are no JCEKS or PKCS11 keystores, and no revocation lists.",
    ),
    Row(
        Subject.RECORDS,
        "`retention.ms`",
        "A batch that has expired when it arrives [counts from its arrival](../use/topics.md#retention). Kafka "
        "acknowledges it, and may delete it at the next check.",
        "A backfill must not be deleted before anybody can read it.",
    ),
    Row(
        Subject.RECORDS,
        "Produce",
        "A committed batch that is retried after five later ones gets DUPLICATE_SEQUENCE_NUMBER. Kafka answers "
        "OUT_OF_ORDER_SEQUENCE_NUMBER.",
        "Java's producer does this after a leader was cut off, and would stall until its delivery timeout.",
    ),
    Row(
        Subject.RECORDS,
        "Produce",
        "A batch with the sequence numbers of a transaction that has ended gets UNKNOWN_PRODUCER_ID. Kafka "
        "acknowledges it as a duplicate, or answers OUT_OF_ORDER_SEQUENCE_NUMBER.",
        "librdkafka reuses them after an abort, and would commit a transaction whose records were not stored.",
    ),
    Row(
        Subject.RECORDS,
        "Produce",
        "After a node has refused a batch with a retriable error, such as NOT_ENOUGH_REPLICAS, the next batch gets "
        "the same error. Kafka answers OUT_OF_ORDER_SEQUENCE_NUMBER.",
        "librdkafka would raise its epoch, and duplicate the unanswered batches of its other partitions.",
    ),
    Row(
        Subject.RECORDS,
        "Produce",
        "The batch after such a refused one is also refused if it is the first that the partition would store of this "
        "producer. Kafka stores it.",
        "librdkafka would take the refused batch for acknowledged too.",
    ),
    Row(
        Subject.RECORDS,
        "Produce",
        "For 10 minutes after a leader has changed, a batch behind a gap in sequences first gets NOT_ENOUGH_REPLICAS. "
        "So does a batch of an unknown producer that does not begin at sequence 0. A client that repeats it and leaves "
        "the gap gets Kafka's answer. If several batches are behind the gap, each takes one more repetition.",
        "librdkafka can send a new leader a batch ahead of one that has failed at the former leader.",
    ),
    Row(
        Subject.RECORDS,
        "Fetch",
        "A follower answers NOT_LEADER_OR_FOLLOWER to an offset outside its log or a diverging epoch, [with "
        "exceptions](../operate/routing.md#reading-from-followers). Kafka answers OFFSET_OUT_OF_RANGE, or with the "
        "diverging epoch.",
    ),
    Row(
        Subject.RECORDS,
        "Fetch",
        "Compaction keeps more batches without records: a producer's last five, and the last of each leader epoch. "
        "Below version 12, a response leaves them out unless it ends with one.",
        "New replicas and mirrors need them, but kafka-go fails on two in a row.",
    ),
    Row(
        Subject.TRANSACTIONS,
        "DescribeProducers",
        "A follower answers NOT_LEADER_OR_FOLLOWER. In Kafka it lists its own producers.",
    ),
    Row(
        Subject.TRANSACTIONS,
        "TxnOffsetCommit",
        "A commit with an earlier member epoch is accepted for the partitions that the member has owned since then, "
        "and refused for the others. Kafka then refuses all.",
    ),
    Row(
        Subject.CLUSTER,
        "`controller.quorum.bootstrap.servers`",
        "[Forming a cluster](../operate/membership.md#kafkas-configuration) needs all listed nodes. Kafka needs a "
        "majority.",
    ),
    Row(
        Subject.TOPICS,
        "CreateTopics, CreatePartitions",
        "A new partition has a higher leader epoch than any deleted topic had. In Kafka it has 0.",
        "A consumer then notices that its offset is that of an earlier topic of the same name, and skips no record.",
    ),
    Row(
        Subject.TOPICS,
        "JoinGroup",
        "A node that is not the coordinator returns the member id of the request. Kafka returns none.",
    ),
    Row(
        Subject.ANY,
        "Any API of a leader or coordinator",
        "At another node, an invalid request gets NOT_LEADER_OR_FOLLOWER or NOT_COORDINATOR, and the right node then "
        "names the mistake. Kafka often names it at once.",
    ),
    Row(
        Subject.CLUSTER,
        "Metadata, DescribeCluster",
        "The node that you ask names itself as the controller. Kafka names any broker.",
    ),
    Row(
        Subject.TIERS,
        "`cleanup.policy`",
        "A compacted topic can be tiered. Kafka refuses that.",
    ),
    Row(
        Subject.TIERS,
        "`cleanup.policy`",
        "With an empty policy the bucket keeps all records. Kafka applies `retention.ms` to it.",
    ),
    Row(
        Subject.TIERS,
        "`rsm.config.*`, `rlmm.config.*`",
        "A change at run time is refused, and DescribeConfigs gives them the type PASSWORD. Kafka accepts the "
        "change, without effect.",
    ),
    Row(
        Subject.TIERS,
        "`segment.bytes`, `segment.ms`",
        "They do not say when records are uploaded. The leader uploads 16 MiB at a time, or after "
        "`chronik.remote.upload.ms`, or when local retention wants a segment gone. Retention deletes whole objects.",
        "Replicas close their segments at different offsets.",
    ),
    Row(
        Subject.TIERS,
        "`remote.storage.enable`",
        "After a switch-off, `true` is refused until the old objects are deleted. Kafka accepts it at once.",
    ),
    Row(
        Subject.TIERS,
        "`__remote_log_metadata`",
        "There is no such topic. `chronik remote status` and `verify` tell what the bucket has.",
    ),
    Row(
        Subject.TIERS,
        "ListOffsets",
        "The largest timestamp is sought in both tiers. Kafka looks only at the disk.",
        "Kafka names a wrong record, or none.",
    ),
    Row(
        Subject.TIERS,
        "Fetch",
        "Each partition that is read from the bucket may get one batch beyond its own limit, even if that is 0. In "
        "Kafka only the first does, and none with a limit of 0. Its records wait neither for `fetch.min.bytes` nor "
        "for other partitions.",
    ),
    Row(
        Subject.TIERS,
        "Fetch",
        "A last fetched epoch that the leader never had gets OFFSET_OUT_OF_RANGE in both tiers. Kafka serves such a "
        "request from its bucket.",
    ),
    Row(
        Subject.TIERS,
        "Fetch",
        "A response from the bucket names only the aborted transactions of its own records. Kafka may name later "
        "ones too.",
    ),
    Row(
        Subject.MOVES,
        "AlterPartitionReassignments",
        "Added replicas do not raise the minimum of in-sync replicas until the move has ended.",
        "Writes with `acks=all` continue while one replica becomes three.",
    ),
    Row(
        Subject.MOVES,
        "AlterPartitionReassignments",
        "A node copies a few partitions at a time, and a move that its disk has no room for is refused. Metadata "
        "lists an added replica once its copy has begun.",
        "A move must not take the space that producers need.",
    ),
    Row(
        Subject.MOVES,
        "AlterPartitionReassignments",
        "A new target for a running move drops the unfinished copies that it does not name.",
    ),
    Row(
        Subject.MOVES,
        "AlterPartitionReassignments",
        "A cancellation returns to the replicas from before the first target.",
    ),
    Row(
        Subject.MOVES,
        "AlterPartitionReassignments",
        "A cancellation that could lose records is refused, whatever `unclean.leader.election.enable` says.",
    ),
    Row(
        Subject.MOVES,
        "Replication throttles",
        "A throttle slows only the replicas that a move adds.",
    ),
    Row(
        Subject.MOVES,
        "Replication throttles",
        "A throttle ends with its move, even if nobody runs `--verify`.",
    ),
    Row(
        Subject.MOVES,
        "Replication throttles",
        "The rate comes on top of what producers write to the moving partitions.",
    ),
    Row(
        Subject.SECURITY,
        "SaslHandshake",
        "Any other request before SaslAuthenticate closes the connection without a response. Kafka answers "
        "ILLEGAL_SASL_STATE first.",
    ),
    Row(
        Subject.SECURITY,
        "SaslHandshake",
        "A reauthentication with another mechanism gets an error before the connection closes.",
    ),
    Row(
        Subject.SECURITY,
        "SaslAuthenticate",
        "Names of SCRAM users may be any UTF-8.",
    ),
    Row(
        Subject.SECURITY,
        "SaslAuthenticate",
        "SCRAM's reserved extension `m=` is refused.",
    ),
    Row(
        Subject.SECURITY,
        "SaslAuthenticate",
        "A delegation token stops working at the moment when it expires.",
    ),
    Row(
        Subject.SECURITY,
        "CreateAcls",
        "An ACL that no request can match is refused, such as one for a host name. Kafka stores it.",
    ),
    Row(
        Subject.SECURITY,
        "CreateDelegationToken",
        "The owner must be a `User`.",
    ),
    Row(
        Subject.SECURITY,
        "DescribeAcls, DeleteAcls",
        "The ACLs come in another order.",
    ),
    Row(
        Subject.SECURITY,
        "AlterConfigs, IncrementalAlterConfigs",
        "A request that sets a keystore or truststore is answered before the store is read. Kafka refuses the "
        "request if the store is bad.",
    ),
    Row(
        Subject.SECURITY,
        "`ssl.client.auth`",
        "Client certificates need a truststore. Kafka falls back to the public authorities that Java knows.",
    ),
    Row(
        Subject.SECURITY,
        "`ssl.principal.mapping.rules`",
        "A pattern with look-around or back references stops the start.",
    ),
    Row(
        Subject.SECURITY,
        "`ssl.principal.mapping.rules`",
        "A rule with `(?i)` matches only subjects in ASCII.",
    ),
    Row(
        Subject.SECURITY,
        "TLS",
        "A listener that asks for certificates, or that other nodes connect to, does not resume sessions.",
    ),
    Row(
        Subject.SECURITY,
        "TLS",
        "[Some certificate chains](certificates.md#chains-that-only-java-accepts) that Java accepts are refused.",
    ),
    Row(
        Subject.QUOTAS,
        "Throttled requests",
        "What a client used beyond its quota counts until it has been waited off. Kafka forgets it with its windows.",
        "A new connection does not get around a long delay.",
    ),
    Row(
        Subject.QUOTAS,
        "Fetch",
        "The request that exceeds the quota still returns its records. Kafka returns none.",
    ),
    Row(
        Subject.QUOTAS,
        "CreateTopics, CreatePartitions, DeleteTopics",
        "The broker that the client asks counts the mutations, not the controller.",
    ),
    Row(
        Subject.QUOTAS,
        "CreateTopics, CreatePartitions",
        "A request that only validates is not counted.",
    ),
    Row(
        Subject.QUOTAS,
        "Throttled requests",
        "An empty client id has the quota of the default client id.",
    ),
    Row(
        Subject.QUOTAS,
        "AlterClientQuotas",
        "A value must be a finite number.",
    ),
    Row(
        Subject.QUOTAS,
        "AlterClientQuotas",
        "An entity may name each type only once.",
    ),
    Row(
        Subject.QUOTAS,
        "AlterClientQuotas",
        "An `ip` must be an address. Host names are refused.",
    ),
)

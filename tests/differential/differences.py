"""What Chronik means to answer otherwise than Apache Kafka: `python -m differential.differences` writes the page."""

import re
from dataclasses import dataclass

from differential.page import Row, Subject, render
from support.harness import REPOSITORY

PAGE = REPOSITORY / "docs/reference/differences.md"
# More would be another protocol.
MOST = 10


@dataclass(frozen=True)
class Difference:
    """One kind of difference: its rows on the page, and which answers it covers."""

    rows: tuple[Row, ...]
    # Patterns of "scenario: API vN, what is special: field".
    covers: tuple[str, ...] = ()
    # How Kafka's answer begins, wherever it stands.
    kafka: str | None = None

    def explains(self, place: str, kafka: str) -> bool:
        """Whether it is about this field, which Kafka answers so."""
        says_so = self.kafka is not None and kafka.startswith(self.kafka)
        return says_so or any(re.search(pattern, place) for pattern in self.covers)


def apis(*keys: int) -> str:
    """The pattern of these in the answer to ApiVersions."""
    return rf"ApiVersions .*apiKeys\[({'|'.join(map(str, keys))})\]"


# Brokers of Kafka hold these to others of their settings, or to the number of threads that they have.
LOOSE = (
    r".*\.threads(\.per\.data\.dir)?",
    r".*\.thread\.pool\.size",
    r"num\.replica\.fetchers",
    r"log\.cleaner\.dedupe\.buffer\.size",
    r"log\.(local\.retention|remote\.copy\.lag)\.ms",
    r"max\.connections\.per\.ip\.overrides",
    r"metric\.reporters",
    r"cordoned\.log\.dirs",
    r"group\..*\.assignment\.interval\.ms",
)
# Kafka 4.4 has no such settings, or does not tell of them.
EARLIER = (
    r"allow\.everyone\.if\.no\.acl\.found",
    r"auto\.include\.jmx\.reporter",
    r"broker\.id\.generation\.enable",
    r"control\.plane\.listener\.name",
    r"controlled\.shutdown\..*",
    r"(follower|leader)\.replication\.throttled\.rate",
    r"group\.coordinator\.new\.enable",
    r"inter\.broker\.protocol\.version",
    r"leader\.imbalance\.per\.broker\.percentage",
    r"log\.message\.format\.version",
    r"remote\.storage\.enable",
    r"replica\.alter\.log\.dirs\.io\.max\.bytes\.per\.second",
    r"reserved\.broker\.max\.id",
    r"sasl\.oauthbearer\.header\.urlencode",
    r"super\.users",
    r"zookeeper\..*",
)
# Kafka leaves these to its JVM and its tools, or has nothing like them.
OF_THE_PROCESS = (
    r"cluster\.id",
    r"console\.(anonymous\.records\.enable|enable|hosts|localhost\.trust\.enable)",
    r"(formation|shutdown)\.timeout\.ms",
    r"http\.listener\.name",
    r"log\.(format|level)",
    r"metrics\.(authentication\.enable|kafka\.names\.enable|partition\.level)",
    r"(catalog|metrics|search)\.listener",
    r"(registry|rest)\.[a-z.]+",
    r"org\.apache\.kafka\.sasl\.oauthbearer\.allowed\.urls",
)
# They change while a broker runs, where Kafka needs a restart.
LIVE = (
    r"auto\.(create\.topics|leader\.rebalance)\.enable",
    r"broker\.(heartbeat\.interval|session\.timeout)\.ms",
    r"connections\.max\.idle\.ms",
    r"default\.replication\.factor",
    r"delete\.topic\.enable",
    r"fetch\.max\.bytes",
    r"group\.(consumer\.)?(min\.|max\.)?(heartbeat\.interval\.ms|session\.timeout\.ms|size)",
    r"group\.consumer\.((min|max)\.assignment\.interval\.ms|assignors|migration\.policy)",
    r"group\.initial\.rebalance\.delay\.ms",
    r"group\.share\.max\.(delivery\.count\.limit|partition\.max\.record\.locks|record\.lock\.duration\.ms)",
    r"leader\.imbalance\.check\.interval\.seconds",
    r"log\.(cleaner\.enable|flush\.scheduler\.interval\.ms|roll\.hours)",
    r"log\.retention\.(check\.interval\.ms|hours|minutes)",
    r"max\.(incremental\.fetch\.session\.cache\.slots|request\.partition\.size\.limit)",
    r"metadata\.log\.max\.(record\.bytes\.between\.snapshots|snapshot\.interval\.ms)",
    r"num\.partitions",
    r"offset\.metadata\.max\.bytes",
    r"offsets\.(commit\.timeout\.ms|retention\.(check\.interval\.ms|minutes))",
    r"offsets\.topic\.(num\.partitions|replication\.factor|segment\.bytes)",
    r"replica\.(lag\.time\.max\.ms|selector\.class)",
    r"socket\.request\.max\.bytes",
)

MEANT: tuple[Difference, ...] = (
    Difference(
        (
            Row(
                Subject.SETTINGS,
                "`flush.messages`, `log.flush.interval.messages`",
                "The default is 1, so every batch is synced to disk before it is acknowledged. Kafka's is "
                "9223372036854775807.",
                "What is acknowledged survives a power cut. You can set Kafka's value for a topic or a broker.",
            ),
            Row(
                Subject.SETTINGS,
                "DescribeConfigs",
                "It also lists Chronik's own [settings](settings.md): `chronik.*`, and those of the log, the metrics, "
                "the console, the search port, the schema registry, the REST port, the start and the shutdown. "
                "Topics also have the keys `confluent.*` of schema validation.",
            ),
            Row(
                Subject.TIERS,
                "`follower.fetch.last.tiered.offset.enable`",
                "The default is true. Kafka's is false.",
                "A new replica copies only what the bucket lacks.",
            ),
            Row(
                Subject.CLUSTER,
                "ApiVersions",
                "It lists the feature `chronik.version`.",
            ),
            Row(
                Subject.SETTINGS,
                "DescribeConfigs",
                "A key of a group that has no key of the broker behind it lists no default among its synonyms.",
            ),
            Row(
                Subject.SHARES,
                "`share.coordinator.state.topic.segment.bytes`",
                "The default is 8 MiB, and `__share_group_state` is compacted. Kafka's default is 100 MiB, and a "
                "job trims the topic.",
                "A new coordinator has little to load.",
            ),
        ),
        (
            r"\.synonyms\[(share|errors)\.",
            r"^keys of groups: .*, errors\.deadletterqueue\..*: default$",
            r"^keys of groups: .*, share\.(auto\.offset\.reset|isolation\.level|renew\..*): default$",
            r", share\.coordinator\.state\.topic\.segment\.bytes: default$",
            r"configs\[flush\.messages\]",
            r", (log\.flush\.interval|flush)\.messages: ",
            r"^keys of brokers: .*, follower\.fetch\.last\.tiered\.offset\.enable: default$",
            r"configs\[(chronik|confluent\.(key|value))\.",
            r", (chronik|confluent\.(key|value))\.",
            rf"^keys of brokers: .*, ({'|'.join(OF_THE_PROCESS)}): ",
            r"Features\[chronik\.version\]",
        ),
    ),
    Difference(
        (
            Row(
                Subject.TRANSACTIONS,
                "WriteTxnMarkers",
                "A late copy of a marker is refused.",
                "It must not end a later [transaction](../use/transactions.md).",
            ),
            Row(
                Subject.TRANSACTIONS,
                "WriteTxnMarkers",
                "An administrator's marker gets INVALID_REQUEST if its coordinator epoch is higher than that of the "
                "producer's last marker, and than that of the oldest transaction coordinator.",
                "It could fence the coordinator, and the producer's next transaction would never end.",
            ),
            Row(
                Subject.TRANSACTIONS,
                "WriteTxnMarkers",
                "The response has one result for each marker.",
            ),
            Row(
                Subject.TRANSACTIONS,
                "WriteTxnMarkers",
                "A negative producer id is refused.",
            ),
            Row(
                Subject.TRANSACTIONS,
                "InitProducerId",
                "A request with a stale epoch leaves the open transaction alone.",
                "A fenced producer must not end its successor's transaction.",
            ),
            Row(
                Subject.TRANSACTIONS,
                "Requests to the transaction coordinator",
                "While the previous transaction is still ending, a request waits up to 100 ms before it gets "
                "CONCURRENT_TRANSACTIONS.",
                "The client does not have to retry.",
            ),
            Row(
                Subject.CLUSTER,
                "UpdateFeatures",
                "Version 0 can lower a feature level.",
            ),
        ),
        (r"UpdateFeatures v0, down: errorCode$",),
    ),
    Difference(
        (
            Row(
                Subject.MISSING,
                "SaslHandshake",
                "There is no Kerberos authentication (GSSAPI).",
            ),
            Row(
                Subject.SETTINGS,
                "`sasl.*`",
                "The keys of [authentication](../operate/logins.md) are read only at the start.",
            ),
            Row(
                Subject.MISSING,
                "`max.connection.creation.rate`",
                "A limit is refused. Use the quota `connection_creation_rate`.",
            ),
            Row(
                Subject.MISSING,
                "`max.decompressed.message.bytes`",
                "A limit is refused. Limit the compressed size with `max.message.bytes`.",
            ),
        ),
        (
            r"^keys of brokers: .*, (ssl|sasl|principal)\..*: takes",
            r", max\.(connection\.creation\.rate|decompressed\.message\.bytes): takes",
            r"^keys of brokers: .*, sasl\.(enabled\.mechanisms|jaas\.config|mechanism\.inter\..*): changes",
        ),
    ),
    Difference(
        (
            Row(
                Subject.CLUSTER,
                "AddRaftVoter, RemoveRaftVoter",
                "They are not served.",
                "The controller [chooses the voters](../operate/membership.md#voters).",
            ),
            Row(
                Subject.CLUSTER,
                "UnregisterBroker",
                "A broker that has replicas is not unregistered.",
            ),
            Row(
                Subject.RECORDS,
                "Fetch",
                "On a listener for clients, a request with a replica id is served like a consumer's. It needs "
                "ClusterAction, as in Kafka.",
            ),
        ),
        (
            apis(80, 81),
            r"eatures\[(kraft|eligible\.leader\.replicas)\.version\]",
            r"DescribeQuorum .*(replicaDirectoryId|lastFetchTimestamp|listeners)",
            r", as a follower that is none: ",
        ),
    ),
    Difference(
        (
            Row(
                Subject.TOPICS,
                "Metadata",
                "A topic that the request auto-creates is in the response. Kafka answers UNKNOWN_TOPIC_OR_PARTITION.",
                "The client does not have to retry.",
            ),
            Row(
                Subject.TOPICS,
                "ConsumerGroupHeartbeat",
                "A member whose group does not exist, or is a classic group, gets UNKNOWN_MEMBER_ID. Kafka answers "
                "GROUP_ID_NOT_FOUND.",
                "The member rejoins instead of failing, for example after a [restore](../operate/backup.md).",
            ),
            Row(
                Subject.STREAMS,
                "StreamsGroupHeartbeat",
                "A member whose group does not exist gets UNKNOWN_MEMBER_ID. Kafka answers GROUP_ID_NOT_FOUND.",
                "The member rejoins instead of failing.",
            ),
            Row(
                Subject.STREAMS,
                "StreamsGroupHeartbeat",
                "While internal topics are being created or the first assignment is delayed, the response names a "
                "shorter heartbeat interval.",
                "The application starts sooner.",
            ),
            Row(
                Subject.STREAMS,
                "StreamsGroupHeartbeat",
                "A member that reports its tasks gets its assignment again if they differ from it, or if its epoch "
                "has grown. Kafka sends an assignment once.",
                "After a lost response, a member neither misses a task nor begins one that another member has.",
            ),
            Row(
                Subject.STREAMS,
                "StreamsGroupHeartbeat",
                "A new topology for an empty group is [accepted](../use/streams.md). Kafka refuses it.",
            ),
            Row(
                Subject.SHARES,
                "ShareGroupHeartbeat",
                "While a member waits for its first partitions, the response names a heartbeat interval of 100 ms.",
                "It gets its first records sooner.",
            ),
            Row(
                Subject.SHARES,
                "ShareGroupHeartbeat",
                "A member needs Read on its topics to join. Kafka asks for that only in a fetch.",
                "A join gives the group a start offset, which retention and `group redrive` go by.",
            ),
        ),
        (
            r"StreamsGroupHeartbeat v\d, a group that is not there: errorCode$",
            r"StreamsGroupHeartbeat .*: heartbeatIntervalMs$",
            r"StreamsGroupHeartbeat v\d, (has given it up|a warm-up task): (active|standby|warmup)Tasks$",
            r", another topology for an empty group: |ListGroups .*groups\[streams-groups-more-than-",
            r"^topics: describe: Metadata .*, made by asking: topics.*errorCode",
            r"ConsumerGroupHeartbeat v\d+, (a group that is not there|a stranger of the other protocol): errorCode$",
        ),
    ),
    Difference(
        (
            Row(
                Subject.ANY,
                "Produce, Fetch, JoinGroup, IncrementalAlterConfigs and others",
                "A request that makes Kafka fail with UNKNOWN_SERVER_ERROR is served, or refused with a code that "
                "says why.",
                "Clients take that code for a fault of the server, and retry.",
            ),
            Row(
                Subject.SHARES,
                "ShareGroupHeartbeat and the requests for offsets",
                "The refusal of an empty group id has no message.",
            ),
        ),
        (r", an unknown isolation level: connection$", r"ShareGroup\w+ v\d, no group: errorMessage$"),
        kafka="-1 ",
    ),
    Difference(
        (
            Row(
                Subject.ANY,
                "Any API",
                "For a topic, partition or group that a request repeats, the number of results may differ from "
                "Kafka's.",
                "The size of a response stays bounded.",
            ),
        ),
        (r", (one \w+|the same) twice: ",),
    ),
    Difference(
        (
            Row(
                Subject.RECORDS,
                "Produce",
                "A batch whose offsets have gaps or repeat is refused. Kafka stores it.",
                "Consumers would fail on it later.",
            ),
            Row(
                Subject.RECORDS,
                "Produce",
                "A batch that claims to have the broker's timestamps (LogAppendTime) is refused. Kafka stores it.",
                "Only the broker may set these.",
            ),
            Row(
                Subject.RECORDS,
                "Produce",
                "A batch with extra bytes after it, or after its compressed records, is refused. Kafka stores it.",
                "Consumers would fail on it later.",
            ),
            Row(
                Subject.TOPICS,
                "CreateTopics",
                "Topics in one request whose names collide in metrics (`a.b` and `a_b`) are refused. Kafka creates "
                "them.",
                "Their metrics would mix.",
            ),
        ),
        (
            r", (offsets with a gap|one offset twice|names that collide in metrics): ",
            r", (bytes behind the batch|stamped with append time): ",
        ),
    ),
    Difference(
        (
            Row(
                Subject.RECORDS,
                "ListOffsets",
                "A deleted record is never returned as the one with the largest timestamp. Kafka can return it.",
                "The client could not read it.",
            ),
            Row(
                Subject.RECORDS,
                "Produce",
                "The response to a retried batch does not claim that the broker has set its timestamp. Kafka's does.",
                "The client would report a wrong timestamp.",
            ),
            Row(
                Subject.SHARES,
                "ShareAcknowledge, ShareFetch",
                "An acknowledgement of a finished record gets INVALID_RECORD_STATE, also below the start offset. "
                "Kafka confirms it there.",
                "A member whose lock has ended would take its acknowledgement for the one that counts.",
            ),
            Row(
                Subject.SHARES,
                "DescribeShareGroupOffsets",
                "The start offset is the first unfinished record. Kafka's is that from before the last "
                "acknowledgement.",
            ),
            Row(
                Subject.SHARES,
                "ShareFetch",
                "Version 1 acquires at most MaxRecords. Kafka rounds up to the end of a batch.",
                "librdkafka has no `record_limit`, so a worker with slow jobs would lock a whole batch.",
            ),
            Row(Subject.SHARES, "ReadShareGroupState", "It needs no leader epoch.", "A backup fences no leader."),
        ),
        (
            r"ReadShareGroupState v0, without a leader epoch: .*errorCode$",
            r", below the start offset: .*errorCode$",
            r"ShareFetch v1, (rounded up to a batch|accepts, and gets the released record): ",
            # These meet the record that version 1 has not acquired.
            r", ((its own and )?of another member|a part of a batch|ends): .*acknowledgements-oldest-queue",
            r"DescribeShareGroupOffsets v\d, (with (finished|two) records.*|at the end): .*startOffset$",
            r", the largest time of what is gone: ",
            r", the first again: .*logAppendTimeMs$",
        ),
    ),
    Difference(
        (
            Row(
                Subject.SETTINGS,
                "AlterConfigs, IncrementalAlterConfigs",
                "Most broker settings that have an effect change [without a restart](../operate/configure.md). In "
                "Kafka many of them are read-only.",
            ),
            Row(
                Subject.SETTINGS,
                "AlterConfigs, IncrementalAlterConfigs",
                "Some values, such as thread counts, are checked only against the rule of their key. Kafka also "
                "compares them with other settings and with the current value.",
            ),
            Row(
                Subject.SETTINGS,
                "`message.max.bytes`, `max.message.bytes`",
                "A value above the largest request is refused.",
                "Such a batch could never arrive.",
            ),
            Row(
                Subject.SETTINGS,
                "Keys of Kafka 3",
                "They are accepted.",
                "Your files keep working.",
            ),
            Row(
                Subject.SETTINGS,
                "`listeners`, `listener.security.protocol.map`",
                "They are read only at the start.",
            ),
            Row(
                Subject.SETTINGS,
                "`config.providers`",
                "Providers are asked only at the start. A value that you set later is taken as it is written.",
            ),
            Row(
                Subject.SETTINGS,
                "`config.providers`",
                "Only the three providers that come with Kafka exist.",
            ),
            Row(
                Subject.SETTINGS,
                "`config.providers`",
                "A variable for which its provider has no value stops the start.",
            ),
            Row(
                Subject.TELEMETRY,
                "IncrementalAlterConfigs",
                "APPEND and SUBTRACT work on the `metrics` of a subscription. Kafka refuses them.",
            ),
            Row(
                Subject.TELEMETRY,
                "GetTelemetrySubscriptions",
                "Without a subscription, the subscription id is 0.",
                "librdkafka logs a line for any other.",
            ),
            Row(
                Subject.TELEMETRY,
                "GetTelemetrySubscriptions",
                "It asks for cumulative values. Kafka asks for deltas.",
                "A node keeps only the [last push](../operate/client-metrics.md) of a client.",
            ),
            Row(
                Subject.TELEMETRY,
                "ApiVersions",
                "It always lists GetTelemetrySubscriptions and PushTelemetry. Kafka needs a plug-in for them.",
            ),
        ),
        (
            r"^client metrics: .*, (one more prefix|one less|the prefixes): ",
            r"GetTelemetrySubscriptions .*(: deltaTemporality|, without a subscription: subscriptionId)$",
            rf"^keys of brokers: .*, ({'|'.join(LIVE)}): (changes|takes)",
            r", streams\.rack\.aware\.assignment\.tags: takes\.x,x$",
            r", (message\.max|max\.message)\.bytes: takes",
            rf"^keys of brokers: .*, ({'|'.join(LOOSE)}): takes",
            rf"^keys of brokers: .*, ({'|'.join(EARLIER)}): ",
            r"^keys of brokers: .*, (listeners|listener\.security\.protocol\.map|node\.id|process\.roles): ",
        ),
    ),
)


def page() -> str:
    """The page of what is meant to differ."""
    return render([row for one in MEANT for row in one.rows])


if __name__ == "__main__":
    PAGE.write_text(page())

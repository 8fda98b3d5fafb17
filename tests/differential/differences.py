"""What Chronik means to answer otherwise than Apache Kafka: `python -m differential.differences` writes the page."""

import re
from dataclasses import dataclass

from clients.harness import REPOSITORY

PAGE = REPOSITORY / "docs/reference/differences.md"
# More would be another protocol.
MOST = 10


@dataclass(frozen=True)
class Difference:
    """One row: what differs, why it stays, and which answers it covers."""

    what: str
    why: str
    # Patterns of "scenario: API vN, what is special: field".
    covers: tuple[str, ...] = ()
    # How Kafka's answer begins, wherever it stands.
    kafka: str | None = None

    def explains(self, place: str, kafka: str) -> bool:
        """Whether the row is about this field, which Kafka answers so."""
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
    r"log\.local\.retention\.ms",
    r"max\.connections\.per\.ip\.overrides",
    r"metric\.reporters",
    r"cordoned\.log\.dirs",
    r"group\..*\.assignment\.interval\.ms",
)
# Kafka 4.3 has no such settings, or does not tell of them.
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
        "`flush.messages` and `log.flush.interval.messages` are 1 by default, not 9223372036854775807. Settings that "
        "begin with `chronik.`, and the feature `chronik.version`, are about what Kafka does not have. "
        "ApiVersions has version 5, as in Kafka 4.4.",
        "What is acknowledged is on disk. A topic or a broker can be set to Kafka's way.",
        (
            r"configs\[flush\.messages\]",
            r", (log\.flush\.interval|flush)\.messages: ",
            r"configs\[chronik\.",
            r", chronik\.",
            r"Features\[chronik\.version\]",
            apis(18) + r"\.maxVersion",
        ),
    ),
    Difference(
        "A late copy of a transaction's marker is refused. An InitProducerId with a stale epoch leaves the open "
        "transaction alone. A request that meets the end of a transaction waits up to 100 ms before it gets "
        "CONCURRENT_TRANSACTIONS. WriteTxnMarkers has one result for each marker, and refuses negative producer ids. "
        "Version 0 of UpdateFeatures can lower a level.",
        "Neither a late marker nor a fenced producer ends a [transaction](../use/transactions.md) that is not its own, and a "
        "client that waits need not ask again.",
        (r"UpdateFeatures v0, down: errorCode$",),
    ),
    Difference(
        "There are no logins by Kerberos, share groups, groups of the streams protocol, or metrics that clients send. "
        "The keys of [logins](../operate/logins.md) are read at the start only.",
        "They are not built yet. Kafka Streams works with the classic protocol.",
        (
            apis(*range(76, 80), *range(83, 93)),
            r"^keys of brokers: .*, (ssl|sasl|principal)\..*: takes",
            r"^keys of brokers: .*, sasl\.(enabled\.mechanisms|jaas\.config|mechanism\.inter\..*): changes",
            r"eatures\[(share|streams)\.version\]",
            r"configs\[(share|streams)\.",
            r"^keys of groups: .*, (share|streams)\.",
            r", client metrics",
        ),
    ),
    Difference(
        "Voters are not added or removed by hand, and a broker with replicas is not unregistered. A Fetch that names "
        "a replica id on a listener for clients is served as that of a consumer.",
        "The controller chooses the voters.",
        (
            apis(80, 81),
            r"eatures\[(kraft|eligible\.leader\.replicas)\.version\]",
            r"DescribeQuorum .*(replicaDirectoryId|lastFetchTimestamp|listeners)",
            r", as a follower that is none: ",
        ),
    ),
    Difference(
        "A topic that is made because somebody asks for it is in the answer. Kafka answers UNKNOWN_TOPIC_OR_PARTITION. "
        "A member whose consumer group is not there, or is a classic one, gets UNKNOWN_MEMBER_ID for its heartbeat. "
        "Kafka answers GROUP_ID_NOT_FOUND.",
        "The client need not ask again. The member joins again instead of ending, as after a [restore](../operate/backup.md).",
        (
            r"^topics: describe: Metadata .*, made by asking: topics.*errorCode",
            r"ConsumerGroupHeartbeat v\d+, (a group that is not there|a stranger of the other protocol): errorCode$",
        ),
    ),
    Difference(
        "What makes Kafka fail with UNKNOWN_SERVER_ERROR is answered, or refused with a code that says why.",
        "Clients take that code for a fault of the server, and ask again.",
        (r", an unknown isolation level: connection$",),
        kafka="-1 ",
    ),
    Difference(
        "What a request names twice can be answered once where Kafka answers twice, and the other way round.",
        "The size of an answer has a bound. No client asks twice.",
        (r", (one \w+|the same) twice: ",),
    ),
    Difference(
        "Batches are refused whose offsets have gaps or repeat, that claim to be stamped by the broker, or that bytes "
        "follow, compressed records included; and topics in one request that collide in metrics.",
        "Kafka stores them, and readers or metrics trip over them later.",
        (
            r", (offsets with a gap|one offset twice|names that collide in metrics): ",
            r", (bytes behind the batch|stamped with append time): ",
        ),
    ),
    Difference(
        "A record that was deleted is not named as the newest, and a repeated batch not as stamped by the broker.",
        "Kafka says so, and clients would believe it.",
        (r", the largest time of what is gone: ", r", the first again: .*logAppendTimeMs$"),
    ),
    Difference(
        "Most broker settings that have an effect change [without a restart](../operate/configuration.md), and are not read-only "
        "as in Kafka. Other values are held to the rule of their setting alone, not to other settings or to what the "
        "broker does just now; but a batch can not be allowed to be larger than a request. Settings of earlier "
        "versions are known. `listeners` are read once, and so is what config providers have: a value that is set "
        "later is taken as it is written. They are the three that come with Kafka, and a start is refused when one "
        "has no value for a variable.",
        "A setting costs no restart, a file made for Kafka 3 keeps working, and what could never work is refused when "
        "it is set.",
        (
            rf"^keys of brokers: .*, ({'|'.join(LIVE)}): (changes|takes)",
            r", (message\.max|max\.message)\.bytes: takes",
            rf"^keys of brokers: .*, ({'|'.join(LOOSE)}): takes",
            rf"^keys of brokers: .*, ({'|'.join(EARLIER)}): ",
            r"^keys of brokers: .*, (listeners|listener\.security\.protocol\.map|node\.id|process\.roles): ",
        ),
    ),
)

HEAD = """# Differences from Apache Kafka

<!-- Written by PYTHONPATH=tests python -m differential.differences. Do not edit. -->

Every request that Chronik serves is put to Apache Kafka 4.3.1 as well: good and bad ones, in the newest, the oldest and
a middle version, and every key of a setting with values at the edges of its rule (`tests/run --long differential`).
The answers are the same but for ids, times, the number at which epochs of leaders, coordinators and groups begin,
the words of refusals, and these:
"""


def page() -> str:
    """The page of what is meant to differ."""
    rows = [f"| {one.what} | {one.why} |" for one in MEANT]
    return "\n".join([HEAD, "| What differs | Why |", "| --- | --- |", *rows]) + "\n"


if __name__ == "__main__":
    PAGE.write_text(page())

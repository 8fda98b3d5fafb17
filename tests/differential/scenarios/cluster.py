"""The cluster itself: versions, brokers, its quorum, and what there is not in a cluster without security."""

from support.exchange import Request
from support.requests import ask


def versions(about: str, name: str, version: str) -> Request:
    # Older versions say nothing of the software.
    since = 0 if name and version and " " not in name else 3
    return Request("ApiVersions", about, {"clientSoftwareName": name, "clientSoftwareVersion": version}, since=since)


def meaning(about: str, **whom: object) -> Request:
    return Request("ApiVersions", about, {"clientSoftwareName": "a", "clientSoftwareVersion": "1", **whom}, since=5)


def quotas(about: str, *components: tuple[str, int, str | None], strict: bool = False) -> Request:
    wanted = [{"entityType": kind, "matchType": match, "match": name} for kind, match, name in components]
    return ask("DescribeClientQuotas", about, components=wanted, strict=strict)


def quorum(about: str, name: str, *partitions: int) -> Request:
    wanted = [{"topicName": name, "partitions": [{"partitionIndex": one} for one in partitions]}]
    return ask("DescribeQuorum", about, topics=wanted)


SCENARIOS = {
    "versions": [
        versions("what is served", "differential", "1.0"),
        versions("software without a name", "", "1.0"),
        versions("software with a strange name", "a b", "1.0"),
        versions("software without a version", "differential", ""),
        meaning("another cluster", clusterId="other", nodeId=1),
        meaning("a cluster without a node", clusterId="other"),
        meaning("a node without a cluster", nodeId=1),
    ],
    "brokers": [
        ask("DescribeCluster", "brokers"),
        ask("DescribeCluster", "with authorized operations", includeClusterAuthorizedOperations=True),
        ask("DescribeCluster", "controllers, asked of a broker", endpointType=2),
        ask("DescribeCluster", "an unknown kind", endpointType=7),
        ask("DescribeCluster", "with fenced brokers", includeFencedBrokers=True),
        quorum("of the metadata", "__cluster_metadata", 0),
        quorum("of another partition", "__cluster_metadata", 1),
        quorum("of another topic", "~other", 0),
        ask("DescribeQuorum", "of nothing", topics=[]),
        ask("UnregisterController", "one that is not there", controllerId=77),
        ask("UnregisterController", "the active one", controllerId=1),
    ],
    "quotas and passwords": [
        quotas("all"),
        quotas("of a user", ("user", 0, "~nobody")),
        quotas("of all users", ("user", 2, None)),
        quotas("of the default user", ("user", 1, None)),
        quotas("of a user and a client, strictly", ("user", 0, "~nobody"), ("client-id", 2, None), strict=True),
        quotas("of a user without a name", ("user", 0, None)),
        quotas("of an unknown kind", ("planet", 0, "earth")),
        quotas("of no kind", ("", 0, "earth")),
        quotas("one kind twice", ("user", 0, "a"), ("user", 0, "b")),
        quotas("matched in an unknown way", ("user", 7, "a")),
        ask("DescribeUserScramCredentials", "all", users=None),
        ask("DescribeUserScramCredentials", "none", users=[]),
        ask("DescribeUserScramCredentials", "unknown", users=[{"name": "~nobody"}]),
        ask("DescribeUserScramCredentials", "one twice", users=[{"name": "~nobody"}, {"name": "~nobody"}]),
        ask("DescribeUserScramCredentials", "without a name", users=[{"name": ""}]),
    ],
}

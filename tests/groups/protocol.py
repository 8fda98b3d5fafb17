"""The requests of group members as dictionaries, with every field open to lies."""

from typing import Any, NamedTuple

# Of the classic protocol, the last versions that are not flexible.
VERSIONS = {"FindCoordinator": 2, "JoinGroup": 5, "SyncGroup": 3, "Heartbeat": 3, "OffsetCommit": 7, "OffsetFetch": 5}
# The first flexible version of OffsetCommit.
LONG_COMMIT_VERSION = 8

NONE = 0
UNKNOWN_TOPIC_OR_PARTITION = 3
OFFSET_METADATA_TOO_LARGE = 12
ILLEGAL_GENERATION = 22
INCONSISTENT_GROUP_PROTOCOL = 23
INVALID_GROUP_ID = 24
UNKNOWN_MEMBER_ID = 25
INVALID_SESSION_TIMEOUT = 26
REBALANCE_IN_PROGRESS = 27
MEMBER_ID_REQUIRED = 79
INVALID_REGULAR_EXPRESSION = 128


PROTOCOL = "range"
SESSION_TIMEOUT_MS = 30_000
REBALANCE_TIMEOUT_MS = 60_000
Body = dict[str, Any]


class Identity(NamedTuple):
    """Who a member says it is."""

    group: str
    generation: int = -1
    member: str = ""


class Joined(NamedTuple):
    """An answer to JoinGroup."""

    error: int
    generation: int
    leader: str
    member: str
    members: list[str]


def join(
    group: str,
    member: str = "",
    metadata: bytes = b"",
    protocol_type: str = "consumer",
    session_timeout_ms: int = SESSION_TIMEOUT_MS,
    rebalance_timeout_ms: int = REBALANCE_TIMEOUT_MS,
) -> Body:
    timeouts = {"sessionTimeoutMs": session_timeout_ms, "rebalanceTimeoutMs": rebalance_timeout_ms}
    protocols = {"protocolType": protocol_type, "protocols": [{"name": PROTOCOL, "metadata": metadata}]}
    return {"groupId": group, "memberId": member} | timeouts | protocols


def joined(answer: Body) -> Joined:
    members = [one["memberId"] for one in answer["members"]]
    return Joined(answer["errorCode"], answer["generationId"], answer["leader"], answer["memberId"], members)


def sync(who: Identity, assignments: dict[str, bytes]) -> Body:
    """Only a leader has assignments."""
    return heartbeat(who) | {"assignments": [{"memberId": it, "assignment": own} for it, own in assignments.items()]}


def heartbeat(who: Identity) -> Body:
    return {"groupId": who.group, "generationId": who.generation, "memberId": who.member}


def commit(who: Identity, topic: str, offsets: dict[int, int], metadata: str = "") -> Body:
    """Generation -1 without a member commits from outside."""
    rows = [{"partitionIndex": it, "committedOffset": offsets[it], "committedMetadata": metadata} for it in offsets]
    member = {"groupId": who.group, "generationIdOrMemberEpoch": who.generation, "memberId": who.member}
    return member | {"topics": [{"name": topic, "partitions": rows}]}


def by_partition(answer: Body, field: str) -> dict[int, Any]:
    """One field of each partition in an answer to OffsetCommit or OffsetFetch."""
    return {row["partitionIndex"]: row[field] for topic in answer["topics"] for row in topic["partitions"]}

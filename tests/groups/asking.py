"""One question after the other over one connection, as a member of a group or from outside."""

from groups import protocol
from groups.protocol import Identity, Joined
from support.codes import NO_COORDINATOR, final_code
from support.exchange import error_codes
from support.messages import ApiConnection

READY_DEADLINE_S = 30.0
ANSWER_DEADLINE_S = 60.0


class Asker(ApiConnection):
    """The requests of groups. A number that a method returns is an error code."""

    def __init__(self, port: int, timeout_s: float = ANSWER_DEADLINE_S, versions: dict[str, int] = protocol.VERSIONS):
        super().__init__(port, timeout_s, versions)

    def find_coordinator(self, group: str) -> int:
        return self.ask("FindCoordinator", key=group)["errorCode"]

    def join(self, group: str, **fields) -> Joined:
        """One JoinGroup, answered with MEMBER_ID_REQUIRED or when the group has its generation."""
        return protocol.joined(self.ask("JoinGroup", **protocol.join(group, **fields)))

    def sync(self, who: Identity, assignments: dict[str, bytes]) -> tuple[int, bytes]:
        answer = self.ask("SyncGroup", **protocol.sync(who, assignments))
        return answer["errorCode"], answer["assignment"]

    def heartbeat(self, who: Identity) -> int:
        return self.ask("Heartbeat", **protocol.heartbeat(who))["errorCode"]

    def leave(self, who: Identity) -> int:
        member = {"memberId": who.member}
        return self.ask("LeaveGroup", groupId=who.group, memberId=who.member, members=[member])["errorCode"]

    def commit(self, who: Identity, topic: str, offsets: dict[int, int], metadata: str = "") -> dict[int, int]:
        answer = self.ask("OffsetCommit", **protocol.commit(who, topic, offsets, metadata))
        return protocol.by_partition(answer, "errorCode")

    def long_commit(self, who: Identity, topic: str, partition: int, offset: int, metadata: str) -> int:
        """A commit in the first version whose strings say their length in as many bytes as it takes."""
        body = protocol.commit(who, topic, {partition: offset}, metadata)
        (error,) = error_codes(self.ask("OffsetCommit", protocol.LONG_COMMIT_VERSION, **body))
        return error

    def fetch(self, group: str, topic: str, partitions: int, field: str = "committedOffset") -> tuple[int, dict]:
        """The error, and this field of those of the first so many partitions that have a commit."""
        answer = self.ask("OffsetFetch", groupId=group, topics=[{"name": topic, "partitionIndexes": range(partitions)}])
        offsets, fields = (protocol.by_partition(answer, it) for it in ("committedOffset", field))
        error = answer.get("errorCode") or next(filter(None, error_codes(answer)), protocol.NONE)
        return error, {index: fields[index] for index, offset in offsets.items() if offset >= 0}

    def consumer_heartbeat(self, group: str, member: str, epoch: int, regex: str | None) -> int:
        """Joins with a subscription by pattern, or changes to one."""
        body = {"groupId": group, "memberId": member, "memberEpoch": epoch, "subscribedTopicRegex": regex}
        body |= {"rebalanceTimeoutMs": protocol.REBALANCE_TIMEOUT_MS, "topicPartitions": []}
        return self.ask("ConsumerGroupHeartbeat", 1, **body)["errorCode"]


class Alone(Asker):
    """The only member of its group: joined, assigned and honest."""

    def __init__(self, port: int, group: str, assignment: bytes = b"all"):
        super().__init__(port)
        first = self.join(group)
        assert first.error == protocol.MEMBER_ID_REQUIRED, first
        joined = self.join(group, member=first.member)
        assert joined.error == protocol.NONE and joined.leader == joined.member, joined
        self.who = Identity(group, joined.generation, joined.member)
        assert self.sync(self.who, {joined.member: assignment}) == (protocol.NONE, assignment)

    def is_well(self) -> bool:
        """Still a member of the same generation."""
        return self.heartbeat(self.who) == protocol.NONE


def wait_for_coordinators(port: int, groups: list[str]) -> None:
    """Returns once all these groups can be asked: their topic is there, and loaded."""
    with Asker(port) as asker:
        for group in groups:
            ask = lambda group=group: asker.find_coordinator(group) or asker.fetch(group, "none", 1)[0]
            assert final_code(ask, READY_DEADLINE_S, NO_COORDINATOR) == protocol.NONE

"""Groups of the classic protocol, and offsets, which all groups have."""

from typing import Any

from support.exchange import AnswerOf, Kept, LeaderEpoch, Request, TopicId
from support.requests import NEVER_USED, ask, create, topic

GROUP_KEY = 0
LONG_MS = 300_000
# The version of JoinGroup that has instances.
STATIC_MEMBERS_SINCE = 5


def join(about: str, group: str, member: Any = "", keep: dict | None = None, **more: Any) -> Request:
    own = {field: more.pop(field) for field in ("on", "later") if field in more}
    if "groupInstanceId" in more:
        own["since"] = STATIC_MEMBERS_SINCE
    body = {
        "groupId": group,
        "memberId": member,
        "sessionTimeoutMs": LONG_MS,
        "rebalanceTimeoutMs": LONG_MS,
        "protocolType": "consumer",
        "protocols": [{"name": "range", "metadata": b"\0\1"}],
    }
    return Request("JoinGroup", about, body | more, keep=keep or {}, **own)


def joined(group: str, name: str, **more: Any) -> list[Request]:
    """A member that has joined in every version: the newer ones ask it to come again with its id."""
    keep = {name: ("memberId",), f"{name}'s generation": ("generationId",)}
    return [
        join(f"{name}, first", group, keep=keep, **more),
        join(f"{name}, with its id", group, Kept(name), keep=keep, **more),
    ]


def sync(about: str, group: str, member: Any, generation: Any, **more: Any) -> Request:
    own = {field: more.pop(field) for field in ("on", "later") if field in more}
    body = {"groupId": group, "memberId": member, "generationId": generation, "assignments": []}
    if isinstance(member, Kept):
        body["assignments"] = [{"memberId": member, "assignment": b"\1\2\3"}]
    return Request("SyncGroup", about, body | {"protocolType": "consumer", "protocolName": "range"} | more, **own)


def beat(about: str, group: str, member: Any, generation: Any, **more: Any) -> Request:
    return ask("Heartbeat", about, groupId=group, memberId=member, generationId=generation, **more)


def leave(about: str, group: str, *members: Any, instance: str | None = None) -> Request:
    leaving = [{"memberId": member, "groupInstanceId": instance} for member in members]
    return ask("LeaveGroup", about, groupId=group, memberId=members[0] if members else "", members=leaving)


def commit(
    about: str, group: str, name: str, offset: int, partition: int = 0, text: str | None = "", **more
) -> Request:
    wanted = [{"partitionIndex": partition, "committedOffset": offset, "committedMetadata": text}]
    wanted[0] |= {field: more.pop(field) for field in ("committedLeaderEpoch",) if field in more}
    topics = [{"name": name, "topicId": TopicId(name), "partitions": wanted}]
    return ask("OffsetCommit", about, groupId=group, topics=topics, **({"memberId": ""} | more))


def committed(about: str, group: str, name: str | None, *partitions: int, **more: Any) -> Request:
    """One group's offsets of a topic, or all there are."""
    wanted = None
    if name is not None:
        wanted = [{"name": name, "partitionIndexes": list(partitions)}]
    by_id = wanted and [one | {"topicId": TopicId(name)} for one in wanted]
    groups = [{"groupId": group, "topics": by_id, **more}]
    # The first version can not ask for all.
    return Request("OffsetFetch", about, {"groupId": group, "topics": wanted, "groups": groups}, since=2)


def forget(about: str, group: str, name: str, *partitions: int) -> Request:
    wanted = [{"name": name, "partitions": [{"partitionIndex": one} for one in partitions]}]
    return ask("OffsetDelete", about, groupId=group, topics=wanted)


def find(about: str, *keys: str, kind: int = GROUP_KEY) -> Request:
    return ask("FindCoordinator", about, key=keys[0] if keys else "", keyType=kind, coordinatorKeys=list(keys))


def describe(about: str, *groups: str, **more: Any) -> Request:
    return ask("DescribeGroups", about, groups=list(groups), **more)


def remove(about: str, *groups: str) -> Request:
    return ask("DeleteGroups", about, groupsNames=list(groups))


FIRST, SECOND = Kept("first"), Kept("second")
GENERATION = Kept("first's generation")
KEEP_SECOND = {"second": ("memberId",)}
REBALANCE_IN_PROGRESS = 27

SCENARIOS = {
    "coordinators": [
        find("of a group", "~group"),
        find("of two groups", "~group", "~other"),
        find("of a group without a name", ""),
        find("of nothing"),
        find("of an unknown kind", "~group", kind=7),
        find("of a share group, badly named", "~group", kind=2),
    ],
    "one member": [
        *joined("~group", "first"),
        beat("before there is an assignment", "~group", FIRST, GENERATION),
        describe("a group that waits for an assignment", "~group"),
        sync("its assignment", "~group", FIRST, GENERATION),
        sync("its assignment again", "~group", FIRST, GENERATION),
        sync("of another protocol", "~group", FIRST, GENERATION, protocolName="other"),
        sync("of another kind", "~group", FIRST, GENERATION, protocolType="other"),
        sync("of an old generation", "~group", FIRST, 0),
        sync("of a stranger", "~group", "stranger", GENERATION),
        sync("of a group that is not there", "~nobody", "stranger", 1),
        sync("without a group", "", "stranger", 1),
        beat("in time", "~group", FIRST, GENERATION),
        beat("of an old generation", "~group", FIRST, 0),
        beat("of a future generation", "~group", FIRST, 99),
        beat("of a stranger", "~group", "stranger", GENERATION),
        beat("of a group that is not there", "~nobody", "stranger", 1),
        beat("without a group", "", "stranger", 1),
        beat("of an unknown instance", "~group", FIRST, GENERATION, groupInstanceId="~instance"),
        describe("a group with a member", "~group"),
        describe("with authorized operations", "~group", includeAuthorizedOperations=True),
        describe("a group that is not there", "~nobody"),
        describe("a group without a name", ""),
        describe("one group twice", "~group", "~group"),
        describe("nothing"),
        ask("ConsumerGroupDescribe", "a group of the other protocol", groupIds=["~group"]),
        ask(
            "ConsumerGroupHeartbeat",
            "a stranger of the other protocol",
            groupId="~group",
            memberId="x" * 22,
            memberEpoch=5,
        ),
        join("with other protocols", "~group", protocols=[{"name": "other", "metadata": b""}]),
        join("of another kind", "~group", protocolType="connect"),
        join("of no kind", "~group", protocolType=""),
        join("without protocols", "~group", protocols=[]),
        join("a stranger with an id", "~group", "stranger"),
        join("without a group", ""),
        join("a session that is too short", "~group", sessionTimeoutMs=10),
        join("a session that is too long", "~group", sessionTimeoutMs=2_000_000_000),
        remove("a group with a member", "~group"),
        leave("a stranger", "~group", "stranger"),
        leave("nobody", "~group"),
        leave("a group that is not there", "~nobody", "stranger"),
        leave("without a group", "", "stranger"),
        leave("the member", "~group", FIRST),
        leave("the member again", "~group", FIRST),
        beat("after it left", "~group", FIRST, GENERATION),
        describe("an empty group", "~group"),
        remove("an empty group", "~group"),
        remove("a group that is gone", "~group"),
        remove("a group without a name", ""),
        remove("nothing"),
        describe("a deleted group", "~group"),
    ],
    "two members": [
        create("a topic", topic("~any")),
        *joined("~pair", "first"),
        sync("the first alone", "~pair", FIRST, GENERATION),
        join(
            "the second, which waits for the first",
            "~pair",
            groupInstanceId="~two",
            keep=KEEP_SECOND,
            on="2",
            later=True,
        ),
        Request(
            "Heartbeat", "the first is told", beat("", "~pair", FIRST, GENERATION).body, until=REBALANCE_IN_PROGRESS
        ),
        commit("by the first, in between", "~pair", "~any", 5, memberId=FIRST, generationIdOrMemberEpoch=GENERATION),
        sync("by the first, in between", "~pair", FIRST, GENERATION),
        join("the first comes again", "~pair", FIRST, keep={"generation": ("generationId",)}),
        AnswerOf("2"),
        beat("of the generation before", "~pair", FIRST, GENERATION),
        sync("the leader's", "~pair", FIRST, Kept("generation")),
        sync("the other's", "~pair", SECOND, Kept("generation"), groupInstanceId="~two", assignments=[]),
        describe("both", "~pair"),
        leave("one of them and a stranger", "~pair", FIRST, "stranger"),
        beat("the other is told", "~pair", SECOND, Kept("generation"), groupInstanceId="~two"),
        leave("an instance, by its name alone", "~pair", "", instance="~two"),
        leave("an unknown instance", "~pair", "", instance="~three"),
    ],
    "static members": [
        create("a topic", topic("~any")),
        join(
            "an instance",
            "~static",
            groupInstanceId="~one",
            keep={"first": ("memberId",), "generation": ("generationId",)},
        ),
        sync("its assignment", "~static", FIRST, Kept("generation"), groupInstanceId="~one"),
        beat("in time", "~static", FIRST, Kept("generation"), groupInstanceId="~one"),
        beat("of another instance", "~static", FIRST, Kept("generation"), groupInstanceId="~two"),
        describe("a static member", "~static"),
        join("the instance again", "~static", groupInstanceId="~one", keep={"again": ("memberId",)}),
        beat("under the old id", "~static", FIRST, Kept("generation"), groupInstanceId="~one"),
        beat("under the new id", "~static", Kept("again"), Kept("generation"), groupInstanceId="~one"),
        sync("under the old id", "~static", FIRST, Kept("generation"), groupInstanceId="~one"),
        commit(
            "under the old id",
            "~static",
            "~any",
            5,
            memberId=FIRST,
            generationIdOrMemberEpoch=1,
            groupInstanceId="~one",
        ),
        join("under the old id", "~static", FIRST, groupInstanceId="~one"),
        leave("under the old id", "~static", FIRST, instance="~one"),
        leave("under the new id", "~static", Kept("again"), instance="~one"),
    ],
    "offsets": [
        create("two topics", topic("~kept", 2), topic("~other")),
        commit("the first", "~offsets", "~kept", 5, text="a note"),
        commit("of a topic that is not there", "~offsets", NEVER_USED, 5),
        commit("of a partition that is not there", "~offsets", "~kept", 5, 9),
        commit("of a negative partition", "~offsets", "~kept", 5, -1),
        commit("minus one", "~offsets", "~kept", -1, 1),
        commit("minus two", "~offsets", "~kept", -2, 1),
        commit("without a note", "~offsets", "~other", 7, text=None),
        commit("with a long note", "~offsets", "~kept", 5, text="x" * 4_096),
        commit("with a note that is too long", "~offsets", "~kept", 5, text="x" * 4_097),
        commit("with an epoch", "~offsets", "~kept", 6, committedLeaderEpoch=LeaderEpoch()),
        commit("of a stranger", "~offsets", "~kept", 5, memberId="stranger", generationIdOrMemberEpoch=3),
        commit("of a stranger in a new group", "~new", "~kept", 5, memberId="stranger", generationIdOrMemberEpoch=3),
        commit("of a stranger without a generation", "~new", "~kept", 5, memberId="stranger"),
        commit("without a group", "", "~kept", 5),
        ask("OffsetCommit", "nothing", groupId="~offsets", memberId="", topics=[]),
        committed("one partition", "~offsets", "~kept", 0),
        committed("two partitions", "~offsets", "~kept", 0, 1),
        committed("no partition", "~offsets", "~kept"),
        committed("all", "~offsets", None),
        committed("of a partition that is not there", "~offsets", "~kept", 9),
        committed("of a topic that is not there", "~offsets", NEVER_USED, 0),
        committed("of a group that is not there", "~nobody", "~kept", 0),
        committed("all of a group that is not there", "~nobody", None),
        committed("without a group", "", "~kept", 0),
        committed("by a stranger", "~offsets", "~kept", 0, memberId="stranger", memberEpoch=3),
        describe("a group of offsets alone", "~offsets"),
        forget("one", "~offsets", "~kept", 0),
        forget("the same", "~offsets", "~kept", 0),
        forget("of a partition that is not there", "~offsets", "~kept", 9),
        forget("of a topic that is not there", "~offsets", NEVER_USED, 0),
        forget("of a group that is not there", "~nobody", "~kept", 0),
        forget("without a group", "", "~kept", 0),
        committed("what is left", "~offsets", None),
        *joined("~offsets", "first"),
        sync("a member of the group", "~offsets", FIRST, GENERATION),
        commit("from outside, with members there", "~offsets", "~kept", 8),
        commit("by the member", "~offsets", "~kept", 9, memberId=FIRST, generationIdOrMemberEpoch=GENERATION),
        commit("by the member, too late", "~offsets", "~kept", 9, memberId=FIRST, generationIdOrMemberEpoch=0),
        commit(
            "by a stranger, with members there",
            "~offsets",
            "~kept",
            9,
            memberId="x",
            generationIdOrMemberEpoch=GENERATION,
        ),
        forget("of a group with members", "~offsets", "~kept", 0),
        leave("the member", "~offsets", FIRST),
        remove("the group with its offsets", "~offsets"),
        committed("after that", "~offsets", "~kept", 0),
    ],
    "lists": [
        create("a topic", topic("~any")),
        commit("a group of offsets alone", "~listed", "~any", 5),
        ask("ListGroups", "all"),
        ask("ListGroups", "that are empty", statesFilter=["Empty"]),
        ask("ListGroups", "that are stable, in small letters", statesFilter=["stable"]),
        ask("ListGroups", "of an unknown state", statesFilter=["Sleeping"]),
        ask("ListGroups", "of the classic protocol", typesFilter=["classic"]),
        ask("ListGroups", "of the new protocol", typesFilter=["Consumer"]),
        ask("ListGroups", "of an unknown protocol", typesFilter=["strange"]),
    ],
}

"""Streams groups (KIP-1071)."""

from dataclasses import replace
from typing import Any

from differential.scenarios import consumer_groups
from differential.scenarios.groups import commit, committed, describe, forget, join, remove
from support.exchange import Kept, Request
from support.requests import NEVER_USED, ask, create, topic

LEAVING, LEAVING_FOR_A_WHILE = -1, -2
FIRST, SECOND = "first", "second"
EPOCH = Kept(FIRST)


def part(name: str, *sources: str, **more: Any) -> dict[str, Any]:
    """A subtopology."""
    return {"subtopologyId": name, "sourceTopics": list(sources), **more}


def running(*partitions: int, subtopology: str = "0") -> dict[str, Any]:
    active = [{"subtopologyId": subtopology, "partitions": list(partitions)}] if partitions else []
    return {"activeTasks": active, "standbyTasks": [], "warmupTasks": []}


def beat(about: str, member: str, epoch: Any, group: str = "~group", keeps: bool = False, **more: Any) -> Request:
    body = {"groupId": group, "memberId": member, "memberEpoch": epoch}
    return Request("StreamsGroupHeartbeat", about, body | more, keep={member: ("memberEpoch",)} if keeps else {})


def joins(about: str, member: str, *parts: dict[str, Any], version: int = 0, **more: Any) -> Request:
    topology = {"epoch": version, "subtopologies": list(parts) or [part("0", "~in")]}
    said = {"topology": topology, "rebalanceTimeoutMs": 300_000, "processId": member, **running()}
    return beat(about, member, 0, **(said | more))


def look(about: str, *groups: str, **more: Any) -> Request:
    return ask("StreamsGroupDescribe", about, groupIds=list(groups), **more)


def describes(about: str, group: str, member: str) -> Request:
    return ask("StreamsGroupTopologyDescriptionUpdate", about, groupId=group, memberId=member, topologyDescription={})


def kept(name: str, **more: Any) -> dict[str, Any]:
    """An internal topic."""
    return {"name": name, "topicConfigs": [{"key": "cleanup.policy", "value": "compact"}], **more}


COUNTING = (
    part("0", "~in", repartitionSinkTopics=["~moved"]),
    part("1", repartitionSourceTopics=[kept("~moved", partitions=3)], stateChangelogTopics=[kept("~counts")]),
)
ABOUT_ITSELF = {"rackId": "a", "clientTags": [{"key": "zone", "value": "b"}]}

SCENARIOS = {
    "one member": [
        create("a topic", topic("~in", 2)),
        joins("joins", FIRST, keeps=True, **ABOUT_ITSELF),
        beat("runs what it was given", FIRST, EPOCH, **running(0, 1)),
        beat("in time", FIRST, EPOCH),
        beat("knows no endpoints", FIRST, EPOCH, endpointInformationEpoch=-1),
        joins("joins again", FIRST, keeps=True),
        look("a group with a member", "~group"),
        look("with authorized operations", "~group", includeAuthorizedOperations=True),
        look("with its description", "~group", "~nobody", includeTopologyDescription=True),
        describes("by the member", "~group", FIRST),
        describes("of a group that is not there", "~nobody", FIRST),
        describes("without names", "", ""),
        look("a group that is not there", "~nobody"),
        look("a group without a name", ""),
        look("nothing"),
        describe("by the older request", "~group"),
        consumer_groups.look("as a consumer group", "~group"),
        beat("a future epoch", FIRST, 99),
        beat("a negative epoch", FIRST, -7),
        beat("a stranger", "stranger", 3),
        beat("a stranger that leaves", "stranger", LEAVING),
        beat("a group that is not there", "stranger", 3, "~nobody"),
        beat("a group that is not there, to leave", "stranger", LEAVING, "~nobody"),
        beat("a task that there is not", FIRST, EPOCH, **running(2)),
        beat("a subtopology that there is not", FIRST, EPOCH, **running(0, subtopology="1")),
        beat("one list of tasks", FIRST, EPOCH, activeTasks=[]),
        beat("a warm-up task", FIRST, EPOCH, **(running() | {"warmupTasks": running(0)["activeTasks"]})),
        beat("a topology without joining", FIRST, EPOCH, topology={"subtopologies": []}),
        beat("leaves for a while without an instance", FIRST, LEAVING_FOR_A_WHILE),
        commit("by the member", "~group", "~in", 5, memberId=FIRST, generationIdOrMemberEpoch=EPOCH),
        commit("of a future epoch", "~group", "~in", 5, memberId=FIRST, generationIdOrMemberEpoch=99),
        commit("of an old epoch", "~group", "~in", 5, memberId=FIRST, generationIdOrMemberEpoch=0),
        commit("by a stranger", "~group", "~in", 5, memberId="stranger", generationIdOrMemberEpoch=1),
        commit("from outside", "~group", "~in", 5),
        committed("by the member", "~group", "~in", 0, memberId=FIRST, memberEpoch=EPOCH),
        committed("with a future epoch", "~group", "~in", 0, memberId=FIRST, memberEpoch=99),
        committed("from outside", "~group", "~in", 0),
        forget("of a source", "~group", "~in", 0),
        join("of the classic protocol", "~group"),
        consumer_groups.beat("of the consumer protocol", "~group", SECOND, 0, **consumer_groups.ALL),
        remove("a group with a member", "~group"),
        beat("leaves", FIRST, LEAVING),
        beat("after it left", FIRST, EPOCH),
        look("an empty group", "~group"),
        commit("into an empty group", "~group", "~in", 6),
        remove("an empty group", "~group"),
        look("a deleted group", "~group"),
    ],
    "bad joins": [
        create("a topic", topic("~in", 2)),
        joins("no group", FIRST, group=""),
        joins("no member", ""),
        joins("no topology", FIRST, topology=None),
        joins("no timeout", FIRST, rebalanceTimeoutMs=-1),
        joins("an empty rack", FIRST, rackId=""),
        joins("with tasks", FIRST, **running(0)),
        joins("without saying what it runs", FIRST, activeTasks=None, standbyTasks=None, warmupTasks=None),
        joins("a pattern", FIRST, part("0", sourceTopicRegex=["a.*"])),
        joins("a name that no topic can have", FIRST, part("0", "a b")),
        joins("a topic of the brokers", FIRST, part("0", "__consumer_offsets")),
        joins("no source", FIRST, part("0")),
        joins("a changelog of a fixed size", FIRST, part("0", "~in", stateChangelogTopics=[kept("~a", partitions=2)])),
        joins("a topic that nobody writes", FIRST, part("0", "~in", repartitionSourceTopics=[kept("~a")])),
        look("no group was made", "~group"),
    ],
    "topics": [
        create("topics", topic("~in", 2), topic("~wide", 3)),
        joins("a source is missing", FIRST, part("0", NEVER_USED), group="~missing"),
        look("a source is missing", "~missing"),
        joins(
            "a join of unequal topics",
            FIRST,
            part("0", "~in", "~wide", copartitionGroups=[{"sourceTopics": [0, 1]}]),
            group="~unequal",
        ),
        joins("too wide a changelog", FIRST, part("0", "~in", stateChangelogTopics=[kept("~wide")]), group="~log"),
        joins("internal topics are missing", FIRST, *COUNTING),
        replace(joins("internal topics are there", FIRST, *COUNTING), awaits=(("status",), [])),
        look("with internal topics", "~group"),
        ask(
            "DescribeConfigs",
            "of a changelog",
            resources=[{"resourceType": 2, "resourceName": "~counts", "configurationKeys": ["cleanup.policy"]}],
        ),
    ],
    "several members": [
        create("a topic", topic("~in", 2)),
        commit("before the group has members", "~group", "~in", 5),
        joins("in place of a classic group", FIRST, version=1, keeps=True),
        committed("of the classic group", "~group", "~in", 0),
        joins("another topology", SECOND, part("1", "~in"), version=1),
        joins("a newer topology", SECOND, version=2),
        joins("an older topology", SECOND, keeps=True),
        beat("gives up a task", FIRST, EPOCH, **running(0, 1)),
        look("while a task moves", "~group"),
        beat("has given it up", FIRST, EPOCH, keeps=True, **running(0)),
        beat("takes it", SECOND, Kept(SECOND)),
        beat("asks all to stop", FIRST, LEAVING, shutdownApplication=True),
        beat("hears of that", SECOND, Kept(SECOND), **running(1)),
    ],
    "more than Kafka": [
        create("a topic", topic("~in", 2)),
        joins("a static member", FIRST, group="~static", instanceId="one"),
        joins("task offsets", FIRST, group="~offsets", taskOffsets=[], taskEndOffsets=[]),
        joins("joins", FIRST),
        beat("leaves", FIRST, LEAVING),
        joins("another topology for an empty group", SECOND, part("1", "~in")),
    ],
}

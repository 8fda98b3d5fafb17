"""Groups of the new protocol (KIP-848)."""

from typing import Any

from differential.scenarios.groups import commit, committed, describe, join, remove
from support.exchange import Kept, Request, TopicId
from support.requests import NEVER_USED, ask, create, topic

LEAVING, LEAVING_FOR_A_WHILE = -1, -2
# Newer members make their own ids.
FIRST, SECOND = "first", "second"
ALL = {"subscribedTopicNames": ["~shared"], "rebalanceTimeoutMs": 300_000, "topicPartitions": []}
KEEP_EPOCH = {"epoch": ("memberEpoch",)}
EPOCH = Kept("epoch")


def beat(about: str, group: str, member: str, epoch: Any, keep: dict | None = None, **more: Any) -> Request:
    body = {"groupId": group, "memberId": member, "memberEpoch": epoch}
    return Request("ConsumerGroupHeartbeat", about, body | more, keep=keep or {})


def owned(*partitions: int, name: str = "~shared") -> list[dict[str, Any]]:
    return [{"topicId": TopicId(name), "partitions": list(partitions)}]


def look(about: str, *groups: str, **more: Any) -> Request:
    return ask("ConsumerGroupDescribe", about, groupIds=list(groups), **more)


SCENARIOS = {
    "one member": [
        create("a topic", topic("~shared", 2)),
        beat("joins", "~group", FIRST, 0, keep=KEEP_EPOCH, **ALL),
        beat("has what it was given", "~group", FIRST, EPOCH, keep=KEEP_EPOCH, topicPartitions=owned(0, 1)),
        beat("in time", "~group", FIRST, EPOCH),
        look("a group with a member", "~group"),
        look("with authorized operations", "~group", includeAuthorizedOperations=True),
        look("a group that is not there", "~nobody"),
        look("a group without a name", ""),
        look("nothing"),
        describe("by the older request", "~group"),
        beat("a future epoch", "~group", FIRST, 99),
        beat("a negative epoch", "~group", FIRST, -7),
        beat("a stranger", "~group", "stranger", 3),
        beat("a stranger that leaves", "~group", "stranger", LEAVING),
        beat("a group that is not there", "~nobody", "stranger", 3),
        beat("a group that is not there, to leave", "~nobody", "stranger", LEAVING),
        beat("no group", "", FIRST, 0, **ALL),
        beat("no member", "~group", "", 3),
        beat("no member joins", "~group-of-nobody", "", 0, **ALL),
        beat("joins without topics", "~group", SECOND, 0, rebalanceTimeoutMs=300_000, topicPartitions=[]),
        beat("joins without a timeout", "~group", SECOND, 0, subscribedTopicNames=["~shared"], topicPartitions=[]),
        beat("joins with partitions", "~group", SECOND, 0, **(ALL | {"topicPartitions": owned(0)})),
        beat("joins without saying what it has", "~group", SECOND, 0, **(ALL | {"topicPartitions": None})),
        beat("joins with an unknown assignor", "~group", SECOND, 0, **ALL, serverAssignor="best"),
        beat("joins with an empty rack", "~group", SECOND, 0, **ALL, rackId=""),
        beat("joins with an empty instance", "~group", SECOND, 0, **ALL, instanceId=""),
        beat("joins with a pattern that is none", "~group", SECOND, 0, **ALL, subscribedTopicRegex="("),
        commit("by the member", "~group", "~shared", 5, memberId=FIRST, generationIdOrMemberEpoch=EPOCH),
        commit("of a future epoch", "~group", "~shared", 5, memberId=FIRST, generationIdOrMemberEpoch=99),
        commit("of an old epoch", "~group", "~shared", 5, memberId=FIRST, generationIdOrMemberEpoch=0),
        commit("by a stranger", "~group", "~shared", 5, memberId="stranger", generationIdOrMemberEpoch=1),
        commit("from outside", "~group", "~shared", 5),
        committed("by the member", "~group", "~shared", 0, memberId=FIRST, memberEpoch=EPOCH),
        committed("with a future epoch", "~group", "~shared", 0, memberId=FIRST, memberEpoch=99),
        committed("by a stranger", "~group", "~shared", 0, memberId="stranger", memberEpoch=1),
        committed("from outside", "~group", "~shared", 0),
        join("of the classic protocol", "~group", protocols=[{"name": "range", "metadata": b""}]),
        remove("a group with a member", "~group"),
        beat("leaves", "~group", FIRST, LEAVING),
        beat("after it left", "~group", FIRST, EPOCH),
        look("an empty group", "~group"),
        remove("an empty group", "~group"),
        look("a deleted group", "~group"),
    ],
    "subscriptions": [
        create("a topic", topic("~shared", 2)),
        beat("to a topic that is not there", "~group", FIRST, 0, **(ALL | {"subscribedTopicNames": [NEVER_USED]})),
        beat("to nothing", "~nothing", FIRST, 0, **(ALL | {"subscribedTopicNames": []})),
        beat("to one topic twice", "~twice", FIRST, 0, **(ALL | {"subscribedTopicNames": ["~shared", "~shared"]})),
        beat("with another assignor", "~assignor", FIRST, 0, **ALL, serverAssignor="range"),
        look("which assignor", "~assignor"),
    ],
    "static members": [
        create("a topic", topic("~shared", 2)),
        beat("joins", "~static", FIRST, 0, keep=KEEP_EPOCH, **ALL, instanceId="~one"),
        beat("the instance is taken", "~static", SECOND, 0, **ALL, instanceId="~one"),
        beat("another member of the instance", "~static", SECOND, EPOCH, instanceId="~one"),
        beat("an unknown instance", "~static", FIRST, EPOCH, instanceId="~two"),
        beat("leaves for a while", "~static", FIRST, LEAVING_FOR_A_WHILE, instanceId="~one"),
        look("while it is away", "~static"),
        beat("the next of the instance", "~static", SECOND, 0, keep=KEEP_EPOCH, **ALL, instanceId="~one"),
        beat("the one before", "~static", FIRST, EPOCH, instanceId="~one"),
        beat("leaves", "~static", SECOND, LEAVING, instanceId="~one"),
        beat("leaves for a while without an instance", "~static", SECOND, LEAVING_FOR_A_WHILE),
    ],
}

"""Share groups (KIP-932): members, sessions, acknowledgements, offsets, and the state behind them."""

from dataclasses import replace
from typing import Any

from differential.scenarios import consumer_groups
from differential.scenarios.groups import commit, committed, describe, find, forget, join, remove
from differential.scenarios.records import topic
from support.batches import Batch
from support.exchange import UNKNOWN_ID, Kept, LeaderEpoch, Request, TopicId
from support.requests import NEVER_USED, ask, create, produce

QUEUE, GROUP = "~queue", "~workers"
QUEUE_ID = TopicId(QUEUE)
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
AVAILABLE, ACKNOWLEDGED, ARCHIVED = 0, 2, 4
OPEN, CLOSE, LEAVING = 0, -1, -1
EPOCH = Kept("share epoch")
KEEP_EPOCH = {EPOCH.name: ("memberEpoch",)}
# For records that are there. Kafka loads a partition's state, and ends a session, behind its answer.
WAIT_MS = 10_000
# What a ShareFetch that renews must have.
NO_FETCH = {"maxWaitMs": 0, "minBytes": 0, "maxBytes": 0, "maxRecords": 0}
FIND = find("of a share-partition", f"any:{UNKNOWN_ID}:0", kind=2)

Ack = tuple[int, int, list[int]]


class Session:
    """Writes the requests of one member. It counts the epochs of those that name none."""

    def __init__(self, member: str):
        self.member, self.epoch = member, OPEN

    def fetch(self, about: str, *acks: Ack, **more: Any) -> Request:
        limits = {"maxWaitMs": 0, "minBytes": 1, "maxBytes": 1_000_000, "maxRecords": 500, "batchSize": 500}
        return self._request("ShareFetch", about, acks, limits | more)

    def take(self, about: str, *acks: Ack, **more: Any) -> Request:
        return self.fetch(about, *acks, maxWaitMs=WAIT_MS, **more)

    def acknowledge(self, about: str, *acks: Ack, **more: Any) -> Request:
        return self._request("ShareAcknowledge", about, acks, more)

    def _request(self, api: str, about: str, acks: tuple[Ack, ...], more: dict[str, Any]) -> Request:
        batches = [dict(zip(("firstOffset", "lastOffset", "acknowledgeTypes"), ack)) for ack in acks]
        partitions = [{"partitionIndex": more.pop("partition", 0), "acknowledgementBatches": batches}]
        topics = [{"topicId": more.pop("topicId", QUEUE_ID), "partitions": partitions}]
        body = {"groupId": GROUP, "memberId": self.member, "shareSessionEpoch": self.epoch, "topics": topics} | more
        self.epoch += "shareSessionEpoch" not in more
        since = 2 if {"isRenewAck", "shareAcquireMode"} & more.keys() else 1
        return Request(api, about, body, on=self.member, since=since)


def beat(about: str, member: str, epoch: Any, topics: list[str] | None = None, group: str = GROUP, **more: Any):
    body = {"groupId": group, "memberId": member, "memberEpoch": epoch, "subscribedTopicNames": topics}
    return Request("ShareGroupHeartbeat", about, body | more)


def look(about: str, *groups: str, **more: Any) -> Request:
    return ask("ShareGroupDescribe", about, groupIds=list(groups), **more)


def offsets(about: str, name: str | None = QUEUE, group: str = GROUP) -> Request:
    topics = name and [{"topicName": name, "partitions": [0]}]
    return ask("DescribeShareGroupOffsets", about, groups=[{"groupId": group, "topics": topics}])


def reset(about: str, offset: int = 0, name: str = QUEUE, partition: int = 0, group: str = GROUP) -> Request:
    topics = [{"topicName": name, "partitions": [{"partitionIndex": partition, "startOffset": offset}]}]
    return ask("AlterShareGroupOffsets", about, groupId=group, topics=topics)


def drop(about: str, *names: str, group: str = GROUP) -> Request:
    return ask("DeleteShareGroupOffsets", about, groupId=group, topics=[{"topicName": name} for name in names])


def state(api: str, about: str, group: str = GROUP, topic_id: Any = QUEUE_ID, **partition: Any) -> Request:
    """A request to the state coordinator. `api` is the verb."""
    name = "ReadShareGroupStateSummary" if api == "Summary" else f"{api}ShareGroupState"
    return ask(name, about, groupId=group, topics=[{"topicId": topic_id, "partitions": [partition]}])


def write(about: str, *ranges: tuple[int, int, int, int], **partition: Any) -> Request:
    """Version 0 has no count of finished records, and Kafka stores what it is told."""
    fields = ("firstOffset", "lastOffset", "deliveryState", "deliveryCount")
    given = {"stateEpoch": 5, "leaderEpoch": LeaderEpoch(3), "startOffset": 10} | partition
    return state("Write", about, stateBatches=[dict(zip(fields, one)) for one in ranges], **given)


def filled(*sizes: int) -> list[Request]:
    """A topic with batches of so many records, and a group that is at its start."""
    batches = [produce(f"batch {number}", QUEUE, Batch((b"job",) * size)) for number, size in enumerate(sizes)]
    return [create("a topic", topic(QUEUE)), *batches, reset("a new group")]


def _members() -> list[Request]:
    assigned = (("assignment", "topicPartitions", 0, "partitions"), [0])
    return [
        *filled(),
        replace(beat("joins", "first", 0, [QUEUE], rackId="here"), keep=KEEP_EPOCH, awaits=assigned),
        beat("in time", "first", EPOCH),
        look("a group with a member", GROUP),
        look("with authorized operations", GROUP, includeAuthorizedOperations=True),
        look("a group that is not there", "~nobody"),
        look("a group without a name", ""),
        look("nothing"),
        describe("by the request of classic groups", GROUP),
        consumer_groups.look("by the request of consumer groups", GROUP),
        beat("a future epoch", "first", 99),
        beat("a negative epoch", "first", -7),
        beat("a stranger", "stranger", 3),
        beat("a stranger that leaves", "stranger", LEAVING),
        beat("of a group that is not there", "stranger", 3, group="~nobody"),
        beat("no group", "first", 0, [QUEUE], group=""),
        beat("no member", "", 0, [QUEUE]),
        beat("joins without topics", "second", 0),
        beat("joins with an empty list of topics", "second", 0, []),
        beat("joins with an empty rack", "second", 0, [QUEUE], rackId=""),
        join("of the classic protocol", GROUP),
        consumer_groups.beat("of the consumer protocol", GROUP, "second", 0, **consumer_groups.ALL),
        commit("to a share group", GROUP, QUEUE, 1),
        committed("of a share group", GROUP, QUEUE, 0),
        forget("of a share group", GROUP, QUEUE, 0),
        reset("a group with a member"),
        drop("a group with a member", QUEUE),
        remove("a group with a member", GROUP),
        beat("leaves", "first", LEAVING),
        beat("after it left", "first", EPOCH),
        look("an empty group", GROUP),
        remove("an empty group", GROUP),
        look("a deleted group", GROUP),
        commit("makes a classic group", "~classic", QUEUE, 1),
        beat("joins a classic group", "first", 0, [QUEUE], group="~classic"),
        look("a classic group", "~classic"),
        reset("a classic group", group="~classic"),
        drop("a classic group", QUEUE, group="~classic"),
        remove("the classic group", "~classic"),
    ]


def _acknowledgements() -> list[Request]:
    one, other = Session("one"), Session("other")
    return [
        *filled(1, 1, 1, 1, 2, 2),
        one.take("four batches", maxRecords=4),
        other.take("rounded up to a batch", maxRecords=1),
        one.acknowledge("of another member", (4, 5, [ACCEPT])),
        one.acknowledge("its own and of another member", (0, 0, [ACCEPT]), (4, 5, [ACCEPT])),
        one.acknowledge("never acquired", (6, 7, [ACCEPT])),
        one.acknowledge("far beyond the end", (1_000, 1_001, [ACCEPT])),
        one.acknowledge("backwards", (1, 0, [ACCEPT])),
        one.acknowledge("out of order", (2, 2, [ACCEPT]), (0, 0, [ACCEPT])),
        one.acknowledge("too many types", (0, 0, [ACCEPT, ACCEPT])),
        one.acknowledge("no type", (0, 0, [])),
        one.acknowledge("an unknown type", (0, 0, [5])),
        one.acknowledge("a renewal that is not announced", (0, 0, [RENEW])),
        one.acknowledge("a renewal", (0, 0, [RENEW]), isRenewAck=True),
        one.fetch("a renewal", (0, 0, [RENEW]), isRenewAck=True, **NO_FETCH),
        one.fetch("a renewal that fetches", (0, 0, [RENEW]), isRenewAck=True, shareSessionEpoch=one.epoch),
        one.acknowledge("an unknown topic", (0, 0, [ACCEPT]), topicId=UNKNOWN_ID),
        one.acknowledge("an unknown partition", (0, 0, [ACCEPT]), partition=7),
        one.acknowledge("no ranges"),
        one.acknowledge("each kind", (0, 3, [ACCEPT, RELEASE, REJECT, GAP])),
        one.acknowledge("once more", (2, 2, [REJECT])),
        one.acknowledge("below the start offset", (0, 0, [ACCEPT])),
        offsets("with finished records behind the start"),
        other.take("accepts, and gets the released record", (4, 5, [ACCEPT]), maxRecords=1),
        one.take("a part of a batch", maxRecords=1, shareAcquireMode=1),
        one.fetch("with a wrong acknowledgement", (1, 1, [ACCEPT]), isRenewAck=True, **NO_FETCH),
        other.acknowledge("and ends", (1, 1, [ACCEPT]), shareSessionEpoch=CLOSE),
        offsets("with two records left"),
        one.acknowledge("ends", (6, 6, [ACCEPT]), shareSessionEpoch=CLOSE),
        remove("the group", GROUP),
    ]


def _sessions() -> list[Request]:
    one, other = Session("one"), Session("other")
    forgotten = [{"topicId": QUEUE_ID, "partitions": [0]}]
    return [
        *filled(2),
        one.fetch("without a session", shareSessionEpoch=1),
        one.acknowledge("without a session", shareSessionEpoch=1),
        one.fetch("ends no session", shareSessionEpoch=CLOSE),
        one.acknowledge("ends no session", shareSessionEpoch=CLOSE),
        one.acknowledge("opens", shareSessionEpoch=OPEN),
        one.fetch("opens with acknowledgements", (0, 0, [ACCEPT]), shareSessionEpoch=OPEN),
        one.fetch("no group", groupId=None, shareSessionEpoch=OPEN),
        one.acknowledge("no group", groupId=None, shareSessionEpoch=1),
        one.fetch("no member", memberId="", shareSessionEpoch=OPEN),
        one.acknowledge("no member", memberId="", shareSessionEpoch=1),
        one.fetch("a long member id", memberId="m" * 37, shareSessionEpoch=OPEN),
        one.take("opens"),
        one.fetch("nothing new", topics=[]),
        one.fetch("a repeated epoch", shareSessionEpoch=1),
        one.acknowledge("a repeated epoch", shareSessionEpoch=1),
        one.fetch("a future epoch", shareSessionEpoch=9),
        one.fetch("a negative epoch", shareSessionEpoch=-5),
        one.fetch("forgets the partition", topics=[], forgottenTopicsData=forgotten),
        one.acknowledge("of the forgotten partition", (0, 0, [ACCEPT])),
        one.fetch("has the partition again"),
        one.fetch("ends with a record", topics=[], shareSessionEpoch=CLOSE),
        one.fetch("after the end"),
        other.take("a part of a batch that was left"),
        other.acknowledge("ends", (1, 1, [ACCEPT]), shareSessionEpoch=CLOSE),
        Session("lost").fetch("an unknown topic", topicId=UNKNOWN_ID),
        Session("lost").fetch("an unknown partition", partition=7),
        Session("lost").fetch("no partition", topics=[]),
        Session("lost").acknowledge("ends with nothing", topics=[], shareSessionEpoch=CLOSE),
        remove("the group", GROUP),
    ]


def _offsets() -> list[Request]:
    one = Session("one")
    return [
        *filled(1, 1, 1),
        offsets("after a reset"),
        offsets("all", None),
        offsets("an unknown topic", NEVER_USED),
        offsets("a group that is not there", group="~nobody"),
        offsets("all of a group that is not there", None, group="~nobody"),
        offsets("no group", group=""),
        ask("DescribeShareGroupOffsets", "no topics", groups=[{"groupId": GROUP, "topics": []}]),
        ask("DescribeShareGroupOffsets", "nothing", groups=[]),
        reset("forward", 2),
        one.take("from there"),
        one.acknowledge("ends", (2, 2, [ACCEPT]), shareSessionEpoch=CLOSE),
        offsets("at the end"),
        reset("an unknown topic", name=NEVER_USED),
        reset("an unknown partition", partition=7),
        reset("no group", group=""),
        ask("AlterShareGroupOffsets", "no topics", groupId=GROUP, topics=[]),
        drop("an unknown topic", NEVER_USED),
        drop("a group that is not there", QUEUE, group="~nobody"),
        drop("no group", QUEUE, group=""),
        drop("no topics"),
        drop("a topic", QUEUE),
        drop("once more", QUEUE),
        offsets("all, after the deletion", None),
        offsets("after the deletion"),
        remove("the group", GROUP),
    ]


def _state() -> list[Request]:
    def wrong(verb: str) -> list[Request]:
        name = state(verb, "").api
        return [
            state(verb, "an unknown topic", topic_id=UNKNOWN_ID),
            state(verb, "an unknown partition", partition=7),
            state(verb, "a negative partition", partition=-1),
            state(verb, "no group", group=""),
            ask(name, "no topics", groupId=GROUP, topics=[]),
        ]

    epoch = {"leaderEpoch": LeaderEpoch(3)}
    return [
        create("a topic", topic(QUEUE)),
        FIND,
        state("Read", "before the first", **epoch),
        state("Summary", "before the first"),
        write("before the first"),
        state("Initialize", "the first", stateEpoch=5, startOffset=10),
        state("Initialize", "an old state epoch", stateEpoch=4, startOffset=0),
        state("Read", "what is new", **epoch),
        write("ranges", (12, 13, ACKNOWLEDGED, 1), (15, 15, AVAILABLE, 2), deliveryCompleteCount=2),
        write("over a part of them", (13, 14, ARCHIVED, 3), deliveryCompleteCount=3),
        write("an old leader epoch", leaderEpoch=LeaderEpoch(2)),
        write("an old state epoch", stateEpoch=4),
        state("Read", "an old leader epoch", leaderEpoch=LeaderEpoch(2)),
        state("Read", "without a leader epoch", leaderEpoch=-1),
        replace(write("a later start", startOffset=14, deliveryCompleteCount=1), since=1),
        state("Summary", "of ranges", **epoch),
        state("Read", "by a new leader", leaderEpoch=LeaderEpoch(4)),
        write("by the leader before"),
        *(request for verb in ("Initialize", "Read", "Write", "Summary", "Delete") for request in wrong(verb)),
        state("Delete", "the state"),
        state("Delete", "once more"),
        state("Summary", "after the deletion"),
    ]


SCENARIOS = {
    "members": _members(),
    "acknowledgements": _acknowledgements(),
    "sessions": _sessions(),
    "offsets": _offsets(),
    "state": _state(),
}

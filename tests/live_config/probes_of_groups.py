"""Groups of both protocols, and their offsets."""

import struct
import time

from differential.scenarios.settings import GROUP, change, resource
from differential.scenarios.streams_groups import joins, part
from live_config.lab import EFFECT_S, HOUR_MS, Lab, unique
from live_config.probes import probe, probe_each
from queues.sharing import REJECT, Member, Queue
from support import wire
from support.clusters import partitions_of
from support.deadline import wait_until
from support.reading import read_topic

OFFSET_METADATA_TOO_LARGE, INVALID_SESSION_TIMEOUT, INVALID_CONFIG = 12, 26, 40
GROUP_ID_NOT_FOUND, MEMBER_ID_REQUIRED, GROUP_MAX_SIZE_REACHED, UNSUPPORTED_ASSIGNOR = 69, 79, 81, 112
SUBSCRIPTION = struct.pack(">h", 0) + wire.array([wire.string("load")]) + wire.nullable_bytes(None)
# The last version in which a new member is not first told its id.
DIRECT_JOIN = 3
# A group of the stored data directory. Its offsets were committed when that was made.
OLD_GROUP = "old-group"


def join(lab: Lab, group: str, version: int = DIRECT_JOIN) -> int:
    """The error code for a new classic member."""
    body = {"groupId": group, "sessionTimeoutMs": 600_000, "rebalanceTimeoutMs": 600_000, "protocolType": "consumer"}
    return lab.ask("JoinGroup", None, version, **body, protocols=[{"name": "range", "metadata": SUBSCRIPTION}])[
        "errorCode"
    ]


def beat(lab: Lab, group: str, member: str = "first", **more) -> dict:
    """The answer to a member of the consumer protocol that joins."""
    body = {"groupId": group, "memberId": member, "rebalanceTimeoutMs": 600_000, "topicPartitions": []}
    return lab.ask("ConsumerGroupHeartbeat", **body, subscribedTopicNames=["load"], **more)


def described(lab: Lab, group: str) -> dict:
    return lab.ask("ConsumerGroupDescribe", groupIds=[group])["groups"][0]


def commit_body(group: str, metadata: str = "") -> dict:
    partitions = [{"partitionIndex": 0, "committedOffset": 1, "committedMetadata": metadata}]
    return {"groupId": group, "topics": [{"name": "load", "partitions": partitions}]}


@probe_each({"group.min.session.timeout.ms": 700_000, "group.max.session.timeout.ms": 500_000})
def session_timeouts(lab: Lab, key: str, value: int):
    lab.turns(key, value, lambda: join(lab, unique("group")), 0, INVALID_SESSION_TIMEOUT)


@probe("group.max.size")
def classic_groups_are_full(lab: Lab):
    group = unique("group")
    assert join(lab, group) == 0
    lab.turns("group.max.size", 1, lambda: join(lab, group, 5), MEMBER_ID_REQUIRED, GROUP_MAX_SIZE_REACHED)


@probe("group.initial.rebalance.delay.ms")
def a_new_group_waits(lab: Lab):
    lab.set({"group.initial.rebalance.delay.ms": 700})
    began = time.monotonic()
    assert join(lab, unique("group")) == 0
    assert time.monotonic() - began > 0.69


@probe("group.consumer.max.size")
def consumer_groups_are_full(lab: Lab):
    group = unique("group")
    lab.turns(
        "group.consumer.max.size", 1, lambda: beat(lab, group, unique("member"))["errorCode"], 0, GROUP_MAX_SIZE_REACHED
    )


@probe("group.consumer.assignors")
def assignors(lab: Lab):
    code = lambda: beat(lab, unique("group"), serverAssignor="range")["errorCode"]
    lab.turns("group.consumer.assignors", "uniform", code, 0, UNSUPPORTED_ASSIGNOR)


@probe("group.consumer.heartbeat.interval.ms")
def heartbeats(lab: Lab):
    group = unique("group")
    lab.turns(
        "group.consumer.heartbeat.interval.ms", 7_000, lambda: beat(lab, group)["heartbeatIntervalMs"], 5_000, 7_000
    )


@probe("group.consumer.session.timeout.ms")
def a_silent_member_is_dropped(lab: Lab):
    group = unique("group")
    lab.set({"group.consumer.heartbeat.interval.ms": 50, "group.consumer.session.timeout.ms": 100})
    assert beat(lab, group)["errorCode"] == 0
    wait_until("an empty group", EFFECT_S, lambda: described(lab, group)["groupState"] == "Empty")


@probe("group.consumer.assignment.interval.ms")
def assignments_wait(lab: Lab):
    def second_member_is_assigned() -> bool:
        group = unique("group")
        beat(lab, group)
        beat(lab, group, "second")
        found = described(lab, group)
        return found["assignmentEpoch"] == found["groupEpoch"]

    lab.set({"group.consumer.assignment.interval.ms": HOUR_MS})
    lab.turns("group.consumer.assignment.interval.ms", 0, second_member_is_assigned, False, True)


@probe("group.share.assignment.interval.ms")
def assignments_of_share_groups_wait(lab: Lab):
    def second_member_is_assigned() -> bool:
        group = unique("group")
        for member in ("first", "second"):
            lab.ask("ShareGroupHeartbeat", groupId=group, memberId=member, subscribedTopicNames=["none"])
        (found,) = lab.ask("ShareGroupDescribe", groupIds=[group])["groups"]
        return found["assignmentEpoch"] == found["groupEpoch"]

    lab.set({"group.share.assignment.interval.ms": HOUR_MS})
    lab.turns("group.share.assignment.interval.ms", 0, second_member_is_assigned, False, True)


@probe("group.streams.assignment.interval.ms")
def assignments_of_tasks_wait(lab: Lab):
    def second_member_is_assigned() -> bool:
        group = unique("group")
        own = [resource(GROUP, group, configs=[change("streams.initial.rebalance.delay.ms", "0")])]
        assert lab.ask("IncrementalAlterConfigs", resources=own)["responses"][0]["errorCode"] == 0
        joining = (joins("", member, part("0", "load"), group=group).body for member in ("first", "second"))
        return [lab.ask("StreamsGroupHeartbeat", **body)["status"] for body in joining] == [[], []]

    lab.set({"group.streams.assignment.interval.ms": HOUR_MS})
    lab.turns("group.streams.assignment.interval.ms", 0, second_member_is_assigned, False, True)


@probe("errors.deadletterqueue.topic.name.prefix")
def dead_letters_wait_for_the_prefix(lab: Lab):
    letters = lab.topic({"errors.deadletterqueue.group.enable": "true"})
    queue = Queue(lab.node.bootstrap, lab.topic(), settings={"errors.deadletterqueue.topic.name": letters})
    queue.produce(1)
    member = Member(queue)
    assert member.take() and member.acknowledge((0, 0, REJECT)) == 0
    lab.releases("errors.deadletterqueue.topic.name.prefix", letters, lambda: lab.read(letters))
    member.leave()


@probe("errors.deadletterqueue.auto.create.topics.enable")
def dead_letters_bring_their_topic(lab: Lab) -> None:
    letters = unique("dlq.letters")
    queue = Queue(lab.node.bootstrap, lab.topic(), settings={"errors.deadletterqueue.topic.name": letters})
    queue.produce(1)
    member = Member(queue)
    assert member.take() and member.acknowledge((0, 0, REJECT)) == 0
    lab.releases("errors.deadletterqueue.auto.create.topics.enable", "true", lambda: lab.read(letters))
    member.leave()


@probe("chronik.offsets.record.version")
def offsets_for_older_lag_monitors(lab: Lab) -> None:
    def version() -> int:
        group, topic = unique("group"), "__consumer_offsets"
        lab.ask("OffsetCommit", None, 8, **commit_body(group))
        (told,) = lab.ask("OffsetFetch", None, 5, groupId=group, topics=None)["topics"]
        stored = read_topic(lab.node.bootstrap, topic, len(partitions_of(lab.node, topic)))
        (value,) = (it.value() for it in stored if wire.string(group) in it.key())
        found, offset = struct.unpack_from(">hq", value)
        assert offset == told["partitions"][0]["committedOffset"] == 1
        return found

    lab.turns("chronik.offsets.record.version", 3, version, 4, 3)


@probe("group.consumer.migration.policy")
def a_classic_group_stays_one(lab: Lab):
    def upgraded() -> int:
        group = unique("group")
        assert join(lab, group) == 0
        return beat(lab, group)["errorCode"]

    lab.turns("group.consumer.migration.policy", "disabled", upgraded, 0, GROUP_ID_NOT_FOUND)


@probe_each(
    {
        "group.consumer.min.assignment.interval.ms": (6_000, 5_000),
        "group.consumer.max.assignment.interval.ms": (4_000, 5_000),
        "group.consumer.min.heartbeat.interval.ms": (9_000, 8_000),
        "group.consumer.max.heartbeat.interval.ms": (7_000, 8_000),
        "group.consumer.min.session.timeout.ms": (51_000, 50_000),
        "group.consumer.max.session.timeout.ms": (49_000, 50_000),
    }
)
def bounds_of_a_groups_own_values(lab: Lab, key: str, row: tuple):
    bound, own = row
    asked = [resource(GROUP, "any", configs=[change("consumer." + key.split(".", 3)[3], str(own))])]
    code = lambda: lab.ask("IncrementalAlterConfigs", resources=asked, validateOnly=True)["responses"][0]["errorCode"]
    lab.turns(key, bound, code, 0, INVALID_CONFIG)


@probe_each(
    {
        "group.share.max.delivery.count.limit": 20,
        "group.share.max.partition.max.record.locks": 8_000,
        "group.share.max.record.lock.duration.ms": 600_000,
    }
)
def maxima_of_share_groups(lab: Lab, key: str, value: int) -> None:
    asked = [resource(GROUP, "any", configs=[change(key.replace("group.share.max.", "share."), str(value))])]
    code = lambda: lab.ask("IncrementalAlterConfigs", resources=asked, validateOnly=True)["responses"][0]["errorCode"]
    lab.turns(key, value, code, INVALID_CONFIG, 0)


@probe("offset.metadata.max.bytes")
def metadata_of_commits(lab: Lab):
    answer = lambda: lab.ask("OffsetCommit", None, 8, **commit_body(unique("group"), "x" * 100))
    code = lambda: answer()["topics"][0]["partitions"][0]["errorCode"]
    lab.turns("offset.metadata.max.bytes", 10, code, 0, OFFSET_METADATA_TOO_LARGE)


@probe("offsets.retention.minutes", "offsets.retention.check.interval.ms")
def old_offsets_expire(lab: Lab):
    offsets = lambda: lab.ask("OffsetFetch", None, 5, groupId=OLD_GROUP, topics=None)["topics"]
    lab.set({"offsets.retention.check.interval.ms": 20})
    lab.releases("offsets.retention.minutes", 1, lambda: not offsets())

"""Members that stall, vanish or lie get Kafka's error codes, and hold up no other member."""

import pytest

from queues.sharing import (
    ACCEPT,
    INVALID_RECORD_STATE,
    INVALID_REQUEST,
    INVALID_SESSION_EPOCH,
    REJECT,
    RELEASE,
    RENEW,
    SESSION_NOT_FOUND,
    Ack,
    Member,
    Queue,
    acquired,
)
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until

LONG_LOCKS = {"share.record.lock.duration.ms": 60_000}
# Far below the time of a lock.
SOON_S = 20


def test_the_records_of_a_stalled_member_go_to_another_when_their_lock_ends(servers: Cluster, topic: str):
    queue = Queue(servers.bootstrap, topic, settings={"share.record.lock.duration.ms": 3_000})
    stalled, other = Member(queue), Member(queue)
    queue.produce(10)
    assert stalled.take(4) == [(0, 3, 1)]

    assert other.take() == [(4, 9, 1)]
    assert other.acknowledge((4, 9, ACCEPT)) == 0
    assert other.take(1) == [(0, 0, 2)]
    assert stalled.acknowledge((0, 0, ACCEPT)) == INVALID_RECORD_STATE
    assert other.acknowledge((0, 0, ACCEPT)) == 0


@pytest.mark.chronik_only
def test_a_stalled_record_does_not_stop_its_partition(servers: Cluster, topic: str):
    """In Kafka the window of locks begins at the oldest unfinished record."""
    queue = Queue(servers.bootstrap, topic, settings=LONG_LOCKS | {"share.partition.max.record.locks": 100})
    stalled, other = Member(queue), Member(queue)
    queue.fill(batches=10, records=100)
    assert stalled.take(1) == [(0, 0, 1)]

    following = 1
    while following < 1_000:
        ((first, last, count),) = wait_until("more records", SOON_S, lambda: other.fetch(wait_ms=200))
        assert (first, count) == (following, 1) and last - first < 100
        assert other.acknowledge((first, last, ACCEPT)) == 0
        following = last + 1
    assert queue.offsets() == {0: (0, 1)}


def test_the_records_of_a_vanished_member_go_to_one_that_waits(servers: Cluster, topic: str):
    queue = Queue(servers.bootstrap, topic, settings=LONG_LOCKS)
    vanishing, other = Member(queue), Member(queue)
    queue.produce(5)
    assert vanishing.take() == [(0, 4, 1)]

    other.send("ShareFetch", maxWaitMs=SOON_S * 1_000)
    vanishing.vanish()
    assert acquired(other.connection.answer()) == [(0, 4, 2)]


@pytest.mark.chronik_only
def test_members_that_vanish_while_they_wait_keep_no_record(servers: Cluster, topic: str):
    queue = Queue(servers.bootstrap, topic, settings=LONG_LOCKS | {"share.delivery.count.limit": 10})
    other = Member(queue)
    assert other.fetch() == []
    for member in [Member(queue) for _ in range(3)]:
        member.send("ShareFetch", maxWaitMs=60_000)
        member.vanish()
    queue.produce(1)

    ((first, last, _count),) = wait_until("the record", SOON_S, lambda: other.fetch(wait_ms=200))
    assert (first, last) == (0, 0)


WRONG: dict[str, tuple[list[Ack], int]] = {
    "of another member": ([(5, 5, ACCEPT)], INVALID_RECORD_STATE),
    "its own and those of another member": ([(0, 4, ACCEPT), (5, 5, ACCEPT)], INVALID_RECORD_STATE),
    "one range over both": ([(3, 6, REJECT)], INVALID_RECORD_STATE),
    "released for another member": ([(5, 9, RELEASE)], INVALID_RECORD_STATE),
    "renewed for another member": ([(5, 9, RENEW)], INVALID_RECORD_STATE),
    "up to the largest offset": ([(0, 2**63 - 2, ACCEPT)], INVALID_REQUEST),
    "backwards": ([(3, 1, ACCEPT)], INVALID_REQUEST),
    "out of order": ([(3, 4, ACCEPT), (0, 1, ACCEPT)], INVALID_REQUEST),
    "too few types": ([(0, 4, [ACCEPT, ACCEPT])], INVALID_REQUEST),
    "no type": ([(0, 4, [])], INVALID_REQUEST),
    "an unknown type": ([(0, 4, 9)], INVALID_REQUEST),
}


def test_a_wrong_acknowledgement_changes_nothing(servers: Cluster, topic: str):
    queue = Queue(servers.bootstrap, topic, settings=LONG_LOCKS)
    liar, other = Member(queue), Member(queue)
    queue.produce(10)
    assert (liar.take(5), other.take(5)) == ([(0, 4, 1)], [(5, 9, 1)])

    codes = {what: liar.acknowledge(*acks) for what, (acks, _code) in WRONG.items()}
    assert codes == {what: code for what, (_acks, code) in WRONG.items()}
    assert other.acknowledge((5, 9, ACCEPT)) == 0
    assert other.acknowledge((5, 9, RELEASE)) == INVALID_RECORD_STATE
    assert liar.acknowledge((0, 4, RELEASE)) == 0
    assert other.take() == [(0, 4, 2)]


def test_a_request_with_a_wrong_epoch_changes_nothing(servers: Cluster, topic: str):
    queue = Queue(servers.bootstrap, topic, settings=LONG_LOCKS)
    member = Member(queue)
    queue.produce(4)
    assert member.take() == [(0, 3, 1)]
    assert member.acknowledge((0, 0, ACCEPT)) == 0

    for epoch in (member.epoch - 1, member.epoch + 1, 0):
        assert member.acknowledge((1, 3, REJECT), shareSessionEpoch=epoch) == INVALID_SESSION_EPOCH
    assert member.ask("ShareFetch", shareSessionEpoch=member.epoch - 1)["errorCode"] == INVALID_SESSION_EPOCH
    assert member.ask("ShareFetch", [(1, 3, REJECT)], shareSessionEpoch=0)["errorCode"] == INVALID_REQUEST
    assert member.acknowledge((1, 3, REJECT), memberId="stranger", shareSessionEpoch=1) == SESSION_NOT_FOUND
    assert member.acknowledge((1, 3, RELEASE)) == 0
    assert member.take() == [(1, 3, 2)]


def test_a_record_that_ends_each_of_its_members_is_given_up(servers: Cluster, topic: str):
    queue = Queue(servers.bootstrap, topic, settings=LONG_LOCKS | {"share.delivery.count.limit": 3})
    member = Member(queue)
    queue.produce(1)
    for count in (1, 2, 3):
        assert member.take() == [(0, 0, count)]
        member.vanish()
        member = Member(queue)

    queue.wait_drained()
    queue.produce(1)
    assert member.take() == [(1, 1, 1)]


def test_records_that_are_deleted_under_their_holder_are_finished(servers: Cluster, topic: str):
    queue = Queue(servers.bootstrap, topic, settings=LONG_LOCKS)
    member = Member(queue)
    queue.fill(batches=3, records=5)
    assert member.take(5) == [(0, 4, 1)]
    deleted = [{"name": topic, "partitions": [{"offset": 10}]}]
    queue.ask("DeleteRecords", queue.leader, topics=deleted, timeoutMs=int(PATIENCE_S * 1_000))

    assert member.take() == [(10, 14, 1)]
    assert member.acknowledge((0, 4, ACCEPT), (10, 14, ACCEPT)) == 0
    queue.wait_drained()

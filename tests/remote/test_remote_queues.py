"""Share groups on records that only a bucket has."""

from collections.abc import Callable
from pathlib import Path

import pytest

from queues.sharing import ACCEPT, RELEASE, Member, Queue
from remote.remotes import TIERED, remote, wait_uploaded
from remote.test_remote_attach import listing
from support.deadline import PATIENCE_S, wait_until
from support.harness import Broker

pytestmark = pytest.mark.chronik_only

BATCHES, RECORDS = 30, 100


def uploaded(broker: Broker, settings: dict[str, object] | None = None) -> Queue:
    """A topic of several segments, of which the disk has none."""
    queue = Queue(broker.bootstrap, "orders", settings=settings, config=TIERED)
    for _ in range(BATCHES):
        queue.produce([bytes(1_000)] * RECORDS)
    wait_uploaded(broker.bootstrap, "orders")
    return queue


def accept_up_to(member: Member, first: int, end: int) -> None:
    """The member gets each of these offsets once, in order."""
    while first < end:
        ((start, last, count),) = member.take(min(250, end - first))
        assert (start, count) == (first, 1)
        assert member.acknowledge((start, last, ACCEPT)) == 0
        first = last + 1


@pytest.mark.parametrize("isolation", ["read_uncommitted", "read_committed"])
def test_a_group_goes_from_the_bucket_to_the_disk_and_back(
    started: Callable[..., Broker], tmp_path: Path, isolation: str
):
    broker = started(tmp_path / "bucket")
    queue = uploaded(broker, {"share.isolation.level": isolation, "share.auto.offset.reset": "by_duration:PT1H"})
    slow, member = Member(queue), Member(queue)
    assert slow.take(1) == [(0, 0, 1)]
    end = queue.produce(5) + 5

    accept_up_to(member, 1, end)
    assert slow.acknowledge((0, 0, RELEASE)) == 0
    assert member.take() == [(0, 0, 2)]
    assert member.acknowledge((0, 0, ACCEPT)) == 0
    queue.wait_drained()


def test_a_group_follows_an_attached_topic_over_a_kill(started: Callable[..., Broker], start_broker, tmp_path: Path):
    source = started(tmp_path / "bucket")
    original = uploaded(source)
    reader = start_broker(listing(tmp_path / "bucket"))
    remote("attach", tmp_path / "bucket", "--topic", "orders", brokers=reader.bootstrap)
    member = Member(Queue(reader.bootstrap, "orders"))
    accept_up_to(member, 0, 1_000)

    reader.kill9()
    reader.start()
    member.vanish()
    end = original.produce(5) + 5
    wait_until("the partition to be served", PATIENCE_S, lambda: member.queue.offsets()[0][1] == end - 1_000)
    accept_up_to(member, 1_000, end)

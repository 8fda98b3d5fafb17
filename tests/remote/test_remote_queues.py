"""Share groups on records that only a bucket has."""

from collections.abc import Callable
from pathlib import Path

import pytest

from queues.jobs import DELAY, finish, jobs
from queues.sharing import ACCEPT, RELEASE, Member, Queue
from queues.test_delay import log_start
from queues.test_job_retention import DAY_MS, begin, limit
from remote.remotes import TIERED, remote, wait_uploaded
from remote.test_remote_attach import listing
from support.batches import now_ms
from support.deadline import PATIENCE_S, wait_until, watch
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


def test_retention_in_the_bucket_counts_from_the_due_time(started: Callable[..., Broker], tmp_path: Path):
    broker = started(tmp_path / "bucket")
    queue = Queue(broker.bootstrap, "orders", 1, {DELAY: 30 * DAY_MS}, TIERED | {"retention.ms": -1})
    for age_days in (38, 8):
        queue.append(jobs([now_ms() - age_days * DAY_MS] * 10))
        wait_uploaded(broker.bootstrap, "orders")
    begin(queue)

    limit(queue, f"retention.ms={7 * DAY_MS}")

    assert watch("the retention", lambda: log_start(queue), bool) == 10
    queue.configure({DELAY: 7 * DAY_MS})
    assert finish(Member(queue), 10) == list(range(10, 20))
    wait_until("the retention of finished jobs", PATIENCE_S, lambda: log_start(queue) == 20)

"""No confirmed acknowledgement is lost, and no unfinished record: kills of every role, and power cuts."""

import itertools
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from cluster.conftest import DISK_BYTES
from queues.sharing import ACCEPT, RELEASE, Member, Queue, commit, has_succeeded, kill_and_start, take, try_fetch
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.disks import HARSH, broker_on, cut_power, make_disk
from support.harness import SMALL_JOURNAL

ROLES = ["leader", "coordinator", "state_coordinator"]
RECORDS = 600
# Between two faults.
STEP = 60


@pytest.mark.gate
@pytest.mark.chronik_only
def test_after_a_kill_only_unfinished_records_return(start_broker, topic: str):
    broker = start_broker(SMALL_JOURNAL)
    queue = Queue(broker.bootstrap, topic)
    queue.produce(10)
    with queue.consumer() as consumer:
        messages = take(consumer)
        assert [message.offset() for message in messages] == list(range(10))
        # The offsets before and between the accepted ones are in no stored range.
        assert commit(consumer, [messages[offset] for offset in (2, 3, 7)])
        broker.kill9()
        broker.start()

        member = Member(queue)
        assert member.take() == [(0, 1, 1), (4, 6, 1), (8, 9, 1)]
        assert member.acknowledge((0, 1, ACCEPT), (4, 6, ACCEPT), (8, 9, ACCEPT)) == 0
        assert queue.offsets() == {0: (10, 0)}


@pytest.mark.parametrize("role", ROLES)
def test_ranges_and_delivery_counts_survive(servers: Cluster, topic: str, role: str):
    queue = Queue(servers.bootstrap, topic)
    queue.produce(10)
    member = Member(queue)
    assert member.take() == [(0, 9, 1)]
    assert member.acknowledge((2, 3, ACCEPT), (5, 5, RELEASE), (7, 7, ACCEPT)) == 0

    with kill_and_start(servers, getattr(queue, role)()):
        member.vanish()
        counts: dict[int, int] = {}

        def has_all() -> bool:
            counts.update(try_fetch(member, 500))
            return len(counts) >= 7

        wait_until("the unfinished records", PATIENCE_S, has_all)
        assert sorted(counts) == [0, 1, 4, 5, 6, 8, 9]
        assert counts[5] == 2


@pytest.mark.parametrize("role", ROLES)
def test_kills_under_load_lose_no_confirmed_acknowledgement(servers: Cluster, topic: str, role: str):
    queue = Queue(servers.bootstrap, topic, settings={"share.record.lock.duration.ms": 5_000})
    with working(queue) as wait_for_progress:
        for _ in range(2):
            wait_for_progress()
            with kill_and_start(servers, getattr(queue, role)()):
                wait_for_progress()


@pytest.mark.root
@pytest.mark.chronik_only
def test_power_cuts_lose_no_confirmed_acknowledgement(tmp_path: Path, topic: str):
    disk = make_disk(tmp_path, DISK_BYTES, HARSH)
    with broker_on(disk, tmp_path, SMALL_JOURNAL) as broker:
        broker.start()
        with working(Queue(broker.bootstrap, topic)) as wait_for_progress:
            for _ in range(3):
                wait_for_progress()
                cut_power(disk, broker)
                broker.start()


@contextmanager
def working(queue: Queue) -> Iterator[Callable[[], None]]:
    """Three members accept records, two at a time. Gives a function that waits for more confirmations.

    In the end each record was delivered, and none by a fetch that was sent after its confirmation.
    """
    confirmed_at: dict[int, float] = {}
    delivered: set[int] = set()
    is_over = threading.Event()
    written = 0

    def work(member: Member) -> None:
        for turn in itertools.takewhile(lambda _: not is_over.is_set(), itertools.count()):
            asked_at = time.monotonic()
            offsets = sorted(try_fetch(member, 2))
            delivered.update(offsets)
            returned = [offset for offset in offsets if confirmed_at.get(offset, asked_at) < asked_at]
            assert not returned, f"{returned} were confirmed, and are delivered again"
            with suppress(OSError):
                if offsets and has_succeeded(member.acknowledge(*((offset, offset, ACCEPT) for offset in offsets))):
                    confirmed_at.update(dict.fromkeys(offsets, time.monotonic()))
            if turn % 100 == 0:
                member.heartbeat()

    def wait_for(what: str, holds: Callable[[], bool]) -> None:
        wait_until(what, PATIENCE_S, lambda: any(worker.done() for worker in workers) or holds())
        for worker in workers:
            assert not worker.done(), worker.result()

    def wait_for_progress() -> None:
        nonlocal written
        before = len(confirmed_at)
        written = queue.produce(RECORDS) + RECORDS
        wait_for("more confirmations", lambda: len(confirmed_at) >= before + STEP)

    with ThreadPoolExecutor() as pool:
        workers = [pool.submit(work, member) for member in [Member(queue) for _ in range(3)]]
        try:
            yield wait_for_progress
            wait_for("every record", lambda: len(delivered) >= written and queue.offsets()[0][1] == 0)
        finally:
            is_over.set()
    for worker in workers:
        worker.result()
    assert delivered == set(range(written))

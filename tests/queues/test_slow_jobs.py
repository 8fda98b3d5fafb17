"""Workers that take one job at a time, hold it for long, or die."""

import re
import time
from contextlib import ExitStack

import pytest

from queues.sharing import BATCH_OPTIMIZED, Member, Queue, commit, take
from queues.test_share_commands import run
from support.clusters import Cluster
from support.deadline import PATIENCE_S, Deadline, wait_until

pytestmark = pytest.mark.chronik_only

LOCK, MAX_LOCK = "share.record.lock.duration.ms", "group.share.max.record.lock.duration.ms"


def test_a_poll_of_librdkafka_gets_no_more_than_it_asks_for(one_node: Cluster, topic: str) -> None:
    queue = Queue(one_node.bootstrap, topic)
    queue.produce(30)
    done = []
    with ExitStack() as stack:
        workers = [stack.enter_context(queue.consumer(max_poll_records=1)) for _ in range(3)]
        for _ in range(10):
            polls = [take(worker) for worker in workers]
            assert [len(it) for it in polls] == [1, 1, 1]
            assert all(map(commit, workers, polls, strict=True))
            done += [(job.offset(), job.delivery_count()) for (job,) in polls]
    assert sorted(done) == [(offset, 1) for offset in range(30)]


def test_a_worker_that_asks_the_nodes_in_turn_does_not_wait_at_the_empty_ones(three_nodes: Cluster, topic: str) -> None:
    queue = Queue(three_nodes.bootstrap, topic, 3)
    assert len({queue.leader(index) for index in range(3)}) > 1
    for _ in range(20):
        queue.produce(1)
    # One full wait for each job would take 200 s.
    deadline = Deadline(30)
    with queue.consumer(max_poll_records=1, fetch_wait_max_ms=10_000) as worker:
        for offset in range(20):
            polled = take(worker)
            assert [it.offset() for it in polled] == [offset] and commit(worker, polled)
            deadline.check(f"20 jobs, after {offset + 1}")


def test_a_fetch_that_leaves_no_node_out_waits_in_full(three_nodes: Cluster, topic: str) -> None:
    for partitions, more in [(1, {}), (3, {"mode": BATCH_OPTIMIZED})]:
        member = Member(Queue(three_nodes.bootstrap, f"{topic}-{partitions}", partitions))
        began = time.monotonic()
        assert member.fetch(wait_ms=700, **more) == []
        assert time.monotonic() - began > 0.69


def test_the_refusal_of_a_long_lock_gives_the_command_that_allows_it(servers: Cluster, topic: str) -> None:
    queue = Queue(servers.bootstrap, topic)
    refusal = lambda value: run(queue, "config", "set", "--group", queue.group, f"{LOCK}={value}", status=1).stderr
    assert "at most 3600000" in refusal("2h")
    said = refusal("10m")
    assert f"{MAX_LOCK}, which is 60000" in said
    (command,) = re.findall("`chronik (.*)`", said)
    run(queue, *command.split())
    queue.configure({LOCK: 600_000})
    member = Member(queue)
    lock_ms = lambda: member.ask("ShareFetch")["acquisitionLockTimeoutMs"]
    assert lock_ms() == 600_000
    run(queue, "config", "delete", "--broker-default", MAX_LOCK)
    wait_until("the old maximum", PATIENCE_S, lambda: lock_ms() == 60_000)


@pytest.mark.parametrize(("workers", "partitions"), [(2, 2), (4, 4), (3, 7)])
def test_each_partition_has_two_workers(one_node: Cluster, topic: str, workers: int, partitions: int) -> None:
    queue = Queue(one_node.bootstrap, topic, partitions)
    members = [Member(queue) for _ in range(workers)]

    def assigned() -> list[int]:
        for member in members:
            member.heartbeat()
        topics = [it for member in queue.describe()["members"] for it in member["assignment"]["topicPartitions"]]
        return sorted(index for it in topics for index in it["partitions"])

    twice = sorted([*range(partitions)] * 2)
    wait_until("two workers for each partition", 15, lambda: assigned() == twice)

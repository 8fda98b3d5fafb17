"""With order by key, a record is lent only when all earlier ones of its key are finished."""

import time

import pytest

from queues.jobs import DELAY, HOUR_MS, ORDER, backoff, finish, get, jobs, keyed, wait_stored
from queues.sharing import ACCEPT, REJECT, RELEASE, Member, Queue, acquired, kill_and_start
from queues.test_dead_letters import AGREES, headers, read, with_dead_letters
from support.batches import now_ms
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until

pytestmark = pytest.mark.chronik_only

BY_KEY: dict[str, object] = {ORDER: "key"}
LOCK = "share.record.lock.duration.ms"


@pytest.mark.parametrize("size", [10, 700_000], ids=["small", "above-4-MiB"])
def test_each_key_has_one_job_out_and_records_without_a_key_have_no_order(
    one_node: Cluster, topic: str, size: int
) -> None:
    queue = Queue(one_node.bootstrap, topic, settings=BY_KEY)
    queue.append(keyed(b"a", b"a", None, None, b"", b"", b"b", b"a", size=size))
    first, second = Member(queue), Member(queue)
    assert list(get(first)) == [0, 2, 3, 4, 6] and second.fetch() == []

    second.send("ShareFetch", maxWaitMs=20_000)
    assert first.acknowledge((0, 0, ACCEPT)) == 0
    assert acquired(second.connection.answer()) == [(1, 1, 1)]
    assert first.acknowledge((4, 4, REJECT)) == 0 and get(first) == {5: 1}
    second.leave()
    assert get(first) == {1: 2}


def test_after_a_kill_a_successor_still_waits_for_a_job_in_its_back_off(servers: Cluster, topic: str) -> None:
    queue = Queue(servers.bootstrap, topic, settings=BY_KEY | backoff(HOUR_MS) | {LOCK: 10_000})
    queue.append(keyed(b"released", b"held", b"accepted"))
    queue.append(keyed(b"released", b"held", b"accepted", b"accepted"))
    member = Member(queue)
    assert list(get(member)) == [0, 1, 2] and member.acknowledge((0, 0, RELEASE), (2, 2, ACCEPT)) == 0

    with kill_and_start(servers, queue.leader()):
        queue.append(keyed(b"released", b"new"))
        order = finish(member, 5)
        assert sorted(order) == [1, 4, 5, 6, 8]
        assert order.index(1) < order.index(4) and order.index(5) < order.index(6)
        assert member.fetch(wait_ms=300) == []


def test_a_poison_job_holds_its_key_until_its_dead_letter_is_committed(one_node: Cluster, topic: str) -> None:
    queue = with_dead_letters(one_node, topic, **{ORDER: "key", "share.delivery.count.limit": 3})
    queue.append(keyed(b"a", b"a", b"a"))
    member = Member(queue)
    for count in (1, 2, 3):
        assert get(member) == {0: count} and member.acknowledge((0, 0, RELEASE)) == 0
    # The topic for dead letters does not exist yet.
    assert member.fetch(wait_ms=300) == []
    with kill_and_start(one_node, queue.leader()):
        assert queue.append(keyed(b"b")) == 3 and finish(member, 1) == [3]
        assert member.fetch(wait_ms=300) == []

    letters = Queue(one_node.bootstrap, f"dlq.{topic}", config=AGREES)

    assert get(member) == {1: 1}
    assert [headers(letter)["offset"] for letter in read(letters)] == ["0"]
    assert member.acknowledge((1, 1, ACCEPT)) == 0 and get(member) == {2: 1}


def test_a_job_that_is_given_up_is_counted_and_its_key_goes_on(one_node: Cluster, topic: str) -> None:
    settings = {"share.delivery.count.limit": 2, "share.record.lock.duration.ms": 1_000}
    queue = Queue(one_node.bootstrap, topic, settings=BY_KEY | settings)
    queue.append(keyed(b"a", b"a"))
    member = Member(queue)
    assert [get(member) for _ in range(3)] == [{0: 1}, {0: 2}, {1: 1}]
    member.leave()
    wait_stored(queue, given_up=1)


def test_a_waiting_job_joins_its_key_when_it_is_due(one_node: Cluster, topic: str) -> None:
    queue, now = Queue(one_node.bootstrap, topic, settings=BY_KEY | {DELAY: HOUR_MS}), now_ms()
    queue.append(jobs([now, now - HOUR_MS, now - HOUR_MS], [b"a"] * 3))
    member = Member(queue)
    assert get(member) == {1: 1}

    queue.configure({DELAY: 0})

    wait_stored(queue, waiting=0)
    assert member.fetch() == [] and member.acknowledge((1, 1, ACCEPT)) == 0
    assert finish(member, 2) == [0, 2]


def test_order_begins_and_ends_while_jobs_are_held(one_node: Cluster, topic: str) -> None:
    queue = Queue(one_node.bootstrap, topic)
    queue.append(keyed(b"a", b"a", b"a", b"a", b"b"))
    member = Member(queue)
    assert list(get(member, 2)) == [0, 1]

    queue.configure(BY_KEY)
    assert get(member) == {4: 1}
    assert member.acknowledge((0, 0, RELEASE)) == 0 and member.fetch() == []

    queue.configure({ORDER: "none"})
    assert get(member) == {0: 2, 2: 1, 3: 1}


def test_a_stuck_key_with_more_jobs_than_locks_holds_up_no_other(one_node: Cluster, topic: str) -> None:
    queue = Queue(one_node.bootstrap, topic, settings=BY_KEY | {"share.partition.max.record.locks": 100})
    queue.append(keyed(*[b"stuck"] * 3_000, b"other"))
    member = Member(queue)
    assert get(member, 1) == {0: 1} and get(member) == {3_000: 1}


@pytest.mark.parametrize("change", ["stop", "kill9"])
def test_a_key_waits_for_its_running_job_when_the_leader_changes(servers: Cluster, topic: str, change: str) -> None:
    lock_s = 15
    queue = Queue(servers.bootstrap, topic, settings=BY_KEY | {LOCK: lock_s * 1_000})
    queue.append(keyed(b"a", b"a", b"b"))
    slow, quick = Member(queue), Member(queue)
    leader = next(node for node in servers.nodes if node.port == queue.leader())
    servers.wait_healed(topic)
    asked = time.monotonic()
    assert get(slow, 1) == {0: 1}

    getattr(leader, change)()
    leader.start()

    assert wait_until("the end of the lock", PATIENCE_S, lambda: get(quick).get(0)) == 1
    assert time.monotonic() - asked > lock_s
    slow.vanish()

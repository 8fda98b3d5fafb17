"""A back-off follows each failed attempt, keeps its end, and holds up no other record."""

import time

import pytest

from queues.conftest import QUICK
from queues.jobs import HOUR_MS, backoff, finish, get
from queues.sharing import ACCEPT, RELEASE, Member, Queue
from support.clocks import make_adjustable, set_clock
from support.clusters import Cluster
from support.harness import SMALL_JOURNAL

pytestmark = pytest.mark.chronik_only


def test_a_back_off_outlasts_the_only_worker(one_node: Cluster, topic: str) -> None:
    queue = Queue(one_node.bootstrap, topic, settings=backoff(HOUR_MS))
    queue.produce(2)
    member = Member(queue)
    assert get(member) == {0: 1, 1: 1} and member.acknowledge((0, 0, RELEASE)) == 0
    member.leave()
    # What a session holds at its end has not failed, and has no back-off.
    assert get(Member(queue)) == {1: 2}


def test_a_back_off_keeps_its_end_over_kills(new_broker, topic: str) -> None:
    broker = new_broker(properties=SMALL_JOURNAL | QUICK)
    make_adjustable(broker)
    broker.start()
    queue = Queue(broker.bootstrap, topic, settings=backoff(HOUR_MS))
    queue.produce(1)
    member = Member(queue)
    assert get(member) == {0: 1} and member.acknowledge((0, 0, RELEASE)) == 0

    for minutes, is_over in [(50, False), (73, True)]:
        broker.kill9()
        set_clock(broker, minutes * 60)
        broker.start()
        new = queue.produce(1)
        assert finish(member, 1) == [0 if is_over else new]


def test_good_jobs_go_on_while_six_thousand_are_in_their_back_off(one_node: Cluster, topic: str) -> None:
    queue = Queue(one_node.bootstrap, topic, settings=backoff(HOUR_MS))
    queue.fill(24, 500)
    member = Member(queue)
    for first in range(0, 12_000, 500):
        assert member.fetch(wait_ms=20_000) == [(first, first + 499, 1)]
        assert member.acknowledge((first, first + 499, [RELEASE, ACCEPT] * 250)) == 0
    assert queue.offsets() == {0: (0, 6_000)}


def test_a_back_off_follows_a_lock_that_runs_out(one_node: Cluster, topic: str) -> None:
    queue = Queue(one_node.bootstrap, topic, settings=backoff(2_000) | {"share.record.lock.duration.ms": 1_000})
    queue.produce(1)
    member = Member(queue)
    asked = time.monotonic()
    assert get(member) == {0: 1}
    assert get(member) == {0: 2} and time.monotonic() - asked >= 3

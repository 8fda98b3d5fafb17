"""One broker is killed between any two steps of transactions in both protocols."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from differential.scenarios.transacting import FIRST, SECOND
from support.admin import create_topic
from support.deadline import PATIENCE_S, wait_until
from transactions.by_hand import SMALL, TRANSACTIONAL_ID_NOT_FOUND, Brokers, ByHand

pytestmark = pytest.mark.gate

DIALECTS = (FIRST, SECOND)
PROPERTIES = SMALL | {
    "chronik.journal.bytes": str(32 << 20),
    # Kafka looks for what is due at these intervals.
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "100",
    "transaction.remove.expired.transaction.cleanup.interval.ms": "100",
}
TIMEOUT_MS = 3_000


@pytest.fixture
def brokers(start_broker, topic: str) -> Iterator[Brokers]:
    """One broker, with a topic of two partitions."""
    broker = start_broker(PROPERTIES)
    create_topic(broker.bootstrap, topic, 2)
    with closing(Brokers([broker])) as made:
        yield made


def kill(brokers: Brokers, changes: dict[str, str] | None = None) -> None:
    (broker,) = brokers.brokers
    broker.kill9()
    broker.properties |= changes or {}
    broker.start()


def test_a_kill_after_each_step_changes_nothing(brokers: Brokers, topic: str):
    """Each producer has a partition and a group of its own."""
    producers = list(enumerate(ByHand(brokers, one, f"protocol-{one.protocol}") for one in DIALECTS))

    def state() -> list:
        return [
            (one.describe(), brokers.producers(topic, own), brokers.ends(topic, own), brokers.offset(one.name, topic))
            for own, one in producers
        ]

    def step(action, offset: int | None, restart=lambda: kill(brokers)) -> None:
        for own, one in producers:
            action(one, own)
        before = state()
        restart()
        assert state() == before
        assert [row[-1] for row in before] == [offset] * len(producers)

    step(lambda one, own: None, -1)
    step(lambda one, own: one.write(topic, b"first", partition=own), -1)
    step(lambda one, own: one.send_offset(one.name, topic, 1), None)
    step(lambda one, own: one.finish(commit=True), 1)
    step(lambda one, own: one.write(topic, b"aborted", b"aborted", partition=own), 1)
    # A graceful stop writes a checkpoint, so the later starts find the open transaction there.
    step(lambda one, own: one.send_offset(one.name, topic, 2), None, brokers.brokers[0].restart)
    step(lambda one, own: one.finish(commit=False), 1)
    step(lambda one, own: one.write(topic, b"last", partition=own), 1, brokers.brokers[0].restart)
    for own, one in producers:
        assert brokers.committed(topic, own) == [b"first"]
        one.finish(commit=True)
        assert brokers.committed(topic, own) == [b"first", b"last"]


def test_a_decision_that_was_answered_is_carried_out_after_a_kill(brokers: Brokers, topic: str):
    """The kill races with the markers. test_transaction_nodes.py holds them back."""
    expected, offset = [], -1
    producers = [ByHand(brokers, one, f"protocol-{one.protocol}") for one in DIALECTS]
    for number, (one, commit) in enumerate((one, commit) for one in producers for commit in (True, False)):
        for partition in range(2):
            one.write(topic, b"%d" % number, partition=partition)
        one.send_offset("group", topic, number)
        repeated = one.writer.end("", commit)
        one.end(commit)
        kill(brokers)

        one.wait_for("CompleteCommit" if commit else "CompleteAbort")
        brokers.must(one.coordinator, repeated)
        if commit:
            expected, offset = [*expected, b"%d" % number], number
        assert brokers.offset("group", topic) == offset
    assert [brokers.committed(topic, partition) for partition in range(2)] == [expected] * 2


def test_producers_that_die_leave_nothing_behind(brokers: Brokers, topic: str):
    """Two have written records and offsets, and two have only named a partition."""
    assert brokers.offset("group", topic) == -1
    dead = []
    for dialect in DIALECTS:
        dead.append(ByHand(brokers, dialect, f"writes-{dialect.protocol}", TIMEOUT_MS))
        dead[-1].write(topic, b"never")
        dead[-1].send_offset("group", topic, 7)
        dead.append(ByHand(brokers, dialect, f"names-{dialect.protocol}", TIMEOUT_MS))
        dead[-1].add(topic, 1)
    kill(brokers, {"transactional.id.expiration.ms": "500"})

    is_forgotten = lambda: all(one.describe()["errorCode"] == TRANSACTIONAL_ID_NOT_FOUND for one in dead)
    wait_until("the transactional ids to expire", PATIENCE_S, is_forgotten)
    stable, end = brokers.ends(topic)
    assert stable == end >= 4, "two records and their markers"
    assert brokers.committed(topic) == []
    assert brokers.offset("group", topic) == -1

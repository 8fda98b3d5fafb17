"""After a failover and after a restore, a reader with the offset of a lost record gets all new records."""

from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from mirror.cutovers import Side, becomes
from queues.sharing import ACCEPT, Member, Queue
from schemas.registries import fixed, register
from support.deadline import PATIENCE_S, wait_until
from support.reading import messages

pytestmark = pytest.mark.chronik_only

NEW = [f"new {it}" for it in range(8)]


@pytest.mark.parametrize("way", ["failover", "restore"])
def test_new_records_do_not_take_the_offsets_of_lost_ones(started, tmp_path: Path, way: str):
    source, here = Side(started()), Side(started())
    queue = Queue(source.bootstrap, "orders")
    queue.produce(3)
    member = Member(queue)
    assert member.take() == [(0, 2, 1)] and member.acknowledge((0, 1, ACCEPT)) == 0
    member.leave()
    known = register(source.broker, "kept", fixed(1))
    if way == "failover":
        here.run("mirror", "create", "old", "--from", source.bootstrap)
        becomes("the records", lambda: len(here.values("orders")), 3)
        becomes("the schema", lambda: len(here.values("_schemas")), len(source.values("_schemas")))
        wait_until("the group", PATIENCE_S, lambda: queue.group in here.run("group", "list"))
        source.broker.kill9()
        here.run("mirror", "failover", "old", "--accept-data-loss")
    else:
        source.run("backup", "create", tmp_path / "backup")
        here.run("backup", "restore", tmp_path / "backup")

    here.write("orders", *NEW)

    # The reader had five more records from the source.
    assert [it.value().decode() for it in messages(here.bootstrap, [TopicPartition("orders", 0, 8)])] == NEW
    assert register(here.broker, "kept", fixed(1)) == known < register(here.broker, "new", fixed(2))
    jobs, taken = Queue(here.bootstrap, "orders"), set()
    with jobs.consumer() as worker:
        wait_until(
            "all jobs", PATIENCE_S, lambda: taken.update(it.value() for it in worker.poll(0.1)) or len(taken) > 8
        )
    assert taken >= {b"2", *(it.encode() for it in NEW)}

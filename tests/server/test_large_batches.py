"""Batches that are too large for their topic."""

import os

import pytest

from support import raw, wire
from support.admin import create_topic, set_config
from support.batches import batch_of
from support.deadline import PATIENCE_S, wait_until
from support.proc import memory_mib
from support.producing import write_records
from support.reading import read_topic

pytestmark = pytest.mark.chronik_only

MIB = 1 << 20
MESSAGE_TOO_LARGE = 10
# A smaller one would limit requests.
BUDGET = {"chronik.memory.bytes": str(128 * MIB)}


@pytest.mark.parametrize("is_repacked", [False, True])
def test_a_compacted_topic_refuses_a_batch_that_compaction_could_not_read(start_broker, topic: str, is_repacked):
    broker = start_broker(BUDGET)
    repacking = {"compression.type": "zstd", "max.message.bytes": str(80 * MIB)} if is_repacked else {}
    create_topic(broker.bootstrap, topic, 1, {"cleanup.policy": "compact"} | repacking)

    def code_for(mib: int) -> int:
        value = b"".join(os.urandom(2_000).ljust(MIB) for _ in range(mib))
        batch = batch_of([value], keys=(b"key",), compressed=not is_repacked)
        with wire.Connection(broker.port, PATIENCE_S) as connection:
            return raw.produce(connection, topic, 0, batch.encode())

    assert [code_for(65), code_for(20)] == [MESSAGE_TOO_LARGE, 0]


def test_a_tombstone_deletes_a_key_of_a_large_batch_that_is_stored_already(start_broker, topic: str):
    broker = start_broker(BUDGET | {"log.cleaner.backoff.ms": "10"})
    create_topic(broker.bootstrap, topic, 1, {"segment.bytes": "1000000", "segment.ms": "1"})
    large = b"".join(os.urandom(2_000).ljust(MIB) for _ in range(65))
    batch = batch_of([b"stays", large], keys=(b"kept", b"deleted"), compressed=True)
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        assert raw.produce(connection, topic, 0, batch.encode()) == 0
    compacted = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "1"}
    set_config(broker.bootstrap, topic, dict(compacted))
    write_records(broker.bootstrap, topic, [{"key": "deleted", "value": None}])

    def is_gone() -> bool:
        write_records(broker.bootstrap, topic, [{"key": "later", "value": "v"}])
        found = {it.key(): it.value() for it in read_topic(broker.bootstrap, topic)}
        return found == {b"kept": b"stays", b"later": b"v"}

    wait_until("the removal of the key", PATIENCE_S, is_gone)


def test_an_oversized_batch_is_refused_without_being_held_in_memory(start_broker):
    broker = start_broker(BUDGET)
    create_topic(broker.bootstrap, "t", 3)
    batches = [raw.record_batch(it) for it in (b"before", bytes(100_000_000), b"behind")]
    before = memory_mib(broker.pid)
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        answer = connection.exchange(raw.produce_requests("t", dict(enumerate(batches))))
        assert [code for code, _ in raw.produced(answer).values()] == [0, MESSAGE_TOO_LARGE, 0]
        assert raw.produce(connection, "t", 1, batches[0]) == 0
    assert memory_mib(broker.pid) < before + 30

"""An idempotent producer whose records are dated back is remembered like any other. Kafka forgets it."""

import time

import pytest

from support.admin import create_topic
from support.batches import Batch
from support.deadline import wait_until
from support.exchange import Peer
from support.harness import Broker
from support.requests import offsets_at, produce

pytestmark = pytest.mark.chronik_only

PATIENCE_S = 60.0
THREE_DAYS_MS = 3 * 86_400_000
PROPERTIES = {
    "chronik.journal.bytes": str(32 << 20),
    "log.retention.check.interval.ms": "50",
    "producer.id.expiration.check.interval.ms": "50",
    "log.initial.task.delay.ms": "0",
}


def write(broker: Broker, topic: str, batch: Batch) -> int:
    """The offset that the batch is told."""
    peer = Peer(broker)
    (answer,) = peer.exchange(produce("", topic, batch), 9)["responses"][0]["partitionResponses"]
    peer.close()
    assert answer["errorCode"] == 0, answer
    return answer["baseOffset"]


def await_retention_check(broker: Broker, topic: str, old_ms: int) -> None:
    """Returns when retention has taken records of this topic that are written now."""
    end = write(broker, topic, Batch(first_timestamp=old_ms)) + 2
    peer = Peer(broker)
    start = lambda: peer.exchange(offsets_at("", topic, -2), 5)["topics"][0]["partitions"][0]["offset"]
    wait_until("retention", PATIENCE_S, lambda: start() == end)
    peer.close()


def test_a_repeated_batch_is_stored_once_after_a_retention_check(start_broker):
    broker = start_broker(PROPERTIES)
    create_topic(broker.bootstrap, "t", config={"retention.ms": "1000"})
    old_ms = int(time.time() * 1_000) - THREE_DAYS_MS
    batch = Batch(first_timestamp=old_ms, producer_id=7, producer_epoch=0, base_sequence=0)
    assert write(broker, "t", batch) == 0
    for end_of_life in (broker.kill9, broker.stop, broker.stop):
        await_retention_check(broker, "t", old_ms)
        assert write(broker, "t", batch) == 0
        end_of_life()
        broker.start()

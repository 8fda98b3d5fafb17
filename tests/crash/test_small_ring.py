"""A journal that is small beside what producers send at once: they wait, and nothing stands still."""

import os

import pytest
from confluent_kafka import Producer

from support.admin import create_topic
from support.deadline import wait_until
from support.harness import SMALL_JOURNAL

pytestmark = pytest.mark.chronik_only

# Four files of 8 MiB.
PROPERTIES = SMALL_JOURNAL
VALUE_BYTES = 900_000
SENT_BYTES = 128 << 20
# One record for each: much for one partition would go past the journal.
PARTITIONS = SENT_BYTES // VALUE_BYTES
DEADLINE_S = 60.0


def test_more_waits_than_the_journal_holds(start_broker, topic: str):
    broker = start_broker(PROPERTIES)
    create_topic(broker.bootstrap, topic, PARTITIONS)
    errors = []
    producer = Producer({"bootstrap.servers": broker.bootstrap, "acks": "all", "linger.ms": 0})
    value = os.urandom(VALUE_BYTES)
    for number in range(PARTITIONS):
        producer.produce(topic, value=value, partition=number, on_delivery=lambda error, _: errors.append(error))

    assert producer.flush(DEADLINE_S) == 0, "the journal stands still"

    assert set(errors) == {None}


def test_a_stop_while_the_journal_waits_for_room_is_clean(start_broker, topic: str):
    broker = start_broker(PROPERTIES)
    create_topic(broker.bootstrap, topic, PARTITIONS)
    acknowledged = []
    producer = Producer({"bootstrap.servers": broker.bootstrap, "acks": "all", "linger.ms": 0})
    value = os.urandom(VALUE_BYTES)
    for number in range(PARTITIONS):
        producer.produce(topic, value=value, partition=number, on_delivery=lambda *_: acknowledged.append(1))
    # More than the ring holds was taken by then, and as much again is on its way.
    wait_until("the ring to be full", DEADLINE_S, lambda: producer.poll(0.001) and len(acknowledged) > PARTITIONS // 3)

    broker.stop()

    assert (broker.data_dir / "clean-shutdown").exists()
    producer.purge()

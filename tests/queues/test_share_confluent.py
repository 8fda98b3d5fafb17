"""ShareConsumer of confluent-kafka, which is librdkafka's, on one node and on three."""

import itertools

import pytest
from confluent_kafka import AcknowledgeType

from queues.sharing import Member, Queue, commit, take
from support.clusters import Cluster
from support.deadline import PATIENCE_S, Deadline, wait_until


@pytest.mark.parametrize("acknowledging", ["implicit", "explicit"])
def test_each_record_reaches_one_consumer_once(servers: Cluster, topic: str, acknowledging: str):
    queue = Queue(servers.bootstrap, topic, 3)
    written = queue.fill(batches=10, records=30)
    config = {"share_acknowledgement_mode": acknowledging, "max_poll_records": 50}
    delivered, deadline = [], Deadline(PATIENCE_S)
    with queue.consumer(**config) as first, queue.consumer(**config) as second:
        for consumer in itertools.cycle((first, second)):
            deadline.check(f"all records, after {len(delivered)}")
            for message in consumer.poll(0.05):
                assert message.error() is None
                delivered.append((message.partition(), message.offset(), message.delivery_count()))
                if acknowledging == "explicit":
                    consumer.acknowledge(message)
            if len(delivered) >= len(written):
                break
        assert commit(first) and commit(second)
    assert sorted(delivered) == [(*place, 1) for place in sorted(written)]
    queue.wait_drained()


def test_a_poisonous_record_does_not_use_up_the_attempts_of_its_batch(servers: Cluster, topic: str):
    """The consumer fails on one record, and then releases all that it has polled."""
    queue = Queue(servers.bootstrap, topic)
    queue.produce([b"good"] * 11 + [b"poison"] + [b"good"] * 8)
    accepted, attempts, deadline = [], 0, Deadline(PATIENCE_S)
    with queue.consumer() as consumer:
        while len(accepted) < 19 or attempts < 5:
            deadline.check(f"the good records, after {accepted}")
            messages = list(consumer.poll(0.1))
            fails = any(message.value() == b"poison" for message in messages)
            attempts += fails
            accepted += [] if fails else [message.offset() for message in messages]
            assert commit(consumer, messages, AcknowledgeType.RELEASE if fails else AcknowledgeType.ACCEPT)
        queue.wait_drained()
    assert (sorted(accepted), attempts) == ([*range(11), *range(12, 20)], 5)


def test_a_consumer_that_closes_gives_its_records_back_at_once(servers: Cluster, topic: str):
    queue = Queue(servers.bootstrap, topic, settings={"share.record.lock.duration.ms": 60_000})
    other = Member(queue)
    queue.produce(4)
    with queue.consumer() as consumer:
        consumer.acknowledge(take(consumer)[0])

    assert wait_until("the released records", 20, lambda: other.fetch(wait_ms=200)) == [(1, 3, 2)]
    assert [member["memberId"] for member in queue.describe()["members"]] == [other.id]


def test_two_groups_each_get_every_record(servers: Cluster, topic: str):
    queues = [Queue(servers.bootstrap, topic, group=f"{topic}-{name}") for name in ("mail", "audit")]
    queues[0].produce(5)
    for queue in queues:
        with queue.consumer() as consumer:
            messages = take(consumer)
            assert [message.offset() for message in messages] == [0, 1, 2, 3, 4]
            assert commit(consumer, messages)

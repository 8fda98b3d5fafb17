"""A consumer of many small partitions needs few Fetches, also when their records are on disk."""

import struct

from support import raw, wire
from support.admin import create_topic
from support.deadline import PATIENCE_S
from support.flink_ids import Pipeline
from support.harness import SMALL_JOURNAL
from support.serving import BrokerFactory

PARTITIONS = range(40)


def test_one_fetch_reads_many_small_partitions_from_disk(start_broker: BrokerFactory, topic: str) -> None:
    broker, batch = start_broker(SMALL_JOURNAL), raw.record_batch(b"needle")
    create_topic(broker.bootstrap, topic, len(PARTITIONS))
    with Pipeline(broker.bootstrap) as pipeline:
        pipeline.ask([(topic, it, raw.produce_request(topic, it, batch)) for it in PARTITIONS], raw.produce_error)
    broker.restart()

    # The sizes are the defaults of Kafka's consumer.
    wanted = wire.array(struct.pack(">iqi", it, 0, 1 << 20) for it in PARTITIONS)
    body = struct.pack(">iiiib", -1, 0, 1, 50 << 20, 0) + wire.array([wire.string(topic) + wanted])
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        found = connection.call(wire.FETCH, raw.FETCH_VERSION, body).count(b"needle")
    assert found == len(PARTITIONS)

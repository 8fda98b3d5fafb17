"""The command against Apache Kafka, which has transactions."""

import pytest
from confluent_kafka import Producer

from search.orders import send
from search.searching import search
from support.deadline import PATIENCE_S, wait_until
from support.harness import KafkaBroker
from support.tools import require_tool

pytestmark = pytest.mark.kafka_tools

PROPERTIES = {"transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1"}


def test_aborted_and_open_transactions_are_not_found(tmp_path):
    require_tool("java")
    kafka = KafkaBroker(tmp_path, PROPERTIES)
    try:
        kafka.start()
        config = {"bootstrap.servers": kafka.bootstrap, "transactional.id": "t", "transaction.timeout.ms": 600_000}
        producer = Producer(config)
        producer.init_transactions(PATIENCE_S)
        commit, abort = producer.commit_transaction, producer.abort_transaction
        for word, end in [("first", commit), ("aborted", abort), ("second", commit), ("open", None)]:
            producer.begin_transaction()
            producer.produce("orders", f"{word} order")
            assert producer.flush(PATIENCE_S) == 0
            if end:
                end(PATIENCE_S)

        def committed():
            """Markers are written a moment after the producer has its answer."""
            found = search(kafka.bootstrap, "orders", "order")
            return found if found.records and found.records[0]["value"] == "second order" else None

        found = wait_until("the second commit", PATIENCE_S, committed)
        assert [record["value"] for record in found.records] == ["second order", "first order"]
        assert found.coverage["complete"] and found.coverage["partitions"]["orders-0"]["held_back"] == [6, 7]

        # Kafka has no registry to ask about bytes that look like framing.
        send(kafka.bootstrap, "framed", [{"key": (1 << 24).to_bytes(8), "value": b"\0\0\0\0\x01 order"}])
        found = search(kafka.bootstrap, "framed", "order")
        assert found.status == 0 and found.coverage["records_undecoded"] == 0
        assert [it.keys() & {"key_schema", "value_schema"} for it in found.records] == [set()]
    finally:
        if kafka.process is not None:
            kafka.kill9()

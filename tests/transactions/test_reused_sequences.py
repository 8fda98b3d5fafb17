"""A producer aborts while a stored batch has no answer, and gives its next batch the same sequence numbers."""

import logging
import os
import signal
from contextlib import closing

import pytest
from confluent_kafka import OFFSET_BEGINNING, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import NewTopic

from differential.scenarios.transacting import FIRST, SECOND
from support.batches import now_ms
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.exchange import error_codes
from support.reading import messages
from support.routes import CALM
from transactions.by_hand import COMPACTED, SMALL, Brokers, ByHand

pytestmark = pytest.mark.chronik_only

TOPIC = "payments"
ONE_COORDINATOR = {f"transaction.state.log.{key}": "1" for key in ("num.partitions", "replication.factor", "min.isr")}
# The abort has to find the batch while it waits for its retry.
SLOW_RETRIES = {"request.timeout.ms": 1_000, "retry.backoff.ms": 5_000, "retry.backoff.max.ms": 5_000}


def begin(producer: Producer, values: list[bytes]) -> None:
    producer.begin_transaction()
    for value in values:
        producer.produce(TOPIC, value, partition=0)


@pytest.mark.parametrize("count", [2, 3], ids=["same length", "another length"])
def test_librdkafka_aborts_and_then_commits_its_records(cluster: Cluster, count: int, caplog: pytest.LogCaptureFixture):
    cluster.start(CALM | ONE_COORDINATOR | {"replica.lag.time.max.ms": "60000"})
    caplog.set_level(logging.DEBUG, "producer")
    with closing(Brokers(cluster.nodes)) as brokers:
        leader, follower = cluster.others(brokers.coordinator("any"))
        replicas = [[leader.node_id, follower.node_id]]
        cluster.create(NewTopic(TOPIC, 1, replica_assignment=replicas, config={"min.insync.replicas": "2"}))
        settings = {"bootstrap.servers": leader.bootstrap, "transactional.id": "payer", "linger.ms": 500}
        producer = Producer(settings | SLOW_RETRIES | {"debug": "msg"}, logger=logging.getLogger("producer"))
        producer.init_transactions(PATIENCE_S)
        begin(producer, [b"first"])
        producer.commit_transaction(PATIENCE_S)
        brokers.wait_decided(TOPIC, 1)

        def has_timed_out() -> bool:
            producer.poll(0.1)
            return any("with 2 message(s)" in it and "Request timed out" in it for it in caplog.messages)

        os.kill(follower.pid, signal.SIGSTOP)
        try:
            begin(producer, [b"aborted"] * 2)
            wait_until("the timeout of the batch", PATIENCE_S, has_timed_out)
        finally:
            os.kill(follower.pid, signal.SIGCONT)
        producer.abort_transaction(PATIENCE_S)

        values = [b"paid %d" % number for number in range(count)]
        begin(producer, values)
        with pytest.raises(KafkaException) as refused:
            producer.commit_transaction(PATIENCE_S)
        assert refused.value.args[0].txn_requires_abort(), refused.value
        producer.abort_transaction(PATIENCE_S)
        begin(producer, values)
        producer.commit_transaction(PATIENCE_S)
        brokers.wait_decided(TOPIC, 1)
        assert brokers.committed(TOPIC) == [b"first", *values]


def test_the_refusal_outlives_a_failover_a_compaction_and_a_start(cluster: Cluster):
    cluster.start(SMALL | {"log.cleaner.backoff.ms": "10"})
    cluster.create_topic(TOPIC, 1, COMPACTED)
    with closing(Brokers(cluster.nodes)) as brokers:
        payer, filler = ByHand(brokers, FIRST, "payer"), ByHand(brokers, SECOND, "filler")

        def assert_refused() -> None:
            payer.add(TOPIC)
            for sequence, count in ((0, 1), (1, 1), (1, 2)):
                records = {"values": (b"new",) * count, "keys": (b"key",) * count, "first_timestamp": now_ms()}
                request = payer.writer.produce("", TOPIC, sequence, **records)
                answer = brokers.ask(lambda: brokers.leader(TOPIC, 0), request)
                assert set(error_codes(answer)) == {KafkaError.UNKNOWN_PRODUCER_ID}, answer

        def is_compacted() -> bool:
            filler.write(TOPIC, b"." * 3_000, keys=(b"filler",))
            filler.finish(commit=True)
            start = [TopicPartition(TOPIC, 0, OFFSET_BEGINNING)]
            stored = messages(brokers.leader(TOPIC, 0).bootstrap, start, isolation_level="read_uncommitted")
            return b"aborted" not in [it.value() for it in stored]

        for _ in range(2):
            payer.write(TOPIC, b"aborted", keys=(b"key",))
        payer.finish(commit=False)
        assert_refused()

        first = cluster.leader(TOPIC)
        first.kill9()
        assert_refused()

        first.start()
        cluster.wait_healed(TOPIC)
        wait_until("a compaction", PATIENCE_S, is_compacted)
        assert_refused()

        cluster.kill9()
        cluster.start()
        assert_refused()

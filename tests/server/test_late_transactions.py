"""What the metrics, the status and `doctor` say of transactions."""

import json
import subprocess

import pytest
from confluent_kafka import Producer

from support.admin import create_topic
from support.commands import command
from support.deadline import PATIENCE_S, wait_until
from support.harness import Broker
from support.metrics import scrape

pytestmark = [pytest.mark.chronik_only, pytest.mark.gate]

LATE = "kafka_server_replicamanager_partitionswithlatetransactionscount"
UNSTABLE = 'kafka_cluster_partition_laststableoffsetlag{topic="orders",partition="0"}'


def run(broker: Broker, *arguments: str) -> subprocess.CompletedProcess:
    return command(broker.bootstrap, *arguments, timeout_s=PATIENCE_S)


def hanging(broker: Broker) -> list[dict]:
    return json.loads(run(broker, "cluster", "status", "-o", "json").stdout)["hanging_transactions"]


def wait_for_metrics(broker: Broker, expected: dict[str, float | None]) -> None:
    wait_until(f"{expected}", PATIENCE_S, lambda: expected == {name: scrape(broker).get(name) for name in expected})


def test_a_late_transaction_is_listed_until_it_ends(start_broker):
    broker = start_broker({"transaction.state.log.num.partitions": "1"})
    create_topic(broker.bootstrap, "orders", 1)
    config = {"bootstrap.servers": broker.bootstrap, "transactional.id": "t", "transaction.timeout.ms": 600_000}
    producer = Producer(config)
    producer.init_transactions(PATIENCE_S)
    for end in (producer.commit_transaction, producer.abort_transaction, producer.commit_transaction, None):
        producer.begin_transaction()
        producer.produce("orders", "of long ago", timestamp=1_000)
        assert producer.flush(PATIENCE_S) == 0
        if end:
            end(PATIENCE_S)
    counts = {"chronik_transactions_committed_total": 2, "chronik_transactions_aborted_total": 1}
    # The leader has seen it begin, so old timestamps do not make it late.
    wait_for_metrics(broker, counts | {"chronik_transactions_open": 1, UNSTABLE: 1, LATE: 0})
    assert hanging(broker) == []

    broker.kill9()
    broker.start()
    wait_for_metrics(broker, {"chronik_transactions_open": 1, UNSTABLE: 1, LATE: 1})
    (found,) = hanging(broker)
    assert found["abort"].endswith(" abort --topic orders --partition 0 --start-offset 6")
    assert found["abort"] in run(broker, "cluster", "status").stdout
    doctor = run(broker, "doctor")
    assert doctor.returncode == 3 and "a transaction hangs in orders-0" in doctor.stdout

    producer.commit_transaction(PATIENCE_S)
    wait_for_metrics(broker, {"chronik_transactions_open": 0, UNSTABLE: None, LATE: 0})
    assert hanging(broker) == []

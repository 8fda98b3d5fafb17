"""A topic is deleted and created again. No reader begins the new one at an offset of the old one (rule M8)."""

import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import NewTopic

from live_config.lab import paused
from support import kafka_tools
from support.admin import admin, committed, delete_records, delete_topic
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.routes import CALM

pytestmark = pytest.mark.chronik_only

LIBRDKAFKA = """
import sys
from confluent_kafka import Consumer
settings = {"bootstrap.servers": sys.argv[1], "group.protocol": sys.argv[2]}
consumer = Consumer(settings | {"group.id": "g", "auto.offset.reset": "earliest"})
consumer.subscribe(["t"])
while True:
    record = consumer.poll(1)
    if record and not record.error():
        print(record.value().decode(), flush=True)
"""


def consumer_command(client: str, protocol: str, bootstrap: str) -> list[str]:
    if client == "librdkafka":
        return [sys.executable, "-c", LIBRDKAFKA, bootstrap, protocol]
    kafka_tools.require_jars()
    words = f"--bootstrap-server {bootstrap} --topic t --from-beginning --command-property group.protocol={protocol}"
    return kafka_tools.java_command(kafka_tools.CONSUMER, *words.split())


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
@pytest.mark.parametrize("client", ["librdkafka", pytest.param("java", marks=pytest.mark.kafka_tools)])
def test_a_consumer_that_has_missed_the_deletion_skips_no_record(
    cluster: Cluster, tmp_path: Path, client: str, protocol: str
):
    cluster.start({"group.initial.rebalance.delay.ms": "0"})
    node, output = cluster.node(1), tmp_path / "read"
    old, new = [f"old-{it}" for it in range(5)], [f"new-{it}" for it in range(10)]

    def fill(records: list[str]) -> None:
        cluster.create(NewTopic("t", 1, replica_assignment=[[1, 2, 3]]))
        node.run("produce", "t", *records)

    def read_up_to(last: str) -> list[str]:
        return wait_until(last, PATIENCE_S, lambda: last in (read := output.read_text().split()) and read)

    fill(old)
    with (
        output.open("w") as file,
        subprocess.Popen(consumer_command(client, protocol, node.bootstrap), stdout=file) as it,
    ):
        try:
            read_up_to(old[-1])
            it.send_signal(signal.SIGSTOP)
            # Its last Fetch is answered before the deletion.
            time.sleep(1)
            delete_topic(node.bootstrap, "t")
            fill(new)
            it.send_signal(signal.SIGCONT)
            assert read_up_to(new[-1]) == old + new
        finally:
            it.kill()


def test_a_command_takes_no_offset_from_a_leader_that_has_missed_the_deletion(cluster: Cluster):
    cluster.start(CALM)
    asked = cluster.controller()
    asked.run("produce", "other", "x")
    asked.run("consume", "other", "-b", "-n", "1", "--group", "g")
    client = admin(asked.bootstrap)
    coordinator = client.describe_consumer_groups(["g"])["g"].result(PATIENCE_S).coordinator.id
    late = next(it for it in cluster.others(asked) if it.node_id != coordinator)
    topic = NewTopic("t", 1, replica_assignment=[[late.node_id]])
    cluster.create(topic)
    asked.run("produce", "t", "a", "b", "c")
    assert delete_records(late.bootstrap, TopicPartition("t", 0, 2)) == 2
    with ThreadPoolExecutor(1) as pool:
        with paused(late):
            client.delete_topics(["t"])["t"].result(PATIENCE_S)
            client.create_topics([topic])["t"].result(PATIENCE_S)
            reset = pool.submit(asked.run, "group", "reset-offsets", "g", "--topic", "t", "--to-earliest", "--execute")
            time.sleep(1)
        reset.result(PATIENCE_S)
    assert committed(asked.bootstrap, "g")["t", 0][0] == 0

"""A client that reaches one node only does everything through a forwarding listener."""

import signal
from dataclasses import replace
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import NewTopic
from kafka import KafkaConsumer

from support import raw, wire
from support.admin import admin
from support.batches import Batch
from support.clusters import Cluster
from support.commands import command, output_of
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.disks import stand_still
from support.exchange import error_codes
from support.harness import HOST
from support.metrics import scrape
from support.reading import without_errors
from support.requests import ask, create, fetch, produce, topic
from support.routes import CALM, add_forwarding_listener, call, move_lead, partitions
from support.writer import Writer

pytestmark = [pytest.mark.chronik_only, pytest.mark.kafka_tools]

QUICK_GROUPS = {"offsets.topic.num.partitions": "3", "group.initial.rebalance.delay.ms": "0"}
# One for each partition of __consumer_offsets, and so for each node.
GROUPS = {"a": "classic", "b": "consumer", "c": "classic"}
ALREADY_EXISTS = 36
VALUES = sorted(b"%d" % number for number in range(300))


def read_as_group(address: str, group: str) -> list[bytes]:
    config = {"group.id": group, "group.protocol": GROUPS[group], "auto.offset.reset": "earliest"}
    consumer, values, deadline = Consumer({"bootstrap.servers": address} | config), [], Deadline(PATIENCE_S)
    consumer.subscribe(["t"])
    while len(values) < len(VALUES):
        values += [one.value() for one in without_errors(consumer.consume(len(VALUES), 0.1))]
        deadline.check(f"all records for group {group}")
    consumer.close()
    return sorted(values)


@pytest.mark.gate
def test_clients_produce_consume_and_use_groups_through_one_node(cluster: Cluster):
    entry = cluster.nodes[0]
    port = add_forwarding_listener(entry)
    address = f"{HOST}:{port}"
    # Tunnels find this node by name.
    cluster.nodes[1].addresses["wal"] = f"localhost:{cluster.nodes[1].port_of('wal')}"
    cluster.start(CALM | QUICK_GROUPS)
    cluster.create_topic("all-have-registered", 1)
    # With one replica, the other nodes alone have two of the partitions.
    call(entry, replace(create("", topic("t", 3, 1)), until=ALREADY_EXISTS), port=port)
    assert {one.leader for one in cluster.wait_for("t", "leaders", lambda one: one.leader > 0)} == {1, 2, 3}
    client = admin(address)
    assert [(one.id, one.port) for one in client.list_topics(timeout=PATIENCE_S).brokers.values()] == [(1, port)]

    producers = [Producer({"bootstrap.servers": address, "acks": acks}) for acks in ("0", "1", "all")]
    for first, producer in enumerate(producers):
        for value in VALUES[first::3]:
            producer.produce("t", value, partition=int(value) % 3)
        assert producer.flush(PATIENCE_S) == 0

    for group in GROUPS:
        assert read_as_group(address, group) == VALUES, group
    plain = KafkaConsumer("t", bootstrap_servers=address, auto_offset_reset="earliest", consumer_timeout_ms=90_000)
    assert sorted(next(plain).value for _ in VALUES) == VALUES
    plain.close()

    listed = call(entry, ask("ListGroups", ""), port=port)["groups"]
    assert sorted(one["groupId"] for one in listed) == list(GROUPS)
    for version in (9, 10):
        asked = ask("OffsetFetch", "", groups=[{"groupId": group, "topics": None} for group in GROUPS])
        for group in call(entry, asked, version, port)["groups"]:
            assert [one["committedOffset"] for one in group["topics"][0]["partitions"]] == [100] * 3, group
    metrics = scrape(entry)
    assert (
        metrics["chronik_forwarded_produce_requests_total"]
        > metrics["chronik_forwarded_produce_duration_seconds_count"]
        > 0
    )

    # One request for all leaders, with a partition that does not exist in between.
    written = produce("", "t")
    written.body["topicData"][0]["partitionData"] = [{"index": n, "records": Batch().encode()} for n in (2, 9, 0, 1)]
    told = [(one["index"], one["errorCode"], one["baseOffset"]) for one in partitions(call(entry, written, port=port))]
    assert told == [(2, 0, 100), (9, 3, -1), (0, 0, 100), (1, 0, 100)]

    # The leaders without news do not hold the answer back for the hour that the Fetch allows.
    for with_news in range(3):
        waiting = fetch("", "t", maxWaitMs=3_600_000, minBytes=1)
        wanted = [
            {"partition": n, "fetchOffset": 100 if n == with_news else 102, "partitionMaxBytes": 999} for n in range(3)
        ]
        waiting.body["topics"][0]["partitions"] = wanted
        answer = call(entry, waiting, port=port)
        assert set(error_codes(answer)) == {0}
        assert [one["partitionIndex"] for one in partitions(answer) if one["records"]] == [with_news]


@pytest.mark.gate
def test_forwarded_records_are_stored_once_and_in_order_while_leaders_fail(cluster: Cluster):
    entry, killed, paused = cluster.nodes
    port = add_forwarding_listener(entry)
    cluster.start()
    cluster.create_topic("t")
    cluster.create(NewTopic("at-paused", 1, replica_assignment=[[paused.node_id]]))
    cluster.bootstrap = f"{HOST}:{port}"

    with Writer(cluster, "t") as writer:
        killed.kill9()
        writer.wait_for_progress()
        cluster.start()
        cluster.wait_healed("t")
        failures = lambda: scrape(entry)["chronik_forwarding_failures_total"]
        before = failures()
        stand_still(paused)
        # All requests that the writer may have in flight can be waiting at other leaders.
        with wire.Connection(port, PATIENCE_S) as connection:
            assert raw.produce(connection, "at-paused", 0, raw.record_batch(b"v")) != 0
        wait_until("a request to be given up", PATIENCE_S, lambda: failures() > before)
        writer.wait_for_progress()
        paused.process.send_signal(signal.SIGCONT)

    writer.check()


def test_librdkafka_keeps_its_epoch_while_the_lead_moves_on_and_on(cluster: Cluster):
    entry = cluster.nodes[0]
    port = add_forwarding_listener(entry)
    cluster.start()
    cluster.create_topic("t", 1)
    cluster.bootstrap = f"{HOST}:{port}"

    with Writer(cluster, "t", rate=5_000, linger_ms=0) as writer:
        for replicas in [[2, 3, 1], [3, 1, 2], [1, 2, 3]] * 50:
            move_lead(entry, "t", replicas)
            cluster.wait_healed("t")
            writer.wait_for_progress()

    # With a new epoch it sends its unanswered batches again, and doubles those that were stored.
    asked = ask("DescribeProducers", "", topics=[{"name": "t", "partitionIndexes": [0]}])
    [partition] = call(entry, asked, port=port)["topics"][0]["partitions"]
    assert [one["producerEpoch"] for one in partition["activeProducers"]] == [0]
    writer.check()


@pytest.mark.parametrize(("name", "advice"), [("OUTSIDE", "the listeners are PLAINTEXT"), ("broker", "add a listener")])
def test_a_listener_that_can_not_forward_is_refused(cluster: Cluster, name: str, advice: str):
    node = cluster.nodes[0]
    node.properties["chronik.forwarding.listeners"] = name
    assert node.refused_start() != 0
    assert advice in node.stderr()


def test_a_restore_names_the_forwarding_listener_and_creates_nothing(cluster: Cluster, tmp_path: Path):
    address = f"{HOST}:{add_forwarding_listener(cluster.nodes[0])}"
    cluster.start(CALM).create_topic("t", 3)
    output_of(address, "backup", "create", tmp_path)
    restore = ("backup", "restore", tmp_path, "--as", "copy")
    for more in ([], ["--replicas", "1"]):
        assert "forwarding listener OUTSIDE" in command(address, *restore, *more, status=2).stderr
    assert "copy" not in output_of(address, "topic", "list")
    output_of(cluster.nodes[0].bootstrap, *restore)

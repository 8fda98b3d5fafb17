"""Leaders are killed, paused and stopped, and clients go on.

CHRONIK_ROUNDS sets the number of kills.
"""

import os
import signal
import subprocess
from contextlib import closing
from functools import partial

import pytest
from confluent_kafka import TopicPartition

from bench_tool.benching import OK, Bench, wait_for_records
from support import raw, wire
from support.clusters import Cluster
from support.codes import final_code
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.harness import server_binary
from support.metrics import scrape
from support.packages import assert_whole, read_index
from support.producing import RecordingProducer
from support.reading import consumer, offsets_call
from support.writer import Writer

pytestmark = pytest.mark.chronik_only

ROUNDS = int(os.environ.get("CHRONIK_ROUNDS", "3"))
OUT_OF_ORDER_SEQUENCE_NUMBER, DUPLICATE_SEQUENCE_NUMBER = 45, 46


def test_the_package_index_goes_in_while_leaders_are_killed(cluster: Cluster, record_property):
    index = read_index()
    cluster.start()
    cluster.create_topic("t")
    producer = RecordingProducer(cluster.bootstrap, "t", Deadline(PATIENCE_S * (ROUNDS + 1)))
    share = len(index) // ROUNDS + 1

    for number in range(ROUNDS):
        cluster.wait_healed("t")
        victim = cluster.controller() if number % 3 == 0 else cluster.leader("t", number % 3)
        for place, package in enumerate(index[number * share : (number + 1) * share]):
            producer.send(*package)
            if place == share // 2:
                victim.kill9()
        producer.flush()
        victim.start()

    cluster.wait_healed("t")
    partitions = cluster.read("t", len(index))
    assert_whole(index, partitions)
    producer.assert_stored(partitions)
    cluster.stop_and_compare("t")
    record_property(f"package index over {ROUNDS} kills of leaders", f"{len(index)} records, three equal replicas")


@pytest.mark.gate
def test_a_leader_is_killed_and_started_again_at_once(cluster: Cluster):
    cluster.start()
    cluster.create_topic("t")
    with Writer(cluster, "t") as writer:
        for number in range(ROUNDS):
            cluster.leader("t", number % 3).kill9()
            cluster.start()
            writer.wait_for_progress()
    writer.check()


def test_a_paused_controller_and_leader_is_replaced_and_follows_when_it_wakes(cluster: Cluster):
    cluster.start()
    cluster.create_topic("t")
    with Writer(cluster, "t", socket_timeout_ms=3_000, request_timeout_ms=2_000) as writer:
        paused = cluster.controller()
        paused.process.send_signal(signal.SIGSTOP)
        cluster.wait_in_sync("t", cluster.others(paused))
        writer.wait_for_progress()
        paused.process.send_signal(signal.SIGCONT)
        cluster.wait_healed("t")
        writer.wait_for_progress()
    writer.check()


def test_a_rolling_restart_fails_no_record(cluster: Cluster, record_property):
    cluster.start()
    cluster.create_topic("t", 6)
    with Writer(cluster, "t") as writer:
        writer.take_gaps()
        for node in cluster.nodes:
            node.stop()
            writer.wait_for_progress()
            node.start()
            cluster.wait_in_sync("t")
    record_property("rolling restart", f"longest gap of a partition {max(writer.take_gaps()) * 1e3:.0f} ms")
    writer.check()


@pytest.mark.gate
def test_committed_offsets_outlive_their_coordinator(cluster: Cluster):
    cluster.start({"offsets.topic.num.partitions": "1"})
    cluster.create_topic("t", 1)
    cluster.nodes[0].run("produce", "t", records=["record"] * ROUNDS)
    client = consumer(cluster.bootstrap, group_id="g", reconnect_backoff_max_ms=200)
    with closing(client):
        for offset in range(1, ROUNDS + 1):
            offsets_call(partial(client.commit, offsets=[TopicPartition("t", 0, offset)], asynchronous=False))
            cluster.leader("__consumer_offsets").kill9()

            assert offsets_call(partial(client.committed, [TopicPartition("t", 0)], 5))[0].offset == offset
            cluster.start()
            cluster.wait_in_sync("__consumer_offsets")


def test_a_coordinator_reports_the_lag_of_partitions_that_others_lead(cluster: Cluster):
    cluster.start({"offsets.topic.num.partitions": "1"})
    cluster.create_topic("t")
    with Writer(cluster, "t") as writer, closing(consumer(cluster.bootstrap, group_id="g")) as client:
        starts = [TopicPartition("t", index, 0) for index in range(3)]
        offsets_call(partial(client.commit, offsets=starts, asynchronous=False))

    name = 'chronik_group_topic_lag_records{group="g",topic="t"}'
    lag = lambda: sum(scrape(node).get(name, 0) for node in cluster.nodes)
    wait_until("the whole lag", PATIENCE_S, lambda: lag() == len(writer.sent))


def test_the_command_line_follows_a_leader(cluster: Cluster, tmp_path):
    cluster.start()
    cluster.create_topic("t", 1)
    leader, read = cluster.leader("t"), tmp_path / "read"
    command = [str(server_binary()), "consume", "t", "--from-beginning", "-n", "2", "--format", "value"]
    with read.open("w") as out, subprocess.Popen([*command, "--brokers", leader.bootstrap], stdout=out) as reader:
        try:
            leader.run("produce", "t", records=["before"])
            wait_until("the first record", PATIENCE_S, read.read_text)
            leader.kill9()
            cluster.running()[0].run("produce", "t", records=["after"])
            assert reader.wait(PATIENCE_S) == 0
        finally:
            reader.kill()
    assert read.read_text().split() == ["before", "after"]


def test_the_bench_follows_a_leader(cluster: Cluster, tmp_path):
    cluster.start()
    cluster.create_topic("t")
    seconds = tmp_path / "seconds.csv"
    load = ["--topic", "t", "--acks", "all", "--idempotent", "--validate", "-c", 8, "-d", "3s", "--warmup", "0s"]
    run = Bench("-b", cluster.bootstrap, *load, "--csv", seconds)
    wait_for_records(seconds)

    cluster.leader("t").kill9()

    run.wait().expect(OK)


@pytest.mark.gate
def test_the_next_leader_recognises_a_batch_that_is_repeated_behind_many_later_ones(cluster: Cluster):
    def produce(sequence: int, expected: int = 0) -> None:
        def send() -> int:
            with wire.Connection(cluster.leader("t").port, PATIENCE_S) as connection:
                return raw.produce(connection, "t", 0, raw.record_batch(b"v", (7, 0, sequence)))

        assert final_code(send, PATIENCE_S) == expected, f"sequence {sequence}"

    cluster.start()
    cluster.create_topic("t", 1)
    produce(1)
    cluster.leader("t").kill9()
    for sequence in range(2, 21):
        produce(sequence)

    produce(1, DUPLICATE_SEQUENCE_NUMBER)
    produce(0, OUT_OF_ORDER_SEQUENCE_NUMBER)
    assert len(cluster.read("t", 20)[0]) == 20

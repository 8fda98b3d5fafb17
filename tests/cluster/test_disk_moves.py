"""Moves that know the disks, plans by bytes and traffic, and what the controller moves by itself."""

import itertools
import json
import os
import re
import shutil
import statistics
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import KafkaError
from confluent_kafka.admin import NewTopic

from cluster.members import wait_retired
from support import raw, wire
from support.clusters import Cluster, partitions_of
from support.commands import command, command_line, json_of, said_by
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.disks import LoopDisk, broker_on, make_disk
from support.harness import SMALL_JOURNAL, Broker
from support.messages import ask_once
from support.nodes import Node
from support.producing import IDEMPOTENT, new_producer, write_records
from support.reading import read_topic
from support.statuses import get, row
from support.writer import Writer

pytestmark = pytest.mark.chronik_only

MIB = 1 << 20
# What a node keeps from producers.
RESERVE_MIB = 64
REFUSES_PRODUCERS = "disk almost full"
# For what takes a few seconds.
SOON_S = 30


def with_nodes(cluster: Cluster, add_node: Callable[[int, Node], Node], count: int) -> None:
    """The cluster gets so many founders."""
    for node_id in range(len(cluster.nodes) + 1, count + 1):
        add_node(node_id, cluster.node(1))
    for node in cluster.nodes:
        node.peers = {other.node_id: dict(other.addresses) for other in cluster.nodes}


def create(cluster: Cluster, topic: str, *replicas: list[int]) -> None:
    cluster.create(NewTopic(topic, len(replicas), replica_assignment=list(replicas)))
    cluster.wait_healed(topic)


def fill(broker: Broker, topic: str, *mib: float) -> None:
    """Writes so much to each partition, in records of 64 KiB."""
    sizes = enumerate(round(16 * it) for it in mib)
    records = ({"partition": index, "value": bytes(MIB // 16)} for index, count in sizes for _ in range(count))
    write_records(broker.bootstrap, topic, records)


def take(disk: LoopDisk, size: int) -> None:
    """Another program takes so many bytes, until `ballast` is deleted."""
    with (disk.path / "ballast").open("ab") as file:
        os.posix_fallocate(file.fileno(), file.tell(), size)


def leave(disk: LoopDisk, mib: int) -> None:
    """Producers have so much left, of a node that has written everything."""
    take(disk, shutil.disk_usage(disk.path).free - (RESERVE_MIB + mib) * MIB)


def leave_beside_writes(node: Node, disk: LoopDisk, mib: int) -> None:
    """The same by what the node says, which knows what it has yet to write."""
    take(disk, row(get(node)[1], node.node_id)["report"]["vitals"]["disk_room_bytes"] - mib * MIB)


def bytes_by_node(node: Node) -> Counter[int]:
    held: Counter[int] = Counter()
    for it in json_of(node.bootstrap, "cluster", "partitions"):
        held.update({replica: size or 0 for replica, size in zip(it["replicas"], it["bytes"], strict=True)})
    return held


def assert_even(by_node: Counter[int], nodes: int) -> None:
    mean = by_node.total() / nodes
    assert len(by_node) == nodes and all(abs(it - mean) <= mean / 10 for it in by_node.values()), by_node


def findings(broker: Broker, check: str) -> str:
    """The messages and the advice of `doctor` for a check, where they are not ok."""
    found = json.loads(command(broker.bootstrap, "doctor", "--output=json").stdout)
    return "\n".join(f"{it['message']}: {it['advice']}" for it in found if it["check"] == check and it["advice"])


def dry_run(node: Node, *words: object) -> list[dict[str, Any]]:
    return json_of(node.bootstrap, *words, "--dry-run")


def reassign_as_kafkas_tool(node: Node, topic: str, replicas: list[int] | None) -> dict[str, Any]:
    topics = [{"name": topic, "partitions": [{"partitionIndex": 0, "replicas": replicas}]}]
    answer = ask_once(node.port, "AlterPartitionReassignments", 0, timeoutMs=30_000, topics=topics)
    return answer["responses"][0]["partitions"][0]


def assert_nobody_was_refused(cluster: Cluster) -> None:
    assert not [node.node_id for node in cluster.nodes if REFUSES_PRODUCERS in node.stderr()]


@pytest.mark.root
def test_a_plan_that_does_not_fit_is_refused(cluster: Cluster, own_disk):
    disks = [own_disk(node) for node in cluster.nodes[1:]]
    one = cluster.start().node(1)
    create(cluster, "logs", [1])
    fill(one, "logs", 40)
    for disk in disks:
        leave(disk, 60)
    planned = command(one.bootstrap, "topic", "alter", "logs", "--replicas", 3, "--dry-run", status=1)
    nodes = [line.split() for line in planned.stdout.partition("BYTES-BEFORE  BYTES-AFTER")[2].splitlines()[1:4]]
    assert [it[:5] for it in nodes[1:]] == [[node, "0", "bytes", nodes[0][1], "MB"] for node in "23"], planned.stdout
    for words in ("topic alter logs --replicas 3", "cluster reassign logs --to 1,2", "cluster remove 1"):
        said = command(one.bootstrap, *words.split(), status=1, timeout_s=SOON_S).stderr
        assert "of disk space for logs-0" in said and "Nothing was moved" in said
    assert partitions_of(one, "logs")[0].replicas == [1]
    assert not any(it["cordoned"] for it in get(one)[1]["nodes"])


@pytest.mark.root
def test_kafkas_tools_are_told_that_a_move_does_not_fit(cluster: Cluster, own_disk):
    disk = own_disk(cluster.node(2))
    one = cluster.start().node(1)
    create(cluster, "logs", [1])
    create(cluster, "empty", [1])
    fill(one, "logs", 30)
    leave(disk, 50)

    def refusal() -> str | None:
        """The controller hears of sizes and disks a moment later."""
        answer = reassign_as_kafkas_tool(one, "logs", [1, 2])
        if answer["errorCode"] == 0:
            reassign_as_kafkas_tool(one, "logs", None)
            reassign_as_kafkas_tool(one, "logs", [1])
            return None
        assert answer["errorCode"] == KafkaError.KAFKA_STORAGE_ERROR, answer
        return answer["errorMessage"]

    assert "node 2 lacks" in wait_until("a refusal", SOON_S, refusal)
    assert not json_of(one.bootstrap, "cluster", "partitions", "--moving")
    one.run("cluster", "reassign", "empty", "--to", "1,2")
    (disk.path / "ballast").unlink()
    one.run("cluster", "reassign", "logs", "--to", "1,2")
    assert_nobody_was_refused(cluster)


@pytest.mark.root
def test_a_move_of_kafkas_tools_waits_for_space_and_says_so(cluster: Cluster, own_disk):
    one, two, _three = cluster.nodes
    disk = own_disk(two)
    cluster.start()
    create(cluster, "logs", [1])
    fill(one, "logs", 60)
    leave(disk, 40)
    one.run("cluster", "cordon", "3")
    # The disk of a node that is down is not known.
    two.stop()
    wait_until("the move", SOON_S, lambda: reassign_as_kafkas_tool(one, "logs", [1, 2])["errorCode"] == 0)
    two.start()
    create(cluster, "t", [2])
    with Writer(cluster, "t", rate=100, message_timeout_ms=10_000) as writer:
        waits = lambda: "a move waits, as node 2 lacks" in findings(one, "disk")
        wait_until("a finding", SOON_S, lambda: assert_nobody_was_refused(cluster) or waits())
        with subprocess.Popen(command_line(one.bootstrap, "cluster", "balance"), stderr=subprocess.PIPE) as waiting:
            try:
                assert waiting.stderr and b"paused, as node 2 lacks" in waiting.stderr.readline()
                writer.wait_for_progress()
                assert_nobody_was_refused(cluster)
                (disk.path / "ballast").unlink()
                assert waiting.wait(PATIENCE_S) == 0
            finally:
                waiting.kill()
    assert partitions_of(one, "logs")[0].isr == {1, 2}


@pytest.mark.root
def test_a_running_move_gives_its_space_back_before_producers_are_refused(cluster: Cluster, own_disk):
    one, two, _three = cluster.nodes
    disk = own_disk(two)
    cluster.start()
    create(cluster, "logs", [1])
    fill(one, "logs", 40)
    copies = lambda: list(two.data_dir.glob("topics/logs-0.*"))
    words = ["cluster", "reassign", "logs", "--to", "1,2", "--throttle"]
    with subprocess.Popen(command_line(one.bootstrap, *words, "2M")) as moving:
        try:
            wait_until("the copy", SOON_S, copies)
        finally:
            moving.kill()
    leave_beside_writes(two, disk, 14)
    one.wait_for_line("the move of logs-0 waits for disk space on node 2")
    wait_until("the copy to be deleted", SOON_S, lambda: not copies())
    (disk.path / "ballast").unlink()
    wait_until("the next copy", SOON_S, copies)
    one.run(*words, "1G")
    assert_nobody_was_refused(cluster)
    cluster.stop()
    assert two.stored_batches("logs", 0) == one.stored_batches("logs", 0)


@pytest.mark.root
def test_no_command_plans_a_replica_for_a_full_node(cluster: Cluster, add_node, own_disk):
    with_nodes(cluster, add_node, 4)
    disk = own_disk(cluster.node(4))
    one = cluster.start().node(1)
    create(cluster, "old", [1, 2, 4])
    leave(disk, -20)
    fill(one, "old", 6)
    one.wait_for_line("node 4 is demoted (full-disk)")
    one.create_topic("new", "--partitions", "8")
    for words in ("cluster balance", "cluster add 4"):
        assert not [it for it in dry_run(one, *words.split()) if 4 in set(it["target"]) - set(it["replicas"])]
    for words in ("topic alter new --replicas 4", "cluster reassign new --to 1,2,4"):
        assert "demoted" in command(one.bootstrap, *words.split(), status=2).stderr
    assert "only nodes 1, 2 can take" in command(one.bootstrap, "cluster", "drain", 3, status=1).stderr


def test_new_nodes_get_their_share_of_the_bytes(cluster: Cluster, add_node):
    with_nodes(cluster, add_node, 5)
    one = cluster.start().node(1)
    for topic, sizes in [("large", [10] * 4), ("medium", [4] * 2), ("small", [0.25] * 36)]:
        create(cluster, topic, *[[1, 2, 3]] * len(sizes))
        fill(one, topic, *sizes)
    one.run("cluster", "add", "4", "5")
    assert_even(bytes_by_node(one), 5)


@pytest.mark.gate
def test_busy_partitions_get_other_leaders_and_nothing_is_copied(cluster: Cluster):
    one = cluster.start().node(1)
    create(cluster, "t", *[[1, 2, 3]] * 3, *[[2, 3, 1]] * 3, *[[3, 1, 2]] * 3)
    wait_until("a plan", SOON_S, lambda: fill(one, "t", 1, 1, 1) or dry_run(one, "cluster", "balance"))
    one.run("cluster", "balance")
    assert len({it.leader for it in cluster.wait_healed("t")[:3]}) > 1


@pytest.mark.root
def test_the_controller_relieves_a_node_that_fills(cluster: Cluster, own_disk):
    disk = own_disk(cluster.node(1))
    one = cluster.start().node(1)
    create(cluster, "t", *[[1]] * 4)
    leave(disk, 72)
    fill(one, "t", *[10] * 4)
    elsewhere = lambda: [it for it in partitions_of(one, "t") if 1 not in it.replicas]
    wait_until("the relief", SOON_S, elsewhere)
    assert "by itself" in one.stderr()
    fill(one, "t", *[2] * 4)
    assert_nobody_was_refused(cluster)
    assert sum(map(len, cluster.read("t", 4 * 12 * 16))) == 4 * 12 * 16


@pytest.mark.root
def test_the_doctor_names_the_move_that_relieves_a_node(cluster: Cluster, own_disk):
    disk = own_disk(cluster.node(1))
    one = cluster.start({"chronik.balance.mode": "off"}).node(1)
    create(cluster, "t", [1], [1])
    leave(disk, 72)
    fill(one, "t", 24, 16)
    said = wait_until("a finding", SOON_S, lambda: "cluster reassign" in (it := findings(one, "disk")) and it)
    assert "node 1 is short of space; its largest topics are t (" in said
    one.run(*said.split("`chronik ")[1].partition("`")[0].split())
    wait_until("the end of the finding", SOON_S, lambda: "short of space" not in findings(one, "disk"))


@pytest.mark.root
def test_the_remedies_for_a_full_disk_free_space_or_say_that_they_do_not(tmp_path: Path):
    """Another program fills the disk, so each topic has one segment."""
    disk = make_disk(tmp_path, 512 * MIB)
    with broker_on(disk, tmp_path / "broker", SMALL_JOURNAL) as broker:
        broker.start()
        run = lambda words: said_by(broker.bootstrap, *words.split(), status=0)
        for topic, mib in [("logs", 36), ("orders", 4)]:
            run(f"topic create {topic}")
            fill(broker, topic, mib)
        broker.stop()
        leave(disk, -10)
        broker.start()
        broker.wait_for_line(REFUSES_PRODUCERS)
        said = findings(broker, "disk")
        assert "largest topics are logs (37." in said and "delete-records logs --before latest" in said
        assert "frees none of" in run("config set --topic logs retention.bytes=2000000 --yes")
        assert "frees none of" in run("config set --topic logs retention.ms=3600000 --yes")
        assert "None of their 37." in run("topic delete-records logs --before -5")
        assert "None of" not in run("topic delete-records logs --before latest")
        broker.wait_for_line("space is back")


@pytest.mark.root
@pytest.mark.parametrize(
    "remedy", ["topic delete-records logs --before -5", "config set --topic logs retention.bytes=20000000 --yes"]
)
def test_a_topic_that_has_filled_the_disk_frees_most_of_it_and_keeps_its_newest_records(tmp_path: Path, remedy: str):
    """The disk is smaller than `segment.bytes`."""
    disk = make_disk(tmp_path, 256 * MIB)
    settings = SMALL_JOURNAL | {"log.retention.check.interval.ms": "500"}
    with broker_on(disk, tmp_path / "broker", settings) as broker:
        broker.start()
        said_by(broker.bootstrap, "topic", "create", "logs", status=0)
        batch, count, deadline = raw.record_batch(bytes(500_000)), 0, Deadline(PATIENCE_S)
        with wire.Connection(broker.port, PATIENCE_S) as connection:
            while (code := raw.produce(connection, "logs", 0, batch)) != KafkaError.KAFKA_STORAGE_ERROR:
                count += code == 0
                deadline.check("a refusal")
            said_by(broker.bootstrap, *remedy.split(), status=0)
            held = lambda: sum(it.stat().st_size for it in broker.data_dir.glob("topics/logs-0.*/*.log") if it.exists())
            wait_until("free space", SOON_S, lambda: held() < count * len(batch) * 2 // 3)
            wait_until("a record", SOON_S, lambda: raw.produce(connection, "logs", 0, batch) == 0)
        broker.kill9()
        broker.start()
        offsets = [it.offset() for it in read_topic(broker.bootstrap, "logs")]
        assert len(offsets) > 5 and offsets == list(range(count + 1))[-len(offsets) :]


def test_the_command_and_the_doctor_name_the_partitions_that_depend_on_a_rack(cluster: Cluster, add_node):
    with_nodes(cluster, add_node, 5)
    for node, rack in zip(cluster.nodes, "abcab", strict=True):
        node.properties["broker.rack"] = rack
    one = cluster.start().node(1)
    create(cluster, "t", [1, 2, 3])
    one.create_topic("lax", "--config", "min.insync.replicas=1")
    assert not findings(one, "racks")
    risk = "the loss of rack a would leave t-0 with fewer replicas than min.insync.replicas"
    assert risk in said_by(one.bootstrap, "cluster", "reassign", "t", "--to", "1,4,2", status=0)
    assert risk in findings(one, "racks")
    one.run("cluster", "balance")
    assert 3 in cluster.wait_healed("t")[0].replicas and not findings(one, "racks")
    said = command(one.bootstrap, "cluster", "remove", 3, status=0).stderr
    wait_retired(cluster.node(3))
    for it in (said, findings(one, "racks")):
        assert re.findall(r"would leave (.+?) with fewer", it) == ["t-0"]


@pytest.mark.root
@pytest.mark.slow
def test_three_nodes_become_five_and_three_while_a_disk_fills_and_the_controller_dies(
    cluster: Cluster, add_node, own_disk
):
    founders = Cluster(list(cluster.nodes))
    disks = {node.node_id: own_disk(node) for node in founders.nodes}
    one = founders.start().node(1)
    founders.create_topic("t", 6)
    founders.create_topic("bulk", 15)
    fill(one, "bulk", *[4] * 15)
    with Writer(founders, "t", rate=200) as writer:
        for node in (add_node(4, one), add_node(5, one)):
            disks[node.node_id] = own_disk(node)
            node.start()
        with subprocess.Popen(command_line(founders.bootstrap, "cluster", "add", 4, 5, "--throttle", "6M")) as adding:
            try:
                wait_until("a move", SOON_S, lambda: any(len(it.replicas) > 3 for it in partitions_of(one, "bulk")))
                controller = cluster.controller()
                controller.kill9()
                writer.wait_for_progress()
                controller.start()
                assert adding.wait(PATIENCE_S) == 0
            finally:
                adding.kill()
        before = bytes_by_node(one)
        assert min(before[4], before[5]) > 24 * MIB, before

        leave_beside_writes(cluster.node(4), disks[4], 33)
        wait_until("the relief", PATIENCE_S, lambda: bytes_by_node(one)[4] <= before[4] - 7 * MIB)
        writer.wait_for_progress()

        one.run("cluster", "remove", "4", "5")
        for node_id in (4, 5):
            wait_retired(cluster.node(node_id))
        writer.wait_for_progress()
    assert_nobody_was_refused(cluster)
    assert sum(map(len, founders.read("bulk", 15 * 64))) == 15 * 64
    writer.check()


def skewed() -> Iterator[int]:
    """The partitions of records. Each tenth of 1,000 partitions gets nine of ten."""
    hot, cold = itertools.cycle(range(0, 1_000, 10)), itertools.cycle(it for it in range(1_000) if it % 10)
    return (next(cold if number % 10 == 0 else hot) for number in itertools.count())


def keep_writing(bootstrap: str, latencies: list[float], done: threading.Event) -> None:
    """Sends 500 records of 4 KiB a second, and notes how long each has waited."""
    producer, began, errors = new_producer(bootstrap, IDEMPOTENT), time.monotonic(), []
    note = lambda error, message: errors.append(error) if error else latencies.append(message.latency())
    for number, partition in enumerate(itertools.takewhile(lambda _: not done.is_set(), skewed())):
        producer.produce("t", bytes(4_096), partition=partition, on_delivery=note)
        while (early := began + number / 500 - time.monotonic()) > 0:
            producer.poll(early)
    assert producer.flush(PATIENCE_S) == 0 and not errors


@pytest.mark.alone
def test_a_thousand_skewed_partitions_are_balanced_under_load(cluster: Cluster, add_node, record_property):
    with_nodes(cluster, add_node, 5)
    one = cluster.start().node(1)
    spread = lambda index: [(index + step) % 5 + 1 for step in range(3)]
    create(cluster, "t", *(spread(index // 10 + index if index % 10 else 0) for index in range(1_000)))
    records = ({"partition": it, "value": bytes(4_096)} for it in itertools.islice(skewed(), 18_000))
    write_records(one.bootstrap, "t", records)
    latencies: list[float] = []
    done = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(keep_writing, cluster.bootstrap, latencies, done)
        try:
            wait_until("records before the balance", PATIENCE_S, lambda: len(latencies) > 5_000)
            began = len(latencies)
            one.run("cluster", "balance")
            ended = len(latencies)
            again = dry_run(one, "cluster", "balance")
        finally:
            done.set()
    writing.result()
    assert_even(bytes_by_node(one), 5)
    traffic: Counter[int] = Counter()
    for index, it in enumerate(cluster.wait_healed("t")):
        # A leader receives each record once, and sends it twice.
        traffic.update({node: (1 if index % 10 else 81) * (3 if node == it.leader else 1) for node in it.replicas})
    assert_even(traffic, 5)
    assert again == []
    p99 = [statistics.quantiles(it, n=100)[-1] for it in (latencies[1_000:began], latencies[began:ended])]
    record_property("p99_s_before_and_during", p99)
    slow = sum(it > 3 * p99[0] for it in latencies[began:ended])
    record_property("slow_and_all_records_during", [slow, ended - began])
    assert p99[1] <= 3 * p99[0], f"{p99}: {slow} of {ended - began} records were slow"

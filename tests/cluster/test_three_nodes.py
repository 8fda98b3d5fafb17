"""Three nodes find each other, and are one Kafka to their clients."""

import subprocess
import time
import urllib.error
import urllib.request
from contextlib import ExitStack

import pytest
from kafka import KafkaProducer

from support import wire
from support.clusters import Cluster
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.harness import HOST, server_binary
from support.metrics import scrape
from support.nodes import toml_lines
from support.producing import RecordingProducer
from support.tools import require_tool
from support.writer import Writer

pytestmark = pytest.mark.chronik_only

RECORDS = [f"record {number}" for number in range(300)]
READ_ALL = ("consume", "t", "--from-beginning", "-n", str(len(RECORDS)), "--format", "value")


@pytest.mark.gate
def test_every_node_serves_what_one_has_taken_also_after_a_restart_of_all(cluster: Cluster):
    cluster.start()
    cluster.nodes[0].create_topic("t", "--partitions", "3", "--replicas", "3")
    cluster.nodes[1].run("produce", "t", "--acks", "all", records=RECORDS)
    assert sorted(cluster.nodes[2].run(*READ_ALL)) == sorted(RECORDS)

    cluster.stop()
    cluster.start()

    for node in cluster.nodes:
        assert sorted(node.run(*READ_ALL)) == sorted(RECORDS), f"read through node {node.node_id}"


def write_with_kcat(bootstrap: str, topic: str) -> None:
    command = [require_tool("kcat"), "-P", "-b", bootstrap, "-t", topic, "-K", ":", "-X", "acks=all"]
    lines = "".join(f"{record}:{record}\n" for record in RECORDS)
    subprocess.run(command, input=lines, text=True, check=True, timeout=PATIENCE_S)


def write_with_confluent_kafka(bootstrap: str, topic: str) -> None:
    producer = RecordingProducer(bootstrap, topic, Deadline(PATIENCE_S))
    for record in RECORDS:
        producer.send(record.encode(), record.encode())
    producer.flush()


def write_with_kafka_python(bootstrap: str, topic: str) -> None:
    producer = KafkaProducer(
        bootstrap_servers=bootstrap.split(","), acks="all", retries=3, max_in_flight_requests_per_connection=1
    )
    for future in [producer.send(topic, key=record.encode(), value=record.encode()) for record in RECORDS]:
        future.get(PATIENCE_S)
    producer.close()


@pytest.mark.parametrize("write", [write_with_kcat, write_with_confluent_kafka, write_with_kafka_python])
def test_a_client_writes_to_a_new_topic_from_one_and_from_three_addresses(cluster: Cluster, write):
    cluster.start({"num.partitions": "3"})
    not_the_controller = cluster.others(cluster.controller())[0]

    for topic, bootstrap in {"one": not_the_controller.bootstrap, "three": cluster.bootstrap}.items():
        write(bootstrap, topic)

        assert {one.leader for one in cluster.wait_healed(topic)} == {1, 2, 3}
        found = [entry.value.decode() for entries in cluster.read(topic, len(RECORDS)) for entry in entries]
        assert sorted(found) == sorted(RECORDS)


def test_files_without_a_data_directory_work_side_by_side(cluster: Cluster):
    """The shortest documented file, three times in one working directory."""
    folder = cluster.nodes[0].root
    on = lambda host, addresses: toml_lines({kind: one.replace(HOST, host) for kind, one in addresses.items()})
    for node in cluster.nodes:
        lines = [f"node_id = {node.node_id}", "replication_factor = 3", "min_insync_replicas = 2"]
        lines += ["[bind]", *on("0.0.0.0", node.addresses)]
        for node_id, addresses in node.peers.items():
            lines += ["[[peers]]", f"id = {node_id}", *on("localhost", addresses)]
        name = f"node{node.node_id}.toml"
        (folder / name).write_text("\n".join(lines))
        command = [str(server_binary()), "start", "--config", name, "--metrics-port", str(node.metrics_port)]
        node.root, node.command = folder, command.copy
    cluster.start()

    cluster.nodes[0].run("produce", "t", "--acks", "all", records=RECORDS)

    assert sorted(cluster.nodes[2].run(*READ_ALL)) == sorted(RECORDS)
    assert {path.name for path in folder.glob("chronik-data*")} == {f"chronik-data-{one}" for one in (1, 2, 3)}


def test_a_node_alone_says_for_whom_it_waits_and_can_be_stopped(cluster: Cluster):
    alone, *others = cluster.nodes
    alone.spawn()

    alone.wait_for_line(*(f"node {other.node_id} at {other.addresses['raft']}" for other in others))
    with pytest.raises(urllib.error.HTTPError, match="503") as refused:
        urllib.request.urlopen(f"http://{HOST}:{alone.metrics_port}/readyz", timeout=PATIENCE_S)
    assert "waiting for the registration" in refused.value.read().decode()

    alone.stop()


def test_followers_do_not_count_against_the_limits_of_clients(cluster: Cluster):
    cluster.start({"max.connections.per.ip": "8"})
    leader = cluster.nodes[0]
    with ExitStack() as connections:
        for _ in range(12):
            follower = connections.enter_context(wire.Connection(leader.port_of("wal"), PATIENCE_S))
            follower.send(wire.API_VERSIONS, 0, 1)
            follower.receive()
        assert wire.api_versions(leader.port, PATIENCE_S)


def wait_for_sums(cluster: Cluster, **expected: int) -> None:
    """Waits until the series whose names end like this add up to these numbers over the running nodes."""
    deadline = Deadline(PATIENCE_S)
    while True:
        series = [(key.partition("{")[0], value) for node in cluster.running() for key, value in scrape(node).items()]
        found = {end: sum(value for name, value in series if name.endswith(f"_{end}")) for end in expected}
        if found == expected:
            return
        deadline.check(f"{found} to become {expected}")
        time.sleep(0.1)


@pytest.mark.gate
def test_metrics_follow_a_failover(cluster: Cluster):
    term = lambda: scrape(cluster.controller())["kafka_server_raftmetrics_current_epoch"]
    total = lambda name: sum(scrape(node)[f"kafka_server_{name}_total"] for node in cluster.running())
    cluster.start()
    cluster.create_topic("t")
    cluster.create_topic("strict", 1, {"min.insync.replicas": "3"})
    cluster.nodes[0].create_topic("single", "--partitions", "3", "--replicas", "1")
    with Writer(cluster, "t"):
        pass
    healthy = {"activecontrollercount": 1, "leadercount": 7, "insyncreplicascount": 15, "activebrokercount": 3 * 3}
    healthy |= {"underreplicatedpartitions": 0, "underminisrpartitioncount": 0, "offlinepartitionscount": 0}
    wait_for_sums(cluster, **healthy, partitioncount=15, globalpartitioncount=3 * 7)
    assert total("brokertopicmetrics_replicationbytesin") > 0 and total("brokertopicmetrics_replicationbytesout") > 0
    term_before = term()

    cluster.controller().kill9()

    wait_for_sums(cluster, activecontrollercount=1, fencedbrokercount=2 * 1, offlinepartitionscount=2 * 1)
    wait_for_sums(cluster, leadercount=6, underreplicatedpartitions=4, underminisrpartitioncount=1)
    named = lambda: {scrape(node)["kafka_server_raftmetrics_current_leader"] for node in cluster.running()}
    wait_until("both to name the controller", PATIENCE_S, lambda: named() == {cluster.controller().node_id})
    assert term() > term_before
    assert total("replicamanager_isrshrinks") >= 4

    cluster.start()

    wait_for_sums(cluster, **healthy)
    assert total("replicamanager_isrexpands") >= 4

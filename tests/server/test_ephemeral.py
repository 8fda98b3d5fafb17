"""`standalone --ephemeral` and `dev --ephemeral`: a broker for one test, of which nothing stays however it ends."""

import json
import os
import select
import signal
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer
from confluent_kafka.admin import ConfigResource, NewTopic

from support.admin import admin, create_topic
from support.deadline import wait_until
from support.harness import die_with_parent, server_binary
from support.producing import transactional
from support.reading import read_partitions
from support.tools import require_tool

pytestmark = pytest.mark.chronik_only

PATIENCE_S = 30.0
ONE = ["standalone", "--ephemeral"]
THREE = ["dev", "--nodes", "3", "--ephemeral"]
both = pytest.mark.parametrize("arguments", [ONE, THREE], ids=["one", "three"])


class Servers:
    """Starts processes as a fixture would, with a `TMPDIR` of their own."""

    def __init__(self, root: Path):
        self.folder, self.log = root / "tmp", root / "stderr.log"
        self.folder.mkdir()
        self.started: list[subprocess.Popen] = []

    def spawn(self, arguments: list[str], before: tuple[str, ...] = (), stdin: Any = subprocess.PIPE, **variables: str):
        with self.log.open("a") as log:
            process = subprocess.Popen(
                [*before, str(server_binary()), *arguments],
                env={"TMPDIR": str(self.folder)} | variables,
                stdin=stdin,
                stdout=subprocess.PIPE,
                stderr=log,
                process_group=0,
                preexec_fn=die_with_parent,
            )
        self.started.append(process)
        return process

    def line(self, process: subprocess.Popen) -> dict[str, Any]:
        assert process.stdout and select.select([process.stdout], [], [], PATIENCE_S)[0], self.log.read_text()
        line = process.stdout.readline()
        assert line, self.log.read_text()
        return json.loads(line)

    def processes(self) -> dict[int, list[str]]:
        """Servers, nodes and sweepers that run, with their arguments."""
        found = {}
        for entry in Path("/proc").glob("[0-9]*"):
            try:
                if f"TMPDIR={self.folder}".encode() in (entry / "environ").read_bytes().split(b"\0"):
                    found[int(entry.name)] = (entry / "cmdline").read_text().split("\0")
            except OSError:
                continue
        return found

    def left(self) -> list[object]:
        return [*self.folder.iterdir(), *self.processes().values()]


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[Servers]:
    made = Servers(tmp_path)
    yield made
    for process in made.started:
        with process:
            process.kill()


def produce(bootstrap: str, topic: str, values: list[bytes]) -> None:
    producer = transactional(bootstrap, topic, timeout_s=PATIENCE_S)
    producer.begin_transaction()
    for value in values:
        producer.produce(topic, value)
    producer.commit_transaction(PATIENCE_S)


@pytest.mark.gate
@both
def test_clients_are_served_from_the_line_on_and_nothing_stays_when_stdin_closes(servers: Servers, arguments):
    # In the image, other servers listen on all addresses and log to stdout too.
    process = servers.spawn(arguments, container="oci", CHRONIK_BIND_ALL_ENABLE="true")
    line = servers.line(process)
    bootstrap, count = line["bootstrap_servers"], 1 if arguments == ONE else 3
    client = admin(bootstrap)
    cluster = client.list_topics(timeout=PATIENCE_S)
    assert sorted(bootstrap.split(",")) == sorted(f"127.0.0.1:{it.port}" for it in cluster.brokers.values())
    assert (line["pid"], line["cluster_id"], len(line["nodes"])) == (process.pid, cluster.cluster_id, count)
    assert [Path(line["data_dir"])] == list(servers.folder.iterdir())
    client.create_topics([NewTopic("t", 1, count)])["t"].result(PATIENCE_S)
    produce(bootstrap, "t", [b"hi"])
    member = Consumer({"bootstrap.servers": bootstrap, "group.id": "g", "auto.offset.reset": "earliest"})
    member.subscribe(["t"])
    assert wait_until("the record", PATIENCE_S, lambda: member.consume(timeout=0.1))[0].value() == b"hi"
    member.close()
    for node in line["nodes"]:
        assert node["http"].startswith("http://127.0.0.1:") and node["pid"] in servers.processes()
        assert urllib.request.urlopen(node["http"] + "/readyz", timeout=PATIENCE_S).status == 200
    assert sum(it.stat().st_blocks * 512 for it in servers.folder.rglob("*")) < 4 << 20

    assert process.communicate(timeout=PATIENCE_S)[0] == b""

    assert (process.returncode, servers.left()) == (0, [])
    assert servers.log.read_text().count("Kafka Server started") == count


@both
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_ends_it_also_if_stdin_closes_at_once(servers: Servers, arguments, number):
    process = servers.spawn(arguments)
    servers.line(process)
    os.killpg(process.pid, number)
    process.communicate(timeout=PATIENCE_S)
    assert (process.returncode, servers.left()) == (0, [])


@both
@pytest.mark.parametrize("kill", [os.kill, os.killpg])
def test_nothing_stays_of_a_killed_server(servers: Servers, arguments, kill: Callable[[int, int], None]):
    process = servers.spawn(arguments)
    create_topic(servers.line(process)["bootstrap_servers"], "t")
    kill(process.pid, signal.SIGKILL)
    wait_until("nothing to be left", PATIENCE_S, lambda: not servers.left())


@both
def test_nothing_stays_of_a_killed_parent(servers: Servers, arguments):
    program = "import signal, subprocess as s, sys; child = s.Popen(sys.argv[1:], stdin=s.PIPE); signal.pause()"
    parent = servers.spawn(arguments, before=(sys.executable, "-c", program))
    assert servers.line(parent)["pid"] != parent.pid
    parent.kill()
    wait_until("nothing to be left", PATIENCE_S, lambda: not servers.left())


@both
def test_nothing_stays_if_stdin_is_closed_from_the_start(servers: Servers, arguments):
    process = servers.spawn(arguments)
    process.communicate(timeout=PATIENCE_S)
    assert (process.returncode, servers.left()) == (0, [])


@both
def test_nothing_stays_of_a_kill_during_the_start(servers: Servers, arguments):
    for step in range(20):
        process = servers.spawn(arguments)
        wait_until("the sweeper", PATIENCE_S, lambda: any("sweep" in it for it in servers.processes().values()))
        # This chooses the moment of the kill, and waits for nothing.
        time.sleep(step * 0.003)
        process.kill()
        wait_until("nothing to be left", PATIENCE_S, lambda: not servers.left())


def test_stdin_may_be_a_socket_or_nothing(servers: Servers):
    without = servers.spawn(ONE, stdin=subprocess.DEVNULL)
    bootstrap = servers.line(without)["bootstrap_servers"]
    ours, theirs = socket.socketpair()
    with ours, theirs:
        process = servers.spawn(ONE, stdin=theirs)
        ours.sendall(b"words that end nothing\n")
        create_topic(servers.line(process)["bootstrap_servers"], "t")
        ours.shutdown(socket.SHUT_WR)
        assert process.wait(PATIENCE_S) == 0
    create_topic(bootstrap, "t")


def test_the_next_server_deletes_what_a_kill_of_everything_has_left_and_nothing_else(servers: Servers):
    killed = servers.spawn(ONE)
    orphan = Path(servers.line(killed)["data_dir"])
    (sweeper,) = (pid for pid, arguments in servers.processes().items() if "sweep" in arguments)
    running = Path(servers.line(servers.spawn(ONE))["data_dir"])
    foreign = servers.folder / "chronik-ephemeral-logs"
    foreign.mkdir()
    os.kill(sweeper, signal.SIGKILL)
    killed.kill()
    killed.wait(PATIENCE_S)

    servers.spawn(ONE).communicate(timeout=PATIENCE_S)

    assert not orphan.exists() and set(servers.folder.iterdir()) == {running, foreign}


def test_many_at_once_do_not_collide(servers: Servers):
    processes = [servers.spawn(arguments) for arguments in [ONE, ONE, ONE, ONE, THREE] * 5]
    lines = [servers.line(process) for process in processes]
    assert len({line["cluster_id"] for line in lines}) == len(lines)
    for line in lines:
        create_topic(line["bootstrap_servers"], "only-once")
    for process in processes:
        process.communicate(timeout=PATIENCE_S)
    assert ({process.returncode for process in processes}, servers.left()) == ({0}, [])


def test_settings_overrule_its_defaults(servers: Servers, tmp_path: Path):
    kept = tmp_path / "kept"
    (tmp_path / "file").write_text(f"group.initial.rebalance.delay.ms=7\nlog.dirs={kept}\n")
    flags = ["--config", str(tmp_path / "file"), "--search-port", "0", "--log-level", "warn"]
    line = servers.line(servers.spawn(ONE + flags, KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS="5", CHRONIK_REST_PORT="0"))
    client, broker = admin(line["bootstrap_servers"]), ConfigResource("broker", "1")
    found = client.describe_configs([broker])[broker].result(PATIENCE_S)
    keys = ["group.initial.rebalance.delay.ms", "offsets.topic.num.partitions", "log.dirs"]
    assert [found[key].value for key in keys] == ["7", "5", line["data_dir"]]
    assert urllib.request.urlopen(line["nodes"][0]["search"], timeout=PATIENCE_S).status == 200
    assert urllib.request.urlopen(line["nodes"][0]["rest"], timeout=PATIENCE_S).status == 200
    assert not kept.exists() and servers.log.read_text() == ""


@both
def test_a_failed_start_says_why_and_leaves_nothing(servers: Servers, arguments):
    for variables, why in [({"KAFKA_NUM_PARTITIONS": "0"}, "num.partitions"), ({"TMPDIR": "/dev/null"}, "TMPDIR")]:
        process = servers.spawn(arguments, **variables)
        assert process.wait(PATIENCE_S) != 0 and process.stdout.read() == b""
        assert why in servers.log.read_text().splitlines()[-1] and not servers.left()


def test_a_killed_node_returns_on_its_ports_with_its_records(servers: Servers):
    line = servers.line(servers.spawn(THREE, CHRONIK_LOG="warn"))
    client, node = admin(line["bootstrap_servers"]), line["nodes"][0]
    client.create_topics([NewTopic("t", 1, replica_assignment=[[node["node_id"]]])])["t"].result(PATIENCE_S)
    # More than the journal holds.
    values = [bytes([number]) * 500_000 for number in range(80)]
    produce(line["bootstrap_servers"], "t", values)

    os.kill(node["pid"], signal.SIGKILL)

    wait_until("the node to end", PATIENCE_S, lambda: "node 1 has ended" in servers.log.read_text())
    for address in [*node["listeners"].values(), node["controller"], node["http"]]:
        with socket.socket() as other, pytest.raises(OSError, match="in use"):
            other.bind(("127.0.0.1", int(address.rsplit(":", 1)[1])))
    wait_until("the node to return", PATIENCE_S, lambda: "node 1 starts again" in servers.log.read_text())
    assert [it.value for it in read_partitions(line["bootstrap_servers"], "t", 1)[0]] == values


def test_only_an_ephemeral_server_does_without_syncs(servers: Servers, tmp_path: Path):
    def syncs(arguments: list[str]) -> int:
        trace, calls = tmp_path / "trace", "trace=fsync,fdatasync,sync_file_range,fallocate"
        process = servers.spawn(arguments, before=(require_tool("strace"), "-f", "-e", calls, "-o", str(trace)))
        wait_until("the start", PATIENCE_S, lambda: "Kafka Server started" in servers.log.read_text())
        ready = next(it for it in servers.log.read_text().splitlines() if '"ready"' in it)
        produce(json.loads(ready)["listeners"].removeprefix("PLAINTEXT://"), "t", [b"hi"])
        os.killpg(process.pid, signal.SIGTERM)
        process.wait(PATIENCE_S)
        servers.log.unlink()
        return trace.read_text().count("(")

    assert syncs(ONE) == 0
    (tmp_path / "file").write_text(
        "listeners=PLAINTEXT://127.0.0.1:0\nmetrics.listener=127.0.0.1:0\nchronik.journal.bytes=1"
    )
    assert syncs(["standalone", "--config", str(tmp_path / "file"), "--data-dir", str(tmp_path / "data")]) > 0

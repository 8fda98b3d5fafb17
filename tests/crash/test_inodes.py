"""A disk that runs out of inodes, and has plenty of bytes."""

import contextlib
import itertools
import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from support import raw, wire
from support.admin import create_topic
from support.clusters import Cluster
from support.commands import command
from support.deadline import PATIENCE_S, wait_until
from support.harness import SMALL, Broker
from support.logs import logs_of
from support.producing import write_records

pytestmark = [pytest.mark.chronik_only, pytest.mark.root]

INODES = 320
KAFKA_STORAGE_ERROR = 56


@pytest.fixture
def few_inodes() -> Iterator[Callable[[Broker], Path]]:
    """Puts the data of a broker that has not started on a filesystem of its own, and returns that."""
    with contextlib.ExitStack() as mounts:

        def give(broker: Broker) -> Path:
            (folder := broker.root / "mnt").mkdir()
            if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size=512m,nr_inodes={INODES}", "t", folder]).returncode:
                pytest.skip("NOT TESTED: a mount needs root")
            mounts.callback(subprocess.run, ["umount", folder], check=True)
            mounts.callback(lambda: broker.process and broker.kill9())
            broker.data_dir = folder / "data"
            return folder

        yield give


def take_all_inodes(folder: Path) -> list[Path]:
    taken: list[Path] = []
    for number in itertools.count():
        if os.statvfs(folder).f_favail == 0:
            break
        with contextlib.suppress(OSError):
            (path := folder / f"ballast-{number}").touch()
            taken.append(path)
    return taken


def assert_refused(broker: Broker, node_id: int, *words: str) -> None:
    done = command(broker.bootstrap, "topic", *words)
    assert done.returncode == 1 and f"the disk of node {node_id} has inodes for" in done.stderr, done


def produce(broker: Broker, value: bytes = b"v") -> int:
    with wire.Connection(broker.port, PATIENCE_S) as producer:
        return raw.produce(producer, "t", 0, raw.record_batch(value))


def test_partitions_that_do_not_fit_are_refused_and_the_others_survive_a_kill(new_broker, few_inodes):
    broker = new_broker(properties=SMALL)
    few_inodes(broker)
    broker.start()
    assert_refused(broker, 1, "create", "large", "--partitions=240")
    create_topic(broker.bootstrap, "t", 40)
    assert_refused(broker, 1, "create", "second", "--partitions=40")
    assert_refused(broker, 1, "alter", "t", "--partitions=80")
    write_records(broker.bootstrap, "t", [{"value": "v", "partition": index} for index in range(40)])
    broker.kill9()
    broker.start()
    assert [log.end for log in logs_of([broker], "t")] == [1] * 40
    assert_refused(broker, 1, "create", "second", "--partitions=40")


def test_a_server_whose_segments_take_all_inodes_refuses_records_and_starts_again(new_broker, few_inodes):
    broker = new_broker(properties=SMALL)
    few_inodes(broker)
    broker.start()
    create_topic(broker.bootstrap, "t", 1, {"segment.bytes": "1024"})
    # Each record has a segment of its own.
    codes = [0 for _ in itertools.takewhile(lambda _: produce(broker, bytes(1_000)) == 0, range(INODES))]
    assert len(codes) < INODES and produce(broker) == KAFKA_STORAGE_ERROR
    broker.wait_for_line("out of inodes")
    broker.kill9()
    broker.start()
    assert [log.end for log in logs_of([broker], "t")] == [len(codes)]
    assert command(broker.bootstrap, "topic", "delete", "t").returncode == 0
    wait_until("its files to go", PATIENCE_S, lambda: os.statvfs(broker.data_dir).f_favail > INODES / 2)
    # The controller hears of that within seconds.
    is_created = lambda: command(broker.bootstrap, "topic", "create", "t", "--partitions=20").returncode == 0
    wait_until("room for a topic", PATIENCE_S, is_created)
    wait_until("records to be taken again", PATIENCE_S, lambda: produce(broker) == 0)


def test_a_server_says_when_others_have_taken_its_inodes(new_broker, few_inodes):
    broker = new_broker(properties=SMALL)
    folder = few_inodes(broker)
    broker.start()
    create_topic(broker.bootstrap, "t")
    assert produce(broker) == 0
    broker.restart()
    ballast = take_all_inodes(folder)
    wait_until("a refusal", PATIENCE_S / 3, lambda: produce(broker) == KAFKA_STORAGE_ERROR)
    broker.wait_for_line("out of inodes")
    assert "too few free inodes" in command(broker.bootstrap, "doctor").stdout
    broker.kill9()
    broker.start()
    for path in ballast:
        path.unlink()
    wait_until("records to be taken again", PATIENCE_S, lambda: produce(broker) == 0)


def test_the_controller_knows_the_inodes_of_another_node(cluster: Cluster, few_inodes):
    small = cluster.nodes[2]
    few_inodes(small)
    cluster.start()
    if small.is_controller():
        small.restart()
    cluster.create_topic("t", 40)
    assert not small.is_controller()
    assert_refused(cluster.nodes[0], 3, "create", "large", "--partitions=40", "-r", "3")
    cluster.stop()

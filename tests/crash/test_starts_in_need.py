"""Starts without space, without open files, and on data of a later version: none of them is a broken disk."""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import KafkaError

from crash.filled import PROPERTIES, Filled, fill
from crash.refusing import refusal
from crash.test_disk_full import DISK_BYTES, FREED_BYTES, HEALING_DEADLINE_S, fill_with, produce_until
from support import raw, wire
from support.admin import create_topic, delete_topic
from support.deadline import PATIENCE_S
from support.disks import broker_on, fill_up, make_disk
from support.harness import Broker

pytestmark = pytest.mark.chronik_only

EXIT_LATER_VERSION, EXIT_SHORTAGE, EXIT_CONFIG = 65, 75, 78


@pytest.fixture
def on_own_disk(tmp_path: Path) -> Iterator[Broker]:
    with broker_on(make_disk(tmp_path, DISK_BYTES), tmp_path / "broker", PROPERTIES) as broker:
        yield broker


@pytest.mark.root
def test_a_server_starts_on_a_disk_without_a_free_byte_and_takes_deletions(on_own_disk: Broker):
    broker, disk = on_own_disk, on_own_disk.data_dir.parent
    broker.start()
    create_topic(broker.bootstrap, "to-delete")
    fill_with(broker, "to-delete", FREED_BYTES)
    # Only the journal has the newest of these.
    filled = Filled(broker, fill(broker))
    for _life in range(2):
        fill_up(disk)
        broker.kill9()
        fill_up(disk)
        broker.start()
        filled.assert_whole()

    delete_topic(broker.bootstrap, "to-delete")
    create_topic(broker.bootstrap, "other")
    produce_until(broker, "other", refused=False, seconds=HEALING_DEADLINE_S)
    broker.stop()


@pytest.mark.root
@pytest.mark.slow
def test_a_full_disk_has_room_for_a_large_checkpoint(tmp_path: Path):
    """It is larger than all that a server without producers keeps in reserve."""
    producers, partitions, properties = 5_200, 500, {"chronik.journal.bytes": str(128 << 20)}
    with broker_on(make_disk(tmp_path, 3 << 29), tmp_path / "broker", properties) as broker:
        broker.start()
        create_topic(broker.bootstrap, "idle", partitions)
        create_topic(broker.bootstrap, "to-delete")
        with wire.Connection(broker.port, PATIENCE_S) as connection:
            for producer in range(producers):
                batches = dict.fromkeys(range(partitions), raw.record_batch(b"", (producer, 0, 0)))
                answer = raw.produced(connection.exchange(raw.produce_requests("idle", batches)))
                assert set(answer.values()) == {(0, producer)}
            filling = raw.record_batch(bytes(900_000))
            while not (error := raw.produce(connection, "to-delete", 0, filling)):
                pass
            assert error == KafkaError.KAFKA_STORAGE_ERROR
        for end in (broker.kill9, broker.stop):
            end()
            broker.start()
        assert max(path.stat().st_size for path in broker.data_dir.glob("checkpoint*")) > 100 << 20
        assert not list(broker.data_dir.glob("*.tmp"))
        delete_topic(broker.bootstrap, "idle")
        produce_until(broker, "to-delete", refused=False, seconds=HEALING_DEADLINE_S)
        broker.stop()


@pytest.mark.root
def test_a_start_that_lacks_space_says_so_and_keeps_everything(on_own_disk: Broker):
    broker, disk = on_own_disk, on_own_disk.data_dir.parent
    broker.start()
    filled = Filled(broker, fill(broker))
    broker.kill9()
    (broker.data_dir / ".spare").unlink(missing_ok=True)
    fill_up(disk)

    said = refusal(broker, EXIT_SHORTAGE)

    assert "No space left" in said and "keep the data directory" in said, said
    shutil.rmtree(disk / "ballast")
    broker.start()
    filled.assert_whole()
    broker.stop()


def test_too_few_open_files_are_refused_and_the_named_limit_is_enough(killed: Filled):
    broker, unlimited = killed.broker, killed.broker.command

    def limit_to(files: int) -> None:
        broker.command = lambda: ["prlimit", f"--nofile={files}:{files}", *unlimited()]

    limit_to(64)
    said = refusal(broker, EXIT_CONFIG)
    needed = re.search(r"open files is 64, .* at least (\d+).*ulimit -n", said)
    assert needed, said

    limit_to(int(needed[1]))
    broker.start()
    killed.assert_whole()
    broker.stop()


@pytest.mark.parametrize(("key", "value"), [("version", "999"), ("incompatible", "later")])
def test_a_directory_of_a_later_version_has_a_status_of_its_own(stopped: Filled, key: str, value: str):
    path = stopped.broker.data_dir / "meta.properties"
    path.write_text(re.sub(rf"(chronik\.format\.{key})=.*", rf"\1={value}", path.read_text()))

    said = refusal(stopped.broker, EXIT_LATER_VERSION)

    assert "a later version of Chronik" in said and value in said, said

"""A disk that is full, on a small filesystem of its own: produce is refused early, the rest goes on, space heals."""

import contextlib
import itertools
import os
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import KafkaError

from crash.filled import Filled, fill
from crash.load import PROPERTIES, Load
from crash.senders import LEADER
from support import raw, wire
from support.admin import create_topic, delete_topic
from support.deadline import Deadline
from support.disks import LoopDisk, broker_on, make_disk
from support.harness import Broker
from support.producing import deliver, new_producer

pytestmark = [pytest.mark.chronik_only, pytest.mark.root]

DISK_BYTES = 512 << 20
# Less than the server keeps in reserve, more than all producers have under way: that is still written.
LEFT_BYTES = 40 << 20
# What the topic holds that is deleted to make space.
FREED_BYTES = 128 << 20
MANY_PARTITIONS = 64
FULL_FOR_S = 1.0
REFUSAL_DEADLINE_S = 60.0
HEALING_DEADLINE_S = 15.0


@pytest.fixture
def small_disk(tmp_path: Path) -> LoopDisk:
    """A mounted ext4 filesystem of `DISK_BYTES`."""
    return make_disk(tmp_path, DISK_BYTES)


@pytest.fixture
def broker_on_it(small_disk: LoopDisk, tmp_path: Path) -> Iterator[Broker]:
    with broker_on(small_disk, tmp_path / "broker", PROPERTIES) as broker:
        yield broker


def test_a_full_disk_refuses_produce_and_heals(broker_on_it: Broker, small_disk: LoopDisk, record_property):
    broker = broker_on_it
    broker.start()
    filled = Filled(broker, fill(broker))
    create_topic(broker.bootstrap, "to-delete")
    create_topic(broker.bootstrap, "other")
    ballast = small_disk.path / "ballast"
    occupy(small_disk.path, ballast)

    began = time.monotonic()
    refused_after_bytes = produce_until(broker, "other", refused=True, seconds=REFUSAL_DEADLINE_S)
    refused_s = time.monotonic() - began

    # Early: nothing that was acknowledged is waiting for space, and the server is alive and reads.
    filled.assert_whole()
    delete_topic(broker.bootstrap, "to-delete")
    create_topic(broker.bootstrap, "made-while-full")
    assert broker.process.poll() is None

    ballast.unlink()
    began = time.monotonic()
    produce_until(broker, "other", refused=False, seconds=HEALING_DEADLINE_S)
    healed_s = time.monotonic() - began

    broker.kill9()
    broker.start()
    filled.assert_whole()
    broker.stop()
    refused = f"refused after {refused_after_bytes >> 20} MiB in {refused_s:.1f} s"
    record_property("full disk", f"{refused}, healed in {healed_s:.1f} s")


def test_a_kill_on_a_full_disk_loses_nothing(broker_on_it: Broker, small_disk: LoopDisk):
    broker = broker_on_it
    broker.start()
    filled = Filled(broker, fill(broker))
    ballast = small_disk.path / "ballast"
    occupy(small_disk.path, ballast)
    create_topic(broker.bootstrap, "other")
    produce_until(broker, "other", refused=True, seconds=REFUSAL_DEADLINE_S)
    broker.kill9()
    # Not one block is left for recovery.
    occupy(small_disk.path, small_disk.path / "more", left=0)

    # It starts, or it says what it lacks; it does not damage anything by trying.
    broker.spawn()
    with contextlib.suppress(AssertionError):
        broker.wait_ready()
    said = broker.stderr()
    assert "panicked" not in said, broker.tail()
    if broker.process is not None:
        broker.kill9()
    ballast.unlink()
    (small_disk.path / "more").unlink()
    broker.start()

    filled.assert_whole()
    broker.stop()


@pytest.mark.parametrize("flush_messages", ["1", "1000000"])
def test_large_batches_are_refused_as_early(
    broker_on_it: Broker, small_disk: LoopDisk, flush_messages: str, record_property
):
    """They go past the journal, and still count as written."""
    broker = broker_on_it
    broker.start()
    create_topic(broker.bootstrap, "bulk", config={"flush.messages": flush_messages})
    produce_until(broker, "bulk", refused=True, seconds=REFUSAL_DEADLINE_S, records=400, value_bytes=100_000)
    free = shutil.disk_usage(small_disk.path).free
    assert free > LEFT_BYTES
    delete_topic(broker.bootstrap, "bulk")
    create_topic(broker.bootstrap, "other")
    produce_until(broker, "other", refused=False, seconds=HEALING_DEADLINE_S)
    broker.stop()
    record_property(f"full disk, large batches, flush.messages={flush_messages}", f"refused with {free >> 20} MiB left")


def test_segments_that_grow_side_by_side_leave_the_reserve_alone(broker_on_it: Broker, small_disk: LoopDisk):
    """All of them come to where a large disk would have blocks reserved for them, at the same time."""
    broker = broker_on_it
    broker.start()
    create_topic(broker.bootstrap, "wide", MANY_PARTITIONS)
    each = MANY_PARTITIONS
    produce_until(
        broker, "wide", refused=True, seconds=REFUSAL_DEADLINE_S, records=each, value_bytes=100_000, partitions=each
    )
    assert shutil.disk_usage(small_disk.path).free > LEFT_BYTES
    broker.stop()


def test_xfs_is_not_full_of_what_it_keeps_behind_the_ends_of_files(tmp_path: Path, record_property):
    disk, partitions = make_disk(tmp_path, 1 << 30, kind="xfs"), 8
    with broker_on(disk, tmp_path / "broker", PROPERTIES) as broker:
        broker.start()
        create_topic(broker.bootstrap, "t", partitions, {"max.message.bytes": str(2 << 20)})
        room, batch = shutil.disk_usage(disk.path).free, raw.record_batch(bytes(1_200_000))
        with wire.Connection(broker.port, REFUSAL_DEADLINE_S) as producer:
            answers = (raw.produce(producer, "t", number % partitions, batch) for number in itertools.count())
            written = len(batch) * sum(1 for _ in itertools.takewhile(lambda error: not error, answers))
        record_property("XFS", f"refused with {written >> 20} of {room >> 20} MiB written")
        assert written > room - 3 * LEFT_BYTES
        broker.stop()


def test_clients_of_all_kinds_outlive_a_full_disk(broker_on_it: Broker, small_disk: LoopDisk, record_property):
    broker = broker_on_it
    broker.start()
    create_topic(broker.bootstrap, "to-delete", config={"file.delete.delay.ms": "0"})
    fill_with(broker, "to-delete", FREED_BYTES)
    ballast = small_disk.path / "ballast"
    with Load(broker, "full") as load:
        load.heavy = True
        load.wait_for_work()
        rejected_s, healed_s = {}, {}
        for healing in ("deleting a topic", "freeing space", "freeing space after a kill"):
            room = FREED_BYTES // 2 if healing == "deleting a topic" else 0
            occupy(small_disk.path, ballast, left=LEFT_BYTES + room)
            refused = refusals(load)
            rejected_s[healing] = seconds_until(load, "a refusal", lambda refused=refused: refusals(load) > refused)
            stay_full(load)
            if healing == "deleting a topic":
                delete_topic(broker.bootstrap, "to-delete")
            else:
                ballast.unlink()
            if healing == "freeing space after a kill":
                broker.kill9()
                broker.start()
            acked = load.acked
            healed_s[healing] = seconds_until(load, "space to be used again", lambda acked=acked: load.acked > acked)
            load.wait_for_work()
            ballast.unlink(missing_ok=True)
        load.heavy = False
        load.finish()
        figures = load.figures()
    broker.stop()
    times = "; ".join(
        f"{how}: refused after {rejected_s[how]:.1f} s, healed in {healed_s[how]:.1f} s" for how in healed_s
    )
    record_property("full disk under load", f"{figures.acknowledged} acknowledged, 0 lost, 0 doubled; {times}")


def refusals(load: Load) -> int:
    """Records of a producer that does not try again, refused for want of space."""
    return load.of(LEADER).errors[KafkaError.KAFKA_STORAGE_ERROR]


def seconds_until(load: Load, what: str, condition) -> float:
    began = time.monotonic()
    load.wait_for(what, condition, REFUSAL_DEADLINE_S)
    return time.monotonic() - began


def stay_full(load: Load) -> None:
    """While the disk is full the server reads, lists, makes topics, and keeps the members of its groups."""
    promised = load.promised()
    load.check_ends(promised)
    create_topic(load.broker.bootstrap, f"made-while-full-{load.acked}")
    over = Deadline(FULL_FOR_S)
    load.wait_for("the time to be over", over.expired)
    load.check_ends(promised)
    assert load.broker.process.poll() is None


def fill_with(broker: Broker, topic: str, size: int) -> None:
    """So many bytes in a topic, acknowledged."""
    producer, value = new_producer(broker.bootstrap, {"acks": "all"}), os.urandom(900_000)
    # A little at a time: what waits counts as used too.
    for _ in range(size // len(value)):
        assert deliver(producer, topic, [value], REFUSAL_DEADLINE_S) == [0]


def occupy(disk: Path, ballast: Path, left: int = LEFT_BYTES) -> None:
    """Fills the disk with one file until `left` bytes are free."""
    room = shutil.disk_usage(disk).free - left
    if room <= 0:
        ballast.touch()
        return
    with ballast.open("wb") as file:
        try:
            os.posix_fallocate(file.fileno(), 0, room)
        except OSError:
            while True:
                try:
                    file.write(bytes(1 << 16))
                    file.flush()
                except OSError:
                    break


def produce_until(
    broker: Broker,
    topic: str,
    refused: bool,
    seconds: float,
    records: int = 100,
    value_bytes: int = 10_000,
    partitions: int = 1,
) -> int:
    """Produces without retries, so many records at a time, until one is refused for want of space, or taken.

    Partitions get one after the other.

    Returns the bytes taken.
    """
    deadline, taken = Deadline(seconds), 0
    producer = new_producer(broker.bootstrap, {"acks": "all", "retries": 0, "linger.ms": 5})
    some = [{"value": bytes(value_bytes), "partition": number % partitions} for number in range(records)]
    while True:
        deadline.check("a refusal" if refused else "space to be used again")
        codes = deliver(producer, topic, some, seconds)
        taken += value_bytes * codes.count(0)
        assert set(codes) <= {0, KafkaError.KAFKA_STORAGE_ERROR}, set(codes)
        if any(codes) if refused else 0 in codes:
            return taken

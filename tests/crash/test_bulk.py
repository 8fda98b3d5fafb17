"""Producers that take all the disk: their records are written once, past the journal, and outlive what others do.

CHRONIK_ROUNDS is the number of kills, and of power cuts; 14 is the full length.
"""

import os
import random
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

import pytest

from support import raw, wire
from support.admin import create_topic
from support.deadline import Deadline
from support.disks import HARSH, broker_on, cut_power, make_disk
from support.harness import SMALL_JOURNAL, Broker
from support.injecting import SYNCS, SlowCalls
from support.metrics import scrape
from support.producing import RecordingProducer, assert_kept
from support.reading import read_partitions

pytestmark = pytest.mark.chronik_only

ROUNDS = int(os.environ.get("CHRONIK_ROUNDS", "5"))
SEED = int(os.environ.get("CHRONIK_SEED", "1"))
DISK_BYTES = 1 << 30
# Some 30 to 60 MB in each round, and a few rolls.
VALUE_BYTES = 50_000
ACKED = range(600, 1_200)
SEGMENT_BYTES = 8 << 20
# What the journal has at most of what is sent: the first batches, and those that come while little waits.
JOURNAL_SHARE = 0.5
DEADLINE_S = 120.0
# Sends more than the journal takes, and ends with the server.
HASTY = {
    "enable_idempotence": "false",
    "max_in_flight_requests_per_connection": 1_000_000,
    "retries": 0,
    "queue_buffering_max_messages": 1_000,
}


def test_kills_lose_nothing(start_broker, record_property):
    broker = start_broker()
    record_property(f"{ROUNDS} kills in bulk", survive(broker, broker.kill9))


@pytest.mark.root
def test_power_cuts_lose_nothing(tmp_path: Path, record_property):
    disk = make_disk(tmp_path, DISK_BYTES, HARSH)
    with broker_on(disk, tmp_path / "broker", {}) as broker:
        broker.start()
        record_property(f"{ROUNDS} power cuts in bulk", survive(broker, lambda: cut_power(disk, broker)))


@pytest.mark.alone
def test_a_batch_does_not_wait_for_the_syncs_of_a_checkpoint(start_broker, record_property):
    broker, partitions, sync_s = start_broker(SMALL_JOURNAL), 1_000, 0.01
    create_topic(broker.bootstrap, "wide", partitions)
    create_topic(broker.bootstrap, "bulk", 1, {"max.message.bytes": str(2 << 20)})
    large, waits = raw.record_batch(bytes(1_100_000)), []
    # Together these fill a file of the journal, so that their segments are synced.
    small = dict.fromkeys(range(partitions), raw.record_batch(bytes(10_000)))
    checkpoints = lambda: {path.stat().st_mtime_ns for path in broker.data_dir.glob("checkpoint.[01]")}
    with wire.Connection(broker.port, DEADLINE_S) as producer, SlowCalls(broker, [], SYNCS, "enter", sync_s):
        before, deadline = checkpoints(), Deadline(DEADLINE_S)
        assert set(raw.produced(producer.exchange(raw.produce_requests("wide", small))).values()) == {(0, 0)}
        while checkpoints() == before:
            deadline.check("a checkpoint")
            began = time.monotonic()
            assert raw.produce(producer, "bulk", 0, large) == wire.ERROR_NONE
            waits.append(time.monotonic() - began)
    record_property("beside a checkpoint", f"{len(waits)} batches, of which the slowest took {max(waits):.2f} s")
    assert len(waits) > 10 and max(waits) < partitions * sync_s / 10


def survive(broker: Broker, strike: Callable[[], None]) -> str:
    """Writes without a pause until the stroke, again and again, and compares what is there."""
    create_topic(broker.bootstrap, "bulk", 1, {"segment.bytes": str(SEGMENT_BYTES)})
    chance = random.Random(SEED)
    padding = chance.randbytes(VALUE_BYTES)
    sent, acks, under_way, shares = [], [], [], []
    for _ in range(ROUNDS):
        producer = RecordingProducer(broker.bootstrap, "bulk", Deadline(DEADLINE_S), **HASTY)
        enough = chance.choice(ACKED)
        while producer.acked_count < enough:
            number = len(sent) + len(producer.sent)
            producer.send(b"%d" % number, b"%d " % number + padding)
        journaled = scrape(broker)["chronik_journal_commit_bytes_sum"]
        shares.append(journaled / (len(producer.sent) * VALUE_BYTES))
        strike()
        under_way.append(producer.outstanding())
        producer.abandon()
        sent += producer.sent
        acks += producer.acks
        broker.start()
    # On a busy machine the producer may be slower than the journal for a round.
    assert median(shares) < JOURNAL_SHARE, f"most rounds were not in bulk: {shares}"
    assert_kept(sent, acks, read_partitions(broker.bootstrap, "bulk", 1))
    acked = len(acks) - acks.count(None)
    return f"{acked} records of {VALUE_BYTES} bytes acknowledged; {min(under_way)} to {max(under_way)} under way"

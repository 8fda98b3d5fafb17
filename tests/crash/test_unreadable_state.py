"""Records of coordinators that are intact on the disk, and that this version can not read."""

import struct

import pytest
from confluent_kafka import Producer, TopicPartition
from crc32c import crc32c

from remote.remotes import follow
from support import wire
from support.admin import commit, committed, create_topic
from support.batches import CHECKSUM_ENDS, split
from support.commands import command
from support.deadline import PATIENCE_S, watch
from support.harness import Broker

pytestmark = pytest.mark.chronik_only

ONE_PARTITION = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
LOAD_IN_PROGRESS = 14


def spoil(broker: Broker, topic: str, key_end: bytes, index: int) -> None:
    """Gives an unknown version to the value of one of the records with this key. A start follows."""
    broker.stop()
    (path,) = broker.data_dir.glob(f"topics/{topic}-0.*/*.log")
    content = path.read_bytes()
    batch = [it for it in split(content) if key_end in it][index]
    spoiled, at = bytearray(batch), batch.index(key_end) + len(key_end)
    # The length of the value comes first.
    at += 1 if batch[at] < 0x80 else 2
    spoiled[at : at + 2] = struct.pack(">h", 99)
    spoiled[CHECKSUM_ENDS - 4 : CHECKSUM_ENDS] = struct.pack(">I", crc32c(bytes(spoiled[CHECKSUM_ENDS:])))
    path.write_bytes(content.replace(batch, spoiled))
    broker.start()


def wait_stopped(broker: Broker, topic: str) -> str:
    doctor = lambda: command(broker.bootstrap, "doctor").stdout
    said = watch("a stopped coordinator", doctor, lambda it: f"{topic}-0 answers nobody" in it)
    return next(line for line in said.splitlines() if "skip.until" in line)


def test_an_unreadable_offset_stops_its_coordinator_unless_a_later_one_replaces_it(start_broker):
    broker = start_broker(ONE_PARTITION)
    create_topic(broker.bootstrap, "orders")
    for offset in (1, 2, 3):
        commit(broker.bootstrap, "g", [TopicPartition("orders", 0, offset)])
    offset_now, key_end = lambda: committed(broker.bootstrap, "g")["orders", 0][0], b"orders\0\0\0\0"
    spoil(broker, "__consumer_offsets", key_end, 0)
    assert offset_now() == 3

    spoil(broker, "__consumer_offsets", key_end, 2)
    advice = wait_stopped(broker, "__consumer_offsets")
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        answer = connection.call(wire.OFFSET_FETCH, 2, wire.string("g") + struct.pack(">i", -1))
    assert wire.decode([["s", ["i", "q", "s", "h"]], "h"], answer)[1] == LOAD_IN_PROGRESS
    follow(broker.bootstrap, advice)
    watch("the end of the stop", lambda: command(broker.bootstrap, "doctor").stdout, lambda it: "nobody" not in it)
    assert offset_now() == 2


def test_an_unreadable_transaction_stops_its_coordinator(start_broker):
    broker = start_broker(ONE_PARTITION)
    begin = lambda: Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "ledger"})
    begin().init_transactions(PATIENCE_S)
    spoil(broker, "__transaction_state", b"ledger", -1)
    follow(broker.bootstrap, wait_stopped(broker, "__transaction_state"))
    begin().init_transactions(PATIENCE_S)

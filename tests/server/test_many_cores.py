"""A node with many cores does what one with two does: its memory and its caches are not divided among them."""

import contextlib
import struct
import subprocess

import pytest

from support import wire
from support.admin import create_topic, set_config
from support.deadline import PATIENCE_S, wait_until
from support.filling import fetch_on, fill
from support.harness import SMALL_JOURNAL, Broker
from support.logs import segment_bytes
from support.proc import io_bytes, memory_mib
from support.producing import write_records
from support.web import get_page

pytestmark = pytest.mark.chronik_only

MIB = 1 << 20
# Most bytes that many cores may read or write, against two.
MOST_IO = 1.2


def machine(cores: int) -> dict[str, str]:
    return SMALL_JOURNAL | {"chronik.cores": str(cores), "chronik.memory.bytes": str(96 * MIB)}


def restart_with(broker: Broker, cores: int) -> None:
    broker.properties |= machine(cores)
    broker.restart()


@pytest.mark.parametrize(("cores", "readers"), [pytest.param(32, 1, marks=pytest.mark.gate), (8, 8), (64, 8)])
def test_consumers_of_old_records_get_them_all(start_broker, kcat: str, cores: int, readers: int):
    broker, partitions, batches = start_broker(machine(cores)), 48, 3
    create_topic(broker.bootstrap, "t", partitions)
    fill(broker, "t", range(partitions), batches, 900_000)
    broker.restart()
    command = [kcat, "-C", "-b", broker.bootstrap, "-t", "t", "-e", "-q", "-f", "%p %o\n"]
    with contextlib.ExitStack() as stack:
        running = [subprocess.Popen(command, stdout=subprocess.PIPE, text=True) for _ in range(readers)]
        for process in running:
            stack.callback(process.kill)
        for process in running:
            assert len(set(process.communicate(timeout=PATIENCE_S)[0].splitlines())) == partitions * batches
    assert get_page(broker, "/readyz")[0] == 200


def test_a_fetch_reads_only_what_it_sends(start_broker, record_property):
    broker, partitions = start_broker(machine(2)), range(64)
    create_topic(broker.bootstrap, "t", len(partitions))
    fill(broker, "t", partitions, 1, 900_000)
    for cores in (2, 32, 64):
        restart_with(broker, cores)
        offsets, before = dict.fromkeys(partitions, 0), io_bytes(broker.pid, "rchar")
        with wire.Connection(broker.port, PATIENCE_S) as connection:
            sent = sum(fetch_on(connection, "t", offsets, MIB) for _ in range(20))
        read = io_bytes(broker.pid, "rchar") - before
        record_property(f"{cores} cores", f"read {read / 1e6:.1f} MB to send {sent / 1e6:.1f} MB")
        assert sent > 20 * 900_000 and read < MOST_IO * sent


@pytest.mark.parametrize("cores", [2, 32, 64])
def test_a_compaction_writes_its_log_once(start_broker, cores: int, record_property):
    broker, keys = start_broker(machine(cores) | {"log.cleaner.backoff.ms": "100"}), 100_000
    create_topic(broker.bootstrap, "t")
    records = [{"key": b"%08d" % (number % keys), "value": bytes(70)} for number in range(keys + keys // 10)]
    write_records(broker.bootstrap, "t", records[:keys])
    write_records(broker.bootstrap, "t", records[keys:])
    broker.restart()
    before, stored = io_bytes(broker.pid, "wchar"), segment_bytes(broker, "t")
    compacted = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "segment.ms": "1"}
    set_config(broker.bootstrap, "t", compacted)
    # This record closes the segment.
    write_records(broker.bootstrap, "t", records[-1:])
    wait_until("the compaction", PATIENCE_S, lambda: 0.85 * stored < segment_bytes(broker, "t") < 0.93 * stored)
    written = io_bytes(broker.pid, "wchar") - before
    record_property(f"{cores} cores", f"wrote {written / 1e6:.1f} MB to compact {stored / 1e6:.1f} MB")
    assert written < MOST_IO * stored


@pytest.mark.parametrize("cores", [2, 16])
def test_fetch_sessions_have_one_limit(start_broker, cores: int, record_property):
    limit_mib, partitions = 48, 5_000
    broker = start_broker(machine(cores) | {"chronik.memory.state.bytes": str(limit_mib * MIB)})
    create_topic(broker.bootstrap, "t", partitions)
    wanted = wire.array(struct.pack(">iqqi", one, 0, -1, MIB) for one in range(partitions))
    body = struct.pack(">iiiibii", -1, 0, 0, MIB, 0, 0, 0) + wire.array([wire.string("t") + wanted]) + wire.array([])
    before = memory_mib(broker.pid, "VmRSS")
    with contextlib.ExitStack() as stack:
        for _ in range(400):
            answer = stack.enter_context(wire.Connection(broker.port, PATIENCE_S)).call(wire.FETCH, 7, body)
            assert struct.unpack_from(">h", answer, 4) == (wire.ERROR_NONE,)
        grown = memory_mib(broker.pid, "VmRSS") - before
    record_property(f"{cores} cores", f"400 sessions of {partitions} partitions add {grown:.0f} MiB")
    assert grown < 2 * limit_mib

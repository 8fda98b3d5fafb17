"""Distant producers whose large requests take seconds to come hold up nobody else."""

import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from overload.loads import Load, offering
from support import raw, wire
from support.admin import create_topic
from support.deadline import PATIENCE_S
from support.harness import Broker

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone]

SENDERS = 40
REQUEST_BYTES = 950_000
# 100 kB/s.
PIECE_BYTES, PAUSE_S = 10_000, 0.1
# What a server chooses in a small container.
CONTAINER = {"chronik.memory.bytes": str(96 << 20), "socket.receive.buffer.bytes": "102400"}


def send_slowly(broker: Broker, request: bytes, is_over: threading.Event) -> int:
    """Returns how many requests were acknowledged."""
    acknowledged = 0
    with wire.Connection(broker.port, 2 * PATIENCE_S) as connection:
        # So the link is slow also after the server has not read for a while.
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, PIECE_BYTES)
        while not is_over.is_set():
            for start in range(0, len(request), PIECE_BYTES):
                connection.sock.sendall(request[start : start + PIECE_BYTES])
                is_over.wait(PAUSE_S)
            assert raw.produce_error(connection.receive()[1]) == 0
            acknowledged += 1
    return acknowledged


def test_a_near_producer_waits_for_no_distant_one(start_broker):
    broker, is_over = start_broker(CONTAINER), threading.Event()
    for topic in ("distant", "near"):
        create_topic(broker.bootstrap, topic)
    request = raw.produce_request("distant", 0, raw.record_batch(bytes(REQUEST_BYTES)))
    with ThreadPoolExecutor(SENDERS) as pool:
        senders = [pool.submit(send_slowly, broker, request, is_over) for _ in range(SENDERS)]
        try:
            with offering(broker.bootstrap, Load("near", 20_000, 10, 25)) as running:
                near = running.outcome()
        finally:
            is_over.set()
    print(f"p99 of the near producer: {near.p99_s * 1e3:.0f} ms")
    near.assert_stored_once(broker.bootstrap)
    assert near.p99_s < 1
    assert all(sender.result() > 0 for sender in senders)

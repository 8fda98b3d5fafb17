"""More partitions and clients than the process may have files open."""

import socket
from contextlib import ExitStack

import pytest

from support import raw, wire
from support.admin import create_topic

pytestmark = pytest.mark.chronik_only

LIMIT = 400
PARTITIONS = 600
CLIENTS = 500
ROUNDS = 3
PATIENCE_S = 30.0


def test_few_open_files_are_no_broken_disk(new_broker, topic: str):
    broker = new_broker()
    unlimited = broker.command
    broker.command = lambda: ["prlimit", f"--nofile={LIMIT}:{LIMIT}", *unlimited()]
    broker.start()
    create_topic(broker.bootstrap, topic, PARTITIONS)
    everywhere = raw.produce_requests(topic, dict.fromkeys(range(PARTITIONS), raw.record_batch(b"kept")))

    with wire.Connection(broker.port, PATIENCE_S) as producer, ExitStack() as clients:
        for _ in range(ROUNDS):
            for _ in range(CLIENTS // ROUNDS):
                clients.enter_context(socket.create_connection(("127.0.0.1", broker.port), PATIENCE_S))
            producer.sock.sendall(everywhere)
            assert raw.produce_error(producer.receive()[1]) == wire.ERROR_NONE
    # A stop writes and syncs every segment.
    broker.stop()
    broker.start()
    with wire.Connection(broker.port, PATIENCE_S) as consumer:
        for partition in range(PARTITIONS):
            consumer.sock.sendall(raw.fetch_request(topic, partition, 0, 1 << 20))
            assert consumer.receive()[1].count(b"kept") == ROUNDS
    assert "offline" not in broker.stderr()

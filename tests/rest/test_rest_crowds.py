"""Slow and many callers of the REST port keep nobody out, and hold little memory."""

import json
import select
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from rest.proxies import PATIENCE_S, SMALL, Proxy, media, open_port, write
from security.quotas import limited
from support import raw, wire
from support.admin import create_topic, delete_topic
from support.deadline import wait_until, watch
from support.exchange import Peer
from support.reading import read_topic

pytestmark = pytest.mark.chronik_only

CONNECTIONS, READS = 256, 192
Stall = Callable[..., socket.socket]


@pytest.fixture
def stall(proxy: Proxy) -> Iterator[Stall]:
    """Sends the head of a request on a new connection, and reads nothing."""
    with ExitStack() as stack:

        def send(line: str, *headers: str) -> socket.socket:
            url, made = urlsplit(proxy.url), stack.enter_context(socket.socket())
            made.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            made.settimeout(PATIENCE_S)
            made.connect((url.hostname, url.port))
            made.sendall("\r\n".join([f"{line} HTTP/1.1", f"Host: {url.netloc}", *headers, "", ""]).encode())
            return made

        yield send


def status_of(connection: socket.socket) -> int:
    return int(connection.recv(12, socket.MSG_WAITALL)[9:])


def test_bodies_that_do_not_come_keep_no_producer_out(proxy: Proxy, stall: Stall, topic: str):
    for _ in range(CONNECTIONS + 10):
        stall(f"POST /topics/{topic}", f"Content-Type: {media('json')}", "Content-Length: 100")
    assert proxy.produce(topic, [{"value": 1}])["offsets"][0]["offset"] == 0


def test_reads_that_wait_keep_no_producer_out(proxy: Proxy, stall: Stall, bootstrap: str, topic: str):
    create_topic(bootstrap, topic)
    waiting = [stall(f"GET /topics/{topic}/partitions/0/records?offset=0&timeout=60000") for _ in range(CONNECTIONS)]
    answered = lambda: select.select(waiting, [], [], 0)[0]
    wait_until("the reads that are too many", PATIENCE_S / 2, lambda: len(answered()) >= CONNECTIONS - READS)
    assert {status_of(it) for it in answered()} == {429}
    assert proxy.produce(topic, [{"value": 1}])["offsets"][0]["offset"] == 0


def test_answers_that_nobody_reads_share_a_limit(proxy: Proxy, stall: Stall, bootstrap: str, topic: str):
    """Sockets take about 4 MiB of each."""
    create_topic(bootstrap, topic, config={"max.message.bytes": "20000000"})
    write(bootstrap, topic, {"value": b"x" * (9 << 20)}, {"value": b"1"}, **{"message.max.bytes": 20_000_000})
    line = f"GET /topics/{topic}/partitions/0/records?offset=0&timeout=50000"
    stalled = []
    for wanted in (200, 200, 429):
        stalled.append(stall(line))
        assert status_of(stalled[-1]) == wanted
    assert [it["value"] for it in proxy.read(topic, query="offset=1&timeout=50000")] == [1]
    assert proxy.produce(topic, [{"value": "x" * 500_000}])["offsets"][0]["offset"] == 2
    for connection in stalled:
        connection.close()
    status, whole, *_ = watch("room for the record", lambda: proxy.send(line), lambda it: it[0] != 429)
    assert status == 200, whole
    assert len(json.loads(whole)[0]["value"]) == 12 << 20


def test_a_topic_that_is_replaced_during_a_slow_write_loses_no_later_record(site, proxy: Proxy, topic: str):
    """The first record fills a Produce, and the quota holds the second back until the new topic is there."""
    bootstrap, config = site.broker.bootstrap, {"max.message.bytes": "2000000"}
    create_topic(bootstrap, topic, 2, config)
    records = [{"value": "x" * (1 << 20), "partition": 0}, {"value": 1, "partition": 1}]
    with (
        closing(Peer(site.broker)) as peer,
        ThreadPoolExecutor(1) as pool,
        limited(peer, {"client-id": "chronik-rest"}, producer_byte_rate=70_000),
    ):
        writing = pool.submit(proxy.produce, topic, records)
        wait_until("the first record", PATIENCE_S, lambda: proxy.read(topic))
        delete_topic(bootstrap, topic)
        create_topic(bootstrap, topic, 2, config)
        writing.result(PATIENCE_S)
    told = proxy.produce(topic, [{"value": 2, "partition": 1}])["offsets"][0]
    assert (told["offset"], b"2") in [(it.offset(), it.value()) for it in read_topic(bootstrap, topic, 2)]


def test_consumers_take_no_more_open_files_than_connections_may(new_broker, topic: str):
    """The files beside those are for segments, and for the callers of the port."""
    broker = new_broker(properties=dict(SMALL))
    proxy, unlimited = open_port(broker), broker.command
    broker.command = lambda: ["prlimit", "--nofile=900:900", *unlimited()]
    broker.start()
    create_topic(broker.bootstrap, topic)
    files = lambda: len(list(Path(f"/proc/{broker.process.pid}/fd").iterdir()))

    def files_when_full() -> int:
        with ExitStack() as stack:
            while True:
                try:
                    client = stack.enter_context(wire.Connection(broker.port, PATIENCE_S))
                    client.sock.sendall(raw.fetch_request(topic, 0, 0, 1))
                    client.receive()
                except ConnectionError:
                    return files()

    idle, full = files(), files_when_full()
    wait_until("the clients to go", PATIENCE_S, lambda: files() <= idle + 10)
    instances = [proxy.consumer(f"group-{it}", topic) for it in range(40)]
    wait_until("their partitions", PATIENCE_S, lambda: all(it.partitions() for it in instances))
    assert files_when_full() <= full + 10

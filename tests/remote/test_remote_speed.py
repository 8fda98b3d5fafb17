"""One node on a real S3 server, behind a proxy that delays each request by 50 ms. Times count for a release build."""

import contextlib
import http.client
import http.server
import os
import statistics
import threading
import time
from collections.abc import Iterator
from typing import NamedTuple

import pytest

from backup import seaweed
from backup.seaweed import Seaweed
from remote.flows import Flow
from remote.remotes import LAST_UPLOADED, LOCAL_START, configure, edge
from support import wire
from support.admin import create_topic
from support.batches import next_offset
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.harness import HOST, Broker
from support.logs import fetch
from support.tools import require_tool

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone]

DELAY_S = 0.05
INTERVAL_MS = 500
SIZE = int(os.environ.get("CHRONIK_BACKLOG_MIB", "256")) << 20
RECORD_BYTES = 1 << 14
RECORDS = SIZE // RECORD_BYTES


class Passed(NamedTuple):
    # A method, or "catalog" for any request about that: those grow with time, and not with bytes.
    kind: str
    size: int


class Proxy(http.server.ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self, port: int):
        super().__init__((HOST, 0), Handler)
        self.port = port
        # A listing counts as a PUT, which is its price.
        self.passed: list[Passed] = []

    def count(self, kind: str, since: int) -> int:
        return sum(it.kind == kind for it in self.passed[since:])


class Handler(http.server.BaseHTTPRequestHandler):
    server: Proxy
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        self.store = http.client.HTTPConnection(HOST, self.server.port, timeout=PATIENCE_S)
        with contextlib.closing(self.store), contextlib.suppress(ConnectionError):
            super().handle()

    def relay(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        time.sleep(DELAY_S)
        self.store.request(self.command, self.path, body or None, dict(self.headers))
        answer = self.store.getresponse()
        content = answer.read()
        kind = "catalog" if "catalog" in self.path else "PUT" if "?" in self.path else self.command
        self.server.passed.append(Passed(kind, len(content)))
        self.send_response_only(answer.status)
        for name, value in answer.getheaders():
            if name.lower() not in ("content-length", "transfer-encoding"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_DELETE = relay


@pytest.fixture
def proxy(_no_settings_of_this_machine, tmp_path, monkeypatch) -> Iterator[Proxy]:
    for tool in (str(seaweed.PROGRAM), "curl", "openssl"):
        require_tool(tool)
    (tmp_path / "s3").mkdir()
    store = Seaweed(tmp_path / "s3", max(4 * SIZE, 3_200 << 20))
    with Proxy(store.port) as made:
        threading.Thread(target=made.serve_forever, args=(0.05,), daemon=True).start()
        for name, value in (store.environment() | {"AWS_ENDPOINT_URL_S3": f"http://{HOST}:{made.server_port}"}).items():
            monkeypatch.setenv(name, value)
        try:
            store.start("speed")
            yield made
        finally:
            made.shutdown()
            store.kill9()


def read(broker: Broker, offset: int, end: int) -> float:
    """The seconds that a new consumer takes."""
    deadline = Deadline(2 * PATIENCE_S)
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        began = time.monotonic()
        while offset < end:
            deadline.check(f"offset {offset}")
            error, batches = fetch(connection, "long", 0, offset)
            assert error == 0
            offset = next_offset(batches[-1]) if batches else offset
        return time.monotonic() - began


def test_the_requests_and_the_speed_of_a_distant_store(start_broker, proxy, record_property):
    intervals = {f"{it}.interval.ms": str(INTERVAL_MS) for it in ("remote.log.manager.task", "log.retention.check")}
    broker = start_broker(intervals | {"chronik.remote.url": "s3://speed/cluster"})
    create_topic(broker.bootstrap, "long", 1, {"remote.storage.enable": "true", "remote.log.copy.disable": "true"})
    Flow(broker.bootstrap, "long", 1, RECORD_BYTES, batch_size=1 << 17).write(SIZE)
    # SeaweedFS holds its first conditional PUT for 20 s. That follows a listing.
    wait_until("the first catalog", PATIENCE_S, lambda: proxy.count("catalog", 0) > 1)

    written_at, began = len(proxy.passed), time.monotonic()
    configure(broker.bootstrap, "--topic", "long", "remote.log.copy.disable=false")
    least = RECORDS - (17 << 20) // RECORD_BYTES
    wait_until("the upload", 2 * PATIENCE_S, lambda: (edge(broker, "long", LAST_UPLOADED) or 0) >= least)
    upload = edge(broker, "long", LAST_UPLOADED) * RECORD_BYTES / (time.monotonic() - began)
    configure(broker.bootstrap, "--topic", "long", "local.retention.ms=1")
    wait_until("the eviction", PATIENCE_S, lambda: edge(broker, "long", LOCAL_START) == RECORDS)
    puts, proofs = (proxy.count(it, written_at) * (1 << 30) / SIZE for it in ("PUT", "GET"))

    firsts = []
    for offset in range(RECORDS // 20, RECORDS, RECORDS // 10):
        before = len(proxy.passed)
        firsts.append((read(broker, offset, offset + 1), proxy.count("GET", before)))
    times, rows = zip(*firsts)

    read_at = len(proxy.passed)
    replay = SIZE / read(broker, 0, RECORDS)
    gets = proxy.count("GET", read_at) * (1 << 30) / SIZE
    loaded = sum(it.size for it in proxy.passed[read_at:]) / SIZE
    of_catalog = proxy.count("catalog", written_at) / (time.monotonic() - began) * INTERVAL_MS / 1e3

    record_property("first record of a partition", f"{times[0] * 1e3:.0f} ms, {rows[0]} GETs")
    record_property("first record at a further offset, p50", f"{statistics.median(times[1:]) * 1e3:.0f} ms")
    record_property("upload", f"{upload / 1e6:.0f} MB/s; for each GiB {puts:.0f} PUTs and {proofs:.0f} GETs")
    record_property("replay", f"{replay / 1e6:.0f} MB/s; for each GiB {gets:.0f} GETs and {loaded:.2f} GiB loaded")
    record_property("requests about the catalog in each interval", f"{of_catalog:.1f}")
    # A GET that is late is sent a second time.
    assert (rows[0] <= 3, statistics.median(rows)) == (True, 1)
    assert puts < 100 and proofs < 100 and of_catalog < 6
    assert gets < 300 and loaded < 1.3

"""A bucket that fails in ways that a real server does not show on demand."""

import base64
import hashlib
import http.server
import os
import threading
from collections.abc import Iterator
from typing import NamedTuple
from urllib.parse import parse_qs, urlsplit

import pytest

from backup.backups import backup, begin, orders, produce, refusal
from support.admin import create_topic
from support.deadline import PATIENCE_S, wait_until
from support.web import QuietHandler, serving_http

pytestmark = pytest.mark.chronik_only

PLACE = "s3://bucket/p"


class Fault(NamedTuple):
    """The answer to requests of one method whose path has `part`. With the status 0 there is none."""

    method: str
    part: str
    status: int
    body: str = ""
    is_carried_out: bool = False


def error(code: str) -> str:
    return f'<?xml version="1.0"?>\n<Error><Code>{code}</Code><Message>It failed.</Message></Error>'


class Bucket(http.server.ThreadingHTTPServer):
    """Objects in memory. Each fault of `once` strikes one request, and those of `always` all."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.objects: dict[str, bytes] = {}
        self.once: list[Fault] = []
        self.always: list[Fault] = []
        self.lock, self.has_ended = threading.Lock(), threading.Event()


class Handler(QuietHandler):
    server: Bucket

    def serve(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with self.server.lock:
            faults = self.server.once + self.server.always
            fault = next((it for it in faults if it.method == self.command and it.part in self.path), None)
            if fault in self.server.once:
                self.server.once.remove(fault)
            if fault is None or fault.is_carried_out:
                status, answer = self.carry_out(body)
        if fault is not None:
            status, answer = fault.status, fault.body.encode()
        if status == 0:
            self.server.has_ended.wait()
            return
        self.send_response(status)
        if fault is None or self.command == "PUT":
            self.send_header("ETag", '"1"')
        self.end_headers()
        self.wfile.write(answer)

    def carry_out(self, body: bytes) -> tuple[int, bytes]:
        url, objects = urlsplit(self.path), self.server.objects
        key = url.path.removeprefix("/bucket/")
        if url.query:
            (prefix,) = parse_qs(url.query)["prefix"]
            entry = "<Contents><Key>{}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            entries = "".join(entry.format(key, len(it)) for key, it in objects.items() if key.startswith(prefix))
            return 200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{entries}</ListBucketResult>".encode()
        if self.command == "GET":
            return (200, objects[key]) if key in objects else (404, error("NoSuchKey").encode())
        if self.command == "DELETE":
            objects.pop(key, None)
            return 204, b""
        if self.headers["x-amz-checksum-sha256"] != base64.b64encode(hashlib.sha256(body).digest()).decode():
            return 400, error("BadDigest").encode()
        if key in objects and self.headers["If-None-Match"] == "*":
            return 412, error("PreconditionFailed").encode()
        objects[key] = body
        return 200, b""

    do_GET = do_PUT = do_DELETE = serve


@pytest.fixture
def bucket(monkeypatch) -> Iterator[Bucket]:
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    with serving_http(Bucket()) as made:
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{made.server_port}")
        for name, value in {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "NO_PROXY": "*"}.items():
            monkeypatch.setenv(name, value)
        yield made
        made.has_ended.set()


@pytest.fixture
def source(started) -> str:
    bootstrap = started().bootstrap
    create_topic(bootstrap, "orders")
    produce(bootstrap, "orders", orders(0, 1_000))
    return bootstrap


def test_an_error_behind_the_status_200_is_repeated(bucket, source):
    hidden = error("InternalError")
    bucket.once = [Fault("PUT", part, 200, hidden) for part in ("/data/", "/snapshots/")]
    backup("create", PLACE, brokers=source)
    bucket.once += [Fault("GET", part, 200, hidden) for part in ("list-type", "/data/", "/snapshots/")]
    assert backup("verify", PLACE)["files"] == 1
    backup("create", PLACE, brokers=source)
    bucket.once += [Fault("DELETE", "/snapshots/", 200, hidden)]
    backup("prune", PLACE, "--keep", "0s")
    assert ([it["snapshot"] for it in backup("list", PLACE)], bucket.once) == ([2], [])


def test_a_timeout_a_conflict_and_a_lost_answer_are_repeated(bucket, source):
    bucket.once = [
        Fault("PUT", "/data/", 400, error("RequestTimeout")),
        Fault("PUT", "/snapshots/", 409, error("ConditionalRequestConflict")),
        Fault("PUT", "/snapshots/", 503, is_carried_out=True),
    ]
    backup("create", PLACE, brokers=source)
    assert (backup("verify", PLACE)["files"], bucket.once) == (1, [])


def test_a_failure_that_lasts_leaves_no_snapshot(bucket, source):
    bucket.always = [Fault("PUT", "/data/", 200, error("InternalError"))]
    assert "It failed (InternalError)" in refusal(1, "create", PLACE, "--timeout", "2s", brokers=source)
    assert bucket.objects == {}


def test_a_page_that_is_no_listing_is_no_empty_bucket(bucket):
    bucket.always = [Fault("GET", "list-type", 200, "<html><body>Welcome</body></html>")]
    assert "does not answer as a bucket does" in refusal(1, "list", PLACE, "--timeout", "1s")


def test_the_timeout_counts_for_a_server_that_is_silent(bucket, source):
    bucket.once = [Fault("PUT", "/data/", 0)]
    backup("create", PLACE, "--timeout", "2s", brokers=source)
    bucket.always = [Fault("GET", "", 0)]
    assert "is silent for 100ms" in refusal(1, "list", PLACE, "--timeout", "100ms")


def test_every_outlasts_a_refusal_and_ends_when_the_keys_have_expired(bucket, source):
    bucket.once = [Fault("GET", "", 403, error("AccessDenied"))]
    run = begin("create", PLACE, "--every", "100ms", brokers=source)
    try:
        wait_until("a snapshot", PATIENCE_S, lambda: "p/snapshots/0000000001.json" in bucket.objects)
        bucket.always = [Fault("GET", "", 400, error("ExpiredToken"))]
        said = run.communicate(timeout=PATIENCE_S)[1]
    finally:
        run.kill()
    assert (run.returncode, said.count("(ExpiredToken). Check AWS_ACCESS_KEY_ID")) == (1, 1), said


def test_a_variable_that_no_request_can_carry_is_named(bucket, monkeypatch):
    monkeypatch.setenv("AWS_SESSION_TOKEN", "token\n")
    assert "AWS_SESSION_TOKEN has a line break" in refusal(2, "list", PLACE)
    assert "hidden" not in refusal(2, "list", "s3://id:hidden@bucket/p")

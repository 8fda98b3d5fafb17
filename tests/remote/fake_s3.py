"""An S3 server in memory, on loopback. It counts its requests, and fails as a test tells it to."""

import contextlib
import http.server
import threading
import time
from collections.abc import Callable, Iterator
from email.message import Message
from typing import NamedTuple
from urllib.parse import parse_qs, unquote, urlsplit

from support.harness import HOST
from support.web import QuietHandler

URL = "s3://bucket/cluster"
# Ends of names that S3 allows, and that are no paths. The last is a tab, as a listing has it.
FOREIGN = ("/x", "../x", "&#x9;")


class Request(NamedTuple):
    """`operation` is PUT, GET, HEAD, LIST or DELETE. `name` lacks the bucket, and `user` is the id of the key."""

    operation: str
    name: str
    user: str
    body: bytes
    headers: Message

    @property
    def is_of_records(self) -> bool:
        return "/log/" in self.name


class Answer(NamedTuple):
    status: int
    body: bytes = b""
    headers: tuple[tuple[str, str], ...] = ()


Serve = Callable[[Request], Answer]
# Gets a request and the sound server. With `None` the connection is closed without an answer.
Fault = Callable[[Request, Serve], Answer | None]


def error(status: int, code: str) -> Answer:
    return Answer(status, f"<Error><Code>{code}</Code><Message>It failed.</Message></Error>".encode())


def sound(request: Request, serve: Serve) -> Answer:
    return serve(request)


def away(_request: Request, _serve: Serve) -> None:
    """Closes every connection."""


def full(request: Request, serve: Serve) -> Answer:
    return error(507, "XMinioStorageFull") if request.operation == "PUT" else serve(request)


def gateway(status: int, *operations: str) -> Fault:
    """Answers these requests with a page of its own, and does not pass them on."""
    page = Answer(status, b"<html><body>No route</body></html>")
    return lambda request, serve: page if request.operation in operations else serve(request)


def demanding(encryption: str, key: str | None = None) -> Fault:
    """A policy that denies each upload which does not ask for just this encryption."""

    def check(request: Request, serve: Serve) -> Answer:
        asked = [request.headers[f"x-amz-server-side-encryption{it}"] for it in ("", "-aws-kms-key-id")]
        is_right = asked == ([encryption, key] if request.operation == "PUT" else [None, None])
        return serve(request) if is_right else error(403, "AccessDenied")

    return check


class OneWriteASecond:
    """As Google and R2 limit each name. `refused` has those that were written faster."""

    def __init__(self) -> None:
        self.written: dict[str, float] = {}
        self.refused: list[str] = []

    def __call__(self, request: Request, serve: Serve) -> Answer:
        if request.operation == "PUT":
            if time.monotonic() < self.written.get(request.name, 0) + 1:
                self.refused.append(request.name)
                return error(429, "SlowDown")
            self.written[request.name] = time.monotonic()
        return serve(request)


def flipped(content: bytes, bit: int = 0) -> bytes:
    """With one other bit in the last byte."""
    return content[:-1] + bytes(byte ^ (1 << bit) for byte in content[-1:])


class FakeS3(http.server.ThreadingHTTPServer):
    """All buckets have the same objects. No signature is checked."""

    request_queue_size = 256

    def __init__(self) -> None:
        super().__init__((HOST, 0), Handler)
        self.objects: dict[str, bytes] = {}
        self.fault: Fault = sound
        # Of each body; `None` for no limit.
        self.bytes_per_second: int | None = None
        self.ignores_conditions = False
        # The names that a lifecycle rule has moved to DEEP_ARCHIVE.
        self.archived: set[str] = set()
        # All that were made, without their bodies.
        self.requests: list[Request] = []
        self.lock, self.has_ended = threading.Lock(), threading.Event()

    def environment(self) -> dict[str, str]:
        keys = {"AWS_ACCESS_KEY_ID": "tests", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": "us-east-1"}
        return keys | {"AWS_ENDPOINT_URL_S3": f"http://{HOST}:{self.server_port}"}

    def names(self, part: str = "") -> list[str]:
        """Of the objects that have this in their names."""
        with self.lock:
            return sorted(name for name in self.objects if part in name)

    def size(self, part: str = "") -> int:
        """Bytes of those objects."""
        with self.lock:
            return sum(len(content) for name, content in self.objects.items() if part in name)

    def count(self, operation: str, part: str = "") -> int:
        """Requests so far that have this in their names."""
        return sum(it.operation == operation and part in it.name for it in self.requests)

    def slow(self, seconds: float, holds: Callable[[Request], bool] = lambda _request: True) -> Fault:
        """A fault that delays these requests."""

        def delay(request: Request, serve: Serve) -> Answer:
            if holds(request):
                self.has_ended.wait(seconds)
            return serve(request)

        return delay


class Handler(QuietHandler):
    server: FakeS3
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        # Nodes are killed at any time.
        with contextlib.suppress(ConnectionError):
            super().handle()

    def answer(self) -> None:
        url, length = urlsplit(self.path), int(self.headers.get("Content-Length", 0))
        self.query = {key: values[0] for key, values in parse_qs(url.query).items()}
        user = self.headers.get("Authorization", "").partition("Credential=")[2].partition("/")[0]
        name = self.query.get("prefix", "") if self.query else unquote(url.path).split("/", 2)[2]
        body = b"".join(self.rfile.read(end - start) for start, end in self.pieces(length))
        request = Request("LIST" if self.query else self.command, name, user, body, self.headers)
        self.server.requests.append(request._replace(body=b""))
        answer = self.server.fault(request, self.serve) if len(request.body) == length else None
        if answer is None:
            self.close_connection = True
            return
        self.send_response(answer.status)
        for header in (*answer.headers, ("Content-Length", str(len(answer.body)))):
            self.send_header(*header)
        self.end_headers()
        for start, end in self.pieces(0 if self.command == "HEAD" else len(answer.body)):
            self.wfile.write(answer.body[start:end])

    def pieces(self, length: int) -> Iterator[tuple[int, int]]:
        """The ranges of a body, each when the server's rate allows it."""
        start = 0
        while (rate := self.server.bytes_per_second) and length - start > rate // 10:
            yield start, (start := start + rate // 10)
            self.server.has_ended.wait(0.1)
        yield start, length

    do_GET = do_HEAD = do_PUT = do_DELETE = answer

    def serve(self, request: Request) -> Answer:
        objects = self.server.objects
        with self.server.lock:
            if request.operation == "LIST":
                return self.listing(request.name)
            if request.operation == "GET" and request.name in self.server.archived:
                return error(403, "InvalidObjectState")
            if request.operation in ("GET", "HEAD"):
                return self.part(objects[request.name]) if request.name in objects else error(404, "NoSuchKey")
            if request.operation == "DELETE":
                objects.pop(request.name, None)
                return Answer(204)
            if request.name in objects and self.headers["If-None-Match"] == "*" and not self.server.ignores_conditions:
                return error(412, "PreconditionFailed")
            objects[request.name] = request.body
            return Answer(200, headers=(("ETag", '"1"'),))

    def part(self, content: bytes) -> Answer:
        if "Range" not in self.headers:
            return Answer(200, content, (("ETag", '"1"'),))
        first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
        if first >= len(content):
            return error(416, "InvalidRange")
        last = min(last, len(content) - 1)
        headers = (("ETag", '"1"'), ("Content-Range", f"bytes {first}-{last}/{len(content)}"))
        return Answer(206, content[first : last + 1], headers)

    def listing(self, prefix: str) -> Answer:
        after = self.query.get("continuation-token") or self.query.get("start-after", "")
        names = sorted(name for name in self.server.objects if name.startswith(prefix) and name > after)
        page = names[: int(self.query.get("max-keys", 1_000))]
        entry = "<Contents><Key>{}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified>"
        entry += "<StorageClass>{}</StorageClass></Contents>"
        class_of = lambda name: "DEEP_ARCHIVE" if name in self.server.archived else "STANDARD"
        text = "".join(entry.format(name, len(self.server.objects[name]), class_of(name)) for name in page)
        text += f"<IsTruncated>{str(page != names).lower()}</IsTruncated>"
        text += f"<NextContinuationToken>{page[-1]}</NextContinuationToken>" if page != names else ""
        return Answer(200, f"<ListBucketResult>{text}</ListBucketResult>".encode())

"""HTTP: requests to a node, and servers that stand in for those that a node calls."""

import json
import ssl
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPMessage, HTTPSConnection
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from support.deadline import PATIENCE_S
from support.harness import ChronikBroker, free_port
from support.nodes import Node


class Response(NamedTuple):
    status: int
    body: bytes
    headers: HTTPMessage


class Endpoint:
    """The HTTP or HTTPS port that a URL names."""

    def __init__(self, url: str, timeout_s: float = PATIENCE_S, tls: ssl.SSLContext | None = None):
        self.url, self.timeout_s, self.tls = url, timeout_s, tls

    def connect(self) -> HTTPConnection:
        if self.url.startswith("https:"):
            return HTTPSConnection(urlsplit(self.url).netloc, timeout=self.timeout_s, context=self.tls)
        return HTTPConnection(urlsplit(self.url).netloc, timeout=self.timeout_s)

    def request(self, line: str, body: Any = None, headers: dict[str, str] | None = None) -> Response:
        """`line` is the method and the path. A body that is not bytes is sent as JSON."""
        method, path = line.split(" ")
        sent = body if isinstance(body, bytes | None) else json.dumps(body).encode()
        with closing(self.connect()) as connection:
            connection.request(method, path, sent, headers or {})
            answer = connection.getresponse()
            return Response(answer.status, answer.read(), answer.headers)


class QuietHandler(BaseHTTPRequestHandler):
    """It logs nothing."""

    def reply(self, status: int, body: bytes, headers: dict[str, str] | None = None) -> None:
        self.send_response(status)
        for name, value in ((headers or {}) | {"Content-Length": str(len(body))}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_arguments: object) -> None:
        pass


def add_port(broker: ChronikBroker, flag: str) -> int:
    """Gives a broker that has not started the port of a service, such as `--rest-port`."""
    port = free_port()
    if not isinstance(broker, Node):
        broker.properties.setdefault("listeners", f"PLAINTEXT://{broker.bootstrap}")
    broker.extra_args += [flag, str(port)]
    return port


def get_page(broker: ChronikBroker, path: str, timeout_s: float = PATIENCE_S) -> tuple[int, str]:
    """Status and text, from the port of the metrics."""
    answer = Endpoint(f"http://{broker.host}:{broker.metrics_port}", timeout_s).request(f"GET {path}")
    return answer.status, answer.body.decode()


@contextmanager
def serving_http[S: HTTPServer](server: S) -> Iterator[S]:
    """The server answers in a thread, and is closed after the block."""
    with server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()

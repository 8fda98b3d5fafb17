"""Searches as people make them: by the command, and over HTTP."""

import json
import subprocess
from collections.abc import Iterator
from http.client import HTTPConnection
from typing import NamedTuple

from support.deadline import PATIENCE_S
from support.harness import ChronikBroker, free_port, server_binary
from support.nodes import Node


class Found(NamedTuple):
    """What `search -o json` has printed."""

    status: int
    records: list[dict]
    coverage: dict
    complaint: str

    @property
    def places(self) -> list[tuple[int, int]]:
        return [(record["partition"], record["offset"]) for record in self.records]


class Port:
    """The search port of a broker that has not started yet."""

    def __init__(self, broker: ChronikBroker):
        self.broker, self.number = broker, free_port()
        self.url = f"http://{broker.host}:{self.number}"
        if not isinstance(broker, Node):
            # In a container it would listen on all addresses.
            broker.properties["listeners"] = f"PLAINTEXT://{broker.bootstrap}"
        broker.extra_args += ["--search-port", str(self.number)]

    def connect(self) -> HTTPConnection:
        return HTTPConnection(self.broker.host, self.number, timeout=PATIENCE_S)

    def ask(self, path: str, body: dict | bytes | None = None, **headers: str) -> tuple[int, dict]:
        connection = self.connect()
        try:
            sent = json.dumps(body) if isinstance(body, dict) else body
            connection.request("GET" if body is None else "POST", path, sent, headers)
            answer = connection.getresponse()
            return answer.status, json.load(answer)
        finally:
            connection.close()

    def pages(self, path: str, body: dict | None = None) -> Iterator[dict]:
        """The first page and all that follow, until one says that the search is complete."""
        while True:
            status, page = self.ask(path, body)
            assert status == 200, page
            yield page
            if page["chronik"]["complete"]:
                return
            path, body = "/_search/scroll", {"scroll_id": page["chronik"]["next"]}


def run(bootstrap: str, *arguments: str) -> subprocess.CompletedProcess:
    command = [server_binary(), "search", *arguments, "--brokers", bootstrap]
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)


def search(bootstrap: str, *arguments: str) -> Found:
    done = run(bootstrap, *arguments, "-o", "json")
    assert done.stdout, done.stderr
    *records, last = map(json.loads, done.stdout.removesuffix("\n").split("\n"))
    return Found(done.returncode, records, last["search"], done.stderr)


def place(hit: dict) -> tuple[int, int]:
    partition, offset = hit["_id"].split(":")
    return int(partition), int(offset)

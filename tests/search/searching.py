"""Searches as people make them: by the command, and over HTTP."""

import json
import subprocess
from collections.abc import Iterator
from typing import NamedTuple

from support.commands import command
from support.deadline import PATIENCE_S
from support.harness import ChronikBroker
from support.web import Endpoint, add_port


class Found(NamedTuple):
    """What `search -o json` has printed."""

    status: int
    records: list[dict]
    coverage: dict
    complaint: str

    @property
    def places(self) -> list[tuple[int, int]]:
        return [(record["partition"], record["offset"]) for record in self.records]


class Port(Endpoint):
    """The search port of a broker that has not started yet."""

    def __init__(self, broker: ChronikBroker):
        self.broker, self.number = broker, add_port(broker, "--search-port")
        super().__init__(f"http://{broker.host}:{self.number}", PATIENCE_S)

    def ask(self, path: str, body: dict | bytes | None = None, **headers: str) -> tuple[int, dict]:
        answer = self.request(f"GET {path}" if body is None else f"POST {path}", body, headers)
        return answer.status, json.loads(answer.body)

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
    return command(bootstrap, "search", *arguments, timeout_s=PATIENCE_S)


def search(bootstrap: str, *arguments: str) -> Found:
    done = run(bootstrap, *arguments, "-o", "json")
    assert done.stdout, done.stderr
    *records, last = map(json.loads, done.stdout.removesuffix("\n").split("\n"))
    return Found(done.returncode, records, last["search"], done.stderr)


def place(hit: dict) -> tuple[int, int]:
    partition, offset = hit["_id"].split(":")
    return int(partition), int(offset)

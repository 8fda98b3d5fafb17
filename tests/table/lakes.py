"""A node with a catalog port, and its tables as pyiceberg reads them."""

import io
import json
import os
import re
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

import fastavro

from schemas.registries import register
from security.acls import Acl
from support import routes
from support.admin import create_topic
from support.commands import command, json_of, output_of
from support.deadline import watch
from support.harness import HOST, SMALL, ChronikBroker
from support.producing import Record, write_records
from support.reading import assert_same, read_topic
from support.requests import ask
from support.web import add_port

if TYPE_CHECKING:
    from pyiceberg.catalog import Catalog
    from pyiceberg.table import Table

TABLE = {"chronik.table.enable": "true", "chronik.table.lag.ms": "100"}
UPSERT = {"chronik.table.mode": "upsert"}
ON_S3 = {"chronik.table.url": "s3://bucket/lake"}
DAY_MS = 86_400_000
Row = dict[str, Any]
# Partition, offset, key and value.
Raw = tuple[int, int, bytes | None, bytes | None]


class Lake:
    """Made of a broker that has `chronik.table.url`, and has not started."""

    def __init__(self, broker: ChronikBroker):
        broker.properties = SMALL | {"transaction.state.log.num.partitions": "3"} | broker.properties
        self.broker, self.bootstrap = broker, broker.bootstrap
        self.url = f"http://{HOST}:{add_port(broker, '--catalog-port')}"

    @cached_property
    def catalog(self) -> Catalog:
        # The import takes a second, which every run of pytest would pay.
        from pyiceberg.catalog.rest import RestCatalog

        return RestCatalog("chronik", uri=self.url, **s3_properties())

    def folder(self, topic: str) -> Path:
        return Path(self.broker.properties["chronik.table.url"], "kafka", topic.replace(".", "_"))

    def create(self, topic: str, settings: dict[str, str] | None = None, partitions: int = 1) -> None:
        create_topic(self.bootstrap, topic, partitions, TABLE | (settings or {}))

    def write(self, topic: str, records: Iterable[Record]) -> None:
        write_records(self.bootstrap, topic, records, {"enable.idempotence": True})

    def commit(self, topic: str, records: Iterable[Record]) -> Row:
        """Writes records, and returns the status once the table has them."""
        self.write(topic, records)
        return self.settle(topic)

    def commit_accepting(self, topic: str, records: Iterable[Record]) -> list[str]:
        """The same, and accepts each stop on the way. Returns what was accepted, and then the changes in the status."""
        self.write(topic, records)
        accepted: list[str] = []

        def look() -> Row:
            status = self.status(topic)
            if status.get("state") == "stopped" and "has stopped" in self.run("table", "accept", topic, "--dry-run"):
                accepted.extend(json_of(self.bootstrap, "table", "accept", topic)["changes"])
            return status

        return accepted + self._settle(topic, look)["changes"]

    def register(self, topic: str, schema: Any, kind: str = "AVRO") -> bytes:
        """The prefix of the values that have this schema."""
        text = schema if kind == "PROTOBUF" else json.dumps(schema)
        return b"\0" + register(self.broker, f"{topic}-value", {"schemaType": kind, "schema": text}).to_bytes(4, "big")

    def avro(self, topic: str, schema: Any) -> Callable[[Any], bytes]:
        """Registers a schema, and returns its serializer."""
        prefix, parsed = self.register(topic, schema), fastavro.parse_schema(schema)

        def serialize(value: Any) -> bytes:
            fastavro.schemaless_writer(out := io.BytesIO(), parsed, value)
            return prefix + out.getvalue()

        return serialize

    def hide_status(self) -> None:
        """The cluster's first ACL takes Describe from everybody else, which the command line would refuse."""
        routes.call(self.broker, ask("CreateAcls", "", creations=[Acl("admin", "Describe", "Cluster").creation()]))

    def run(self, *words: object) -> str:
        return output_of(self.bootstrap, *words)

    def status(self, topic: str) -> Row:
        """Empty while no node writes the table."""
        done = command(self.bootstrap, "table", "status", topic, "-o", "json")
        assert done.stdout or "no node that answers writes it" in done.stderr, done.stderr
        return json.loads(done.stdout or "[{}]")[0]

    def settle(self, topic: str) -> Row:
        """The status, once the writer has seen that the table lacks nothing of what the topic has now."""
        return self._settle(topic, lambda: self.status(topic))

    def _settle(self, topic: str, status: Callable[[], Row]) -> Row:
        # The lag of a new table counts from its creation, which must therefore lie before the time to compare with.
        watch(f"the writer of {topic}", status, lambda it: it.get("state") == "writing")
        began_ms = now_ms()
        is_complete = lambda it: it[1].get("state") == "writing" and it[0] - it[1]["lag_ms"] > began_ms
        return watch(f"the table of {topic}", lambda: (now_ms(), status()), is_complete)[1]

    def wait_trouble(self, topic: str, state: str, words: str) -> Row:
        has_it = lambda it: it.get("state") == state and words in it["reason"]
        return watch(f"the table of {topic} to be {state}", lambda: self.status(topic), has_it)

    def follow(self, status: Row, verb: str, *more: object) -> None:
        """Runs the command with this verb as the advice spells it."""
        self.run(*re.findall(rf"`chronik (\w+ {verb} .*?)`", status["advice"])[0].split(), *more)

    def edit_metadata(self, topic: str, edit: Callable[[Row], object]) -> None:
        """Commits the next version of a table in a directory, as another engine does."""
        folder, written = self.folder(topic) / "metadata", self.folder(topic) / "next"
        while True:
            number = max(int(it.name[1:].split(".")[0]) for it in folder.glob("v*.json"))
            edit(metadata := json.loads((folder / f"v{number}.metadata.json").read_text()))
            written.write_text(json.dumps(metadata))
            with suppress(FileExistsError):
                (folder / f"v{number + 1}.metadata.json").hardlink_to(written)
                return written.unlink()

    def findings(self) -> list[Row]:
        """What `doctor` says of tables."""
        return [
            it for it in json.loads(command(self.bootstrap, "doctor", "-o", "json").stdout) if it["check"] == "tables"
        ]

    def table(self, topic: str) -> Table:
        return self.catalog.load_table(("kafka", topic.replace(".", "_")))

    def rows(self, topic: str) -> list[Row]:
        return in_order(self.table(topic).scan().to_arrow().to_pylist())

    def values(self, topic: str) -> list[Row]:
        """The rows without `_kafka`."""
        return [without_kafka(row) for row in self.rows(topic)]

    def assert_exact(self, topic: str, partitions: int = 1) -> None:
        """The table of a topic without schemas comes to have just what a consumer gets."""
        self.settle(topic)
        assert_same(raw(self.rows(topic)), consumed(self.bootstrap, topic, partitions), f"the table of {topic}")


def s3_properties() -> dict[str, str]:
    """For pyiceberg, if the test has an S3 server."""
    names = {"endpoint": "ENDPOINT_URL_S3", "region": "REGION"}
    names |= {"access-key-id": "ACCESS_KEY_ID", "secret-access-key": "SECRET_ACCESS_KEY"}
    return {f"s3.{key}": os.environ[f"AWS_{name}"] for key, name in names.items() if f"AWS_{name}" in os.environ}


def record(name: str = "Order", /, **fields: Any) -> dict[str, Any]:
    """An Avro schema."""
    return {"type": "record", "name": name, "fields": [{"name": key, "type": it} for key, it in fields.items()]}


def numbered(first: int, count: int, keys: int = 7) -> list[Row]:
    return [{"key": f"k{it % keys}", "value": f"v{it}"} for it in range(first, first + count)]


def in_order(rows: list[Row]) -> list[Row]:
    return sorted(rows, key=lambda it: (it["_kafka"]["partition"], it["_kafka"]["offset"]))


def without_kafka(row: Row) -> Row:
    return {name: cell for name, cell in row.items() if name != "_kafka"}


def raw(rows: list[Row]) -> list[Raw]:
    return [
        (it["_kafka"]["partition"], it["_kafka"]["offset"], it["_kafka"]["key"], it.get("value"))
        for it in in_order(rows)
    ]


def consumed(bootstrap: str, topic: str, partitions: int = 1) -> list[Raw]:
    messages = read_topic(bootstrap, topic, partitions, isolation_level="read_committed")
    return sorted((it.partition(), it.offset(), it.key(), it.value()) for it in messages)


def latest(records: list[Raw]) -> list[Raw]:
    """What an upsert table has of them."""
    return sorted(it for it in {it[2]: it for it in records}.values() if it[3] is not None)


def now_ms() -> int:
    return time.time_ns() // 1_000_000

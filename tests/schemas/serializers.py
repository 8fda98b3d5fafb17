"""The serializers of libraries for Go and JavaScript, and the schemas that they are given.

The program of a language takes a job on each line, and answers with `result` or `error`.
Each job gets new clients, without caches.
"""

import base64
import json
import select
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from schemas.registries import Registry

PATIENCE_S = 120.0


@dataclass(frozen=True)
class Library:
    """A library, and what it can do."""

    name: str
    program: str
    derives_schemas: bool = False
    has_header_framing: bool = True
    takes_many_urls: bool = True
    # Without them it writes none, and reads only the first message of a file.
    has_message_indexes: bool = True


LIBRARIES = (
    Library("confluent-kafka-go", "serializers_go", derives_schemas=True),
    Library("franz-go", "serializers_go"),
    Library("@confluentinc/schemaregistry", "serializers_node", derives_schemas=True),
    Library(
        "@kafkajs/confluent-schema-registry",
        "serializers_node",
        has_header_framing=False,
        takes_many_urls=False,
        has_message_indexes=False,
    ),
)


@dataclass
class Serializers:
    """A library at work on a cluster."""

    library: Library
    process: subprocess.Popen[str]
    bootstrap: str

    def write(
        self, topic: str, schemas: dict[str, str], registries: list[Registry], value: dict, in_header: bool
    ) -> int:
        """Registers the schemas, and returns the offset of the record."""
        return self._run(registries, topic=topic, schemas=schemas, order=value, inHeader=in_header)

    def read(self, topic: str, schemas: dict[str, str], registries: list[Registry], offset: int) -> dict:
        """The library gets no text of a schema, except from the registry."""
        known = {key: schemas[key] for key in ("type", "descriptors") if key in schemas}
        return self._run(registries, topic=topic, schemas=known, offset=offset)

    def _run(self, registries: list[Registry], **job: Any) -> Any:
        urls = [it.url for it in (registries if self.library.takes_many_urls else registries[-1:])]
        job |= {"library": self.library.name, "bootstrap": self.bootstrap, "registries": urls}
        assert self.process.stdin and self.process.stdout
        print(json.dumps(job), file=self.process.stdin, flush=True)
        assert select.select([self.process.stdout], [], [], PATIENCE_S)[0], f"no answer to {job}"
        answer = json.loads(self.process.stdout.readline() or '{"error": "the program has ended"}')
        assert "error" not in answer, f"{self.library.name} on {job['topic']}: {answer['error']}"
        return answer["result"]


@contextmanager
def running(library: Library, bootstrap: str) -> Iterator[Serializers]:
    """Builds the program, unless the long tier has."""
    run = Path(__file__).parent / library.program / "run"
    subprocess.run([run, "--build"], check=True, timeout=900)
    with subprocess.Popen([run], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield Serializers(library, process, bootstrap)
        finally:
            process.kill()


def order(number: int) -> dict:
    """A value of all schemas here."""
    customer = {"name": f"Zo\u00eb {number}"}
    return {"number": number, "customer": customer, "status": "PAID", "items": ["a", "b"], "labels": {"to": "door"}}


def avro() -> dict[str, str]:
    customer = {"type": "record", "name": "Customer", "namespace": "shop"}
    types = {
        "number": "int",
        "customer": "shop.Customer",
        "status": {"type": "enum", "name": "Status", "symbols": ["OPEN", "PAID"]},
        "items": {"type": "array", "items": "string"},
        "labels": {"type": "map", "values": "string"},
    }
    fields = [{"name": name, "type": kind} for name, kind in types.items()]
    return {
        "type": "AVRO",
        "order": json.dumps({"type": "record", "name": "Order", "namespace": "shop", "fields": fields}),
        "customer": json.dumps(customer | {"fields": [{"name": "name", "type": "string"}]}),
        "reference": "shop.Customer",
        "subject": "shop/customer.avsc",
    }


def json_schema() -> dict[str, str]:
    text = {"type": "string"}
    properties = {
        "number": {"type": "integer"},
        "customer": {"$ref": "customer.json"},
        "status": {"enum": ["OPEN", "PAID"]},
        "items": {"type": "array", "items": text},
        "labels": {"type": "object", "additionalProperties": text},
    }
    return {
        "type": "JSON",
        "order": json.dumps({"title": "Order", "type": "object", "properties": properties}),
        "customer": json.dumps({"$id": "customer.json", "type": "object", "properties": {"name": text}}),
        "reference": "customer.json",
        "subject": "shop/customer.json",
    }


CUSTOMER_PROTO = 'syntax = "proto3";\npackage shop;\nmessage Customer { string name = 1; }\n'
ORDER_PROTO = """syntax = "proto3";
package shop;
import "shop/customer.proto";
%s
// A comment, which no descriptor has.
message Order {
  enum Status { OPEN = 0; PAID = 1; }
  int32 number = 1;
  Customer customer = 2;
  Status status = 3;
  repeated string items = 4;
  map<string, string> labels = 5;
  optional string gift_note = 6;
  oneof payment { string card = 7; string account = 8; }
}
"""
REFUND_PROTO = 'import "google/protobuf/timestamp.proto";\nmessage Refund { google.protobuf.Timestamp at = 1; }'


def protobuf(folder: Path, is_first: bool) -> dict[str, str]:
    """Unless the order `is_first` in its file, another message stands before it."""
    texts = {"order": ORDER_PROTO % ("" if is_first else REFUND_PROTO), "customer": CUSTOMER_PROTO}
    (folder / "shop").mkdir()
    for name, text in texts.items():
        (folder / f"shop/{name}.proto").write_text(text)
    protoc = [sys.executable, "-m", "grpc_tools.protoc", "-I.", "--include_imports", "-oall.pb", "shop/order.proto"]
    subprocess.run(protoc, cwd=folder, check=True, timeout=PATIENCE_S)
    descriptors = base64.b64encode((folder / "all.pb").read_bytes()).decode()
    names = dict.fromkeys(("reference", "subject"), "shop/customer.proto")
    return {"type": "PROTOBUF", "descriptors": descriptors, **texts, **names}

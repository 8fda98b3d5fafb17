"""Topics of orders in Avro, Protobuf and JSON Schema, and searches in them."""

import io
import json
from collections.abc import Iterable
from typing import Any

import fastavro
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.serialization import MessageField, SerializationContext

from schemas.registries import avro, json_schema, protobuf
from search.indexing import LITTLE_BYTES, SMALL_BATCHES, found
from support.deadline import PATIENCE_S, wait_until
from support.harness import ChronikBroker
from support.producing import write_records

FORMATS = {"avro": avro, "protobuf": protobuf, "json": json_schema}
FRAMINGS = {"prefix": {}, "header": {"schema.id.serializer": header_schema_id_serializer}}
ORDERS = 4_000
# It makes a topic of 2 MB, of which a search with an index reads a small part.
PADDING = ("padding", b"." * 500)
STATUS = {"type": "enum", "name": "Status", "symbols": ["paid", "failed"]}
ORDER = {
    "type": "record",
    "name": "Order",
    "fields": [{"name": "n", "type": "long"}, {"name": "status", "type": STATUS}],
}


def send(bootstrap: str, topic: str, records: Iterable[dict[str, Any]], **conf: Any) -> None:
    """Each has the arguments of `produce`. Batches are small."""
    padded = (record | {"headers": [*record.get("headers", []), PADDING]} for record in records)
    write_records(bootstrap, topic, padded, SMALL_BATCHES | conf)


def serialize(bootstrap: str, url: str, topic: str, kind: str, framing: str) -> None:
    """Order N has the `number` N, and the `customer.name` "name N". Confluent's serializer registers the schemas."""
    client = SchemaRegistryClient({"url": url})
    serde = FORMATS[kind](client, client, dict(FRAMINGS[framing]))

    def record(number: int) -> dict[str, Any]:
        context = SerializationContext(topic, MessageField.VALUE, [])
        return {"value": serde.serializer(serde.order(number), context), "headers": context.headers}

    send(bootstrap, topic, map(record, range(ORDERS)))


def framed(schema_id: int, schema: Any, value: Any) -> bytes:
    out = io.BytesIO()
    fastavro.schemaless_writer(out, schema, value)
    return b"\0" + schema_id.to_bytes(4) + out.getvalue()


def write_orders(bootstrap: str, topic: str, schema_id: int, **conf: Any) -> None:
    """Of `ORDER`, with keys of type long. Only order 1234 has failed, and its bytes do not spell that."""
    schema = fastavro.parse_schema(ORDER)
    value = lambda n: framed(schema_id, schema, {"n": n, "status": "failed" if n == 1234 else "paid"})
    send(bootstrap, topic, ({"key": (n << 24).to_bytes(8), "value": value(n)} for n in range(ORDERS)), **conf)


def body(schema: Any, **more: Any) -> dict[str, Any]:
    return {"schema": json.dumps(schema)} | more


def assert_indexed(brokers: list[ChronikBroker], topic: str, query: str, expected: list[Any], *more: str) -> None:
    """Waits until a search reads little. It has these decoded values each time, also before the index is right."""

    def reads_little() -> bool:
        records, _coverage, fetched = found(brokers, topic, query, *more)
        assert [it.get("value_decoded") for it in records] == expected
        return fetched < LITTLE_BYTES

    wait_until(f"the index to answer {query}", PATIENCE_S, reads_little)

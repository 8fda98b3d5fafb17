"""A scan for a field in Avro or Protobuf, beside the same in JSON. Only a release build gives figures that count."""

import base64
import io
import json
import resource
import statistics
from collections.abc import Callable

import fastavro
import pytest
from confluent_kafka import Producer
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format

from schemas.registries import Registry
from search.orders import body
from search.searching import search
from support.admin import create_topic
from support.deadline import PATIENCE_S

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone]

DISTINCT, ROUNDS = 5_000, 7
# The topics grow until a scan of JSON takes so long that the start of the command does not count.
ENOUGH_S, MOST_RECORDS = 0.2, 1_280_000
RARE = "customer.id:4711"
# Each with the most time that it may take, as a multiple of JSON's. JSON without the rare digits is not even parsed.
QUERIES = {RARE: 2.5, "status:failed": 1, "note:refund": 1}
TEXTS = {"name": "string", "email": "string", "city": "string"}
CUSTOMER, ITEM = {"id": "long"} | TEXTS, {"sku": "string", "count": "long", "price": "double"}


def order(n: int) -> dict:
    return {
        "order_id": f"{n * 2_654_435_761 % 2**32:08x}-0d4a-4b7e-9c55-6a1d2e3f4a5b",
        "created_ms": 1_798_106_400_000 + n * 1_000,
        "customer": {"id": n, "name": f"Customer {n % 97}", "email": f"c{n % 97}@example.com", "city": "Hamburg"},
        "items": [{"sku": f"SKU-{(n + at) % 500}", "count": at + 1, "price": 19.5} for at in range(2)],
        "status": "failed" if n == 1 else "paid",
        "note": "refund asked" if n == 2 else "leave it at the door",
    }


def avro() -> tuple[dict, Callable[[dict], bytes]]:
    record = lambda name, fields: {
        "type": "record",
        "name": name,
        "fields": [{"name": key, "type": it} for key, it in fields.items()],
    }
    fields = {"order_id": "string", "created_ms": "long", "customer": record("Customer", CUSTOMER)}
    fields["items"] = {"type": "array", "items": record("Item", ITEM)}
    fields |= {"status": {"type": "enum", "name": "Status", "symbols": ["paid", "failed"]}, "note": ["null", "string"]}

    def encode(value: dict) -> bytes:
        fastavro.schemaless_writer(out := io.BytesIO(), parsed, value)
        return out.getvalue()

    parsed = fastavro.parse_schema(record("Order", fields))
    return body(record("Order", fields)), encode


def protobuf() -> tuple[dict, Callable[[dict], bytes]]:
    fields = {"order_id": "string", "created_ms": "long", "customer": "Customer", "items": "Item"}
    messages = {"Order": fields | {"status": "Status", "note": "string"}, "Customer": CUSTOMER, "Item": ITEM}
    file = text_format.Parse(
        'name: "o.proto" syntax: "proto3"'
        ' enum_type { name: "Status" value { name: "paid" number: 0 } value { name: "failed" number: 1 } }',
        descriptor_pb2.FileDescriptorProto(),
    )
    scalars = {"string": "TYPE_STRING", "long": "TYPE_INT64", "double": "TYPE_DOUBLE"}
    for name, own in messages.items():
        message = file.message_type.add(name=name)
        for number, (key, kind) in enumerate(own.items(), 1):
            named = {"type": "TYPE_ENUM" if kind == "Status" else "TYPE_MESSAGE", "type_name": f".{kind}"}
            label = "LABEL_REPEATED" if key == "items" else "LABEL_OPTIONAL"
            message.field.add(
                name=key, number=number, label=label, **({"type": scalars[kind]} if kind in scalars else named)
            )
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(file.SerializeToString())
    made = message_factory.GetMessageClass(pool.FindMessageTypeByName("Order"))
    registered = {"schemaType": "PROTOBUF", "schema": base64.b64encode(file.SerializeToString()).decode()}
    return registered, lambda value: b"\0" + json_format.ParseDict(value, made()).SerializeToString()


def cpu_seconds(bootstrap: str, topic: str, query: str, records: int) -> float:
    """Of the command, which does the matching."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    found = search(bootstrap, topic, query)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    assert (len(found.records), found.coverage["notes"]) == (records // DISTINCT, [])
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def test_the_speed_of_a_scan_for_a_field_beside_json(new_broker, record_property):
    registry = Registry(broker := new_broker())
    broker.start()
    values = {"json": [json.dumps(order(n), separators=(",", ":")).encode() for n in range(DISTINCT)]}
    for topic, (schema, encode) in {"avro": avro(), "protobuf": protobuf()}.items():
        frame = b"\0" + registry.register(f"{topic}-value", schema).to_bytes(4)
        values[topic] = [frame + encode(order(n)) for n in range(DISTINCT)]
    producer = Producer({"bootstrap.servers": broker.bootstrap, "linger.ms": 50})
    for topic in values:
        create_topic(broker.bootstrap, topic, 1)
    records = 0
    while not records or (records < MOST_RECORDS and cpu_seconds(broker.bootstrap, "json", RARE, records) < ENOUGH_S):
        for _ in range(max(records // DISTINCT, 1)):
            for topic, own in values.items():
                for value in own:
                    producer.produce(topic, value)
            assert producer.flush(PATIENCE_S) == 0
            records += DISTINCT
    for query, most in QUERIES.items():
        # A shared core changes its speed from second to second, so the topics take turns and all rounds count.
        rounds = [{it: cpu_seconds(broker.bootstrap, it, query, records) for it in values} for _ in range(ROUNDS)]
        mean = {it: statistics.mean(one[it] for one in rounds) for it in values}
        figures = ", ".join(f"{topic} {seconds * 1e9 / records:.0f} ns" for topic, seconds in mean.items())
        record_property(f"CPU for each record of a scan for {query}", figures)
        assert max(mean["avro"], mean["protobuf"]) < most * mean["json"], figures

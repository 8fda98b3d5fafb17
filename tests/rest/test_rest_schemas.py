"""Records with a schema go between the REST port and Confluent's serializers, in each format's own JSON."""

import io
import json

import fastavro
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format, timestamp_pb2

from rest.proxies import SMALL, Proxy, b64, media, open_port, values, write
from schemas.registries import as_dict, avro, json_schema, protobuf
from support.admin import create_topic
from support.reading import read_topic

pytestmark = pytest.mark.chronik_only

USER = {"type": "record", "name": "shop.User", "fields": [{"name": "name", "type": "string"}]}
EVERYTHING = {
    "type": "record",
    "name": "shop.Everything",
    "fields": [
        {"name": "nothing", "type": ["null", "string"]},
        {"name": "text", "type": ["null", "string"]},
        {"name": "users", "type": {"type": "array", "items": ["int", USER, {"type": "map", "values": "long"}]}},
        {"name": "raw", "type": "bytes"},
        {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 2}},
        {"name": "at", "type": ["null", {"type": "long", "logicalType": "timestamp-millis"}]},
    ],
}
PROTO = """syntax = "proto3"; import "google/protobuf/timestamp.proto";
message Order { int64 order_id = 1; repeated uint64 parts = 2; int32 item_count = 3; bytes raw = 4;
                google.protobuf.Timestamp placed_at = 5; }"""
DESCRIPTOR = """name: "order.proto" syntax: "proto3" dependency: "google/protobuf/timestamp.proto"
message_type { name: "Order"
  field { name: "order_id" number: 1 type: TYPE_INT64 label: LABEL_OPTIONAL }
  field { name: "parts" number: 2 type: TYPE_UINT64 label: LABEL_REPEATED }
  field { name: "item_count" number: 3 type: TYPE_INT32 label: LABEL_OPTIONAL }
  field { name: "raw" number: 4 type: TYPE_BYTES label: LABEL_OPTIONAL }
  field { name: "placed_at" number: 5 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" } }"""


@pytest.mark.parametrize(("make", "kind"), [(avro, "avro"), (protobuf, "protobuf"), (json_schema, "jsonschema")])
def test_serializers_and_the_port_read_each_other(site, topic: str, make, kind: str):
    """The schemas have references."""
    client = SchemaRegistryClient({"url": site.registry.url})
    for conf in ({}, {"schema.id.serializer": header_schema_id_serializer}):
        serde, context = make(client, client, conf), SerializationContext(topic, MessageField.VALUE, [])
        value = serde.serializer(serde.order(7), context)
        write(site.broker.bootstrap, topic, {"value": value, "headers": context.headers})
    wanted = as_dict(7) | ({"number": "7"} if kind == "protobuf" else {})
    assert values(site.proxy.read(topic, kind)) == [wanted] * 2
    assert values(site.proxy.consumer(topic, topic, format=kind).take(2)) == [wanted] * 2
    if kind == "protobuf":
        # JSON stands for the first message of a file, and the orders are the second.
        return
    known = client.get_latest_version(f"{topic}-value").schema_id
    assert site.proxy.produce(topic, [{"value": as_dict(8)}], kind, value_schema_id=known)["value_schema_id"] == known
    assert site.proxy.stream(topic, {"value": {"data": as_dict(9)}})[0]["value"]["schema_id"] == known
    context = SerializationContext(topic, MessageField.VALUE, [])
    records = read_topic(site.broker.bootstrap, topic)[2:]
    assert [serde.deserializer(it.value(), context) for it in records] == [as_dict(8), as_dict(9)]


def test_avro_is_the_json_of_its_specification(proxy: Proxy, bootstrap: str, topic: str):
    value = {
        "nothing": None,
        "text": {"string": "abc"},
        "users": [{"int": 1}, {"shop.User": {"name": "a"}}, {"map": {"k": 2**62}}],
        "raw": "abcd\u0000\u00ff",
        "price": "\u0004\u00d2",
        "at": {"long": 1_770_318_882_123},
    }
    records = [{"key": 5, "value": value}, {"key": 6, "value": None}]
    told = proxy.produce(topic, records, "avro", key_schema='"int"', value_schema=json.dumps(EVERYTHING))
    assert [(it["key"], it["value"]) for it in proxy.read(topic, "avro")] == [(5, value), (6, None)]
    record, tombstone = read_topic(bootstrap, topic)
    assert record.key() == b"\0" + told["key_schema_id"].to_bytes(4) + b"\x0a" and tombstone.value() is None
    wanted = next(fastavro.json_reader(io.StringIO(json.dumps(value)), EVERYTHING))
    assert fastavro.schemaless_reader(io.BytesIO(record.value()[5:]), EVERYTHING) == wanted
    assert (wanted["raw"], str(wanted["price"])) == (b"abcd\0\xff", "12.34")


def test_protobuf_is_the_json_of_its_own_library(proxy: Proxy, bootstrap: str, topic: str):
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    pool.AddSerializedFile(text_format.Parse(DESCRIPTOR, descriptor_pb2.FileDescriptorProto()).SerializeToString())
    order = message_factory.GetMessageClass(pool.FindMessageTypeByName("Order"))
    given = [
        {
            "orderId": str(-(2**62)),
            "parts": [1, str(2**64 - 1)],
            "raw": b64(b"\xff"),
            "placedAt": "2026-02-05T19:14:40Z",
        },
        {"item_count": 3, "placed_at": "2026-02-05T19:14:42.100Z"},
    ]
    proxy.produce(topic, [{"value": it} for it in given], "protobuf", value_schema=PROTO)
    wanted = [json_format.ParseDict(it, order()) for it in given]
    assert [order.FromString(it.value()[6:]) for it in read_topic(bootstrap, topic)] == wanted
    printed = [json_format.MessageToDict(it, always_print_fields_with_no_presence=True) for it in wanted]
    assert values(proxy.read(topic, "protobuf")) == printed


def test_a_wrong_schema_or_value_gets_its_code_and_writes_nothing(site, topic: str):
    create_topic(site.broker.bootstrap, topic)
    user, good = {"value_schema": json.dumps(USER)}, {"value": {"name": "a"}}
    known = site.registry.register(f"{topic}-value", {"schema": json.dumps(USER)})
    other = site.registry.register(f"{topic}-other", {"schema": '"boolean"'})
    closed = json.dumps({"type": "object", "required": ["id"]})
    for kind, record, fields, code, says in [
        ("avro", good, {}, 42202, "value_schema"),
        ("avro", {"key": 1}, user, 42201, "key_schema"),
        ("avro", {"value": {"name": 1}}, user, 400, "records[1]: value: it does not fit"),
        ("avro", good, {"value_schema": "{"}, 42205, "the schema is wrong"),
        ("avro", good, {"value_schema": USER}, 422, "a string"),
        ("avro", good, {"value_schema": '"long"'}, 42207, "register"),
        ("avro", good, {"value_schema_id": 4711}, 42207, "no schema 4711"),
        ("avro", good, {"value_schema_id": other}, 42207, "among the versions"),
        ("protobuf", good, {"value_schema_id": known}, 42205, "is AVRO"),
        ("jsonschema", {"key": {}}, {"key_schema": closed}, 400, "id"),
    ]:
        body = {"records": [{}, record]} | fields
        assert site.proxy.error(f"POST /topics/{topic}", body, {"Content-Type": media(kind)}, says) == code, fields
    assert read_topic(site.broker.bootstrap, topic) == []


def test_the_defaults_of_a_schema_fill_no_memory(proxy: Proxy, topic: str):
    schema = {"type": "record", "name": "Wide", "fields": [{"name": "a", "type": "string", "default": "x" * 500_000}]}
    body = {"value_schema": json.dumps(schema), "records": [{"value": {}}] * 10_000}
    assert proxy.error(f"POST /topics/{topic}", body, {"Content-Type": media("avro")}, "send fewer") == 413


def test_v3_names_a_schema_in_every_way(site, topic: str):
    newer = USER | {"fields": [*USER["fields"], {"name": "age", "type": "int", "default": 0}]}
    first, second = ({"type": "AVRO", "schema": json.dumps(it)} for it in (USER, newer))
    send = lambda choice: site.proxy.stream(topic, {"value": choice | {"data": {"name": "a"}}})[0]
    assert send({})["error_code"] == 42207
    known = send(first)["value"]["schema_id"]
    for choice, subject, version in [
        (second, f"{topic}-value", 2),
        ({}, f"{topic}-value", 2),
        ({"schema_version": 1}, f"{topic}-value", 1),
        ({"schema_id": known}, f"{topic}-value", 1),
        (first | {"subject": "people/all"}, "people/all", 1),
        (first | {"subject_name_strategy": "RECORD_NAME"}, "shop.User", 1),
        (first | {"subject_name_strategy": "TOPIC_RECORD_NAME"}, f"{topic}-shop.User", 1),
        ({"schema_id": known, "subject_name_strategy": "RECORD_NAME"}, "shop.User", 1),
    ]:
        told = send(choice)["value"]
        assert (told["type"], told["subject"], told["schema_version"]) == ("AVRO", subject, version), choice
        assert (told["schema_id"] == known) == (version == 1)
    for choice in ({"schema": "{}"}, first | {"schema_id": known}, {"subject_name_strategy": "RECORD_NAME"}):
        assert send(choice)["error_code"] == 400, choice
    assert site.proxy.stream(topic, {"value": {"data": {}}})[0]["error_code"] == 400


def test_a_topic_that_validates_refuses_only_the_bad_records(proxy: Proxy, bootstrap: str, topic: str):
    create_topic(bootstrap, topic, config={"confluent.value.schema.validation": "true"})
    good = {"value": {"type": "AVRO", "schema": '"string"', "data": "good"}}
    bad = {"value": {"type": "STRING", "data": "bad"}}
    told = proxy.stream(topic, good, bad, good, bad, good)
    assert [it.get("offset") for it in told] == [0, None, 1, None, 2]
    assert told[1]["error_code"] == 50002 and "INVALID_RECORD" in told[1]["message"]
    assert values(proxy.read(topic, "avro")) == ["good"] * 3


def test_schemas_may_come_from_an_outside_registry(site, new_broker, topic: str):
    known = site.registry.register(f"{topic}-value", {"schema": json.dumps(USER)})
    broker = new_broker(properties=SMALL | {"registry.url": site.registry.url})
    proxy, record = open_port(broker), {"value": {"name": "a"}}
    broker.start()
    for fields in ({"value_schema_id": known}, {"value_schema": json.dumps(USER)}):
        assert proxy.produce(topic, [record], "avro", **fields)["value_schema_id"] == known
    assert proxy.stream(topic, {"value": {"data": record["value"]}})[0]["value"]["schema_id"] == known
    assert values(proxy.read(topic, "avro")) == [record["value"]] * 3
    checked = {"confluent.value.schema.validation": "true", "chronik.schema.validation": "payload"}
    create_topic(broker.bootstrap, f"{topic}-checked", config=checked)
    site.registry.register(f"{topic}-checked-value", {"schema": json.dumps(USER)})
    payloads = [b"\0" + known.to_bytes(4) + it for it in (b"\x02a", b"\x04a")] * 1000
    told = proxy.produce(f"{topic}-checked", [{"value": b64(it)} for it in payloads], "binary")["offsets"]
    assert [it["offset"] for it in told[::2]] == list(range(1000))
    assert {it["error_code"] for it in told[1::2]} == {50002}


def test_the_text_of_a_decimal_is_not_stored_as_a_number_beyond_its_precision(proxy: Proxy, topic: str) -> None:
    schema = json.dumps({"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2})
    for text in ("12.50", b64(b"\x04\xe2")):
        body = {"value_schema": schema, "records": [{"value": text}]}
        proxy.error(f"POST /topics/{topic}", body, {"Content-Type": media("avro")}, says="as a number")
    proxy.produce(topic, [{"value": 12.5}], "avro", value_schema=schema)
    assert values(proxy.read(topic, "avro")) == ["\x04\xe2"]


def test_a_field_mask_and_an_any_have_protobufs_json(proxy: Proxy, topic: str) -> None:
    schema = """syntax = "proto3"; import "google/protobuf/any.proto"; import "google/protobuf/field_mask.proto";
    message M { google.protobuf.FieldMask mask = 1; google.protobuf.Any any = 2; } message N { int32 user_id = 1; }"""
    value = {"mask": "a,userId", "any": {"@type": "type.googleapis.com/N", "userId": 7}}
    proxy.produce(topic, [{"value": value}], "protobuf", value_schema=schema)
    assert values(proxy.read(topic, "protobuf")) == [value]


def test_a_required_property_gets_its_default(proxy: Proxy, topic: str) -> None:
    schema = {"type": "object", "properties": {"a": {"type": "integer", "default": 5}}, "required": ["a"]}
    proxy.produce(topic, [{"value": {}}], "jsonschema", value_schema=json.dumps(schema))
    assert values(proxy.read(topic, "jsonschema")) == [{"a": 5}]

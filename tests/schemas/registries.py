"""The registry port of a broker, and Confluent's serializers in the three formats."""

import base64
import json
import struct
from collections.abc import Callable
from typing import Any, NamedTuple

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format

from support import wire
from support.harness import ChronikBroker
from support.web import Endpoint, add_port

PATIENCE_S = 60.0
REGISTRY_API = 10011


class Registry(Endpoint):
    """The registry port of a broker that has not started yet."""

    def __init__(self, broker: ChronikBroker):
        self.broker, self.number = broker, add_port(broker, "--registry-port")
        super().__init__(f"http://{broker.host}:{self.number}", PATIENCE_S)

    def ask(self, line: str, body: dict | bytes | None = None, **headers: str) -> tuple[int, Any]:
        """`line` is the method and the path."""
        answer = self.request(line, body, headers)
        assert ("WWW-Authenticate" in answer.headers) == (answer.status == 401)
        return answer.status, json.loads(answer.body)

    def get(self, line: str, body: dict | None = None, **headers: str) -> Any:
        status, answer = self.ask(line, body, **headers)
        assert status == 200, f"{line}: {answer}"
        return answer

    def error(self, line: str, body: dict | bytes | None = None, **headers: str) -> int:
        status, answer = self.ask(line, body, **headers)
        assert status != 200, f"{line}: {answer}"
        return answer["error_code"]

    def register(self, subject: str, body: dict, **headers: str) -> int:
        return self.get(f"POST /subjects/{subject}/versions", body, **headers)["id"]


def call_frame(line: str, body: dict | bytes = b"") -> bytes:
    """The same request as at the port, in Kafka's protocol."""
    method, path = line.split(" ")
    raw = json.dumps(body).encode() if isinstance(body, dict) else body
    return wire.request(REGISTRY_API, 0, 1, b"\0" + wire.string(method) + wire.string(path) + wire.nullable_bytes(raw))


def receive_call(connection: wire.Connection) -> tuple[int, Any]:
    answer = connection.receive()[1]
    return struct.unpack_from(">h", answer)[0], json.loads(answer[6:])


def call(broker: ChronikBroker, line: str, body: dict | bytes = b"") -> tuple[int, Any]:
    with wire.Connection(broker.port, PATIENCE_S, broker.host) as connection:
        connection.sock.sendall(call_frame(line, body))
        return receive_call(connection)


def register(broker: ChronikBroker, subject: str, body: dict) -> int:
    """The id of a schema, from a broker without a registry port."""
    status, answer = call(broker, f"POST /subjects/{subject}/versions", body)
    assert status == 200, answer
    return answer["id"]


def basic(user: str, secret: str) -> dict[str, str]:
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{secret}".encode()).decode()}


def fixed(size: int) -> dict:
    """A body whose schema differs with each size."""
    return {"schema": json.dumps({"type": "fixed", "name": "F", "size": size}, separators=(",", ":"))}


class Serde(NamedTuple):
    """Orders with a customer, whose schema is a reference."""

    order: Callable[[int], Any]
    serializer: Callable
    deserializer: Callable


def as_dict(number: int) -> dict:
    return {"number": number, "customer": {"name": f"name {number}"}}


def avro(writing: SchemaRegistryClient, reading: SchemaRegistryClient, conf: dict) -> Serde:
    customer = {"type": "record", "name": "shop.Customer", "fields": [{"name": "name", "type": "string"}]}
    writing.register_schema("shop/customer.avsc", Schema(json.dumps(customer), "AVRO"))
    fields = [{"name": "number", "type": "long"}, {"name": "customer", "type": "shop.Customer"}]
    order = json.dumps({"type": "record", "name": "Order", "namespace": "shop", "fields": fields})
    schema = Schema(order, "AVRO", [SchemaReference("shop.Customer", "shop/customer.avsc", 1)])
    return Serde(as_dict, AvroSerializer(writing, schema, conf=conf), AvroDeserializer(reading))


def json_schema(writing: SchemaRegistryClient, reading: SchemaRegistryClient, conf: dict) -> Serde:
    customer = {"type": "object", "properties": {"name": {"type": "string"}}}
    writing.register_schema("shop/customer.json", Schema(json.dumps(customer), "JSON"))
    properties = {"number": {"type": "integer"}, "customer": {"$ref": "customer.json"}}
    order = json.dumps({"title": "Order", "type": "object", "properties": properties})
    schema = Schema(order, "JSON", [SchemaReference("customer.json", "shop/customer.json", 1)])
    deserializer = JSONDeserializer(None, schema_registry_client=reading)
    return Serde(as_dict, JSONSerializer(schema, writing, conf=conf), deserializer)


PROTOS = (
    """name: "shop/customer.proto" package: "shop" syntax: "proto3"
    message_type { name: "Customer" field { name: "name" number: 1 type: TYPE_STRING label: LABEL_OPTIONAL } }""",
    """name: "shop/order.proto" package: "shop" syntax: "proto3" dependency: "shop/customer.proto"
    message_type { name: "First" }
    message_type {
      name: "Order"
      field { name: "number" number: 1 type: TYPE_INT64 label: LABEL_OPTIONAL }
      field { name: "customer" number: 2 type: TYPE_MESSAGE type_name: ".shop.Customer" label: LABEL_OPTIONAL }
    }""",
)


def protobuf(writing: SchemaRegistryClient, reading: SchemaRegistryClient, conf: dict) -> Serde:
    """The serializer registers the import by itself."""
    pool = descriptor_pool.DescriptorPool()
    for text in PROTOS:
        pool.AddSerializedFile(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()).SerializeToString())
    order = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))
    deserializer = ProtobufDeserializer(order, schema_registry_client=reading)
    return Serde(lambda number: order(**as_dict(number)), ProtobufSerializer(order, writing, conf), deserializer)

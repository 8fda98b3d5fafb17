"""Tags and the parameter `format`, as Confluent's client for Python sees them."""

import base64
import json

import fastavro
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.confluent import meta_pb2
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from schemas.registries import Registry, fixed
from support.harness import SMALL_JOURNAL, ChronikBroker
from support.serving import scratch, serve

pytestmark = pytest.mark.chronik_only


@pytest.fixture(scope="module")
def registry(request: pytest.FixtureRequest) -> Registry:
    made = Registry(ChronikBroker(scratch(request), dict(SMALL_JOURNAL)))
    serve(request, made.broker)
    return made


def latest(registry: Registry, subject: str, form: str) -> str:
    return str(SchemaRegistryClient({"url": registry.url}).get_latest_version(subject, fmt=form).schema.schema_str)


def protobuf(text: str) -> dict:
    return {"schemaType": "PROTOBUF", "schema": text}


def test_resolved_avro_needs_no_references(registry: Registry) -> None:
    registry.register("f", fixed(1))
    registry.register("union", {"schema": '["F"]', "references": [{"name": "F", "subject": "f", "version": 1}]})
    fastavro.parse_schema(json.loads(latest(registry, "union", "resolved")))


def test_extensions_are_left_out_on_request(registry: Registry) -> None:
    registry.register("open", protobuf("message M { extensions 5; } extend M { optional int32 a = 5; }"))
    assert latest(registry, "open", "ignore_extensions").split()[-4:] == ["message", "M", "{", "}"]


def test_a_tag_reaches_the_descriptor_of_the_next_version(registry: Registry) -> None:
    tags = [{"schemaEntity": {"entityPath": "M.card", "entityType": "sr_field"}, "tags": ["PII"]}]
    text = 'syntax = "proto3"; message M { string card = 1; }'
    registry.register("tagged", protobuf(text) | {"schemaTagsToAdd": tags})
    registry.register("tagged", protobuf(text + " message N {}") | {"propagateSchemaTags": True})
    assert registry.get("GET /subjects/tagged/versions/2?findTags=PII").get("schemaTags") == tags
    file = FileDescriptorProto.FromString(base64.b64decode(latest(registry, "tagged", "serialized")))
    assert file.message_type[0].field[0].options.Extensions[meta_pb2.field_meta].tags == ["PII"]

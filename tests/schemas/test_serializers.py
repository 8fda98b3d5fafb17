"""Serializers for Go and JavaScript work unchanged on three nodes of which one dies, and agree with the commands."""

import json
from contextlib import ExitStack
from pathlib import Path

import pytest

from schemas import serializers
from schemas.registries import Registry
from schemas.serializers import LIBRARIES, Library, Serializers, order, running
from support.clusters import Cluster

pytestmark = pytest.mark.chronik_only

FORMATS = ["AVRO", "PROTOBUF", "JSON"]
# KafkaJS reads in groups only.
PROPERTIES = {"group.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "3"}


def schemas_of(kind: str, folder: Path, libraries: list[Library]) -> dict[str, str]:
    if kind == "PROTOBUF":
        return serializers.protobuf(folder, is_first=not all(it.has_message_indexes for it in libraries))
    return serializers.avro() if kind == "AVRO" else serializers.json_schema()


def start(cluster: Cluster, topics: list[str]) -> dict[int, Registry]:
    registries = {node.node_id: Registry(node) for node in cluster.nodes}
    cluster.start(PROPERTIES)
    for topic in topics:
        cluster.create_topic(topic, 1)
    return registries


def consumed(registry: Registry, topic: str, offset: int) -> dict:
    """The record as `chronik consume` prints it on the node of this registry."""
    words = ("consume", topic, "--partition", "0", "--offset", str(offset), "--count", "1", "-o", "json")
    (line,) = registry.broker.run(*words)
    return json.loads(line)


def exchange(
    library: Serializers, topic: str, schemas: dict[str, str], writing: list[Registry], reading: list[Registry]
) -> None:
    """The library and the commands read what the library writes. Then it reads what `chronik produce` writes."""
    in_header = topic.endswith("header")
    offset = library.write(topic, schemas, writing, order(7), in_header)
    assert library.read(topic, schemas, reading, offset) == order(7)
    record = consumed(reading[-1], topic, offset)
    assert record.get("value_decoded") == order(7), record
    assert ("__value_schema_id" in json.dumps(record["headers"])) == in_header

    message = ["--message", "shop.Order"] * (schemas["type"] == "PROTOBUF")
    writing[-1].broker.run("produce", topic, "--schema", "latest", *message, records=[json.dumps(order(8))])
    assert library.read(topic, schemas, reading, offset + 1) == order(8)


@pytest.mark.parametrize("kind", FORMATS)
@pytest.mark.parametrize("library", LIBRARIES, ids=lambda it: it.name)
def test_a_library_goes_on_when_the_leader_of_the_registry_dies(
    cluster: Cluster, tmp_path: Path, library: Library, kind: str
) -> None:
    schemas = schemas_of(kind, tmp_path, [library])
    framings = ["prefix", "header"] if library.has_header_framing else ["prefix"]
    topics = [f"{when}-{framing}" for when in ("before", "after") for framing in framings]
    registries = start(cluster, topics)
    with running(library, cluster.bootstrap) as at_work:
        for framing in framings:
            exchange(at_work, f"before-{framing}", schemas, [registries[1]], [registries[2]])
        cluster.wait_in_sync("_schemas")
        leader = cluster.leader("_schemas")
        leader.kill9()
        dead, (one, other) = registries.pop(leader.node_id), registries.values()
        for framing in framings:
            exchange(at_work, f"after-{framing}", schemas, [dead, one], [dead, other])
    stored = {it["subject"]: it for it in other.get("GET /schemas")}
    assert {(it["version"], it["id"]) for it in stored.values()} == {(1, 1), (1, 2)}
    reference = {"name": schemas["reference"], "subject": schemas["subject"], "version": 1}
    assert all(stored[f"{topic}-value"]["references"] == [reference] for topic in topics)


@pytest.mark.parametrize("kind", FORMATS)
def test_the_libraries_share_one_version_and_read_each_other(cluster: Cluster, tmp_path: Path, kind: str) -> None:
    """A Protobuf file comes as its author's text, as printed from a descriptor, and as a descriptor."""
    libraries = [it for it in LIBRARIES if it.has_message_indexes or kind != "PROTOBUF"]
    schemas = schemas_of(kind, tmp_path, libraries)
    one, other, _ = start(cluster, ["orders"]).values()
    with ExitStack() as stack:
        at_work = [stack.enter_context(running(it, cluster.bootstrap)) for it in libraries]
        for number, writer in enumerate(at_work, 1):
            for reader in (it for it in at_work if it is not writer):
                in_header = writer.library.has_header_framing and reader.library.has_header_framing
                offset = writer.write("orders", schemas, [one], order(number), in_header)
                assert reader.read("orders", schemas, [other], offset) == order(number)
    assert one.get("GET /subjects/orders-value/versions") == [1]


@pytest.mark.parametrize("kind", ["AVRO", "JSON"])
@pytest.mark.parametrize("library", [it for it in LIBRARIES if it.derives_schemas], ids=lambda it: it.name)
def test_a_schema_that_a_library_derives_from_a_value_is_taken(cluster: Cluster, library: Library, kind: str) -> None:
    one, other, _ = start(cluster, ["derived"]).values()
    with running(library, cluster.bootstrap) as at_work:
        exchange(at_work, "derived", {"type": kind}, [one], [other])

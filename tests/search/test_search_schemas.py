"""Search in records that name a schema, on one node: with the index and without, while the registry changes."""

import json
import subprocess
from typing import NamedTuple
from urllib.parse import quote

import pytest

from console.consoles import Api
from schemas.registries import Registry, as_dict
from search.indexing import INDEXED, LITTLE_BYTES, found, slices
from search.orders import (
    FORMATS,
    FRAMINGS,
    ORDER,
    ORDERS,
    STATUS,
    assert_indexed,
    body,
    framed,
    send,
    serialize,
    write_orders,
)
from search.searching import Port, run, search
from support.admin import create_topic, set_config
from support.deadline import PATIENCE_S, wait_until
from support.harness import SMALL_JOURNAL, ChronikBroker, free_port, server_binary
from support.serving import scratch, serve

pytestmark = pytest.mark.chronik_only

DECODE = "chronik.schema.decode"
FAILED = [{"n": 1234, "status": "failed"}]


class Served(NamedTuple):
    """A node with both ports."""

    broker: ChronikBroker
    port: Port
    registry: Registry


@pytest.fixture(scope="module")
def node(request: pytest.FixtureRequest) -> Served:
    broker = ChronikBroker(scratch(request), dict(SMALL_JOURNAL))
    made = Served(broker, Port(broker), Registry(broker))
    serve(request, broker)
    return made


def consumed(node: Served, topic: str, *flags: str) -> dict:
    command = [server_binary(), "consume", topic, "-b", "-n", "1", "-o", "json", "-X", node.broker.bootstrap, *flags]
    return json.loads(subprocess.run(command, capture_output=True, timeout=PATIENCE_S, check=True).stdout)


def put(registry: Registry, subject: str, schema: dict, schema_id: int) -> None:
    """Imports a schema with this id."""
    registry.get(f"PUT /mode/{subject}?force=true", {"mode": "IMPORT"})
    assert registry.register(subject, body(schema, id=schema_id, version=1)) == schema_id


@pytest.mark.parametrize("framing", FRAMINGS)
@pytest.mark.parametrize("kind", FORMATS)
def test_a_field_is_found_with_and_without_the_index(node: Served, topic: str, kind: str, framing: str):
    broker, expected = node.broker, as_dict(1234)
    create_topic(broker.bootstrap, topic, 2)
    serialize(broker.bootstrap, node.registry.url, topic, kind, framing)
    queries = ("number:1234", 'customer.name:"name 1234"', "1234")
    for query in (*queries, "number:>1233 number:<1235"):
        records, coverage, fetched = found([broker], topic, query)
        assert [it["value_decoded"] for it in records] == [expected] and fetched > LITTLE_BYTES
        assert (coverage["records_undecoded"], coverage["notes"]) == (0, [])
    set_config(broker.bootstrap, topic, INDEXED)
    for query in queries:
        assert_indexed([broker], topic, query, [expected])
        (hit,) = node.port.ask(f"/{topic}/_search?q={quote(query)}")[1]["hits"]["hits"]
        assert hit["_source"].items() >= expected.items()
        assert bool(hit["_source"].keys() & {"_value", "_value_base64"}) == ((kind, framing) != ("json", "header"))
        (record,) = Api(broker).ask("POST", f"topics/{topic}/search", {"query": query})["records"]
        assert hit["_id"] == f"{record['partition']}:{record['offset']}"
    assert json.loads(run(broker.bootstrap, topic, "number:1234", "-f", "value", "--decode").stdout) == expected


def test_a_subject_that_appears_later_and_the_setting_reach_index_and_consume(node: Served, topic: str):
    broker = node.broker
    create_topic(broker.bootstrap, topic, 1, INDEXED)
    write_orders(broker.bootstrap, topic, node.registry.register(f"{topic}.Order", body(ORDER)))
    assert_indexed([broker], topic, "status:failed", [])
    assert "value_decoded" not in consumed(node, topic)

    node.registry.register(f"{topic}-value", body(ORDER))
    assert_indexed([broker], topic, "status:failed", FAILED)
    # The keys begin with a zero byte, and have no subject.
    assert consumed(node, topic).keys() & {"key_schema", "value_decoded"} == {"value_decoded"}
    assert found([broker], topic, "failed", "--decode=false")[0] == []

    set_config(broker.bootstrap, topic, {DECODE: "false"})
    wait_until("the setting", PATIENCE_S, lambda: "value_decoded" not in consumed(node, topic))
    assert_indexed([broker], topic, "status:failed", [])
    assert consumed(node, topic, "--decode")["value_decoded"] == {"n": 0, "status": "paid"}
    assert [it["value_decoded"] for it in found([broker], topic, "status:failed", "--decode")[0]] == FAILED

    node.registry.get(f"DELETE /subjects/{topic}-value")
    node.registry.get(f"DELETE /subjects/{topic}-value?permanent=true")
    set_config(broker.bootstrap, topic, {DECODE: "true"})
    wait_until("the setting", PATIENCE_S, lambda: "value_decoded" in consumed(node, topic))
    assert [it["value_decoded"] for it in found([broker], topic, "status:failed")[0]] == FAILED


def test_a_schema_that_is_imported_later_deleted_and_replaced_is_followed(node: Served, topic: str):
    broker, registry, subject = node.broker, node.registry, f"{topic}.Order"
    create_topic(broker.bootstrap, topic, 1, INDEXED)
    registry.register(f"{topic}-value", body("string"))
    write_orders(broker.bootstrap, topic, 700_000)
    assert_indexed([broker], topic, "status:failed", [])
    strict = search(broker.bootstrap, topic, "status:failed", "--strict")
    assert (
        strict.status == 1 and strict.coverage["records_undecoded"] > 0 and "could not be decoded" in strict.complaint
    )
    (hit,) = node.port.ask(f"/{topic}/_search?size=1")[1]["hits"]["hits"]
    assert hit["_source"]["_value_error"] == "the registry has no schema 700000"

    put(registry, subject, ORDER | {"doc": topic}, 700_000)
    assert_indexed([broker], topic, "status:failed", FAILED)
    registry.get(f"DELETE /subjects/{subject}")
    assert_indexed([broker], topic, "status:failed", FAILED)
    registry.get(f"DELETE /subjects/{subject}?permanent=true")
    assert_indexed([broker], topic, "status:failed", [])

    fields = [ORDER["fields"][0], {"name": "status", "type": STATUS | {"symbols": ["paid", "lost"]}}]
    put(registry, subject, ORDER | {"fields": fields}, 700_000)
    assert_indexed([broker], topic, "status:lost", [{"n": 1234, "status": "lost"}])
    written = [path.stat().st_mtime_ns for path in slices(broker, topic)]
    broker.restart()
    assert_indexed([broker], topic, "status:lost", [{"n": 1234, "status": "lost"}])
    assert set(written) <= {path.stat().st_mtime_ns for path in slices(broker, topic)}


def test_each_leaf_of_a_decoded_key_is_a_key(node: Served, topic: str):
    broker = node.broker
    create_topic(broker.bootstrap, topic, 1, INDEXED)
    key_id = node.registry.register(f"{topic}-key", body(ORDER))
    key = lambda n: framed(key_id, ORDER, {"n": n, "status": "paid"})
    send(broker.bootstrap, topic, ({"key": key(n), "value": "x"} for n in range(ORDERS)))
    assert_indexed([broker], topic, "_key:1234", [None])
    assert [it["key_decoded"] for it in found([broker], topic, "1234")[0]] == [{"n": 1234, "status": "paid"}]
    (hit,) = node.port.ask(f"/{topic}/_search?q=_key:1234")[1]["hits"]["hits"]
    assert hit["fields"]["_key_decoded"] == ['{"n":1234,"status":"paid"}']


def test_an_outside_registry_decodes_and_fails_the_partition_when_it_is_gone(node: Served, start_broker, topic: str):
    """The node's own registry knows nothing, so its index has the bytes."""
    broker = start_broker(dict(SMALL_JOURNAL))
    create_topic(broker.bootstrap, topic, 1, INDEXED)
    write_orders(broker.bootstrap, topic, node.registry.register(f"{topic}-value", body(ORDER)))
    assert_indexed([broker], topic, "status:failed", [])
    records, coverage, _fetched = found([broker], topic, "status:failed", "--registry", node.registry.url)
    assert [it["value_decoded"] for it in records] == FAILED and coverage["notes"] == []
    gone = search(broker.bootstrap, topic, "status:failed", "--registry", f"http://127.0.0.1:{free_port()}")
    assert gone.status == 1 and "schema registry" in gone.coverage["partitions"][f"{topic}-0"]["failure"]

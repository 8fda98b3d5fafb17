"""Any node finds the fields of records with a schema, and every replica indexes them."""

import pytest
from clusters import Cluster
from indexing import INDEXED, set_config, wait_indexed
from nodes import PATIENCE_S
from orders import FORMATS, LITTLE_BYTES, assert_indexed, found, serialize
from registries import Registry, as_dict
from searching import Port

from clients.deadline import wait_until

pytestmark = pytest.mark.chronik_only


def test_fields_are_found_on_three_nodes_and_after_the_leader_of_the_registry_has_died(cluster: Cluster):
    ports, registry = {node.node_id: Port(node) for node in cluster.nodes}, Registry(cluster.nodes[0])
    cluster.start()
    expected = as_dict(1234)

    def assert_served(port: Port, topic: str) -> None:
        """A partition fails while it, or the registry, has no leader. It never has wrong hits."""

        def complete() -> dict | None:
            page = port.ask(f"/{topic}/_search?q=number:1234")[1]
            is_shown = not any("_value_error" in it["_source"] for it in page["hits"]["hits"])
            return page if page["chronik"]["complete"] and is_shown else None

        (hit,) = wait_until("a complete answer", PATIENCE_S, complete)["hits"]["hits"]
        assert hit["_source"].items() >= expected.items()

    for topic, framing in zip(FORMATS, ("prefix", "header", "prefix"), strict=True):
        cluster.create_topic(topic, 3)
        serialize(cluster.bootstrap, registry.url, topic, topic, framing)
        records, _coverage, fetched = found(cluster.nodes, topic, "number:1234")
        assert [it["value_decoded"] for it in records] == [expected] and fetched > LITTLE_BYTES
        for port in ports.values():
            assert_served(port, topic)
        set_config(cluster.bootstrap, topic, INDEXED)
        assert_indexed(cluster.nodes, topic, "number:1234", [expected])

    for node in cluster.nodes:
        wait_indexed(node)
    for topic in ("_schemas", *FORMATS):
        cluster.wait_in_sync(topic)
    leader = cluster.leader("_schemas")
    others = cluster.others(leader)
    leader.kill9()
    for topic in FORMATS:
        cluster.wait_in_sync(topic, others)
        for node in others:
            assert_served(ports[node.node_id], topic)
        assert_indexed(others, topic, 'customer.name:"name 1234"', [expected])

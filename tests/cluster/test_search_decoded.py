"""Any node finds the fields of records with a schema, and every replica indexes them."""

import pytest
from confluent_kafka.admin import NewTopic

from schemas.registries import Registry, as_dict
from search.indexing import INDEXED, LITTLE_BYTES, found, wait_indexed
from search.orders import FORMATS, ORDER, ORDERS, assert_indexed, body, send, serialize, write_orders
from search.searching import Port, search
from support.admin import set_config
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until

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


def test_numbers_that_look_like_framing_need_no_leader_of_the_registry(cluster: Cluster):
    """Node 1 has the schemas in memory, and node 2 has never been asked for one."""
    warm, cold, keeper = cluster.nodes
    ports, registry = [Port(warm), Port(cold)], Registry(warm)
    cluster.start()
    cluster.create(NewTopic("_schemas", 1, replica_assignment=[[3]], config={"cleanup.policy": "compact"}))
    for topic in ("counts", "orders"):
        cluster.create(NewTopic(topic, 1, replica_assignment=[[1]], config=INDEXED))
    write_orders(cluster.bootstrap, "orders", registry.register("orders-value", body(ORDER)))
    count = lambda n: {"key": (n << 24).to_bytes(8), "value": n.to_bytes(8), "headers": [("of", f"shop{n}")]}
    send(cluster.bootstrap, "counts", map(count, range(ORDERS)))
    assert_indexed([warm], "counts", "shop1234", [None])
    before = found([warm], "counts", "shop1234")[0]
    keeper.kill9()
    cluster.wait_for("_schemas", "no leader", lambda it: it.leader != 3)

    for node, port in zip((warm, cold), ports, strict=True):
        records, coverage, fetched = found([node], "counts", "shop1234")
        assert records == before and coverage["records_undecoded"] == 0 and fetched < LITTLE_BYTES
        assert len(node.run("consume", "counts", "--from-beginning", "--count", "1", "-o", "json")) == 1
        page = port.ask("/counts/_search?q=shop1234")[1]
        assert page["chronik"]["complete"] and len(page["hits"]["hits"]) == 1
    (hit,) = ports[0].ask("/orders/_search?q=failed")[1]["hits"]["hits"]
    assert hit["_source"]["n"] == 1234
    page = ports[1].ask("/orders/_search?q=failed")[1]
    assert "schema registry" in page["chronik"]["partitions"]["orders-0"]["failure"]
    assert search(cold.bootstrap, "orders", "failed", "--decode=false").status == 0

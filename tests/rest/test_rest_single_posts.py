"""A post of one record costs one Produce, and still sees each change that was answered before it."""

import json
import time
from contextlib import closing

import pytest

from rest.conftest import Site
from rest.proxies import SMALL, Proxy, open_port
from schemas.registries import basic
from security.acls import AUTHORIZER, Acl, grant, revoke
from security.logins import ADMIN, SHA_256, SHA_512, Login, Session, bootstrap, sasl_listener
from support.admin import create_topic, delete_topic
from support.clusters import Cluster
from support.commands import json_of, output_of
from support.harness import ChronikBroker
from support.metrics import requests_to, scrape
from support.serving import scratch, serve

pytestmark = pytest.mark.chronik_only

RECORD = {"value": {"data": {"id": 1}}}


def schema(version: int) -> str:
    """Each version reads the same bytes."""
    return json.dumps({"type": "record", "name": "R", "doc": str(version), "fields": [{"name": "id", "type": "int"}]})


def register(at: str, topic: str, version: int) -> int:
    return json_of(at, "schema", "create", f"{topic}-value", "-", input=schema(version))[0]["id"]


def registry_calls(broker: ChronikBroker) -> float:
    return sum(it for name, it in scrape(broker).items() if name.startswith("chronik_registry_calls_total"))


@pytest.mark.parametrize("partitions", [24, 240])
def test_a_post_is_one_produce(site: Site, topic: str, partitions: int):
    create_topic(site.broker.bootstrap, topic, partitions)
    schema_id, posts = register(site.broker.bootstrap, topic, 1), 50
    site.proxy.stream(topic, RECORD)
    began, before = time.monotonic(), registry_calls(site.broker)
    with requests_to(site.broker) as got:
        for _ in range(posts):
            site.proxy.produce(topic, [{"value": 1}])
            site.proxy.produce(topic, [{"value": {"id": 1}}], "avro", value_schema_id=schema_id)
            assert site.proxy.stream(topic, RECORD)[0]["value"]["schema_id"] == schema_id
    renewals, calls = time.monotonic() - began + 2, registry_calls(site.broker) - before
    print(dict(got), calls)
    assert got["Produce"] == 3 * posts
    # An id takes two calls, and the latest version one.
    assert got["Metadata"] <= renewals and calls <= 3 * renewals


def test_a_post_sees_new_partitions_and_a_new_topic(site: Site, topic: str):
    at, proxy, last = site.broker.bootstrap, site.proxy, {"partition_id": 2, "value": {"type": "JSON", "data": 1}}
    keyed = [{"key": it, "value": 1} for it in range(40)]
    used = lambda: {it["partition"] for it in proxy.produce(topic, keyed)["offsets"]}
    create_topic(at, topic, 1)
    assert used() == {0}
    output_of(at, "topic", "alter", topic, "--partitions=3")
    assert used() == {0, 1, 2}
    delete_topic(at, topic)
    create_topic(at, topic, 2)
    assert used() == {0, 1}
    assert proxy.stream(topic, last)[0]["error_code"] == 40402


def test_a_post_sees_what_another_node_has_registered_or_deleted(cluster: Cluster):
    proxies = [open_port(it) for it in cluster.nodes]
    at = cluster.start().bootstrap
    cluster.create_topic("t")
    latest = lambda: [it.stream("t", RECORD)[0] for it in proxies for _ in range(2)]
    ids = []
    for version in range(6):
        ids.append(register(cluster.nodes[version % 3].bootstrap, "t", version))
        assert {it["value"]["schema_id"] for it in latest()} == {ids[-1]}
    before = sum(map(registry_calls, cluster.nodes))
    for _ in range(10):
        latest()
    assert sum(map(registry_calls, cluster.nodes)) - before < 20
    output_of(at, "schema", "delete", "t-value", "--version=6")
    assert {it["value"]["schema_id"] for it in latest()} == {ids[-2]}
    output_of(at, "schema", "delete", "t-value")
    assert {it["error_code"] for it in latest()} == {42207}


def test_a_post_gets_no_schema_by_an_earlier_right_or_by_that_of_another_caller(request: pytest.FixtureRequest):
    server, users = ChronikBroker(scratch(request), AUTHORIZER | SMALL), ("ann", "bob")
    server.properties |= sasl_listener(server, SHA_256, SHA_512)
    bootstrap(server)
    url = open_port(server).url
    serve(request, server)
    root, (ann, bob) = Proxy(url, basic(ADMIN.user, ADMIN.secret)), (Proxy(url, basic(it, "secret")) for it in users)
    other = {"value": {"subject": "hidden-value", "data": {"id": 1}}}
    assert root.stream("t", {"value": other["value"] | {"type": "AVRO", "schema": schema(1)}})[0]["error_code"] == 200
    with closing(Session(server)) as session:
        for user in users:
            session.add_user(Login(SHA_512, user, "secret"))
            grant(session, Acl(user, "Write", "Topic", "t"))
        sees = Acl("ann", "Describe", "Topic", "hidden")
        for _ in range(3):
            grant(session, sees)
            assert [it.stream("t", other)[0]["error_code"] for it in (ann, bob, ann)] == [200, 40301, 200]
            revoke(session, "ann")
            grant(session, Acl("ann", "Write", "Topic", "t"))
            assert ann.stream("t", other)[0]["error_code"] == 40301

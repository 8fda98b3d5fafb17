"""Topics, settings and ACLs in v3, with the requests that Terraform's Confluent provider sends."""

from urllib.parse import urlencode

import pytest

from rest.proxies import SMALL, Proxy, open_port
from schemas.registries import basic
from security.acls import AUTHORIZER, Acl
from support.commands import json_of
from support.harness import ChronikBroker
from support.requests import ask
from support.routes import call
from support.serving import scratch, serve

pytestmark = pytest.mark.chronik_only

V3 = "/kafka/v3/clusters/lkc-1"
FROM_AFAR = {"X-Forwarded-For": "192.0.2.1"}


def test_the_life_of_a_topic(proxy: Proxy, bootstrap: str, topic: str) -> None:
    # The provider always sends credentials, also to a node without logins.
    proxy = Proxy(proxy.url, basic("key", "secret") | {"Content-Type": "application/json"})
    path, create = f"{V3}/topics/{topic}", f"POST {V3}/topics"

    def own() -> dict[str, str]:
        listed = proxy.get(f"GET {path}/configs")["data"]
        return {it["name"]: it["value"] for it in listed if it["source"] == "DYNAMIC_TOPIC_CONFIG"}

    new = {"topic_name": topic, "partitions_count": 2, "configs": [{"name": "retention.ms", "value": "5000"}]}
    checked = proxy.get(create, new | {"validate_only": True})
    assert proxy.error(create, new, FROM_AFAR, says="rest.anonymous.admin.enable") == 40301
    assert proxy.error(create, new | {"partitions": 3}) == 422
    assert proxy.error(f"{create}?validate_only=true", new) == 400
    assert proxy.send(create, new)[0] == 201
    assert proxy.error(create, new, says="already exists") == 40002
    assert proxy.get(f"GET {path}") == checked and checked in proxy.get(f"GET {V3}/topics")["data"]

    edits = [{"name": "retention.ms", "operation": "DELETE"}, {"name": "cleanup.policy", "value": "compact"}]
    proxy.get(f"POST {path}/configs:alter", {"data": edits, "validate_only": True})
    assert proxy.error(f"POST {path}/configs:alter", {"data": [*edits, {"name": "a", "value": "b"}]}) == 40002
    assert own() == {"retention.ms": "5000"}
    proxy.get(f"POST {path}/configs:alter", {"data": edits})
    assert proxy.get(f"PATCH {path}", {"partitions_count": 3})["partitions_count"] == 3
    assert proxy.error(f"PATCH {path}", {"partitions_count": 1}) == 40002
    [told] = json_of(bootstrap, "topic", "describe", topic)
    assert len(told["partitions"]) == 3 and told["config"] == own() == {"cleanup.policy": "compact"}

    assert proxy.send(f"DELETE {path}")[0] == 204
    assert {proxy.error(it) for it in (f"GET {path}", f"GET {path}/configs", f"DELETE {path}")} == {40403}
    assert proxy.error(f"DELETE {V3}/topics/__consumer_offsets", says="internal") == 400


def test_the_settings_of_the_cluster_are_those_that_were_set(proxy: Proxy) -> None:
    key, path = "log.retention.ms", f"{V3}/broker-configs"
    proxy.get(f"POST {path}:alter", {"data": [{"name": key, "value": "7000000"}]})
    assert {it["name"]: it["value"] for it in proxy.get(f"GET {path}")["data"]} == {key: "7000000"}
    proxy.get(f"PUT {path}/{key}", {"value": 8000000})
    assert proxy.get(f"GET {path}/{key}")["value"] == "8000000"
    proxy.get(f"DELETE {path}/{key}")
    assert proxy.error(f"GET {path}/{key}") == 40403


def test_an_acl_is_found_and_deleted_by_its_own_fields(request: pytest.FixtureRequest) -> None:
    settings = {"allow.everyone.if.no.acl.found": "true", "rest.anonymous.admin.enable": "true"}
    broker = ChronikBroker(scratch(request), SMALL | AUTHORIZER | settings)
    proxy = Proxy(open_port(broker).url, FROM_AFAR)
    serve(request, broker)
    acl = {"resource_type": "TOPIC", "resource_name": "a", "pattern_type": "LITERAL", "host": "*"}
    acl |= {"principal": "User:CN=A B+C", "operation": "DESCRIBE_CONFIGS", "permission": "ALLOW"}
    others = ("GROUP", "*", "PREFIXED", "192.0.2.1", "User:b", "READ", "DENY")
    neighbours = [acl | {key: other} for key, other in zip(acl, others, strict=True)]

    def found(method: str, query: dict[str, str]) -> list[dict[str, str]]:
        return [{key: it[key] for key in acl} for it in proxy.get(f"{method} {V3}/acls?{urlencode(query)}")["data"]]

    assert proxy.send(f"POST {V3}/acls", acl)[0] == proxy.send(f"POST {V3}/acls:batch", {"data": neighbours})[0] == 201
    assert all(found("GET", it) == [it] for it in (acl, *neighbours))
    assert len(found("GET", {"resource_name": "ab", "pattern_type": "MATCH"})) == 2
    for query in ({"principal": "User:b"}, acl | {"name": "a"}, acl | {"operation": "UNKNOWN"}):
        assert proxy.error(f"DELETE {V3}/acls?{urlencode(query)}") == 400
    assert (found("DELETE", acl), found("DELETE", acl)) == ([acl], [])
    assert len(json_of(broker.bootstrap, "acl", "list")) == len(neighbours)
    # The cluster's first ACL locks everybody else out, so the proxy refuses it.
    assert proxy.error(f"POST {V3}/acls", acl | {"resource_type": "CLUSTER", "resource_name": "kafka-cluster"}) == 400
    call(broker, ask("CreateAcls", "", creations=[Acl("a", "Describe", "Cluster").creation()]))
    assert proxy.error(f"POST {V3}/acls", acl) == proxy.error(f"POST {V3}/topics", {"topic_name": "a"}) == 40301

"""What both of Confluent's APIs make of the spelling, the parameters and the headers of a request."""

import json

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient, SchemaRegistryError

from rest.conftest import Site
from rest.proxies import SMALL, Proxy, b64, media, open_port
from schemas.registries import Registry, basic, fixed
from security.logins import ADMIN, SHA_512, bootstrap, sasl_listener
from support.harness import ChronikBroker
from support.serving import BrokerFactory

pytestmark = pytest.mark.chronik_only

MARK = b"\xef\xbb\xbf"


def test_a_json_key_has_the_same_bytes_from_every_caller(proxy: Proxy, topic: str) -> None:
    for key in ('{"Zo\u00eb": ["a&b/", 1.5]}', r'{"Zo\u00eb":["a\u0026b\/",1.50]}'):
        record = f'{{"records": [{{"key": {key}, "value": 1.50}}]}}'
        proxy.get(f"POST /topics/{topic}", record.encode(), {"Content-Type": media("json")})
        proxy.stream(topic, f'{{"key": {{"type": "JSON", "data": {key}}}}}'.encode())
    records = proxy.read(topic, "binary")
    assert [it["key"] for it in records] == [b64('{"Zo\u00eb":["a&b/",1.5]}'.encode())] * 4
    assert records[0]["value"] == b64(b"1.50")


def test_the_latest_version_is_not_a_deleted_one(site: Site, topic: str) -> None:
    for kind in ("int", "long"):
        site.registry.register(topic, {"schema": f'"{kind}"'})
    client = SchemaRegistryClient({"url": site.registry.url})
    client.delete_version(topic, 2)
    assert client.get_version(topic, "latest", deleted=True).version == 1
    assert (client.get_versions(topic), client.get_versions(topic, deleted_only=True)) == ([1], [2])


def test_bodies_from_templates_are_taken(site: Site, topic: str) -> None:
    site.registry.register(f"{topic}-f", fixed(1))
    body = {
        "schema": '["F"]',
        "references": [{"name": "F", "subject": f"{topic}-f", "version": "1"}],
        "metadata": {"properties": {"major": 2, "pii": True}},
    }
    status, stored = site.registry.ask(f"POST /subjects/{topic}/versions", MARK + json.dumps(body).encode())
    assert status == 200 and stored["metadata"]["properties"] == {"major": "2", "pii": "true"}
    assert site.registry.get(f"PUT /config/{topic}", {"normalize": "true"}) == {"normalize": True}
    site.proxy.get(f"POST /topics/{topic}", MARK + b'{"records": [{}]}')
    assert site.proxy.stream(topic, MARK + b"{}")[0]["offset"] == 1


def test_codes_and_words_are_confluents(site: Site, topic: str) -> None:
    registry = site.registry
    assert registry.error(f"POST /subjects/{topic}/versions", fixed(1) | {"schemaType": "XML"}) == 42201
    assert registry.error("GET /schemas/ids/x") == 404
    assert registry.get("GET /v1/metadata/deployment") == {"attributes": []}
    for mode in ("READONLY", None, None):
        assert registry.get(f"PUT /mode/{topic}", {"mode": mode}) == {"mode": mode}
    assert registry.error(f"GET /mode/{topic}") == 40409
    with pytest.raises(SchemaRegistryError, match="Invalid compatibility level"):
        SchemaRegistryClient({"url": registry.url}).set_compatibility(topic, "SIDEWAYS")
    assert site.proxy.error("POST /consumers/g", {"fetch.min.bytes": -10}) == 42204
    for port in (registry, site.proxy):
        for accepted, status in (("text/plain", 406), ("text/html, */*;q=0.2", 200)):
            assert port.request("GET /", None, {"Accept": accepted}).status == status


def test_what_would_be_ignored_is_refused(site: Site, proxy: Proxy, topic: str) -> None:
    post, one = f"POST /topics/{topic}", {"records": [{"value": b64(b"1")}]}
    proxy.get(f"{post}?trace=1", one | {"sender": "a", "key_schema": "", "value_schema_id": 0})
    assert proxy.error(f"{post}?partition=3", one, says="partition") == 400
    for more in ({"key": "a"}, {"valueSchema": '"int"'}, {"value_schema_id": 1}):
        assert proxy.error(post, one | more, says=next(iter(more))) == 422
    assert proxy.error("POST /consumers/g", {"enable.auto.commit": False}, says="auto.commit.enable") == 42204
    instance = proxy.consumer(topic, topic, responseMinBytes=-1)
    [record] = instance.take(1)
    instance.get("POST /offsets?async=true", {"offsets": [record]})
    assert instance.error("GET /records?isolation_level=read_committed") == 400
    assert instance.error("POST /positions/end", {"topic": topic}) == 422
    instance.get("DELETE /")
    assert site.registry.error(f"PUT /config/{topic}", {"compatability": "FULL"}) == 422


def test_a_page_of_an_allowed_origin_may_call_and_still_has_to_authenticate(new_broker: BrokerFactory) -> None:
    page = "http://localhost:800"
    origins = {"registry.access.control.allow.origin": f"http://other.example, {page}"}
    broker = new_broker(properties=SMALL | origins | {"rest.access.control.allow.origin": "*"})
    assert isinstance(broker, ChronikBroker)
    broker.properties |= sasl_listener(broker, SHA_512)
    bootstrap(broker)
    registry, proxy = Registry(broker), open_port(broker)
    broker.start()
    asks = {"Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "authorization"}
    for port, allowed in ((registry, page), (proxy, "*")):
        sent = {"Origin": page, "Sec-Fetch-Site": "cross-site"}
        status, _, headers = port.request("OPTIONS /", None, sent | asks)
        assert (status, headers["Access-Control-Allow-Headers"]) == (204, "authorization")
        assert ("Access-Control-Allow-Credentials" in headers) == (allowed == page)
        for login, expected in (({}, 401), (basic(ADMIN.user, ADMIN.secret), 200)):
            status, _, headers = port.request("GET /", None, sent | login)
            assert (status, headers["Access-Control-Allow-Origin"]) == (expected, allowed)
    for origin in (f"{page}0", "null"):
        status, _, headers = registry.request("OPTIONS /", None, asks | {"Origin": origin})
        assert status == 403 and "Access-Control-Allow-Origin" not in headers


def test_a_parameter_that_would_limit_a_change_is_not_ignored(site: Site, topic: str) -> None:
    registry = site.registry
    registry.register(topic, fixed(1))
    assert registry.error(f"DELETE /subjects/{topic}?version=2") == 400
    assert registry.error(f"PUT /config?subject={topic}", {"compatibility": "NONE"}) == 400
    assert registry.get(f"DELETE /subjects/{topic}?trace=1") == [1]

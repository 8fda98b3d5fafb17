"""The REST port is no way around logins, ACLs and quotas."""

import json
import time
from collections.abc import Iterator
from contextlib import closing
from typing import NamedTuple

import pytest

from rest.proxies import PATIENCE_S, SMALL, Instance, Proxy, media, open_port, records_path, values
from schemas.registries import basic
from security.acls import AUTHORIZER, Acl, grant, revoke
from security.certificates import Authority
from security.encrypted import logged
from security.logins import ADMIN, MECHANISMS, SHA_512, Issuer, Login, Session, bootstrap, plain_users, sasl_listener
from security.quotas import limited
from support.deadline import wait_until
from support.harness import ChronikBroker
from support.serving import scratch, serve

pytestmark = pytest.mark.chronik_only

ANN = Login(SHA_512, "ann", "password:of-ann")
ONE = {"records": [{"value": 1}]}
JSON = {"Content-Type": media("json")}


class Guarded(NamedTuple):
    server: ChronikBroker
    session: Session
    issuer: Issuer
    root: Proxy
    ann: Proxy
    bob: Proxy


@pytest.fixture(scope="module")
def guarded(request: pytest.FixtureRequest) -> Iterator[Guarded]:
    root = scratch(request)
    server, issuer = ChronikBroker(root, AUTHORIZER | SMALL), Issuer(root / "issuer")
    server.properties |= sasl_listener(server, *MECHANISMS) | plain_users({"bob": "of-bob"}) | issuer.properties()
    bootstrap(server)
    url = open_port(server).url
    logins = ((ADMIN.user, ADMIN.secret), (ANN.user, ANN.secret), ("bob", "of-bob"))
    serve(request, server)
    with closing(Session(server)) as session:
        session.add_user(ANN)
        yield Guarded(server, session, issuer, *(Proxy(url, basic(*it)) for it in logins))
    assert ANN.secret not in server.stderr()


def test_every_route_needs_a_login(guarded: Guarded):
    for wrong in ({}, basic("ann", "wrong"), basic("bob", "wrong"), {"Authorization": "Bearer a.b.c"}):
        for line in (
            "GET /brokers",
            "GET /v3/clusters",
            f"POST {records_path('t')}",
            "DELETE /consumers/g/instances/i",
        ):
            assert Proxy(guarded.root.url, wrong).error(line) == 40101, (wrong, line)


def test_callers_have_the_rights_of_the_moment(guarded: Guarded, topic: str):
    server, session, _, root, ann, bob = guarded
    root.produce(topic, [{"value": 0}])
    grant(session, Acl("ann", "Write", "Topic", topic), Acl("bob", "Read", "Topic", topic))
    read = f"GET /topics/{topic}/partitions/0/records?offset=0"
    assert ann.produce(topic, [{"value": 1}])["offsets"][0]["offset"] == 1
    assert ann.error(read) == 40301 and ann.get(f"GET /topics/{topic}")["configs"] == {}
    status, answer = bob.send(f"POST /topics/{topic}", ONE, JSON)
    assert (status, json.loads(answer)["offsets"][0]["error_code"]) == (403, 40301)
    assert bob.stream(topic, {})[0]["error_code"] == 40301
    avro = {"Content-Type": media("avro")}
    assert bob.error(f"POST /topics/{topic}", ONE | {"value_schema": '"int"'}, avro) == 40301
    assert values(bob.read(topic)) == [0, 1] and bob.get("GET /topics") == [topic]
    logged(server, '"refused"', "User:bob", f"Write on Topic:{topic}")
    for user in ("ann", "bob"):
        revoke(session, user)
    assert ann.error(f"POST /topics/{topic}", ONE, JSON) == bob.error(read) == 40301
    assert bob.error(f"GET /topics/{topic}/partitions") == 40301 and bob.get("GET /topics") == []


def test_an_instance_belongs_to_its_principal_whatever_token_that_has(guarded: Guarded, topic: str):
    _, session, issuer, root, ann, _ = guarded
    root.produce(topic, [{"value": 0}])
    token = lambda user: {"Authorization": f"Bearer {issuer.login(user).secret}"}
    first = token("cat")
    cat = Proxy(root.url, first)
    assert cat.error(f"POST /consumers/{topic}") == 40301
    grant(session, *(Acl(user, "Read", "Group", topic) for user in ("cat", "ann")))
    instance = cat.consumer(topic, name="one")
    assert instance.error("POST /subscription", {"topics": [topic]}) == 40301
    grant(session, Acl("cat", "Read", "Topic", topic))
    instance.get("POST /subscription", {"topics": [topic]})
    for other in (root.headers, ann.headers, token("dog")):
        for line in ("GET /records", "GET /subscription", "DELETE "):
            assert Instance(instance.url, other).error(line) == 40403
    assert Instance(instance.url, basic("cat", "guessed")).error("DELETE ") == 40101
    assert ann.consumer(topic, name="one").get("GET /subscription") == {"topics": []}
    renewed = Instance(
        instance.url, wait_until("a newer token", PATIENCE_S, lambda: (it := token("cat")) != first and it)
    )
    assert values(renewed.take(1)) == [0]
    revoke(session, "cat")
    root.produce(topic, [{"value": 1}])
    assert renewed.error("GET /records") == 40301


def test_the_port_has_tls_and_a_certificate_names_the_caller(new_broker, tmp_path):
    server, ca = new_broker(properties=dict(SMALL)), Authority(tmp_path)
    server.properties |= ca.broker_properties(ca.server()) | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,REST:SSL",
        "listener.name.rest.ssl.client.auth": "required",
    }
    url = open_port(server).url.replace("http:", "https:")
    server.start()
    one, other = (ca.context(ca.issue(f"/CN={name}")) for name in "ab")
    assert Proxy(url, tls=one).stream("t", {})[0]["offset"] == 0
    instance = Proxy(url, tls=one).consumer("g", "t")
    assert Instance(instance.url, tls=other).error("GET /records") == 40403
    assert values(instance.take(1)) == [None]


def test_a_quota_slows_its_user_down(guarded: Guarded, topic: str):
    guarded.root.produce(topic, [{"value": 0}])
    grant(guarded.session, Acl("ann", "Write", "Topic", topic))
    with limited(guarded.session, {"user": "ann"}, producer_byte_rate=10_000):
        began = time.monotonic()
        for size in (130_000, 1):
            assert guarded.ann.produce(topic, [{"value": "x" * size}])["offsets"][0]["error"] is None
        assert time.monotonic() - began > 1.5
    revoke(guarded.session, "ann")

"""The search port is no way around logins and ACLs."""

import base64
import json
from contextlib import closing
from typing import Any

import pytest

from security.acls import AUTHORIZER, Acl, grant
from security.certificates import Authority
from security.encrypted import add_listeners, logged
from security.logins import (
    ADMIN,
    BEARER,
    MECHANISMS,
    PATIENCE_S,
    PLAIN,
    SHA_512,
    Issuer,
    Login,
    Session,
    bootstrap,
    plain_users,
    round_trip,
    sasl_listener,
)
from support.exchange import Peer
from support.harness import HOST, SMALL_JOURNAL, ChronikBroker, free_port
from support.requests import topic
from support.serving import scratch, serve
from support.web import Endpoint

pytestmark = [pytest.mark.chronik_only, pytest.mark.gate]

ANN, BOB = Login(SHA_512, "ann", "password:of-ann"), Login(PLAIN, "bob", "password-of-bob")


@pytest.fixture
def server(request: pytest.FixtureRequest) -> ChronikBroker:
    """Not started."""
    made = ChronikBroker(scratch(request), AUTHORIZER | SMALL_JOURNAL)
    made.search_port = free_port()
    made.properties["search.listener"] = f"127.0.0.1:{made.search_port}"
    return made


def search(server: ChronikBroker, topics: str, who: Login | str | None = None) -> tuple[int, Any]:
    """The status, and the topics of the hits or the words of the error. `who` may be the header itself."""
    if isinstance(who, Login):
        pair = base64.b64encode(f"{who.user}:{who.secret}".encode()).decode()
        who = f"Bearer {who.secret}" if who.mechanism == BEARER else f"Basic {pair}"
    endpoint = Endpoint(f"http://{HOST}:{server.search_port}", PATIENCE_S)
    answer = endpoint.request(f"GET /{topics}/_search?q=needle", None, {"Authorization": who} if who else {})
    assert ("WWW-Authenticate" in answer.headers) == (answer.status == 401)
    if answer.status != 200:
        return answer.status, answer.body.decode()
    return answer.status, {hit["_index"] for hit in json.loads(answer.body)["hits"]["hits"]}


def test_callers_log_in_and_find_only_what_they_may_read(request: pytest.FixtureRequest, server: ChronikBroker):
    issuer = Issuer(server.root / "issuer")
    server.properties |= sasl_listener(server, *MECHANISMS) | plain_users({BOB.user: BOB.secret}) | issuer.properties()
    bootstrap(server)
    serve(request, server)
    with closing(Session(server)) as admin:
        admin.add_user(ANN)
        indexed = [{"name": "chronik.search.enable", "value": "true"}]
        admin.ask("CreateTopics", topics=[topic("open"), topic("shut", configs=indexed)])
        grant(admin, *(Acl(name, "Read", "Topic", "open", host="127.0.0.1") for name in ("ann", "bob", "cat")))
        grant(admin, Acl("ann", "Describe", "Topic", "shut"))
    for name in ("open", "shut"):
        round_trip(server.bootstrap, name, [b"needle"], ADMIN.librdkafka())

    assert search(server, "*", ADMIN) == (200, {"open", "shut"})
    for user in (ANN, BOB, issuer.login("cat")):
        assert search(server, "*", user) == (200, {"open"}), user.user
    assert search(server, "shut", BOB)[0] == search(server, "missing", BOB)[0] == 404
    assert "needle" not in str(search(server, "shut", ANN))
    logged(server, '"refused"', "User:ann", "Read on Topic:shut")

    wrong = [Login(PLAIN, name, "wrong") for name in ("ann", "bob", "nobody")] + [Login(BEARER, "", "a.b.c")]
    for who in (None, "Basic", "Basic !", "Basic YW5u", "ApiKey abc", *wrong):
        assert search(server, "open", who)[0] == 401, who
    assert not any(login.secret in server.stderr() for login in (ADMIN, ANN, BOB))


@pytest.mark.parametrize(("super_users", "status"), [("User:ANONYMOUS", 401), ("User:root", 200)])
def test_a_caller_without_a_name_is_never_a_super_user(
    request: pytest.FixtureRequest, server: ChronikBroker, super_users: str, status: int
):
    server.properties |= {"super.users": super_users, "allow.everyone.if.no.acl.found": "true"}
    serve(request, server)
    for name in ("open", "shut"):
        round_trip(server.bootstrap, name, [b"needle"], {})
    with closing(Peer(server)) as peer:
        grant(peer, Acl("somebody", "Read", "Topic", "shut"))
    answer = search(server, "*")
    assert answer[0] == status and (status == 401 or answer[1] == {"open"}), answer


def test_an_open_listener_on_loopback_does_not_open_search_to_the_network(
    request: pytest.FixtureRequest, server: ChronikBroker
):
    ca = Authority(server.root / "certificates")
    server.properties |= ca.broker_properties(ca.server()) | {"search.listener": f"0.0.0.0:{server.search_port}"}
    add_listeners(server, {"MUTUAL": {"ssl.client.auth": "required"}})
    serve(request, server)
    assert search(server, "*")[0] == 401

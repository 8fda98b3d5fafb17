"""The registry port is no way around logins and ACLs."""

from contextlib import closing

import pytest

from schemas.registries import Registry, basic, fixed
from security.acls import AUTHORIZER, Acl, grant, revoke
from security.encrypted import logged
from security.logins import ADMIN, MECHANISMS, SHA_512, Issuer, Login, Session, bootstrap, plain_users, sasl_listener
from support.harness import SMALL_JOURNAL, ChronikBroker
from support.serving import scratch, serve

pytestmark = pytest.mark.chronik_only

ANN = Login(SHA_512, "ann", "password:of-ann")


def test_callers_log_in_and_have_the_rights_of_their_topics(request: pytest.FixtureRequest):
    root = scratch(request)
    server, issuer = ChronikBroker(root, AUTHORIZER | SMALL_JOURNAL), Issuer(root / "issuer")
    server.properties |= sasl_listener(server, *MECHANISMS) | plain_users({"bob": "of-bob"}) | issuer.properties()
    bootstrap(server)
    registry = Registry(server)
    admin, ann, bob = basic(ADMIN.user, ADMIN.secret), basic(ANN.user, ANN.secret), basic("bob", "of-bob")
    cat = {"Authorization": f"Bearer {issuer.login('cat').secret}"}
    serve(request, server)
    with closing(Session(server)) as session:
        session.add_user(ANN)
        grant(session, Acl("ann", "Write", "Topic", "open"), Acl("cat", "Read", "Topic", "open"))
        assert registry.register("open-value", fixed(1), **ann) == 1
        assert registry.register("shut-value", fixed(2), **admin) == 2
        assert registry.register("open-value", fixed(1), **cat) == 1
        assert registry.get("GET /subjects", **ann) == ["open-value"]
        assert registry.get("GET /subjects", **bob) == []
        assert registry.get("GET /associations/resources/-/shut", **bob) == []
        assert registry.error("GET /schemas/ids/2", **ann) == 40301
        assert registry.error("POST /subjects/open-key/versions", fixed(3), **cat) == 40301
        assert registry.error("PUT /config", {"compatibility": "NONE"}, **ann) == 40301
        registry.get("DELETE /subjects/shut-value", **admin)
        logged(server, '"refused"', "User:ann", "Describe on Topic:shut")
        logged(server, '"allowed"', ADMIN.user, "Delete on Topic:shut")

        # The connection that is kept for a caller serves nobody else, and has the rights of the moment.
        for wrong in ({}, basic("ann", "wrong"), basic("bob", "wrong"), {"Authorization": "Bearer a.b.c"}):
            assert registry.error("GET /schemas/ids/1", **wrong) == 40101
        revoke(session, "ann")
        assert registry.error("GET /schemas/ids/1", **ann) == 40301
    assert ANN.secret not in server.stderr()

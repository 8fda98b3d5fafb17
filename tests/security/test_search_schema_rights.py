"""A search decodes with the caller's rights, although the index has seen every schema."""

from contextlib import closing

import pytest

from schemas.registries import Registry, basic
from search.indexing import wait_indexed
from search.orders import ORDER, body, framed, send
from search.searching import Port
from security.acls import AUTHORIZER, Acl, grant
from security.logins import ADMIN, PATIENCE_S, PLAIN, Session, bootstrap, plain_users, sasl_listener
from support.deadline import wait_until
from support.harness import SMALL_JOURNAL, ChronikBroker
from support.requests import topic
from support.serving import scratch, serve

pytestmark = pytest.mark.chronik_only


def test_a_schema_that_the_caller_may_not_read_leaves_its_records_undecoded(request: pytest.FixtureRequest):
    server = ChronikBroker(scratch(request), AUTHORIZER | SMALL_JOURNAL)
    bootstrap(server)
    port, registry, admin = Port(server), Registry(server), basic(ADMIN.user, ADMIN.secret)
    server.properties |= sasl_listener(server, PLAIN, ADMIN.mechanism) | plain_users({"bob": "of-bob"})
    bob = basic("bob", "of-bob")

    def search(who: dict[str, str], query: str) -> tuple[list[dict], int]:
        status, page = port.ask(f"/t/_search?q={query}", **who)
        assert status == 200 and page["chronik"]["complete"], page
        return [it["_source"] for it in page["hits"]["hits"]], page["chronik"]["records_undecoded"]

    serve(request, server)
    with closing(Session(server)) as session:
        # Read does not allow DescribeConfigs, and the setting holds for this caller all the same.
        keys = ("chronik.search.enable", "chronik.schema.decode")
        session.ask("CreateTopics", topics=[topic("t", configs=[{"name": it, "value": "true"} for it in keys])])
        grant(session, Acl("bob", "Read", "Topic", "t"))
        value = framed(registry.register("secret", body(ORDER), **admin), ORDER, {"n": 7, "status": "failed"})
        send(server.bootstrap, "t", [{"value": value}], **ADMIN.librdkafka())
        wait_indexed(server)
        assert [it["n"] for it in search(admin, "status:failed")[0]] == [7]
        assert search(bob, "status:failed") == search(bob, "failed") == ([], 1)
        (source,), _undecoded = search(bob, "*")
        assert "40301" in source["_value_error"] and "status" not in source and "secret" not in str(source)
        grant(session, Acl("bob", "Describe", "Topic", "secret"))
        wait_until("the right", PATIENCE_S, lambda: search(bob, "status:failed")[0])

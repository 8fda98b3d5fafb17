"""The port tells a topic that may not be read from one that can not."""

from contextlib import closing

import pytest

from search.searching import Port
from security.acls import AUTHORIZER, Acl, grant
from security.logins import round_trip
from support.exchange import Peer
from support.harness import SMALL_JOURNAL

pytestmark = pytest.mark.chronik_only


def test_a_topic_that_the_caller_may_only_describe_is_forbidden(new_broker):
    rules = {"super.users": "User:root", "allow.everyone.if.no.acl.found": "true"}
    port = Port(new_broker(properties=AUTHORIZER | rules | SMALL_JOURNAL))
    port.broker.start()
    for name in ("open", "shut"):
        round_trip(port.broker.bootstrap, name, [b"needle"], {})
    with closing(Peer(port.broker)) as peer:
        grant(peer, Acl("ANONYMOUS", "Describe", "Topic", "shut"))
    for path in ("/shut/_count", "/_count", "/shut/_search", "/shut/_doc/0:0"):
        status, refusal = port.ask(path)
        assert (status, refusal["error"]["type"]) == (403, "security_exception"), path
    status, some = port.ask("/_search")
    assert status == 200 and [hit["_index"] for hit in some["hits"]["hits"]] == ["open"]
    assert [it["reason"]["type"] for it in some["_shards"]["failures"]] == ["security_exception"]

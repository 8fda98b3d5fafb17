"""Ports beyond loopback that would undo the logins or ACLs which the settings ask for."""

import pytest

from security.acls import AUTHORIZER
from security.encrypted import logged
from security.logins import SHA_256, bootstrap, refusal
from support.harness import SMALL_JOURNAL
from support.nodes import Node, make_nodes
from support.serving import adopt_all, scratch

pytestmark = pytest.mark.chronik_only

MAP = "listener.security.protocol.map"


@pytest.fixture
def node(request: pytest.FixtureRequest) -> Node:
    return adopt_all(request, make_nodes(scratch(request), dict(SMALL_JOURNAL)))[0]


def publish(node: Node, kind: str) -> None:
    node.advertised[kind], node.addresses[kind] = node.addresses[kind], f"0.0.0.0:{node.port_of(kind)}"


def refused(node: Node) -> str:
    status, said = refusal(node)
    assert status == 78, said
    return said


@pytest.mark.parametrize(("kind", "name"), [("wal", "BROKER"), ("raft", "CONTROLLER")])
def test_beside_logins_a_port_between_nodes_is_open_only_on_request(node: Node, kind: str, name: str):
    node.properties |= {MAP: "PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms": SHA_256}
    bootstrap(node)
    publish(node, kind)
    assert f"write {name}:PLAINTEXT" in refused(node)

    node.properties[MAP] += f",{name}:PLAINTEXT"
    node.spawn()
    logged(node, "a port between nodes lets anybody in")


def test_anonymous_clients_do_not_get_the_rights_of_nodes(node: Node):
    node.properties |= AUTHORIZER | {"super.users": "User:ANONYMOUS"}
    publish(node, "kafka")
    assert "no ACL would hold for the clients of PLAINTEXT" in refused(node)


def test_a_first_user_needs_a_listener_that_asks_for_it(node: Node):
    bootstrap(node)
    publish(node, "kafka")
    assert "no client is asked for a password" in refused(node)

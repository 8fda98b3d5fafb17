"""A mirror on three nodes that reach each other only over TLS, with logins and rights."""

import pytest

from mirror.moves import run
from security.acls import AUTHORIZER
from security.certificates import Authority
from security.logins import ADMIN, PLAIN, SHA_256, bootstrap, plain_users
from support.harness import SMALL
from support.nodes import Node, make_nodes
from support.serving import adopt_all, scratch

pytestmark = pytest.mark.chronik_only

OWN = {"username": "node", "password": "password-of-nodes"}
SETTINGS = (
    {
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,BROKER:SASL_SSL,CONTROLLER:SASL_SSL",
        "sasl.enabled.mechanisms": SHA_256,
        "listener.name.broker.sasl.enabled.mechanisms": PLAIN,
        "sasl.mechanism.inter.broker.protocol": PLAIN,
        "sasl.mechanism.controller.protocol": PLAIN,
        "super.users": f"User:node;User:{ADMIN.user}",
    }
    | plain_users({OWN["username"]: OWN["password"]}, "BROKER", **OWN)
    | plain_users({OWN["username"]: OWN["password"]}, "CONTROLLER", **OWN)
    | AUTHORIZER
    | SMALL
)


@pytest.fixture
def nodes(request: pytest.FixtureRequest) -> list[Node]:
    root = scratch(request)
    ca = Authority(root)
    settings = SETTINGS | ca.broker_properties(ca.server())
    # Cluster files have their values in double quotes.
    made = make_nodes(root, {key: value.replace('"', "'") for key, value in settings.items()})
    return adopt_all(request, made)


def test_a_promotion_reaches_the_leaders_on_other_nodes(nodes: list[Node], start_broker) -> None:
    source = start_broker(SMALL)
    run(source, "topic", "create", "orders", "--partitions", 3)
    for partition in range(3):
        run(source, "produce", "orders", "--partition", partition, f"order {partition}")
    for node in nodes:
        bootstrap(node)
        node.spawn()
    for node in nodes:
        node.wait_for_line("Kafka Server started")
    here = lambda *words: run(nodes[0], *words, login=ADMIN)[0]

    here("mirror", "create", "old", "--from", source.bootstrap)
    here("mirror", "status", "old", "--wait", "30s")
    rows = here("mirror", "status", "old", "--partitions").splitlines()[2:5]
    assert {it.split()[2] for it in rows} == {"1", "2", "3"}, rows
    here("mirror", "promote", "old", "--all")

    here("produce", "orders", "--partition", 0, "order 3")
    lines = here("consume", "orders", "--from-beginning", "--exit-at-end").splitlines()
    assert sorted(it.rpartition(" -> ")[2] for it in lines) == [f"order {it}" for it in range(4)]

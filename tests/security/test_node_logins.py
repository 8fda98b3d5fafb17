"""SASL between nodes."""

import socket

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from security.acls import AUTHORIZER
from security.certificates import Authority
from security.encrypted import logged
from security.logins import (
    ADMIN,
    FAILED,
    PATIENCE_S,
    PLAIN,
    SHA_256,
    SHA_512,
    Login,
    Session,
    bootstrap,
    plain_users,
    refusal,
    round_trip,
)
from support import wire
from support.codes import final_code
from support.deadline import wait_until
from support.harness import SMALL_JOURNAL, free_port
from support.metrics import scrape
from support.nodes import Node, make_nodes
from support.serving import adopt_all, scratch

pytestmark = pytest.mark.chronik_only

MAP = "listener.security.protocol.map"
NODE, GUEST = Login(PLAIN, "node", "password-of-nodes"), Login(PLAIN, "guest", "password-of-guest")
OWN = {"username": NODE.user, "password": NODE.secret}
VALUES = [b"first", b"x" * 900_000, b"last"]
SETTINGS = (
    {
        MAP: "PLAINTEXT:SASL_PLAINTEXT,BROKER:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": SHA_256,
        "listener.name.broker.sasl.enabled.mechanisms": PLAIN,
        "listener.name.broker.connections.max.reauth.ms": "1000",
        "sasl.mechanism.inter.broker.protocol": PLAIN,
        "sasl.mechanism.controller.protocol": PLAIN,
        "super.users": "User:node",
    }
    | plain_users({NODE.user: NODE.secret}, "BROKER", **OWN)
    | plain_users({GUEST.user: GUEST.secret}, "CONTROLLER", **OWN)
    | AUTHORIZER
    | SMALL_JOURNAL
)


@pytest.fixture
def nodes(request: pytest.FixtureRequest) -> list[Node]:
    # Cluster files have their values in double quotes.
    made = make_nodes(scratch(request), {key: value.replace('"', "'") for key, value in SETTINGS.items()})
    return adopt_all(request, made)


def create(address: str, config: dict, topic: str, replicas: list[int]) -> None:
    """Every replica has to have a record before it is acknowledged."""
    client = AdminClient(config | {"bootstrap.servers": address})
    new = NewTopic(topic, 1, replica_assignment=[replicas], config={"min.insync.replicas": str(len(replicas))})
    client.create_topics([new])[topic].result(PATIENCE_S)


@pytest.mark.gate
def test_nodes_log_in_to_each_other_and_let_nobody_else_in(nodes: list[Node], topic: str):
    first, second, third = nodes
    # Whoever comes in at the second node is served through tunnels. librdkafka begins only there: a client that knew
    # other nodes would drop them when this one names itself as the only broker.
    second.properties["chronik.forwarding.listeners"] = "PLAINTEXT"
    for node in nodes:
        bootstrap(node)
        node.spawn()
    for node in nodes:
        node.wait_for_line("Kafka Server started")
    create(second.bootstrap, ADMIN.librdkafka(), topic, [1, 3, 2])
    round_trip(second.bootstrap, topic, VALUES, ADMIN.librdkafka())
    repeated = 'chronik_logins_total{listener="BROKER",kind="repeated",result="success"}'
    wait_until("followers to log in again", PATIENCE_S, lambda: scrape(first)[repeated] >= 2)
    user = Login(SHA_256, "ann", "password-of-ann")
    Session(third).add_user(user)
    for node in nodes:
        assert final_code(lambda it=node: user.attempt(it.port).code, PATIENCE_S, {FAILED}) == 0
    assert "lets anybody in" not in first.stderr()

    for kind, listener in (("wal", "BROKER"), ("raft", "the raft listener")):
        # A Ping of the quorum.
        with wire.Connection(first.port_of(kind), PATIENCE_S) as connection:
            connection.send(10_000, 0, 1)
            assert connection.closed_by_peer()
        logged(first, "login failed", f"at {listener}", "came before the end of authentication")
        with socket.create_connection(("127.0.0.1", first.port_of(kind)), PATIENCE_S) as connection:
            connection.sendall((1 << 20).to_bytes(4))
            assert connection.recv(1) == b""
        assert Login(PLAIN, NODE.user, "wrong").attempt(first.port_of(kind)).code == FAILED
    with pytest.raises(ConnectionError):
        GUEST.attempt(first.port_of("raft"))
    logged(first, "User:guest lacks ClusterAction")

    third.kill9()
    key = "listener.name.controller.plain.sasl.jaas.config"
    third.properties[key] = third.properties[key].replace(NODE.secret, "outdated")
    third.spawn()
    logged(third, "login failed", "User:node", "the password is wrong")
    # Only the controller is sure to connect.
    is_told = lambda: any("refuses to authenticate node by PLAIN" in it.stderr() for it in (first, second))
    wait_until("the refusal of the third node", PATIENCE_S, is_told)
    assert third.stderr().count("Kafka Server started") == 1


@pytest.mark.parametrize(
    ("change", "status", "said"),
    [
        ({MAP: "PLAINTEXT:PLAINTEXT,BROKER:SASL_PLAINTEXT"}, 78, "add CONTROLLER"),
        ({MAP: "PLAINTEXT:PLAINTEXT", "security.inter.broker.protocol": "SASL_PLAINTEXT"}, 78, "has no authentication"),
        ({"sasl.mechanism.controller.protocol": SHA_256}, 2, "set sasl.mechanism.controller.protocol to PLAIN"),
        ({"sasl.mechanism.inter.broker.protocol": "OAUTHBEARER"}, 2, "No other mechanism is built"),
        ({"sasl.mechanism.inter.broker.protocol": SHA_512}, 78, "add it to sasl.enabled.mechanisms"),
        ({"super.users": ""}, 78, "add User:node to super.users"),
    ],
    ids=range(6),
)
def test_a_node_that_could_not_log_in_does_not_start(nodes: list[Node], change: dict, status: int, said: str):
    nodes[0].properties |= change
    found, words = refusal(nodes[0])
    assert (found, said in words) == (status, True), words


def test_a_listener_called_broker_does_not_replace_a_safer_one(new_broker):
    broker, quorum = new_broker(), free_port()
    broker.properties = {
        "node.id": "1",
        "controller.quorum.voters": f"1@localhost:{quorum},2@localhost:{free_port()}",
        "listeners": f"BROKER://127.0.0.1:{broker.port},REPL://127.0.0.1:{free_port()},CONTROLLER://127.0.0.1:{quorum}",
        "controller.listener.names": "CONTROLLER",
        MAP: "BROKER:PLAINTEXT,REPL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "REPL",
        "sasl.enabled.mechanisms": SHA_256,
    }
    status, said = refusal(broker)
    assert (status, "which is less protected" in said) == (78, True), said


def test_kafkas_keys_have_brokers_log_in_by_scram_over_tls(new_broker, tmp_path, topic: str):
    ca, quorum = Authority(tmp_path), free_port()
    common = ca.broker_properties(ca.server()) | SMALL_JOURNAL | plain_users({}, "CONTROLLER", **OWN)
    common |= {
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": f"1@localhost:{quorum}",
        MAP: "CONTROLLER:SASL_SSL,SASL_SSL:SASL_SSL",
        "security.inter.broker.protocol": "SASL_SSL",
        "sasl.enabled.mechanisms": SHA_256,
        "sasl.mechanism.inter.broker.protocol": SHA_256,
        "sasl.mechanism.controller.protocol": PLAIN,
        "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config": ADMIN.java()["sasl.jaas.config"],
    }
    controller = {"node.id": "1", "process.roles": "controller", "listeners": f"CONTROLLER://127.0.0.1:{quorum}"}
    servers = [new_broker(properties=common | controller)]
    for node_id in (2, 3):
        servers.append(new_broker(properties=common | {"node.id": str(node_id), "process.roles": "broker"}))
        servers[-1].properties["listeners"] = f"SASL_SSL://127.0.0.1:{servers[-1].port}"
    bootstrap(servers[0])
    for server in servers:
        server.spawn()
    for server in servers:
        logged(server, "Kafka Server started")
    config = ADMIN.librdkafka() | ca.librdkafka() | {"security.protocol": "SASL_SSL"}
    create(servers[1].bootstrap, config, topic, [2, 3])
    round_trip(servers[1].bootstrap, topic, VALUES, config)
    for server in reversed(servers):
        server.stop()

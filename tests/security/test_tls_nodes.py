"""TLS between nodes, from a cluster file and from Kafka's keys."""

import json
import ssl
import subprocess
import urllib.request

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from security.certificates import Authority
from security.encrypted import PATIENCE_S, connect, der, handshake, logged, read, round_trip, stalled
from security.encrypted_nodes import EncryptedNode, make_encrypted_nodes, start
from support import wire
from support.deadline import wait_until
from support.harness import HOST, SMALL_JOURNAL, free_port
from support.routes import add_forwarding_listener
from support.serving import adopt_all, scratch

pytestmark = pytest.mark.chronik_only

VALUES = [bytes([number]) * size for number, size in enumerate([10, 20_000, 900_000] * 3)]


@pytest.fixture
def nodes(request: pytest.FixtureRequest) -> list[EncryptedNode]:
    root = scratch(request)
    made = make_encrypted_nodes(root, Authority(root / "certificates"))
    adopt_all(request, [one.node for one in made])
    return made


def create(bootstrap: str, ca: Authority, topic: str, replicas: list[int]) -> AdminClient:
    client = AdminClient(ca.librdkafka() | {"bootstrap.servers": bootstrap})
    new = NewTopic(topic, 1, replica_assignment=[replicas], config={"min.insync.replicas": "2"})
    client.create_topics([new])[topic].result(PATIENCE_S)
    return client


@pytest.mark.gate
def test_a_cluster_file_with_stores_encrypts_every_port(nodes: list[EncryptedNode], topic: str):
    first, ca = nodes[0], nodes[0].ca
    # Whoever comes in at this address is served through tunnels.
    forwarding = f"{HOST}:{add_forwarding_listener(nodes[1].node, 'SSL')}"
    start(nodes)
    create(first.node.bootstrap, ca, topic, [1, 3, 2])
    round_trip(forwarding, topic, VALUES, ca)
    for kind, listener in (("wal", "BROKER"), ("raft", "raft listener")):
        with pytest.raises((ssl.SSLError, ConnectionError)), connect(first.ports[kind], ca.context()) as connection:
            connection.receive()
        logged(first.node, listener, "has shown no certificate")
        with stalled(first.ports[kind], wire.request(wire.API_VERSIONS, 0, 1)) as plain:
            assert plain.recv(1) == b""
        logged(first.node, listener, "it spoke plain text")

    renewed = [one.issue() for one in nodes]
    for one, certificate in zip(nodes, renewed):
        one.install(certificate)
    for one, certificate in zip(nodes, renewed):
        context = ca.context(certificate)
        for kind, port in one.ports.items():
            wait_until(f"{kind} to be renewed", PATIENCE_S, lambda: handshake(port, context) == der(certificate))  # noqa: B023

    # The records have reached the followers, and new links come about with the new certificates.
    first.node.kill9()
    assert read(nodes[2].node.bootstrap, topic, ca) == VALUES
    start([first])
    url = f"https://localhost:{first.ports['metrics']}/v1/cluster/status"

    def is_healed() -> bool:
        with urllib.request.urlopen(url, context=ca.context(), timeout=PATIENCE_S) as answer:
            return json.load(answer)["healed"]["ok"]

    wait_until("the cluster to heal", PATIENCE_S, is_healed)
    url = f"https://localhost:{nodes[2].ports['search']}/{topic}/_count"
    with urllib.request.urlopen(url, context=ca.context(), timeout=PATIENCE_S) as answer:
        assert json.load(answer)["count"] == len(VALUES)


def test_a_node_for_another_host_is_refused_until_it_is_renewed(nodes: list[EncryptedNode]):
    first, second, third = nodes
    third.install(third.issue(names="DNS:localhost"))
    for one in nodes:
        one.node.properties["formation.timeout.ms"] = "500"
    start([first, second])
    third.node.spawn()
    logged(third.node, "other nodes will refuse this one at 127.0.0.1")
    logs = lambda: first.node.stderr() + second.node.stderr()
    wait_until("a node to say what to do", PATIENCE_S, lambda: "keytool -ext SAN=IP:127.0.0.1" in logs())
    assert "Kafka Server started" not in third.node.stderr()
    third.install(third.issue())
    third.node.wait_for_line("Kafka Server started")


@pytest.mark.parametrize(
    ("options", "said"),
    [({"days": -1}, "has expired"), (None, "an issuer that is not in the truststore")],
    ids=["expired", "untrusted"],
)
def test_a_node_that_could_not_reach_itself_does_not_start(nodes: list[EncryptedNode], options: dict | None, said: str):
    one = nodes[0]
    one.install(one.issue(**options) if options else Authority(one.ca.folder, "/CN=Other CA").server())
    done = subprocess.run(one.node.command(), capture_output=True, text=True, timeout=PATIENCE_S)
    assert (done.returncode, said in done.stderr) == (78, True), done.stderr


def test_kafkas_keys_encrypt_between_a_controller_and_its_brokers(new_broker, tmp_path, topic: str):
    ca, quorum = Authority(tmp_path), free_port()
    own = ca.server()
    common = ca.broker_properties(own) | SMALL_JOURNAL | {"controller.listener.names": "CONTROLLER"}
    common |= {"controller.quorum.voters": f"1@localhost:{quorum}", "security.inter.broker.protocol": "SSL"}
    common |= {"listener.security.protocol.map": "CONTROLLER:SSL,SSL:SSL,PLAINTEXT:PLAINTEXT"}
    controller = {"node.id": "1", "process.roles": "controller", "listeners": f"CONTROLLER://127.0.0.1:{quorum}"}
    servers, ports = [new_broker(properties=common | controller)], [free_port(), free_port()]
    for node_id, port in zip((2, 3), ports):
        servers.append(new_broker(properties=common | {"node.id": str(node_id), "process.roles": "broker"}))
        servers[-1].properties["listeners"] = f"PLAINTEXT://127.0.0.1:{servers[-1].port},SSL://127.0.0.1:{port}"
    for server in servers:
        server.spawn()
    for server in servers:
        logged(server, "Kafka Server started")
    create(f"127.0.0.1:{ports[0]}", ca, topic, [2, 3])
    round_trip(f"127.0.0.1:{ports[0]}", topic, VALUES, ca)
    logged(servers[1], "other nodes get in through SSL without a certificate")
    with pytest.raises(ssl.SSLError), connect(quorum, ca.context()) as connection:
        connection.receive()
    for server in reversed(servers):
        server.stop()

"""ACLs on three nodes: each obeys them, also for the clients that it forwards, and after a start from a snapshot."""

import json
import struct
import urllib.request
from contextlib import ExitStack, closing

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from schemas.registries import Registry, basic, fixed
from security.acls import (
    AUTHORIZER,
    CLUSTER_REFUSED,
    EVERY_ACL,
    GROUP_REFUSED,
    TOPIC_REFUSED,
    TRANSACTION_REFUSED,
    Acl,
    User,
    grant,
    password,
    plain_users,
    revoke,
)
from security.certificates import Authority, Certificate
from security.encrypted import connect, logged, round_trip
from security.encrypted_nodes import make_encrypted_nodes
from security.encrypted_nodes import start as start_encrypted
from security.logins import plain_users as users_with_own
from support import wire
from support.batches import Batch
from support.codes import MOVING, UNDECIDED, final_code
from support.deadline import PATIENCE_S, wait_until
from support.exchange import Request
from support.harness import HOST, free_port
from support.metrics import scrape
from support.nodes import Node, make_nodes
from support.requests import ask, fetch, offsets_at, produce, topic
from support.routes import CALM
from support.serving import adopt, adopt_all, scratch

pytestmark = [pytest.mark.chronik_only, pytest.mark.kafka_tools]

USERS = ["root", "ann", "bob"]
PROTOCOLS = "listener.security.protocol.map"
SETTINGS = {
    "super.users": "User:root;User:node",
    PROTOCOLS: ",".join(f"{name}:SASL_PLAINTEXT" for name in ("LOGIN", "OUTSIDE", "BROKER", "CONTROLLER")),
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "listener.name.broker.connections.max.reauth.ms": "1000",
    "chronik.forwarding.listeners": "OUTSIDE",
    "chronik.journal.bytes": str(32 << 20),
    "metadata.log.max.snapshot.interval.ms": "100",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "1",
}
SETTINGS |= AUTHORIZER | CALM | plain_users("LOGIN", USERS) | plain_users("OUTSIDE", USERS)
for between in ("BROKER", "CONTROLLER"):
    SETTINGS |= users_with_own({"node": "node-of-tests"}, between, username="node", password="node-of-tests")
PARTITIONS = range(3)
TRANSACTIONAL = 16
REPORT = 10_021


@pytest.fixture
def nodes(request: pytest.FixtureRequest) -> list[Node]:
    """Not started. Each forwards for the clients of its `outside` port."""
    made = make_nodes(scratch(request), SETTINGS)
    for node in made:
        node.outside = free_port()
        del node.addresses["kafka"]
        node.peers[node.node_id].pop("kafka")
        listeners = f"LOGIN://{node.bootstrap},OUTSIDE://{HOST}:{node.outside}"
        node.properties |= {"listeners": listeners, "advertised.listeners": listeners}
    return adopt_all(request, made)


def start(nodes: list[Node]) -> None:
    for node in nodes:
        node.spawn()
    for node in nodes:
        node.wait_ready()


def wait_served(user: User, request: Request, *before: int) -> None:
    """A node may learn of a change a moment after another one has answered."""
    assert final_code(lambda: max(user.codes(request), default=0), PATIENCE_S, {*MOVING, *before}) == 0


def commit_twice(config: dict, name: str, partitions: int) -> None:
    """The second transaction begins only when all partitions have the markers of the first."""
    producer = Producer(config | {"transactional.id": "own"})
    producer.init_transactions(PATIENCE_S)
    for _ in range(2):
        producer.begin_transaction()
        for index in range(partitions):
            producer.produce(name, b"value", partition=index)
        producer.commit_transaction(PATIENCE_S)


@pytest.mark.gate
def test_every_node_obeys_the_acls_for_its_own_and_for_forwarded_clients(nodes: list[Node]):
    with ExitStack() as stack:

        def login(node: Node, name: str, port: int | None = None) -> User:
            user = stack.enter_context(closing(User(node, port or node.port, name)))
            user.patience_s = PATIENCE_S
            return user

        start(nodes)
        root = login(nodes[0], "root")
        spread = [
            {"partitionIndex": index, "brokerIds": [1 + (index + step) % 3 for step in range(3)]}
            for index in PARTITIONS
        ]
        wait_served(root, ask("CreateTopics", "", topics=[topic("t", -1, -1, assignments=spread)]), *UNDECIDED)
        for node, operation in zip(nodes, ("Write", "Read", "Describe"), strict=True):
            grant(login(node, "root"), Acl("ann", operation, "Topic", "t", host=HOST))
        grant(root, Acl("ann", "Read", "Group", "*"))
        assert login(nodes[1], "ann").codes(ask("DeleteAcls", "", filters=[EVERY_ACL])) == {CLUSTER_REFUSED}

        # The nodes are super users to each other. Their clients must not inherit that.
        ann, bob = (login(nodes[0], name, nodes[0].outside) for name in ("ann", "bob"))
        bob.admin = root
        root.ask("FindCoordinator", coordinatorKeys=["a"])
        for index, group in zip(PARTITIONS, "abc", strict=True):
            for request, refusal in (
                (produce("", "t", Batch(), partition=index), TOPIC_REFUSED),
                (fetch("", "t", partition=index), TOPIC_REFUSED),
                (offsets_at("", "t", -1, partition=index), TOPIC_REFUSED),
                (ask("OffsetFetch", "", groups=[{"groupId": group, "topics": None}]), GROUP_REFUSED),
            ):
                wait_served(ann, request, refusal)
                assert bob.codes(request) == {refusal}
        nodes[2].wait_for_line('"refused"', "User:bob", "Describe on Topic:t")

        # Not either when a tunnel logs in again: the followers' links, which do so too, serve as the clock.
        repeated = lambda: scrape(nodes[1])['chronik_logins_total{listener="BROKER",kind="repeated",result="success"}']
        before = repeated()

        def stays_refused() -> bool:
            assert bob.codes(offsets_at("", "t", -1, partition=1)) == {TOPIC_REFUSED}
            return repeated() >= before + 6

        wait_until("logins to be repeated", PATIENCE_S, stays_refused)

        # A batch needs the right on its transactional id. Questions and markers cross the logins between nodes.
        batch = Batch(attributes=TRANSACTIONAL, producer_id=1, producer_epoch=0, base_sequence=0)
        assert ann.codes(produce("", "t", batch, partition=1, transactionalId="own")) == {TRANSACTION_REFUSED}
        for node in nodes:
            grant(login(node, "root"), Acl("ann", "Write", "TransactionalId", "own"))
        as_ann = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "ann"}
        commit_twice(as_ann | {"sasl.password": password("ann"), "bootstrap.servers": nodes[0].bootstrap}, "t", 3)

        # The third node misses a deletion, and all start from snapshots.
        snapshots = lambda: {path for node in nodes[:2] for path in node.data_dir.glob("metadata/*.checkpoint")}
        nodes[2].stop()
        before = snapshots()
        revoke(root, "ann")
        grant(root, Acl("bob", "Read", "Topic", "t"))
        wait_until("new snapshots", PATIENCE_S, lambda: len({path.parent for path in snapshots() - before}) == 2)
        for node in nodes[:2]:
            node.kill9()
        start(nodes)
        for node in nodes:
            (resource,) = login(node, "root").ask("DescribeAcls", **EVERY_ACL)["resources"]
            assert [one["principal"] for one in resource["acls"]] == ["User:bob"]
            ann, bob = (login(node, name, node.outside) for name in ("ann", "bob"))
            ann.admin = bob
            assert ann.codes(fetch("", "t")) == {TOPIC_REFUSED}
            wait_served(bob, fetch("", "t"))


def test_only_a_node_opens_a_replication_stream(nodes: list[Node]):
    passwords = {name: password(name) for name in ("node", "ann")}
    for node in nodes:
        node.properties |= users_with_own(passwords, "BROKER", username="node", password=passwords["node"])
        del node.properties["listener.name.broker.connections.max.reauth.ms"]
    start(nodes)
    first, for_brokers = nodes[0], nodes[0].port_of("wal")
    # Node id, broker epoch, window, and the wish for a push. It names no partition.
    report = wire.request(REPORT, 0, 0, struct.pack(">iqi?", 9, 1, 1 << 20, True))

    with closing(User(first, first.port, "root")) as root:
        for port, name, reason in (
            (first.port, "root", "only the listener for brokers"),
            (first.outside, "root", "only the listener for brokers"),
            (for_brokers, "ann", "User:ann lacks ClusterAction"),
        ):
            with User(first, port, name, root).connect() as connection:
                connection.sock.sendall(report)
                assert connection.closed_by_peer()
            logged(first, "a replication stream is refused", reason)

        with wire.Connection(for_brokers, PATIENCE_S) as without_login:
            without_login.sock.sendall(report)
            assert without_login.closed_by_peer()

        # The same bytes leave a node's connection open.
        with User(first, for_brokers, "node", root).connect() as connection:
            connection.sock.sendall(report + wire.request(wire.API_VERSIONS, 0, 1))
            assert not connection.closed_by_peer()


def test_a_node_that_its_peers_would_refuse_says_which_line_is_missing(nodes: list[Node]):
    nodes[0].properties |= {"super.users": "User:root", PROTOCOLS: "LOGIN:SASL_PLAINTEXT,OUTSIDE:SASL_PLAINTEXT"}
    del nodes[0].properties["listener.name.broker.connections.max.reauth.ms"]
    assert nodes[0].refused_start() != 0
    assert "super.users=User:root;User:ANONYMOUS" in nodes[0].stderr()


def test_certificates_name_nodes_and_those_who_search(request: pytest.FixtureRequest):
    root = scratch(request)
    ca = Authority(root / "certificates")
    nodes = make_encrypted_nodes(root, ca)
    users = ";".join(f"User:CN={name}" for name in ("root", "node-1", "node-2", "node-3"))
    for one in nodes:
        one.node.properties |= AUTHORIZER | {"super.users": users, "ssl.client.auth": "required"}
        one.node.properties["transaction.state.log.num.partitions"] = "1"
        adopt(request, one.node)
    start_encrypted(nodes)
    first, (admin, ann) = nodes[0], (ca.issue(f"/CN={name}") for name in ("root", "ann"))

    # A certificate of the same authority does not make a node. These are a Ping and an introduction.
    for kind, key in (("raft", 10_000), ("wal", 10_020)):
        with connect(first.ports[kind], ca.context(ann)) as connection:
            connection.send(key, 0, 1, b"\x05User\x08CN=root\x02x")
            assert connection.closed_by_peer()
    logged(first.node, "User:CN=ann lacks ClusterAction")
    logged(first.node, "User:CN=ann may not forward requests")

    client = AdminClient(ca.librdkafka(admin) | {"bootstrap.servers": first.node.bootstrap})
    made = client.create_topics([NewTopic(name, 1, replica_assignment=[[2, 3, 1]]) for name in ("open", "shut")])
    for name, done in made.items():
        done.result(PATIENCE_S)
        round_trip(first.node.bootstrap, name, [b"needle"], ca, admin)
    rule = (ResourcePatternType.LITERAL, "User:CN=ann", HOST, AclOperation.READ, AclPermissionType.ALLOW)
    (done,) = client.create_acls([AclBinding(ResourceType.TOPIC, "open", *rule)]).values()
    done.result(PATIENCE_S)

    def found(own: Certificate) -> set[str]:
        url = f"https://localhost:{first.ports['search']}/*/_search?q=needle"
        with urllib.request.urlopen(url, context=ca.context(own), timeout=PATIENCE_S) as answer:
            return {hit["_index"] for hit in json.load(answer)["hits"]["hits"]}

    assert found(admin) == {"open", "shut"}
    assert wait_until("ann to find something", PATIENCE_S, lambda: found(ann)) == {"open"}

    # Questions and markers cross the encrypted links.
    (done,) = client.create_topics([NewTopic("spread", 3, replica_assignment=[[1], [2], [3]])]).values()
    done.result(PATIENCE_S)
    commit_twice(ca.librdkafka(admin) | {"bootstrap.servers": first.node.bootstrap}, "spread", 3)


def test_each_node_writes_schemas_in_its_own_name_for_callers_with_the_right(nodes: list[Node]):
    """Two of the nodes forward to the leader of the registry's topic."""
    registries = [Registry(node) for node in nodes]
    start(nodes)
    root, ann = (basic(user, password(user)) for user in ("root", "ann"))
    for number, registry in enumerate(registries, 1):
        assert registry.register(f"s{number}", fixed(number), **root) == number
        assert registry.error("POST /subjects/other/versions", fixed(9), **ann) == 40301

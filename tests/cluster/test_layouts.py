"""Kafka's ways of forming a cluster give the same brokers here. `CHRONIK_PEER=kafka` puts them to Apache Kafka."""

import re
import socket

import pytest

from cluster.kraft import (
    BOOTSTRAP,
    BOTH,
    BROKER,
    CONTROLLER,
    INITIAL,
    LATER,
    STANDALONE,
    VOTERS,
    KraftNode,
    Layout,
    MakeNodes,
    make_nodes,
)
from support import kafka_tools, wire
from support.commands import output_of
from support.deadline import PATIENCE_S, wait_until
from support.kafka_tools import require_jars
from support.serving import adopt_all, scratch

ONLY_VOTER = Layout([BOTH, BROKER, BROKER], VOTERS, [1])
FIRST_LISTED = Layout([BOTH] * 3, BOOTSTRAP, [1], [STANDALONE, LATER, LATER])
# Each layout with the nodes that are started, and the brokers that each of those with clients has in its Metadata.
LAYOUTS = {
    "static, combined": (Layout([BOTH] * 3, VOTERS, [1, 2, 3]), [1, 2, 3], {1, 2, 3}),
    "static, isolated": (Layout([CONTROLLER, BROKER, BROKER], VOTERS, [1]), [1, 2, 3], {2, 3}),
    "static, the only voter has both roles": (ONLY_VOTER, [1, 2, 3], {1, 2, 3}),
    "standalone, one node": (Layout([BOTH], BOOTSTRAP, [1], [STANDALONE]), [1], {1}),
    "standalone, all list the first": (FIRST_LISTED, [3, 2, 1], {1, 2, 3}),
    "standalone, one of the list is absent": (
        Layout([BOTH] * 3, BOOTSTRAP, [1, 2, 3], [STANDALONE, LATER, LATER]),
        [1, 2],
        {1, 2},
    ),
    "standalone, isolated": (
        Layout([CONTROLLER, CONTROLLER, BROKER], BOOTSTRAP, [1], [STANDALONE, LATER, LATER]),
        [1, 2, 3],
        {3},
    ),
    "initial controllers, combined": (Layout([BOTH] * 3, BOOTSTRAP, [1, 2, 3], [INITIAL] * 3), [1, 2, 3], {1, 2, 3}),
    "initial controllers, isolated": (
        Layout([CONTROLLER, CONTROLLER, BROKER], BOOTSTRAP, [1, 2], [INITIAL, INITIAL, LATER]),
        [1, 2, 3],
        {3},
    ),
}
CONFIG = 78
DESCRIBE_CLUSTER = 60


@pytest.fixture
def lay_out(request: pytest.FixtureRequest) -> MakeNodes:
    return lambda layout: adopt_all(request, make_nodes(scratch(request), layout))


def form(nodes: list[KraftNode], brokers: set[int]) -> None:
    for node in nodes:
        if node.process is None:
            node.spawn()
    for node in (one for one in nodes if BROKER in one.roles):
        node.wait_ready()
        knows_all = lambda node=node: set(node.brokers()) == brokers
        wait_until(f"node {node.node_id} to know {brokers}", PATIENCE_S, knows_all)


def leave_standalone_data(node: KraftNode) -> None:
    listed = node.properties
    node.properties = {key: value for key, value in listed.items() if key not in (VOTERS, BOOTSTRAP)}
    node.start()
    output_of(node.bootstrap, "produce", "kept", "record")
    node.kill9()
    node.properties = listed


def kept(node: KraftNode) -> str:
    return output_of(node.bootstrap, "consume", "kept", "--from-beginning", "-n", "1").split()[-1]


@pytest.mark.parametrize("name", LAYOUTS)
@pytest.mark.gate
def test_metadata_has_the_brokers_of_the_layout(lay_out: MakeNodes, name: str, record_property):
    layout, started, brokers = LAYOUTS[name]
    nodes = lay_out(layout)
    form([nodes[node_id - 1] for node_id in started], brokers)
    record_property(name, f"brokers {sorted(nodes[max(brokers) - 1].brokers())}")


def test_a_node_with_both_roles_that_the_only_voter_leaves_out_is_refused(lay_out: MakeNodes):
    left_out = lay_out(Layout([BOTH, BOTH], VOTERS, [1]))[1]
    assert left_out.refused_start() > 0
    assert VOTERS in left_out.stderr()


def test_a_port_without_a_host_is_advertised_under_the_name_of_the_machine(lay_out: MakeNodes, record_property):
    (node,) = lay_out(Layout([BOTH], VOTERS, [1]))
    node.properties["advertised.listeners"] = f"PLAINTEXT://:{node.port}"
    form([node], {1})
    assert socket.gethostbyname(node.brokers()[1]) == socket.gethostbyname(socket.gethostname())
    record_property("advertised without a host", node.brokers()[1])


@pytest.mark.kafka_tools
def test_kafkas_tools_describe_the_controllers_at_their_own_port(lay_out: MakeNodes, record_property):
    require_jars()
    controller, broker = nodes = lay_out(Layout([CONTROLLER, BROKER], VOTERS, [1]))
    form(nodes, {2})
    at = ["--bootstrap-controller", controller.quorum]

    endpoints = kafka_tools.run_tool("org.apache.kafka.tools.ClusterTool", "list-endpoints", *at)
    rows = [line.split() for line in endpoints.splitlines()[1:]]
    assert [(row[0], row[2], row[-1]) for row in rows] == [("1", str(controller.quorum_port), "controller")]
    record_property("list-endpoints", rows)
    status = kafka_tools.run_tool("org.apache.kafka.tools.MetadataQuorumCommand", *at, "describe", "--status")
    assert re.search(r"LeaderId:\s+1\n", status) and re.search(f'CurrentObservers:.*"id": {broker.node_id}', status)


@pytest.mark.chronik_only
def test_a_standalone_server_keeps_its_data_as_the_only_voter(lay_out: MakeNodes):
    first, *_ = nodes = lay_out(ONLY_VOTER)
    leave_standalone_data(first)
    first.start()
    assert "is now the first node of cluster" in first.stderr()
    first.kill9()
    form(nodes, {1, 2, 3})
    assert kept(nodes[2]) == "record"


@pytest.mark.chronik_only
def test_a_standalone_server_whose_list_names_another_node_is_refused_and_keeps_its_data(lay_out: MakeNodes):
    second = lay_out(FIRST_LISTED)[1]
    leave_standalone_data(second)
    assert second.refused_start() == CONFIG
    assert "that of a standalone server" in second.tail(1)

    del second.properties[BOOTSTRAP]
    second.start()
    assert kept(second) == "record"


@pytest.mark.chronik_only
@pytest.mark.parametrize("obstacle", ["port", "rights"])
def test_the_only_voter_that_can_not_be_a_node_serves_alone_and_says_why(lay_out: MakeNodes, obstacle: str):
    first = lay_out(ONLY_VOTER)[0]
    with socket.socket() as other:
        if obstacle == "port":
            other.bind((first.host, first.quorum_port))
            other.listen()
        else:
            first.properties["authorizer.class.name"] = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
        first.start()
    (line,) = [line for line in first.stderr().splitlines() if "no other node can join it" in line]
    assert {"port": "E0107", "rights": "super.users"}[obstacle] in line


@pytest.mark.chronik_only
def test_the_port_of_the_quorum_tells_tools_what_it_serves(lay_out: MakeNodes):
    first = lay_out(ONLY_VOTER)[0]
    first.start()
    served = wire.api_versions(first.quorum_port, PATIENCE_S)
    assert wire.METADATA not in served
    for api_key in served:
        with wire.Connection(first.quorum_port, PATIENCE_S) as connection:
            connection.send(api_key, 1, 1, b"\xff" * 7)
            if api_key != wire.API_VERSIONS:
                assert connection.closed_by_peer()
    assert first.brokers()


@pytest.mark.chronik_only
@pytest.mark.kafka_tools
def test_a_tool_logs_in_before_the_controllers_are_described(lay_out: MakeNodes):
    require_jars()
    first = lay_out(ONLY_VOTER)[0]
    module = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="secret"'
    first.properties |= {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
        "listener.name.controller.plain.sasl.jaas.config": f'{module} user_node="secret";',
    }
    first.start()
    with wire.Connection(first.quorum_port, PATIENCE_S) as connection:
        connection.send(DESCRIBE_CLUSTER, 1, 1, b"\0\0\2\0")
        assert connection.closed_by_peer()

    login = first.root / "client.properties"
    login.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={module};\n")
    at = ["--bootstrap-controller", first.quorum, "--command-config", login]
    assert "metadata.version" in kafka_tools.run_tool("org.apache.kafka.tools.FeatureCommand", *at, "describe")

"""Who belongs to a cluster and who votes, as DescribeQuorum and UnregisterBroker say it."""

import re
import subprocess

from support.codes import UNDECIDED
from support.deadline import PATIENCE_S, wait_until
from support.harness import HOST, ChronikBroker, server_binary, write_properties
from support.messages import ask_once
from support.nodes import Node

INVALID_REQUEST, NOT_REGISTERED = 42, 102
IMPATIENT = {"formation.timeout.ms": "500"}


def quorum(node: Node) -> list[dict[int, int]]:
    """The log ends of the voters, and those of the observers."""
    asked = [{"topicName": "__cluster_metadata", "partitions": [{"partitionIndex": 0}]}]
    (state,) = ask_once(node.port, "DescribeQuorum", 0, topics=asked)["topics"][0]["partitions"]
    return [{one["replicaId"]: one["logEndOffset"] for one in state[role]} for role in ("currentVoters", "observers")]


def wait_for_quorum(asked: Node, members: list[Node], voters: int) -> None:
    """Waits until exactly these nodes are members, all with the same log end, and so many of them vote."""

    def holds() -> bool:
        voting, observing = quorum(asked)
        ends = voting | observing
        is_level = min(ends.values()) == max(ends.values()) > 0
        return is_level and len(voting) == voters and set(ends) == {one.node_id for one in members}

    wait_until(f"{len(members)} members, {voters} of them voters", PATIENCE_S, holds)


def unregister(asked: Node, node_id: int) -> tuple[int, str]:
    """Error code and message of the controller."""

    def decided() -> tuple[int, str] | None:
        answer = ask_once(asked.port, "UnregisterBroker", 0, brokerId=node_id)
        return None if answer["errorCode"] in UNDECIDED else (answer["errorCode"], answer["errorMessage"] or "")

    return wait_until("a controller to decide", PATIENCE_S, decided)


def wait_retired(node: Node) -> None:
    node.wait_for_line(f"node {node.node_id} was removed")
    node.wait_stopped()


def recover(node: Node, *flags: str, through: tuple[str, ...] = ()) -> subprocess.CompletedProcess:
    command = [*through, server_binary(), "cluster", "recover", "--config", node.root / "node.toml", *flags]
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)


def cluster_id(node: Node) -> str:
    return re.search("cluster.id=(.*)", (node.data_dir / "meta.properties").read_text())[1]


def start_standalone(node: Node) -> None:
    """One life without the cluster file, with the same port and directory."""
    node.command = lambda: ChronikBroker.command(node)
    try:
        node.start()
    finally:
        del node.command


def configure_as_kafka(node: Node, controllers: list[Node], style: str, roles: str = "broker,controller") -> None:
    """From now on the node starts from Kafka's keys: `voters` or `bootstrap` in a file, or voters in `environment`."""
    listeners = {"broker": f"PLAINTEXT://{node.bootstrap}", "controller": f"CONTROLLER://{node.addresses['raft']}"}
    keys = node.properties | {
        "node.id": str(node.node_id),
        "process.roles": roles,
        "listeners": ",".join(listeners[role] for role in roles.split(",")),
        "controller.listener.names": "CONTROLLER",
        "log.dirs": str(node.data_dir),
        "metrics.listener": f"{HOST}:{node.metrics_port}",
    }
    if style == "bootstrap":
        keys["controller.quorum.bootstrap.servers"] = ",".join(one.addresses["raft"] for one in controllers)
    else:
        keys["controller.quorum.voters"] = ",".join(f"{one.node_id}@{one.addresses['raft']}" for one in controllers)
    if style == "environment":
        variables = [f"KAFKA_{key.upper().replace('.', '_')}={value}" for key, value in keys.items()]
        node.command = lambda: ["env", "CLUSTER_ID=4L6g3nShT-eMCtK--X86sw", *variables, str(server_binary()), "start"]
    else:
        path = write_properties(node.root / "server.properties", keys)
        node.command = lambda: [str(server_binary()), "start", "--config", str(path)]

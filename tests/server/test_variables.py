"""Servers that are started as Kafka's images are, and what they tell of themselves."""

import json
import re
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka.admin import ConfigResource, ResourceType

from support.admin import admin, create_topic
from support.deadline import wait_until
from support.harness import REPOSITORY, Broker, die_with_parent, free_port, server_binary

pytestmark = pytest.mark.chronik_only

PATIENCE_S = 90.0
STARTED = "Kafka Server started"
CLUSTER_ID = "abcdefghijklmnopqrstuv"


class Container(Broker):
    """Has only variables, and keeps stdout apart from stderr."""

    def run(self, variables: dict[str, str]) -> None:
        own = {"container": "oci", "CHRONIK_BIND_ALL_ENABLE": "true"}
        own |= {"CHRONIK_METRICS_PORT": "0", "CHRONIK_JOURNAL_BYTES": str(32 << 20)}
        with self.log_path.open("ab") as log, (self.root / "stdout").open("ab") as out:
            options = {"stdout": out, "stderr": log, "preexec_fn": die_with_parent}
            self.process = subprocess.Popen([server_binary(), "start"], cwd=self.root, env=own | variables, **options)

    def has_started(self) -> bool:
        """Returns once it has started or ended."""
        wait_until("the start", PATIENCE_S, lambda: STARTED in self.stderr() or self.process.poll() is not None)
        return self.process.poll() is None


@pytest.fixture
def new_container(tmp_path: Path) -> Iterator[Callable[[], Container]]:
    with ExitStack() as containers:

        def make() -> Container:
            made = Container(tmp_path / str(len(list(tmp_path.iterdir()))))
            containers.callback(lambda: made.process and made.kill9())
            return made

        yield make


def test_the_variables_of_bitnamis_image_make_one_cluster(new_container):
    nodes, ports = [new_container() for _ in range(3)], [free_port() for _ in range(3)]
    for node_id, node in enumerate(nodes):
        keys = {
            "NODE_ID": str(node_id),
            "PROCESS_ROLES": "controller,broker",
            "CONTROLLER_QUORUM_VOTERS": ",".join(f"{n}@127.0.0.1:{port}" for n, port in enumerate(ports)),
            "LISTENERS": f"PLAINTEXT://{node.bootstrap},CONTROLLER://127.0.0.1:{ports[node_id]}",
            "LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        }
        variables = {f"KAFKA_CFG_{name}": value for name, value in keys.items()}
        node.run(variables | {"KAFKA_KRAFT_CLUSTER_ID": CLUSTER_ID, "CHRONIK_KAFKA_PORT": str(node.port)})
    assert all(node.has_started() and CLUSTER_ID in node.stderr() for node in nodes), nodes[0].tail()
    brokers = lambda: set(admin(nodes[0].bootstrap).list_topics(timeout=PATIENCE_S).brokers)
    wait_until("three brokers", PATIENCE_S, lambda: brokers() == {0, 1, 2})


@pytest.mark.gate
@pytest.mark.parametrize(
    ("variable", "value", "said"),
    [
        ("CHRONIK_CONFIG", "../blank.properties", "is empty"),
        ("KAFKA_CONTROLLER_QUORUM_VOTERS", "", "is empty"),
        ("KAFKA_LOG_DIRS", "${DATA}", "placeholder"),
    ],
)
def test_what_a_failed_template_leaves_is_refused(new_container, tmp_path: Path, variable: str, value: str, said: str):
    (tmp_path / "blank.properties").write_text("\n")
    server = new_container()
    server.run({variable: value, "CHRONIK_KAFKA_PORT": "0"})
    assert not server.has_started()
    assert server.process.returncode == 78 and said in server.stderr()


@pytest.mark.gate
def test_the_advertised_port_is_listened_on(new_container):
    server = new_container()
    server.run({"KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://{server.bootstrap}"})
    server.wait_ready()
    create_topic(server.bootstrap, "reached")


@pytest.mark.gate
def test_a_container_tells_of_its_start_on_stdout(new_container):
    server = new_container()
    server.run({"CHRONIK_KAFKA_PORT": "0"})
    assert server.has_started()
    server.stop()
    recovered, started = [json.loads(line)["message"] for line in (server.root / "stdout").read_text().splitlines()]
    assert recovered.endswith("from RECOVERY to RUNNING") and started.endswith(STARTED)


@pytest.mark.gate
def test_the_version_ends_with_the_commit():
    line = subprocess.check_output([server_binary(), "--version"], text=True)
    found = re.fullmatch(r"chronik-server \S+ \(Kafka protocol [\d.]+\) commit (\w+)(-dirty)?\n", line)
    assert found, line
    if (REPOSITORY / ".git").exists():
        subprocess.run(["git", "-C", REPOSITORY, "cat-file", "-e", found[1]], check=True)


@pytest.mark.gate
def test_the_manual_keeps_every_own_key_of_a_topic_from_mirror_maker(broker, topic: str):
    page = (REPOSITORY / "docs/operate/backup.md").read_text()
    (listed,) = re.findall(r"^config\.properties\.exclude=(.*)$", page, re.M)
    create_topic(broker.bootstrap, topic)
    client, resource = admin(broker.bootstrap), ConfigResource(ResourceType.TOPIC, topic)
    own = [key for key in client.describe_configs([resource])[resource].result(PATIENCE_S) if "chronik" in key]
    assert own and all(re.fullmatch(listed.replace(",", "|"), key) for key in own)

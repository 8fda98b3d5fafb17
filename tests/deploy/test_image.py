"""The image, started as Testcontainers and the compose files of Apache Kafka start theirs.

Unlike in test_podman.py, no container engine takes part. The last stage of the Dockerfile is carried out in a
scratch root, with the binary under test in the place of the first stage.
"""

import json
import re
import shutil
from signal import SIGKILL, SIGTERM

import pytest

from deploy.scratch_root import PATIENCE_S, ScratchRoot, connect
from security.certificates import Authority
from support.deadline import wait_until
from support.harness import REPOSITORY, server_binary

pytestmark = [pytest.mark.chronik_only, pytest.mark.root, pytest.mark.usefixtures("kcat")]

IMAGE = REPOSITORY / "deploy/image"
LAST_STAGE = (IMAGE / "Dockerfile").read_text().replace("\\\n", "").rpartition("\nFROM ")[2]
INSTRUCTIONS = re.findall(r"^([A-Z]+) (.*)$", LAST_STAGE, re.MULTILINE)
COMMAND = json.loads(dict(INSTRUCTIONS)["CMD"])
(HEALTH_CHECK,) = json.loads(dict(INSTRUCTIONS)["HEALTHCHECK"].partition(" CMD ")[2])
PACKAGES = " ".join(re.findall(r"apt-get install (?:--\S+ )*([^&]*)", LAST_STAGE)).split()

# What Testcontainers waits for in Java and Go, and in Python.
RUNNING, STARTED = "Transitioning from RECOVERY to RUNNING", "Kafka Server started"
KRAFT = {
    "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1",
    "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "1",
}
TESTCONTAINERS = KRAFT | {
    "KAFKA_NODE_ID": "1",
    "KAFKA_BROKER_ID": "1",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9094",
    "KAFKA_LISTENERS": "CONTROLLER://0.0.0.0:9094,BROKER://:9093,PLAINTEXT://0.0.0.0:9092",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
    "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:9092,BROKER://broker:9093",
    "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "1",
    "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": str(2**63 - 1),
}
START_SCRIPTS = {
    "apache": "/etc/kafka/docker/run",
    "confluent": "/etc/confluent/docker/run",
    "confluent-edited": """
        cd /etc/confluent/docker; . ./bash-config
        sed -i /ZOOKEEPER/d configure; echo kafka-storage format >>configure; echo >ensure
        ./configure; ./launch""",
}


def build(root: ScratchRoot) -> ScratchRoot:
    for instruction, rest in INSTRUCTIONS:
        match instruction, rest.split():
            case "COPY", ["--from=build", _, target]:
                shutil.copy(server_binary(), root.path(target))
            case "COPY", [source, target]:
                shutil.copytree(REPOSITORY / source, root.path(target))
            case "RUN", ["apt-get", *_]:
                # There is no network. The root has the packages of this machine.
                root.run(f"dpkg --status {' '.join(PACKAGES)}")
            case "RUN", _:
                root.run(rest)
            case "ENV", pairs:
                root.environment |= dict(pair.split("=") for pair in pairs)
            case "USER", _:
                root.user, root.group = rest.split(":")
            case "WORKDIR", _:
                root.directory = rest
            case _:
                assert instruction in {"VOLUME", "EXPOSE", "HEALTHCHECK", "CMD"}, f"{instruction} is not carried out"
    return root


def kafkas_compose(count: int) -> dict[str, dict[str, str]]:
    """The settings of Kafka's plaintext examples, by host name."""
    ids = range(1, count + 1)
    common = KRAFT | {
        "KAFKA_CONTROLLER_QUORUM_VOTERS": ",".join(f"{n}@kafka-{n}:9093" for n in ids),
        "KAFKA_LISTENERS": "PLAINTEXT://:19092,CONTROLLER://:9093,PLAINTEXT_HOST://:9092",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
        "KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR": "1",
        "KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR": "1",
        "KAFKA_LOG_DIRS": "/tmp/kraft-combined-logs",
    }
    advertised = lambda n: f"PLAINTEXT://kafka-{n}:19092,PLAINTEXT_HOST://localhost:{n + 1}9092"
    return {f"kafka-{n}": common | {"KAFKA_NODE_ID": str(n), "KAFKA_ADVERTISED_LISTENERS": advertised(n)} for n in ids}


def kafkas_isolated_compose() -> dict[str, dict[str, str]]:
    """Three controllers, and three brokers that do not vote."""
    voters = {"KAFKA_CONTROLLER_QUORUM_VOTERS": ",".join(f"{n}@controller-{n}:9093" for n in (1, 2, 3))}
    services = {}
    for n, combined in enumerate(kafkas_compose(3).values(), 1):
        services[f"kafka-{n}"] = (
            combined
            | voters
            | {
                "KAFKA_NODE_ID": str(n + 3),
                "KAFKA_PROCESS_ROLES": "broker",
                "KAFKA_LISTENERS": "PLAINTEXT://:19092,PLAINTEXT_HOST://:9092",
            }
        )
        del combined["KAFKA_ADVERTISED_LISTENERS"], combined["KAFKA_LISTENER_SECURITY_PROTOCOL_MAP"]
        del combined["KAFKA_INTER_BROKER_LISTENER_NAME"]
        controller = {"KAFKA_PROCESS_ROLES": "controller", "KAFKA_LISTENERS": "CONTROLLER://:9093"}
        services[f"controller-{n}"] = combined | voters | controller
    return services


def own_compose() -> dict[str, dict[str, str]]:
    common, *services = re.split(r"^  (node-\d):$", (IMAGE / "compose.yml").read_text(), flags=re.MULTILINE)
    variables = lambda text: dict(re.findall(r"(KAFKA_\w+): (.*)", text))
    return {name: variables(common + own) for name, own in zip(services[::2], services[1::2])}


def wait_healthy(root: ScratchRoot) -> None:
    root.wait_for_line(STARTED)
    wait_until("the health check", PATIENCE_S, lambda: root.attempt(HEALTH_CHECK).returncode == 0)


def round_trip(root: ScratchRoot, address: str) -> None:
    root.run(f"echo hello | kcat -b {address} -P -t events")
    assert root.run(f"kcat -b {address} -X auto.offset.reset=earliest -c 1 -G readers events") == "hello\n"


def test_without_settings_the_records_are_in_the_volume(new_root):
    root = build(new_root("broker"))
    assert root.attempt(HEALTH_CHECK).returncode == 1
    root.start(COMMAND, {})
    wait_healthy(root)
    root.run("echo hello | chronik produce events")
    assert root.path(dict(INSTRUCTIONS)["VOLUME"] + "/meta.properties").stat().st_uid == 1000
    root.stop(SIGKILL)
    root.start(COMMAND, {})
    wait_healthy(root)
    connect([root])
    assert root.run("kcat -b broker -C -t events -c 1") == "hello\n"
    assert root.stop(SIGTERM) == 0


def test_variables_are_stronger_than_a_mounted_file(new_root):
    root = build(new_root("broker"))
    root.path("/mnt/shared/config/server.properties").write_text("node.id=5\nlisteners=PLAINTEXT://localhost:7000\n")
    root.start(COMMAND, {"KAFKA_NODE_ID": "6"})
    wait_healthy(root)
    assert "broker 6 at localhost:7000" in root.run("kcat -b localhost:7000 -m 60 -L")


def test_a_variable_with_a_dash_in_its_name_counts(new_root):
    root = build(new_root("broker"))
    authority = Authority(root.path("/tmp/certificates"))
    own = authority.server()
    root.run("chmod -R a+rX /tmp/certificates", as_root=True)
    ca, pem = (f"/tmp/certificates/{path.name}" for path in (authority.root.certificate, own.pem))
    variables = {
        "KAFKA_LISTENERS": "MY-SSL://localhost:9092",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "MY-SSL:SSL",
        "KAFKA_LISTENER_NAME_MY-SSL_SSL_CLIENT_AUTH": "required",
        "KAFKA_SSL_KEYSTORE_LOCATION": pem,
        "KAFKA_SSL_TRUSTSTORE_LOCATION": ca,
    }
    root.start(COMMAND, variables)
    root.wait_for_line(STARTED)
    root.run(f"printf '%s\\n' security.protocol=SSL ssl.truststore.location={ca} >/tmp/client")
    listing = "chronik topic list --command-config /tmp/client"
    assert "certificate" in root.attempt(listing).stderr
    root.run(f"echo ssl.keystore.location={pem} >>/tmp/client; {listing}")


@pytest.mark.parametrize("client_auth", ["none", "required"])
def test_the_health_check_works_with_tls_on_any_port(new_root, client_auth: str):
    root = build(new_root("broker"))
    authority = Authority(root.path("/tmp/certificates"))
    variables = {
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:PLAINTEXT,METRICS:SSL",
        "KAFKA_SSL_CLIENT_AUTH": client_auth,
        "KAFKA_SSL_KEYSTORE_LOCATION": f"/tmp/certificates/{authority.server().pem.name}",
        "KAFKA_SSL_TRUSTSTORE_LOCATION": f"/tmp/certificates/{authority.root.certificate.name}",
    }
    root.run("chmod -R a+rX /tmp/certificates", as_root=True)
    root.start([*COMMAND, "--metrics-port=7000"], variables)
    wait_healthy(root)
    assert json.loads(root.run(HEALTH_CHECK)) == {"status": "ok", "reasons": []}
    root.stop(SIGKILL)
    assert root.attempt(HEALTH_CHECK).returncode == 1


def test_the_health_check_says_why_a_node_is_not_ready(new_root):
    root = build(new_root("node-1"))
    connect([root])
    root.start(COMMAND, own_compose()["node-1"])
    wait_until("an answer", PATIENCE_S, lambda: "reasons" in root.attempt(HEALTH_CHECK).stdout)
    done = root.attempt(HEALTH_CHECK)
    assert done.returncode == 1 and json.loads(done.stdout)["reasons"]


def test_the_image_has_the_authorities_of_the_web():
    assert "ca-certificates" in PACKAGES


def test_testcontainers_for_rust_writes_its_script_and_reads_stdout(new_root):
    root, script = build(new_root("broker")), "/opt/kafka/testcontainers_start.sh"
    connect([root])
    root.run(f"echo /etc/kafka/docker/run >{script}; chmod 755 {script}")
    root.start(["bash", "-c", f"{script} 2>/dev/null"], TESTCONTAINERS)
    root.wait_for_line(STARTED)
    round_trip(root, "localhost:9092")


@pytest.mark.parametrize("script", START_SCRIPTS)
def test_the_start_scripts_of_testcontainers_work(new_root, script):
    root = build(new_root("broker"))
    connect([root])
    root.start(["bash", "-c", START_SCRIPTS[script]], TESTCONTAINERS)
    root.wait_for_line(RUNNING)
    round_trip(root, "localhost:9092")
    assert "broker 1 at broker:9093" in root.run("kcat -b broker:9093 -m 60 -L")
    assert STARTED in root.log()


@pytest.mark.parametrize(
    "services",
    [kafkas_compose(1), kafkas_compose(3), kafkas_isolated_compose()],
    ids=["single", "combined", "isolated"],
)
def test_the_settings_of_compose_files_work(new_root, services):
    roots = [build(new_root(name)) for name in services]
    connect(roots)
    for root in roots:
        root.start(COMMAND, services[root.name])
    for root in roots:
        wait_healthy(root)
    # A published port leads to 9092, where clients have to be told the published ports.
    published = set(re.findall(r"localhost:\d+", str(services)))
    told = lambda: {one["name"] for one in json.loads(roots[0].run("kcat -b localhost:9092 -m 60 -LJ"))["brokers"]}
    wait_until(f"the brokers {published}", PATIENCE_S, lambda: told() == published)
    round_trip(roots[-1], f"{roots[0].name}:19092")
    assert [root.stop(SIGTERM) for root in roots] == [0] * len(roots)

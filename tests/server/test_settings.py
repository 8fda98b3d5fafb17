"""What a server makes of its settings: files written for Kafka, where it listens, and whose directory it is given."""

import socket
import subprocess
from pathlib import Path

import pytest

from support import wire
from support.deadline import wait_until
from support.harness import REPOSITORY, ChronikBroker, free_port

pytestmark = [pytest.mark.chronik_only, pytest.mark.gate]

COMMAND_DEADLINE_S = 20.0
# The settings of the file that Kafka comes with for one node.
KAFKAS_FILE = Path(__file__).with_name("kafka-4.3.1-server.properties")
PLUG_IN_KEYS = {
    "client.quota.callback.static.produce": "1000000",
    "cruise.control.metrics.reporter.bootstrap.servers": "localhost:9092",
    "listener.name.plaintext.opa.authorizer.url": "http://localhost:8181",
}
# 127.0.0.2 is this machine as well, and no server for 127.0.0.1 alone answers there.
OTHER_ADDRESS = "127.0.0.2"


def answers(host: str, port: int) -> bool:
    """Whether somebody accepts connections there."""
    try:
        with socket.create_connection((host, port), timeout=COMMAND_DEADLINE_S):
            return True
    except ConnectionRefusedError:
        return False


def has_ipv6() -> bool:
    with socket.socket(socket.AF_INET6) as probe:
        try:
            probe.bind(("::1", 0))
        except OSError:
            return False
        return True


def wait_for(broker: ChronikBroker, line: str) -> None:
    """Clients are served a moment before the server says so."""
    wait_until(line, COMMAND_DEADLINE_S, lambda: line in broker.stderr())


def refusal(broker: ChronikBroker) -> str:
    refused = subprocess.run(broker.command(), capture_output=True, text=True, timeout=COMMAND_DEADLINE_S)
    assert refused.returncode > 0, refused
    return refused.stderr


def test_kafkas_own_file_starts_a_server(new_broker):
    broker = new_broker()
    path = broker.root / KAFKAS_FILE.name
    path.write_text(KAFKAS_FILE.read_text().replace(":9093", f":{free_port()}"))
    broker.extra_args = ["--config", str(path)]

    broker.start()

    assert wire.api_versions(broker.port)
    (idle,) = [line for line in broker.stderr().splitlines() if "accepted without effect" in line]
    for key in ("num.network.threads", "num.io.threads"):
        assert key in idle
    assert "log.retention.hours" not in idle and "share.coordinator.state.topic.min.isr" not in idle


def test_keys_of_plug_ins_are_warned_of(new_broker):
    broker = new_broker(properties=PLUG_IN_KEYS)

    broker.start()

    (warning,) = [line for line in broker.stderr().splitlines() if "WARN" in line and "plug-ins" in line]
    for key in PLUG_IN_KEYS:
        assert key in warning


def test_a_class_for_quotas_is_refused_with_the_command_that_sets_them(new_broker):
    assert "chronik quota set" in refusal(new_broker(properties={"client.quota.callback.class": "a.b.C"}))


def test_a_misspelt_key_of_a_listener_is_refused(new_broker):
    broker = new_broker(properties={"listener.name.plaintext.max.conections": "5"})

    assert "did you mean listener.name.plaintext.max.connections?" in refusal(broker)


@pytest.mark.parametrize("name", ["KAFKA_LOG_RETENTION_HOUR", "CHRONIK_LOG_RETENTON_MS", "KAFKA_RETENTION_MS"])
def test_a_misspelt_variable_is_refused(new_broker, name: str):
    broker = new_broker()
    broker.variables[name] = "-1"

    assert broker.refused_start() == 78
    assert name in broker.tail(1) and "log.retention." in broker.tail(1)


def test_the_directory_of_a_kafka_is_not_touched(new_broker):
    broker = new_broker()
    broker.data_dir.mkdir()
    meta = broker.data_dir / "meta.properties"
    meta.write_text("#\nversion=1\nnode.id=1\ndirectory.id=CLOKAJM3RNud4fmhp2IS_Q\ncluster.id=3GPEY5lQTpuQQgUZ3kAVzw\n")
    before = meta.read_text()

    refused = refusal(broker)

    assert "data directory of Apache Kafka" in refused and "--data-dir" in refused, refused
    assert meta.read_text() == before


@pytest.mark.parametrize(
    "variable", ["container", "KAFKA_LISTENERS", "KAFKA_ADVERTISED_LISTENERS", "CHRONIK_ADVERTISED_LISTENERS"]
)
def test_a_server_is_for_this_machine_unless_it_is_told_otherwise(new_broker, variable: str):
    broker = new_broker()
    broker.variables[variable] = f"PLAINTEXT://localhost:{broker.port}"
    broker.start()

    assert answers("127.0.0.1", broker.metrics_port)
    assert not answers(OTHER_ADDRESS, broker.port) and not answers(OTHER_ADDRESS, broker.metrics_port)
    if has_ipv6():
        assert answers("::1", broker.port) and answers("::1", broker.metrics_port)


def test_the_variables_of_the_image_open_the_server(new_broker):
    broker = new_broker()
    lines = (REPOSITORY / "deploy/image/Dockerfile").read_text().splitlines()
    broker.variables = dict(it.removeprefix("ENV ").split("=") for it in lines if it.startswith("ENV "))
    broker.start()

    assert answers(OTHER_ADDRESS, broker.port) and answers(OTHER_ADDRESS, broker.metrics_port)


def test_advertise_opens_the_server(new_broker):
    broker = new_broker()
    broker.extra_args = ["--advertise", OTHER_ADDRESS]
    broker.start()

    assert answers(OTHER_ADDRESS, broker.port) and answers(OTHER_ADDRESS, broker.metrics_port)
    wait_for(broker, f"listening on *:{broker.port}: everybody who can connect may read and write")


def test_localhost_is_both_loopback_addresses_and_no_other(new_broker):
    broker = new_broker()
    metrics_port = free_port()
    broker.properties = {
        "listeners": f"PLAINTEXT://localhost:{broker.port}",
        "metrics.listener": f"localhost:{metrics_port}",
    }
    broker.metrics_port = metrics_port
    broker.start()

    for port in (broker.port, metrics_port):
        assert answers("127.0.0.1", port)
        assert answers("::1", port) or not has_ipv6()
        assert not answers(OTHER_ADDRESS, port)
    wait_for(broker, f"listening on localhost:{broker.port}: everybody on this machine may read and write")

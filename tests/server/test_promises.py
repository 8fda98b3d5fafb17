"""A setting that takes a promise away, or does nothing, says so: at the start, in a change, and in `doctor`."""

import json
from pathlib import Path

import pytest

from support.admin import create_topic, set_config
from support.clusters import Cluster
from support.commands import command, json_of
from support.deadline import PATIENCE_S, wait_until
from support.harness import HOST, ChronikBroker, free_port, server_binary
from support.web import Endpoint

pytestmark = pytest.mark.chronik_only

UNSYNCED = "records are acknowledged before they are on disk"
ONE_DISK = "min.insync.replicas is 1"
UNCLEAN = "unclean.leader.election.enable is true"
NO_FAILOVER = "there is no failover"
VOTERS = "controller.quorum.voters"
EX_CONFIG = 78


def warnings(brokers: str, *words: object) -> str:
    return command(brokers, *words, status=0).stderr


def findings(brokers: str) -> list[str]:
    """What `doctor` finds wrong with the settings."""
    everything = json.loads(command(brokers, "doctor", "--output=json").stdout)
    found = [it for it in everything if it["check"] == "settings"]
    assert found, everything
    return [f"{it['message']} -> {it['advice']}" for it in found if it["level"] != "ok"]


def for_zookeeper(node_id: int) -> dict[str, str]:
    return {"broker.id": str(node_id), "zookeeper.connect": f"{HOST}:{free_port()}"}


@pytest.mark.parametrize("node_id", [0, 1, 2])
def test_none_of_three_brokers_for_zookeeper_begins_a_cluster_of_its_own(new_broker, node_id: int):
    broker = new_broker(properties=for_zookeeper(node_id) | {"offsets.topic.replication.factor": "1"})

    assert broker.refused_start() == EX_CONFIG

    assert "several brokers" in broker.tail(1) and VOTERS in broker.tail(1)
    assert not (broker.data_dir / "meta.properties").exists()


def test_a_broker_for_zookeeper_starts_if_that_is_meant_or_if_it_has_data(new_broker):
    broker = new_broker(properties=for_zookeeper(2) | {"chronik.standalone.enable": "true"})
    broker.start()
    assert not findings(broker.bootstrap)
    broker.stop()

    del broker.properties["chronik.standalone.enable"]
    broker.start()

    # Both starts have warned, and only the second with advice.
    assert len(broker.wait_for_line("WARN", "zookeeper.connect has no effect", VOTERS)) == 1
    assert len(broker.wait_for_line("WARN", "zookeeper.connect has no effect")) == 2
    (finding,) = findings(broker.bootstrap)
    assert "a cluster of its own" in finding and VOTERS in finding


def test_brokers_that_have_run_alone_do_not_pass_for_one_cluster(start_broker):
    brokers = {it: start_broker({"broker.id": str(it)}) for it in (1, 2)}
    quorum = {it: f"{HOST}:{free_port()}" for it in brokers}
    for node_id, broker in brokers.items():
        broker.stop()
        broker.properties[VOTERS] = ",".join(f"{it}@{address}" for it, address in quorum.items())
        broker.properties["listeners"] = f"PLAINTEXT://{broker.bootstrap},CONTROLLER://{quorum[node_id]}"
        broker.start()

    for broker in brokers.values():
        (finding,) = findings(broker.bootstrap)
        assert "a cluster of its own" in finding and "never merge" in finding


@pytest.mark.gate
def test_the_start_and_doctor_say_that_records_are_not_synced(start_broker):
    broker = start_broker({"log.flush.interval.messages": "10000"})

    broker.wait_for_line("WARN", "new topics", UNSYNCED, "log.flush.interval.messages")
    (finding,) = findings(broker.bootstrap)
    assert UNSYNCED in finding
    assert UNSYNCED in warnings(broker.bootstrap, "topic", "create", "orders")
    assert not warnings(broker.bootstrap, "config", "set", "--broker-default", "log.flush.interval.messages=1")
    assert not findings(broker.bootstrap)


def test_every_change_says_that_records_are_not_synced(start_broker, tmp_path: Path):
    broker = start_broker({"log.flush.interval.ms": "1000"})
    at, lazy = broker.bootstrap, {"flush.messages": "10"}
    assert not warnings(at, "topic", "create", "set", "other", "patched") and not findings(at)
    assert UNSYNCED not in broker.stderr()

    change = ("config", "set", "--topic", "set", "flush.messages=10")
    assert UNSYNCED in json_of(at, *change, "--dry-run")["warnings"][0] and not findings(at)
    assert f"topic set: {UNSYNCED}" in warnings(at, *change)
    assert not warnings(at, "config", "set", "--topic", "set", "segment.ms=100000")
    assert UNSYNCED in warnings(at, "topic", "create", "created", "--config", "flush.messages=10")

    file = tmp_path / "topics.yaml"
    for count in (10, 20):
        file.write_text(json.dumps({"topics": [{"name": "applied", "config": {"flush.messages": count}}]}))
        assert UNSYNCED in command(at, "apply", file, "--dry-run", status=3).stdout
        assert UNSYNCED in command(at, "apply", file, status=0).stdout

    console, headers = Endpoint(f"http://{HOST}:{broker.metrics_port}"), {"Content-Type": "application/json"}
    for line, body in (
        ("PATCH /v1/topics/patched/config", {"set": lazy}),
        ("POST /v1/topics", {"topic": "posted", "config": lazy}),
    ):
        assert UNSYNCED in json.loads(console.request(line, body, headers).body)["warnings"][0]

    set_config(at, "other", dict(lazy))
    create_topic(at, "foreign", config=lazy)
    for name in ("set", "created", "applied", "patched", "posted", "other", "foreign"):
        assert len(broker.wait_for_line("WARN", f"topic {name}: {UNSYNCED}")) == 1
    (finding,) = findings(at)
    assert "topics applied, created, foreign and 4 more" in finding

    for scope in (["--broker", "1"], ["--broker-default"]):
        assert "new topics" in warnings(at, "config", "set", *scope, "log.flush.interval.messages=5")
    broker.wait_for_line("WARN", "new topics", UNSYNCED)


def test_a_cluster_says_what_its_replicas_no_longer_promise(cluster: Cluster):
    first, _, last = cluster.nodes
    last.properties["log.flush.interval.messages"] = "10000"
    at = cluster.start().bootstrap
    cluster.create_topic("orders")

    def has_findings(*beginnings: str) -> None:
        def is_so() -> bool:
            found = sorted(findings(at))
            return len(found) == len(beginnings) and all(map(str.startswith, found, sorted(beginnings), strict=True))

        wait_until(f"the findings {beginnings}", PATIENCE_S, is_so)

    of_file = "node 3: flush.messages is above 1"
    has_findings(of_file)
    for setting, words in (("min.insync.replicas=1", ONE_DISK), ("unclean.leader.election.enable=true", UNCLEAN)):
        assert f"{words} for topic orders" in warnings(at, "config", "set", "--topic", "orders", setting, "--yes")
        first.wait_for_line("WARN", f"{words} for topic orders")
    has_findings(of_file, ONE_DISK, UNCLEAN)

    assert NO_FAILOVER in warnings(at, "topic", "create", "single", "--replicas", 1)
    fewer = ("--replicas", 1, "--accept-fewer-replicas", "--dry-run")
    assert NO_FAILOVER in warnings(at, "topic", "alter", "orders", *fewer)
    told = warnings(at, "config", "set", "--broker-default", "offsets.topic.replication.factor=1")
    assert "__consumer_offsets" in told and NO_FAILOVER in told


def test_keys_that_somebody_needed_say_what_to_change(start_broker):
    needs = {
        "metric.reporters": ("a.Reporter", "Prometheus"),
        "advertised.host.name": ("localhost", "advertised.listeners"),
        "group.coordinator.rebalance.protocols": ("classic", "group.protocol=classic"),
        "quota.producer.default": ("1000", "chronik quota set"),
    }
    broker = start_broker({key: value for key, (value, _) in needs.items()} | {"num.io.threads": "2"})

    for key, (_, advice) in needs.items():
        assert len(broker.wait_for_line(key)) == len(broker.wait_for_line("WARN", key, advice)) == 1
    assert "WARN" not in "".join(broker.wait_for_line("num.io.threads"))
    change = ("config", "set", "--broker-default", "metric.reporters=b.Reporter")
    assert "has no effect: no Java class" in warnings(broker.bootstrap, *change)


def test_the_log_names_a_key_without_effect_that_any_client_sets(start_broker):
    broker = start_broker()
    command(broker.bootstrap, "config", "set", "--broker-default", "metric.reporters=a.Reporter", status=0)
    create_topic(broker.bootstrap, "orders")

    assert len(broker.wait_for_line("WARN", "metric.reporters has no effect", "Prometheus")) == 1


@pytest.mark.parametrize(
    ("key", "value", "advice"),
    [
        ("create.topic.policy.class.name", "a.Policy", "`teams` in a file for `chronik apply`"),
        ("log.message.timestamp.difference.max.ms", "1000", "log.message.timestamp.before.max.ms"),
        ("listener.name.plaintext.max.connections", "50", "max.connections for all"),
        ("ssl.trustmanager.algorithm", "Spiffe", "ssl.truststore"),
        ("sasl.enabled.mechanisms", "PLAIN", "PLAINTEXT:SASL_SSL"),
        ("ssl.keystore.location", "node.pem", "PLAINTEXT:SSL"),
        ("ssl.client.auth", "required", "no port asks for a certificate"),
        ("allow.everyone.if.no.acl.found", "false", "authorizer.class.name"),
        ("authorizer.class", "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "authorizer.class.name?"),
        ("retention.hours", "-1", "log.retention.hours?"),
        ("listener.name.plaintext.ssl.client.auth", "required", "a listener that has TLS"),
        ("listener.name.plaintext.ssl.keystore.location", "node.pem", "a listener that has TLS"),
        ("unclean.leader.election", "false", "unclean.leader.election.enable?"),
        ("listener.name.extrenal.ssl.client.auth", "required", "a listener that has TLS"),
    ],
)
def test_a_protection_that_would_be_missing_stops_the_start(new_broker, key: str, value: str, advice: str):
    broker = new_broker(properties={key: value})

    assert broker.refused_start() == EX_CONFIG
    assert key in broker.tail(1) and advice in broker.tail(1)


def test_a_protection_that_would_be_missing_can_not_be_set(start_broker):
    broker = start_broker()
    create_topic(broker.bootstrap, "orders")

    for change in [
        ("--broker-default", "max.connection.creation.rate=9"),
        ("--broker-default", f"max.connections.per.ip.overrides={HOST}:9"),
        ("--topic", "orders", "max.decompressed.message.bytes=1000"),
    ]:
        assert "would protect nothing" in command(broker.bootstrap, "config", "set", *change, status=1).stderr


def test_a_java_agent_is_named(new_broker):
    broker = new_broker()
    broker.variables["KAFKA_OPTS"] = "-Xmx1g -javaagent:/opt/jmx_prometheus_javaagent.jar=7071:/opt/kafka.yml"
    broker.start()

    broker.wait_for_line("WARN", "KAFKA_OPTS", "-javaagent has no effect", "metrics.listener")


class OnlyPeer(ChronikBroker):
    """Has a cluster file that lists only itself, and no [bind] for clients."""

    def command(self) -> list[str]:
        path = self.root / "node.toml"
        peer = f'peers = [{{ id = 1, kafka = "{self.bootstrap}" }}]'
        path.write_text(f'node_id = 1\n{peer}\n[bind]\nmetrics = "{HOST}:{self.metrics_port}"\n')
        return [str(server_binary()), "start", "--config", str(path), "--data-dir", str(self.data_dir)]


def test_the_only_peer_listens_at_its_address(tmp_path: Path):
    broker = OnlyPeer(tmp_path)
    broker.variables["container"] = "oci"
    try:
        broker.start()
        (entry,) = json_of(broker.bootstrap, "config", "get", "--broker", 1, "listeners")
        assert entry["value"] == f"PLAINTEXT://{broker.bootstrap}"
        broker.wait_for_line("WARN", "which is loopback", "[bind]")
    finally:
        broker.close()

"""Every broker key that is called live is changed while a producer writes, and its effect is seen from outside."""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka.admin import NewTopic

from differential.keys import TYPES
from differential.scenarios.settings import BROKER, change, resource
from live_config import probes_of_clusters, probes_of_groups, probes_of_logs, probes_of_requests, probes_of_tiers  # noqa: F401
from live_config.lab import HOUR_MS, Lab, config, run
from live_config.probes import PROBES, THREE, Probe
from support import kafka_tools, wire
from support.clusters import Cluster
from support.harness import REPOSITORY, ChronikBroker
from support.nodes import make_nodes
from support.serving import adopt_all, scratch
from support.writer import Writer

pytestmark = [
    pytest.mark.chronik_only,
    pytest.mark.kafka_tools,
    pytest.mark.skipif(not kafka_tools.installed(), reason="requests are written by the definitions in Kafka's jars"),
]

LOAD = "load"
# The topic of the producer has a value of its own wherever a probe's default would refuse or delete its records.
LOAD_CONFIG = {
    "cleanup.policy": "delete",
    "max.message.bytes": "1000000",
    "message.timestamp.before.max.ms": str(HOUR_MS),
    "retention.bytes": "-1",
    "retention.ms": "-1",
    "unclean.leader.election.enable": "false",
}
# It has offsets that were committed long ago, which no request can make.
STORED = min((REPOSITORY / "tests/stored").glob("*/clean.tar.xz"))
FILE_OF_ONE = {
    "group.consumer.session.timeout.ms": str(HOUR_MS),
    "group.initial.rebalance.delay.ms": "0",
    "log.cleaner.backoff.ms": str(HOUR_MS),
    # At this level the log tells of each compaction.
    "log.level": "debug",
    "log.segment.delete.delay.ms": str(HOUR_MS),
    "offsets.retention.minutes": str(2**31 - 1),
}
FILE_OF_THREE = {
    "broker.heartbeat.interval.ms": "30000",
    "broker.session.timeout.ms": str(HOUR_MS),
    "chronik.journal.bytes": str(32 << 20),
    "chronik.slow.node.detection.enable": "false",
    "leader.imbalance.check.interval.seconds": "3600",
    "offsets.commit.timeout.ms": str(HOUR_MS),
    "replica.lag.time.max.ms": str(HOUR_MS),
    "socket.request.max.bytes": str(2 << 20),
}
NOT_LIVE = ("after a restart", "never")
Loaded = tuple[Cluster, Writer]


def bucket_in(root: Path) -> dict[str, str]:
    return {"chronik.remote.url": str(root / "bucket"), "remote.log.manager.task.interval.ms": "50"}


@contextmanager
def under_load(request: pytest.FixtureRequest, cluster: Cluster) -> Iterator[Loaded]:
    """At the end the topic has every record of the producer, once and in order."""
    adopt_all(request, cluster.nodes)
    cluster.start().create(NewTopic(LOAD, 2, len(cluster.nodes), config=LOAD_CONFIG))
    with Writer(cluster, LOAD, rate=200) as writer:
        yield cluster, writer
    writer.assert_stored(cluster.read(LOAD, len(writer.sent)))


@pytest.fixture(scope="module")
def one(request: pytest.FixtureRequest) -> Iterator[Loaded]:
    root = scratch(request)
    broker = ChronikBroker(root, FILE_OF_ONE | bucket_in(root))
    # Probes lower the budget to the smallest that is drawn, whose answers are short from the start.
    broker.undrawn.add("chronik.memory.bytes")
    broker.data_dir.mkdir()
    subprocess.run(["tar", "xSf", STORED, "-C", broker.data_dir], check=True)
    with under_load(request, Cluster([broker])) as loaded:
        # The directory is of level 0, which refuses later keys.
        run(broker, "cluster", "upgrade", "--finalize").check_returncode()
        yield loaded


@pytest.fixture(scope="module")
def three(request: pytest.FixtureRequest) -> Iterator[Loaded]:
    root = scratch(request)
    nodes = make_nodes(root, FILE_OF_THREE | bucket_in(root))
    for node in nodes:
        node.properties["broker.rack"] = f"rack-{node.node_id}"
        # No request is larger than a budget that is set.
        node.undrawn.add("chronik.memory.bytes")
    with under_load(request, Cluster(nodes)) as loaded:
        yield loaded


def live_keys(broker: ChronikBroker) -> list[dict]:
    return [key for key in config(broker, "get", "--broker", "1") if key["counts"] not in NOT_LIVE]


def test_every_live_key_has_a_probe(one: Loaded):
    called_live = {key["key"] for key in live_keys(one[0].nodes[0])}
    # Brokers do not list internal keys.
    tables = "".join(map(Path.read_text, (REPOSITORY / "core/model/src/config/broker_keys").glob("*.rs")))
    called_live |= set(
        re.findall(r'^ +"(\S+)" .* (?:ClusterWide|PerBroker) Honoured\S* Internal$', tables, re.MULTILINE)
    )
    # Those of TLS need a listener with stores: security/test_tls_renewal.py changes them.
    called_live = {key for key in called_live if not key.startswith("ssl.")}
    # This one needs a clock that leaps: cluster/test_wrong_clocks.py changes it.
    called_live.remove("chronik.clock.confirmed.ms")
    # This one needs a record that no coordinator writes: crash/test_unreadable_state.py changes it.
    called_live.remove("chronik.coordinator.skip.until.ms")
    # These need a staged topic: staging/test_traffic.py changes the times, and staging/test_followers.py the networks.
    called_live -= {"chronik.staging.linger.ms", "chronik.staging.timeout.ms", "chronik.rack.networks"}
    assert called_live == {key for probe in PROBES for key in probe.keys}


@pytest.mark.parametrize("api", ["AlterConfigs", "IncrementalAlterConfigs"])
def test_kafkas_requests_set_every_live_key(one: Loaded, api: str):
    lab = Lab(one[0])
    values = {key["key"]: key["value"] or "" for key in live_keys(lab.node)}
    values |= {key: "604800000" for key, value in values.items() if not value and key.endswith((".ms", ".minutes"))}
    changes = [change(key, value) if "Inc" in api else {"name": key, "value": value} for key, value in values.items()]
    lab.changed["1"] = set(values)
    try:
        (answer,) = lab.ask(api, resources=[resource(BROKER, "1", configs=changes)])["responses"]
        assert answer["errorCode"] == 0, answer
        # Secrets are not shown.
        assert {key["key"]: key["value"] or "" for key in live_keys(lab.node)} == values
    finally:
        lab.undo()


@pytest.mark.parametrize("probe", sorted(PROBES, key=lambda it: it.nodes), ids=lambda it: "+".join(it.keys))
def test_a_change_under_load_has_its_effect(request: pytest.FixtureRequest, probe: Probe):
    cluster, writer = request.getfixturevalue(probe.nodes)
    lab = Lab(cluster)
    try:
        probe.run(lab)
        assert set(probe.keys) <= set().union(*lab.changed.values()), "the probe has not changed its keys"
        # With the new values still in place.
        writer.wait_for_progress()
    finally:
        if len(cluster.running()) < len(cluster.nodes):
            cluster.start()
        lab.undo()
    if probe.nodes == THREE:
        cluster.wait_in_sync(LOAD)


def test_the_largest_values_stop_no_node(three: Loaded):
    """A live value is replayed at every start, so one that ends a process would end it for good."""
    cluster, writer = three
    lab = Lab(cluster)
    described = lab.ask("DescribeConfigs", resources=[resource(BROKER, "1", configurationKeys=None)])["results"][0]
    kinds = {key["name"]: TYPES[key["configType"]] for key in described["configs"]}
    largest = {"SHORT": 2**15 - 1, "INT": 2**31 - 1, "LONG": 2**63 - 1}
    values = {key["key"]: largest.get(kinds[key["key"]]) for key in live_keys(lab.node)}
    # These are held to other values, or would rightly refuse the producer.
    left_out = ("heartbeat.interval.ms", ".level", "min.insync.replicas", "message.max.bytes")
    values |= {"default.replication.factor": 2**15 - 1, "num.partitions": 100_000, "chronik.offsets.record.version": 4}
    values |= {"group.share.max.delivery.count.limit": 25, "group.share.max.partition.max.record.locks": 10_000}
    values |= {"group.share.max.record.lock.duration.ms": 3_600_000}
    values |= {"chronik.staging.linger.ms": 5_000, "chronik.staging.timeout.ms": 10_000}
    try:
        lab.set({key: value for key, value in values.items() if value and not key.endswith(left_out)})
        writer.wait_for_progress()
        restarted = cluster.others(cluster.controller())[0]
        restarted.kill9()
        restarted.start()
        writer.wait_for_progress()
        assert all(wire.api_versions(node.port) for node in cluster.nodes)
    finally:
        lab.undo()

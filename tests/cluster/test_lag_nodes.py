"""The lag of groups on five nodes, where a coordinator has no replica of some partitions."""

import json
import signal
import time
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic

from support.clusters import Cluster, partitions_of
from support.commands import command, json_of
from support.deadline import PATIENCE_S, watch
from support.metrics import scrape
from support.nodes import Node
from support.statuses import get

pytestmark = pytest.mark.chronik_only

IDS = range(1, 6)
RECORDS, AGE_S = 100, 10_000
# The committed offset of a consumer group, and the start offset of a share group.
GROUPS = {"readers": 30, "workers": 0}
# No node loses its partitions while it is paused.
PATIENT = {"broker.session.timeout.ms": "600000", "chronik.slow.node.detection.enable": "false"}
FEW = {"offsets.topic.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "3"}


@pytest.fixture
def five(cluster: Cluster, add_node) -> Cluster:
    """Node N has the only replica of partition N - 1 of "t". Both groups are behind in each."""
    first = cluster.nodes[0]
    cluster.start(PATIENT | FEW)
    for node_id in (4, 5):
        add_node(node_id, first).start()
    cluster.create(NewTopic("t", len(IDS), replica_assignment=[[node_id] for node_id in IDS]))
    cluster.wait_healed("t")
    first.run("config", "set", "--group", "workers", "share.auto.offset.reset=earliest")
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    for number in range(len(IDS) * RECORDS):
        producer.produce("t", "x", partition=number % len(IDS), timestamp=int(time.time() - AGE_S) * 1_000)
    assert producer.flush(PATIENCE_S) == 0
    first.run("consume", "t", "--share", "--group", "workers", "-n", "1")
    for group, offset in GROUPS.items():
        first.run("group", "reset-offsets", group, "--topic", "t", "--to-offset", str(offset), "--execute")
    return cluster


def lags(nodes: list[Node], group: str, unit: str = "records") -> list[list[float]]:
    """For each partition, what these nodes export."""
    pages = [scrape(node) for node in nodes]
    names = [f'chronik_group_lag_{unit}{{group="{group}",topic="t",partition="{node_id - 1}"}}' for node_id in IDS]
    return [[page[name] for page in pages if name in page] for name in names]


def wait_lags(nodes: list[Node], group: str, without: Node | None = None) -> None:
    expected = [[] if without and node_id == without.node_id else [RECORDS - GROUPS[group]] for node_id in IDS]
    watch(f"the lag of {group}", lambda: lags(nodes, group), lambda seen: seen == expected)


def was_asked(node: Node) -> bool:
    """The first question of another node starts a thread."""
    return any(path.read_text() == "lag\n" for path in Path(f"/proc/{node.process.pid}/task").glob("*/comm"))


@pytest.mark.parametrize("group", GROUPS)
def test_every_partition_has_its_lag_once_in_the_metrics_and_in_the_console(five: Cluster, group: str):
    # The console takes a sample for this, in which nobody looks at groups.
    assert get(five.nodes[0], "/v1/topics")[0] == 200
    assert not any(map(was_asked, five.nodes))

    wait_lags(five.nodes, group)
    assert any(map(was_asked, five.nodes))
    ages = watch("all ages", lambda: lags(five.nodes, group, "seconds"), all)
    assert all(AGE_S <= age < 2 * AGE_S for (age,) in ages)

    is_whole = lambda it: it["now"] and not it["now"]["partitions_not_counted"] and not it["not_answered"]
    page = watch("the whole lag", lambda: get(five.nodes[0], f"/v1/groups/{group}")[1], is_whole)
    assert page["now"]["lag_records"] == page["lag"] == len(IDS) * (RECORDS - GROUPS[group])
    assert page["now"]["lag_seconds"] >= AGE_S
    assert not any(page["hour"]["series"]["partitions_not_counted"])


def test_lists_have_the_figures_of_all_nodes_and_no_partial_sums(five: Cluster):
    coordinator = five.leader("__consumer_offsets")
    pairs = lambda items: [(it["group"], it["lag"]) for it in items]
    expected = [("workers", 500), ("readers", 350)]
    assert pairs(json_of(five.bootstrap, "group", "list", "--sort=lag")) == expected
    for node in five.nodes:
        assert pairs(get(node, "/v1/topics/t/groups")[1]["items"]) == expected
    (topic,) = json_of(five.bootstrap, "topic", "list")
    assert topic["bytes"] > 0
    # A node answers from its last sample while that is recent, and the records may be newer.
    agrees = lambda it: not it["not_answered"] and (it["items"][0]["now"] or {}).get("bytes") == topic["bytes"]
    watch("all sizes", lambda: get(coordinator, "/v1/topics?sort=bytes")[1], agrees)

    lost = next(node for node in five.others(coordinator) if not node.is_controller())
    lost.kill9()
    is_left_out = lambda partitions: partitions[lost.node_id - 1].leader < 0
    watch("a partition without a leader", lambda: partitions_of(coordinator, "t"), is_left_out)
    assert json_of(coordinator.bootstrap, "topic", "list")[0]["bytes"] is None
    done = command(coordinator.bootstrap, "group", "list", "--topic=t", "-ojson", status=0)
    assert ("readers", None) in pairs(json.loads(done.stdout)) and "could not be checked" in done.stderr


def test_a_silent_or_dead_leader_costs_a_scrape_only_its_own_partitions(five: Cluster):
    coordinator = five.leader("__consumer_offsets")
    (offsets,) = five.wait_healed("__consumer_offsets")
    lost = next(node for node in five.nodes if node.node_id not in offsets.replicas and not node.is_controller())
    wait_lags([coordinator], "readers")
    lost.process.send_signal(signal.SIGSTOP)
    wait_lags([coordinator], "readers", without=lost)
    lost.kill9()
    wait_lags([coordinator], "readers", without=lost)
    lost.start()
    wait_lags([coordinator], "readers")

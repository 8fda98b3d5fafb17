"""The metrics of three nodes, and the dashboard and the alert rules in a Prometheus that scrapes them."""

import json
import re
import signal

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import NewTopic

from cluster.prometheus import MONITORING, Prometheus, scraping
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.disks import stand_still
from support.metrics import scrape
from support.nodes import Node
from support.reading import consumer, offsets_call
from support.writer import Writer

pytestmark = pytest.mark.chronik_only

DASHBOARD = json.loads((MONITORING / "dashboard.json").read_text())
VARIABLES = {"$job": "chronik", "$topic": ".+", "$__rate_interval": "5m"}
# The other alerts are about the machine, which may well be slow or full.
OUTAGES = "Chronik(NodeDown|NoController|OfflinePartitions|UnderMinIsr|UnderReplicated|FollowerLags|DirectoryOffline)"


def filled(query: str) -> str:
    return re.sub(r"\$\w+", lambda name: VARIABLES[name[0]], query)


def panel(title: str) -> str:
    return next(filled(one["targets"][0]["expr"]) for one in DASHBOARD["panels"] if one["title"] == title)


def commit_start(cluster: Cluster, topic: str) -> None:
    """The group "readers" has read nothing of the topic's three partitions."""
    client = consumer(cluster.bootstrap, group_id="readers")
    starts = [TopicPartition(topic, index, 0) for index in range(3)]
    offsets_call(lambda: client.commit(offsets=starts, asynchronous=False))
    client.close()


def check_every_query(prometheus: Prometheus) -> None:
    for one in DASHBOARD["panels"]:
        for target in one.get("targets", []):
            prometheus.wait_for(filled(target["expr"]))
    for variable in DASHBOARD["templating"]["list"][1:]:
        series, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
        assert prometheus.ask(f"label/{label}/values", **{"match[]": filled(series)})
    # An alert whose left side finds nothing would never fire.
    for rule in prometheus.rules():
        prometheus.wait_for(re.fullmatch(r"(.*) (?:[<>]|[=!]=) [\d.]+", rule["query"])[1])


def test_every_query_finds_numbers_and_outages_raise_their_alerts(cluster, tmp_path):
    with scraping(cluster.nodes, tmp_path) as prometheus:
        cluster.start({"offsets.topic.num.partitions": "1"})
        # A rate needs a scrape before what it counts.
        prometheus.wait_for("count(chronik_raft_term) == 3")
        cluster.create_topic("strict", config={"min.insync.replicas": "3"})
        cluster.create_topic("orders")
        cluster.create(NewTopic("lone", 3, replica_assignment=[[1], [2], [3]]))
        commit_start(cluster, "orders")
        commit_start(cluster, "lone")
        with Writer(cluster, "orders", rate=50) as orders, Writer(cluster, "lone", rate=50) as lone:
            check_every_query(prometheus)

        # The coordinator has a replica of only one partition of "lone".
        prometheus.wait_for(f"sum({panel('Group lag in records')}) == {len(orders.sent) + len(lone.sent)}")
        # Dashboards made for kafka_exporter add these up.
        prometheus.wait_for('sum(kafka_topic_partitions{topic="orders"}) == 3')
        prometheus.wait_for('count(kafka_topic_partition_oldest_offset{topic="orders"}) == 3')
        prometheus.wait_for("min(chronik_raft_commit_index) == max(kafka_server_raftmetrics_log_end_offset) - 1")
        prometheus.wait_for(f'absent(ALERTS{{alertname=~"{OUTAGES}"}})')

        # Only a partition with a new leader shows a dead follower as lagging.
        cluster.wait_healed("orders")
        cluster.node(1).kill9()
        for alert in ("NodeDown", "UnderReplicated", "UnderMinIsr", "OfflinePartitions", "FollowerLags"):
            prometheus.wait_for(f'ALERTS{{alertname="Chronik{alert}"}}')
        prometheus.wait_for(f"{panel('Under min ISR')} == 3")
        cluster.controller().kill9()
        prometheus.wait_for('ALERTS{alertname="ChronikNoController"}')
        for rule in prometheus.rules():
            assert rule["health"] == "ok" and "error expanding" not in str(rule["alerts"]), rule


def wait_for_series(node: Node, expected: dict[str, float]) -> None:
    wait_until(
        f"node {node.node_id} to report {expected}", PATIENCE_S, lambda: expected.items() <= scrape(node).items()
    )


def test_the_leader_tells_what_a_paused_follower_lacks(cluster):
    patient = {"broker.session.timeout.ms": "600000", "replica.lag.time.max.ms": "600000"}
    cluster.start(patient | {"chronik.slow.node.detection.enable": "false"})
    cluster.create_topic("orders", 1)
    leader = cluster.node(cluster.wait_healed("orders")[0].leader)
    paused, other = sorted(cluster.others(leader), key=Node.is_controller)
    lag = lambda node, unit="records": f'chronik_follower_lag_{unit}{{follower="{node.node_id}"}}'
    leader.run("produce", "orders", records=["on all three"])
    stand_still(paused)
    leader.run("produce", "orders", "--acks", "1", records=["on two"] * 7)
    wait_for_series(
        leader, {lag(paused): 7, lag(other): 0, lag(other, "seconds"): 0, "chronik_partitions_in_flight": 1}
    )
    wait_until("a lag in time", PATIENCE_S, lambda: scrape(leader)[lag(paused, "seconds")] > 0)
    paused.process.send_signal(signal.SIGCONT)
    wait_for_series(leader, {lag(paused): 0, lag(paused, "seconds"): 0, "chronik_partitions_in_flight": 0})


def test_the_counters_of_a_topic_stay_when_its_leader_moves(cluster):
    """A counter that falls looks like a restart to Prometheus."""
    cluster.start()
    cluster.create_topic("orders", 1)
    preferred = cluster.node(cluster.wait_healed("orders")[0].leader)
    preferred.kill9()
    cluster.leader("orders").run("produce", "orders", records=["record"] * 5)
    cluster.start()
    cluster.wait_healed("orders")
    series = 'kafka_server_brokertopicmetrics_messagesin_total{topic="orders"}'
    assert sum(scrape(node).get(series, 0) for node in cluster.others(preferred)) >= 5

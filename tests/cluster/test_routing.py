"""Any node answers any client, or tells it where to go."""

import struct
import time

import pytest
from confluent_kafka import Consumer, TopicPartition

from support import wire
from support.batches import Batch
from support.clusters import Cluster
from support.codes import final_code
from support.deadline import PATIENCE_S, wait_until
from support.exchange import Request, error_codes
from support.metrics import scrape
from support.nodes import Node
from support.requests import ask, create, delete, fetch, produce, topic
from support.routes import CALM, call, partitions

pytestmark = [pytest.mark.chronik_only, pytest.mark.kafka_tools, pytest.mark.gate]

OUT_OF_RANGE, NOT_LEADER, INVALID_REQUEST, UNKNOWN_EPOCH, REBOOTSTRAP = 1, 6, 42, 75, 129
# LEADER_NOT_AVAILABLE, REQUEST_TIMED_OUT, NOT_CONTROLLER
NO_CONTROLLER = {5, 7, 41}


def metadata(node: Node, name: str | None = None) -> dict:
    return call(node, ask("Metadata", "", topics=name and [{"name": name}]))


def only(node: Node, request: Request, version: int | None = None) -> dict:
    (partition,) = partitions(call(node, request, version))
    return partition


def test_every_node_takes_admin_requests_and_all_tell_the_same(cluster: Cluster):
    cluster.start(CALM)
    cluster.create_topic("t")
    rounds = iter(range(1_000))

    def administer(node: Node) -> bool:
        """False if an election of the controller came in between."""
        name, term = f"topic-{next(rounds)}", cluster.term()
        resource, setting = {"resourceType": 2, "resourceName": name}, {"name": "retention.ms", "value": "777777"}
        for request in [
            create("", topic(name, 3, 3)),
            ask("CreatePartitions", "", topics=[{"name": name, "count": 4, "assignments": None}], timeoutMs=60_000),
            ask("AlterConfigs", "", resources=[resource | {"configs": [setting]}]),
            ask("IncrementalAlterConfigs", "", resources=[resource | {"configs": [setting]}]),
            ask("DescribeConfigs", "", resources=[resource]),
            ask("DescribeTopicPartitions", "", topics=[{"name": name}]),
            ask("ElectLeaders", "", topicPartitions=None),
            ask("ListPartitionReassignments", ""),
            ask("DescribeCluster", ""),
            ask("DescribeLogDirs", "", topics=None),
            ask("InitProducerId", "", transactionalId=None),
            ask("Metadata", "", topics=[{"name": f"{name}-by-asking"}]),
            delete("", name),
        ]:
            codes = set(error_codes(call(node, request)))
            if codes & NO_CONTROLLER:
                wait_until(f"an election that explains {codes}", PATIENCE_S, lambda: cluster.term() > term)
                return False
            assert codes == {0}, f"{request.api} at node {node.node_id}"
        return True

    for node in cluster.nodes:
        wait_until("a round without an election", PATIENCE_S, lambda node=node: administer(node))

    def all_agree() -> bool:
        answers = [metadata(node) for node in cluster.nodes]
        assert [one.pop("controllerId") for one in answers] == [1, 2, 3]
        return answers[0] == answers[1] == answers[2]

    wait_until("the same Metadata from every node", PATIENCE_S, all_agree)


def test_a_new_topic_is_known_everywhere_and_takes_its_first_records(cluster: Cluster):
    cluster.start(CALM)
    cluster.create_topic("all-have-registered", 1)
    for number, asked in enumerate(cluster.nodes * 2):
        name, began = f"new-{number}", time.monotonic()
        answer = metadata(asked, name) if number % 2 else call(asked, create("", topic(name, 1, 3)))
        # The controller waits no longer for a slow node.
        if time.monotonic() - began < 0.5 and not NO_CONTROLLER & set(error_codes(answer)):
            codes = [only(node, produce("", name, Batch(), timeoutMs=60_000))["errorCode"] for node in cluster.nodes]
            assert sorted(codes) == [0, NOT_LEADER, NOT_LEADER]


def test_a_node_tells_a_client_that_has_come_to_the_wrong_place(cluster: Cluster):
    cluster.start(CALM)
    cluster.create_topic("t", 1)
    leader = cluster.leader("t")
    follower = cluster.others(leader)[0]
    known = metadata(follower, "t")

    answer = call(follower, produce("", "t", Batch()))
    (refused,) = partitions(answer)
    hint = {"leaderId": leader.node_id, "leaderEpoch": known["topics"][0]["partitions"][0]["leaderEpoch"]}
    assert (refused["errorCode"], refused["currentLeader"]) == (NOT_LEADER, hint)
    assert [(one["nodeId"], one["port"]) for one in answer["nodeEndpoints"]] == [(leader.node_id, leader.port)]

    def greet(cluster_id: str | None, node_id: int) -> int:
        named = bytes([len(cluster_id) + 1]) + cluster_id.encode() if cluster_id else b"\0"
        with wire.Connection(follower.port, PATIENCE_S) as connection:
            connection.send(wire.API_VERSIONS, 5, 1, b"\0\x05test\x021" + named + struct.pack(">ib", node_id, 0))
            return struct.unpack_from(">h", connection.receive()[1])[0]

    assert greet(None, -1) == greet(known["clusterId"], follower.node_id) == 0
    assert greet("another", follower.node_id) == greet(known["clusterId"], leader.node_id) == REBOOTSTRAP
    assert greet(None, follower.node_id) == greet(known["clusterId"], -1) == INVALID_REQUEST


def test_a_follower_serves_committed_records_only(cluster: Cluster):
    cluster.start(CALM | {"replica.lag.time.max.ms": "600000"})
    cluster.create_topic("t", 1, {"min.insync.replicas": "3"})
    leader = cluster.leader("t")
    follower, third = cluster.others(leader)
    assert only(leader, produce("", "t", Batch(), timeoutMs=60_000))["errorCode"] == 0

    read = only(follower, fetch("", "t", maxWaitMs=3_600_000, minBytes=1))
    assert (read["highWatermark"], read["records"]) == (2, only(leader, fetch("", "t"))["records"])
    assert only(leader, fetch("", "t", rackId="any"))["preferredReadReplica"] == -1
    epoch = metadata(follower, "t")["topics"][0]["partitions"][0]["leaderEpoch"]
    assert only(follower, fetch("", "t"), 10)["errorCode"] == NOT_LEADER
    assert only(follower, fetch("", "t", currentLeaderEpoch=epoch + 1))["errorCode"] == UNKNOWN_EPOCH
    assert only(follower, fetch("", "t", 9, currentLeaderEpoch=epoch))["errorCode"] == OUT_OF_RANGE
    lost = only(follower, fetch("", "t", 9))
    assert (lost["errorCode"], lost["currentLeader"]["leaderId"]) == (NOT_LEADER, leader.node_id)

    third.kill9()
    assert only(leader, produce("", "t", Batch(), acks=1))["errorCode"] == 0
    assert final_code(lambda: only(follower, fetch("", "t", 4))["errorCode"], PATIENCE_S, {NOT_LEADER}) == 0
    uncommitted = only(follower, fetch("", "t", 2))
    assert (uncommitted["errorCode"], uncommitted["highWatermark"], uncommitted["records"]) == (0, 2, b"")


def test_a_consumer_reads_in_its_rack_and_goes_on_when_that_replica_dies(cluster: Cluster):
    for node in cluster.nodes:
        node.properties["broker.rack"] = f"rack-{node.node_id}"
    cluster.start(CALM | {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"})
    cluster.create_topic("t", 1)
    leader = cluster.leader("t")
    near = cluster.others(leader)[0]
    leader.run("produce", "t", "--acks", "all", records=["first"])
    for rack, expected in {near.node_id: near.node_id, leader.node_id: -1, 9: -1}.items():
        answer = only(leader, fetch("", "t", rackId=f"rack-{rack}", maxWaitMs=3_600_000, minBytes=1))
        assert (answer["preferredReadReplica"], bool(answer["records"])) == (expected, expected == -1)

    config = {"group.id": "g", "enable.auto.commit": False, "client.rack": f"rack-{near.node_id}"}
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap} | config)
    consumer.assign([TopicPartition("t", 0, 0)])
    assert consumer.poll(PATIENCE_S).value() == b"first"
    wait_until("the follower to count it", PATIENCE_S, lambda: scrape(near)["chronik_fetched_bytes_total"])
    by_topic = 'kafka_server_brokertopicmetrics_bytesout_total{topic="t"}'
    wait_until("the follower to count it by topic", PATIENCE_S, lambda: scrape(near).get(by_topic))

    near.kill9()
    leader.run("produce", "t", "--acks", "all", records=["second"])
    assert consumer.poll(PATIENCE_S).value() == b"second"
    consumer.close()

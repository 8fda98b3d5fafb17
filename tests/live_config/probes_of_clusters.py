"""Replicas, sessions and elections. The nodes start with times so long that nothing here happens by itself."""

from live_config.lab import EFFECT_S, Lab, config, paused, unique
from live_config.probes import THREE, probe, probe_each
from live_config.probes_of_groups import commit_body
from support import messages, wire
from support.clusters import partitions_of
from support.deadline import wait_until
from support.nodes import Node

OFFSETS = "__consumer_offsets"
COORDINATOR_NOT_AVAILABLE, NOT_ENOUGH_REPLICAS = 15, 19
RACK_AWARE = "org.apache.kafka.common.replica.RackAwareReplicaSelector"


def reassign(lab: Lab, topic: str, nodes: list[Node]) -> None:
    topics = [{"name": topic, "partitions": [{"partitionIndex": 0, "replicas": [it.node_id for it in nodes]}]}]
    answer = lab.ask("AlterPartitionReassignments", topics=topics)
    assert answer["responses"][0]["partitions"][0]["errorCode"] == 0, answer


@probe("default.replication.factor", nodes=THREE)
def replicas_of_new_topics(lab: Lab):
    lab.turns("default.replication.factor", 2, lambda: lab.create()["replicationFactor"], 3, 2)


@probe("offsets.topic.num.partitions", "offsets.topic.replication.factor", "offsets.topic.segment.bytes", nodes=THREE)
def the_offsets_topic(lab: Lab):
    """It is made once, so this comes before any group."""
    lab.set(
        {
            "offsets.topic.num.partitions": 2,
            "offsets.topic.replication.factor": 2,
            "offsets.topic.segment.bytes": 77_777,
        }
    )
    lab.ask("FindCoordinator", coordinatorKeys=["any"])
    assert [len(it.replicas) for it in lab.cluster.wait_healed(OFFSETS)] == [2, 2]
    assert config(lab.node, "get", "--topic", OFFSETS, "segment.bytes")[0]["value"] == "77777"


@probe("offsets.commit.timeout.ms", nodes=THREE)
def a_commit_gives_up(lab: Lab):
    group = unique("group")
    coordinator = lab.cluster.node(lab.ask("FindCoordinator", coordinatorKeys=[group])["coordinators"][0]["nodeId"])
    lab.cluster.wait_healed(OFFSETS)
    lab.ask("OffsetCommit", coordinator, 7, **commit_body(group))
    lab.set({"offsets.commit.timeout.ms": 100})
    first, second = lab.cluster.others(coordinator)
    with paused(first), paused(second), wire.Connection(coordinator.port, EFFECT_S) as connection:
        connection.send(wire.OFFSET_COMMIT, 7, 1, messages.request("OffsetCommit").encode(7, commit_body(group)))
        answer = messages.response("OffsetCommit").decode(7, connection.receive()[1])
    assert answer["topics"][0]["partitions"][0]["errorCode"] == COORDINATOR_NOT_AVAILABLE


@probe("replica.lag.time.max.ms", "min.insync.replicas", nodes=THREE)
def a_slow_follower_leaves_the_isr(lab: Lab):
    leader, follower, _ = lab.choose_nodes()
    topic = lab.topic(on=[[leader, follower]])
    with paused(follower):
        lab.write(topic, acks=1)
        lab.releases("replica.lag.time.max.ms", 1_000, lambda: lab.partition(topic).isr == {leader.node_id})
        lab.turns("min.insync.replicas", 1, lambda: lab.produce(topic)["errorCode"], NOT_ENOUGH_REPLICAS, 0)


@probe("chronik.slow.node.detection.enable", nodes=THREE)
def a_silent_follower_is_demoted(lab: Lab):
    leader, follower, other = lab.choose_nodes()
    topic = lab.topic(on=[[leader, follower, other]])

    def is_demoted() -> bool:
        lab.write(topic, acks=1)
        return follower.node_id not in lab.partition(topic).isr

    with paused(follower):
        lab.releases("chronik.slow.node.detection.enable", "true", is_demoted, 1.0)
    lab.set({"chronik.slow.node.detection.enable": "false"})
    lab.cluster.wait_healed(topic)


@probe("broker.session.timeout.ms", "broker.heartbeat.interval.ms", nodes=THREE)
def only_a_silent_broker_is_fenced(lab: Lab):
    """At the interval of their files the others would be fenced in the same moment."""
    controller, silent, other = lab.choose_nodes()
    live = lambda: {it["brokerId"] for it in lab.ask("DescribeCluster")["brokers"]}
    told = len(controller.stderr())
    with paused(silent):
        lab.set({"broker.session.timeout.ms": 4_000, "broker.heartbeat.interval.ms": 200})
        wait_until("the fence", EFFECT_S, lambda: silent.node_id not in live())
        controller.wait_for_line(f"node {silent.node_id} is fenced")
        assert f"node {other.node_id} is fenced" not in controller.stderr()[told:]


@probe("socket.request.max.bytes", nodes=THREE)
def followers_copy_a_batch_far_above_their_limit_of_the_start(lab: Lab):
    leader, follower, _ = lab.choose_nodes()
    lab.set({"socket.request.max.bytes": 80 << 20})
    topic = lab.topic({"max.message.bytes": str(70 << 20)}, on=[[leader, follower]])
    lab.write(topic, bytes(68 << 20))


@probe("replica.selector.class", nodes=THREE)
def consumers_are_sent_to_their_rack(lab: Lab):
    leader, follower, _ = lab.choose_nodes()
    topic = lab.topic(on=[[leader, follower]])
    lab.write(topic)
    answer = lambda: lab.fetch(topic, rackId=follower.properties["broker.rack"])["responses"][0]["partitions"][0]
    lab.turns("replica.selector.class", RACK_AWARE, lambda: answer()["preferredReadReplica"], -1, follower.node_id)


@probe_each({"leader.replication.throttled.rate": "leader", "follower.replication.throttled.rate": "follower"}, THREE)
def a_move_is_throttled(lab: Lab, key: str, side: str):
    leader, target, _ = lab.choose_nodes()
    topic = lab.topic({f"{side}.replication.throttled.replicas": "*"}, on=[[leader]])
    for _ in range(5):
        lab.write(topic, bytes(100_000))
    lab.set({key: 1})
    reassign(lab, topic, [leader, target])
    lab.releases(key, 1 << 30, lambda: target.node_id in lab.partition(topic).isr)


@probe("auto.leader.rebalance.enable", "leader.imbalance.check.interval.seconds", nodes=THREE)
def the_preferred_leader_returns(lab: Lab):
    first, second, _ = lab.choose_nodes()
    topic = lab.topic(on=[[first, second]])
    lab.set({"auto.leader.rebalance.enable": "false", "leader.imbalance.check.interval.seconds": 1})
    reassign(lab, topic, [second, first])
    lab.releases("auto.leader.rebalance.enable", "true", lambda: lab.partition(topic).leader == second.node_id, 1.5)


@probe("unclean.leader.election.enable", nodes=THREE)
def a_replica_leads_that_is_not_in_sync(lab: Lab):
    _, last, behind = lab.choose_nodes()
    topic = lab.topic({"min.insync.replicas": "1"}, on=[[last, behind]])
    behind.kill9()
    lab.cluster.wait_in_sync(topic, [last])
    last.kill9()
    behind.start()
    lab.releases("unclean.leader.election.enable", "true", lambda: lab.partition(topic).leader == behind.node_id)
    last.start()


@probe("unclean.recovery.timeout.ms", nodes=THREE)
def a_crashed_replica_leads_alone(lab: Lab):
    _, first, second = lab.choose_nodes()
    topic = lab.topic(on=[[first, second]])
    lab.write(topic, at=first)
    first.kill9()
    second.kill9()
    first.start()
    lab.cluster.wait_for(topic, "no leader", lambda it: it.leader == -1)
    lab.releases("unclean.recovery.timeout.ms", 0, lambda: lab.partition(topic).leader == first.node_id)
    second.start()


@probe("chronik.balance.mode", nodes=THREE)
def the_controller_keeps_the_cluster_even(lab: Lab):
    crowded, _, _ = lab.choose_nodes()
    topic = lab.topic(on=[[crowded]] * 6)
    for index in range(6):
        crowded.run("produce", topic, "--partition", str(index), records=["x" * 500_000] * 8)
    lab.set({"leader.imbalance.check.interval.seconds": 1})
    has_spread = lambda: any(crowded.node_id not in it.replicas for it in partitions_of(crowded, topic))
    lab.releases("chronik.balance.mode", "even", has_spread, 3.0)
    lab.set({"chronik.balance.mode": "off"})
    wait_until(
        "the end of the moves", EFFECT_S, lambda: not lab.ask("ListPartitionReassignments", topics=None)["topics"]
    )

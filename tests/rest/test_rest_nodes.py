"""Any node of three serves the REST port, also while another dies."""

import json
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest
from confluent_kafka.admin import NewTopic

from live_config.lab import paused
from rest.proxies import SMALL, Instance, Proxy, values
from support.admin import admin
from support.clusters import Cluster, partitions_of
from support.deadline import PATIENCE_S, wait_until, watch
from support.harness import free_port
from support.nodes import Node
from support.routes import CALM

pytestmark = pytest.mark.chronik_only


def bind_port(node: Node) -> Proxy:
    """Names the port in the node's cluster file."""
    address, usual = f"{node.host}:{free_port()}", node.command

    def command() -> list[str]:
        made, path = usual(), node.root / "node.toml"
        path.write_text(path.read_text().replace("[bind]", f'[bind]\nrest = "{address}"'))
        return made

    node.command = command
    return Proxy(f"http://{address}")


@pytest.fixture
def proxies(cluster: Cluster) -> dict[int, Proxy]:
    made = {node.node_id: bind_port(node) for node in cluster.nodes}
    cluster.start(SMALL)
    cluster.create_topic("orders", 3)
    return made


def test_a_node_tells_of_the_whole_cluster_and_of_where_an_instance_lives(cluster: Cluster, proxies: dict[int, Proxy]):
    cluster.wait_healed("orders")
    assert proxies[1].get("GET /brokers") == {"brokers": [1, 2, 3]}
    told = proxies[1].get("GET /topics/orders/partitions")
    assert [it["leader"] for it in told] == [it.leader for it in partitions_of(cluster.node(1), "orders")]
    assert all(len(it["replicas"]) == 3 for it in told)
    proxies[1].produce("orders", [{"value": it, "partition": it} for it in range(3)], "avro", value_schema='"int"')
    assert all(values(it.read("orders", "avro")) == [0] for it in proxies.values())
    # A balancer hands on the name that it was called by.
    uri = proxies[2].get("POST /consumers/g", {"format": "avro"}, {"Host": "localhost:80"})["base_uri"]
    assert uri.startswith(proxies[2].url)
    elsewhere = Instance(uri.replace(proxies[2].url, proxies[3].url))
    assert elsewhere.error("GET /records", says="not found on node 3") == 40403


def test_no_record_is_lost_or_doubled_when_the_other_nodes_die_in_turn(cluster: Cluster, proxies: dict[int, Proxy]):
    """One of them leads partitions each time, and the coordinator of one of the groups dies too."""
    proxy, stored, numbers, done = proxies[1], {}, count(), threading.Event()
    instances = [proxy.consumer(f"group-{it}", "orders") for it in range(3)]
    seen: list[list[int]] = [[] for _ in instances]

    def write(is_v3: bool) -> None:
        while not done.wait(0.01):
            batch = [next(numbers) for _ in range(6)]
            if is_v3:
                told = proxy.stream(
                    "orders", *({"partition_id": it % 3, "value": {"type": "JSON", "data": it}} for it in batch)
                )
            else:
                told = proxy.produce("orders", [{"value": it, "partition": it % 3} for it in batch])["offsets"]
            assert all(it.get("offset") is not None for it in told), told
            stored.update({number: it["offset"] for number, it in zip(batch, told)})

    def read() -> None:
        for instance, own in zip(instances, seen):
            status, answer = instance.send("GET /records?timeout=50")
            assert status == 200 or json.loads(answer)["error_code"] == 50003, answer
            own.extend(values(json.loads(answer)) if status == 200 else [])

    def wait_for_more() -> None:
        wanted = max(map(len, seen)) + 60
        has_more = lambda: read() or min(map(len, seen)) >= wanted or any(it.done() for it in writers)
        wait_until("more records", PATIENCE_S, has_more)

    with ThreadPoolExecutor(2) as pool:
        writers = [pool.submit(write, it) for it in (False, True)]
        try:
            for node in (cluster.node(2), cluster.node(3)):
                cluster.wait_healed("orders")
                wait_for_more()
                node.kill9()
                wait_for_more()
                node.start()
                cluster.wait_in_sync("__consumer_offsets")
        finally:
            done.set()
        for writer in writers:
            writer.result(PATIENCE_S)
    entries = [entry for partition in cluster.read("orders", len(stored)) for entry in partition]
    assert sorted((int(it.value), it.offset) for it in entries) == sorted(stored.items())
    wait_until("all records", PATIENCE_S, lambda: read() or all(set(it) == set(stored) for it in seen))


def test_a_batch_that_has_timed_out_is_not_stored_again(cluster: Cluster, proxies: dict[int, Proxy]):
    """The leader has the batch, and no follower fetches it until the first attempt is over."""
    cluster.wait_healed("orders")
    leader = cluster.leader("orders")
    write = lambda value: proxies[leader.node_id].produce("orders/partitions/0", [{"value": value}])["offsets"][0]
    write(0)
    with ThreadPoolExecutor(1) as pool:
        try:
            for node in cluster.others(leader):
                node.process.send_signal(signal.SIGSTOP)
            writing = pool.submit(write, 1)
            # An attempt lasts 12 s.
            time.sleep(13)
            assert not writing.done()
        finally:
            for node in cluster.others(leader):
                node.process.send_signal(signal.SIGCONT)
        told = writing.result(PATIENCE_S)
    cluster.wait_healed("orders")
    found = [int(it.value) for it in cluster.read("orders", write(2)["offset"] + 1)[0]]
    assert (told["error_code"], found) in [(None, [0, 1, 2]), (50003, [0, 1, 2]), (50003, [0, 2])]


def test_a_write_goes_on_after_an_unclean_election_has_taken_its_predecessor(
    cluster: Cluster, proxies: dict[int, Proxy]
):
    """The new leader finds a gap in the sequences of the port's producer."""
    one, two, _ = cluster.nodes
    config = {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"}
    cluster.create(NewTopic("t", 1, replica_assignment=[[1, 2]], config=config))
    cluster.wait_in_sync("t", [one, two])
    write = lambda value: proxies[3].produce("t", [{"value": value}])["offsets"][0]["offset"]
    assert write("kept") == 0
    two.stop()
    cluster.wait_in_sync("t", [one])
    assert write("lost") == 1
    one.kill9()
    two.start()
    cluster.wait_in_sync("t", [two])
    read = lambda: proxies[3].send("GET /topics/t/partitions/0/records?offset=0")
    assert watch("the new leader", read, lambda it: "50003" not in str(it[1]))[0] == 200
    assert write("next") == 1
    assert values(proxies[3].read("t", query="offset=1")) == ["next"]


def test_a_group_goes_on_at_another_node_when_that_of_an_instance_dies(cluster: Cluster, proxies: dict[int, Proxy]):
    fill = lambda numbers: proxies[2].produce("orders", [{"value": it, "partition": it % 3} for it in numbers])
    fill(range(9))
    first = proxies[1].consumer("g", "orders", auto_commit_enable=False)
    first.take(9)
    first.get("POST /offsets")
    fill(range(9, 18))
    first.take(9)
    cluster.wait_in_sync("__consumer_offsets")
    cluster.node(1).kill9()
    assert sorted(values(proxies[2].consumer("g", "orders").take(9))) == list(range(9, 18))


def test_a_node_that_lags_commits_no_offset_to_another_topic_of_the_same_name(cluster: Cluster):
    proxies = {node: bind_port(node) for node in cluster.nodes}
    cluster.start(SMALL | CALM)
    client = admin(cluster.bootstrap)
    proxies[cluster.node(1)].consumer("g")
    cluster.wait_healed("__consumer_offsets")
    coordinator = client.describe_consumer_groups(["g"])["g"].result(PATIENCE_S).coordinator.id
    late = next(it for it in cluster.nodes if it.node_id != coordinator and not it.is_controller())
    other = cluster.others(late)[0]

    def fill(numbers: range) -> None:
        client.create_topics([NewTopic("t", 1, replica_assignment=[[other.node_id]])])["t"].result(PATIENCE_S)
        proxies[other].produce("t", [{"value": it} for it in numbers])

    fill(range(3))
    instance = proxies[late].consumer("g")
    instance.get("POST /assignments", {"partitions": [{"topic": "t", "partition": 0}]})
    assert values(instance.take(3)) == [0, 1, 2]
    with ThreadPoolExecutor(1) as pool:
        with paused(late):
            client.delete_topics(["t"])["t"].result(PATIENCE_S)
            fill(range(10, 15))
            # It commits first, and the node has yet to hear of the new topic.
            read = pool.submit(instance.take, 1)
            time.sleep(0.2)
        assert values(read.result()) == [10, 11, 12, 13, 14]


def test_a_read_of_a_partition_without_a_leader_is_told_to_ask_again(cluster: Cluster, proxies: dict[int, Proxy]):
    cluster.create(NewTopic("lone", 1, replica_assignment=[[3]]))
    proxies[1].produce("lone", [{"value": 7}])
    assert proxies[1].read("lone", query="offset=1&timeout=0") == []
    cluster.node(3).kill9()
    line = "GET /topics/lone/partitions/0/records?offset=0&timeout=200"
    assert proxies[1].error(line) == 50003
    wait_until("no leader", PATIENCE_S, lambda: partitions_of(cluster.node(1), "lone")[0].leader == -1)
    assert proxies[1].error(line, says="lone") == 50003
    cluster.node(3).start()
    answer = watch("the leader", lambda: proxies[1].send(line), lambda it: "50003" not in str(it[1]))
    assert answer[0] == 200, answer
    assert values(proxies[1].read("lone")) == [7]


def test_each_node_changes_topics_and_reads_its_own_changes(proxies: dict[int, Proxy]) -> None:
    for node, proxy in proxies.items():
        topics, name = "/v3/clusters/any/topics", f"of-{node}"
        assert proxy.send(f"POST {topics}", {"topic_name": name, "replication_factor": 3})[0] == 201
        proxy.get(f"PATCH {topics}/{name}", {"partitions_count": 4})
        told = proxy.get(f"GET {topics}/{name}")
        assert (told["partitions_count"], told["replication_factor"]) == (4, 3)
        proxy.get(f"PUT {topics}/{name}/configs/retention.ms", {"value": "9"})
        assert proxy.get(f"GET {topics}/{name}/configs/retention.ms")["value"] == "9"

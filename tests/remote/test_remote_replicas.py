"""Three nodes with one bucket: one that is set up wrongly, and replicas that come late."""

import shutil
import signal
from pathlib import Path

import pytest
from confluent_kafka.admin import NewPartitions, NewTopic

from backup.backups import orders, produce
from remote.fake_s3 import URL, FakeS3, away, error, flipped, sound
from remote.flows import Flow
from remote.remotes import (
    LOCAL_START,
    START,
    STORAGE_ERROR,
    TIERED,
    answer_at,
    edge,
    remote,
    status_of,
    troubles,
    wait_edge,
    wait_no_trouble,
    wait_trouble,
    wait_uploaded,
    with_bucket,
)
from support import raw, wire
from support.admin import admin, delete_topic
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until, watch
from support.logs import segment_bytes
from support.nodes import Node

pytestmark = pytest.mark.chronik_only

MB = 1_000_000
KEY_ID, SECRET = "rsm.config.storage.aws.access.key.id", "rsm.config.storage.aws.secret.access.key"
NOT_ADMITTED = ": this node uploads and evicts nothing"
MISTAKES = {
    "another prefix": {"chronik.remote.url": "s3://bucket/other"},
    "a directory of its own": {"chronik.remote.url": "own"},
    "no right to read": {KEY_ID: "writer", SECRET: "secret"},
    "no bucket": {"chronik.remote.url": ""},
}


def create(cluster: Cluster, replicas: list[list[int]], settings: dict[str, str], record_bytes: int = 10_000) -> Flow:
    cluster.create(NewTopic("orders", len(replicas), replica_assignment=replicas, config=settings))
    cluster.wait_healed("orders")
    return Flow(cluster.bootstrap, "orders", len(replicas), record_bytes)


def bytes_on_disk(node: Node, partition: int) -> int:
    """Of a node that has stopped."""
    return sum(map(len, node.stored_batches("orders", partition)))


@pytest.mark.gate
def test_three_nodes_lose_a_leader_and_then_all_disks(cluster: Cluster, tmp_path: Path):
    # The producer outlives the disks, and would create the topic anew.
    cluster.start(with_bucket(tmp_path) | {"auto.create.topics.enable": "false"})
    flow = create(cluster, [[1, 2, 3], [2, 3, 1]], TIERED)
    flow.write(MB)
    wait_uploaded(cluster.bootstrap, "orders")
    cluster.nodes[0].kill9()
    flow.write(MB)
    wait_uploaded(cluster.nodes[1].bootstrap, "orders")
    flow.check()
    cluster.kill9()
    for node in cluster.nodes:
        shutil.rmtree(node.data_dir)
    cluster.start()
    remote("recover", tmp_path, brokers=cluster.bootstrap)
    flow.check()


@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_node_with_wrong_settings_tiers_nothing_and_is_named(cluster: Cluster, store: FakeS3, mistake: str):
    refused = error(403, "AccessDenied")
    store.fault = lambda it, serve: refused if (it.user, it.operation) == ("writer", "GET") else serve(it)
    cluster.start(with_bucket(URL))
    odd, other = cluster.others(cluster.controller())
    third = cluster.controller()
    ids = [odd.node_id, other.node_id, third.node_id]
    flow = create(cluster, [ids, ids[::-1]], TIERED)
    flow.write(MB)
    wait_uploaded(cluster.bootstrap, "orders")
    right, evicted = dict(odd.properties), flow.acked[0]
    odd.properties |= MISTAKES[mistake]
    odd.restart()
    cluster.wait_healed("orders")

    flow.write(MB)
    said = " has no bucket" if mistake == "no bucket" else NOT_ADMITTED
    found = wait_trouble(cluster.bootstrap, f"node {odd.node_id}{said}")
    assert not [it for it in found if it.startswith((f"node {other.node_id}:", f"node {third.node_id}:"))]
    look = lambda: status_of(cluster.bootstrap, "orders")["partitions"]
    first, _second = watch("the other leader's upload", look, lambda seen: seen[1]["local_start"] == flow.acked[1])
    assert (first["bucket_end"], first["local_start"]) == (evicted, evicted)
    assert answer_at(odd, "orders", 0) == (STORAGE_ERROR, [])
    assert not store.names("other/") and not (odd.root / "own").exists()
    assert not [it for it in store.requests if it.user == "writer" and it.operation in ("PUT", "DELETE")]
    odd.stop()
    # It can not know that the bucket has them.
    assert bytes_on_disk(odd, 1) > MB // 2

    odd.properties = right
    odd.start()
    cluster.wait_healed("orders")
    wait_uploaded(cluster.bootstrap, "orders")
    wait_no_trouble(cluster.bootstrap)
    flow.check()


def test_a_directory_that_no_two_nodes_share_loses_nothing_with_its_node(cluster: Cluster):
    for node in cluster.nodes:
        node.properties |= with_bucket(node.root / "bucket")
    cluster.start()
    owner = cluster.controller()
    others = cluster.others(owner)
    flow = create(cluster, [[node.node_id for node in (owner, *others)]], TIERED)
    flow.write(MB)
    wait_uploaded(cluster.bootstrap, "orders")
    for node in others:
        wait_trouble(cluster.bootstrap, f"node {node.node_id}{NOT_ADMITTED}")
    owner.kill9()
    shutil.rmtree(owner.root / "bucket")
    flow.write(MB)
    flow.check()
    wait_trouble(others[0].bootstrap, f"node {cluster.controller().node_id}{NOT_ADMITTED}")
    assert not any((node.root / "bucket").exists() for node in others)


def test_a_controller_with_wrong_settings_is_named_and_stops_nobody_for_good(cluster: Cluster, store: FakeS3):
    cluster.start(with_bucket(URL))
    flow = create(cluster, [[1, 2, 3]], TIERED)
    flow.write(MB)
    wait_uploaded(cluster.bootstrap, "orders")
    odd = cluster.nodes[2]
    odd.properties |= MISTAKES["another prefix"]
    odd.restart()
    while (controller := cluster.controller()) is not odd:
        cluster.wait_healed("orders")
        controller.restart()
    flow.write(MB)
    wait_trouble(cluster.bootstrap, f"node 3{NOT_ADMITTED}")
    assert not store.names("other/") and not any("stopped" in it for it in troubles(cluster.bootstrap))
    odd.stop()
    wait_uploaded(cluster.nodes[0].bootstrap, "orders")
    flow.check()


def test_a_new_replica_copies_only_the_tail_and_needs_no_store(cluster: Cluster, store: FakeS3):
    """The leader has all records on its disk."""
    cluster.start(with_bucket(URL))
    flow, new = create(cluster, [[1, 2, 3]], {"remote.storage.enable": "true"}), cluster.nodes[0]
    flow.write(5 * MB)
    wait_uploaded(cluster.bootstrap, "orders", is_evicted=False)
    uploaded = flow.acked[0]
    new.kill9()
    shutil.rmtree(new.data_dir)
    cluster.wait_in_sync("orders", cluster.others(new))
    store.fault = away
    flow.write(MB)
    new.start()
    cluster.wait_healed("orders")
    wait_edge(new, "orders", LOCAL_START, uploaded)
    assert edge(new, "orders", START) == 0 and segment_bytes(new, "orders") < 1.1 * MB
    flow.write(MB)
    store.fault = sound
    flow.check()
    wait_uploaded(cluster.bootstrap, "orders", is_evicted=False)
    assert remote("verify", URL, "--compare", brokers=cluster.bootstrap)["faults"] == []


@pytest.mark.parametrize("settings", [TIERED, TIERED | {"local.retention.ms": "-2"}], ids=["evicted", "kept"])
def test_a_former_leader_returns_with_records_that_nobody_has_and_leads(cluster: Cluster, tmp_path, settings):
    cluster.start(with_bucket(tmp_path))
    flow, (former, *others) = create(cluster, [[1, 2, 3]], settings), cluster.nodes
    flow.write(MB)
    with wire.Connection(former.port, PATIENCE_S) as connection:
        batch = raw.record_batch(b"nobody else has this")
        # Both end at once. If one were fenced first, the other would be the only eligible replica that returns.
        for node in others:
            node.process.send_signal(signal.SIGSTOP)
        for node in others:
            node.kill9()
        assert raw.produce(connection, "orders", 0, batch, acks=1) == 0
    former.kill9()

    rest = Cluster(others)
    for _epoch in range(2):
        rest.start()
        rest.wait_in_sync("orders")
        flow.write(2 * MB)
        wait_uploaded(rest.bootstrap, "orders", is_evicted=settings == TIERED)
        rest.leader("orders").kill9()
    cluster.start()
    cluster.wait_healed("orders")
    flow.write(MB)
    flow.check()
    wait_uploaded(cluster.bootstrap, "orders", is_evicted=False)
    assert remote("verify", tmp_path, "--compare", brokers=cluster.bootstrap)["faults"] == []


def test_an_unclean_election_loses_nothing_that_was_uploaded(cluster: Cluster, tmp_path: Path):
    cluster.start(with_bucket(tmp_path))
    one, two, three = cluster.nodes
    flow = create(cluster, [[1, 2]], TIERED | {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"})
    flow.write(MB)
    two.stop()
    flow.write(2 * MB)
    wait_uploaded(one.bootstrap, "orders")
    one.kill9()
    two.start()
    wait_until("node 2 to lead", PATIENCE_S, lambda: edge(two, "orders", LOCAL_START) == flow.acked[0])
    # The producer goes on with its sequence, which only the bucket knows.
    flow.write(MB)
    flow.check()
    one.start()
    cluster.wait_healed("orders")
    wait_uploaded(three.bootstrap, "orders")
    flow.check()


def test_a_leader_with_a_damaged_batch_makes_way_and_the_bucket_gets_the_sound_one(cluster: Cluster, store: FakeS3):
    cluster.start(with_bucket(URL))
    flow, rotten = create(cluster, [[1, 2, 3]], TIERED), cluster.nodes[0]
    flow.write(MB)
    wait_uploaded(cluster.bootstrap, "orders")
    store.fault = away
    flow.write(3 * MB)
    rotten.stop()
    oldest = min(path for path in rotten.data_dir.glob("topics/orders-0.*/*.log") if path.stat().st_size)
    oldest.write_bytes(flipped(oldest.read_bytes()))
    rotten.start()
    cluster.wait_healed("orders")
    store.fault = sound
    wait_uploaded(cluster.bootstrap, "orders")
    assert "damaged" in rotten.stderr()
    cluster.wait_healed("orders")
    flow.write(MB)
    flow.check()
    wait_no_trouble(cluster.bootstrap)


def test_a_topic_grows_is_deleted_and_comes_back_under_its_name(cluster: Cluster, store: FakeS3):
    cluster.start(with_bucket(URL))
    create(cluster, [[1, 2, 3]], TIERED).write(MB)
    client = admin(cluster.bootstrap)
    client.create_partitions([NewPartitions("orders", 2)])["orders"].result(PATIENCE_S)
    cluster.wait_for("orders", "leaders", lambda it: it.leader > 0)
    produce(cluster.bootstrap, "orders", orders(0, 100))
    old = wait_uploaded(cluster.bootstrap, "orders")
    assert all(store.names(f"{old['id']}/{partition}/log/") for partition in (0, 1))
    store.fault = away
    delete_topic(cluster.bootstrap, "orders")
    flow = create(cluster, [[2, 3, 1]], TIERED, 5_000)
    flow.write(MB)
    cluster.controller().kill9()
    cluster.start()
    store.fault = sound
    cluster.wait_healed("orders")
    wait_uploaded(cluster.bootstrap, "orders")
    flow.check()
    watch("the end of the old objects", lambda: store.names(old["id"]), lambda names: not names)

"""Disks of a cluster lose power, are wiped, go back in time, fail and fill.

CHRONIK_CUTS is the number of power cuts of all nodes; 30 is the full length.
"""

import os
import random
import shutil
import signal
import time

import pytest
from confluent_kafka.admin import NewTopic

from support.clusters import Cluster
from support.deadline import PATIENCE_S
from support.disks import stand_still, write_back_some
from support.injecting import WRITES, FailingCalls
from support.writer import Writer

pytestmark = pytest.mark.chronik_only

CUTS = int(os.environ.get("CHRONIK_CUTS", "2"))
SEED = int(os.environ.get("CHRONIK_SEED", "1"))
# Less than a server keeps in reserve.
LEFT_BYTES = 40 << 20


@pytest.mark.root
def test_all_nodes_lose_power_at_once(cluster: Cluster, own_disk, record_property):
    chance = random.Random(SEED)
    disks = [own_disk(node) for node in cluster.nodes]
    cluster.start()
    cluster.create_topic("t", 3, {"segment.bytes": str(1 << 20)})
    slowest = 0.0
    with Writer(cluster, "t") as writer:
        for number in range(CUTS):
            time.sleep(chance.uniform(0.0, 0.7))
            write_back_some(chance.choice(cluster.nodes).data_dir, chance)
            for node in cluster.nodes:
                node.process.send_signal(signal.SIGSTOP)
            for node in cluster.nodes:
                stand_still(node)
            copies = [disk.copy() for disk in disks]
            cluster.kill9()
            for disk, copy in zip(disks, copies):
                disk.unmount()
                disk.restore(copy)

            began = time.monotonic()
            # After a cut of a cluster that was in sync, any two nodes are enough.
            Cluster(chance.sample(cluster.nodes, 3 if number % 2 else 2)).start()
            writer.wait_for_progress()
            slowest = max(slowest, time.monotonic() - began)
            cluster.start()
            if number % 2:
                cluster.wait_in_sync("t")
    writer.check()
    figures = f"{writer.acked_count} acknowledged, 0 lost, 0 doubled; acknowledging again within {slowest:.1f} s"
    record_property(f"{CUTS} power cuts of three nodes", figures)


def test_a_node_with_a_wiped_disk_fetches_everything_and_votes_again(cluster: Cluster):
    cluster.start()
    cluster.create_topic("t")
    with Writer(cluster, "t") as writer:
        wiped = cluster.controller()
        wiped.kill9()
        shutil.rmtree(wiped.data_dir)
        writer.wait_for_progress()
        wiped.start()
        cluster.wait_in_sync("t")

        cluster.controller().kill9()
        writer.wait_for_progress()
        cluster.start()
    writer.check()


def test_a_wiped_node_that_had_the_only_copy_is_refused_until_its_disk_is_back(cluster: Cluster):
    cluster.start()
    cluster.nodes[0].create_topic("t", "--partitions", "1", "--replicas", "1")
    owner = cluster.leader("t")
    owner.run("produce", "t", records=["only copy"])
    owner.stop()
    kept = owner.data_dir.rename(owner.root / "kept")

    assert owner.refused_start() > 0
    assert "directory" in owner.tail(1)

    shutil.rmtree(owner.data_dir)
    kept.rename(owner.data_dir)
    owner.start()
    assert [entry.value for entry in cluster.read("t", 1)[0]] == [b"only copy"]


def test_a_node_whose_disk_forgot_synced_writes_catches_up(cluster: Cluster):
    cluster.start()
    cluster.create_topic("t")
    node = cluster.leader("t")
    with Writer(cluster, "t") as writer:
        node.kill9()
        old = shutil.copytree(node.data_dir, node.root / "old")
        node.start()
        cluster.wait_healed("t")
        writer.wait_for_progress()

        node.kill9()
        shutil.rmtree(node.data_dir)
        old.rename(node.data_dir)
        node.start()
        writer.wait_for_progress()
    writer.check()


def test_a_node_whose_disk_fails_is_replaced_without_waiting_for_its_session(cluster: Cluster):
    never = str(int(PATIENCE_S * 10_000))
    cluster.start({"broker.session.timeout.ms": never, "replica.lag.time.max.ms": never})
    cluster.create_topic("t")
    failing = cluster.controller()
    with Writer(cluster, "t") as writer:
        with FailingCalls(failing, (failing.data_dir / "journal").iterdir(), WRITES, "error=EIO"):
            cluster.wait_in_sync("t", cluster.others(failing))
        writer.wait_for_progress()
        failing.wait_for_line("journal/", "Input/output error")
        assert not failing.is_controller()
        failing.kill9()
        failing.start()
    writer.check()


@pytest.mark.root
def test_a_follower_with_a_full_disk_leaves_the_isr_and_returns_with_space(cluster: Cluster, own_disk):
    full = cluster.nodes[2]
    disk = own_disk(full)
    cluster.start({"replica.lag.time.max.ms": "2000"})
    cluster.create(NewTopic("t", 1, replica_assignment=[[1, 2, 3]]))
    cluster.wait_in_sync("t")
    ballast = disk.path / "ballast"
    with ballast.open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(disk.path).free - LEFT_BYTES)

    with Writer(cluster, "t", rate=5_000) as writer:
        full.wait_for_line("disk almost full")
        cluster.wait_in_sync("t", cluster.others(full))
        writer.wait_for_progress()
        ballast.unlink()
    writer.check()

"""After any loss, a reader with the offset of a lost record gets all new records, and the gap counts as no lag."""

from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from backup.backups import produce, read_snapshot, write_snapshot
from cluster.members import recover
from mirror.cutovers import Side, becomes
from mirror.mirrors import Logs
from queues.sharing import ACCEPT, Member, Queue
from remote.remotes import wait_uploaded, with_bucket
from schemas.registries import fixed, register
from support.admin import commit, committed, create_topic
from support.clusters import Cluster, partitions_of
from support.commands import json_of, output_of
from support.deadline import PATIENCE_S, wait_until, watch
from support.harness import SMALL, Broker
from support.logs import LATEST
from support.metrics import scrape
from support.reading import messages

pytestmark = pytest.mark.chronik_only

NEW = [f"new {it}" for it in range(8)]


@pytest.mark.parametrize("way", ["failover", "restore"])
def test_new_records_do_not_take_the_offsets_of_lost_ones(started, tmp_path: Path, way: str):
    source, here = Side(started()), Side(started())
    queue = Queue(source.bootstrap, "orders")
    queue.produce(3)
    member = Member(queue)
    assert member.take() == [(0, 2, 1)] and member.acknowledge((0, 1, ACCEPT)) == 0
    member.leave()
    known = register(source.broker, "kept", fixed(1))
    if way == "failover":
        here.run("mirror", "create", "old", "--from", source.bootstrap)
        becomes("the records", lambda: len(here.values("orders")), 3)
        becomes("the schema", lambda: len(here.values("_schemas")), len(source.values("_schemas")))
        wait_until("the group", PATIENCE_S, lambda: queue.group in here.run("group", "list"))
        source.broker.kill9()
        here.run("mirror", "failover", "old", "--accept-data-loss")
    else:
        source.run("backup", "create", tmp_path / "backup")
        here.run("backup", "restore", tmp_path / "backup")

    here.write("orders", *NEW)

    # The reader had five more records from the source.
    assert [it.value().decode() for it in messages(here.bootstrap, [TopicPartition("orders", 0, 8)])] == NEW
    assert register(here.broker, "kept", fixed(1)) == known < register(here.broker, "new", fixed(2))
    jobs, taken = Queue(here.bootstrap, "orders"), set()
    with jobs.consumer() as worker:
        wait_until(
            "all jobs", PATIENCE_S, lambda: taken.update(it.value() for it in worker.poll(0.1)) or len(taken) > 8
        )
    assert taken >= {b"2", *(it.encode() for it in NEW)}


def write(bootstrap: str, topic: str, values: list[str]) -> None:
    produce(bootstrap, topic, [(None, it) for it in values])


def assert_reads_on(broker: Broker, topic: str, offset: int) -> None:
    """A reader with this offset waits for new records, and gets them all."""
    settings = {"bootstrap.servers": broker.bootstrap, "group.id": "own", "auto.offset.reset": "error"}
    reader, read = Consumer(settings | {"enable.auto.commit": False}), []

    def has_all() -> bool:
        read.extend(it.error() or it.value().decode() for it in reader.consume(10, 0.1))
        return len(read) >= len(NEW)

    try:
        reader.assign([TopicPartition(topic, 0, offset)])
        assert reader.poll(1) is None
        write(broker.bootstrap, topic, NEW)
        wait_until("the new records", PATIENCE_S, has_all)
    finally:
        reader.close()
    assert read == NEW


def lags(broker: Broker) -> dict[str, int]:
    return {it["group"]: it["lag"] for it in json_of(broker.bootstrap, "group", "list")}


@pytest.mark.parametrize("way", ["failover", "restore", "bucket"])
def test_a_gap_is_no_lag(start_broker, tmp_path: Path, way: str):
    settings = with_bucket(tmp_path) if way == "bucket" else SMALL
    source = start_broker(settings)
    queue = Queue(source.bootstrap, "orders", config={"remote.storage.enable": way == "bucket"}, group="jobs")
    create_topic(source.bootstrap, "plain")
    queue.produce(3)
    member = Member(queue)
    assert member.take() == [(0, 2, 1)] and member.acknowledge((0, 1, ACCEPT)) == 0
    member.leave()
    commit(source.bootstrap, "done", [TopicPartition("orders", 0, 3)])
    commit(source.bootstrap, "behind", [TopicPartition("orders", 0, 1)])
    before = {"done": 0, "behind": 2, "jobs": 1}
    if way == "bucket":
        wait_uploaded(source.bootstrap, "orders", is_evicted=False)
        stored = lambda: b"".join(it.read_bytes() for it in tmp_path.glob("[gs][rh]*s/*[0-9]"))
        wait_until("the groups", PATIENCE_S, lambda: all(it.encode() in stored() for it in before))
        source.kill9()
    here = start_broker(settings)
    if way == "failover":
        output_of(here.bootstrap, "mirror", "create", "old", "--from", source.bootstrap)
        watch("the groups", lambda: lags(here), lambda it: it == before)
        output_of(here.bootstrap, "mirror", "failover", "old", "--accept-data-loss")
    elif way == "restore":
        output_of(source.bootstrap, "backup", "create", tmp_path / "backup")
        output_of(here.bootstrap, "backup", "restore", tmp_path / "backup")
    else:
        output_of(here.bootstrap, "remote", "recover", tmp_path)

    def assert_lags(new: int) -> None:
        wanted = {group: lag + new for group, lag in before.items()}
        watch("the lags", lambda: lags(here), lambda it: it == wanted)
        assert json_of(here.bootstrap, "group", "describe", "behind")[0]["lag"] == wanted["behind"]
        name = 'chronik_group_lag_records{{group="{}",topic="orders",partition="0"}}'.format
        watch("the metrics", lambda: scrape(here), lambda it: all(it.get(name(k)) == v for k, v in wanted.items()))
        # As an autoscaler computes it.
        assert Logs(here).offset("orders", LATEST) - committed(here.bootstrap, "done")["orders", 0][0] == new

    assert_lags(0)
    assert_reads_on(here, "orders", 8)
    assert_lags(len(NEW))
    assert_reads_on(here, "plain", 8)
    if way == "bucket":
        wait_uploaded(here.bootstrap, "orders", is_evicted=False)
        assert json_of(here.bootstrap, "remote", "verify", tmp_path, "--compare")["faults"] == []


def test_a_second_restore_gives_no_offset_of_the_first_one_twice(started, tmp_path: Path):
    first, second, third = started(), started(), started()
    create_topic(first.bootstrap, "orders")
    write(first.bootstrap, "orders", ["kept"] * 3)
    output_of(first.bootstrap, "backup", "create", tmp_path / "first")
    output_of(second.bootstrap, "backup", "restore", tmp_path / "first", "--skip", 10**9)
    output_of(second.bootstrap, "backup", "create", tmp_path / "second")
    write(second.bootstrap, "orders", ["lost"] * 5)

    output_of(third.bootstrap, "backup", "restore", tmp_path / "second", "--skip", 10**9)

    assert_reads_on(third, "orders", 1_000_000_008)


@pytest.mark.parametrize("days_old", [0, 200])
def test_two_restores_of_one_snapshot_give_no_offset_twice(started, tmp_path: Path, days_old: int):
    source, first, second = started(), started(), started()
    create_topic(source.bootstrap, "orders")
    write(source.bootstrap, "orders", ["kept"] * 3)
    output_of(source.bootstrap, "backup", "create", tmp_path / "backup")
    snapshot = read_snapshot(tmp_path / "backup", 1)
    write_snapshot(tmp_path / "backup", snapshot | {"time_ms": snapshot["time_ms"] - days_old * 86_400_000})
    output_of(first.bootstrap, "backup", "restore", tmp_path / "backup")
    write(first.bootstrap, "orders", ["lost"] * 5)

    output_of(second.bootstrap, "backup", "restore", tmp_path / "backup")

    assert_reads_on(second, "orders", Logs(first).offset("orders", LATEST))


def test_a_gap_that_takes_several_tries_is_whole_and_no_lag(started, cluster: Cluster, tmp_path: Path):
    source = started()
    create_topic(source.bootstrap, "orders")
    write(source.bootstrap, "orders", ["kept"] * 3)
    commit(source.bootstrap, "behind", [TopicPartition("orders", 0, 1)])
    output_of(source.bootstrap, "backup", "create", tmp_path / "backup")
    snapshot, days = read_snapshot(tmp_path / "backup", 1), 200
    write_snapshot(tmp_path / "backup", snapshot | {"time_ms": snapshot["time_ms"] - days * 86_400_000})
    output_of(cluster.start().bootstrap, "backup", "restore", tmp_path / "backup")
    leader = cluster.leader("orders")

    assert_reads_on(leader, "orders", days * 86_400 * 10_000)

    watch("the lag", lambda: lags(leader), lambda it: it.get("behind") == 2 + len(NEW))


def test_a_recovered_survivor_gives_no_offset_twice(cluster: Cluster):
    cluster.start()
    first, second, survivor = cluster.nodes
    cluster.create_topic("orders", 1)
    write(cluster.bootstrap, "orders", ["kept"] * 3)
    cluster.wait_in_sync("orders")
    survivor.stop()
    cluster.wait_in_sync("orders", [first, second])
    write(first.bootstrap, "orders", ["lost"] * 5)
    cluster.kill9()
    assert recover(survivor, "--accept-data-loss").returncode == 0
    survivor.start()
    survivor.run("cluster", "remove", "1", "2", "--accept-fewer-replicas")

    assert_reads_on(survivor, "orders", 8)


@pytest.mark.parametrize("way", ["restore", "bucket"])
def test_the_topics_of_a_single_server_come_back_with_the_replicas_of_a_cluster(
    start_broker, cluster: Cluster, tmp_path: Path, way: str
):
    settings = with_bucket(tmp_path / "bucket") if way == "bucket" else SMALL
    source = start_broker(settings)
    create_topic(source.bootstrap, "orders", config={"remote.storage.enable": str(way == "bucket").lower()})
    write(source.bootstrap, "orders", ["kept"])
    if way == "bucket":
        wait_uploaded(source.bootstrap, "orders", is_evicted=False)
        source.stop()
        output_of(cluster.start(settings).bootstrap, "remote", "recover", tmp_path / "bucket")
    else:
        output_of(source.bootstrap, "backup", "create", tmp_path / "backup")
        restore = cluster.start().bootstrap, "backup", "restore", tmp_path / "backup"
        output_of(*restore)
        output_of(*restore, "--topic", "orders", "--as", "lone", "--replicas", 1)
        assert len(partitions_of(cluster.nodes[0], "lone")[0].replicas) == 1
    assert len(partitions_of(cluster.nodes[0], "orders")[0].replicas) == 3

"""`remote recover`: into an empty cluster, and for one that a copy of its data directory has stopped."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import NewPartitions

from backup.backups import orders, produce
from cluster.members import recover
from remote.remotes import (
    TIERED,
    configure,
    refusal,
    remote,
    wait_stopped_with,
    wait_trouble,
    wait_uploaded,
    with_bucket,
)
from schemas.registries import Registry
from support.admin import admin, commit, committed, create_topic, delete_topic, own_settings
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until, watch
from support.harness import Broker, server_binary
from support.logs import assert_equal, logs_of
from support.nodes import make_nodes

pytestmark = pytest.mark.chronik_only

# The disks keep everything.
KEPT = {"remote.storage.enable": "true", "file.delete.delay.ms": "0"}


def upload(bootstrap: str, first: int, count: int = 100) -> None:
    produce(bootstrap, "orders", orders(first, count))
    wait_uploaded(bootstrap, "orders", is_evicted=False)


def save(brokers: list[Broker]) -> None:
    """Copies the data directories of stopped nodes."""
    for broker in brokers:
        shutil.copytree(broker.data_dir, broker.root / "copy")


def go_back(brokers: list[Broker]) -> None:
    for broker in brokers:
        shutil.rmtree(broker.data_dir)
        shutil.move(broker.root / "copy", broker.data_dir)


def wait_stopped(bootstrap: str) -> None:
    wait_stopped_with(bootstrap, "tiered storage is stopped: node")


def objects(bucket: Path) -> dict[Path, bytes]:
    """All but the catalogs and the offsets of groups."""
    return {path: path.read_bytes() for path in bucket.glob("*/*/*/*")}


def epoch_of(batch: bytes) -> bytes:
    return batch[12:16]


def groups_with(bucket: Path, group: str) -> list[Path]:
    return [path for path in bucket.glob("groups/*[0-9]") if group.encode() in path.read_bytes()]


def assert_goes_on(brokers: list[Broker], bucket: Path) -> None:
    """Records are uploaded again, and the bucket has what the leaders have."""
    upload(brokers[0].bootstrap, 9_000)
    assert remote("verify", bucket, "--compare", brokers=brokers[0].bootstrap)["faults"] == []


def test_of_a_cluster_and_its_copy_one_stops_and_deletes_nothing(started, new_broker, tmp_path):
    original, copy = started(tmp_path), new_broker(properties=with_bucket(tmp_path))
    create_topic(original.bootstrap, "orders", 1, KEPT)
    upload(original.bootstrap, 0)
    original.stop()
    shutil.copytree(original.data_dir, copy.data_dir, dirs_exist_ok=True)
    original.start()
    upload(original.bootstrap, 100)
    copy.start()
    wait_trouble(copy.bootstrap, "is stopped")
    produce(copy.bootstrap, "orders", orders(1_000, 300))
    commit(copy.bootstrap, "billing", [TopicPartition("orders", 0, 350)])
    commit(original.bootstrap, "billing", [TopicPartition("orders", 0, 150)])
    wait_until("the groups", PATIENCE_S, lambda: groups_with(tmp_path, "billing"))
    upload(original.bootstrap, 200)
    assert remote("verify", tmp_path, "--compare", brokers=original.bootstrap)["faults"] == []
    logs = logs_of([original], "orders")
    # The two have other records under the same offsets and leader epoch.
    assert epoch_of(logs[0].batches[-1]) == epoch_of(logs_of([copy], "orders")[0].batches[-1])

    assert "which this cluster has not written" in refusal(2, "claim", tmp_path, brokers=copy.bootstrap)
    assert "orders [0]: the bucket replaces" in refusal(2, "recover", tmp_path, brokers=copy.bootstrap)
    assert logs_of([copy], "orders")[0].end == 400
    assert remote("recover", tmp_path, "--accept-data-loss", brokers=copy.bootstrap)["replaced"] == ["orders [0]"]
    assert_equal(logs_of([copy], "orders"), logs)
    assert committed(copy.bootstrap, "billing") == {("orders", 0): (150, "")}
    produce(original.bootstrap, "orders", orders(2_000, 10))
    wait_stopped(original.bootstrap)
    copy.kill9()
    copy.start()
    assert_equal(logs_of([copy], "orders"), logs)
    assert_goes_on([copy], tmp_path)


def test_a_copy_that_writes_first_owns_the_bucket_and_the_original_takes_it_back(started, new_broker, tmp_path):
    original, copy = started(tmp_path), new_broker(properties=with_bucket(tmp_path))
    create_topic(original.bootstrap, "orders", 1, TIERED)
    produce(original.bootstrap, "orders", orders(0, 100))
    wait_uploaded(original.bootstrap, "orders")
    original.stop()
    shutil.copytree(original.data_dir, copy.data_dir, dirs_exist_ok=True)
    newest = min(tmp_path.glob("catalog/*"))
    copy.start()
    wait_until("its catalog", PATIENCE_S, lambda: min(tmp_path.glob("catalog/*[0-9]")) < newest)
    original.start()
    wait_stopped(original.bootstrap)
    produce(original.bootstrap, "orders", orders(100, 100))
    logs = logs_of([original], "orders")
    copy.stop()
    assert remote("recover", tmp_path, brokers=original.bootstrap)["replaced"] == []
    assert_equal(logs_of([original], "orders"), logs)
    assert_goes_on([original], tmp_path)


def test_a_copy_from_before_the_tiering_gets_the_records_partitions_and_settings(started, tmp_path):
    broker = started(tmp_path)
    create_topic(broker.bootstrap, "orders", 1, {"retention.bytes": "1000"})
    create_topic(broker.bootstrap, "plain")
    produce(broker.bootstrap, "orders", orders(0, 100))
    broker.stop()
    save([broker])
    broker.start()
    configure(broker.bootstrap, "--topic=orders", "remote.storage.enable=true", "retention.bytes=-1")
    client = admin(broker.bootstrap)
    client.create_partitions([NewPartitions("orders", 2)])["orders"].result(PATIENCE_S)
    upload(broker.bootstrap, 100)
    logs, settings = logs_of([broker], "orders"), own_settings(broker.bootstrap, "orders")
    broker.stop()
    go_back([broker])
    broker.start()
    delete_topic(broker.bootstrap, "plain")
    report = remote("recover", tmp_path, brokers=broker.bootstrap)
    assert "topic plain: deleted in this cluster" in json.dumps(report["notes"])
    assert own_settings(broker.bootstrap, "orders") == settings
    assert_equal(logs_of([broker], "orders"), logs)
    assert_goes_on([broker], tmp_path)


def test_a_topic_that_a_stopped_copy_has_deleted_keeps_its_objects_until_the_loss_is_accepted(started, tmp_path):
    broker = started(tmp_path)
    create_topic(broker.bootstrap, "orders", 1, KEPT)
    upload(broker.bootstrap, 0)
    broker.stop()
    save([broker])
    broker.start()
    upload(broker.bootstrap, 100)
    broker.stop()
    before = objects(tmp_path)
    go_back([broker])
    broker.start()
    wait_stopped(broker.bootstrap)
    delete_topic(broker.bootstrap, "orders")
    assert "will delete its objects" in refusal(2, "recover", tmp_path, brokers=broker.bootstrap)
    assert objects(tmp_path) == before
    remote("recover", tmp_path, "--accept-data-loss", brokers=broker.bootstrap)
    wait_until("the deletion", PATIENCE_S, lambda: not any(tmp_path.glob("*/*/*/*")))


def test_every_replica_of_a_cluster_that_went_back_gives_up_its_other_records(tmp_path):
    bucket = tmp_path / "bucket"
    cluster = Cluster(make_nodes(tmp_path, with_bucket(bucket)))
    try:
        cluster.start()
        cluster.create_topic("orders", 1, KEPT)
        upload(cluster.bootstrap, 0)
        cluster.stop()
        save(cluster.nodes)
        cluster.start()
        for first in (100, 200):
            upload(cluster.bootstrap, first)
        logs = logs_of(cluster.nodes, "orders")
        cluster.stop()
        go_back(cluster.nodes)
        cluster.start()
        wait_stopped(cluster.bootstrap)
        produce(cluster.bootstrap, "orders", orders(1_000, 300))
        cluster.wait_healed("orders")
        away = cluster.others(cluster.leader("orders"))[0]
        away.stop()
        others = Cluster(cluster.others(away))
        remote("recover", bucket, "--accept-data-loss", brokers=others.bootstrap)
        assert_equal(logs_of(others.nodes, "orders"), logs)
        cluster.start()
        assert_goes_on(cluster.nodes, bucket)
        cluster.wait_healed("orders")
        cluster.stop()
        for node in cluster.nodes:
            stored = b"".join(node.stored_batches("orders", 0))
            assert b"order 1000 " not in stored, node.node_id
    finally:
        cluster.kill9()


def test_a_survivor_with_old_metadata_is_mended_after_cluster_recover(tmp_path):
    bucket = tmp_path / "bucket"
    cluster = Cluster(make_nodes(tmp_path, with_bucket(bucket)))
    try:
        cluster.start()
        cluster.create_topic("orders", 3, TIERED)
        upload(cluster.bootstrap, 0)
        cluster.wait_healed("orders")
        survivor, *lost = cluster.nodes
        survivor.kill9()
        for first in (100, 200):
            upload(Cluster(lost).bootstrap, first)
        logs = logs_of(lost, "orders")
        cluster.kill9()
        before = objects(bucket)
        assert recover(survivor, "--accept-data-loss").returncode == 0
        for node in lost:
            shutil.rmtree(node.data_dir)
        survivor.start()
        wait_stopped(survivor.bootstrap)
        assert objects(bucket) == before
        assert remote("recover", bucket, brokers=survivor.bootstrap)["replaced"] == []
        cluster.start()
        assert_equal(logs_of(cluster.nodes, "orders"), logs)
        cluster.wait_healed("orders")
        assert_goes_on(cluster.nodes, bucket)
        cluster.stop()
    finally:
        cluster.kill9()


def test_a_deleted_group_does_not_come_back_from_an_old_object(started, tmp_path):
    old = started(tmp_path)
    create_topic(old.bootstrap, "orders", 1, TIERED)
    upload(old.bootstrap, 0)
    for group in ("billing", "obsolete"):
        commit(old.bootstrap, group, [TopicPartition("orders", 0, 7)])
    (path,) = wait_until("the groups", PATIENCE_S, lambda: groups_with(tmp_path, "obsolete"))
    stale, client = path.read_bytes(), admin(old.bootstrap)
    client.delete_consumer_groups(["obsolete"])["obsolete"].result(PATIENCE_S)
    wait_until("the deletion", PATIENCE_S, lambda: not groups_with(tmp_path, "obsolete"))
    wait_until("the other group", PATIENCE_S, lambda: groups_with(tmp_path, "billing"))
    old.kill9()
    # As a copy of the cluster with a higher leader epoch leaves it.
    path.with_suffix(".0000000009").write_bytes(stale)
    new = started(tmp_path)
    assert remote("recover", tmp_path, brokers=new.bootstrap)["groups"] == 1
    assert committed(new.bootstrap, "obsolete") == {}


def test_a_name_that_a_share_group_has_taken_is_left_out(started, tmp_path):
    old = started(tmp_path)
    create_topic(old.bootstrap, "orders", 1, TIERED)
    upload(old.bootstrap, 0)
    for group in ("billing", "shipping"):
        commit(old.bootstrap, group, [TopicPartition("orders", 0, 7)])
        wait_until("the group", PATIENCE_S, lambda group=group: groups_with(tmp_path, group))
    old.kill9()
    new = started(tmp_path)
    create_topic(new.bootstrap, "jobs")
    reset = ["group", "reset-offsets", "billing", "--share", "--topic", "jobs", "--to-earliest", "--execute"]
    subprocess.run([server_binary(), "--brokers", new.bootstrap, *reset], check=True, timeout=PATIENCE_S)
    report = remote("recover", tmp_path, "--take-over", brokers=new.bootstrap)
    assert "group billing is a share group now, so its offsets were not restored" in report["notes"]
    assert report["groups"] == 1 and committed(new.bootstrap, "shipping")


@pytest.mark.parametrize("first", ["schema", "topic", "refusal"])
def test_schemas_come_back_unless_their_tiering_is_switched_off(new_broker, tmp_path, first):
    old, new = (new_broker(properties=with_bucket(tmp_path)) for _ in range(2))
    before, after, schema = Registry(old), Registry(new), {"schema": '"string"'}
    is_tiered = first != "refusal"
    old.start()
    if first == "topic":
        create_topic(old.bootstrap, "early", 1, TIERED)
    number = before.register("orders-value", schema)
    if first == "topic":
        wait_uploaded(old.bootstrap, "_schemas", is_evicted=False)
    if not is_tiered:
        configure(old.bootstrap, "--topic=_schemas", "remote.storage.enable=false")
    create_topic(old.bootstrap, "orders", 1, TIERED)
    upload(old.bootstrap, 0)
    old.kill9()
    new.start()
    notes = json.dumps(remote("recover", tmp_path, brokers=new.bootstrap)["notes"])
    assert "no users" in notes and ("SCHEMAS ARE LOST" in notes) != is_tiered
    if is_tiered:
        assert after.get(f"GET /schemas/ids/{number}")["schema"] == schema["schema"]
        assert after.register("other", {"schema": '"int"'}) > number


def test_a_topic_with_more_partitions_than_one_step_takes_comes_back(started, tmp_path):
    slower = {"remote.log.manager.task.interval.ms": "5000", "log.retention.check.interval.ms": "5000"}
    old = started(tmp_path, slower)
    create_topic(old.bootstrap, "orders", 1_100, KEPT)
    produce(old.bootstrap, "orders", orders(0, 40))
    status = wait_uploaded(old.bootstrap, "orders", is_evicted=False)
    ends = [it["end"] for it in status["partitions"]]
    assert any(ends[1_000:])
    old.kill9()
    new = started(tmp_path, slower)
    remote("recover", tmp_path, brokers=new.bootstrap)
    look = lambda: [it["end"] for it in remote("status", brokers=new.bootstrap)["topics"][0]["partitions"]]
    watch("the ends", look, lambda seen: seen == ends)

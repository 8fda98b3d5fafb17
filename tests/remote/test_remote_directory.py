"""Tiered storage with a directory as its bucket."""

import shutil

import pytest
from confluent_kafka import TopicPartition

from backup.backups import orders, produce
from remote.remotes import TIERED, attempt, refusal, remote, wait_uploaded, with_bucket
from support.admin import commit, committed, create_topic, own_settings
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.logs import assert_equal, logs_of, segment_bytes
from support.nodes import make_nodes
from support.reading import read_partitions

pytestmark = pytest.mark.chronik_only


def values(bootstrap: str, topic: str, partitions: int) -> list[str]:
    found = read_partitions(bootstrap, topic, partitions)
    return sorted(entry.value.decode() for entries in found for entry in entries)


@pytest.mark.gate
def test_records_leave_the_disk_and_are_read_back_after_a_kill(started, tmp_path):
    broker, records = started(tmp_path), orders(0, 3_000, 2_000)
    create_topic(broker.bootstrap, "orders", 2, TIERED)
    produce(broker.bootstrap, "orders", records)
    status = wait_uploaded(broker.bootstrap, "orders")
    assert status["bucket_bytes"] > 6_000_000
    wait_until("an empty disk", PATIENCE_S, lambda: segment_bytes(broker, "orders") == 0)
    assert values(broker.bootstrap, "orders", 2) == sorted(value for _, value in records)
    broker.kill9()
    broker.start()
    assert values(broker.bootstrap, "orders", 2) == sorted(value for _, value in records)
    assert remote("verify", tmp_path)["bytes"] == status["bucket_bytes"]


def test_verify_compares_with_the_leaders_and_names_what_is_damaged(started, tmp_path):
    assert "has no catalog" in refusal(2, "verify", tmp_path)
    broker = started(tmp_path)
    assert "No topic is tiered" in attempt("status", brokers=broker.bootstrap).stdout
    create_topic(broker.bootstrap, "orders", 1, {"remote.storage.enable": "true", "file.delete.delay.ms": "0"})
    produce(broker.bootstrap, "orders", orders(0, 1_000))
    wait_uploaded(broker.bootstrap, "orders", is_evicted=False)
    assert "no tiered topic is called order." in refusal(2, "status", "--topic", "order", brokers=broker.bootstrap)
    assert remote("verify", tmp_path, "--compare", brokers=broker.bootstrap)["compared_batches"] >= 20
    wait_until("one object", PATIENCE_S, lambda: len(list(tmp_path.glob("*/0/log/*"))) == 1)
    broker.stop()

    (stored,) = tmp_path.glob("*/0/log/*")
    (tmp_path / "stranger").write_text("x")
    assert remote("verify", tmp_path)["unclaimed"] == ["stranger"]
    stored.write_bytes(stored.read_bytes().replace(b"order 7 ", b"order 8 "))
    assert f"{stored.name} is damaged" in refusal(3, "verify", tmp_path)
    stored.unlink()
    assert f"{stored.name} is missing" in refusal(3, "verify", tmp_path)


def test_a_new_cluster_comes_back_from_the_bucket(started, tmp_path):
    old = started(tmp_path)
    create_topic(old.bootstrap, "plain")
    create_topic(old.bootstrap, "orders", 2, TIERED)
    produce(old.bootstrap, "orders", orders(0, 2_000))
    commit(old.bootstrap, "billing", [TopicPartition("orders", 0, 7), TopicPartition("orders", 1, 1_000_000)])
    wait_uploaded(old.bootstrap, "orders")
    # A coordinator writes its offsets when it begins, and then only every few minutes.
    shutil.rmtree(tmp_path / "groups", ignore_errors=True)
    old.restart()
    wait_until("the groups", PATIENCE_S, lambda: any(b"billing" in it.read_bytes() for it in tmp_path.glob("groups/*")))
    logs = logs_of([old], "orders")
    assert "owns" in refusal(2, "recover", tmp_path, brokers=old.bootstrap)
    old.kill9()

    new = started(tmp_path)
    assert remote("recover", tmp_path, "--dry-run", brokers=new.bootstrap)["topics"] == 2
    assert remote("status", brokers=new.bootstrap)["topics"] == []
    assert remote("recover", tmp_path, brokers=new.bootstrap)["empty_topics"] == ["plain"]
    assert_equal(logs_of([new], "orders"), logs)
    assert own_settings(new.bootstrap, "orders") == TIERED
    assert committed(new.bootstrap, "billing") == {("orders", 0): (7, ""), ("orders", 1): (logs[1].end, "")}
    produce(new.bootstrap, "orders", orders(2_000, 100))
    assert sum(it["end"] for it in wait_uploaded(new.bootstrap, "orders")["partitions"]) == 2_100
    assert remote("verify", tmp_path)["faults"] == []


def test_an_old_copy_of_the_data_directory_stops_and_is_mended(started, tmp_path):
    bucket, copy = tmp_path / "bucket", tmp_path / "copy"
    broker = started(bucket)
    create_topic(broker.bootstrap, "orders", 1, TIERED)
    produce(broker.bootstrap, "orders", orders(0, 100))
    wait_uploaded(broker.bootstrap, "orders")
    broker.stop()
    shutil.copytree(broker.data_dir, copy)
    broker.start()
    for first in (100, 200):
        produce(broker.bootstrap, "orders", orders(first, 100))
        wait_uploaded(broker.bootstrap, "orders")
    logs = logs_of([broker], "orders")
    broker.stop()
    shutil.rmtree(broker.data_dir)
    shutil.move(copy, broker.data_dir)

    broker.start()
    produce(broker.bootstrap, "orders", orders(1_000, 10))
    wait_until("the stop", PATIENCE_S, lambda: attempt("status", brokers=broker.bootstrap).returncode == 3)
    assert remote("verify", bucket)["faults"] == []
    assert "orders [0]" in refusal(2, "recover", bucket, brokers=broker.bootstrap)
    assert remote("recover", bucket, "--accept-data-loss", brokers=broker.bootstrap)["replaced"] == ["orders [0]"]
    assert_equal(logs_of([broker], "orders"), logs)


def test_a_node_with_a_new_disk_copies_no_uploaded_record_and_leads(tmp_path):
    cluster, records = Cluster(make_nodes(tmp_path, with_bucket(tmp_path / "bucket"))), orders(0, 2_000, 2_000)
    try:
        cluster.start()
        cluster.create_topic("orders", 1, TIERED)
        produce(cluster.bootstrap, "orders", records)
        wait_uploaded(cluster.bootstrap, "orders")
        leader = cluster.leader("orders")
        leader.kill9()
        shutil.rmtree(leader.data_dir)
        cluster.start()
        cluster.wait_healed("orders")
        assert segment_bytes(leader, "orders") == 0
        assert values(cluster.bootstrap, "orders", 1) == sorted(value for _, value in records)
        cluster.stop()
    finally:
        cluster.kill9()

"""Offsets, schema and producer ids, leader epochs and outcomes of transactions keep their meaning after a recovery."""

import json
import shutil
import struct
import subprocess
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import NewTopic

from backup.backups import orders, produce, read_snapshot, write_snapshot
from cluster.members import recover
from mirror.mirrors import Logs
from remote.fake_s3 import URL, FakeS3, full, sound
from remote.remotes import LAST_UPLOADED, configure, edge, remote, status_of, wait_trouble, wait_uploaded, with_bucket
from remote.test_remote_recover import KEPT, go_back, save, upload, wait_stopped
from remote.test_remote_transactions import TRANSACTIONS, Writer
from schemas.registries import call, fixed, register
from support import raw, wire
from support.admin import create_topic
from support.batches import batch_of
from support.clusters import Cluster
from support.commands import command, command_line, output_of
from support.deadline import PATIENCE_S, watch
from support.harness import Broker
from support.logs import LATEST, logs_of
from support.reading import messages

pytestmark = pytest.mark.chronik_only

# Only full objects are uploaded, as by default.
PATIENT = {"chronik.remote.upload.ms": "3600000"}
# Its records are uploaded at once all the same.
URGENT = KEPT | {"local.retention.ms": "1"}
# The end of what the bucket has of `write_long_transaction`.
LONG_END = 191
NOT_LEADER, NOT_ENOUGH_REPLICAS = 6, 19
# That of `remote recover`.
GAP = 2 * 10**9


def tier_schemas(bootstrap: str, *more: str) -> None:
    configure(bootstrap, "--topic=_schemas", "remote.storage.enable=true", *more)
    wait_uploaded(bootstrap, "_schemas", is_evicted=bool(more))


def recovered(old: Broker, started: Callable[..., Broker], bucket: Path) -> tuple[Broker, str]:
    """The broker that takes the place of one that has lost its disk, and the notes of the recovery."""
    old.kill9()
    new = started(bucket, PATIENT)
    return new, " ".join(remote("recover", bucket, brokers=new.bootstrap)["notes"])


@pytest.mark.parametrize("returns", [False, True], ids=["new-disks", "first-disk-returns"])
def test_no_offset_is_given_twice_in_three_recoveries(started, tmp_path, returns):
    first = broker = started(tmp_path, PATIENT)
    create_topic(broker.bootstrap, "plain")
    produce(broker.bootstrap, "plain", orders(0, 1))
    create_topic(broker.bootstrap, "orders", 1, URGENT)
    upload(broker.bootstrap, 0)
    configure(broker.bootstrap, "--topic=orders", "local.retention.ms=-2")
    # The catalog of this upload has that setting too.
    create_topic(broker.bootstrap, "later", 1, URGENT)
    produce(broker.bootstrap, "later", orders(0, 1))
    wait_uploaded(broker.bootstrap, "later", is_evicted=False)
    for number in (1, 2, 3):
        broker.kill9()
        if returns and number == 2:
            broker = first
            broker.start()
            wait_stopped(broker.bootstrap)
        else:
            broker = started(tmp_path, PATIENT)
        output_of(broker.bootstrap, "remote", "recover", tmp_path)
        for topic, uploaded in (("plain", 0), ("orders", 100)):
            produce(broker.bootstrap, topic, orders(0, 1))
            assert Logs(broker).offset(topic, LATEST) == uploaded + number * GAP + 1


def test_a_recovered_cluster_takes_no_record_before_a_catalog_has_its_gap(started, store: FakeS3):
    broker = started(URL)
    create_topic(broker.bootstrap, "plain")
    create_topic(broker.bootstrap, "orders", 1, KEPT)
    upload(broker.bootstrap, 0)
    broker.kill9()
    store.fault = full
    broker = started(URL)
    with subprocess.Popen(command_line(broker.bootstrap, "remote", "recover", URL)) as recovery:
        try:
            watch("the topic", lambda: edge(broker, "orders", LATEST), lambda it: it == 100)
            wait_trouble(broker.bootstrap, "catalog can not be kept up")
        finally:
            recovery.kill()

    def write(topic: str) -> int:
        with wire.Connection(broker.port, PATIENCE_S) as connection:
            ask = lambda: raw.produce(connection, topic, 0, batch_of([b"lost"]).encode())
            return watch("a leader", ask, lambda code: code != NOT_LEADER)

    assert write("plain") == write("orders") == NOT_ENOUGH_REPLICAS
    broker.restart()
    assert write("plain") == NOT_ENOUGH_REPLICAS

    store.fault = sound
    produce(broker.bootstrap, "plain", orders(0, 1))
    broker.kill9()
    broker = started(URL)
    output_of(broker.bootstrap, "remote", "recover", URL)
    produce(broker.bootstrap, "plain", orders(0, 1))
    assert Logs(broker).offset("plain", LATEST) == 2 * GAP + 1


def test_a_recovery_leaves_its_gap_behind_one_that_no_catalog_has(cluster: Cluster, started, tmp_path):
    bucket, behind = tmp_path / "bucket", tmp_path / "behind"
    cluster.start(with_bucket(bucket)).create_topic("orders", 1, KEPT | {"min.insync.replicas": "1"})
    upload(cluster.bootstrap, 0)
    cluster.kill9()
    shutil.copytree(bucket, behind)
    survivor = cluster.node(1)
    assert recover(survivor, "--accept-data-loss").returncode == 0
    survivor.start()
    produce(survivor.bootstrap, "orders", orders(0, 1))
    lost = Logs(survivor).offset("orders", LATEST)
    survivor.kill9()

    new = started(behind)
    output_of(new.bootstrap, "remote", "recover", behind, "--replicas", "1")
    produce(new.bootstrap, "orders", orders(0, 1))

    assert Logs(new).offset("orders", LATEST) > lost > 10**9


# A leader writes a gap for 158 days in one step. The recovery adds more than one day.
@pytest.mark.parametrize("days_old", [157, 400])
def test_a_recovery_leaves_its_gap_behind_a_long_one_of_a_restore(started, tmp_path, days_old):
    source, bucket, backup = started(tmp_path / "other"), tmp_path / "bucket", tmp_path / "backup"
    create_topic(source.bootstrap, "plain")
    produce(source.bootstrap, "plain", orders(0, 3))
    output_of(source.bootstrap, "backup", "create", backup)
    snapshot = read_snapshot(backup, 1)
    write_snapshot(backup, snapshot | {"time_ms": snapshot["time_ms"] - days_old * 86_400_000})
    lost = started(bucket)
    output_of(lost.bootstrap, "backup", "restore", backup)
    produce(lost.bootstrap, "plain", orders(0, 1))
    end = Logs(lost).offset("plain", LATEST)
    create_topic(lost.bootstrap, "orders", 1, KEPT)
    upload(lost.bootstrap, 0)
    lost.kill9()

    new = started(bucket)
    output_of(new.bootstrap, "remote", "recover", bucket)
    produce(new.bootstrap, "plain", orders(0, 1))

    assert Logs(new).offset("plain", LATEST) == end + GAP


def test_records_come_back_with_their_schemas(started, tmp_path):
    old = started(tmp_path, PATIENT)
    register(old, "first", fixed(1))
    tier_schemas(old.bootstrap)
    create_topic(old.bootstrap, "orders", 1, URGENT)
    number = register(old, "orders-value", fixed(2))
    upload(old.bootstrap, 0)
    new, _ = recovered(old, started, tmp_path)
    answer = watch("the registry", lambda: call(new, f"GET /schemas/ids/{number}"), lambda it: it[0] != 503)[1]
    assert answer.get("schema") == fixed(2)["schema"]


def test_records_wait_for_the_schemas_of_another_node_and_the_finding_leads_out(cluster: Cluster, tmp_path):
    cluster.start(with_bucket(tmp_path) | PATIENT)
    cluster.create(NewTopic("_schemas", 1, replica_assignment=[[3]], config=KEPT | {"cleanup.policy": "compact"}))
    cluster.create(NewTopic("orders", 1, replica_assignment=[[1]], config=URGENT))
    node = cluster.leader("orders")
    register(node, "orders-value", fixed(1))
    upload(node.bootstrap, 0)
    cluster.leader("_schemas").kill9()
    produce(node.bootstrap, "orders", orders(100, 100))
    told = " ".join(wait_trouble(node.bootstrap, "wait for their schemas"))
    assert edge(node, "orders", LAST_UPLOADED) == 99
    # The return itself stands still until that node is back.
    command(node.bootstrap, *told.split("`chronik ")[1].split("`")[0].split())
    watch("the upload", lambda: edge(node, "orders", LAST_UPLOADED), lambda it: it == 199)


@pytest.mark.parametrize("is_tiered", [False, True])
def test_no_schema_id_is_given_twice_after_two_recoveries(started, tmp_path, is_tiered):
    broker = started(tmp_path)
    given = [register(broker, "first", fixed(1))]
    if is_tiered:
        # An import has an id beyond any gap.
        assert call(broker, "PUT /mode/imported", {"mode": "IMPORT"})[0] == 200
        given.append(register(broker, "imported", fixed(2) | {"id": 50_000_000}))
        tier_schemas(broker.bootstrap)
    else:
        configure(broker.bootstrap, "--topic=_schemas", "remote.storage.enable=false")
    create_topic(broker.bootstrap, "orders", 1, KEPT)
    upload(broker.bootstrap, 0)
    given.append(register(broker, "lost", fixed(3)))
    in_context, told = [register(broker, ":.lost:a", fixed(3))], ""
    for size in (4, 5):
        broker, notes = recovered(broker, started, tmp_path)
        told += notes
        given.append(register(broker, f"new-{size}", fixed(size)))
        in_context.append(register(broker, ":.lost:a", fixed(size)))
    # However many the bucket has lost.
    assert all(later - earlier > 900_000 for ids in (given[-3:], in_context) for earlier, later in pairwise(ids))
    assert "new schemas get ids above" in told


@pytest.mark.parametrize(
    "loss",
    [
        "remote return _schemas --accept-data-loss",
        "config set --topic _schemas remote.storage.enable=false remote.log.delete.on.disable=true --yes",
    ],
    ids=["abandoned", "switched-off"],
)
def test_a_registry_that_gives_up_its_bucket_gives_no_id_twice(started, tmp_path, loss):
    broker = started(tmp_path)
    number = register(broker, "first", fixed(1))
    tier_schemas(broker.bootstrap, "local.retention.ms=1")
    output_of(broker.bootstrap, *loss.split())
    watch("the deletion", lambda: list(tmp_path.glob("*/0/log/*")), lambda found: not found)
    broker.stop()
    broker.start()
    assert register(broker, "second", fixed(2)) > number


def test_doctor_warns_of_tiered_records_whose_schemas_are_not(started, tmp_path):
    broker = started(tmp_path)

    def warnings() -> list[dict]:
        findings = json.loads(command(broker.bootstrap, "doctor", "--output=json").stdout)
        return [it for it in findings if it["check"] == "registry" and it["level"] != "ok"]

    register(broker, "orders-value", fixed(1))
    configure(broker.bootstrap, "--topic=_schemas", "remote.storage.enable=false")
    assert warnings() == []
    create_topic(broker.bootstrap, "orders", 1, KEPT)
    (warning,) = warnings()
    output_of(broker.bootstrap, *warning["advice"].split("`")[1].split()[1:])
    assert warnings() == []


def write_long_transaction(old: Broker, commits: bool) -> None:
    """The bucket ends an object behind its first record."""
    create_topic(old.bootstrap, "orders", 1, KEPT | {"retention.ms": "-1"})
    writer = Writer(old.bootstrap, "long")
    writer.write(b"first")
    produce(old.bootstrap, "orders", [(None, "x" * 100_000)] * (LONG_END - 1))
    Writer(old.bootstrap, "open").write(b"ends the uploads")
    # The log now forgets the producer's first batch.
    for _ in range(8):
        writer.write(b"more")
    writer.end(commits)
    watch("the upload", lambda: status_of(old.bootstrap, "orders")["waiting"], lambda waiting: waiting == 10)


def assert_long_transaction(new: Broker, copy: Broker, commits: bool) -> None:
    """`new` is recovered from that bucket, and `copy` is empty."""
    produce(new.bootstrap, "orders", [(None, "newer")])

    output_of(copy.bootstrap, "mirror", "create", "old", "--from", new.bootstrap)
    watch("the copy", lambda: edge(copy, "orders", -1), lambda it: it == edge(new, "orders", -1))
    output_of(copy.bootstrap, "mirror", "failover", "old", "--accept-data-loss")
    remote("return", "orders", brokers=new.bootstrap)
    for broker in (copy, new):
        read = messages(broker.bootstrap, [TopicPartition("orders", 0, 0)], isolation_level="read_committed")
        assert [it.offset() for it in read] == [*range(0 if commits else 1, LONG_END), LONG_END + 1]


@pytest.mark.parametrize("commits", [True, False])
def test_a_mirror_of_a_recovered_cluster_learns_how_a_long_transaction_ended(started, tmp_path, commits):
    bucket = tmp_path / "bucket"
    write_long_transaction(old := started(bucket, TRANSACTIONS), commits)
    new, _ = recovered(old, started, bucket)
    assert_long_transaction(new, started(tmp_path / "other"), commits)


def test_a_cluster_that_has_gone_back_gives_no_producer_id_or_leader_epoch_twice(started, tmp_path):
    broker = started(tmp_path)
    write = lambda topic, value: produce(broker.bootstrap, topic, [(None, value)])
    create_topic(broker.bootstrap, "orders", 1, KEPT)
    create_topic(broker.bootstrap, "other")
    write("orders", "first")
    wait_uploaded(broker.bootstrap, "orders", is_evicted=False)
    broker.stop()
    save([broker])
    broker.start()
    for _ in range(4):
        write("orders", "before")
    wait_uploaded(broker.bootstrap, "orders", is_evicted=False)
    broker.stop()
    go_back([broker])
    broker.start()
    wait_stopped(broker.bootstrap)
    # The node now has the block of ids that it had in its other life.
    write("other", "meanwhile")
    remote("recover", tmp_path, brokers=broker.bootstrap)
    for _ in range(4):
        write("orders", "after")
    batches = logs_of([broker], "orders")[0].batches
    epochs, producers = zip(*(struct.unpack_from(">12xi27xq", it) for it in batches), strict=True)
    assert len(set(producers)) == 9 and epochs[5] >= epochs[4] + 1_000

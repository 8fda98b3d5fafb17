"""`create`, `list`, `verify`, `drill` and `prune`, and what can go wrong with stored files."""

import hashlib
import json
import shutil
import signal
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from backup.backups import (
    backup,
    begin,
    data_files,
    orders,
    produce,
    read_snapshot,
    refusal,
    snapshot_path,
    wait_for_threads,
    write_snapshot,
)
from support import kafka_tools
from support.admin import admin, create_topic, delete_topic
from support.deadline import PATIENCE_S, wait_until
from support.disks import make_disk
from support.harness import free_port, server_binary
from support.logs import assert_equal, logs_of
from support.reading import read_partitions
from support.tools import require_tool

pytestmark = pytest.mark.chronik_only


@pytest.fixture
def source(started):
    """A broker with 200 orders in two partitions."""
    broker = started()
    create_topic(broker.bootstrap, "orders", 2)
    produce(broker.bootstrap, "orders", orders(0, 200))
    return broker


def create(place, broker, *arguments) -> dict:
    return backup("create", place, *arguments, brokers=broker.bootstrap)


@pytest.mark.gate
def test_a_later_run_copies_what_is_new_and_no_more(source, tmp_path):
    first = create(tmp_path, source)
    assert first["new_bytes"] == first["bytes"] == sum(len(it) for log in logs_of([source], "orders") for it in log[2])
    assert create(tmp_path, source)["new_bytes"] == 0
    produce(source.bootstrap, "orders", orders(200, 30))
    third = create(tmp_path, source)
    assert 0 < third["new_bytes"] == third["bytes"] - first["bytes"]
    assert sum(path.stat().st_size for path in data_files(tmp_path)) == third["bytes"]
    listed = backup("list", tmp_path)
    assert [(it["snapshot"], it["new_bytes"]) for it in listed] == [
        (1, first["bytes"]),
        (2, 0),
        (3, third["new_bytes"]),
    ]
    assert backup("drill", tmp_path)["records"] == 230
    assert backup("drill", tmp_path, "--at", listed[1]["time"])["records"] == 200
    assert "has no snapshot from before 2020" in refusal(2, "drill", tmp_path, "--at", "2020-01-01T10:00Z")


@pytest.mark.kafka_tools
def test_kafkas_tool_reads_a_data_file(source, tmp_path):
    require_tool("java")
    create(tmp_path, source)
    printed = kafka_tools.run_tool(kafka_tools.DUMP_LOG, "--print-data-log", "--files", data_files(tmp_path)[0])
    assert printed.count("payload: order ") == len(read_partitions(source.bootstrap, "orders", 2)[0])
    assert "isvalid: false" not in printed


def test_every_file_that_is_damaged_or_gone_is_named(source, started, tmp_path):
    whole, broken, target = tmp_path / "whole", tmp_path / "broken", started()
    for step in range(3):
        produce(source.bootstrap, "orders", orders(step, 20))
        create(whole, source)
    assert backup("verify", whole)["files"] == 6

    def flip(path):
        content = bytearray(path.read_bytes())
        # In a data file that is the leader epoch, which the checksum of the batch does not cover.
        content[15] ^= 1
        path.write_bytes(content)

    cut = lambda path: path.write_bytes(path.read_bytes()[:-1])
    files = [*data_files(whole), snapshot_path(whole, 2)]
    for number, (path, harm) in enumerate((path, harm) for path in files for harm in (flip, cut, Path.unlink)):
        shutil.copytree(whole, broken)
        harm(broken / path.relative_to(whole))
        is_data, is_gone = path.suffix == ".log", harm not in (flip, cut)
        named = "between 1 and 3 is missing" if is_gone and not is_data else path.name
        assert named in refusal(3, "verify", broken)
        if is_data or not is_gone:
            which = ["--as", f"copy-{number}", "--snapshot", 3 if is_data else 2]
            assert path.name in refusal(1, "restore", broken, *which, brokers=target.bootstrap)
        if number == 0:
            assert path.name in refusal(3, "drill", broken)
        shutil.rmtree(broken)
    topics = admin(target.bootstrap).list_topics(timeout=PATIENCE_S).topics.values()
    assert topics and all(partition.leader == -1 for topic in topics for partition in topic.partitions.values())


def test_a_backup_that_misses_a_file_or_its_newest_snapshot_heals(source, tmp_path):
    create(tmp_path, source)
    gone = data_files(tmp_path)[0]
    gone.unlink()
    (note,) = create(tmp_path, source)["notes"]
    assert "orders [0] is copied anew" in note and gone.name in note
    assert backup("drill", tmp_path)["records"] == 200
    snapshot_path(tmp_path, 2).write_text("{}")
    assert "0000000002.json is damaged" in create(tmp_path, source)["notes"][0]
    assert "everything" in backup("list", tmp_path)[1]["leaves_out"][0]
    assert "Nothing was removed" in refusal(1, "prune", tmp_path, "--keep", "0s")
    full = create(tmp_path, source, "--full")
    assert full["new_bytes"] == full["bytes"]


def test_a_run_that_is_killed_leaves_no_snapshot_and_of_two_runs_one_writes(source, tmp_path):
    # This topic takes 10 s at that rate. The others are stored within the first 5.
    create_topic(source.bootstrap, "slow")
    produce(source.bootstrap, "slow", orders(0, 2_000, 1_000))
    killed = begin("create", tmp_path, "--rate", "200K", brokers=source.bootstrap)
    wait_until("a data file", PATIENCE_S, lambda: data_files(tmp_path))
    killed.kill()
    killed.communicate()
    assert "has no snapshot" in refusal(2, "list", tmp_path)

    shutil.rmtree(tmp_path / "data")
    slow = begin("create", tmp_path, "--rate", "200K", brokers=source.bootstrap)
    wait_until("a data file", PATIENCE_S, lambda: data_files(tmp_path))
    slow.send_signal(signal.SIGSTOP)
    has_won = not snapshot_path(tmp_path, 1).exists()
    create(tmp_path, source)
    slow.send_signal(signal.SIGCONT)
    _out, said = slow.communicate(timeout=PATIENCE_S)
    assert has_won and slow.returncode == 1 and "another run has written snapshot 1" in said
    assert backup("verify", tmp_path)["snapshots"] == 1
    assert backup("drill", tmp_path)["records"] == 2_200


@pytest.mark.gate
def test_a_run_outlasts_a_kill_of_its_broker(source, started, tmp_path):
    produce(source.bootstrap, "orders", orders(200, 6_000, 1_000))
    run = begin("create", tmp_path, "--rate", "2M", "--timeout", "30s", brokers=source.bootstrap)
    wait_for_threads(run)
    source.kill9()
    source.start()
    assert run.wait(PATIENCE_S) == 0, run.stderr.read()
    target = started()
    backup("restore", tmp_path, brokers=target.bootstrap)
    assert_equal(logs_of([target], "orders"), logs_of([source], "orders"))


def test_a_topic_that_was_created_again_or_trimmed_is_what_it_is_now(source, started, tmp_path):
    create_topic(source.bootstrap, "trimmed")
    produce(source.bootstrap, "trimmed", orders(0, 10))
    create(tmp_path, source)
    delete_topic(source.bootstrap, "orders")
    create_topic(source.bootstrap, "orders", 2)
    produce(source.bootstrap, "orders", orders(1_000, 400))
    produce(source.bootstrap, "trimmed", orders(10, 10))
    client = admin(source.bootstrap)
    for done in client.delete_records([TopicPartition("trimmed", 0, 15)]).values():
        done.result(PATIENCE_S)
    assert create(tmp_path, source)["notes"] == ["trimmed [0] has lost the offsets 10 to 14 before a snapshot had them"]
    target = started()
    backup("restore", tmp_path, brokers=target.bootstrap)
    for topic in ("orders", "trimmed"):
        assert_equal(logs_of([target], topic), logs_of([source], topic))


def test_a_history_that_was_cut_is_copied_anew(source, started, tmp_path):
    place, earlier = tmp_path / "backup", tmp_path / "earlier"
    source.stop()
    subprocess.run(["cp", "-a", source.data_dir, earlier], check=True)
    source.start()
    produce(source.bootstrap, "orders", orders(200, 20))
    create(place, source)
    source.stop()
    shutil.rmtree(source.data_dir)
    shutil.move(earlier, source.data_dir)
    source.start()
    # Each start is a leader epoch: what follows has a higher one than what is lost, as after an unclean election.
    source.restart()
    produce(source.bootstrap, "orders", orders(5_000, 300))
    notes = create(place, source)["notes"]
    assert len(notes) == 2 and all("the cluster has lost records" in note for note in notes)
    target = started()
    backup("restore", place, brokers=target.bootstrap)
    assert_equal(logs_of([target], "orders"), logs_of([source], "orders"))


def test_a_key_that_was_deleted_between_two_runs_does_not_come_back(started, tmp_path):
    source = started({"log.cleaner.backoff.ms": "50"})
    config = {"cleanup.policy": "compact", "delete.retention.ms": "1", "min.cleanable.dirty.ratio": "0"}
    create_topic(source.bootstrap, "state", config=config | {"segment.ms": "1"})
    produce(source.bootstrap, "state", [("erased", "secret"), ("kept", "value")])
    create(tmp_path, source)
    produce(source.bootstrap, "state", [("erased", None)])
    keys = lambda broker: {it.key for it in read_partitions(broker.bootstrap, "state", 1)[0]}

    def is_gone() -> bool:
        produce(source.bootstrap, "state", [("other", "closes the segment")])
        return b"erased" not in keys(source)

    wait_until("the tombstone to go", PATIENCE_S, is_gone)
    create(tmp_path, source)
    target = started()
    backup("restore", tmp_path, brokers=target.bootstrap)
    assert keys(target) == {b"kept", b"other"}


def test_a_key_that_is_replaced_during_a_run_is_not_lost(started, tmp_path):
    source = started({"log.cleaner.backoff.ms": "50"})
    config = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "segment.ms": "1"}
    create_topic(source.bootstrap, "state", config=config)
    produce(source.bootstrap, "state", [*orders(0, 150, 10_000), ("late", "old")])
    run = begin("create", tmp_path, "--rate", "300K", "--timeout", "60s", brokers=source.bootstrap)
    wait_for_threads(run)
    run.send_signal(signal.SIGSTOP)
    produce(source.bootstrap, "state", [("late", "new")])
    values = lambda broker: [it.value for it in read_partitions(broker.bootstrap, "state", 1)[0] if it.key == b"late"]

    def is_replaced() -> bool:
        produce(source.bootstrap, "state", [("other", "closes the segment")])
        return values(source) == [b"new"]

    wait_until("compaction", PATIENCE_S, is_replaced)
    run.send_signal(signal.SIGCONT)
    assert run.wait(PATIENCE_S) == 0, run.stderr.read()
    target = started()
    backup("restore", tmp_path, brokers=target.bootstrap)
    assert values(target)[-1:] == [b"new"]


def test_a_damaged_file_is_not_joined(source, tmp_path):
    for step in range(16):
        if step == 15:
            damaged = data_files(tmp_path)[3]
            damaged.write_bytes(damaged.read_bytes()[:-1] + b"!")
        subprocess.run([server_binary(), "produce", "few", f"{step:02}", "-X", source.bootstrap], check=True)
        report = create(tmp_path, source, "--topic", "few")
    assert "is copied anew" in report["notes"][0] and damaged.name in report["notes"][0]
    assert backup("drill", tmp_path)["records"] == 16


def test_small_files_are_joined_and_prune_keeps_what_is_needed(source, tmp_path):
    for step in range(17):
        subprocess.run([server_binary(), "produce", "few", f"{step:02}", "-X", source.bootstrap], check=True)
        create(tmp_path, source, "--topic", "f*")
    assert len(read_snapshot(tmp_path, 17)["topics"][0]["partitions"][0]["files"]) == 2
    assert backup("list", tmp_path)[0]["leaves_out"] == ["1 topic not selected"]
    for number in range(1, 11):
        snapshot = read_snapshot(tmp_path, number)
        write_snapshot(tmp_path, snapshot | {"time_ms": snapshot["time_ms"] - 31 * 86_400_000})
    folder = data_files(tmp_path)[0].parent
    abandoned, under_way = (folder / f"{0:020}.{1:020}.{number}.{'0' * 16}.log" for number in (17, 18))
    for path in (abandoned, under_way, folder / "notes.txt"):
        path.write_text("x")

    before = sorted(tmp_path.rglob("*"))
    assert backup("prune", tmp_path, "--keep", "30d", "--dry-run")["snapshots"] == 10
    assert sorted(tmp_path.rglob("*")) == before
    assert backup("prune", tmp_path, "--keep", "30d")["kept"] == 7
    assert backup("verify", tmp_path)["snapshots"] == 7
    assert backup("prune", tmp_path, "--keep", "0s")["kept"] == 1
    assert len(list(folder.iterdir())) == 4 and under_way.exists() and not abandoned.exists()
    assert backup("drill", tmp_path)["records"] == 17


def test_offsets_and_epochs_of_an_old_busy_cluster_are_kept(started, tmp_path):
    """The backup is written by hand: offsets beyond 32 bits, a gap that no segment spans, and no batch at the end."""
    source, target = started(), started()
    create_topic(source.bootstrap, "old")
    for step in range(2):
        produce(source.bootstrap, "old", orders(step, 1))
    create(tmp_path, source)
    first, second, end = 1 << 40, (1 << 40) + (1 << 33), (1 << 40) + (1 << 33) + 50
    batches = logs_of([source], "old")[0].batches
    moved = [at.to_bytes(8) + it[8:12] + (70).to_bytes(4) + it[16:] for at, it in zip((first, second), batches)]
    snapshot, digest = read_snapshot(tmp_path, 1), hashlib.sha256(b"".join(moved)).hexdigest()
    (partition,) = snapshot["topics"][0]["partitions"]
    partition |= {"start": first - 5, "end": end, "leader_epoch": 72}
    partition["files"][0] |= {"first": first, "end": second + 1, "last_epoch": 70, "sha256": digest}
    name = f"{first:020}.{second + 1:020}.1.{digest[:16]}.log"
    data_files(tmp_path)[0].with_name(name).write_bytes(b"".join(moved))
    write_snapshot(tmp_path, snapshot)

    assert backup("drill", tmp_path)["records"] == 2
    backup("restore", tmp_path, brokers=target.bootstrap)
    target.kill9()
    target.start()
    produce(target.bootstrap, "old", orders(2, 1))
    assert [it.offset for it in read_partitions(target.bootstrap, "old", 1)[0]] == [first, second, end]
    log = logs_of([target], "old")[0]
    assert log.start == first - 5 and log.batches[0] == moved[0] and int.from_bytes(log.batches[-1][12:16]) > 72


def test_every_writes_snapshots_and_outlasts_a_broker_that_is_away(source, tmp_path):
    run = begin("create", tmp_path, "--every", "100ms", "--timeout", "1s", brokers=source.bootstrap)
    wait_until("a second snapshot", PATIENCE_S, snapshot_path(tmp_path, 2).exists)
    source.stop()
    assert run.stderr.readline(), "a run that fails says so"
    source.start()
    produce(source.bootstrap, "orders", orders(200, 5))

    def has_all() -> bool:
        newest = json.loads(max(tmp_path.glob("snapshots/*.json")).read_text())["snapshot"]
        return sum(it["end"] for it in newest["topics"][0]["partitions"]) == 205

    wait_until("a snapshot of the new records", PATIENCE_S, has_all)
    run.terminate()
    run.communicate()


@pytest.mark.root
def test_a_full_disk_fails_the_run_and_leaves_the_snapshots_sound(source, tmp_path):
    disk = make_disk(tmp_path, 16 << 20)
    try:
        create(disk.path, source)
        produce(source.bootstrap, "orders", orders(200, 2_000, 10_000))
        assert "No space left on device" in refusal(1, "create", disk.path, brokers=source.bootstrap)
        assert backup("verify", disk.path)["snapshots"] == 1
        assert not list(disk.path.rglob("*.part-*"))
    finally:
        disk.remove()


@pytest.mark.gate
def test_wrong_arguments_say_what_to_do(source, started, tmp_path):
    assert "has no topic ordrs" in refusal(2, "create", tmp_path, "--topic", "ordrs", brokers=source.bootstrap)
    assert "s3://BUCKET/PREFIX" in refusal(2, "list", "ftp://bucket")
    assert "backup create" in refusal(2, "verify", tmp_path / "nothing")
    assert "30d" in refusal(2, "prune", tmp_path, "--keep", "a month")
    assert "Is the server running" in refusal(1, "create", tmp_path, brokers=f"127.0.0.1:{free_port()}")
    assert not list(tmp_path.iterdir())
    create(tmp_path, source)
    assert "a place of its own" in refusal(2, "create", tmp_path, brokers=started().bootstrap)
    assert "Not a directory" in refusal(1, "create", snapshot_path(tmp_path, 1), brokers=source.bootstrap)

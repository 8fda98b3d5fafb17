"""Read-only topics, which follow the bucket of another cluster."""

import json
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import NewPartitions, OffsetSpec

from backup.backups import orders, produce
from remote.fake_s3 import URL, away, error, sound
from remote.remotes import TIERED, attempt, configure, refusal, remote, wait_no_trouble, wait_trouble, wait_uploaded
from schemas.registries import Registry
from search import searching
from support.admin import admin, commit, committed, create_topic, delete_topic
from support.clusters import Cluster
from support.commands import command
from support.deadline import PATIENCE_S, wait_until, watch
from support.harness import SMALL, Broker
from support.logs import assert_equal, logs_of, segment_bytes
from support.nodes import make_nodes
from support.producing import transactional
from support.reading import read_partitions

pytestmark = pytest.mark.chronik_only


def listing(url: str | Path) -> dict[str, str]:
    """The settings of a node that may read this bucket, and has none of its own."""
    return SMALL | {"chronik.remote.attach.urls": str(url), "remote.log.manager.task.interval.ms": "200"}


@pytest.fixture
def reading(start_broker) -> Callable[..., Broker]:
    return lambda url, properties=None: start_broker(listing(url) | (properties or {}))


def fill(source: Broker, partitions: int = 1, count: int = 200, config: dict[str, str] | None = None) -> None:
    create_topic(source.bootstrap, "orders", partitions, TIERED | (config or {}))
    produce(source.bootstrap, "orders", orders(0, count))
    wait_uploaded(source.bootstrap, "orders")


def attached(bootstrap: str) -> dict:
    (only,) = remote("status", brokers=bootstrap)["attached"]
    return only


def wait_for_ranges(bootstrap: str, ranges: list[tuple[int, int]]) -> None:
    look = lambda: [(it["start"], it["end"]) for it in attached(bootstrap)["partitions"]]
    watch(f"the offsets {ranges}", look, lambda seen: seen == ranges)


def assert_follows(readers: list[Broker], source: Broker, name: str = "orders") -> None:
    wait_uploaded(source.bootstrap, "orders")
    logs = logs_of([source], "orders")
    wait_for_ranges(readers[0].bootstrap, [log[:2] for log in logs])
    assert_equal(logs_of(readers, name), logs)


def refused(future) -> KafkaError:
    return future.exception(PATIENCE_S).args[0]


def files(bucket: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in bucket.rglob("*") if path.is_file()}


def test_a_cluster_without_a_bucket_reads_and_follows_and_only_reads(started, reading, store):
    source = started(URL)
    fill(source, 2)
    keys = {"storage.aws.access.key.id": "reader", "storage.aws.secret.access.key": "hunter2"}
    reader = reading(URL, {f"rsm.config.attach.{key}": value for key, value in keys.items()})
    assert len(remote("attach", URL + "/", "--topic", "orders", brokers=reader.bootstrap)["partitions"]) == 2
    assert_follows([reader], source)

    member = Consumer({"bootstrap.servers": reader.bootstrap, "group.id": "g", "auto.offset.reset": "earliest"})
    member.subscribe(["orders"])
    seen: list[bytes] = []
    has = lambda count: seen.extend(it.value() for it in member.consume(500, 0.2)) or len(seen) >= count
    wait_until("the records", PATIENCE_S, lambda: has(200))
    # The source's leader epochs pass those of the attached topic.
    for _ in range(3):
        source.restart()
    produce(source.bootstrap, "orders", orders(200, 100))
    wait_until("the new records", PATIENCE_S, lambda: has(300))
    member.close()
    assert sorted(seen) == sorted(value.encode() for _, value in orders(0, 300))
    assert sum(offset for offset, _ in committed(reader.bootstrap, "g").values()) == 300

    client = admin(source.bootstrap)
    client.create_partitions([NewPartitions("orders", 3)])["orders"].result(PATIENCE_S)
    produce(source.bootstrap, "orders", orders(300, 100))
    next(iter(client.delete_records([TopicPartition("orders", 0, 20)]).values())).result(PATIENCE_S)
    produce(source.bootstrap, "orders", orders(400, 100))
    assert_follows([reader], source)
    reader.kill9()
    reader.start()
    assert_follows([reader], source)
    assert segment_bytes(reader, "orders") == 0
    assert [it["value"] for it in searching.search(reader.bootstrap, "orders", "_key:key-477").records] == [
        orders(477, 1)[0][1]
    ]
    assert {it.operation for it in store.requests if it.user == "reader"} == {"GET", "LIST"}
    assert not any(b"hunter2" in content for content in files(reader.data_dir).values())

    delete_topic(source.bootstrap, "orders")
    gone = watch("the deletion", lambda: attached(reader.bootstrap), lambda it: it["source_gone"])
    assert all(it["start"] == it["end"] > 0 for it in gone["partitions"])
    assert read_partitions(reader.bootstrap, "orders", 3) == [[], [], []]
    assert "deleted or tiered no more" in attempt("status", brokers=reader.bootstrap).stdout


def test_nothing_is_written_to_an_attached_topic_and_its_deletion_keeps_the_bucket(started, tmp_path):
    theirs, own = tmp_path / "theirs", tmp_path / "own"
    source = started(theirs)
    fill(source)
    logs = logs_of([source], "orders")
    source.stop()
    # The producers would create the topic again once it is deleted.
    before, reader = files(theirs), started(own, listing(theirs) | {"auto.create.topics.enable": "false"})
    fill(reader, count=10)
    assert "--as" in refusal(2, "attach", theirs, "--topic", "orders", brokers=reader.bootstrap)
    for _ in range(2):
        remote("attach", theirs, "--topic", "orders", "--as", "view", brokers=reader.bootstrap)

    writer, errors = Producer({"bootstrap.servers": reader.bootstrap}), []
    writer.produce("view", "x", on_delivery=lambda error, _: errors.append(error.code()))
    assert (writer.flush(PATIENCE_S), errors) == (0, [KafkaError.POLICY_VIOLATION])
    assert "send its records there" in command(reader.bootstrap, "produce", "view", "x").stderr
    writer = transactional(reader.bootstrap, "t")
    writer.begin_transaction()
    writer.produce("view", "x")
    with pytest.raises(KafkaException):
        writer.commit_transaction(PATIENCE_S)
    writer.abort_transaction(PATIENCE_S)
    writer.begin_transaction()
    writer.produce("orders", "x")
    writer.commit_transaction(PATIENCE_S)
    # A stop writes all that a log has, such as the marker of that abort.
    reader.restart()
    assert segment_bytes(reader, "view") == 0
    client = admin(reader.bootstrap)
    (deletion,) = client.delete_records([TopicPartition("view", 0, 5)]).values()
    assert refused(deletion).code() == KafkaError.POLICY_VIOLATION
    assert "at its source" in refused(client.create_partitions([NewPartitions("view", 2)])["view"]).str()
    assert "attached" in command(reader.bootstrap, "config", "set", "--topic=view", "remote.storage.enable=true").stderr
    configure(reader.bootstrap, "--topic=view", "retention.ms=1")
    assert_equal(logs_of([reader], "view"), logs)

    delete_topic(reader.bootstrap, "view")
    produce(reader.bootstrap, "orders", orders(10, 10))
    wait_uploaded(reader.bootstrap, "orders")
    status = remote("status", brokers=reader.bootstrap)
    assert (status["attached"], status["deleted_topics"]) == ([], 0)
    remote("attach", theirs, "--topic", "orders", "--as", "view", brokers=reader.bootstrap)
    assert_equal(logs_of([reader], "view"), logs)
    assert files(theirs) == before


def test_only_a_listed_bucket_and_a_tiered_topic_are_attached(started, reading, tmp_path):
    source, reader = started(tmp_path / "bucket"), reading(tmp_path / "other")
    create_topic(source.bootstrap, "plain")
    fill(source)
    for url in (tmp_path / "bucket", f"{tmp_path}/other/../bucket"):
        (tmp_path / "other").mkdir(exist_ok=True)
        said = refusal(1, "attach", url, "--topic", "orders", brokers=reader.bootstrap)
        assert "is not in chronik.remote.attach.urls" in said
    live = command(reader.bootstrap, "config", "set", "--broker=1", f"chronik.remote.attach.urls={tmp_path}/bucket")
    assert live.returncode, live
    for name in ("plain", "order"):
        assert "no tiered topic" in refusal(2, "attach", tmp_path / "bucket", "--topic", name, brokers=reader.bootstrap)
    assert "has no catalog" in refusal(2, "attach", tmp_path / "other", "--topic", "orders", brokers=reader.bootstrap)
    assert remote("status", brokers=reader.bootstrap)["attached"] == []


def test_times_transactions_and_compaction_are_read_as_at_the_source(started, reading, tmp_path):
    source, reader = started(tmp_path), reading(tmp_path)
    create_topic(source.bootstrap, "orders", 1, TIERED | {"retention.ms": "-1", "file.delete.delay.ms": "0"})
    writer = transactional(source.bootstrap, "t")
    for time_ms, is_kept in [(1_000, True), (2_000, False), (3_000, True)]:
        writer.begin_transaction()
        writer.produce("orders", str(time_ms), "key", timestamp=time_ms)
        writer.flush(PATIENCE_S)
        (writer.commit_transaction if is_kept else writer.abort_transaction)(PATIENCE_S)
    remote("attach", tmp_path, "--topic", "orders", brokers=reader.bootstrap)
    wait_for_ranges(reader.bootstrap, [(0, 6)])
    values = lambda: [it.value for it in read_partitions(reader.bootstrap, "orders", 1)[0]]
    assert values() == [b"1000", b"3000"]

    def offset(broker: Broker, spec: OffsetSpec) -> int:
        client = admin(broker.bootstrap)
        (answer,) = client.list_offsets({TopicPartition("orders", 0): spec}).values()
        return answer.result(PATIENCE_S).offset

    times = [OffsetSpec.for_timestamp(it) for it in (0, 1_001, 1 << 50)]
    for spec in (OffsetSpec.earliest(), OffsetSpec.latest(), OffsetSpec.max_timestamp(), *times):
        assert offset(reader, spec) == offset(source, spec)
    configure(source.bootstrap, "--topic=orders", "cleanup.policy=compact", "min.cleanable.dirty.ratio=0")
    watch("the compaction", values, lambda seen: seen == [b"3000"])


def test_a_store_that_refuses_is_named_and_the_topic_goes_on_afterwards(started, reading, store):
    source = started(URL)
    fill(source)
    keys = {"storage.aws.access.key.id": "reader", "storage.aws.secret.access.key": "secret"}
    reader = reading(URL, {f"rsm.config.{key}": value for key, value in keys.items()})
    store.fault = lambda it, serve: error(403, "AccessDenied") if it.user == "reader" else serve(it)
    said = refusal(1, "attach", URL, "--topic", "orders", "--timeout=1s", brokers=reader.bootstrap)
    assert "has not read the bucket" in said
    wait_trouble(reader.bootstrap, URL, "stand still")
    store.fault = sound
    assert_follows([reader], source)
    wait_no_trouble(reader.bootstrap)
    store.fault = lambda it, serve: away(it, serve) if it.user == "reader" else serve(it)
    produce(source.bootstrap, "orders", orders(200, 100))
    wait_trouble(reader.bootstrap, URL, "stand still")
    store.fault = sound
    assert_follows([reader], source)

    reader.stop()
    del reader.properties["chronik.remote.attach.urls"]
    reader.start()
    wait_trouble(reader.bootstrap, URL, "is not in chronik.remote.attach.urls")


def test_three_nodes_go_on_following_without_their_controller_and_leader(started, tmp_path):
    source, cluster = started(tmp_path / "bucket"), Cluster(make_nodes(tmp_path, listing(tmp_path / "bucket")))
    fill(source, 3)
    try:
        cluster.start()
        remote("attach", tmp_path / "bucket", "--topic", "orders", "--replicas=3", brokers=cluster.bootstrap)
        assert_follows(cluster.running(), source)
        lost = cluster.controller()
        lost.kill9()
        shutil.rmtree(lost.data_dir)
        for _ in range(4):
            source.restart()
        produce(source.bootstrap, "orders", orders(200, 100))
        assert_follows(cluster.running(), source)
        cluster.start()
        cluster.wait_healed("orders")
        assert sum(map(len, read_partitions(cluster.bootstrap, "orders", 3))) == 300
        cluster.stop()
    finally:
        cluster.kill9()


def test_a_recovered_cluster_attaches_its_topics_again(started, tmp_path):
    theirs, own = tmp_path / "theirs", tmp_path / "own"
    source, old = started(theirs), started(own, listing(theirs))
    fill(source)
    remote("attach", theirs, "--topic", "orders", "--as", "view", brokers=old.bootstrap)
    commit(old.bootstrap, "billing", [TopicPartition("view", 0, 7)])
    fill(old)
    wait_until("the groups", PATIENCE_S, lambda: any(b"billing" in it.read_bytes() for it in own.glob("groups/*")))
    old.kill9()
    shutil.copytree(own, tmp_path / "twin")

    unlisted = started(tmp_path / "twin")
    notes = remote("recover", tmp_path / "twin", brokers=unlisted.bootstrap)["notes"]
    assert f"remote attach {theirs} --topic orders --as view" in json.dumps(notes)
    new = started(own, listing(theirs))
    remote("recover", own, brokers=new.bootstrap)
    assert_follows([new], source, "view")
    assert committed(new.bootstrap, "billing") == {("view", 0): (7, "")}


def test_the_schemas_of_the_source_are_read_from_its_attached_topic(new_broker, started, tmp_path):
    source, reader = started(tmp_path), new_broker(properties=listing(tmp_path))
    source.stop()
    theirs, own, schema = Registry(source), Registry(reader), {"schema": '"string"'}
    source.start()
    reader.start()
    number = theirs.register("orders-value", schema)
    configure(source.bootstrap, "--topic=_schemas", "remote.storage.enable=true")
    wait_uploaded(source.bootstrap, "_schemas", is_evicted=False)
    remote("attach", tmp_path, "--topic", "_schemas", brokers=reader.bootstrap)
    assert own.get(f"GET /schemas/ids/{number}")["schema"] == schema["schema"]
    assert "attached" in own.ask("POST /subjects/other/versions", {"schema": '"int"'})[1]["message"]

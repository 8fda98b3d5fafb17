"""Whoever deletes a topic or its records, or switches its table off: the table gets the records first."""

import threading
from collections.abc import Callable
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_END, KafkaError, KafkaException, TopicPartition

from remote.fake_s3 import FakeS3, away, sound
from security.acls import AUTHORIZER
from support.admin import admin, create_topic, delete_records, set_config
from support.clusters import Cluster
from support.commands import said_by
from support.deadline import PATIENCE_S, watch
from support.harness import SMALL, ChronikBroker
from support.producing import deliver, new_producer, transactional, write_records
from support.requests import ask
from support.routes import call
from table.lakes import ON_S3, TABLE, UPSERT, Lake, Row, consumed, numbered, raw
from table.test_table_gaps import OFF, ONE_HOUR, values
from table.test_table_rollbacks import commit_of_another_engine, make_current, wait_stopped

pytestmark = pytest.mark.chronik_only

NewLake = Callable[..., Lake]
# The controller waits for a writer for up to 25 s.
DELETION_S = 60


def delete(bootstrap: str) -> None:
    client = admin(bootstrap)
    client.delete_topics(["t"], operation_timeout=DELETION_S)["t"].result(DELETION_S)


def reason(lake: Lake) -> str:
    """The version of DeleteTopics that librdkafka sends has no message."""
    (answer,) = call(lake.broker, ask("DeleteTopics", "", topics=[{"name": "t"}], timeoutMs=30_000))["responses"]
    return answer["errorMessage"]


def refusal(change: Callable[[], object]) -> str:
    with pytest.raises(KafkaException) as caught:
        change()
    assert caught.value.args[0].code() == KafkaError.POLICY_VIOLATION
    return caught.value.args[0].str()


def fall_behind(lake: Lake) -> None:
    """The table has 1 of 51 records, and its next commit is an hour away."""
    lake.create("t", ONE_HOUR)
    lake.commit("t", numbered(0, 1))
    lake.write("t", numbered(1, 50))


def stop(lake: Lake) -> None:
    """The table has 1 of 6 records."""
    lake.create("t")
    lake.commit("t", numbered(0, 1))
    set_config(lake.bootstrap, "t", UPSERT)
    lake.wait_trouble("t", "stopped", "mode append")
    lake.write("t", numbered(1, 5))


@pytest.mark.parametrize("change", ["delete", "delete records", "switch off"])
def test_an_admin_client_waits_for_the_table(lake: Lake, change: str) -> None:
    fall_behind(lake)
    if change == "delete":
        delete(lake.bootstrap)
    elif change == "delete records":
        assert delete_records(lake.bootstrap, TopicPartition("t", 0, OFFSET_END)) == 51
    else:
        set_config(lake.bootstrap, "t", OFF)
    assert len(lake.rows("t")) == 51


def test_a_table_that_has_not_begun_gets_its_records_too(lake: Lake) -> None:
    create_topic(lake.bootstrap, "t")
    lake.write("t", numbered(0, 50))
    set_config(lake.bootstrap, "t", TABLE)
    delete(lake.bootstrap)
    assert len(lake.rows("t")) == 50


def test_no_acknowledged_record_slips_past_a_deletion(cluster: Cluster, tmp_path: Path) -> None:
    """Each node leads a partition, and a producer writes to all of them until the topic is gone."""
    lakes = [Lake(node) for node in cluster.nodes]
    cluster.start({"chronik.table.url": str(tmp_path / "lake"), "auto.create.topics.enable": "false"})
    cluster.create_topic("t", 3, TABLE | ONE_HOUR)
    lakes[0].commit("t", numbered(0, 1))
    producer = new_producer(cluster.bootstrap, {"linger.ms": 0, "enable.idempotence": True})
    acknowledged: set[tuple[int, int]] = set()
    is_deleted = threading.Event()

    def note(error: KafkaError | None, message) -> None:
        if not error:
            acknowledged.add((message.partition(), message.offset()))

    def produce() -> None:
        while not is_deleted.is_set():
            try:
                for partition in range(3):
                    producer.produce("t", "v", partition=partition, on_delivery=note)
            except KafkaException, BufferError:
                return
            producer.flush(0.01)

    (thread := threading.Thread(target=produce)).start()
    try:
        watch("records", lambda: len(acknowledged), lambda it: it > 100)
        delete(cluster.others(cluster.controller())[0].bootstrap)
    finally:
        is_deleted.set()
        thread.join()
    producer.poll(0)
    assert acknowledged <= {it[:2] for it in raw(lakes[0].rows("t"))}


def test_a_stopped_table_keeps_its_topic_and_names_the_way_out(lake: Lake) -> None:
    stop(lake)
    refusal(lambda: delete(lake.bootstrap))
    said = reason(lake)
    assert "mode append" in said and "chronik table drop t" in said and "chronik.table.enable=false" in said
    refusal(lambda: delete_records(lake.bootstrap, TopicPartition("t", 0, 3)))
    lake.write("t", numbered(6, 1))
    assert len(consumed(lake.bootstrap, "t")) == 7
    set_config(lake.bootstrap, "t", OFF)
    assert delete_records(lake.bootstrap, TopicPartition("t", 0, 3)) == 3
    delete(lake.bootstrap)


def test_a_user_who_may_not_see_the_status_is_not_told_the_cause(new_lake: NewLake) -> None:
    lake = new_lake(AUTHORIZER | {"allow.everyone.if.no.acl.found": "true"})
    stop(lake)
    lake.hide_status()
    said = reason(lake)
    assert "its table is stopped" in said and "mode append" not in said


def test_an_empty_topic_goes_although_its_table_is_stopped(lake: Lake) -> None:
    lake.create("t")
    lake.commit("t", numbered(0, 5))
    delete_records(lake.bootstrap, TopicPartition("t", 0, 5))
    set_config(lake.bootstrap, "t", UPSERT)
    lake.wait_trouble("t", "stopped", "mode append")
    delete(lake.bootstrap)


def test_a_topic_stays_while_the_bucket_is_away(store: FakeS3, new_lake: NewLake) -> None:
    lake = new_lake(ON_S3)
    fall_behind(lake)
    store.fault = away
    refusal(lambda: delete(lake.bootstrap))
    lake.write("t", numbered(51, 1))
    store.fault = sound
    lake.run("table", "flush", "t", "--timeout", "90s")
    delete(lake.bootstrap)
    assert len(lake.rows("t")) == 52


def test_a_topic_opens_again_if_its_controller_dies_during_the_deletion(lake: Lake) -> None:
    """An open transaction keeps the deletion waiting."""
    fall_behind(lake)
    producer = transactional(lake.bootstrap, "open")
    producer.begin_transaction()
    deliver(producer, "t", numbered(51, 1))
    client, probe = admin(lake.bootstrap), new_producer(lake.bootstrap, {"retries": 0})
    waiting = client.delete_topics(["t"])["t"]
    watch("the closed topic", lambda: deliver(probe, "t", ["probe"]), lambda it: it == [KafkaError.NOT_ENOUGH_REPLICAS])
    lake.broker.kill9()
    assert waiting.exception(DELETION_S)
    lake.broker.start()
    write_records(lake.bootstrap, "t", ["after"], timeout_s=PATIENCE_S)


def test_a_topic_whose_table_no_node_can_begin_is_deleted(start_broker: Callable[..., ChronikBroker]) -> None:
    broker = start_broker(SMALL)
    create_topic(broker.bootstrap, "t", config=TABLE)
    write_records(broker.bootstrap, "t", numbered(0, 5))
    assert "chronik.table.url" in said_by(broker.bootstrap, "table", "flush", "t", status=1)
    assert delete_records(broker.bootstrap, TopicPartition("t", 0, 2)) == 2
    delete(broker.bootstrap)


def fill_idle(lake: Lake, mode: Row, later: list[Row]) -> int | None:
    """The writer will not look at its table by itself for an hour. Returns the snapshot without the `later` records."""
    lake.create("t", mode | ONE_HOUR)
    lake.settle("t")
    lake.write("t", numbered(0, 7))
    lake.run("table", "flush", "t")
    earlier = lake.table("t").metadata.current_snapshot_id
    lake.write("t", later)
    lake.run("table", "flush", "t")
    return earlier


@pytest.mark.parametrize("words", [("table", "flush"), ("topic", "delete")], ids=" ".join)
def test_a_flush_finds_a_rollback(lake: Lake, words: tuple[str, str]) -> None:
    make_current(lake, fill_idle(lake, {}, numbered(7, 7)))
    assert "rolled it back" in said_by(lake.bootstrap, *words, "t", status=1)
    assert len(consumed(lake.bootstrap, "t")) == 14


TOMBSTONES = [{"key": "k6", "value": None}, {"key": "k1", "value": None}]


@pytest.mark.parametrize(
    ("mode", "later"),
    [({}, numbered(7, 7)), (UPSERT, numbered(7, 7)), (UPSERT, TOMBSTONES)],
    ids=["append", "upsert", "tombstones"],
)
def test_the_files_show_a_rollback_whose_snapshots_have_expired(lake: Lake, mode: Row, later: list[Row]) -> None:
    earlier = fill_idle(lake, mode, later)
    expected = values(lake)
    make_current(lake, earlier)
    commit_of_another_engine(lake, expires=True)
    lake.write("t", [{"key": "new", "value": "v"}])
    assert "rolled it back" in said_by(lake.bootstrap, "table", "flush", "t", status=1)
    lake.broker.restart()
    lake.follow(wait_stopped(lake), "continue")
    lake.run("table", "flush", "t")
    assert values(lake) == expected | {b"new": b"v"}
    assert mode or raw(lake.rows("t")) == consumed(lake.bootstrap, "t")


@pytest.mark.parametrize("mode", [{}, UPSERT], ids=["append", "upsert"])
def test_markers_and_tombstones_behind_the_last_row_are_no_rollback(lake: Lake, mode: Row) -> None:
    fill_idle(lake, mode, TOMBSTONES)
    producer = transactional(lake.bootstrap, "aborted")
    producer.begin_transaction()
    deliver(producer, "t", numbered(20, 3))
    producer.abort_transaction()
    lake.run("table", "flush", "t")
    commit_of_another_engine(lake, expires=True)
    lake.run("table", "flush", "t")
    delete(lake.bootstrap)


def test_a_table_of_feature_version_3_goes_on_at_4(new_lake: NewLake) -> None:
    lake = new_lake({"chronik.version.initial": "3"})
    fall_behind(lake)
    lake.run("table", "flush", "t")
    keys = ("chronik.retention.hold.offsets", "chronik.table.id")
    state = lambda: lake.run("config", "get", "--topic", "t", *keys, "-ojson")
    before = watch("the hold", state, lambda it: '"51"' in it)
    lake.broker.restart()
    assert state() == before
    lake.run("cluster", "upgrade", "--finalize")
    lake.broker.restart()
    assert state() == before
    lake.write("t", numbered(51, 9))
    delete(lake.bootstrap)
    assert len(lake.rows("t")) == 60


def test_a_shorter_hold_needs_a_yes(lake: Lake) -> None:
    fall_behind(lake)
    assert "--yes" in said_by(lake.bootstrap, "config", "set", "--topic", "t", "chronik.retention.hold.ms=1", status=3)

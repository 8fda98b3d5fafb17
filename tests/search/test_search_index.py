"""The search index on one node: it spares reads, and whatever happens to it or to the log costs no hit."""

import os
import shutil
import time
from pathlib import Path

import pytest
from confluent_kafka import Producer, TopicPartition

from search.indexing import INDEXED, KEY, LITTLE_BYTES, assert_looked_up, find, slices, wait_indexed, write
from search.searching import search
from support import wire
from support.admin import admin, create_topic, delete_topic, set_config
from support.deadline import PATIENCE_S, wait_until
from support.disks import broker_on, make_disk
from support.harness import ChronikBroker
from support.metrics import scrape
from support.proc import of_threads

pytestmark = pytest.mark.chronik_only

RECORDS = 4_000
PROPERTIES = {"chronik.journal.bytes": str(32 << 20), "log.cleaner.backoff.ms": "100"}
SEARCH = 10_005
IDLE_WINDOW_S = 1.5


@pytest.fixture
def server(start_broker) -> ChronikBroker:
    return start_broker(PROPERTIES)


@pytest.fixture
def filled(server: ChronikBroker) -> ChronikBroker:
    """With the indexed topic `t` of two partitions."""
    create_topic(server.bootstrap, "t", 2, INDEXED)
    write(server.bootstrap, "t", range(RECORDS))
    wait_indexed(server)
    return server


@pytest.mark.gate
def test_an_index_spares_reads_while_the_topic_asks_for_it(filled: ChronikBroker):
    for query in ("_key:key-1234", "ORDER1234 all", "order1234 OR nosuchword"):
        words, fetched = find([filled], "t", query)
        assert words == ["order1234"] and fetched < LITTLE_BYTES
    for order in ([], ["--oldest-first"]):
        assert sorted(find([filled], "t", "all", *order)[0]) == sorted(f"order{n}" for n in range(RECORDS))
    write(filled.bootstrap, "t", [1234], "late")
    assert find([filled], "t", "_key:key-1234")[0] == ["late1234", "order1234"]

    set_config(filled.bootstrap, "t", {KEY: "false"})
    words, fetched = find([filled], "t", "order1234")
    assert words == ["order1234"] and fetched > 5 * LITTLE_BYTES
    wait_until("the files to go", PATIENCE_S, lambda: not any((filled.data_dir / "search").iterdir()))


def test_damaged_and_removed_files_cost_no_hit_and_are_built_again(filled: ChronikBroker):
    def flip_a_bit_in_each_page_but_the_last(path: Path) -> None:
        content = bytearray(path.read_bytes())
        for at in range(100, len(content) - 4_096, 4_096):
            content[at] ^= 1
        path.write_bytes(content)

    for harm in (flip_a_bit_in_each_page_but_the_last, lambda path: os.truncate(path, 5_000)):
        for path in slices(filled, "t"):
            harm(path)
        assert_looked_up([filled], "t", "order77", ["order77"])
        wait_indexed(filled)
    assert "damaged or missing" in filled.stderr()
    shutil.rmtree(filled.data_dir / "search")
    assert_looked_up([filled], "t", "order3999", ["order3999"])


@pytest.mark.gate
def test_a_start_after_a_kill_keeps_sound_files_and_replaces_the_others(filled: ChronikBroker):
    filled.kill9()
    torn, *sound = slices(filled, "t")
    torn.write_bytes(bytes(torn.stat().st_size))
    stray = torn.with_name("unfinished")
    stray.write_bytes(b"half a slice")
    written = [path.stat().st_mtime_ns for path in sound]
    filled.start()
    wait_indexed(filled)
    assert [path.stat().st_mtime_ns for path in sound] == written and not stray.exists()
    write(filled.bootstrap, "t", range(RECORDS, 2 * RECORDS))
    filled.kill9()
    filled.start()
    for n in (0, 1, 2, 3, 2 * RECORDS - 1):
        assert_looked_up([filled], "t", f"order{n}", [f"order{n}"])


def test_a_topic_that_comes_back_has_an_index_of_its_own(filled: ChronikBroker):
    old = slices(filled, "t")
    delete_topic(filled.bootstrap, "t")
    create_topic(filled.bootstrap, "t", 2, INDEXED)
    write(filled.bootstrap, "t", range(RECORDS), "other")
    assert_looked_up([filled], "t", "other5 OR order5", ["other5"])
    assert not any(path.parent.exists() for path in old)


def test_slices_are_merged_and_go_with_their_records(start_broker):
    # A small budget makes small slices. The default for all topics turns the index on.
    broker = start_broker(PROPERTIES | {KEY: "true", "chronik.memory.bytes": str(32 << 20)})
    create_topic(broker.bootstrap, "t", 1, {KEY: "false", "segment.bytes": str(1 << 20)})
    # Each record brings 700 terms, and a slice holds 262,144 at most: these are nine slices or more.
    rare = " ".join(f"{n:x}" for n in range(700))
    producer = Producer({"bootstrap.servers": broker.bootstrap, "batch.size": 33_000, "enable.idempotence": True})
    for n in range(3_300):
        producer.produce("t", f"order{n} " + rare.replace(" ", f"{'ghijklmnopqrstuvwxyz'[n % 20]} "))
    assert producer.flush(PATIENCE_S) == 0
    set_config(broker.bootstrap, "t", {KEY: None})
    wait_indexed(broker)
    wait_until("a merge", PATIENCE_S, lambda: len(slices(broker, "t")) < 8)
    assert_looked_up([broker], "t", "order1500", ["order1500"])

    client = admin(broker.bootstrap)
    for start in (1_501, 3_300):
        (deleted,) = client.delete_records([TopicPartition("t", 0, start)]).values()
        deleted.result(PATIENCE_S)
        assert_looked_up([broker], "t", "order1500 OR order1501", ["order1501"] if start == 1_501 else [])
    wait_until("the files to go", PATIENCE_S, lambda: not slices(broker, "t"))


def test_files_of_others_stay(server: ChronikBroker):
    create_topic(server.bootstrap, "t", 1, INDEXED)
    write(server.bootstrap, "t", range(RECORDS))
    wait_indexed(server)
    others = [server.data_dir / "search" / name for name in ("notes.txt", "photos/cat.jpg")]
    for path in others:
        path.parent.mkdir(exist_ok=True)
        path.write_text("mine")
    set_config(server.bootstrap, "t", {KEY: "false"})
    wait_until("the index to go", PATIENCE_S, lambda: not slices(server, "t"))
    server.restart()
    assert all(path.exists() for path in others)


def test_a_compacted_topic_is_found_as_a_scan_finds_it(server: ChronikBroker):
    compact = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}
    create_topic(server.bootstrap, "t", 1, INDEXED | {"segment.bytes": "200000"})
    write(server.bootstrap, "t", range(RECORDS), keys=3_000)
    assert_looked_up([server], "t", "_key:key-5", ["order3005", "order5"])
    set_config(server.bootstrap, "t", compact)
    wait_until("compaction", PATIENCE_S, lambda: not find([server], "t", "_offset:5")[0])
    assert_looked_up([server], "t", "_key:key-5", ["order3005"])
    wait_indexed(server)
    # An index that is made of the compacted log.
    shutil.rmtree(server.data_dir / "search")
    assert_looked_up([server], "t", "order5 OR order1000", ["order1000"])
    wait_indexed(server)


def test_a_word_of_a_megabyte_and_a_batch_of_too_many_words_are_found(server: ChronikBroker):
    large = str(8 << 20)
    create_topic(server.bootstrap, "t", 1, INDEXED | {"max.message.bytes": large})
    producer = Producer({"bootstrap.servers": server.bootstrap, "message.max.bytes": large})
    for value in ("before " + "z" * (1 << 20) + " behind", " ".join(f"{n:x}" for n in range(800_000)), "last one"):
        producer.produce("t", value)
        assert producer.flush(PATIENCE_S) == 0
    wait_indexed(server)
    for query, offset in (("before behind", 0), ("zzzz*", 0), (f"{799_999:x}", 1), ("last", 2)):
        assert search(server.bootstrap, "t", query).places == [(0, offset)]


def test_a_request_that_is_no_question_is_told_to_scan(server: ChronikBroker):
    with wire.Connection(server.port) as connection:
        for body in (b"", b"[" * 100_000, b" " * (1 << 20)):
            connection.send(SEARCH, 0, 7, body)
            assert connection.receive() == (7, b'"no_index"')


def test_the_threads_of_the_index_sleep_while_no_topic_has_one(server: ChronikBroker):
    def switches() -> list[str]:
        own = [task for task, name in of_threads(server.pid, "comm").items() if name in ("indexer", "lookups")]
        assert len(own) == 2
        return [line for task in own for line in (task / "status").read_text().splitlines() if "ctxt_switches" in line]

    def sleeps_through_writes() -> bool:
        before = switches()
        write(server.bootstrap, "t", range(100))
        time.sleep(IDLE_WINDOW_S)
        return switches() == before

    create_topic(server.bootstrap, "t")
    # New metadata wakes the indexer, as the first producer id does.
    wait_until("threads that sleep", PATIENCE_S, sleeps_through_writes)
    assert not (server.data_dir / "search").exists()


@pytest.mark.root
def test_the_index_gives_way_on_a_short_disk_and_comes_back(tmp_path: Path):
    disk = make_disk(tmp_path, 768 << 20)
    with broker_on(disk, tmp_path / "broker", PROPERTIES) as broker:
        broker.start()
        create_topic(broker.bootstrap, "t", 1, INDEXED)
        write(broker.bootstrap, "t", range(RECORDS))
        wait_indexed(broker)
        with (disk.path / "ballast").open("wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(disk.path).free - (200 << 20))
        write(broker.bootstrap, "t", [RECORDS])
        wait_until("the index to go", PATIENCE_S, lambda: not slices(broker, "t"))
        assert find([broker], "t", "order9")[0] == ["order9"]
        assert scrape(broker)["chronik_search_unindexed_bytes"] > 5 * LITTLE_BYTES
        (disk.path / "ballast").unlink()
        assert_looked_up([broker], "t", "order9", ["order9"])

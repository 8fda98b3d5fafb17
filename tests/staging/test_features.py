"""Staged topics beside the other features."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest
from confluent_kafka import TIMESTAMP_LOG_APPEND_TIME, Producer

from rest.proxies import Proxy
from schemas.registries import register
from schemas.validating import INVALID_RECORD, NOTE, VALUES, framing, note
from search.indexing import INDEXED
from search.searching import Port, search
from staging.buckets import Bucket, serve_bucket
from staging.loads import RackReader, RackWriter, read, values, write
from staging.network import RACKS
from staging.racks import KEY, PATIENT, ROOMY, STAGED, Racks, in_turn, new_racks
from support import hardware
from support.batches import now_ms
from support.commands import command, output_of, said_by
from support.deadline import PATIENCE_S, wait_until
from support.harness import SMALL, ChronikBroker
from support.producing import deliver, new_producer
from support.reading import assert_same, read_topic
from support.routes import CALM
from support.serving import adopt, scratch, serve
from support.web import add_port
from table.lakes import TABLE, Lake, consumed, raw
from upgrade.conftest import release as release
from upgrade.versions import Release, install, report, wait_raisable

pytestmark = pytest.mark.chronik_only

SENT = values(90)
SIZE = sum(map(len, SENT))
# With so short a timeout, no request is held.
UNHELD = {"request.timeout.ms": 5_000, "linger.ms": 0}


class Services(NamedTuple):
    lake: Lake
    search: Port
    rest: Proxy


@pytest.fixture(scope="module")
def bucket(request: pytest.FixtureRequest) -> Bucket:
    return serve_bucket(request)


@pytest.fixture(scope="module")
def unstarted(request: pytest.FixtureRequest, bucket: Bucket) -> Racks:
    tables = {"chronik.table.url": str(scratch(request))}
    return new_racks(request, ROOMY | PATIENT | CALM | tables | bucket.settings())


@pytest.fixture(scope="module")
def services(unstarted: Racks) -> Services:
    """Of node 2."""
    node = unstarted.node(2)
    return Services(Lake(node), Port(node), Proxy(f"http://{node.host}:{add_port(node, '--rest-port')}"))


@pytest.fixture(scope="module")
def racks(unstarted: Racks, services: object) -> Racks:
    return unstarted.start()


def assert_times_are_the_leaders(racks: Racks, topic: str, since_ms: int) -> None:
    stamps = []
    for rack in RACKS:
        assert_same(read(racks, topic, rack, len(SENT)), SENT, f"the records in {rack}")
        found = read_topic(racks.bootstrap, topic, 3, **racks.client(rack))
        stamps.append({it.value(): it.timestamp() for it in found})
    assert stamps[0] == stamps[1] == stamps[2]
    assert all(kind == TIMESTAMP_LOG_APPEND_TIME and since_ms <= at <= now_ms() for kind, at in stamps[0].values())


def test_the_time_of_the_append_reaches_all_replicas(racks: Racks, topic: str):
    racks.create_on(topic, in_turn(3), STAGED | {"message.timestamp.type": "LogAppendTime"})
    since_ms, producer = now_ms(), Producer(racks.client("b") | {"linger.ms": 50})
    with racks.staging(SIZE):
        records = ({"value": it, "partition": number % 3, "timestamp": 1} for number, it in enumerate(SENT))
        assert not any(deliver(producer, topic, records))
    assert_times_are_the_leaders(racks, topic, since_ms)


@pytest.mark.parametrize("codec", ["zstd", "lz4"])
def test_only_batches_that_keep_their_codec_are_staged(racks: Racks, bucket: Bucket, topic: str, codec: str):
    racks.create_on(topic, in_turn(3), STAGED | {"compression.type": "zstd"})
    sent, writes = [it + bytes(10_000) for it in SENT], bucket.count("PUT")
    assert not any(write(racks.client("b") | {"compression.type": codec}, topic, sent))
    assert (bucket.count("PUT") > writes) == (codec == "zstd")
    for rack in RACKS:
        assert_same(read(racks, topic, rack, len(sent)), sent, f"the records in {rack}")


def test_schema_validation_refuses_a_staged_batch(racks: Racks, topic: str):
    racks.create_on(topic, in_turn(3), STAGED | VALUES)
    number = register(racks.node(1), f"{topic}-value", NOTE)
    good = [note(number, it.hex()) for it in SENT]
    bad = [framing(number + 100) + it for it in SENT]
    with racks.staging(SIZE):
        assert set(write(racks.client("b") | {"acks": "all"}, topic, bad)) == {INVALID_RECORD}
    with racks.staging(2 * SIZE):
        assert not any(write(racks.client("b"), topic, good))
    assert_same(read(racks, topic, "c", len(good)), good, "the records")


def test_a_search_finds_a_record_right_after_its_acknowledgement(racks: Racks, services: Services, topic: str):
    """It reads from followers, which hear of the high watermark after the producer."""
    racks.create_on(topic, in_turn(3), STAGED | INDEXED)
    with racks.staging(SIZE):
        assert not any(write(racks.client("b"), topic, (f"word{n} {it.hex()}".encode() for n, it in enumerate(SENT))))
    assert search(racks.bootstrap, topic, "word88").places == [(1, 29)]
    producer = new_producer(racks.bootstrap, UNHELD)
    for number in range(30):
        assert deliver(producer, topic, [{"value": f"fresh{number}", "partition": number % 3}]) == [0]
        pages = services.search.pages(f"/{topic}/_search?q=fresh{number}")
        assert sum(len(it["hits"]["hits"]) for it in pages) == 1, number


def test_rest_gives_a_record_right_after_its_acknowledgement(racks: Racks, services: Services, topic: str):
    racks.create_on(topic, [[1, 2, 3]])
    producer = new_producer(racks.bootstrap, UNHELD)
    for offset in range(30):
        assert deliver(producer, topic, [b"fresh"]) == [0]
        found = services.rest.get(f"GET /topics/{topic}/partitions/0/records?offset={offset}&timeout=0")
        assert [it["offset"] for it in found] == [offset]
    assert services.rest.get(f"GET /topics/{topic}/partitions/0/records?offset=30&timeout=0") == []


def test_services_read_in_their_rack_unless_a_table_needs_the_true_ends(racks: Racks, services: Services, topic: str):
    for mode, is_near in (("append", True), ("upsert", False)):
        racks.create_on(name := f"{topic}-{mode}", [[1, 2, 3]], STAGED | {"chronik.table.mode": mode})
        assert not any(write(racks.client("b"), name, SENT, 1))
        with racks.counting() as carried:
            assert services.rest.get(f"GET /topics/{name}/partitions/0/records?offset=0")
        assert (carried["wal"] < len(SENT[0])) == is_near, carried


def test_a_drill_restores_a_staged_topic_without_a_bucket(racks: Racks, topic: str, tmp_path: Path):
    racks.create_on(topic, in_turn(3))
    assert not any(write(racks.client("b"), topic, SENT))
    output_of(racks.bootstrap, "backup", "create", tmp_path, "--topic", topic)
    output_of(None, "backup", "drill", tmp_path)


def test_a_table_has_all_records(racks: Racks, services: Services, topic: str):
    lake = services.lake
    racks.create_on(topic, in_turn(3), STAGED | TABLE)
    for turn in range(1, 3):
        assert not any(write(racks.client("b"), topic, SENT))
        lake.settle(topic)
        assert len(lake.rows(topic)) == turn * len(SENT)
    assert not any(write(racks.client("b"), topic, SENT))
    lake.run("table", "flush", topic)
    assert_same(raw(lake.rows(topic)), consumed(racks.bootstrap, topic, 3), "the table")


def test_a_mirror_copies_a_staged_topic_and_one_is_staged_after_its_promotion(request, racks: Racks):
    other = serve(request, ChronikBroker(scratch(request), SMALL))
    racks.create_on("out", in_turn(3))
    assert not any(write(racks.client("b"), "out", SENT))
    output_of(other.bootstrap, "mirror", "create", "out", "--from", racks.bootstrap, "--topic", "out")
    output_of(other.bootstrap, "topic", "create", "in", "--partitions", 3)
    assert not any(write({"bootstrap.servers": other.bootstrap}, "in", SENT))
    output_of(racks.bootstrap, "mirror", "create", "in", "--from", other.bootstrap, "--topic", "in")
    wait_until("the copy", PATIENCE_S, lambda: command(other.bootstrap, "topic", "describe", "out").returncode == 0)
    assert_same(read(racks, "out", "b", len(SENT), bootstrap_servers=other.bootstrap), SENT, "the copy")

    racks.wait_healed("in")
    output_of(racks.bootstrap, "config", "set", "--topic", "in", f"{KEY}=true")
    assert not any(write({"bootstrap.servers": other.bootstrap}, "in", SENT))
    assert_same(read(racks, "in", "b", 2 * len(SENT)), 2 * SENT, "the staged copy")
    output_of(racks.bootstrap, "mirror", "promote", "in", "--all")
    with racks.staging(SIZE):
        assert not any(write(racks.client("b"), "in", SENT))
    assert_same(read(racks, "in", "c", 3 * len(SENT)), 3 * SENT, "the promoted topic")


def test_the_key_of_diskless_topics_is_refused_with_ours(racks: Racks, topic: str):
    assert KEY in said_by(racks.bootstrap, "topic", "create", topic, "--config", "diskless.enable=true", status=1)


def test_the_place_of_tiered_storage_is_refused(request: pytest.FixtureRequest, tmp_path: Path):
    urls = {"chronik.remote.url": str(tmp_path), "chronik.staging.url": str(tmp_path / "staged")}
    broker = adopt(request, ChronikBroker(scratch(request), SMALL | urls))
    assert broker.refused_start() != 0 and "a bucket of its own" in broker.stderr()


def test_the_smallest_budget_takes_more_than_it_can_stage(request: pytest.FixtureRequest, bucket: Bucket):
    """Each rack sends 12 MB at once, with batches of 1 MB."""
    racks = new_racks(request, CALM | bucket.settings() | {"chronik.memory.bytes": str(hardware.BUDGETS[0])}).start()
    sent, writes = values(120, 100_000), bucket.count("PUT")
    for topic in (*RACKS, "beside"):
        racks.create_on(topic, in_turn(3), STAGED if topic in RACKS else {})
    with RackWriter(racks, "beside", "a") as beside, ThreadPoolExecutor() as pool:
        codes = pool.map(lambda it: write(racks.client(it) | {"acks": "all"}, it, sent), RACKS)
        assert Counter(it for some in codes for it in some) == {0: 3 * len(sent)}
    assert bucket.count("PUT") > writes
    for rack in RACKS:
        assert_same(read(racks, rack, rack, len(sent)), sent, f"the records of {rack}")
    beside.assert_stored(racks.read("beside", len(beside.sent)))
    racks.stop_and_compare_all(*RACKS)


def test_five_nodes_stage_before_and_after_a_balance(request: pytest.FixtureRequest, bucket: Bucket):
    """At first rack c has no replica, and node 4 has all that node 1 has."""
    racks = new_racks(request, ROOMY | PATIENT | bucket.settings(), count=5).start()
    racks.create_on("t", in_turn(6, (1, 4, 2)))
    with RackReader(racks, "t", 6, "c") as reader:
        # Each of the three leaders gets a third, and needs enough for an object.
        with RackWriter(racks, "t", "c", rate=1_500) as writer:
            reads = bucket.count("GET")
            wait_until("objects to be read", PATIENCE_S, lambda: bucket.count("GET") > reads)
            output_of(racks.bootstrap, "cluster", "balance")
            racks.wait_for("t", "three racks", lambda it: {racks.node(n).rack for n in it.isr} == set(RACKS))
            writer.wait_for_progress()
        writer.assert_stored(reader.wait_for(len(writer.sent)))
    racks.create_on("wide", in_turn(5, (1, 2, 3, 4, 5)))
    sent = values(200)
    with racks.staging(sum(map(len, sent))):
        assert not any(write(racks.client("a"), "wide", sent, 5))
    assert_same(read(racks, "wide", "b", len(sent), 5), sent, "the records")
    racks.stop_and_compare_all("t", "wide")


def test_the_key_is_refused_beside_a_node_of_the_last_release(request, bucket: Bucket, release: Release):
    racks = new_racks(request, ROOMY)
    old = racks.node(3)
    install(old, release.program)
    for node in racks.others(old):
        node.properties |= bucket.settings()
    racks.start().create_on("t", in_turn(3), {})
    switch = ("config", "set", "--topic", "t", f"{KEY}=true")
    assert command(racks.bootstrap, *switch).returncode != 0
    assert not any(write(racks.client("b"), "t", SENT))
    old.stop()
    del old.command
    racks.start(bucket.settings()).wait_healed("t")
    assert "needs chronik.version 4" in said_by(racks.bootstrap, *switch, status=1)
    wait_raisable(racks.bootstrap)
    report(racks.bootstrap, "--finalize")
    output_of(racks.bootstrap, "config", "set", "--broker-default", *(f"{key}={PATIENT[key]}" for key in PATIENT))
    output_of(racks.bootstrap, *switch)
    racks.wait_healed("t")
    with racks.staging(SIZE):
        assert not any(write(racks.client("b"), "t", SENT))
    assert_same(read(racks, "t", "c", 2 * len(SENT)), 2 * SENT, "the records")

"""A store that is away, slow, full or lying loses no record and holds no produce up."""

import itertools
import shutil
import threading
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from remote.fake_s3 import URL, Answer, FakeS3, Fault, Request, Serve, away, error, flipped, full, sound
from remote.flows import Flow
from remote.remotes import (
    LOCAL_START,
    OUT_OF_RANGE,
    START,
    STORAGE_ERROR,
    TIERED,
    answer_at,
    configure,
    edge,
    remote,
    status_of,
    wait_edge,
    wait_no_trouble,
    wait_trouble,
    wait_uploaded,
    with_bucket,
)
from support import raw, wire
from support.admin import commit, committed, create_topic, delete_records
from support.deadline import PATIENCE_S, wait_until, watch
from support.disks import HARSH, broker_on, cut_power, make_disk
from support.harness import Broker
from support.logs import fetch

pytestmark = pytest.mark.chronik_only

MB = 1_000_000
TIDY = TIERED | {"file.delete.delay.ms": "0"}


def uploaded(broker: Broker, size: int = MB, settings: dict[str, str] = TIDY) -> Flow:
    """The topic `orders`, with so many bytes that only the bucket has."""
    create_topic(broker.bootstrap, "orders", 1, settings)
    flow = Flow(broker.bootstrap, "orders")
    add(broker, flow, size)
    return flow


def add(broker: Broker, flow: Flow, size: int) -> None:
    flow.write(size)
    wait_edge(broker, flow.topic, LOCAL_START, flow.acked[0])


def assert_heals(broker: Broker, store: FakeS3, flow: Flow) -> None:
    """With a sound store all is uploaded and read back, and no orphan stays."""
    store.fault = sound
    status = wait_uploaded(broker.bootstrap, flow.topic)
    flow.check([it["start"] for it in status["partitions"]])
    wait_no_trouble(broker.bootstrap)
    sizes = lambda: (store.size("/log/"), status_of(broker.bootstrap, flow.topic)["bucket_bytes"])
    watch("the end of all orphans", sizes, lambda seen: seen[0] == seen[1])
    assert remote("verify", URL)["faults"] == []


def striking(operation: str, part: str, fault: Fault) -> Fault:
    """A fault of those requests only that have `part` in their names."""
    return lambda it, serve: (fault if it.operation == operation and part in it.name else sound)(it, serve)


def fails_after_the_work(request: Request, serve: Serve) -> Answer:
    serve(request)
    return error(500, "InternalError")


OF_WRITES: dict[str, Fault] = {
    "full": full,
    "throttles": lambda _request, _serve: error(503, "SlowDown"),
    "flips a bit": lambda request, serve: serve(request._replace(body=flipped(request.body))),
    "cuts the body": lambda request, serve: serve(request._replace(body=request.body[:-1])),
    "keeps nothing": lambda _request, _serve: Answer(200, headers=(("ETag", '"1"'),)),
    "fails after the work": fails_after_the_work,
}


def changed(change) -> Fault:
    def fault(request: Request, serve: Serve) -> Answer:
        answer = serve(request)
        return answer._replace(body=change(answer.body))

    return fault


OF_READS: dict[str, Fault] = {
    # Not the bit that a write flips, or the two faults could undo each other.
    "flips a bit": changed(lambda body: flipped(body, bit=1)),
    "cuts the body": changed(lambda body: body[: len(body) // 2]),
    "sends more": changed(lambda body: body + body),
    "has lost it": lambda _request, _serve: error(404, "NoSuchKey"),
    "is a web page": lambda _request, _serve: Answer(200, b"<html>Welcome</html>"),
    "refuses": lambda _request, _serve: error(403, "AccessDenied"),
    "away": away,
}


@pytest.mark.parametrize("part", ["/log/", "/root/", "/catalog/"])
def test_no_record_leaves_the_disk_on_a_write_that_has_failed(started, store: FakeS3, part: str):
    broker = started(URL)
    flow = uploaded(broker, MB // 10)
    # The last is no failure for a catalog: the next try finds it.
    for name, fault in list(OF_WRITES.items())[: -1 if part == "/catalog/" else None]:
        print(name)
        evicted, puts = flow.acked[0], store.count("PUT", part)
        store.fault = striking("PUT", part, fault)
        flow.write(MB // 10)
        wait_trouble(broker.bootstrap, "node 1: ", part.strip("/"))
        wait_until("further tries", PATIENCE_S, lambda puts=puts: store.count("PUT", part) >= puts + 3)
        assert edge(broker, "orders", LOCAL_START) == evicted, name
        assert_heals(broker, store, flow)


@pytest.mark.parametrize("part", ["/log/", "/root/"])
def test_a_read_that_is_lied_to_gives_a_storage_error_and_no_record(started, store: FakeS3, part: str):
    broker = started(URL)
    flow = uploaded(broker)
    for name, fault in OF_READS.items():
        store.fault = striking("GET", part, fault)
        assert answer_at(broker, "orders", 0) == (STORAGE_ERROR, []), name
    assert_heals(broker, store, flow)


def test_a_consumer_gets_all_from_a_store_that_fails_every_third_request(started, store: FakeS3):
    broker, turns = started(URL), itertools.count()
    faults = {"PUT": itertools.cycle(OF_WRITES.values()), "GET": itertools.cycle(OF_READS.values())}
    others = itertools.repeat(fails_after_the_work)
    flow = uploaded(broker)
    # Seven requests in a row are enough for a round.
    is_struck = lambda: next(turns) % 24 in (0, 2, 3, 5, 7, 8, 10, 13)
    store.fault = lambda it, serve: (next(faults.get(it.operation, others)) if is_struck() else sound)(it, serve)
    for _ in range(4):
        add(broker, flow, 2 * MB)
    flow.check()
    assert_heals(broker, store, flow)


def test_a_node_starts_serves_and_stops_while_its_store_hangs(started, store: FakeS3):
    broker = started(URL)
    flow = uploaded(broker)
    evicted = flow.acked[0]
    store.fault = store.slow(3_600)
    for end in (broker.stop, broker.kill9):
        asked = len(store.requests)
        flow.write(MB)
        wait_until("a request that hangs", PATIENCE_S, lambda asked=asked: len(store.requests) > asked)
        with wire.Connection(broker.port, PATIENCE_S) as connection:
            assert fetch(connection, "orders", 0, 0) == (0, [])
        flow.check([evicted])
        end()
        broker.start()
    assert (edge(broker, "orders", START), edge(broker, "orders", LOCAL_START)) == (0, evicted)
    store.has_ended.set()
    assert_heals(broker, store, flow)


def test_failed_uploads_do_not_count_for_retention(started, store: FakeS3):
    broker = started(URL)
    flow = uploaded(broker, 2 * MB, TIDY | {"retention.bytes": str(4 * MB)})
    # Nothing can be deleted either, so the orphans pile up.
    keeps_all = striking("DELETE", "", away)
    fails = striking("PUT", "/log/", fails_after_the_work)
    store.fault = lambda it, serve: (fails if it.operation == "PUT" else keeps_all)(it, serve)
    flow.write(MB)
    wait_until("three times the retention", PATIENCE_S, lambda: store.size("/log/") > 12 * MB)
    assert edge(broker, "orders", START) == 0
    assert_heals(broker, store, flow)

    for _ in range(5):
        add(broker, flow, MB)
    kept = lambda: (flow.acked[0] - edge(broker, "orders", START)) * flow.record_bytes
    # An object ends with each MB that was added, so retention need not keep more than its size.
    assert watch("retention", kept, lambda size: size <= 4 * MB) >= 3.95 * MB
    assert_heals(broker, store, flow)


@pytest.mark.parametrize("by", ["DeleteRecords", "retention"])
def test_a_deletion_that_overtakes_a_read_gives_out_of_range(started, store: FakeS3, by: str):
    broker, may_answer = started(URL), threading.Event()
    flow = uploaded(broker, 2 * MB)
    oldest = watch("no garbage", lambda: store.size("/log/"), lambda size: size < 2.02 * MB) and store.names("/log/")
    add(broker, flow, 2 * MB)

    def holds_back(request: Request, serve: Serve) -> Answer:
        if request.name in oldest and request.operation == "GET":
            may_answer.wait(PATIENCE_S)
        return serve(request)

    store.fault, gets = holds_back, store.count("GET", oldest[0])
    with wire.Connection(broker.port, PATIENCE_S) as slow:
        assert fetch(slow, "orders", 0, 0) == (0, [])
        wait_until("the slow read", PATIENCE_S, lambda: store.count("GET", oldest[0]) > gets)
        if by == "retention":
            configure(broker.bootstrap, "--topic", "orders", f"retention.bytes={2 * MB}")
        else:
            assert delete_records(broker.bootstrap, TopicPartition("orders", 0, 200)) == 200
        wait_until("the deletion", PATIENCE_S, lambda: not set(oldest) & set(store.names()))
        may_answer.set()
        assert fetch(slow, "orders", 0, 0) == (OUT_OF_RANGE, [])
    assert edge(broker, "orders", START) == 200
    assert_heals(broker, store, flow)


def test_records_are_deleted_while_the_store_is_away_and_stay_so(started, store: FakeS3):
    broker = started(URL)
    flow = uploaded(broker, 2 * MB)
    store.fault = away
    flow.write(2 * MB)
    # Within the bucket, and then behind it.
    for offset in (77, 301):
        assert delete_records(broker.bootstrap, TopicPartition("orders", 0, offset)) == offset
        broker.kill9()
        broker.start()
        wait_edge(broker, "orders", START, offset)
        assert answer_at(broker, "orders", offset - 1) == (OUT_OF_RANGE, [])
    assert_heals(broker, store, flow)
    assert store.size("/log/") < 2 * MB


def refuses(broker: Broker, topic: str) -> bool:
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        return raw.produce(connection, topic, 0, raw.record_batch(b"x")) == STORAGE_ERROR


@pytest.mark.root
def test_a_disk_that_fills_during_an_outage_keeps_room_for_groups_and_other_topics(store: FakeS3, tmp_path: Path):
    """The local retention would keep all, so only the want of space evicts."""
    disk = make_disk(tmp_path, 256 << 20)
    with broker_on(disk, tmp_path / "broker", with_bucket(URL)) as broker:
        broker.start()
        create_topic(broker.bootstrap, "orders", 1, {"remote.storage.enable": "true"})
        create_topic(broker.bootstrap, "plain")
        create_topic(broker.bootstrap, "probe", 1, TIERED)
        flow, plain = Flow(broker.bootstrap, "orders", 1, 250_000), Flow(broker.bootstrap, "plain")
        commit(broker.bootstrap, "billing", [TopicPartition("orders", 0, 0)])
        flow.write(20 * MB)
        wait_uploaded(broker.bootstrap, "orders", is_evicted=False)
        store.fault = away
        flow.write_until(256 << 20, lambda: flow.acked_bytes > 60 * MB and refuses(broker, "probe"))
        for has_restarted in (False, True):
            if has_restarted:
                broker.kill9()
                broker.start()
            wait_trouble(broker.bootstrap, "node 1 refuses records for tiered topics")
            wait_trouble(broker.bootstrap, f"127.0.0.1:{store.server_port}")
            plain.write(MB)
            commit(broker.bootstrap, "billing", [TopicPartition("orders", 0, plain.acked[0])])
            assert committed(broker.bootstrap, "billing") == {("orders", 0): (plain.acked[0], "")}
        assert "disk almost full" not in broker.stderr()

        store.fault = sound
        flow.write(shutil.disk_usage(disk.path).total // 2)
        flow.check()
        plain.check()
        broker.stop()


@pytest.mark.root
def test_power_cuts_between_uploads_and_evictions_lose_nothing(store: FakeS3, tmp_path: Path):
    disk = make_disk(tmp_path, 256 << 20, HARSH)
    with broker_on(disk, tmp_path / "broker", with_bucket(URL)) as broker:
        broker.start()
        flow = uploaded(broker)
        for part in 2 * ("/log/", "/root/", "/catalog/", None):
            puts, local_start = store.count("PUT", part or ""), edge(broker, "orders", LOCAL_START)
            has_put = lambda part=part, puts=puts: store.count("PUT", part) > puts
            has_evicted = lambda before=local_start: edge(broker, "orders", LOCAL_START) != before
            is_due = has_put if part else has_evicted
            flow.write_until(flow.acked_bytes + 2 * MB, is_due)
            wait_until("the moment", PATIENCE_S, is_due)
            cut_power(disk, broker)
            broker.start()
            flow.flush()
            assert edge(broker, "orders", START) == 0
        assert_heals(broker, store, flow)
        broker.stop()

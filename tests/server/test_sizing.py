"""Threads by `chronik.cores`, and the memory budget by the limit of the cgroup."""

from contextlib import ExitStack, suppress

import pytest
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from support import raw, wire
from support.admin import admin, create_topic
from support.cgroups import VERSIONS, confine
from support.deadline import wait_until
from support.harness import SMALL_JOURNAL
from support.metrics import scrape
from support.proc import of_threads
from support.reading import read_partitions

pytestmark = [pytest.mark.chronik_only, pytest.mark.own_hardware]

MIB = 1 << 20
PATIENCE_S = 30.0
BUDGET = "chronik_memory_limit_bytes"


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize(("limit_mib", "budget_mib"), [(None, 96), (64, 32), (396, 99), (1024, 256), (65536, 256)])
def test_the_budget_follows_the_limit(new_broker, version: int, limit_mib: int | None, budget_mib: int):
    broker = new_broker(properties=dict(SMALL_JOURNAL))
    confine(broker, limit_mib, version)
    broker.start()
    assert scrape(broker)[BUDGET] == budget_mib * MIB
    first = broker.stderr().splitlines()[0]
    assert f"chronik.memory.bytes={budget_mib * MIB} " in first
    assert (f"the memory limit is {limit_mib} MiB" if limit_mib else "no memory limit") in first
    assert "kernel" not in broker.stderr()


def test_a_derived_budget_refuses_no_request_and_returns_after_a_live_one(new_broker):
    large = {"socket.request.max.bytes": str(120 * MIB), "message.max.bytes": str(110 * MIB)}
    broker = new_broker(properties=SMALL_JOURNAL | large)
    confine(broker, 400)
    broker.start()
    create_topic(broker.bootstrap, "t")
    with wire.Connection(broker.port, PATIENCE_S) as producer:
        producer.sock.sendall(raw.produce_requests("t", {0: raw.record_batch(bytes(101 * MIB))}))
        assert raw.produce_error(producer.receive()[1]) == wire.ERROR_NONE

    client = admin(broker.bootstrap)
    for operation, value, budget_mib in [("SET", str(200 * MIB), 200), ("DELETE", None, 100)]:
        entry = ConfigEntry("chronik.memory.bytes", value, incremental_operation=AlterConfigOpType[operation])
        resource = ConfigResource("broker", "1", incremental_configs=[entry])
        client.incremental_alter_configs([resource])[resource].result(PATIENCE_S)
        wait_until("the budget", PATIENCE_S, lambda mib=budget_mib: scrape(broker)[BUDGET] == mib * MIB)


def test_a_tight_limit_refuses_a_request_that_does_not_fit(new_broker):
    broker = new_broker(properties=dict(SMALL_JOURNAL))
    confine(broker, 256)
    broker.start()
    create_topic(broker.bootstrap, "t", 60)
    request = lambda count: raw.produce_requests("t", dict.fromkeys(range(count), raw.record_batch(bytes(1_000_000))))
    with wire.Connection(broker.port, PATIENCE_S) as producer:
        assert raw.produce_error(producer.exchange(request(20))) == wire.ERROR_NONE
        with suppress(ConnectionError):
            producer.sock.sendall(request(60))
        assert producer.closed_by_peer()
    broker.wait_for_line("the memory limit has no room")


@pytest.mark.parametrize("settings", [{}, {"max.connections": "400"}])
def test_connections_follow_the_limit_unless_they_are_set(new_broker, settings: dict[str, str]):
    broker, served = new_broker(properties=SMALL_JOURNAL | settings), 0
    confine(broker, 128)
    broker.start()
    with ExitStack() as connections, suppress(ConnectionError):
        while served < 300:
            connections.enter_context(wire.Connection(broker.port, PATIENCE_S)).call(wire.API_VERSIONS, 0)
            served += 1
    assert served == 300 if settings else 250 < served <= 266


def test_a_limit_that_is_too_small_gets_a_warning_and_the_server_runs(new_broker):
    broker = new_broker(properties=dict(SMALL_JOURNAL))
    confine(broker, 48)
    broker.start()
    assert "raise the limit to 128 MiB or more" in broker.stderr()
    assert scrape(broker)[BUDGET] == 32 * MIB


def test_the_cores_decide_the_event_loops_and_may_change_between_starts(new_broker):
    broker = new_broker(properties=dict(SMALL_JOURNAL))
    for number, cores in enumerate([5, 1, 3]):
        broker.properties["chronik.cores"] = str(cores)
        broker.start()
        if number == 0:
            create_topic(broker.bootstrap, "t", 7)
        loops = lambda: sum(name.startswith("loop") for name in of_threads(broker.pid, "comm").values())
        wait_until(f"{cores} event loops", PATIENCE_S, lambda count=cores, loops=loops: loops() == count)
        with wire.Connection(broker.port, PATIENCE_S) as client:
            for partition in range(7):
                client.sock.sendall(raw.produce_requests("t", {partition: raw.record_batch(b"kept")}))
                assert raw.produce_error(client.receive()[1]) == wire.ERROR_NONE
        assert [len(entries) for entries in read_partitions(broker.bootstrap, "t", 7)] == [number + 1] * 7
        broker.kill9()

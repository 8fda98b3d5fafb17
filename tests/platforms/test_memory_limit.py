"""The kernel enforces `MemoryMax=` on the package's unit, and clients take all the memory that the server gives them.

The limit also counts what a faked cgroup does not: page cache, the buffers of sockets, and the kernel's own objects.
"""

import itertools
import json
import math
import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest

from platforms.machine import PATIENCE_S
from platforms.service import Service
from schemas.registries import call
from server import test_state_memory as state
from server.test_state_memory import MIB, NOT_ENOUGH_REPLICAS, PARTITIONS, POLICY_VIOLATION, Clients
from support import raw, wire
from support.admin import create_topic
from support.deadline import Deadline, watch
from support.metrics import scrape

pytestmark = [pytest.mark.chronik_only, pytest.mark.root]

GROUP = "/sys/fs/cgroup/system.slice/chronik.service"
KINDS = (*state.KINDS, "schemas")
WIDE = 100
SESSIONS = 2_000
# By the limit in MiB, which has room for 665 and for 1,270 connections.
IDLE_CONNECTIONS = {256: 500, 395: 1_000}
IN_FLIGHT = 5
# The smallest limit that has room for the largest request.
ADVISED_MIB = 395
BATCH_BYTES = 900_000


def connect() -> wire.Connection:
    return wire.Connection(Service.port, PATIENCE_S, Service.host)


def fill(kind: str, is_refused: Callable[[int], bool]) -> None:
    """Makes more of a kind, with a new number each time, until the server refuses that."""
    deadline = Deadline(2 * PATIENCE_S)
    for number in itertools.count():
        if is_refused(number):
            return
        deadline.check(f"a refusal of {kind}")


def fill_state(service: Service, clients: Clients, limit_mib: int) -> None:
    """The kinds with a limit of their own come first, so that they reach it."""
    connection = clients.enter_context(connect())
    for key_type in (0, 1):
        clients.find_coordinators(key_type)

    def add_schema(number: int) -> bool:
        schema = {"type": "fixed", "name": "F", "size": number + 1, "doc": "words " * 10_000}
        status, answer = call(service, f"POST /subjects/s-{number}/versions", {"schema": json.dumps(schema)})
        assert status == 200 or "registry is full" in answer["message"], answer
        return status != 200

    def add_partitions(number: int) -> bool:
        code = raw.create_topic(connection, f"tenant-{number}", WIDE)
        assert code in (0, POLICY_VIOLATION)
        return code != 0

    def add_producer(number: int) -> bool:
        batches = dict.fromkeys(range(WIDE), raw.record_batch(b"", (number, 0, 0)))
        answer = connection.exchange(raw.produce_requests(f"tenant-{number % tenants}", batches))
        codes = {code for code, _ in raw.produced(answer).values()}
        assert codes <= {0, NOT_ENOUGH_REPLICAS}
        return codes == {NOT_ENOUGH_REPLICAS}

    def add_hundred(kind: str, frame_of: Callable[[str], bytes], place: int) -> Callable[[int], bool]:
        def add(number: int) -> bool:
            connection.sock.sendall(b"".join(frame_of(f"{kind}-{number}-{one:0200}") for one in range(100)))
            return POLICY_VIOLATION in {state.code_at(place)(connection.receive()[1]) for _ in range(100)}

        return add

    fill("schemas", add_schema)
    fill("partitions", add_partitions)
    tenants = service.machine.run("chronik topic list").count("tenant-")
    state.add_sessions(service, clients, SESSIONS)
    state.add_connections(service, clients, IDLE_CONNECTIONS[limit_mib])
    fill("members", add_hundred("member", state.join, 0))
    fill("offsets", add_hundred("offsets", lambda name: state.commit(name, PARTITIONS), -2))
    fill("transactional ids", add_hundred("id", state.init, 4))
    fill("producers", add_producer)


def flood(limit_mib: int, producers: int) -> None:
    """Writes twice the limit, while Prometheus scrapes and twice as many consumers stall."""
    request = raw.produce_request("large", 0, raw.record_batch(os.urandom(BATCH_BYTES)))
    fetch = raw.fetch_request("large", 0, 0, 4 * MIB)

    def write(rounds: int) -> None:
        deadline = Deadline(PATIENCE_S)
        while rounds:
            deadline.check("the batches to be written")
            # The server closes a slow connection that holds memory for which others wait.
            with suppress(ConnectionError), connect() as connection:
                while rounds:
                    connection.sock.sendall(request * IN_FLIGHT)
                    assert {raw.produce_error(connection.receive()[1]) for _ in range(IN_FLIGHT)} == {wire.ERROR_NONE}
                    rounds -= 1

    write(2)
    with ExitStack() as stalled, ThreadPoolExecutor(producers) as pool:
        for _ in range(2 * producers):
            connection = stalled.enter_context(connect())
            # The kernel enlarges the buffer of a connection that has been fast.
            connection.exchange(fetch)
            connection.sock.sendall(fetch * IN_FLIGHT)
        rounds = math.ceil(2 * limit_mib * MIB / len(request) / IN_FLIGHT / producers)
        writers = [pool.submit(write, rounds) for _ in range(producers)]
        while not all(one.done() for one in writers):
            scrape(Service, PATIENCE_S)
            time.sleep(5)
        for one in writers:
            one.result()


def assert_never_killed(service: Service, limit_mib: int) -> str:
    """The limit has been reached. Returns what takes the memory."""
    read = lambda name: {
        key: int(it) for key, it in map(str.split, service.machine.run(f"cat {GROUP}/{name}").splitlines())
    }
    assert service.show("ActiveState", "NRestarts", "MemoryMax") == ("active", "0", str(limit_mib * MIB))
    events, taken = read("memory.events"), read("memory.stat")
    assert events["max"] > 0 and events["oom"] == events["oom_kill"] == 0, events
    peak = service.machine.run(f"awk '/VmHWM/ {{ print int($2 / 1024) }}' /proc/$(head -1 {GROUP}/cgroup.procs)/status")
    now = ", ".join(f"{key} {taken[key] // MIB}" for key in ("anon", "file", "kernel", "sock"))
    return f"the process had at most {peak.strip()} MiB; at the end {now}"


@pytest.mark.parametrize(("limit_mib", "producers"), [(256, 4), (ADVISED_MIB, 50)])
def test_full_state_a_flood_and_a_start_after_a_reset_fit_the_limit(
    service: Service, limit_mib, producers, record_property
):
    service.install("new.deb")
    service.configure({"group.initial.rebalance.delay.ms": 0})
    service.machine.append("/etc/systemd/system/chronik.service.d/limit.conf", f"[Service]\nMemoryMax={limit_mib}M\n")
    service.machine.run("systemctl daemon-reload && systemctl enable --now chronik")
    assert f"the memory limit is {limit_mib} MiB" in service.log()
    create_topic(service.bootstrap, "orders", PARTITIONS)
    create_topic(service.bootstrap, "large")

    def entries() -> dict[str, int]:
        series = scrape(service, PATIENCE_S)
        return {kind: int(series[f'chronik_state_entries{{kind="{kind}"}}']) for kind in KINDS}

    with Clients(service.bootstrap) as clients:
        fill_state(service, clients, limit_mib)
        flood(limit_mib, producers)
        full = watch("state of each kind", entries, lambda it: all(it.values()))
        record_property(f"in {limit_mib} MiB", f"{full}; {assert_never_killed(service, limit_mib)}")
        service.machine.reset()
    stored = ("transactional_ids", "offsets", "partitions", "producers")
    watch(f"the state {full}", entries, lambda it: all(it[kind] >= full[kind] for kind in stored))
    flood(limit_mib, producers)
    record_property(f"in {limit_mib} MiB after a reset", assert_never_killed(service, limit_mib))

"""The memory budget: what clients can make large stays bounded, and the others keep working meanwhile."""

import os
import re
import resource
import select
import socket
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest

from support import raw, wire
from support.admin import create_topic
from support.cgroups import confine
from support.deadline import wait_until
from support.harness import ChronikBroker
from support.metrics import scrape
from support.proc import memory_mib
from support.serving import BrokerFactory
from support.tools import require_tool

pytestmark = pytest.mark.chronik_only

# The budget of a small machine is 96 MiB; what the allocator keeps for later comes on top.
RSS_BOUND_MIB = 150
PARTITIONS = 4
LARGE_BATCH_BYTES = 1_000_000
SMALL_BATCH_BYTES = 16_000
HUGE_BATCH_BYTES = 120_000_000
STORED_BYTES = 200_000_000
IN_FLIGHT = 4
SLOW_CONSUMERS = 100
GREEDY_FETCH_BYTES = 50 << 20
BURST_CONNECTIONS = 64
BURSTS = 4
FIRST_CONNECTIONS = 1_000
IDLE_CONNECTIONS = 5_000
IDLE_CONNECTION_BOUND_BYTES = 4_096
# What a well-behaved client may have to wait while others are stuck.
PATIENCE_S = 30.0


@pytest.fixture
def start_broker(new_broker: BrokerFactory) -> BrokerFactory:
    """On a small machine."""

    def start(properties: dict[str, str] | None = None) -> ChronikBroker:
        broker = new_broker(properties=properties)
        confine(broker, None)
        broker.start()
        return broker

    return start


def held_bytes(broker: ChronikBroker) -> dict[str, int]:
    """What the server says it holds memory for."""
    kind = re.compile(r'chronik_memory_held_bytes\{kind="(\w+)"\}')
    found = ((kind.fullmatch(name), value) for name, value in scrape(broker).items())
    return {match[1]: int(value) for match, value in found if match}


def store(broker: ChronikBroker, topic: str, batch: bytes, count: int) -> None:
    """Produces one batch `count` times through one connection, over all partitions in turn."""
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        for number in range(count + IN_FLIGHT):
            if number < count:
                connection.sock.sendall(raw.produce_request(topic, number % PARTITIONS, batch))
            if number >= IN_FLIGHT:
                _, answer = connection.receive()
                assert raw.produce_error(answer) == wire.ERROR_NONE


def fetched_bytes(broker: ChronikBroker, topic: str, partition: int) -> int:
    """What one fetch from the start of a partition brings."""
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        answer = connection.exchange(raw.fetch_request(topic, partition, 0, 1 << 20))
    return len(answer)


@contextmanager
def greedy_and_deaf(broker: ChronikBroker, topic: str) -> Iterator[list[socket.socket]]:
    """Consumers that ask for much and never read."""
    sockets = []
    try:
        for number in range(SLOW_CONSUMERS):
            sockets.append(socket.create_connection(("127.0.0.1", broker.port), PATIENCE_S))
            sockets[-1].sendall(raw.fetch_request(topic, number % PARTITIONS, 0, GREEDY_FETCH_BYTES))
        yield sockets
    finally:
        for one in sockets:
            one.close()


def has_something_to_read(sock: socket.socket) -> bool:
    readable, _, _ = select.select([sock], [], [], 0)
    return bool(readable)


@pytest.mark.parametrize("batch_bytes", [LARGE_BATCH_BYTES, SMALL_BATCH_BYTES])
def test_consumers_that_never_read_cost_others_nothing(start_broker, topic: str, batch_bytes: int, record_property):
    broker = start_broker()
    create_topic(broker.bootstrap, topic, PARTITIONS)
    batch = raw.record_batch(os.urandom(batch_bytes))
    store(broker, topic, batch, STORED_BYTES // batch_bytes)
    # What was checked since the start leaves as ranges of files, which take no memory.
    broker.restart()

    with greedy_and_deaf(broker, topic) as consumers:
        wait_until("the beginning of every reply", PATIENCE_S, lambda: all(map(has_something_to_read, consumers)))
        for _ in range(3):
            # What stays in memory for the deaf is let go by the tail meanwhile.
            store(broker, topic, batch, 20_000_000 // batch_bytes)
            for partition in range(PARTITIONS):
                assert fetched_bytes(broker, topic, partition) > batch_bytes
    peak = memory_mib(broker.pid)
    record_property(f"peak memory, {SLOW_CONSUMERS} deaf consumers, {batch_bytes} B batches", f"{peak:.0f} MiB")
    assert peak < RSS_BOUND_MIB
    wait_until("their memory to come back", PATIENCE_S, lambda: held_bytes(broker)["cold_reads"] == 0)


def test_many_large_batches_at_once_are_all_stored(start_broker, topic: str, record_property):
    broker = start_broker()
    create_topic(broker.bootstrap, topic, PARTITIONS)
    batch = raw.record_batch(os.urandom(LARGE_BATCH_BYTES))
    failures: list[object] = []

    def send(connection: wire.Connection, partition: int) -> None:
        try:
            failures.extend(filter(None, [raw.produce(connection, topic, partition, batch)]))
        except OSError as error:
            failures.append(error)

    connections = [wire.Connection(broker.port, PATIENCE_S) for _ in range(BURST_CONNECTIONS)]
    for _ in range(BURSTS):
        numbered = enumerate(connections)
        threads = [threading.Thread(target=send, args=(one, number % PARTITIONS)) for number, one in numbered]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    for connection in connections:
        connection.close()

    assert failures == []
    peak = memory_mib(broker.pid)
    record_property(f"peak memory, {BURST_CONNECTIONS} batches of 1 MB at once", f"{peak:.0f} MiB")
    assert peak < RSS_BOUND_MIB


def test_senders_that_stop_half_way_give_way(start_broker, topic: str):
    """Each holds a place for 1 MB of the budget and never sends the rest."""
    broker = start_broker()
    create_topic(broker.bootstrap, topic, PARTITIONS)
    batch = raw.record_batch(os.urandom(LARGE_BATCH_BYTES))
    half = raw.produce_request(topic, 0, batch)[: LARGE_BATCH_BYTES // 2]

    stuck = [wire.Connection(broker.port, PATIENCE_S) for _ in range(SLOW_CONSUMERS)]
    senders = [threading.Thread(target=send_if_open, args=(one.sock, half)) for one in stuck]
    for sender in senders:
        sender.start()
    store(broker, topic, batch, 10)

    for one in stuck:
        with suppress(OSError):  # The server was first.
            one.sock.shutdown(socket.SHUT_RDWR)
    for sender in senders:
        sender.join()
    for one in stuck:
        one.close()
    assert memory_mib(broker.pid) < RSS_BOUND_MIB
    wait_until("their memory to come back", PATIENCE_S, lambda: held_bytes(broker)["large_requests"] == 0)


def send_if_open(sock: socket.socket, content: bytes) -> None:
    with suppress(OSError):  # The server took the place away, or the test is over.
        sock.sendall(content)


def test_a_large_request_that_trickles_in_holds_nobody_up(start_broker, topic: str):
    """More than all requests together may take is announced, and comes byte by byte."""
    broker = start_broker()
    create_topic(broker.bootstrap, topic, PARTITIONS)
    huge = raw.produce_request(topic, 0, raw.record_batch(bytes(60_000_000)))
    over = threading.Event()

    def trickle(sock: socket.socket) -> None:
        with suppress(OSError):  # The server may take the place away.
            sock.sendall(huge[:100_000])
            for number in range(100_000, len(huge)):
                if over.wait(0.05):
                    return
                sock.sendall(huge[number : number + 1])

    with wire.Connection(broker.port, PATIENCE_S) as slow:
        sender = threading.Thread(target=trickle, args=(slow.sock,))
        sender.start()
        try:
            wait_until("its place", PATIENCE_S, lambda: held_bytes(broker)["large_requests"] > 0)
            store(broker, topic, raw.record_batch(os.urandom(100)), 200)
            store(broker, topic, raw.record_batch(os.urandom(LARGE_BATCH_BYTES)), 20)
        finally:
            over.set()
            sender.join()


def test_a_request_as_large_as_the_limit_is_served_alone(start_broker, topic: str):
    broker = start_broker()
    create_topic(broker.bootstrap, topic, partitions=100)
    batch = raw.record_batch(os.urandom(LARGE_BATCH_BYTES))
    large = raw.produce_requests(topic, dict.fromkeys(range(100), batch))

    with wire.Connection(broker.port, PATIENCE_S) as connection, wire.Connection(broker.port, PATIENCE_S) as other:
        for _ in range(2):
            connection.sock.sendall(large)
            other.sock.sendall(raw.produce_request(topic, 0, batch))
            for one in (connection, other):
                assert raw.produce_error(one.receive()[1]) == wire.ERROR_NONE


def test_a_request_beyond_the_budget_is_refused(start_broker, topic: str):
    broker = start_broker({"chronik.memory.bytes": str(64 << 20)})
    create_topic(broker.bootstrap, topic, 1, {"max.message.bytes": "60000000"})

    with wire.Connection(broker.port, PATIENCE_S) as connection:
        request = raw.produce_request(topic, 0, raw.record_batch(os.urandom(90_000_000)))
        send_if_open(connection.sock, request)
        assert connection.closed_by_peer()
    wait_until("a line about it", PATIENCE_S, lambda: f"the limit is {64 << 20}" in broker.stderr())


def test_batches_are_as_large_as_the_settings_say(start_broker, topic: str, record_property):
    broker = start_broker({"socket.request.max.bytes": str(HUGE_BATCH_BYTES + 1_000)})
    create_topic(broker.bootstrap, topic, 1, {"max.message.bytes": str(HUGE_BATCH_BYTES + 100)})
    batch = raw.record_batch(os.urandom(HUGE_BATCH_BYTES))

    for _ in range(2):
        with wire.Connection(broker.port, PATIENCE_S) as connection:
            assert raw.produce(connection, topic, 0, batch) == wire.ERROR_NONE
        assert fetched_bytes(broker, topic, 0) > HUGE_BATCH_BYTES
        # What was acknowledged is there after a crash, and read from disk.
        broker.kill9()
        broker.start()
        assert fetched_bytes(broker, topic, 0) > HUGE_BATCH_BYTES
    peak = memory_mib(broker.pid)
    record_property("peak memory, batches of 120 MB", f"{peak:.0f} MiB")
    assert peak < RSS_BOUND_MIB + 2 * HUGE_BATCH_BYTES / 2**20


def test_an_idle_connection_costs_little(start_broker, record_property):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(
        resource.RLIMIT_NOFILE, (min(hard, max(soft, FIRST_CONNECTIONS + IDLE_CONNECTIONS + 1_000)), hard)
    )
    broker = start_broker()
    sockets: list[socket.socket] = []

    def connect(count: int) -> None:
        for _ in range(count):
            sockets.append(socket.create_connection(("127.0.0.1", broker.port), PATIENCE_S))
            sockets[-1].sendall(wire.request(wire.API_VERSIONS, 0, 1))
        for one in sockets[-count:]:
            assert one.recv(1_000)

    # What the server needs once, whatever the number of connections, is not theirs.
    connect(FIRST_CONNECTIONS)
    before = memory_mib(broker.pid, "VmRSS")
    connect(IDLE_CONNECTIONS)
    each = (memory_mib(broker.pid, "VmRSS") - before) * (1 << 20) / IDLE_CONNECTIONS
    for one in sockets:
        one.close()

    record_property("memory of an idle connection", f"{each:.0f} B")
    assert each < IDLE_CONNECTION_BOUND_BYTES


def test_large_batches_do_not_pile_up_behind_the_first_records_of_many_partitions(start_broker):
    """The records of those partitions are the oldest in memory, and each needs a new file before it can leave."""
    broker, topics = start_broker(), [f"quiet-{number}" for number in range(20)]
    create_topic(broker.bootstrap, "large", PARTITIONS)
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        assert {raw.create_topic(connection, topic, 200) for topic in topics} == {wire.ERROR_NONE}
        for topic in topics:
            answer = connection.exchange(raw.produce_requests(topic, dict.fromkeys(range(200), raw.record_batch(b""))))
            assert {code for code, _ in raw.produced(answer).values()} == {wire.ERROR_NONE}
    request = raw.produce_request("large", 0, raw.record_batch(os.urandom(LARGE_BATCH_BYTES)))

    def write(count: int) -> None:
        with wire.Connection(broker.port, 3 * PATIENCE_S) as connection:
            assert {raw.produce_error(connection.exchange(request)) for _ in range(count)} == {wire.ERROR_NONE}

    with ThreadPoolExecutor(16) as producers:
        list(producers.map(write, [30] * 16))
    assert memory_mib(broker.pid) < RSS_BOUND_MIB


@pytest.mark.parametrize(("limit_mib", "is_fixed"), [(512, True), (None, False)])
def test_under_a_memory_limit_the_kernel_holds_little_for_deaf_consumers(new_broker, limit_mib, is_fixed):
    broker = new_broker()
    confine(broker, limit_mib)
    broker.start()
    create_topic(broker.bootstrap, "stored", PARTITIONS)
    store(broker, "stored", raw.record_batch(os.urandom(LARGE_BATCH_BYTES)), 2 * PARTITIONS)
    with greedy_and_deaf(broker, "stored") as sockets:
        assert select.select(sockets, [], [], PATIENCE_S)[0]
        listing = subprocess.check_output([require_tool("ss"), "-Htnm", f"sport = :{broker.port}"], text=True)
    sizes = set(re.findall(r"\brb(\d+),t\d+,tb(\d+)", listing))
    assert sizes and (sizes == {("204800", "204800")}) == is_fixed, sizes


def test_a_buffer_that_the_kernel_does_not_give_gets_a_warning(start_broker):
    broker = start_broker({"socket.send.buffer.bytes": str(1 << 30), "socket.receive.buffer.bytes": "100000"})
    broker.wait_for_line("socket.send.buffer.bytes=1073741824", "raise net.core.wmem_max")
    assert "rmem_max" not in broker.stderr()

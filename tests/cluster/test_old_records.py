"""Readers of old records, on nodes with few and with many cores: followers stay small, and consumers delay nobody."""

import contextlib
import itertools
import selectors
import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka.admin import NewTopic

from support import raw, wire
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.disks import drop_from_cache
from support.filling import fetch_request, fill
from support.metrics import scrape
from support.nodes import Node
from support.proc import io_bytes, memory_mib

pytestmark = pytest.mark.chronik_only

MIB = 1 << 20
BUDGET_MIB = 96
CONSUMERS, STALLED = 200, 20
# The default of `fetch.max.bytes` in clients.
FETCH_BYTES = 50 * MIB
LOAD_S = 15
# Three nodes and all consumers share this machine's cores and its disk.
LONGEST_ACK_S = 1.0
SHRINKS = "kafka_server_replicamanager_isrshrinks_total"


def start(cluster: Cluster, cores: int) -> None:
    cluster.start({"chronik.cores": str(cores), "chronik.memory.bytes": str(BUDGET_MIB * MIB)})


def create_on(cluster: Cluster, topic: str, partitions: int, replicas: list[Node]) -> None:
    cluster.create(NewTopic(topic, partitions, replica_assignment=[[it.node_id for it in replicas]] * partitions))
    cluster.wait_healed(topic)


@pytest.mark.parametrize("cores", [2, 32])
def test_a_follower_catches_up_within_its_budget(cluster: Cluster, cores: int, record_property):
    start(cluster, cores)
    leader, _, follower = cluster.nodes
    partitions, batches, batch_bytes = 128, 2, 1_000_000
    create_on(cluster, "t", partitions, cluster.nodes)
    follower.stop()
    fill(leader, "t", range(partitions), batches, batch_bytes)
    drop_from_cache(leader.data_dir)
    before = io_bytes(leader.pid, "rchar")
    follower.start()
    cluster.wait_in_sync("t")
    read, peak = io_bytes(leader.pid, "rchar") - before, memory_mib(follower.pid)
    record_property(f"{cores} cores", f"the follower peaks at {peak:.0f} MiB, the leader reads {read / 1e6:.0f} MB")
    assert peak < 1.25 * BUDGET_MIB
    assert read < 1.2 * partitions * batches * batch_bytes


@pytest.mark.alone
@pytest.mark.parametrize("cores", [2, 8, 32])
def test_consumers_of_old_records_delay_neither_followers_nor_producers(cluster: Cluster, cores: int, record_property):
    start(cluster, cores)
    leader, partitions, batches, batch_bytes = cluster.nodes[0], range(48), 4, 900_000
    create_on(cluster, "old", len(partitions), [leader])
    create_on(cluster, "new", 1, cluster.nodes)
    fill(leader, "old", partitions, batches, batch_bytes)
    leader.restart()
    cluster.wait_healed("new")
    shrinks, is_over = scrape(leader)[SHRINKS], threading.Event()
    requests = [fetch_request("old", dict.fromkeys(partitions, it), FETCH_BYTES) for it in range(batches)]
    with contextlib.ExitStack() as stack:
        connect = lambda: stack.enter_context(wire.Connection(leader.port, PATIENCE_S))
        producer = connect()
        alone = acknowledgements(producer, leader, 2)
        for _ in range(STALLED):
            connect().sock.sendall(b"".join(requests))
        consumers = [Consumer(connect().sock, itertools.cycle(requests)) for _ in range(CONSUMERS - STALLED)]
        reading = stack.enter_context(ThreadPoolExecutor(1)).submit(read_all, consumers, is_over)
        stack.callback(is_over.set)
        beside = acknowledgements(producer, leader, LOAD_S)
        wait_until("records for every consumer", PATIENCE_S, lambda: all(it.fetched > batch_bytes for it in consumers))
    reading.result()
    told = lambda times: f"median {times[len(times) // 2] * 1e3:.0f} ms, longest {times[-1] * 1e3:.0f} ms"
    read = f"{sum(it.fetched for it in consumers) / 1e6:.0f} MB read, peak {memory_mib(leader.pid):.0f} MiB"
    record_property(f"{cores} cores", f"acks=all alone: {told(alone)}; beside consumers: {told(beside)}; {read}")
    assert beside[-1] < LONGEST_ACK_S
    assert scrape(leader)[SHRINKS] == shrinks


class Consumer:
    """Sends its next Fetch when the last answer has arrived. It decodes nothing, so that the node is what is timed."""

    def __init__(self, sock: socket.socket, requests: Iterator[bytes]):
        self.sock, self.requests, self.fetched, self.missing = sock, requests, 0, 0
        sock.sendall(next(requests))

    def read(self, scratch: bytearray) -> None:
        if not self.missing:
            self.missing = int.from_bytes(self.sock.recv(4, socket.MSG_WAITALL))
        count = self.sock.recv_into(scratch, min(self.missing, len(scratch)))
        assert count, "the node has closed the connection of a consumer that reads"
        self.fetched += count
        self.missing -= count
        if not self.missing:
            self.sock.sendall(next(self.requests))


def read_all(consumers: list[Consumer], is_over: threading.Event) -> None:
    """One thread for all: with a thread for each, the producer would wait for the interpreter's lock."""
    scratch = bytearray(MIB)
    with selectors.DefaultSelector() as selector:
        for consumer in consumers:
            selector.register(consumer.sock, selectors.EVENT_READ, consumer)
        while not is_over.is_set():
            for key, _events in selector.select(0.1):
                key.data.read(scratch)


def acknowledgements(producer: wire.Connection, leader: Node, seconds: float) -> list[float]:
    """The seconds that each Produce takes, in ascending order. Old records leave the page cache every second."""
    times, batch = [], raw.record_batch(bytes(1_000))
    for _ in range(round(seconds)):
        drop_from_cache(leader.data_dir / "topics", "old-*/*.log")
        end = time.monotonic() + 1
        while (began := time.monotonic()) < end:
            assert raw.produce(producer, "new", 0, batch) == wire.ERROR_NONE
            times.append(time.monotonic() - began)
            time.sleep(0.01)
    return sorted(times)

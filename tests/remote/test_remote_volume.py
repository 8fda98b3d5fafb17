"""Far more records than the disks hold go through three nodes to SeaweedFS, and come back without the disks.

CHRONIK_GIGABYTES  how much is written. Each disk has a tenth of that, and at least 320 MiB
CHRONIK_IMAGES     a folder for the images of the disks, such as /dev/shm

With `-s` the test prints its progress.
"""

import os
import resource
import shutil
import signal
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from backup.seaweed import ROOM_BYTES, Seaweed, serve_s3
from remote.flows import Flow
from remote.remotes import configure, remote, troubles, wait_no_trouble, wait_uploaded
from support.clusters import Cluster
from support.deadline import Deadline
from support.disks import make_disk
from support.nodes import Node
from support.proc import cpu_seconds

pytestmark = [pytest.mark.chronik_only, pytest.mark.root]

TOTAL_BYTES = int(float(os.environ.get("CHRONIK_GIGABYTES", "0.6")) * 1e9)
DISK_BYTES = max(TOTAL_BYTES // 10, 320 << 20)
PARTITIONS, RECORD_BYTES = 6, 250_000
BUCKET, TOPIC = "tiers", "orders"
URL = f"s3://{BUCKET}/cluster"
NODES = {"chronik.remote.url": URL, "remote.log.manager.task.interval.ms": "1000", "chronik.journal.bytes": "0"}
SETTINGS = {
    "remote.storage.enable": "true",
    "retention.ms": "-1",
    "local.retention.bytes": str(DISK_BYTES // 20 // PARTITIONS),
    "segment.bytes": str(DISK_BYTES // 10 // PARTITIONS),
}
LONGEST_PAUSE_S = 10
LARGE_FETCHES = {"max_partition_fetch_bytes": 4 << 20}


class Run:
    """The cluster, its store and its producer."""

    def __init__(self, cluster: Cluster, server: Seaweed):
        self.cluster, self.server = cluster, server
        self.flow = Flow(cluster.bootstrap, TOPIC, PARTITIONS, RECORD_BYTES, retry_backoff_max_ms=1_000)
        self.began = time.monotonic()
        self.kills = self.outages = 0
        self.pause_at_bytes = self.used_bytes() + DISK_BYTES * 3 // 10

    def say(self, text: str) -> None:
        disks = " ".join(f"{shutil.disk_usage(it.data_dir.parent).used / 1e6:.0f}" for it in self.cluster.nodes)
        cpu = ", ".join(f"{name} {seconds:.0f}" for name, seconds in self.cpu_seconds().items())
        print(f"{time.monotonic() - self.began:4.0f} s  {text}; disks {disks} MB; CPU-s: {cpu}", flush=True)

    def cpu_seconds(self) -> dict[str, float]:
        return {
            "nodes": sum(cpu_seconds(node.pid) for node in self.cluster.running()),
            "store": cpu_seconds(self.server.process.pid) if self.server.process.poll() is None else 0,
            "ended processes": sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]),
            "client": sum(resource.getrusage(resource.RUSAGE_SELF)[:2]),
        }

    def write(self, size: int, is_over: Callable[[], object] = lambda: False) -> None:
        """Returns with records under way, unless they are the last ones."""
        goal = self.flow.acked_bytes + size
        self.flow.write_until(TOTAL_BYTES, lambda: self.flow.acked_bytes >= goal or is_over())

    def write_paced(self, size: int) -> None:
        """Waits a while for uploads that lag, so that an outage finds room and few batches are refused."""
        goal = min(self.flow.acked_bytes + size, TOTAL_BYTES)
        while self.flow.acked_bytes < goal:
            pause = Deadline(LONGEST_PAUSE_S)
            while self.used_bytes() > self.pause_at_bytes and not pause.expired():
                time.sleep(0.05)
            self.write(min(goal - self.flow.acked_bytes, DISK_BYTES // 40))

    def used_bytes(self) -> int:
        """Of the fullest disk that is in use."""
        return max(shutil.disk_usage(node.data_dir.parent).used for node in self.cluster.running())

    def kill(self, node: Node) -> None:
        self.kills += 1
        node.kill9()

    def leader_dies(self, size: int) -> None:
        self.kill(self.cluster.leader(TOPIC, self.kills % PARTITIONS))
        self.write_paced(size)

    def controller_dies(self, size: int) -> None:
        self.kill(self.cluster.controller())
        self.write_paced(size)

    def all_nodes_die(self, _size: int) -> None:
        for node in self.cluster.nodes:
            self.kill(node)

    def a_disk_is_replaced(self, size: int) -> None:
        node = self.cluster.leader(TOPIC)
        self.kill(node)
        shutil.rmtree(node.data_dir)
        self.write_paced(size)

    def store_hangs_and_a_node_restarts(self, size: int) -> None:
        self.outages += 1
        self.server.process.send_signal(signal.SIGSTOP)
        is_refused = self.is_refused()
        self.write(size // 2, is_refused)
        self.kill(self.cluster.controller())
        self.cluster.start()
        self.write(size // 2, is_refused)
        self.server.process.send_signal(signal.SIGCONT)

    def store_dies_until_the_disks_are_full(self, _size: int) -> None:
        self.outages += 1
        self.server.kill9()
        self.write(DISK_BYTES, self.is_refused())
        assert self.flow.acked_bytes < TOTAL_BYTES, "the disks have taken all"
        self.say("the nodes refuse records")
        self.kill(self.cluster.leader(TOPIC))
        self.cluster.start()
        self.server.start_again(BUCKET)

    def is_refused(self) -> Callable[[], bool]:
        """Asks `doctor` only when nothing has been acknowledged for a while."""
        acked, quiet = 0, Deadline(1)

        def ask() -> bool:
            nonlocal acked, quiet
            has_stalled = acked == self.flow.acked_bytes and quiet.expired()
            if has_stalled or acked != self.flow.acked_bytes:
                acked, quiet = self.flow.acked_bytes, Deadline(1)
            return has_stalled and any("refuses records" in it for it in troubles(self.cluster.bootstrap))

        return ask

    def write_under_faults(self) -> None:
        faults = [self.leader_dies, self.store_hangs_and_a_node_restarts, self.controller_dies]
        faults += [self.store_dies_until_the_disks_are_full, self.a_disk_is_replaced, self.all_nodes_die]
        stretch = (TOTAL_BYTES - DISK_BYTES) // (len(faults) + 1)
        for fault in faults:
            self.write_paced(stretch * 3 // 4)
            self.say(f"{self.flow.acked_bytes / 1e9:.2f} GB written, and {fault.__name__.replace('_', ' ')}")
            fault(stretch // 4)
            self.cluster.start()
            self.write_paced(stretch // 20)
            self.cluster.wait_in_sync(TOPIC)
        self.write_paced(TOTAL_BYTES)

    def read(self, faults: list[Callable[[], None]]) -> str:
        """Checks all records, with these faults on the way. The result is the speed."""
        began, marks = time.monotonic(), [part / 4 for part in (1, 2, 3)]
        for places in self.flow.read(**LARGE_FETCHES):
            if marks and sum(places) >= marks[0] * sum(self.flow.acked):
                self.say(f"{marks.pop(0):.0%} read")
                if faults:
                    faults.pop(0)()
        return speed(began)

    def restart_a_leader(self) -> None:
        self.kill(self.cluster.leader(TOPIC))
        self.cluster.start()

    def restart_the_store(self) -> None:
        self.outages += 1
        self.server.kill9()
        self.server.start_again(BUCKET)


def speed(began: float) -> str:
    seconds = time.monotonic() - began
    return f"{seconds:.0f} s ({TOTAL_BYTES / 1e6 / seconds:.0f} MB/s)"


@pytest.fixture
def server(_no_settings_of_this_machine, request, monkeypatch) -> Seaweed:
    made = serve_s3(request, BUCKET, max(2 * TOTAL_BYTES, ROOM_BYTES))
    for name, value in made.environment().items():
        monkeypatch.setenv(name, value)
    return made


@pytest.fixture
def _small_disks(cluster: Cluster) -> Iterator[None]:
    with ExitStack() as disks:
        for node in cluster.nodes:
            folder = disks.enter_context(tempfile.TemporaryDirectory(dir=os.environ.get("CHRONIK_IMAGES", node.root)))
            disk = make_disk(Path(folder), DISK_BYTES)
            disks.callback(disk.remove)
            node.data_dir = disk.path / "data"
        yield
        cluster.kill9()


@pytest.mark.usefixtures("_small_disks")
def test_records_outgrow_the_disks_under_faults_and_outlive_them(server: Seaweed, cluster: Cluster, record_property):
    cluster.start(NODES)
    cluster.create_topic(TOPIC, PARTITIONS, SETTINGS)
    run = Run(cluster, server)
    run.write_under_faults()
    configure(cluster.bootstrap, "--broker-default", "chronik.remote.upload.ms=0")
    status = wait_uploaded(cluster.bootstrap, TOPIC, is_evicted=False)
    written = speed(run.began)
    assert [(it["start"], it["end"]) for it in status["partitions"]] == [(0, end) for end in run.flow.acked]
    wait_no_trouble(cluster.bootstrap)
    run.say(f"written and uploaded in {written}")
    read = run.read([run.restart_a_leader, run.restart_the_store])
    run.say(f"read in {read}")

    # A producer that still runs would create its topic anew in the empty cluster, which `recover` refuses.
    run.flow.producer.close()
    cluster.kill9()
    for node in cluster.nodes:
        shutil.rmtree(node.data_dir)
    began = time.monotonic()
    cluster.start()
    remote("recover", URL, brokers=cluster.bootstrap)
    recovered_s = time.monotonic() - began
    run.say(f"all disks wiped, and recovered in {recovered_s:.1f} s")
    read_again = run.read([])
    run.say(f"read again in {read_again}")

    ends = list(run.flow.acked)
    run.flow = Flow(cluster.bootstrap, TOPIC, PARTITIONS, RECORD_BYTES)
    run.flow.sent, run.flow.acked = list(ends), list(ends)
    run.flow.write(4 * PARTITIONS * RECORD_BYTES)
    assert [it["end"] for it in wait_uploaded(cluster.bootstrap, TOPIC, False)["partitions"]] == run.flow.acked
    run.flow.check([end - 2 for end in ends])
    cluster.stop()
    assert not [node.node_id for node in cluster.nodes if "panicked" in node.stderr()]
    record_property(
        f"{TOTAL_BYTES / 1e9:g} GB through disks of {DISK_BYTES / 1e9:.2f} GB",
        f"{run.kills} kills, {run.outages} outages; written in {written}, read in {read}, "
        f"recovered in {recovered_s:.1f} s, read again in {read_again}",
    )

"""The same load makes a node with many cores write no more than one with two, and a full load costs it no more CPU.

The numbers of cores take turns, so that a machine that is slow for a while is slow for all of them.
"""

import shutil
from pathlib import Path
from statistics import median
from typing import NamedTuple

import pytest

from bench_tool.benching import OK, bench
from support.clusters import Cluster
from support.harness import ChronikBroker
from support.nodes import make_nodes
from support.proc import cpu_seconds, io_bytes, of_threads
from support.serving import adopt_all

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone]

FEW, MANY = 2, (32, 64)
ROUNDS = 3
MOST_BYTES, MOST_CPU = 1.2, 1.5
SINGLE = "--driver native -c 128 --partitions 12"
PIPELINED = "--driver native --connections 24 --pipeline 64 --partitions 12"
LARGE = "--driver native --connections 6 -s 1000 --partitions 12 --batch-size"


class Load(NamedTuple):
    nodes: int
    records: int
    options: str
    # Below full load, each further event loop sleeps between its requests, and has to be woken.
    is_full: bool = True


LOADS = {
    "single requests": Load(1, 300_000, SINGLE, is_full=False),
    "small requests": Load(1, 2_000_000, PIPELINED),
    "large batches": Load(1, 600_000, f"{LARGE} 250000"),
    "one producer": Load(1, 200_000, "-c 64 --partitions 10"),
    "replicated, one producer": Load(3, 60_000, "-c 64 --partitions 10", is_full=False),
    "replicated, few in flight": Load(3, 15_000, "--acks 1 -c 10 --partitions 3", is_full=False),
    "replicated, single requests": Load(3, 100_000, SINGLE, is_full=False),
    "replicated, small requests": Load(3, 1_000_000, PIPELINED),
    # These always bypass the journal. With smaller ones, each node decides that by the speed of the disk (rule J29).
    "replicated, large batches": Load(3, 200_000, f"{LARGE} 1000000 --pipeline 4"),
}


class Cost(NamedTuple):
    """Of all nodes, for one record."""

    file_bytes: float
    cpu_us: float


def file_bytes(pid: int) -> int:
    """Read from and written to the disk, without the zeros that fill a new journal once and at a pace of their own."""
    (preparer,) = (task for task, name in of_threads(pid, "comm").items() if name == "journal-prepare")
    zeros = int((preparer / "io").read_text().partition("\nwrite_bytes:")[2].split()[0])
    return io_bytes(pid, "read_bytes") + io_bytes(pid, "\nwrite_bytes") - zeros


def cost_of(request: pytest.FixtureRequest, root: Path, load: Load, cores: int) -> Cost:
    properties = {"chronik.cores": str(cores), "chronik.journal.bytes": str(256 << 20)}
    nodes = make_nodes(root, properties) if load.nodes > 1 else [ChronikBroker(root, properties)]
    cluster = Cluster(adopt_all(request, nodes)).start()
    options = ("-b", cluster.bootstrap, "--replication-factor", load.nodes, *load.options.split())
    used = lambda: (sum(file_bytes(it.pid) for it in nodes), sum(cpu_seconds(it.pid) for it in nodes) * 1e6)
    bench(*options, "--message-count", load.records // 10).expect(OK)
    before = used()
    bench(*options, "--message-count", load.records).expect(OK)
    cost = Cost(*((after - first) / load.records for first, after in zip(before, used())))
    cluster.kill9()
    shutil.rmtree(root)
    return cost


@pytest.mark.parametrize("name", LOADS)
def test_many_cores_cost_what_two_do(request: pytest.FixtureRequest, tmp_path: Path, name: str, record_property):
    rounds = [[cost_of(request, tmp_path / "nodes", LOADS[name], it) for it in (FEW, *MANY)] for _ in range(ROUNDS)]
    few, *many = (Cost(*map(median, zip(*costs))) for costs in zip(*rounds))
    ratios = [Cost(it.file_bytes / few.file_bytes, it.cpu_us / few.cpu_us) for it in many]
    told = [f"{cores} cores {it.file_bytes:.2f} and {it.cpu_us:.2f} times that" for cores, it in zip(MANY, ratios)]
    figures = f"{FEW} cores {few.file_bytes:.0f} bytes and {few.cpu_us:.1f} us a record; {'; '.join(told)}"
    record_property(name, figures)
    assert all(it.file_bytes <= MOST_BYTES for it in ratios), figures
    assert not LOADS[name].is_full or all(it.cpu_us <= MOST_CPU for it in ratios), figures

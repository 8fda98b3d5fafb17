"""chronik-bench on a cluster for minutes or hours, and what the nodes hold meanwhile."""

import csv
import json
import statistics
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from bench_tool.benching import bench_binary, wait_for_records
from support.clusters import TERM, Cluster
from support.deadline import PATIENCE_S
from support.harness import die_with_parent
from support.metrics import scrape
from support.proc import of_threads

# The topic that chronik-bench takes unless it is told another.
TOPIC = "chronik-bench"
# A run is cut into stretches, each of which is a line of progress.
LEAST_STRETCHES = 24
LONGEST_STRETCH_S = 300
# Looks at the nodes in each stretch, and no more than one a second: they are load too.
LOOKS = 5
MEMORY = "process_resident_memory_bytes"
FILES = "process_open_fds"
THREADS = "threads"
# Every election, fencing and change of an ISR or a leader is an entry of the metadata log.
METADATA_END = "kafka_server_raftmetrics_high_watermark"


class Stretch(NamedTuple):
    """Medians over a part of a run: of the client's seconds, and of the looks at each node."""

    records_per_s: float
    p50_ms: float
    p99_ms: float
    memory_mb: list[float]
    files: list[float]
    threads: list[float]
    stored_mb: list[float]

    def __str__(self) -> str:
        each = lambda values: "/".join(f"{value:,.0f}" for value in values)
        return (
            f"{self.records_per_s:,.0f} records/s, p50 {self.p50_ms:.2f} ms, p99 {self.p99_ms:.2f} ms, "
            f"memory {each(self.memory_mb)} MB, {each(self.files)} open files, {each(self.threads)} threads, "
            f"{each(self.stored_mb)} MB stored"
        )


def median(stretches: list[Stretch]) -> Stretch:
    """Of each figure by itself."""
    rates, p50s, p99s, *by_node = zip(*stretches)
    return Stretch(*map(statistics.median, (rates, p50s, p99s)), *map(_medians, by_node))


def retention(partition_bytes: int) -> dict[str, str]:
    """Properties with which each partition keeps about so much."""
    return {
        "log.retention.bytes": str(partition_bytes),
        "log.segment.bytes": str(max(partition_bytes // 8, 1 << 20)),
        "log.retention.check.interval.ms": "2000",
    }


def endure(
    cluster: Cluster,
    folder: Path,
    load: str,
    seconds: int,
    tell: Callable[[str], None],
    disturb: Callable[[int], None] | None = None,
) -> tuple[list[Stretch], int]:
    """Runs a load on TOPIC, and returns its stretches and its records.

    Each record must be read back once and in order. `disturb` is called with the number of each stretch that begins.
    Without it, the metadata must not change once the load runs.
    """
    lines, result, log = (folder / name for name in ("seconds.csv", "result.json", "bench.log"))
    command = [bench_binary(), "-b", cluster.bootstrap, "--duration", f"{seconds}s", *load.split()]
    command += ["--validate", "--read-along", "--csv", lines, "--json", result]
    count = max(LEAST_STRETCHES, seconds // LONGEST_STRETCH_S)
    stretches, most_looks = [], max(1, min(LOOKS, seconds // count))
    look_at_nodes = lambda: [scrape(it) | {THREADS: _threads(it.pid)} for it in cluster.nodes]
    with log.open("w") as out, subprocess.Popen(command, stdout=out, stderr=out, preexec_fn=die_with_parent) as bench:
        try:
            wait_for_records(lines)
            began, known = time.monotonic(), 0
            placed, metadata = cluster.wait_healed(TOPIC), _metadata(look_at_nodes())
            for number in range(count):
                if disturb:
                    disturb(number)
                looks = []
                for look in range(1, most_looks + 1):
                    time.sleep(max(0, began + (number + look / most_looks) * seconds / count - time.monotonic()))
                    looks.append(look_at_nodes())
                assert bench.poll() in (None, 0), log.read_text()[-2_000:]
                assert disturb or _metadata(looks[-1]) == metadata, "\n".join(it.tail() for it in cluster.nodes)
                answered = [row for row in csv.DictReader(lines.read_text().splitlines()) if row["max_ms"]]
                # A stretch may be shorter than a second.
                stretches.append(_stretch(answered[known:] or answered[-1:], looks))
                known = len(answered)
                tell(f"{time.monotonic() - began:5.0f} s of {seconds}: {stretches[-1]}")
            assert bench.wait(PATIENCE_S) == 0, log.read_text()[-2_000:]
        finally:
            bench.kill()
    assert disturb or (cluster.wait_healed(TOPIC), _metadata(look_at_nodes())) == (placed, metadata)
    return stretches, json.loads(result.read_text())["validation"]["read"]


def _threads(pid: int) -> int:
    """Without the four writers of the journal that a node starts once, whenever its disk is first slow."""
    names = list(of_threads(pid, "comm").values())
    return len(names) - sum(f"journal-{it}" in names for it in range(4))


def _metadata(scrapes: list[dict[str, float]]) -> list[float]:
    return [max(one[name] for one in scrapes) for name in (TERM, METADATA_END)]


def _stretch(seconds: list[dict[str, str]], looks: list[list[dict[str, float]]]) -> Stretch:
    of_client = lambda column: statistics.median(float(second[column]) for second in seconds)
    of_nodes = lambda value: _medians([[value(node) for node in look] for look in looks])
    stored = lambda node: sum(size for name, size in node.items() if name.startswith("chronik_partition_size_bytes"))
    return Stretch(
        of_client("records_per_s"),
        of_client("p50_ms"),
        of_client("p99_ms"),
        of_nodes(lambda node: node[MEMORY] / 1e6),
        of_nodes(lambda node: node[FILES]),
        of_nodes(lambda node: node[THREADS]),
        of_nodes(lambda node: stored(node) / 1e6),
    )


def _medians(rows: list[list[float]]) -> list[float]:
    return [statistics.median(column) for column in zip(*rows)]

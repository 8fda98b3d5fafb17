"""Records per second on three nodes of Chronik and of Apache Kafka, with three replicas and min.insync.replicas=2.

    target/venv/bin/python tests/bench/cluster_speed.py [--seconds 4] [--rounds 1] [--warm-up 60] [--only TEXT]

Both clusters run all the time and take turns under chronik-bench, each run with a new topic and records of 256 bytes.
Kafka runs as it comes, without syncs, and with flush.messages=1, which promises what Chronik does by default.
Prints a Markdown table with the median round of each workload.
"""

import argparse
import json
import os
import subprocess
import sys
import uuid
from contextlib import ExitStack
from pathlib import Path
from statistics import median_low
from typing import NamedTuple

sys.path.extend(str(Path(__file__).resolve().parents[1] / folder) for folder in (".", "cluster", "bench_tool"))

from benching import bench_binary
from clusters import Cluster
from nodes import PATIENCE_S
from systems import SYNCED, print_machine, print_table, progress, running

from clients.reading import delete_topic


class Workload(NamedTuple):
    name: str
    partitions: int
    arguments: str


class Figure(NamedTuple):
    records_per_s: float
    p99_ms: float

    def __str__(self) -> str:
        return f"{self.records_per_s:,.0f} ({self.p99_ms:.1f} ms)" if self.records_per_s else "failed"


WORKLOADS = [
    Workload("librdkafka, 1 in flight", 1, "-c 1"),
    Workload("librdkafka, 16 in flight", 1, "-c 16"),
    Workload("librdkafka, 128 in flight (-c 128)", 1, "-c 128"),
    Workload("128 connections, 3 partitions", 3, "--driver native -c 128"),
    Workload("librdkafka, 1 MB batches", 1, "-c 100000 --batch-size 1000000 --linger-ms 5"),
]


def measure(cluster: Cluster, config: dict[str, str], workload: Workload, acks: str, seconds: float) -> Figure:
    topic = uuid.uuid4().hex
    cluster.create_topic(topic, workload.partitions, config)
    report = cluster.nodes[0].root / "report.json"
    command = [bench_binary(), "-b", cluster.bootstrap, "--topic", topic, "--acks", acks, "--json", report]
    command += ["-d", f"{seconds * 1e3:.0f}ms", *workload.arguments.split()]
    done = subprocess.run(command, capture_output=True, text=True, timeout=seconds + 2 * PATIENCE_S)
    delete_topic(cluster.bootstrap, topic)
    # The next run must not pay for what this one left in the page cache.
    os.sync()
    if done.returncode != 0:
        progress(done.stdout + done.stderr)
        return Figure(0, 0)
    results = json.loads(report.read_text())["results"]
    return Figure(results["records_per_s"], (results["latency"] or {}).get("p99_ms", 0))


def warm_up(cluster: Cluster, seconds: float) -> None:
    """The JVM compiles its hot paths, and Chronik prepares its journal."""
    if seconds == 0:
        return
    for workload, share in zip(WORKLOADS, (0.15, 0.3, 0.3, 0.22, 0.03)):
        progress(f"warm-up, {workload.name}: {measure(cluster, {}, workload, 'all', max(0.5, seconds * share))}")


def compare(contenders: dict, workload: Workload, acks: str, options: argparse.Namespace) -> list[str]:
    """The cells of a row: each contender's figure, then Chronik's ratio to the others."""
    rounds = [
        [measure(cluster, config, workload, acks, options.seconds) for cluster, config in contenders.values()]
        for _ in range(options.rounds)
    ]
    ours, *theirs = map(median_low, zip(*rounds))
    ratios = [f"{ours.records_per_s / one.records_per_s:.2f}" if one.records_per_s else "" for one in theirs]
    return [*map(str, [ours, *theirs]), *ratios]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=4, help="of each run, after one second that is not counted")
    parser.add_argument("--rounds", type=int, default=1, help="runs of each workload and system")
    parser.add_argument("--warm-up", type=float, default=60, help="seconds for Kafka; Chronik gets a tenth")
    parser.add_argument("--only", default="", metavar="TEXT", help="only the rows whose name has this text")
    parser.add_argument("--without-kafka", action="store_true")
    options = parser.parse_args()
    print_machine()
    rows = []
    with ExitStack() as clusters:
        chronik = clusters.enter_context(running("Chronik"))
        contenders = {"Chronik": (chronik, {})}
        warm_up(chronik, options.warm_up / 10)
        if not options.without_kafka:
            kafka = clusters.enter_context(running("Kafka"))
            contenders |= {"Kafka": (kafka, {}), "Kafka, synced": (kafka, SYNCED)}
            warm_up(kafka, options.warm_up)
        # Large batches come last: the disk stays busy with deleting them.
        for workload in WORKLOADS:
            for acks in ("all", "1"):
                name = f"{workload.name}, acks={acks}"
                if options.only in name:
                    rows.append([name, *compare(contenders, workload, acks, options)])
                    progress(" | ".join(rows[-1]))
    print_table(["Records/s (p99)", *contenders, *(f"Chronik / {name}" for name in list(contenders)[1:])], rows)
    return int(any("failed" in row for row in rows))


if __name__ == "__main__":
    sys.exit(main())

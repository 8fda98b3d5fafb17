"""Three nodes under full load while retention deletes: nothing is lost, and nothing grows.

CHRONIK_SOAK_SECONDS  how long; 7200 is the full length
"""

import os

import pytest

from cluster.endurance import STRETCHES, endure, median, retention
from support.clusters import Cluster

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone]

SOAK_S = int(os.environ.get("CHRONIK_SOAK_SECONDS", "180"))
PARTITIONS = 10
LOAD = f"--message-count 0 --acks -1 --partitions {PARTITIONS} --concurrency 64"
RECORD_BYTES = 256
# What a partition keeps: at 3,000 records/s it has as much within the first quarter of the run. 8 GB in all at most.
KEPT_BYTES = min(max(SOAK_S * 17_000, 2 << 20), 256 << 20)
# That of a node as it comes.
JOURNAL = {"chronik.journal.bytes": str(1 << 30)}
# Flat: the last quarter has at most the second one times the first number, plus the second.
MEMORY_MB = (1.1, 5)
FILES = (1.1, 5)
STORED_MB = (1.25, 0)
# These also show what else the host of the machine has to do.
LATENCY_MS = (1.5, 0.5)


def test_memory_files_and_latency_stay_flat(cluster: Cluster, tmp_path, capsys, record_property):
    cluster.start(JOURNAL | retention(KEPT_BYTES))
    with capsys.disabled():
        stretches, records = endure(cluster, tmp_path, LOAD, SOAK_S, print)

    quarter = STRETCHES // 4
    early, late = median(stretches[quarter : 2 * quarter]), median(stretches[-quarter:])
    summary = f"{records:,} records read back; second quarter: {early}; last quarter: {late}"
    record_property(f"soak of {SOAK_S} s", summary)
    assert max(late.stored_mb) < records * RECORD_BYTES / 1e6 / 2, f"retention has deleted too little: {summary}"
    for name, before, after, (factor, more) in [
        ("memory", early.memory_mb, late.memory_mb, MEMORY_MB),
        ("open files", early.files, late.files, FILES),
        ("stored bytes", early.stored_mb, late.stored_mb, STORED_MB),
        ("latency", [early.p50_ms, early.p99_ms], [late.p50_ms, late.p99_ms], LATENCY_MS),
    ]:
        assert all(new <= old * factor + more for old, new in zip(before, after)), f"growing {name}: {summary}"

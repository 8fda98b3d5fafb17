"""Three nodes under full load while retention deletes: nothing is lost, and nothing grows.

CHRONIK_SOAK_SECONDS  how long; 7200 is the full length
"""

import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from bench_tool.benching import measured
from cluster.endurance import TOPIC, Stretch, endure, median, retention
from cluster.rolling import TERMINATE, roll
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.harness import die_with_parent
from support.reading import consumer
from support.tools import require_tool

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone]

FULL_S = 7_200
SOAK_S = int(os.environ.get("CHRONIK_SOAK_SECONDS", "180"))
PARTITIONS = 10
LOAD = f"--message-count 0 --acks -1 --partitions {PARTITIONS} --concurrency 64"
RECORD_BYTES = 256
# What a partition keeps: at 3,000 records/s it has as much within the first quarter of the run. 8 GB in all at most.
KEPT_BYTES = min(max(SOAK_S * 17_000, 2 << 20), 256 << 20)
# That of a node as it comes.
JOURNAL = {"chronik.journal.bytes": str(1 << 30)}

# The stretches of a period, which is half an hour, or a quarter of a shorter run.
PERIOD = 6
GROUPS = ("first", "second")
MEMBERS = 2
# Always 96 MB in flight, so the nodes take all that their disks can.
BURST = "--topic burst --driver native -s 1000 --batch-size 1000000 --connections 12 --pipeline 8 --warmup 0s"
BURST_MS = 20_000 * min(SOAK_S, FULL_S) // FULL_S

# Flat: the last period has at most a tenth more than the second. A shorter run gets these on top.
SLACK = 0 if SOAK_S >= FULL_S else 1
MORE_MEMORY_MB = MORE_FILES = 5 * SLACK


def test_nodes_that_never_restart_stay_flat(cluster: Cluster, tmp_path: Path, capsys, record_property):
    cluster.start(JOURNAL | retention(KEPT_BYTES))
    with capsys.disabled():
        stretches, records = endure(cluster, tmp_path, LOAD, SOAK_S, print)
    record_property(f"soak of {SOAK_S} s", assert_flat(stretches, records))


def test_groups_restarts_and_bursts_lose_nothing_and_leave_nothing(
    cluster: Cluster, tmp_path: Path, capsys, record_property
):
    def disturb(stretch: int) -> None:
        if stretch % 2 == 1:
            # This driver follows no change of leader.
            cluster.wait_healed("burst")
            measured(tmp_path / "burst", "-b", cluster.bootstrap, "-d", f"{BURST_MS}ms", *BURST.split())
        elif stretch % PERIOD == 2:
            assert roll(cluster, tmp_path, TERMINATE) == (0, [1, 2, 3])

    (tmp_path / "burst").mkdir()
    # A member that has to reconnect must still find its records.
    cluster.start(JOURNAL | retention(max(KEPT_BYTES, 14 << 20)))
    for topic, partitions in ((TOPIC, PARTITIONS), ("burst", 3)):
        cluster.create_topic(topic, partitions)
        cluster.wait_healed(topic)
    with reading(cluster, tmp_path), capsys.disabled():
        stretches, records = endure(cluster, tmp_path, LOAD, SOAK_S, print, disturb)

    retained = lambda: sum(end - start for start, end in offsets(cluster))
    most = retained()
    read = measured(tmp_path, "-b", cluster.bootstrap, "--mode", "consume", "-X", "check.crcs=true")
    assert 0 < retained() <= read["results"]["records"] <= most
    record_property(f"soak of {SOAK_S} s with groups, restarts and bursts", assert_flat(stretches, records))


def assert_flat(stretches: list[Stretch], records: int) -> str:
    """Returns the figures."""
    early, late = median(stretches[PERIOD : 2 * PERIOD]), median(stretches[-PERIOD:])
    summary = f"{records:,} records read back; second period: {early}; last period: {late}"
    assert max(late.stored_mb) < records * RECORD_BYTES / 1e6 / 2, f"retention has deleted too little: {summary}"
    for name, before, after, factor, more in [
        ("memory", early.memory_mb, late.memory_mb, 1.1, MORE_MEMORY_MB),
        ("open files", early.files, late.files, 1.1, MORE_FILES),
        ("threads", early.threads, late.threads, 1.1, 0),
        ("stored bytes", early.stored_mb, late.stored_mb, 1.25, 0),
        # Over minutes, they also show what else the host of the machine has to do.
        ("latency", [early.p50_ms, early.p99_ms], [late.p50_ms, late.p99_ms], 1.1 + 0.4 * SLACK, 0.5 * SLACK),
    ]:
        assert all(new <= old * factor + more for old, new in zip(before, after)), f"growing {name}: {summary}"
    return summary


def offsets(cluster: Cluster) -> list[tuple[int, int]]:
    """Where each partition starts and ends."""
    with closing(consumer(cluster.bootstrap)) as client:
        return [client.get_watermark_offsets(TopicPartition(TOPIC, it), PATIENCE_S) for it in range(PARTITIONS)]


@contextmanager
def reading(cluster: Cluster, folder: Path) -> Iterator[None]:
    """The groups read from offset 0 to the end. A member ends if its offset is out of range, or a record is damaged."""
    starts = [TopicPartition(TOPIC, it, 0) for it in range(PARTITIONS)]
    command = [require_tool("kcat"), "-q", "-b", cluster.bootstrap, "-f", ""]
    command += ["-X", "auto.offset.reset=error", "-X", "check.crcs=true"]
    client_of = lambda group: closing(consumer(cluster.bootstrap, group_id=group))
    with ExitStack() as stack:
        log, members = stack.enter_context((folder / "groups.log").open("w+")), []
        for group in GROUPS:
            with client_of(group) as client:
                client.commit(offsets=starts, asynchronous=False)
        for group in GROUPS * MEMBERS:
            members.append(subprocess.Popen([*command, "-G", group, TOPIC], stderr=log, preexec_fn=die_with_parent))
            stack.callback(stack.enter_context(members[-1]).kill)
        yield
        ends = [end for _start, end in offsets(cluster)]

        def has_read_all(group: str) -> bool:
            assert all(it.poll() is None for it in members), Path(log.name).read_text()[-2_000:]
            with client_of(group) as client:
                return [it.offset for it in client.committed(starts, PATIENCE_S)] == ends

        wait_until("the groups to commit the last offsets", PATIENCE_S, lambda: all(map(has_read_all, GROUPS)))

"""Producers offer three times what the volumes take. Nothing breaks, and nobody else suffers.

With CHRONIK_PROFILE=full every combination runs, for five minutes each.
"""

import contextlib
import itertools
import os
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import pytest
from confluent_kafka import Consumer
from confluent_kafka.admin import NewTopic

from overload.loads import CLIENTS, Load, offering
from support.admin import admin
from support.deadline import PATIENCE_S, wait_until
from support.harness import ChronikBroker
from support.nodes import make_nodes
from support.proc import memory_mib
from support.reading import consumer
from support.volumes import on_volumes

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone, pytest.mark.root, pytest.mark.own_hardware]

IS_FULL = os.environ.get("CHRONIK_PROFILE") == "full"
SECONDS = 300 if IS_FULL else 30
# A node takes a second to learn that its disk is short of bytes, which would be the p99 of a short run.
BEGINNING_S = 0 if IS_FULL else 10
PARTITIONS = 24
RECORD_BYTES = 2_000
# Retention keeps the topic within a volume.
KEPT = {"segment.bytes": str(8 << 20), "retention.bytes": str(8 << 20)}
READERS = {"group_id": "readers", "auto_offset_reset": "latest"}
LIGHT_P99_S = 0.25
REBALANCE_S = 15
LEAST_SHARE = 0.9


class Case(NamedTuple):
    nodes: int
    mb_per_s: int
    budget_mib: int
    client: str

    def __str__(self) -> str:
        return f"{self.nodes}x{self.mb_per_s}MBps-{self.budget_mib}MiB-{self.client}"

    def load(self, topic: str, mb_per_s: float, seconds: float) -> Load:
        return Load(topic, RECORD_BYTES, mb_per_s * 1e6 / RECORD_BYTES, seconds, 3, self.client)


ALL = list(itertools.starmap(Case, itertools.product((1, 3), (12, 40), (96, 4096), CLIENTS)))
FEW = [Case(1, 12, 4096, "librdkafka"), Case(3, 12, 96, "java"), Case(3, 40, 4096, "librdkafka")]


@contextlib.contextmanager
def serving(root: Path, case: Case) -> Iterator[Sequence[ChronikBroker]]:
    properties = {"chronik.memory.bytes": str(case.budget_mib << 20), "log.retention.check.interval.ms": "1000"}
    nodes = make_nodes(root, properties) if case.nodes > 1 else [ChronikBroker(root, properties)]
    with on_volumes(nodes, case.mb_per_s):
        for node in nodes:
            node.spawn()
        for node in nodes:
            node.wait_ready()
        client = admin(nodes[0].bootstrap)
        topics = [NewTopic(name, PARTITIONS, case.nodes, config=KEPT) for name in ("heavy", "fitting")]
        for created in client.create_topics([*topics, NewTopic("light", 6, case.nodes)]).values():
            created.result(PATIENCE_S)
        yield nodes


def share_of(member: Consumer) -> int:
    member.consume(1_000, 0.05)
    return len(member.assignment())


def time_to_rebalance(bootstrap: str) -> float:
    """A second member joins a group, and gets half of the partitions."""
    with contextlib.ExitStack() as stack:
        members = []
        for _ in range(2):
            began = time.monotonic()
            members.append(stack.enter_context(contextlib.closing(consumer(bootstrap, **READERS))))
            members[-1].subscribe(["light"])
            wait_until("an assignment", PATIENCE_S, lambda: set(map(share_of, members)) == {6 // len(members)})
        return time.monotonic() - began


@pytest.mark.parametrize("case", ALL if IS_FULL else FEW, ids=str)
def test_three_times_what_the_volumes_take(tmp_path: Path, case: Case):
    with serving(tmp_path, case) as nodes:
        bootstrap = ",".join(node.bootstrap for node in nodes)
        with offering(bootstrap, case.load("heavy", 3 * case.mb_per_s, SECONDS)) as heavy_running:
            time.sleep(BEGINNING_S)
            with offering(bootstrap, Load("light", 256, 1_000, SECONDS - BEGINNING_S)) as light_running:
                time.sleep(SECONDS / 4)
                rebalance_s = time_to_rebalance(bootstrap)
                heavy, light = heavy_running.outcome(), light_running.outcome()
        peak_mib = max(memory_mib(node.pid, "VmHWM") for node in nodes)
        print(
            f"{case}: {heavy.mb_per_s():.1f} MB/s for {heavy.took_s:.0f} s, {heavy.sent} records, "
            f"light p99 {light.p99_s * 1e3:.0f} ms, rebalance {rebalance_s:.1f} s, peak {peak_mib:.0f} MiB"
        )
        assert not [line for node in nodes for line in node.stderr().splitlines() if "demoted" in line]
        heavy.assert_stored_once(bootstrap)
        light.assert_stored_once(bootstrap)
        assert light.p99_s < LIGHT_P99_S
        assert rebalance_s < REBALANCE_S

        # No load that is faster by a ninth fits. One that is faster than the volumes needs no trial.
        if (faster := heavy.mb_per_s() / LEAST_SHARE) < case.mb_per_s:
            client = admin(bootstrap)
            client.delete_topics(["heavy"])["heavy"].result(PATIENCE_S)
            with (
                offering(bootstrap, case.load("fitting", faster, 30)) as running,
                offering(bootstrap, Load("light", 256, 1_000, 30)),
            ):
                tried = running.outcome()
            print(f"{case}: {tried.mb_per_s():.1f} MB/s of {faster:.1f} that are offered")
            assert tried.mb_per_s() < 0.98 * faster, "a load that fits is much faster"

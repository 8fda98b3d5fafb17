"""Steps on a cluster, each with its time, the nodes' memory, and the longest wait of a producer."""

import json
import math
import multiprocessing
import re
import resource
import struct
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from large.filling import Content
from support import raw
from support.clusters import Cluster
from support.commands import output_of
from support.deadline import PATIENCE_S, wait_until
from support.flink_ids import Pipeline, listed
from support.nodes import Node
from support.proc import cpu_seconds, memory_mib

PROBE = "probe"
PROBE_PAUSE_S = 0.5
STEP_TIMEOUT_S = 1_800
# A command ends by itself first, and so says what it has waited for.
WITHIN = f"{STEP_TIMEOUT_S // 2}s"


class Cost(NamedTuple):
    seconds: float
    # Of the nodes and the command.
    cpu_s: float
    # The peak of the node that has held most during the step.
    memory_mib: float
    # The longest wait for an acknowledgement.
    wait_s: float

    def __str__(self) -> str:
        used = f"{self.seconds:.2f} s, {self.cpu_s:.2f} CPU-s, {self.memory_mib:.0f} MiB"
        return f"{used}, a producer waited {self.wait_s:.2f} s"


class Probe:
    """Until it is closed, writes a record to each partition of its topic after each pause. That is little load.

    It has a process of its own, because a thread would also wait while the test compares a million ids.
    """

    def __init__(self, bootstrap: str, partitions: int):
        context = multiprocessing.get_context("spawn")
        self._longest_s, self._closed = context.Value("d", 0.0), context.Event()
        process = context.Process(target=self._write, args=(bootstrap, partitions), daemon=True)
        process.start()
        self._process = process
        wait_until("the first acknowledgement", PATIENCE_S, self.take_wait)

    def close(self) -> None:
        self._closed.set()
        self._process.join(PATIENCE_S)

    def take_wait(self) -> float:
        """The longest wait in seconds since the last call, with the one that is under way."""
        assert self._process.is_alive(), "the producer has ended"
        with self._longest_s.get_lock():
            longest_s, self._longest_s.value = self._longest_s.value, 0.0
        return longest_s

    def _write(self, bootstrap: str, partitions: int) -> None:
        requests = [(PROBE, it, raw.produce_request(PROBE, it, raw.record_batch(b"x"))) for it in range(partitions)]
        while not self._closed.is_set():
            try:
                with Pipeline(bootstrap) as pipeline:
                    while not self._closed.wait(PROBE_PAUSE_S):
                        with self._longest_s.get_lock():
                            began = time.monotonic()
                            pipeline.ask(requests, raw.produce_error)
                            self._longest_s.value = max(self._longest_s.value, time.monotonic() - began)
            except (AssertionError, OSError, struct.error) as error:
                # It counts against the present step, and later ones are still measured.
                print(f"the producer has failed: {error!r}")
                self._longest_s.value = math.inf
                self._closed.wait(PROBE_PAUSE_S)


@dataclass
class Large:
    """A filled cluster with a running producer."""

    cluster: Cluster
    content: Content
    probe: Probe
    costs: dict[str, Cost] = field(default_factory=dict)

    @contextmanager
    def step(self, name: str, other: Cluster | None = None) -> Iterator[None]:
        """Measures the block. The memory of the `other` cluster counts too."""
        nodes = self.cluster.running() + (other.running() if other else [])
        for node in nodes:
            # This resets the peak.
            Path(f"/proc/{node.pid}/clear_refs").write_text("5")
        self.probe.take_wait()
        began, cpu_before = time.monotonic(), cpu_s(nodes)
        yield
        seconds, used = time.monotonic() - began, cpu_s(nodes) - cpu_before
        while name in self.costs:
            name += " again"
        self.costs[name] = Cost(seconds, used, max(memory_mib(it.pid) for it in nodes), self.probe.take_wait())
        print(f"{self.content.scale:g} {name}: {self.costs[name]}", flush=True)

    def run(self, line: str, *more: object, on: Cluster | None = None, **options: Any) -> str:
        """A command that must succeed, as a step. `line` names it, so it has only words that never vary."""
        with self.step(f"{line} (second cluster)" if on else line, on):
            return output_of((on or self.cluster).bootstrap, *line.split(), *more, timeout_s=STEP_TIMEOUT_S, **options)

    def json(self, line: str, *more: object, on: Cluster | None = None) -> Any:
        return json.loads(self.run(line, *more, "--output", "json", on=on))


def cpu_s(nodes: list[Node]) -> float:
    """What these nodes have used so far, and all commands that have ended."""
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    return commands.ru_utime + commands.ru_stime + sum(cpu_seconds(it.pid) for it in nodes)


def assert_lists(bootstrap: str, ids: list[str]) -> None:
    """The brokers have exactly these transactional ids. A failure names few, as pytest would compare for hours."""
    wrong = sorted(listed(bootstrap).symmetric_difference(ids))
    assert not wrong[:10], f"{len(wrong)} ids are missing or unknown"


def pause_ms(report: str) -> int:
    """For how long a promotion has fenced the producers."""
    return int(re.findall(r"(\d+) ms after the fence", report)[0])

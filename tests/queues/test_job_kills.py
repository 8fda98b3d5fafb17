"""Workers of Java, confluent-kafka and franz-go on three nodes, while leaders and workers are killed.

No job comes early, none is lost, and the jobs of a key neither overlap nor change their order while their locks hold.
"""

import itertools
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from queues.conftest import QUICK
from queues.jobs import ANY_TIME, DELAY, MONTH_MS, ORDER, backoff, stored
from queues.sharing import Queue, kill_and_start
from queues.test_share_franz_go import build
from queues.test_share_java import JavaMember
from support.batches import now_ms
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.producing import DURABLE, UNHEARD, write_records
from transactions.jvm import Jvm, Program

pytestmark = [pytest.mark.chronik_only, pytest.mark.slow]

HERE = Path(__file__).parent
PARTITIONS, KEYS, WAVE = 2, 20, 100
DELAY_MS, JOB_S = 500, 0.005
# Each job with a multiple of this number fails at its first attempt.
FAILS_EVERY = 7
SESSION_MS = 6_000
SETTINGS = {DELAY: DELAY_MS, ORDER: "key", "share.record.lock.duration.ms": 5_000, "share.delivery.count.limit": 10}
CLIENTS: dict[str, Callable[[Path], Program]] = {
    "java": lambda folder: Jvm("java_4_3", folder, HERE / "ShareMembers.java"),
    "confluent-kafka": lambda folder: Program(folder / "python.log", sys.executable, HERE / "share_members.py"),
    "franz-go": lambda folder: Program(folder / "go.log", build("share_members", ["build"], HERE / "share_members.go")),
}


class Run(NamedTuple):
    """One attempt at a job, from the poll until just before its acknowledgement. Times are in seconds since 1970."""

    began: float
    ended: float
    job: int
    is_accepted: bool
    # The leader has confirmed the acknowledgement, so the lock has held.
    is_confirmed: bool


class Jobs:
    """Job `n` has the key `n % KEYS`. A key's timestamps rise, while those of a batch go up and down."""

    def __init__(self, queue: Queue):
        self.queue = queue
        self.times_ms: list[int] = []
        self.runs: list[Run] = []
        self.kill_worker, self.is_over = threading.Event(), threading.Event()

    def write(self, codec: str) -> None:
        first, now = len(self.times_ms), now_ms()
        for job in range(first, first + WAVE):
            earlier = self.times_ms[job - KEYS] if job >= KEYS else 0
            self.times_ms.append(max(earlier, now - 1_500 + job % KEYS * 7 % KEYS * 150 + (job - first) * 5))
        records = [self._record(job, self.times_ms[job]) for job in range(first, first + WAVE)]
        # One for each partition, which no worker may get.
        records += [self._record(-1 - index, now + MONTH_MS) for index in range(PARTITIONS)]
        config = DURABLE | {"compression.type": codec, "logger": UNHEARD}
        write_records(self.queue.bootstrap, self.queue.topic, records, config)

    def work(self, program: Program) -> None:
        member = self._join(program)
        while not self.is_over.is_set():
            polled, began = member.poll(), time.time()
            jobs = [int(one.value) for one in polled]
            assert all(job >= 0 and began * 1_000 >= self.times_ms[job] + DELAY_MS for job in jobs), f"early: {jobs}"
            if not polled:
                continue
            time.sleep(JOB_S * len(polled))
            ended = time.time()
            if self.kill_worker.is_set():
                self.kill_worker.clear()
                self.runs += [Run(began, ended, job, False, False) for job in jobs]
                program.kill_and_start()
                member = self._join(program)
                continue
            failed = [one for one in polled if int(one.value) % FAILS_EVERY == 0 and one.count == 1]
            member.acknowledge("RELEASE", failed)
            is_confirmed = not member.commit("ACCEPT", [one for one in polled if one not in failed])
            self.runs += [Run(began, ended, int(one.value), one not in failed, is_confirmed) for one in polled]

    def accepted(self) -> set[int]:
        return {run.job for run in list(self.runs) if run.is_accepted}

    def check(self) -> None:
        runs = sorted(self.runs)
        first_accepted = {run.job: run.ended for run in sorted(runs, key=lambda run: -run.ended) if run.is_accepted}
        for run in runs:
            assert run.job < KEYS or first_accepted[run.job - KEYS] < run.began, f"{run} has passed its predecessor"
        for key in range(KEYS):
            for one, following in itertools.pairwise(run for run in runs if run.job % KEYS == key and run.is_confirmed):
                assert one.ended < following.began, f"{one} overlaps {following}"
                assert one.job + one.is_accepted <= following.job, f"{one} came before {following}"

    def _join(self, program: Program) -> JavaMember:
        return JavaMember(program, "worker", self.queue, {"max_poll_records": 4})

    def _record(self, job: int, timestamp: int) -> dict[str, object]:
        # The zeros make it worth compressing.
        return {"key": str(job % KEYS), "value": f"{job:060}", "timestamp": timestamp, "partition": job % PARTITIONS}


@contextmanager
def working(jobs: Jobs, programs: list[Program]) -> Iterator[Callable[[str, Callable[[], bool]], None]]:
    """Gives a function that waits for a condition, and fails as soon as a worker does."""

    def wait_for(what: str, holds: Callable[[], bool]) -> None:
        wait_until(what, PATIENCE_S, lambda: any(worker.done() for worker in workers) or holds())
        for worker in workers:
            assert not worker.done(), worker.result()

    with ThreadPoolExecutor() as pool:
        workers = [pool.submit(jobs.work, program) for program in programs]
        try:
            yield wait_for
        finally:
            jobs.is_over.set()
    for worker in workers:
        worker.result()


@pytest.mark.parametrize("client", CLIENTS)
def test_jobs_keep_their_times_and_their_order(cluster: Cluster, tmp_path: Path, topic: str, client: str) -> None:
    # The partitions of a killed worker go to another when its time in the group is over.
    short = {f"group.share.{bound}session.timeout.ms": str(SESSION_MS) for bound in ("", "min.")}
    cluster.start(QUICK | short)
    queue = Queue(cluster.bootstrap, topic, PARTITIONS, SETTINGS | backoff(100), ANY_TIME)
    jobs = Jobs(queue)

    def write_and_begin(codec: str) -> None:
        jobs.write(codec)
        wait_for("progress", lambda: len(jobs.accepted()) > len(jobs.times_ms) - WAVE * 3 // 4)

    with ExitStack() as stack:
        programs = [stack.enter_context(closing(CLIENTS[client](tmp_path))) for _ in range(2)]
        wait_for = stack.enter_context(working(jobs, programs))
        wait_for("both workers", lambda: len(queue.describe()["members"]) == 2)
        write_and_begin("none")
        for partition, codecs in enumerate([("zstd", "lz4"), ("snappy", "gzip")]):
            with kill_and_start(cluster, queue.leader(partition)):
                write_and_begin(codecs[0])
            jobs.kill_worker.set()
            write_and_begin(codecs[1])
            wait_for("the kill of a worker", lambda: not jobs.kill_worker.is_set())
        wait_for("every job", lambda: len(jobs.accepted()) == len(jobs.times_ms))
        wait_for("no lag", lambda: [lag for _start, lag in queue.offsets().values()] == [0] * PARTITIONS)

    jobs.check()
    states = [stored(queue, partition) for partition in range(PARTITIONS)]
    assert [(one.waiting, one.given_up, one.expired) for one in states] == [(len(jobs.times_ms) // WAVE, 0, 0)] * 2

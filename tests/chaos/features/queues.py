"""Two members of a share group accept, release and reject jobs. Jobs that are given up become dead letters."""

import functools
import time
from collections import Counter
from dataclasses import dataclass, field
from typing import NamedTuple

from confluent_kafka import AcknowledgeType, KafkaException, Message, ShareConsumer

from chaos.features.feature import PAUSE_S, Feature, Feed, Verdict
from chaos.stage import LANES, Stage, is_excused, records
from support.deadline import PATIENCE_S
from support.reading import Entry

JOBS, LETTERS, GROUP = "jobs", "dlq.jobs", "workers"
MEMBERS = ("worker-1", "worker-2")
ACCEPT, RELEASE, REJECT = AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE, AcknowledgeType.REJECT
SETTINGS = (
    "share.auto.offset.reset=earliest",
    "share.record.lock.duration.ms=15000",
    f"errors.deadletterqueue.topic.name={LETTERS}",
    "errors.deadletterqueue.copy.record.enable=true",
)
# The answer of a former leader can be on its way for so long: a member then gives its request up.
UNDER_WAY_S = 10.0


class Delivery(NamedTuple):
    job: int
    member: str
    # On the monotonic clock: the start of the poll, and the answer to the acknowledgement.
    polled: float
    answered: float
    kind: AcknowledgeType
    is_confirmed: bool


@dataclass
class Deliveries:
    made: list[Delivery] = field(default_factory=list)

    def judge(self, sent: int, letters: list[int]) -> Verdict:
        """The group has no lag. `letters` are the jobs that the dead letters have."""
        confirmed = [one for one in self.made if one.is_confirmed]
        jobs = lambda kind, among: {one.job for one in among if one.kind == kind}
        ends = [one for one in confirmed if one.kind != RELEASE]
        first_end = {one.job: one for one in sorted(ends, key=lambda one: -one.answered)}

        def is_late(one: Delivery) -> bool:
            end = first_end.get(one.job)
            return end is not None and one.polled > end.answered + UNDER_WAY_S * (one.member != end.member)

        kinds, dead = Counter(one.kind for one in confirmed), set(letters)
        work = {"accepted": kinds[ACCEPT], "released": kinds[RELEASE], "rejected": kinds[REJECT]}
        broken = {
            "delivered after their end": sum(map(is_late, self.made)),
            "finished twice": len(ends) - len(first_end),
            # An accept without an answer may have counted.
            "neither accepted nor dead": len(set(range(sent)) - jobs(ACCEPT, self.made) - dead),
            "rejected without a letter": len(jobs(REJECT, confirmed) - dead),
            "accepted with a letter": len(jobs(ACCEPT, confirmed) & dead),
        }
        return Verdict(work | {"dead letters": len(letters)}, broken)


def fate(job: int, attempt: int) -> AcknowledgeType:
    """Of ten jobs, one is rejected and one fails once. One of fifty fails until it is given up."""
    if job % 10 == 0:
        return REJECT
    return RELEASE if job % 50 == 2 or (job % 10 == 1 and attempt == 1) else ACCEPT


class Queues(Feature):
    def __init__(self, stage: Stage):
        super().__init__(stage)
        stage.configure({"share.coordinator.state.topic.num.partitions": "3"})
        self._deliveries = Deliveries()
        self._confirmed = {name: Counter[int]() for name in MEMBERS}

    def start(self) -> None:
        stage = self.stage
        stage.create_topic(JOBS)
        stage.create_topic(LETTERS, {"errors.deadletterqueue.group.enable": "true"})
        stage.run("config", "set", "--group", GROUP, *SETTINGS)
        self._feed = Feed(stage, JOBS, stage.client("boss", ("Write", "Topic", JOBS)))
        self._members = []
        for name in MEMBERS:
            settings = stage.client(name, ("Read", "Topic", JOBS), ("Read", "Group", GROUP))
            consumer = ShareConsumer(settings | {"group.id": GROUP, "share.acknowledgement.mode": "explicit"})
            consumer.subscribe([JOBS])
            self._members.append((stage.repeat(functools.partial(self._work, name, consumer)), consumer))

    def progress(self) -> dict[str, int]:
        counts = self._confirmed
        of_lanes = {f"jobs of partition {lane}": sum(one[lane] for one in counts.values()) for lane in LANES}
        return of_lanes | {f"jobs of {name}": sum(counts[name][lane] for lane in LANES) for name in MEMBERS}

    def finish(self) -> None:
        self._feed.finish()
        self.stage.wait("the end of every job", self._unfinished)
        for thread, consumer in self._members:
            thread.close()
            consumer.close()

    def verdict(self, chaos: list[list[Entry]]) -> Verdict:
        logs = self.stage.read(LETTERS, len(range(0, self._feed.sent, 10)))
        return self._deliveries.judge(self._feed.sent, [int(one.value) for log in logs for one in log])

    def _unfinished(self) -> object:
        (described,) = self.stage.run("group", "describe", GROUP, "--records")
        starts = [row["committed"] for row in described["partitions"]]
        return starts != [self._feed.sent // len(LANES)] * len(LANES) and described

    def _work(self, name: str, consumer: ShareConsumer) -> None:
        log = self.stage.log(name)
        time.sleep(PAUSE_S)
        polled, taken, results = time.monotonic(), list[Message](), {}
        kind = lambda one: fate(int(one.key()), one.delivery_count())
        try:
            taken = records(consumer.poll(1.0), log)
            for one in taken:
                consumer.acknowledge(one, kind(one))
            results = {place.partition: error for place, error in consumer.commit_sync(PATIENCE_S).items()}
        except KafkaException as failure:
            if not is_excused(failure.args[0]):
                raise
            log.info("%s", failure)
        answered = time.monotonic()
        assert all(is_excused(error.args[0]) for error in results.values() if error), results
        for one in taken:
            job, error = int(one.key()), results.get(one.partition(), "no answer")
            log.info("job %d, attempt %d: %s, %s", job, one.delivery_count(), kind(one).name, error or "confirmed")
            self._deliveries.made.append(Delivery(job, name, polled, answered, kind(one), error is None))
            self._confirmed[name][one.partition()] += error is None

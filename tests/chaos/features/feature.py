"""What a run asks of a feature, and a steady input for those that need one."""

import time
from typing import Any, NamedTuple

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from chaos.stage import LANES, Stage
from support.deadline import PATIENCE_S
from support.producing import DURABLE
from support.reading import Entry

# Between two turns of a client. It keeps the clients cheap.
PAUSE_S = 0.5


class Verdict(NamedTuple):
    # How much was done of each kind of work.
    work: dict[str, int]
    # How often the promise was broken, for each way to break it.
    broken: dict[str, int]

    def objections(self) -> set[str]:
        """A kind of work that was never done is one too: nothing has tested the promise then."""
        idle = {f"no {what}" for what, count in self.work.items() if not count}
        return idle | {what for what, count in self.broken.items() if count}

    def __str__(self) -> str:
        return ": ".join(", ".join(f"{count:,} {what}" for what, count in part.items()) for part in self)


class Feature:
    """A run calls the methods in this order. The constructor comes before the nodes start, and may configure them."""

    def __init__(self, stage: Stage):
        self.stage = stage

    def start(self) -> None:
        """Creates topics and users, and starts the clients."""
        raise NotImplementedError

    def healed(self) -> None:
        """Called each time that the cluster has healed."""

    def progress(self) -> dict[str, int]:
        """Counters. Each must grow after each fault."""
        raise NotImplementedError

    def finish(self) -> None:
        """Lets the clients complete their work, and ends them. The main load still runs."""
        raise NotImplementedError

    def verdict(self, chaos: list[list[Entry]]) -> Verdict:
        """`chaos` has the records of the main load."""
        raise NotImplementedError

    def close(self) -> None:
        """Ends its processes, also after a failure."""


class Feed:
    """An idempotent producer that writes the numbers from 0 on, as key and value, to the partitions in turn."""

    def __init__(self, stage: Stage, topic: str, settings: dict[str, Any]):
        self.sent = 0
        self._topic, self._producer = topic, Producer(DURABLE | settings)
        self._thread = stage.repeat(self._write)

    def finish(self) -> None:
        """Every record must be acknowledged."""
        self._thread.close()
        assert self._producer.flush(PATIENCE_S) == 0, f"records for {self._topic} were never acknowledged"

    def _write(self) -> None:
        for lane in LANES:
            self._producer.produce(self._topic, b"%d" % self.sent, b"%d" % self.sent, lane, _must_succeed)
            self.sent += 1
        time.sleep(PAUSE_S)
        self._producer.poll(0)


def _must_succeed(error: KafkaError | None, _message: Message) -> None:
    if error:
        raise KafkaException(error)

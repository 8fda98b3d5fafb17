"""A topic that validates payloads gets good and bad records. Its schema has a new version after each fault."""

import itertools
import json
import time
from dataclasses import dataclass, field

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from chaos.features.feature import PAUSE_S, Feature, Verdict
from chaos.stage import LANES, Stage
from schemas.validating import INVALID_RECORD, NOTE, level, note
from support.deadline import PATIENCE_S
from support.producing import DURABLE
from support.reading import Entry

NOTES = "notes"
GOOD_IN_A_BATCH, BAD_EVERY = 2, 4
UNKNOWN_ID = 2_000_000_000


@dataclass
class Notes:
    """Each set has keys."""

    good: set[bytes] = field(default_factory=set)
    bad: set[bytes] = field(default_factory=set)
    acknowledged: set[bytes] = field(default_factory=set)
    # Good records that were refused although no bad one was sent with them.
    wronged: set[bytes] = field(default_factory=set)

    def judge(self, stored: list[bytes]) -> Verdict:
        work = {"valid stored": len(self.good & set(stored)), "invalid refused": len(self.bad - self.acknowledged)}
        broken = {
            "invalid taken": len(({*stored} | self.acknowledged) - self.good),
            "valid refused": len(self.wronged),
            "valid missing": len(self.good - set(stored)),
            "doubled": len(stored) - len(set(stored)),
        }
        return Verdict(work, broken)


class Validation(Feature):
    def __init__(self, stage: Stage):
        super().__init__(stage)
        self._notes, self._turns, self._versions = Notes(), itertools.count(), itertools.count()
        self._counts = {f"{kind} notes of partition {lane}": 0 for kind in ("good", "bad") for lane in LANES}

    def start(self) -> None:
        self.stage.create_topic(NOTES, level("payload"))
        self._foreign = self._register("other-value")
        self.healed()
        self._producer = Producer(DURABLE | self.stage.client("notary", ("Write", "Topic", NOTES)))
        self._thread = self.stage.repeat(self._write)

    def healed(self) -> None:
        self._id = self._register(f"{NOTES}-value")

    def progress(self) -> dict[str, int]:
        return dict(self._counts)

    def finish(self) -> None:
        self._thread.close()

    def verdict(self, chaos: list[list[Entry]]) -> Verdict:
        return self._notes.judge([one.key for log in self.stage.read(NOTES, len(self._notes.good)) for one in log])

    def _register(self, subject: str) -> int:
        """The id of a new schema with the same payloads as all before."""
        path = self.stage.root / "note.avsc"
        path.write_text(json.dumps(json.loads(NOTE["schema"]) | {"doc": f"version {next(self._versions)}"}))
        return self.stage.run("schema", "create", subject, path)[0]["id"]

    def _write(self) -> None:
        time.sleep(PAUSE_S)
        turn, notes = next(self._turns), self._notes
        lane = turn % len(LANES)
        good = {b"good-%d-%d" % (turn, number): note(self._id) for number in range(GOOD_IN_A_BATCH)}
        notes.good |= good.keys()
        if turn % BAD_EVERY == 0:
            flaws = (b"no schema", note(UNKNOWN_ID), note(self._foreign), note(self._id)[:-1], note(self._id)[:3])
            key = b"bad-%d" % turn
            notes.bad.add(key)
            # The good records of a bad batch fail with it, and are sent again.
            refused = self._send(lane, good | {key: flaws[turn // BAD_EVERY % len(flaws)]})
            good = {key: value for key, value in good.items() if key in refused}
            self._counts[f"bad notes of partition {lane}"] += 1
        notes.wronged |= self._send(lane, good)
        self._counts[f"good notes of partition {lane}"] += 1

    def _send(self, lane: int, values: dict[bytes, bytes]) -> set[bytes]:
        """Returns the keys that were refused as invalid."""

        def delivered(error: KafkaError | None, message: Message) -> None:
            if error is None:
                self._notes.acknowledged.add(message.key())
            elif error.code() != INVALID_RECORD:
                raise KafkaException(error)

        for key, value in values.items():
            self._producer.produce(NOTES, value, key, lane, delivered)
        assert self._producer.flush(2 * PATIENCE_S) == 0, f"no answer for {list(values)}"
        return values.keys() - self._notes.acknowledged

"""A copier reads, writes and commits its offsets in transactions. A reader with read_committed follows it."""

import itertools
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

from chaos.features.feature import PAUSE_S, Feature, Feed, Verdict
from chaos.stage import LANES, Stage, is_excused, records
from support.codes import TRANSACTION_EXPIRED
from support.deadline import PATIENCE_S
from support.producing import DURABLE
from support.reading import Entry, offsets_call

SOURCE, TARGET, NAME = "orders", "invoices", "copier"
# Every third transaction is aborted. Every twentieth is left open, and the next producer with its id aborts it.
ABORTED_EVERY, ABANDONED_EVERY = 3, 20
# No fault lasts as long, so a timeout never hides a transaction that hangs.
TRANSACTIONAL = {"transactional.id": NAME, "transaction.timeout.ms": DURABLE["message.timeout.ms"]}
# With every node down, librdkafka drops its brokers, but keeps one of them as the group's coordinator and waits for it.
# It looks for the coordinator again only when one of its connections changes, and an idle one then does.
TRANSACTIONAL |= {"connections.max.idle.ms": 10_000}
READING = {"enable.auto.commit": False, "isolation.level": "read_committed", "auto.offset.reset": "error"}
ANSWER_S = 5.0

# The number of a record of the source, and that of the transaction that has copied it.
Copy = tuple[int, int]


@dataclass
class Copies:
    """What the copier was told, and what the reader has read."""

    committed: set[Copy] = field(default_factory=set)
    aborted: set[Copy] = field(default_factory=set)
    read: list[Copy] = field(default_factory=list)

    def judge(self, sent: int, stored: list[Copy]) -> Verdict:
        """`stored` is what a new reader with read_committed gets at the end."""
        numbers = Counter(number for number, _transaction in stored)
        broken = {
            "aborted but read": len({*stored, *self.read} - self.committed),
            "committed but lost": len(self.committed - set(stored)),
            "copied twice": numbers.total() - len(numbers),
            "never copied": len(set(range(sent)) - set(numbers)),
            "read twice": len(self.read) - len(set(self.read)),
            "skipped by the reader": len(self.committed - set(self.read)),
        }
        return Verdict({"committed": len(self.committed), "aborted": len(self.aborted)}, broken)


class Transactions(Feature):
    def __init__(self, stage: Stage):
        super().__init__(stage)
        stage.configure({"transaction.state.log.num.partitions": "3"})
        self._copies, self._turns, self._log = Copies(), itertools.count(1), stage.log(NAME)
        self._read_of = [0 for _ in LANES]

    def start(self) -> None:
        stage = self.stage
        stage.create_topic(SOURCE)
        stage.create_topic(TARGET)
        self._feed = Feed(stage, SOURCE, stage.client("shop", ("Write", "Topic", SOURCE)))
        reading = (("Read", "Topic", SOURCE), ("Read", "Group", NAME))
        self._settings = stage.client(NAME, *reading, ("Write", "Topic", TARGET), ("Write", "TransactionalId", NAME))
        self._consumer = Consumer(self._settings | READING | {"group.id": NAME})
        self._begin_anew()
        self._rewind()
        auditor = stage.client("auditor", ("Read", "Topic", TARGET), ("Describe", "Group", "auditor"))
        self._reader = Consumer(auditor | READING | {"group.id": "auditor"})
        self._reader.assign([TopicPartition(TARGET, lane, 0) for lane in LANES])
        self._threads = [stage.repeat(self._copy), stage.repeat(self._read)]

    def progress(self) -> dict[str, int]:
        read = {f"copies in partition {lane}": count for lane, count in enumerate(self._read_of)}
        return read | {"aborts": len(self._copies.aborted)}

    def finish(self) -> None:
        self._feed.finish()
        unread = lambda: set(range(self._feed.sent)) - {number for number, _ in self._copies.read}
        self.stage.wait("the last copies", unread)
        for thread in self._threads:
            thread.close()
        self._consumer.close()
        self._reader.close()

    def verdict(self, chaos: list[list[Entry]]) -> Verdict:
        logs = self.stage.read(TARGET, self._feed.sent)
        return self._copies.judge(self._feed.sent, [(int(one.key), int(one.value)) for log in logs for one in log])

    def _copy(self) -> None:
        if not (taken := records(self._consumer.consume(1_000, PAUSE_S), self._log)):
            return
        turn = next(self._turns)
        copies = {(int(one.key()), turn) for one in taken}
        if self._transact(taken, turn):
            self._copies.committed |= copies
            return
        if turn % ABANDONED_EVERY:
            self._insist(self._producer.abort_transaction)
        else:
            self._begin_anew()
        self._copies.aborted |= copies
        self._rewind()

    def _transact(self, taken: list[Message], turn: int) -> bool:
        """Whether it has committed. Otherwise the transaction is still open."""
        self._producer.begin_transaction()
        ends = {one.partition(): TopicPartition(SOURCE, one.partition(), one.offset() + 1) for one in taken}
        offsets = (list(ends.values()), self._consumer.consumer_group_metadata())
        try:
            for one in taken:
                self._producer.produce(TARGET, b"%d" % turn, one.key(), one.partition())
            self._insist(self._producer.send_offsets_to_transaction, *offsets)
            if turn % ABORTED_EVERY and turn % ABANDONED_EVERY:
                self._insist(self._producer.commit_transaction)
                return True
            # An abort would drop the records that are not sent yet.
            self._producer.flush(PATIENCE_S)
        except KafkaException as failure:
            error = failure.args[0]
            if not (error.txn_requires_abort() and (is_excused(error) or error.code() in TRANSACTION_EXPIRED)):
                raise
            self._log.info("transaction %d has to be aborted: %s", turn, failure)
        return False

    def _insist(self, call: Callable[..., None], *arguments: object) -> None:
        """Repeats a call of the producer for as long as the library allows that."""
        while True:
            try:
                return call(*arguments, PATIENCE_S)
            except KafkaException as failure:
                if not failure.args[0].retriable():
                    raise
                self._log.info("%s is repeated: %s", call.__name__, failure)
                time.sleep(PAUSE_S)

    def _begin_anew(self) -> None:
        self._producer = Producer(DURABLE | self._settings | TRANSACTIONAL)
        self._insist(self._producer.init_transactions)

    def _rewind(self) -> None:
        """Goes on from what the group has committed, so a wrong offset there loses or repeats records."""
        asked = [TopicPartition(SOURCE, lane) for lane in LANES]
        found = offsets_call(lambda: self._consumer.committed(asked, ANSWER_S), 2 * PATIENCE_S)
        self._log.info("goes on at %s", [one.offset for one in found])
        self._consumer.assign([TopicPartition(SOURCE, one.partition, max(one.offset, 0)) for one in found])

    def _read(self) -> None:
        for one in records(self._reader.consume(1_000, PAUSE_S), self.stage.log("auditor")):
            self._copies.read.append((int(one.key()), int(one.value())))
            self._read_of[one.partition()] += 1

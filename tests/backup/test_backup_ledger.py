"""A backup of a running cluster has each transaction whole, with its offsets, or not at all."""

import random
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from backup.backups import backup, refusal
from support.admin import committed, create_topic
from support.deadline import PATIENCE_S, wait_until
from support.harness import SMALL, Broker
from support.producing import IDEMPOTENT, write_records
from support.reading import read_topic

pytestmark = pytest.mark.chronik_only

FEW = {"transaction.state.log.num.partitions": "3", "offsets.topic.num.partitions": "2"}
CLERKS, ORDERS = 4, 20_000
# A copy that reads records of the last seconds is ahead of compaction, even on a busy machine.
COMPACTED = {
    "cleanup.policy": "compact",
    "segment.ms": "200",
    "min.cleanable.dirty.ratio": "0",
    "min.compaction.lag.ms": "8000",
}
TOPICS = {
    "orders": (CLERKS, {}),
    "debits": (2, {}),
    "credits": (2, {}),
    "balances": (1, COMPACTED),
}


class Clerk:
    """Books the orders of one partition. Each is a transaction with a debit, a credit, a balance and its offset."""

    def __init__(self, bootstrap: str, number: int):
        config = {"bootstrap.servers": bootstrap}
        self.number, self.booked = number, 0
        self.producer = Producer(config | {"transactional.id": f"clerk-{number}", "linger.ms": 0})
        self.producer.init_transactions(PATIENCE_S)
        consumer = Consumer(config | {"group.id": "ledger"})
        self.group = consumer.consumer_group_metadata()
        consumer.close()

    def begin(self, *topics: str) -> None:
        self.producer.begin_transaction()
        for topic in topics:
            partition = self.booked % TOPICS[topic][0]
            self.producer.produce(topic, str(self.booked), str(self.number), partition=partition)
        assert self.producer.flush(PATIENCE_S) == 0

    def commit(self) -> None:
        offset = TopicPartition("orders", self.number, self.booked + 1)
        self.producer.send_offsets_to_transaction([offset], self.group, PATIENCE_S)
        self.producer.commit_transaction(PATIENCE_S)
        self.booked += 1

    def book(self) -> None:
        self.begin("debits", "credits", "balances")
        self.commit()

    def work(self, done: threading.Event, most_open_s: float) -> None:
        dice = random.Random(self.number)
        while not done.is_set():
            self.begin("debits", "credits", "balances")
            time.sleep(dice.uniform(0, most_open_s))
            if dice.random() < 0.2:
                self.producer.abort_transaction(PATIENCE_S)
            else:
                self.commit()


def open_ledger(bootstrap: str, create=None) -> list[Clerk]:
    for name, (partitions, config) in TOPICS.items():
        create(name, partitions, config) if create else create_topic(bootstrap, name, partitions, config)
    write_records(bootstrap, "orders", ({"partition": n % CLERKS} for n in range(ORDERS)), IDEMPOTENT)
    return [Clerk(bootstrap, number) for number in range(CLERKS)]


@contextmanager
def working(clerks: list[Clerk]) -> Iterator[None]:
    """The first clerk never rests, so no moment is without a commit. The others keep their transactions open."""
    done = threading.Event()
    with ThreadPoolExecutor(CLERKS) as threads:
        running = [threads.submit(it.work, done, 0.1 * it.number) for it in clerks]
        try:
            wait_until("the first orders", PATIENCE_S, lambda: all(it.booked for it in clerks))
            yield
        finally:
            done.set()
        for one in running:
            one.result()


def booked_in(target: Broker, place: Path, number: int) -> dict[int, int]:
    """Restores a snapshot, checks that it balances, and returns how many orders it has of each clerk."""
    backup("restore", place, "--snapshot", number, "--replicas", 1, brokers=target.bootstrap)
    offsets = {partition: it[0] for (_, partition), it in committed(target.bootstrap, "ledger").items()}

    def entries(topic: str) -> list[tuple[int, int]]:
        # Nothing but committed records comes back, so readers of all records find the same.
        read = read_topic(target.bootstrap, topic, TOPICS[topic][0], isolation_level="read_uncommitted")
        return [(int(it.key() or b""), int(it.value() or b"")) for it in read]

    expected = Counter((clerk, order) for clerk, end in offsets.items() for order in range(end))
    assert Counter(entries("debits")) == expected, f"debits of snapshot {number}"
    assert Counter(entries("credits")) == expected, f"credits of snapshot {number}"
    assert dict(entries("balances")) == {clerk: end - 1 for clerk, end in offsets.items()}, f"snapshot {number}"
    target.kill9()
    return offsets


def test_a_transaction_behind_an_open_one_comes_back_whole(started, tmp_path: Path):
    source = started(FEW)
    slow, quick, *_ = open_ledger(source.bootstrap)
    slow.begin("credits")
    quick.book()
    assert backup("create", tmp_path, brokers=source.bootstrap)["held_back_offsets"] == 1
    assert booked_in(started(), tmp_path, 1) == {1: 1}

    # The next snapshot has the record that the first has left out.
    slow.producer.produce("debits", "0", "0", partition=0)
    slow.producer.produce("balances", "0", "0")
    slow.commit()
    backup("create", tmp_path, brokers=source.bootstrap)
    assert booked_in(started(), tmp_path, 2) == {0: 1, 1: 1}
    backup("verify", tmp_path)


def check_backups(bootstrap: str, clerks: list[Clerk], started, place: Path, count: int) -> None:
    least = []
    with working(clerks):
        for number in range(1, count + 1):
            least.append([it.booked for it in clerks])
            # A full copy meets the gaps that compaction has left.
            assert backup("create", place, *["--full"] * (number % 5 == 0), brokers=bootstrap)["complete"]
    for number, before in enumerate(least, 1):
        booked = booked_in(started(), place, number)
        assert all(booked[clerk] >= orders for clerk, orders in enumerate(before)), (number, booked, before)


def test_twenty_backups_under_overlapping_transactions_balance(started, tmp_path: Path):
    source = started(FEW | {"log.cleaner.backoff.ms": "200"})
    check_backups(source.bootstrap, open_ledger(source.bootstrap), started, tmp_path / "backup", 20)


def test_backups_of_three_nodes_balance(cluster, started, tmp_path: Path):
    cluster.start(SMALL | FEW)
    clerks = open_ledger(cluster.bootstrap, cluster.create_topic)
    check_backups(cluster.bootstrap, clerks, started, tmp_path / "backup", 3)


def test_a_commit_that_lacks_a_marker_ends_a_backup(cluster, tmp_path: Path):
    cluster.start(SMALL | FEW)
    create_topic(cluster.bootstrap, "debits", 2)
    cluster.create_topic("credits", 2)
    clerk = Clerk(cluster.bootstrap, 0)
    clerk.begin("debits", "credits")
    cluster.leader("debits").kill9()
    clerk.producer.commit_transaction(PATIENCE_S)

    words = ("create", tmp_path, "--topic", "credits", "--timeout", "2s")
    said = refusal(1, *words, brokers=cluster.bootstrap)
    assert "in part" in said and "No snapshot was written" in said
    assert not backup(*words, "--allow-missing", brokers=cluster.bootstrap)["complete"]

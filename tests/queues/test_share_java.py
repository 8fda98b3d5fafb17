"""KafkaShareConsumer of Java, on one node and on three."""

import itertools
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from confluent_kafka import Producer

from mirror.hand_copier import Copy, batch
from queues.sharing import Member, Queue, kill_and_start
from support.clusters import Cluster
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.producing import transactional
from support.reading import dotted
from transactions.jvm import Jvm, Program

LOCK_MS = 3_000


class Delivery(NamedTuple):
    partition: int
    offset: int
    count: int
    value: str


class JavaMember:
    """A consumer in the JVM or in a like program. It acknowledges explicitly, unless `config` says other."""

    def __init__(self, jvm: Program, name: str, queue: Queue, config: dict[str, object]):
        self.jvm, self.name = jvm, name
        base = {"bootstrap.servers": queue.bootstrap, "group.id": queue.group, "share.acknowledgement.mode": "explicit"}
        quick = {"fetch.max.wait.ms": 100, "reconnect.backoff.max.ms": 200}
        given = base | quick | dotted(config)
        self.ask("open", queue.topic, *(f"{key}={value}" for key, value in given.items()))

    def ask(self, command: str, *words: object) -> list[str]:
        answer = self.jvm.ask(command, self.name, *words)
        assert not answer.startswith("!"), f"{command} threw {answer}:\n{self.jvm.tail()}"
        return answer.split()

    def poll(self, wait_ms: int = 100) -> list[Delivery]:
        fields = (word.split(":") for word in self.ask("poll", wait_ms))
        return [Delivery(*map(int, numbers), value) for *numbers, value in fields]

    def take(self) -> list[Delivery]:
        return wait_until("records", PATIENCE_S, self.poll)

    def acknowledge(self, kind: str, records: Iterable[Delivery]) -> None:
        self.ask("ack", kind, *(f"{one.partition}:{one.offset}" for one in records))

    def commit(self, kind: str, records: Iterable[Delivery]) -> list[str]:
        """The exceptions of the partitions that have failed."""
        self.acknowledge(kind, records)
        return self.ask("commit")

    def accept(self, count: int) -> list[Delivery]:
        """Takes and accepts at least so many records."""
        taken: list[Delivery] = []
        while len(taken) < count:
            records = self.take()
            assert self.commit("ACCEPT", records) == []
            taken += records
        return taken


Join = Callable[..., JavaMember]


@pytest.fixture(scope="module")
def jvm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Jvm]:
    started = Jvm("java_4_3", tmp_path_factory.mktemp("java"), Path(__file__).with_name("ShareMembers.java"))
    yield started
    started.close()


@pytest.fixture
def join(jvm: Jvm, topic: str) -> Iterator[Join]:
    members: list[JavaMember] = []

    def make(queue: Queue, **config: object) -> JavaMember:
        members.append(JavaMember(jvm, f"{topic}-{len(members)}", queue, config))
        return members[-1]

    yield make
    for member in members:
        member.ask("close")


@pytest.mark.parametrize("acquiring", ["batch_optimized", "record_limit"])
@pytest.mark.parametrize("acknowledging", ["implicit", "explicit"])
def test_each_record_reaches_one_member_once(
    servers: Cluster, topic: str, join: Join, acknowledging: str, acquiring: str
):
    queue = Queue(servers.bootstrap, topic, 2)
    written = queue.fill(batches=6, records=20)
    config = {"share_acknowledgement_mode": acknowledging, "share_acquire_mode": acquiring, "max_poll_records": 7}
    members = [join(queue, **config) for _ in range(3)]
    polls, deadline = [], Deadline(PATIENCE_S)
    for member in itertools.cycle(members):
        deadline.check(f"all records, after {len(polls)} polls")
        polls.append(member.poll(20))
        if acknowledging == "explicit":
            member.acknowledge("ACCEPT", polls[-1])
        if sum(map(len, polls)) >= len(written):
            break
    assert [member.ask("commit") for member in members] == [[]] * 3

    delivered = sorted(itertools.chain(*polls))
    assert delivered == [Delivery(index, offset, 1, str(offset % 20)) for index, offset in sorted(written)]
    assert (max(map(len, polls)) <= 7) == (acquiring == "record_limit")
    queue.wait_drained()


def test_a_released_record_returns_until_its_limit_and_a_rejected_one_never(servers: Cluster, topic: str, join: Join):
    queue = Queue(servers.bootstrap, topic, settings={"share.delivery.count.limit": 3})
    queue.produce(3)
    member = join(queue)
    good, rejected, released = member.take()
    member.acknowledge("ACCEPT", [good])
    member.acknowledge("REJECT", [rejected])
    assert member.commit("RELEASE", [released]) == []

    for count in (2, 3):
        assert member.take() == [released._replace(count=count)]
        assert member.commit("RELEASE", [released]) == []
    queue.wait_drained()
    assert member.poll(300) == []


def test_a_renewed_record_stays_with_its_member(servers: Cluster, topic: str, join: Join):
    queue = Queue(servers.bootstrap, topic, settings={"share.record.lock.duration.ms": LOCK_MS})
    other = Member(queue)
    queue.produce(2)
    member = join(queue)
    held = member.take()
    assert member.ask("lock") == [str(LOCK_MS)]

    until = time.monotonic() + 1.5 * LOCK_MS / 1_000
    # A renewal travels by itself, or in the next fetch.
    for is_committed in itertools.cycle((True, False)):
        member.acknowledge("RENEW", held)
        assert not is_committed or member.ask("commit") == []
        assert member.take() == held
        assert other.fetch(wait_ms=300) == []
        if time.monotonic() > until:
            break
    assert member.commit("ACCEPT", held) == []
    queue.wait_drained()


def test_an_acknowledgement_after_the_end_of_the_lock_is_refused(servers: Cluster, topic: str, join: Join):
    queue = Queue(servers.bootstrap, topic, settings={"share.record.lock.duration.ms": LOCK_MS})
    other = Member(queue)
    queue.produce(2)
    member = join(queue)
    held = member.take()

    assert other.take() == [(0, 1, 2)]
    assert member.commit("ACCEPT", held) == ["InvalidRecordStateException"]


@pytest.mark.parametrize("codec", ["gzip", "snappy", "lz4", "zstd"])
def test_a_compressed_batch_is_taken_in_small_parts(servers: Cluster, topic: str, join: Join, codec: str):
    queue = Queue(servers.bootstrap, topic)
    values = [f"{number}-{'x' * 200}" for number in range(60)]
    producer = Producer({"bootstrap.servers": servers.bootstrap, "compression.type": codec, "linger.ms": 5_000})
    producer.list_topics(topic, PATIENCE_S)
    for value in values:
        producer.produce(topic, value, partition=0)
    assert producer.flush(PATIENCE_S) == 0

    taken = join(queue, share_acquire_mode="record_limit", max_poll_records=4).accept(len(values))
    assert taken == [Delivery(0, offset, 1, value) for offset, value in enumerate(values)]


@pytest.mark.parametrize(
    ("isolation", "expected"),
    [("read_committed", ["kept", "kept"]), ("read_uncommitted", ["aborted", "kept", "aborted", "kept"])],
)
def test_the_group_says_whether_aborted_records_are_delivered(
    servers: Cluster, topic: str, join: Join, isolation: str, expected: list[str]
):
    queue = Queue(servers.bootstrap, topic, settings={"share.isolation.level": isolation})
    producer = transactional(servers.bootstrap, topic)
    for value in ("aborted", "kept") * 2:
        producer.begin_transaction()
        producer.produce(topic, value, partition=0)
        assert producer.flush(PATIENCE_S) == 0
        (producer.commit_transaction if value == "kept" else producer.abort_transaction)(PATIENCE_S)

    member = join(queue)
    assert [one.value for one in member.accept(len(expected))] == expected
    # The last marker is finished by a fetch that finds it.
    wait_until("no lag", PATIENCE_S, lambda: member.poll() == [] and queue.offsets()[0][1] == 0)


@pytest.mark.chronik_only
def test_a_gap_of_a_billion_offsets_is_not_acquired(servers: Cluster, topic: str, join: Join):
    """Java allocates for each acquired offset, and has 256 MB here."""
    copy = Copy(servers.running, topic, {"retention.ms": "-1"})
    copy.append(batch(0, 0, [b"before"]))
    copy.append(batch(10**9, 0, [b"behind"]))

    for acquiring in ("batch_optimized", "record_limit"):
        queue = Queue(servers.bootstrap, topic, group=f"{topic}-{acquiring}")
        taken = join(queue, share_acquire_mode=acquiring).accept(2)
        assert taken == [Delivery(0, 0, 1, "before"), Delivery(0, 10**9, 1, "behind")]
        queue.wait_drained()


@pytest.mark.parametrize("role", ["leader", "coordinator", "state_coordinator"])
def test_a_member_goes_on_after_a_kill_and_no_poll_throws(servers: Cluster, topic: str, join: Join, role: str):
    queue = Queue(servers.bootstrap, topic, settings={"share.record.lock.duration.ms": LOCK_MS})
    unconfirmed = {offset for _partition, offset in queue.fill(batches=4, records=10)}
    member = join(queue, share_acquire_mode="record_limit", max_poll_records=5)
    unconfirmed -= {one.offset for one in member.accept(10)}
    records = member.take()

    with kill_and_start(servers, getattr(queue, role)()):
        deadline = Deadline(PATIENCE_S)
        while records or queue.offsets()[0][1] != 0:
            deadline.check(f"the records {unconfirmed}")
            offsets = {one.offset for one in records}
            assert offsets <= unconfirmed, "a record has returned after its acknowledgement was confirmed"
            if member.commit("ACCEPT", records) == []:
                unconfirmed -= offsets
            records = member.poll()

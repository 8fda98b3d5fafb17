"""A job that is given up can run again. Copies keep their topic and partition, and none is made twice."""

import json
import random
import subprocess

import pytest
from confluent_kafka import Producer

from queues.conftest import QUICK
from queues.jobs import ORDER, finish, get, keyed
from queues.sharing import ACCEPT, REJECT, RELEASE, Member, Queue, kill_and_start
from queues.test_dead_letters import AGREES, read, with_dead_letters
from queues.test_relay import TIMER, relay
from queues.test_share_commands import ask, command, consume, findings, run
from support.clusters import Cluster
from support.commands import output_of
from support.deadline import PATIENCE_S, wait_until
from support.harness import SMALL_JOURNAL

pytestmark = pytest.mark.chronik_only

TWO_ATTEMPTS: dict[str, object] = {"share.delivery.count.limit": 2}


def redrive(queue: Queue, *more: str, column: str = "originals") -> int:
    return sum(it[column] for it in ask(queue, "group", "redrive", queue.group, "--execute", *more))


def give_up(queue: Queue, count: int, every: int = 1) -> None:
    """Of so many records, those at multiples of `every` use up two attempts, and the others are accepted."""
    member, left = Member(queue), count
    while left:
        counts = get(member)
        kinds = {offset: ACCEPT if offset % every else RELEASE for offset in counts}
        assert member.acknowledge(*((offset, offset, kind) for offset, kind in kinds.items())) == 0
        left -= sum(kind == ACCEPT or counts[offset] == 2 for offset, kind in kinds.items())
    member.leave()


def produce(queue: Queue, records: list[tuple[bytes, bytes]], **config: object) -> None:
    """With librdkafka, whose hash of a key is not Java's."""
    producer = Producer({"bootstrap.servers": queue.bootstrap} | config)
    for key, value in records:
        producer.produce(queue.topic, value, key)
        assert producer.flush(PATIENCE_S) == 0


def places(queue: Queue) -> list[tuple[bytes, int]]:
    return sorted((it.key(), it.partition()) for it in read(queue))


def test_dead_letters_wait_while_their_group_has_no_offset(one_node: Cluster, topic: str) -> None:
    letters = f"dlq.{topic}"
    queue = Queue(one_node.bootstrap, topic, 1, {"errors.deadletterqueue.topic.name": letters})
    run(queue, "topic", "create", letters, "--config", "errors.deadletterqueue.group.enable=true")
    queue.produce([b"job"])
    consume(queue, 1, "--acknowledge", "reject")
    queue.wait_drained()
    run(queue, "group", "delete", queue.group)
    assert redrive(queue, "--from", letters, column="later") == 1
    run(queue, "group", "reset-offsets", queue.group, "--share", "--topic", topic, "--to-latest", "--execute")
    assert redrive(queue, "--from", letters) == 1


def test_given_up_jobs_come_back_without_dead_letters(servers: Cluster, topic: str) -> None:
    queue = Queue(servers.bootstrap, topic, settings=TWO_ATTEMPTS)
    run(queue, "produce", topic, "--key-separator", ":", *(f"k{it % 4}:{it}" for it in range(40)))
    give_up(queue, 40, every=2)

    with kill_and_start(servers, queue.leader()):
        queue.wait_drained()
        (warning,) = [it for it in findings(queue) if it["level"] == "warning"]
        assert "has given up 20 records" in warning["message"] and "group redrive" in warning["advice"]
        assert [it["originals"] for it in ask(queue, "group", "redrive", queue.group)] == [20]
        assert [redrive(queue, "--key", "k2"), redrive(queue), redrive(queue)] == [10, 10, 0]

    assert [int(it.value()) for it in read(queue)[40:]] == [*range(2, 40, 4), *range(0, 40, 4)]
    assert sorted(finish(Member(queue), 20)) == list(range(40, 60))
    assert [it for it in findings(queue) if "given up" in it["message"]] == []


def test_no_job_is_forgotten_among_more_than_a_group_tells_apart(one_node: Cluster, topic: str) -> None:
    queue = Queue(one_node.bootstrap, topic, settings=TWO_ATTEMPTS)
    retry = Queue(one_node.bootstrap, f"{topic}-retry")
    queue.produce(4_200)
    give_up(queue, 4_200, every=2)
    (plan,) = ask(queue, "group", "redrive", queue.group)
    assert (plan["originals"], plan["mixed"]) == (2_047, 105)
    assert redrive(queue, "--to", retry.topic, "--with-finished") == 2_047 + 105 and redrive(queue) == 0
    assert {int(it.value()) for it in read(retry)} >= set(range(0, 4_200, 2))


def test_restarts_of_a_relay_use_up_no_attempts(one_node: Cluster, topic: str) -> None:
    later = Queue(one_node.bootstrap, topic, settings=TIMER | TWO_ATTEMPTS)
    mails = Queue(one_node.bootstrap, f"{topic}-mails", config={"cleanup.policy": "compact"})
    # A compacted topic refuses a record without a key.
    later.produce([b"job"])
    held = lambda: [it["held"] for it in ask(later, "group", "describe", later.group)[0]["partitions"]]
    for _ in range(3):
        with subprocess.Popen(command(later, *relay(later, mails)), stderr=subprocess.PIPE, text=True) as process:
            try:
                assert process.stderr and "relaying" in process.stderr.readline()
                wait_until("the relay to hold the job", PATIENCE_S, lambda: later.offsets() and held() == [1])
            finally:
                process.kill()
        wait_until("the end of its lock", 2 * PATIENCE_S, lambda: held() == [0])
    assert get(Member(later)) == {0: 1}


def test_a_copy_keeps_the_partition_of_its_key(one_node: Cluster, topic: str) -> None:
    Queue(one_node.bootstrap, f"dlq.{topic}", config=AGREES)
    queue = with_dead_letters(one_node, topic, 4)
    timer = Queue(one_node.bootstrap, topic, 4, TIMER, group=f"{topic}-timer")
    retry, half, direct = (Queue(one_node.bootstrap, f"{topic}-{it}", n) for it, n in (("a", 4), ("b", 2), ("c", 2)))
    for it in (queue, direct):
        produce(it, [(b"customer-%d" % number, b"job") for number in range(12)])
    originals = places(queue)
    consume(queue, 12, "--acknowledge", "reject")
    queue.wait_drained()

    run(timer, *relay(timer, half), "--count", 12)
    assert places(half) == places(direct)
    assert redrive(queue, "--to", retry.topic) == 12 and places(retry) == originals
    assert redrive(queue, "--from-beginning") == 12 and places(queue) == sorted(2 * originals)


@pytest.mark.parametrize("has_letters", [False, True])
def test_no_partitions_are_added_before_the_redrive_of_jobs_with_order(
    one_node: Cluster, topic: str, has_letters: bool
) -> None:
    """The copies would not be in the new partitions of their keys."""
    Queue(one_node.bootstrap, f"dlq.{topic}", config=AGREES)
    letters: dict[str, object] = {"errors.deadletterqueue.topic.name": f"dlq.{topic}"} if has_letters else {}
    queue = Queue(one_node.bootstrap, topic, settings=TWO_ATTEMPTS | {ORDER: "key"} | letters)
    queue.append(keyed(b"ada"))
    give_up(queue, 1)
    queue.wait_drained()
    assert "not yet redriven" in run(queue, "topic", "alter", topic, "--partitions=2", status=3).stderr
    assert redrive(queue) == 1
    consume(queue, 1)
    run(queue, "topic", "alter", topic, "--partitions=2")


def test_a_reset_counts_the_given_up_jobs_that_it_forgets(one_node: Cluster, topic: str) -> None:
    queue = Queue(one_node.bootstrap, topic, settings=TWO_ATTEMPTS)
    queue.produce(10)
    give_up(queue, 10, every=2)
    (step,) = ask(queue, "group", "reset-offsets", queue.group, "--all-topics", "--to-offset=6")
    assert (step["again"], step["skipped"]) == (4, 3)


def test_each_dead_letter_goes_back_to_its_own_topic(one_node: Cluster, topic: str) -> None:
    Queue(one_node.bootstrap, f"dlq.{topic}", config=AGREES)
    mails = with_dead_letters(one_node, topic)
    sms, calls = (Queue(one_node.bootstrap, f"{topic}-{it}", group=mails.group) for it in ("sms", "calls"))
    for it in (mails, sms, calls):
        it.produce([it.topic.encode()])
        consume(it, 1, "--acknowledge", "reject")
        it.wait_drained()

    assert [redrive(mails, "--topic", sms.topic), redrive(mails)] == [1, 2]

    for it in (mails, sms, calls):
        assert [one.value() for one in read(it)] == [it.topic.encode()] * 2


def test_a_large_record_is_compressed_and_a_refused_one_stops_no_other(one_node: Cluster, topic: str) -> None:
    Queue(one_node.bootstrap, f"dlq.{topic}", config=AGREES)
    queue = with_dead_letters(one_node, topic, 1, **{"errors.deadletterqueue.copy.record.enable": "false"})
    timer = Queue(one_node.bootstrap, topic, settings=TIMER, group=f"{topic}-timer")
    small = Queue(one_node.bootstrap, f"{topic}-small", config={"max.message.bytes": 2_000})
    mails = Queue(one_node.bootstrap, f"{topic}-mails")
    values = [b"first", b"".join(b"%09d," % it for it in range(190_000)), b"third"]
    produce(queue, [(b"k", it) for it in values], **{"compression.type": "gzip", "message.max.bytes": 4 << 20})
    consume(queue, 3, "--acknowledge", "reject")
    queue.wait_drained()

    for originals in (2, 0):
        done = run(queue, "-o", "json", "group", "redrive", queue.group, "--to", small.topic, "--execute", status=None)
        assert done.returncode and "max.message.bytes" in done.stderr
        assert [it.value() for it in read(small)] == [b"first", b"third"]
        assert [(it["originals"], it["refused"]) for it in json.loads(done.stdout)] == [(originals, 1)]
    run(timer, *relay(timer, mails), "--count", 3)
    assert [it.value() for it in read(mails)] == values
    assert redrive(queue) == 1 and read(queue)[3].value() == values[1]


def test_the_progress_outlasts_the_offsets_of_other_groups(start_broker, topic: str) -> None:
    expiring = {"offsets.retention.minutes": "1", "offsets.retention.check.interval.ms": "100"}
    broker = start_broker(SMALL_JOURNAL | QUICK | expiring)
    Queue(broker.bootstrap, f"dlq.{topic}", config=AGREES)
    queue = Queue(broker.bootstrap, topic, 1, {"errors.deadletterqueue.topic.name": f"dlq.{topic}"})
    queue.produce(3)
    consume(queue, 3, "--acknowledge", "reject")
    queue.wait_drained()
    assert redrive(queue) == 3
    run(queue, "group", "reset-offsets", "short-lived", "--topic", topic, "--to-earliest", "--execute")
    wait_until("the expiry", 60 + PATIENCE_S, lambda: "short-lived" not in run(queue, "group", "list").stdout)
    assert redrive(queue) == 0


@pytest.mark.parametrize("codec", ["gzip", "lz4", "none"])
def test_a_large_job_returns_from_its_dead_letter(servers: Cluster, topic: str, codec: str):
    is_plain = codec == "none"
    limit = ["--config=max.message.bytes=3000000"] * is_plain
    output_of(servers.bootstrap, "queue", "create", topic, "--order=none", *limit)
    queue = Queue(servers.bootstrap, topic, group=topic)
    large = random.Random(1).randbytes(1_900_000) if is_plain else b"".join(b"%019d," % it for it in range(95_000))
    values = [b"first", large, b"last"]
    produce(queue, [(b"k", it) for it in values], **{"compression.type": codec, "message.max.bytes": 4 << 20})
    member, left = Member(queue), len(values)
    while left:
        offsets = get(member)
        assert member.acknowledge(*((it, it, REJECT) for it in offsets)) == 0
        left -= len(offsets)
    member.leave()
    queue.wait_drained()
    run(queue, "topic", "delete-records", topic, "--before=latest", "--yes")
    assert redrive(queue, "--to", topic, column="copies") == 3
    assert [it.value() for it in read(Queue(servers.bootstrap, f"dlq.{topic}"))] == values

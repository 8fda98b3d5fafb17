"""`produce --delay`, and `group relay`, which gives delayed records to any consumer."""

import json
import re
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random

import pytest
from confluent_kafka import Producer

from queues.sharing import Queue, kill_and_start
from queues.test_dead_letters import AGREES, headers, read
from queues.test_share_commands import DEAD_LETTER_TOPIC, command, run
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until

pytestmark = pytest.mark.chronik_only

TIMER: dict[str, object] = {"chronik.share.delay.ms": 0, "share.isolation.level": "read_committed"}
# Without renewals, such a group gives up a record after four seconds.
IMPATIENT = TIMER | {"share.record.lock.duration.ms": 2_000, "share.delivery.count.limit": 2}


def relay(later: Queue, target: Queue, group: str = "") -> list[str]:
    return ["group", "relay", group or later.group, "--from", later.topic, "--to", target.topic]


def values(queue: Queue) -> list[bytes]:
    return sorted(it.value() for it in read(queue))


def follow_advice(queue: Queue, said: str) -> None:
    (advice,) = re.findall("Run: chronik (.*)", said)
    run(queue, *advice.split())


@contextmanager
def relaying(later: Queue, target: Queue, directory: Path) -> Iterator[Callable[[], str]]:
    """A relay that has to run until the end, and then to obey Ctrl-C. Yields what it has said."""
    log = directory / "said"
    words = command(later, *relay(later, target))
    with log.open("w") as err, subprocess.Popen(words, stderr=err) as process:
        try:
            yield log.read_text
            assert process.poll() is None
            process.send_signal(signal.SIGINT)
            assert process.wait(PATIENCE_S) == -signal.SIGINT
        finally:
            process.kill()
            print(log.read_text())


def test_a_relay_copies_each_record_when_it_is_due(one_node: Cluster, topic: str) -> None:
    later, mails, group = Queue(one_node.bootstrap, topic), Queue(one_node.bootstrap, f"{topic}-mails", 3), topic
    run(later, "produce", topic, "--delay", "50m", "not yet")
    run(later, "produce", topic, "--delay", "2s", "--key", "ada", "--header", "task=greet", "soon")
    aborting = Producer({"bootstrap.servers": later.bootstrap, "transactional.id": topic})
    aborting.init_transactions(PATIENCE_S)
    aborting.begin_transaction()
    aborting.produce(topic, b"aborted")
    aborting.flush(PATIENCE_S)
    aborting.abort_transaction(PATIENCE_S)
    run(later, "produce", topic, "now")

    said = run(later, *relay(later, mails, group), status=2).stderr
    assert "has no delay" in said and "aborted transactions" in said
    follow_advice(later, said)
    assert run(later, *relay(later, mails, group), "--count", 2).stderr.endswith("\n2 relayed\n")
    assert values(mails) == [b"now", b"soon"]
    original, copy = (next(it for it in read(queue) if it.value() == b"soon") for queue in (later, mails))
    assert (copy.key(), copy.headers()) == (b"ada", [("task", b"greet")])
    assert copy.timestamp()[1] >= original.timestamp()[1]


def test_a_relay_refuses_a_loop_and_a_missing_topic(one_node: Cluster, topic: str) -> None:
    later = Queue(one_node.bootstrap, topic, settings=TIMER)
    assert "name another topic" in run(later, *relay(later, later), status=2).stderr
    assert f"{topic}-typo" in run(later, *relay(later, later)[:-1], f"{topic}-typo", status=1).stderr


def test_a_refused_record_is_held_until_it_can_be_a_dead_letter(one_node: Cluster, topic: str, tmp_path: Path) -> None:
    later = Queue(one_node.bootstrap, topic, settings=IMPATIENT)
    mails = Queue(one_node.bootstrap, f"{topic}-mails", config={"max.message.bytes": 2_000})
    letters = Queue(one_node.bootstrap, f"dlq.{topic}", config=AGREES)
    later.produce([b"a", Random(0).randbytes(5_000), b"b"])
    with relaying(later, mails, tmp_path) as said:
        # Progress comes after five seconds.
        wait_until("progress", PATIENCE_S, lambda: "2 relayed, 1 held" in said())
        assert said().count(f"{topic} [0] offset 1: ") == 1 and "max.message.bytes" in said()
        later.produce([b"c"])
        wait_until("the next record", PATIENCE_S, lambda: b"c" in values(mails))
        later.configure({DEAD_LETTER_TOPIC: letters.topic})
        later.wait_drained()
    assert said().endswith("3 relayed, 1 rejected\n") and later.describe()["members"] == []
    assert values(mails) == [b"a", b"b", b"c"]
    assert [(headers(it)["offset"], headers(it)["delivery.count"]) for it in read(letters)] == [("1", "1")]


def test_records_outlast_a_target_that_takes_none(three_nodes: Cluster, topic: str, tmp_path: Path) -> None:
    later = Queue(three_nodes.bootstrap, topic, settings=IMPATIENT)
    mails = Queue(three_nodes.bootstrap, f"{topic}-mails")
    with relaying(later, mails, tmp_path) as said:
        wait_until("the start", PATIENCE_S, lambda: "relaying" in said())
        run(later, "topic", "delete", mails.topic)
        later.produce([b"a", b"b"])
        written = time.monotonic()
        wait_until("a warning", PATIENCE_S, lambda: "The relay holds the records" in said())
        wait_until("the time of all attempts", PATIENCE_S, lambda: time.monotonic() - written > 6)
        mails = Queue(three_nodes.bootstrap, mails.topic)
        later.wait_drained()
    assert set(values(mails)) == {b"a", b"b"}


def test_a_relay_loses_nothing_with_the_leaders_of_both_topics(
    three_nodes: Cluster, topic: str, tmp_path: Path
) -> None:
    later = Queue(three_nodes.bootstrap, topic, 3, TIMER)
    mails = Queue(three_nodes.bootstrap, f"{topic}-mails", 3)
    jobs = [f"{number}:{number}" for number in range(600)]
    with relaying(later, mails, tmp_path):
        for delay_s, part in enumerate((jobs[:200], jobs[200:400], jobs[400:])):
            run(later, "produce", topic, "--delay", f"{2 * delay_s}s", "--key-separator", ":", *part)
        wait_until("the first copies", PATIENCE_S, lambda: values(mails))
        with kill_and_start(three_nodes, later.leader()):
            wait_until("all copies", PATIENCE_S, lambda: len(set(values(mails))) == len(jobs))
    due_ms = {it.key(): it.timestamp()[1] for it in read(later)}
    assert all(it.key() == it.value() and it.timestamp()[1] >= due_ms[it.key()] for it in read(mails))


def test_a_delay_that_can_not_work_names_the_setting(one_node: Cluster, topic: str) -> None:
    queue = Queue(one_node.bootstrap, topic, config={"message.timestamp.type": "LogAppendTime"})
    for delay in ("10", "-5m", "soon", "99999999w"):
        assert "expected" in run(queue, "produce", topic, "--delay", delay, "job", status=2).stderr
    words = ("produce", topic, "--delay", "30d", "job")
    for setting in ("message.timestamp.type", "message.timestamp.after.max.ms"):
        said = run(queue, *words, status=2).stderr
        assert setting in said
        follow_advice(queue, said)
    before_ms = time.time_ns() // 1_000_000
    run(queue, *words)
    (job,) = read(queue)
    assert before_ms <= job.timestamp()[1] - 30 * 86_400_000 <= time.time() * 1_000

    line = json.dumps({"value": "job", "timestamp": before_ms + 40 * 86_400_000})
    assert "message.timestamp.after.max.ms" in run(queue, "produce", topic, "-f", "json", line, status=1).stderr

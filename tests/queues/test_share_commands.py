"""Chronik's own commands on share groups: consume --share, group describe, reset-offsets, redrive, and doctor."""

import json
import subprocess
from typing import Any

import pytest

from queues.sharing import ACCEPT, REJECT, RELEASE, Member, Queue, kill_and_start
from queues.test_streams_groups import AT_ONCE, Thread
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.harness import server_binary

pytestmark = pytest.mark.chronik_only

DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name"
TAKES_DEAD_LETTERS = "errors.deadletterqueue.group.enable=true"


def command(queue: Queue, *words: object) -> list[str]:
    return [str(server_binary()), "--brokers", queue.bootstrap, *map(str, words)]


def run(queue: Queue, *words: object, status: int | None = 0) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(command(queue, *words), capture_output=True, text=True, timeout=3 * PATIENCE_S)
    assert status in (None, done.returncode), f"{words}: {done.returncode}\n{done.stdout}\n{done.stderr}"
    return done


def ask(queue: Queue, *words: object) -> Any:
    return json.loads(run(queue, "-o", "json", *words).stdout)


def consume(queue: Queue, count: int, *more: str, group: str = "") -> list[dict[str, Any]]:
    words = ["-o", "json", "consume", queue.topic, "--group", group or queue.group, "--share", "-n", count, *more]
    return [json.loads(line) for line in run(queue, *words).stdout.splitlines()]


def read_all(queue: Queue, topic: str) -> list[dict[str, Any]]:
    return [json.loads(line) for line in run(queue, "-o", "json", "consume", topic, "-b", "-e").stdout.splitlines()]


def findings(queue: Queue) -> list[dict[str, Any]]:
    everything = json.loads(run(queue, "-o", "json", "doctor", status=None).stdout)
    return [it for it in everything if it["check"] == "queues" and f" {queue.group} " in it["message"]]


def places(records: list[dict[str, Any]]) -> list[tuple[int, int]]:
    return sorted((it["partition"], it["offset"]) for it in records)


def test_each_record_is_printed_once_and_a_count_takes_no_more(servers: Cluster, topic: str):
    queue = Queue(servers.bootstrap, topic, 3)
    written = queue.fill(2, 20)
    taken = consume(queue, 7) + consume(queue, len(written) - 7)
    assert places(taken) == sorted(written) and {it["delivery_count"] for it in taken} == {1}
    queue.wait_drained()
    assert queue.describe()["members"] == []
    waited = run(queue, "--timeout", "3s", "consume", topic, "-g", queue.group, "--share", "-n", 1, status=1)
    assert "0 arrived" in waited.stderr


def test_a_new_group_begins_where_the_command_says_and_only_once(one_node: Cluster, topic: str):
    queue = Queue(one_node.bootstrap, topic)
    queue.produce(5)
    assert places(consume(queue, 2, "--from-beginning", group=topic)) == [(0, 0), (0, 1)]
    assert places(consume(queue, 1, "--from-beginning", "--acknowledge", "release", group=topic)) == [(0, 2)]
    (again,) = consume(queue, 1, group=topic)
    assert (again["offset"], again["delivery_count"]) == (2, 2)
    assert "--group" in run(queue, "consume", topic, "--share", status=2).stderr
    run(queue, "consume", topic, "-g", f"{topic}-classic", "-b", "-n", 1)
    assert "not a share group" in run(queue, "consume", topic, "-g", f"{topic}-classic", "--share", status=1).stderr


def test_what_nobody_could_read_is_not_acknowledged(one_node: Cluster, topic: str):
    queue = Queue(one_node.bootstrap, topic)
    queue.produce(3)
    words = command(queue, "consume", topic, "-g", queue.group, "--share")
    with subprocess.Popen(words, stdout=subprocess.PIPE) as unread:
        unread.stdout.close()
        assert unread.wait(PATIENCE_S) == 0
    assert [it["delivery_count"] for it in consume(queue, 3)] == [2, 2, 2]


def test_a_member_goes_on_after_the_death_of_its_leader(three_nodes: Cluster, topic: str, tmp_path):
    queue, output = Queue(three_nodes.bootstrap, topic, 3), tmp_path / "printed"
    printed = lambda: {(it["partition"], it["offset"]) for it in map(json.loads, output.read_text().split("\n")[:-1])}
    words = command(queue, "-o", "json", "consume", topic, "-g", queue.group, "--share")
    with output.open("w") as out, subprocess.Popen(words, stdout=out) as member:
        try:
            written = queue.fill(1, 10)
            wait_until("the first records", PATIENCE_S, lambda: printed() == written)
            with kill_and_start(three_nodes, queue.leader()):
                written |= queue.fill(1, 10)
                wait_until("the rest", PATIENCE_S, lambda: member.poll() is not None or printed() == written)
                assert member.poll() is None
                queue.wait_drained()
        finally:
            member.kill()


def test_describe_and_doctor_say_who_holds_the_oldest_record(servers: Cluster, topic: str):
    backoff = {"chronik.share.redelivery.backoff.ms": 60_000, "share.record.lock.duration.ms": 60_000}
    queue = Queue(servers.bootstrap, topic, settings=backoff)
    queue.produce(10)
    member = Member(queue)
    member.take(6)
    assert member.acknowledge((2, 2, ACCEPT), (3, 4, RELEASE)) == 0

    (group,) = ask(queue, "group", "describe", queue.group, "--records")
    (partition,) = group["partitions"]
    assert (group["type"], group["lag"], group["members"][0]["member"]) == ("share", 9, member.id)
    assert [partition[it] for it in ("committed", "end", "held", "delayed", "expired")] == [0, 10, 3, 2, 0]
    assert 0 <= partition["oldest_age_ms"] < 120_000
    assert [(it["first"], it["last"], it["state"], it["attempts"], it["client_id"]) for it in group["records"]] == [
        (0, 1, "held", 1, "queues"),
        (3, 3, "delayed", 1, None),
        (4, 4, "delayed", 1, None),
        (5, 5, "held", 1, "queues"),
    ]
    # Jitter adds up to a fifth to a back-off.
    assert all(0 < it["left_ms"] <= (60_000 if it["state"] == "held" else 72_000) for it in group["records"])
    text = run(queue, "group", "describe", queue.group, "--records").stdout
    assert "OLDEST" in text and "ATTEMPTS" in text and text.count(member.id) == 3
    assert "records" not in ask(queue, "group", "describe", queue.group)[0]
    (finding,) = findings(queue)
    assert f"{topic} [0] offset 0" in finding["message"] and f"member {member.id} (queues at" in finding["message"]
    member.leave()


def test_an_empty_group_is_reset_described_and_deleted(servers: Cluster, topic: str):
    queue = Queue(servers.bootstrap, topic, 2)
    queue.fill(1, 10)
    reset = lambda *words, status=0: run(queue, "group", "reset-offsets", queue.group, *words, status=status)
    reset("--topic", topic, "--to-offset", 4, "--share", "--execute")
    listed = {"group": queue.group, "type": "share", "protocol": "share", "state": "Empty", "lag": 2 * (10 - 4)}
    assert listed | {"deleted_unread": 0} in ask(queue, "group", "list")
    reset("--all-topics", "--to-latest")
    reset("--topic", f"{topic}:1", "--shift-by", 3, "--execute")
    (group,) = ask(queue, "group", "describe", queue.group)
    assert [(it["committed"], it["lag"], it["held"]) for it in group["partitions"]] == [(4, 6, 0), (7, 3, 0)]
    assert all(it["oldest_age_ms"] >= 0 for it in group["partitions"])
    assert "the group has no members" in findings(queue)[0]["message"]
    member = Member(queue)
    assert "Stop its consumers" in reset("--all-topics", "--to-earliest", "--execute", status=1).stderr
    member.leave()
    run(queue, "group", "delete", queue.group)
    assert "GROUP_ID_NOT_FOUND" in run(queue, "group", "describe", queue.group, status=1).stderr


def test_describe_shows_the_tasks_of_a_streams_group(one_node: Cluster, topic: str):
    queue = Queue(one_node.bootstrap, topic, 2, AT_ONCE)
    thread = Thread(queue, "first")
    wait_until("tasks", PATIENCE_S, lambda: thread.beat()["activeTasks"])
    (group,) = ask(queue, "group", "describe", queue.group)
    (member,) = group["members"]
    assert (group["type"], member["process"], member["active"]) == ("streams", "first", ["0_0", "0_1"])
    assert [(it["topic"], it["member"]) for it in group["partitions"]] == [(topic, "first")] * 2
    assert "0_0,0_1" in run(queue, "group", "describe", queue.group).stdout
    assert "is a streams group" in run(queue, "group", "describe", queue.group, "--records", status=2).stderr


def test_doctor_names_dead_letters_that_can_not_be_written(one_node: Cluster, topic: str):
    queue, letters = Queue(one_node.bootstrap, topic), f"dlq.{topic}"
    run(queue, "topic", "create", letters, "--config", TAKES_DEAD_LETTERS)
    queue.configure({DEAD_LETTER_TOPIC: letters})
    run(queue, "topic", "delete", letters)
    queue.produce(2)
    member = Member(queue)
    member.take()
    assert member.acknowledge((0, 1, REJECT)) == 0
    problems = lambda: [it["message"] for it in findings(queue) if it["level"] == "problem"]
    (problem,) = wait_until("a problem", PATIENCE_S, problems)
    assert "can not write its dead letters (2 wait)" in problem and letters in problem
    assert "can not write its dead letters" in run(queue, "group", "describe", queue.group).stdout
    run(queue, "topic", "create", letters, "--config", TAKES_DEAD_LETTERS)
    wait_until("its end", PATIENCE_S, lambda: not problems())
    member.leave()


@pytest.mark.parametrize("has_copies", [False, True])
def test_redrive_copies_each_original_once(servers: Cluster, topic: str, has_copies: bool):
    queue, letters, retry = Queue(servers.bootstrap, topic), f"dlq.{topic}", f"{topic}-retry"
    redrive = lambda *more: ask(queue, "group", "redrive", queue.group, "--to", retry, *more)
    counts = lambda *more: [(it["originals"], it["copies"], it["missing"]) for it in redrive(*more)]
    assert "--from" in run(queue, "group", "redrive", queue.group, "--to", topic, status=2).stderr
    run(queue, "topic", "create", letters, "--config", TAKES_DEAD_LETTERS)
    run(queue, "topic", "create", retry, "--partitions", 1)
    queue.configure({DEAD_LETTER_TOPIC: letters, "errors.deadletterqueue.copy.record.enable": str(has_copies).lower()})
    run(queue, "produce", topic, "--key", "k", "--header", "trace=abc", "a", "b", "c", "d")
    consume(queue, 1)
    consume(queue, 3, "--acknowledge", "reject")
    wait_until("three dead letters", PATIENCE_S, lambda: len(read_all(queue, letters)) == 3)
    doomed = [{"name": topic, "partitions": [{"partitionIndex": 0, "offset": 2}]}]
    queue.ask("DeleteRecords", queue.leader, topics=doomed, timeoutMs=30_000)

    expected = [(2, 1, 0) if has_copies else (2, 0, 1)]
    assert counts() == expected and read_all(queue, retry) == []
    assert counts("--execute") == expected and counts("--execute") == []
    traced = [{"name": "trace", "value": "abc"}]
    copied = [(it["key"], it["value"], it["headers"]) for it in read_all(queue, retry)]
    assert copied[-2:] == [("k", "c", traced), ("k", "d", traced)]
    assert [it[:2] for it in copied[:-2]] == [("k", "b")] * has_copies
    assert counts("--from-beginning") == expected


@pytest.mark.parametrize("clock", ["CreateTime", "LogAppendTime"])
def test_redrive_takes_no_record_of_a_topic_that_was_created_again(one_node: Cluster, topic: str, clock: str):
    letters = f"dlq.{topic}"
    create = lambda: Queue(
        one_node.bootstrap, topic, 1, {DEAD_LETTER_TOPIC: letters}, {"message.timestamp.type": clock}
    )
    queue = create()
    redrive = lambda: ask(queue, "group", "redrive", queue.group, "--to", topic)
    counts = lambda: [(it["originals"], it["missing"]) for it in redrive()]
    run(queue, "topic", "create", letters, "--config", TAKES_DEAD_LETTERS)
    queue.produce([b"rejected"])
    consume(queue, 1, "--acknowledge", "reject")
    assert wait_until("a dead letter", PATIENCE_S, counts) == [(1, 0)]

    run(queue, "topic", "delete", topic)
    queue = create()
    queue.produce([b"accepted"])
    consume(queue, 1)
    assert counts() == [(0, 1)]


def test_redrive_reads_no_topic_but_those_of_the_group(one_node: Cluster, topic: str):
    queue, letters, other = Queue(one_node.bootstrap, topic), f"dlq.{topic}", f"{topic}-other"
    queue.produce(1)
    consume(queue, 1)
    run(queue, "produce", other, "not for this group")
    for group in (queue.group, "another"):
        named = {"topic": other, "partition": 0, "offset": 0, "group": group}
        run(queue, "produce", letters, *(f"--header=__dlq.errors.{key}={it}" for key, it in named.items()), "made up")
    run(queue, "produce", letters, "no dead letter")
    (row,) = ask(queue, "group", "redrive", queue.group, "--from", letters, "--to", topic, "--execute")
    assert (row["originals"], row["copies"]) == (0, 1)
    assert [(it["value"], it["headers"]) for it in consume(queue, 1)] == [("made up", [])]


def test_redrive_refuses_a_mistyped_group_and_takes_a_deleted_one(one_node: Cluster, topic: str):
    queue, letters = Queue(one_node.bootstrap, topic), f"dlq.{topic}"
    named = {"topic": topic, "partition": 0, "offset": 0, "group": f"{queue.group}-deleted"}
    run(queue, "produce", letters, *(f"--header=__dlq.errors.{key}={it}" for key, it in named.items()), "copy")
    words = lambda group: ("group", "redrive", group, "--from", letters, "--to", topic, "--execute")
    assert "No share group has this name" in run(queue, *words(f"{queue.group}-typo"), status=1).stderr
    assert f"{queue.group}-typo.redrive" not in run(queue, "group", "list").stdout
    assert [it["copies"] for it in ask(queue, *words(named["group"]))] == [1]
    assert ask(queue, *words(named["group"])) == []


def test_a_dry_run_with_share_refuses_a_consumer_group(one_node: Cluster, topic: str):
    queue = Queue(one_node.bootstrap, topic)
    reset = ("group", "reset-offsets", queue.group, "--topic", topic, "--to-earliest")
    run(queue, *reset, "--share")
    run(queue, *reset, "--execute")
    for more in ([], ["--execute"]):
        assert "is a classic group" in run(queue, *reset, "--share", *more, status=2).stderr

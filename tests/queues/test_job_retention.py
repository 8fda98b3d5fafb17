"""Retention and compaction spare a job until it has been due for the whole retention."""

import json
import random
import time
from pathlib import Path

import pytest

from queues.conftest import QUICK
from queues.jobs import ANY_TIME, DELAY, HOUR_MS, finish, get, jobs
from queues.sharing import RELEASE, Member, Queue
from queues.test_dead_letters import AGREES, read
from queues.test_delay import log_start
from queues.test_redrive import give_up, redrive
from queues.test_share_commands import run
from remote.remotes import wait_stopped_with, wait_uploaded, with_bucket
from support.batches import batch_of, now_ms
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until, watch
from support.harness import SMALL_JOURNAL

pytestmark = pytest.mark.chronik_only

BACKOFF = "chronik.share.redelivery.backoff.ms"
COPIES = "errors.deadletterqueue.copy.record.enable"
DAY_MS = 24 * HOUR_MS
EAGER = SMALL_JOURNAL | QUICK | {"log.retention.check.interval.ms": "50", "log.cleaner.backoff.ms": "50"}
# Each batch with a later timestamp begins a segment.
KEEPS_ALL: dict[str, object] = {"retention.ms": -1, "segment.ms": 1, "min.cleanable.dirty.ratio": 0}


def begin(queue: Queue, offset: int = 0) -> None:
    """Makes the group read the topic, without a member."""
    words = ("--share", "--topic", queue.topic, "--to-offset", offset, "--execute")
    run(queue, "group", "reset-offsets", queue.group, *words)


def limit(queue: Queue, setting: str) -> None:
    run(queue, "config", "set", "--topic", queue.topic, setting, "--yes")


def test_retention_counts_from_the_due_time_without_a_member(cluster: Cluster, topic: str) -> None:
    cluster.start(EAGER)
    queue, now = Queue(cluster.bootstrap, topic, settings={DELAY: 30 * DAY_MS}, config=KEEPS_ALL), now_ms()
    other = Queue(cluster.bootstrap, f"{topic}-other", config=KEEPS_ALL)
    for it in (queue, other):
        it.append(jobs([now - 38 * DAY_MS]))
        it.append(jobs([now - 8 * DAY_MS] * 10))
    begin(queue)

    for it in (queue, other):
        limit(it, f"retention.ms={7 * DAY_MS}")

    assert watch("the retention", lambda: log_start(queue), bool) == 1
    wait_until("the retention of a topic that the group does not read", PATIENCE_S, lambda: log_start(other) == 11)
    queue.configure({DELAY: 7 * DAY_MS})
    assert finish(Member(queue), 10) == list(range(1, 11))
    wait_until("the retention of finished jobs", PATIENCE_S, lambda: log_start(queue) == 11)


def let_retention_pass(queue: Queue) -> None:
    """Returns when retention has taken the first record. That check has decided on all closed segments."""
    queue.append(jobs([now_ms()]))
    limit(queue, f"retention.ms={7 * DAY_MS}")
    wait_until("the retention", PATIENCE_S, lambda: log_start(queue))


@pytest.mark.parametrize("delay_ms", [0, -1])
def test_retention_counts_from_the_time_when_a_delay_was_shortened(start_broker, topic: str, delay_ms: int) -> None:
    queue = Queue(start_broker(EAGER).bootstrap, topic, settings={DELAY: 30 * DAY_MS}, config=KEEPS_ALL)
    queue.append(jobs([now_ms() - 38 * DAY_MS]))
    queue.append(jobs([now_ms() - 8 * DAY_MS] * 10))
    begin(queue)

    queue.configure({DELAY: delay_ms})
    let_retention_pass(queue)

    assert log_start(queue) == 1 and finish(Member(queue), 11) == list(range(1, 12))
    wait_until("the retention of finished jobs", PATIENCE_S, lambda: log_start(queue) == 11)


@pytest.mark.parametrize(("delay_ms", "later_ms"), [(0, DAY_MS), (-1, DAY_MS), (-1, 0)])
def test_retention_does_not_count_back_offs(start_broker, topic: str, delay_ms: int, later_ms: int) -> None:
    settings: dict[str, object] = {DELAY: delay_ms, BACKOFF: DAY_MS}
    queue = Queue(start_broker(EAGER).bootstrap, topic, settings=settings, config=KEEPS_ALL)
    # Four back-offs take up to 18 days.
    for age_days in (26, 24):
        queue.append(jobs([now_ms() - age_days * DAY_MS]))
    member = Member(queue)
    assert list(get(member)) == [0, 1] and member.acknowledge((0, 1, RELEASE)) == 0
    queue.configure({BACKOFF: later_ms})

    let_retention_pass(queue)

    assert log_start(queue) == 1


@pytest.mark.parametrize("are_uploads_stopped", [False, True])
def test_retention_spares_the_jobs_of_a_topic_that_is_created_again(
    start_broker, topic: str, tmp_path: Path, are_uploads_stopped: bool
) -> None:
    at = start_broker(with_bucket(tmp_path) | EAGER).bootstrap
    if are_uploads_stopped:
        owner = start_broker(with_bucket(tmp_path)).bootstrap
        Queue(owner, "tiered", config={"remote.storage.enable": "true"}).produce(1)
        wait_uploaded(owner, "tiered", is_evicted=False)
        Queue(at, "tiered", config={"remote.storage.enable": "true"}).produce(1)
        wait_stopped_with(at, "tiered storage is stopped")
    queue = Queue(at, topic, settings={DELAY: 30 * DAY_MS})
    begin(queue)
    run(queue, "topic", "delete", topic)
    queue, other = (Queue(at, name, config=KEEPS_ALL) for name in (topic, f"{topic}-other"))

    for it in (queue, other):
        it.append(jobs([now_ms() - 8 * DAY_MS]))
        limit(it, f"retention.ms={7 * DAY_MS}")

    wait_until("the retention of a topic that the group does not read", PATIENCE_S, lambda: log_start(other))
    assert log_start(queue) == 0


def test_retention_spares_the_jobs_of_a_topic_that_is_restored_without_its_group(
    start_broker, topic: str, tmp_path: Path
) -> None:
    at = start_broker(EAGER).bootstrap
    queue, other = (Queue(at, name, config=KEEPS_ALL) for name in (topic, f"{topic}-other"))
    for it in (queue, other):
        it.append(jobs([now_ms() - 8 * DAY_MS]))
    run(queue, "backup", "create", tmp_path)
    queue.configure({DELAY: 30 * DAY_MS})
    begin(queue)
    run(queue, "topic", "delete", topic)
    run(queue, "backup", "restore", tmp_path, "--topic", topic)

    for it in (queue, other):
        limit(it, f"retention.ms={7 * DAY_MS}")

    wait_until("the retention of a topic that the group does not read", PATIENCE_S, lambda: log_start(other))
    assert log_start(queue) == 0


@pytest.mark.parametrize("copies", [True, False], ids=["too-large", "no-copies"])
def test_retention_spares_a_job_whose_dead_letter_has_no_copy(start_broker, topic: str, copies: bool) -> None:
    broker = start_broker(EAGER)
    settings = {DELAY: 30 * DAY_MS, "share.delivery.count.limit": 2}
    settings |= {"errors.deadletterqueue.topic.name": f"dlq.{topic}", COPIES: str(copies).lower()}
    letters = Queue(broker.bootstrap, f"dlq.{topic}", config=AGREES)
    queue = Queue(broker.bootstrap, topic, settings=settings, config=KEEPS_ALL)
    queue.append(jobs([now_ms() - 38 * DAY_MS]))
    # It fits into its topic, and with the headers of a dead letter into none.
    queue.append(batch_of([random.Random(1).randbytes(1_048_500)], first_timestamp=now_ms() - 31 * DAY_MS))
    give_up(queue, 2)
    queue.wait_drained()
    assert read(letters)[-1].value() is None

    let_retention_pass(queue)
    # The first check does not know yet that the group has finished.
    time.sleep(0.5)

    assert log_start(queue) == 1 and redrive(queue) == 1


@pytest.mark.parametrize("setting", ["retention.bytes=1", "cleanup.policy=compact"])
def test_size_and_compaction_wait_for_the_group(start_broker, topic: str, setting: str) -> None:
    broker = start_broker(EAGER)
    queue, now = Queue(broker.bootstrap, topic, settings={DELAY: DAY_MS}, config=KEEPS_ALL), now_ms()
    for age_ms in (5, 4, 3, 2, 1):
        queue.append(jobs([now - age_ms * 60_000] * 2, [b"key"] * 2))
    begin(queue, 4)

    limit(queue, setting)

    first_offset = lambda: read(queue)[0].offset() if "compact" in setting else log_start(queue)
    # Compaction keeps the last record of those that it may take.
    assert watch("the cleanup", first_offset, bool) in (3, 4)
    said = [it["message"] for it in json.loads(run(queue, "-o", "json", "doctor", status=None).stdout)]
    assert any(f"of {topic} [0] waits at offset 4 for share group {queue.group}" in it for it in said), said
    queue.configure({DELAY: 0})
    assert finish(Member(queue), 6) == list(range(4, 10))
    wait_until("the cleanup of finished jobs", PATIENCE_S, lambda: first_offset() >= 7)


def test_doctor_names_the_job_of_a_group_with_a_back_off_that_size_waits_for(one_node: Cluster, topic: str) -> None:
    queue = Queue(one_node.bootstrap, topic, settings={BACKOFF: DAY_MS}, config={"retention.bytes": 1})
    queue.append(jobs([now_ms()]))
    begin(queue)
    assert f"waits at offset 0 for share group {queue.group}" in run(queue, "-o", "json", "doctor", status=None).stdout


def test_doctor_names_the_record_that_holds_up_retention(one_node: Cluster, topic: str) -> None:
    queue = Queue(one_node.bootstrap, topic, settings={DELAY: 0}, config=ANY_TIME | {"retention.ms": 2_000})
    queue.append(jobs([now_ms() + 365 * DAY_MS]))
    queue.append(jobs([now_ms() - HOUR_MS] * 800))
    finish(Member(queue), 800)
    run(queue, "group", "cancel", queue.group, "--topic", topic, "--partition", 0, "--offsets", 0, "--execute")
    found = json.loads(run(queue, "-o", "json", "doctor", status=None).stdout)
    (finding,) = [it for it in found if it["message"].startswith(f"{topic} [0] offset 0 has a timestamp")]
    assert finding["level"] == "warning" and "topic delete-records" in finding["advice"]

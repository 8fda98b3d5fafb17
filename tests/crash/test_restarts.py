"""A server killed again and again as soon as it runs, or before: it listens again in time, every time.

The directory holds many topics and groups, so that there is something to open at each start, and clients knock all the
while. CHRONIK_RESTARTS is the number of kills; 200 is the full length.
"""

import os
import random
import time
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic

from crash.load import PROPERTIES, Load
from crash.senders import IDEMPOTENT, UNASKED
from groups.asking import Asker, wait_for_coordinators
from groups.protocol import NONE, Identity
from support.admin import ADMIN_DEADLINE_S, admin, create_topic, delete_topic
from support.deadline import Deadline, wait_until
from support.harness import Broker

pytestmark = pytest.mark.chronik_only

RESTARTS = int(os.environ.get("CHRONIK_RESTARTS", "20"))
SEED = int(os.environ.get("CHRONIK_SEED", "1"))
TOPICS = 150
GROUPS = 60
PARTITIONS_EACH = 2
SHORTEST_S, LONGEST_S = 0.01, 0.3
LISTENING_LIMIT_S = 5.0


def test_a_killed_server_listens_again(start_broker, topic: str, record_property):
    chance = random.Random(SEED)
    broker = start_broker(PROPERTIES)
    topics = fill(broker, topic)
    waits = []
    with Load(broker, topic, kinds=(IDEMPOTENT, UNASKED)) as load:
        load.wait_for_work()
        for _ in range(RESTARTS):
            broker.kill9()
            if chance.random() < 0.5:
                # Dies before or while it recovers, or at its first requests.
                broker.spawn()
                live(load, chance)
                broker.kill9()
            broker.ready_deadline_s = LISTENING_LIMIT_S
            waits.append(broker.start())
            live(load, chance)
        load.finish()
    check_filled(broker, topics)
    record_property(
        f"{RESTARTS} restarts",
        f"listening after {max(waits) * 1000:.0f} ms at most, {sum(waits) / len(waits) * 1000:.0f} on average",
    )


def test_what_is_removed_after_a_kill_takes_no_space(start_broker, topic: str):
    broker = start_broker()
    create_topic(broker.bootstrap, topic)
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    for _ in range(100):
        producer.produce(topic, value=b"x" * 10_000)
    assert producer.flush(ADMIN_DEADLINE_S) == 0
    broker.kill9()
    broker.start()
    delete_topic(broker.bootstrap, topic)
    removed = lambda: not list(broker.data_dir.glob(f"topics/{topic}-*/*.log"))
    wait_until("the segments to be removed", ADMIN_DEADLINE_S, removed)

    def open_files() -> list[str]:
        links = Path(f"/proc/{broker.pid}/fd").iterdir()
        return [str(link.readlink()) for link in links if link.is_symlink()]

    gone = lambda: not any(name.endswith(".log (deleted)") for name in open_files())
    wait_until("removed segments to be closed", ADMIN_DEADLINE_S, gone)


def live(load: Load, chance: random.Random) -> None:
    """Lets the server run for a short time."""
    began, seconds = time.monotonic(), chance.uniform(SHORTEST_S, LONGEST_S)
    over = Deadline(seconds)
    load.wait_for("a random moment", over.expired)
    assert time.monotonic() - began >= seconds


def fill(broker: Broker, prefix: str) -> list[str]:
    """Many topics, and many groups that have committed an offset of each one's own."""
    topics = [f"{prefix}-{number}" for number in range(TOPICS)]
    client = admin(broker.bootstrap)
    made = client.create_topics([NewTopic(name, PARTITIONS_EACH, 1) for name in topics])
    for future in made.values():
        future.result(ADMIN_DEADLINE_S)
    wait_for_coordinators(broker.port, groups())
    with Asker(broker.port) as asker:
        for number, group in enumerate(groups()):
            assert asker.commit(Identity(group), topics[number], {0: number, 1: number}) == {0: NONE, 1: NONE}
    return topics


def check_filled(broker: Broker, topics: list[str]) -> None:
    """All topics are there, and what the groups committed."""
    assert set(topics) <= set(admin(broker.bootstrap).list_topics(timeout=ADMIN_DEADLINE_S).topics)
    with Asker(broker.port) as asker:
        for number, group in enumerate(groups()):
            assert asker.fetch(group, topics[number], PARTITIONS_EACH) == (NONE, {0: number, 1: number})


def groups() -> list[str]:
    return [f"group-{number}" for number in range(GROUPS)]

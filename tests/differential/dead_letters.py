"""What a broker does with the records that a share group gives up (KIP-1191)."""

import time
from typing import Any

from queues.sharing import ACCEPT, REJECT, RELEASE, Member, Queue
from queues.test_dead_letters import AGREES, read
from support.commands import json_of, output_of
from support.harness import Broker

AUTO_CREATE = "errors.deadletterqueue.auto.create.topics.enable"
# Each server words the message in its own way.
MESSAGE = "__dlq.errors.message"
ONLY_CHRONIKS = ("__dlq.errors.timestamp", "own")


def observe(broker: Broker) -> dict[str, Any]:
    """The dead letters with and without a copy of their records, and the topic that the broker creates for some."""
    Queue(broker.bootstrap, "dlq.copied", 2, config=AGREES)
    output_of(broker.bootstrap, "config", "set", "--broker-default", f"{AUTO_CREATE}=true")
    copied, bare = _give_up(broker, "copied", "true", 2), _give_up(broker, "bare", "false", 1)
    settings = json_of(broker.bootstrap, "config", "get", "--topic", "dlq.bare")
    return {
        "copied": copied,
        "bare": bare,
        "set": {it["key"]: it["value"] for it in settings if it["source"] == "topic"},
    }


def _give_up(broker: Broker, topic: str, copies: str, letter_partitions: int) -> list[Any]:
    """Of each of three partitions, a member rejects one record, and releases another until it is exhausted."""
    own = {"errors.deadletterqueue.topic.name": f"dlq.{topic}", "errors.deadletterqueue.copy.record.enable": copies}
    queue = Queue(broker.bootstrap, topic, 3, {**own, "share.delivery.count.limit": 2})
    for partition in range(3):
        place = (f"--partition={partition}", "--key=k", "--header=own=header")
        output_of(broker.bootstrap, "produce", topic, *place, input="good\nrejected\nexhausted\n")
        member = Member(queue, partition)
        assert member.take() == [(0, 2, 1)]
        assert member.acknowledge((0, 2, [ACCEPT, REJECT, RELEASE])) == 0
        assert member.take() == [(2, 2, 2)]
        assert member.acknowledge((2, 2, RELEASE)) == 0
        member.leave()
    queue.wait_drained()
    found = []
    for letter in read(Queue(broker.bootstrap, f"dlq.{topic}", letter_partitions)):
        headers = [(name, name == MESSAGE or value) for name, value in letter.headers() if name not in ONLY_CHRONIKS]
        is_recent = abs(letter.timestamp()[1] / 1_000 - time.time()) < 3_600
        found.append((headers, letter.partition(), letter.key(), letter.value(), is_recent))
    assert len(found) == 6, found
    return sorted(found)

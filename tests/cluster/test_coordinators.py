"""Groups keep their members and their offsets while their coordinator is killed, stopped, and comes back."""

from collections.abc import Callable
from contextlib import ExitStack, closing
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition

from groups import protocol
from groups.asking import Asker
from support.clusters import Cluster
from support.codes import NO_COORDINATOR, REBALANCING, final_code
from support.deadline import PATIENCE_S, wait_until
from support.nodes import Node
from support.producing import UNHEARD

pytestmark = pytest.mark.chronik_only

OFFSETS = "__consumer_offsets"
PARTITIONS = 4
ANSWER_DEADLINE_S = 300
SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.heartbeat.interval.ms": "200",
    "group.consumer.min.heartbeat.interval.ms": "200",
}
PROTOCOLS = {"classic": {"heartbeat.interval.ms": 200, "session.timeout.ms": 120_000}, "consumer": {}}
# With these a commit is tried again. Any other error means that the coordinator does not know the member.
AWAY = NO_COORDINATOR | {KafkaError._WAIT_COORD, KafkaError._TRANSPORT, KafkaError._TIMED_OUT}
AWAY |= {KafkaError._TIMED_OUT_QUEUE, KafkaError._DESTROY_BROKER}


class Member:
    """A librdkafka consumer in the group that is named after its protocol."""

    def __init__(self, cluster: Cluster, group: str):
        config = {"bootstrap.servers": cluster.bootstrap, "group.id": group, "group.protocol": group}
        config |= {"enable.auto.commit": False, "reconnect.backoff.max.ms": 100, "logger": UNHEARD}
        self.consumer = Consumer(config | PROTOCOLS[group])
        self.rebalances = 0
        self.consumer.subscribe(["t"], on_assign=self._note, on_revoke=self._note, on_lost=self._note)

    def owned(self) -> list[int]:
        return sorted(one.partition for one in self.consumer.assignment())

    def state(self) -> tuple[str, list[int], int]:
        return self.consumer.memberid(), self.owned(), self.rebalances

    def commits(self, offset: int, again: frozenset[int] = AWAY) -> bool:
        offsets = [TopicPartition("t", index, offset) for index in self.owned()]
        try:
            errors = [one.error for one in self.consumer.commit(offsets=offsets, asynchronous=False) if one.error]
        except KafkaException as failure:
            errors = [failure.args[0]]
        assert all(error.code() in again for error in errors), errors
        return not errors

    def _note(self, _consumer: Consumer, partitions: list[TopicPartition]) -> None:
        self.rebalances += bool(partitions)


def poll_until(what: str, members: list[Member], holds: Callable[[Member], bool]) -> None:
    def holds_for_all() -> bool:
        for member in members:
            member.consumer.poll(0)
        return all(map(holds, members))

    wait_until(what, PATIENCE_S, holds_for_all)


def ask(cluster: Cluster, question: Callable[[Asker], Any]) -> Any:
    """The answer of whichever node coordinates now. Its item 0 is the error."""

    def answered() -> Any:
        with Asker(cluster.leader(OFFSETS).port, ANSWER_DEADLINE_S) as asker:
            answer = question(asker)
        return None if answer[0] in NO_COORDINATOR else answer

    return wait_until("a coordinator", PATIENCE_S, answered)


def committed(cluster: Cluster, group: str) -> dict[int, int]:
    return ask(cluster, lambda asker: asker.fetch(group, "t", PARTITIONS))[1]


@pytest.mark.parametrize("end", [Node.kill9, Node.stop], ids=["killed", "stopped"])
def test_groups_of_both_protocols_outlive_their_coordinator(cluster: Cluster, end: Callable[[Node], None]):
    cluster.start(SETTINGS)
    cluster.create_topic("t", PARTITIONS)
    with ExitStack() as stack:
        members = [Member(cluster, group) for group in [*PROTOCOLS] * 2]
        for member in members:
            stack.enter_context(closing(member.consumer))
        poll_until(
            "even shares",
            members,
            lambda one: len(one.owned()) == 2 and one.commits(0, AWAY | REBALANCING | {KafkaError._ASSIGNMENT_LOST}),
        )
        settled = [member.state() for member in members]

        def check(offset: int) -> None:
            for group in PROTOCOLS:
                assert committed(cluster, group) == dict.fromkeys(range(PARTITIONS), offset - 1), group
            poll_until("commits", members, lambda one: one.commits(offset))
            assert [member.state() for member in members] == settled

        for offset in (1, 3):
            cluster.wait_healed(OFFSETS)
            end(cluster.leader(OFFSETS))
            check(offset)
            # The preferred leader takes the groups back, and loads them from its disk.
            cluster.start()
            cluster.wait_healed(OFFSETS)
            check(offset + 1)

        # Members come, and do not go: librdkafka does not say that it leaves while it looks for its coordinator.
        for group in [*PROTOCOLS] * 2:
            members.append(Member(cluster, group))
            stack.enter_context(closing(members[-1].consumer))
        poll_until("a rebalance by the last coordinator", members, lambda one: len(one.owned()) == 1)


@pytest.mark.gate
def test_a_coordinator_without_followers_commits_nothing_and_goes_on_when_they_are_back(cluster: Cluster):
    cluster.start(SETTINGS | {"offsets.commit.timeout.ms": "500"})
    cluster.create_topic("t", PARTITIONS)
    with Asker(cluster.nodes[0].port, ANSWER_DEADLINE_S) as asker:
        assert final_code(lambda: asker.find_coordinator("g"), PATIENCE_S) == protocol.NONE
    cluster.wait_healed(OFFSETS)
    outsider = protocol.Identity("g")
    coordinator = cluster.leader(OFFSETS)
    for node in cluster.others(coordinator):
        node.kill9()
    with Asker(coordinator.port, ANSWER_DEADLINE_S) as asker:
        assert asker.commit(outsider, "t", {0: 1})[0] in NO_COORDINATOR

    cluster.start()
    assert ask(cluster, lambda asker: asker.commit(outsider, "t", {0: 2})) == {0: protocol.NONE}
    assert committed(cluster, "g") == {0: 2}

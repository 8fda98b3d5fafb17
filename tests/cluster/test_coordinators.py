"""Groups keep their members and their offsets while their coordinator is killed, stopped, and comes back."""

from collections.abc import Callable
from contextlib import ExitStack, closing

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition

from cluster.crowds import call, connect
from groups import protocol
from support import wire
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.nodes import Node
from support.producing import UNHEARD

pytestmark = pytest.mark.chronik_only

OFFSETS = "__consumer_offsets"
PARTITIONS = 4
SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.heartbeat.interval.ms": "200",
    "group.consumer.min.heartbeat.interval.ms": "200",
}
PROTOCOLS = {"classic": {"heartbeat.interval.ms": 200, "session.timeout.ms": 120_000}, "consumer": {}}
# With these a commit is tried again. Any other error means that the coordinator does not know the member.
AWAY = protocol.AWAY | {KafkaError._WAIT_COORD, KafkaError._TRANSPORT, KafkaError._TIMED_OUT}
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

    def commits(self, offset: int, may_fail: bool = False) -> bool:
        offsets = [TopicPartition("t", index, offset) for index in self.owned()]
        try:
            errors = [one.error for one in self.consumer.commit(offsets=offsets, asynchronous=False) if one.error]
        except KafkaException as failure:
            errors = [failure.args[0]]
        assert may_fail or all(error.code() in AWAY for error in errors), errors
        return not errors

    def _note(self, _consumer: Consumer, partitions: list[TopicPartition]) -> None:
        self.rebalances += bool(partitions)


def poll_until(what: str, members: list[Member], holds: Callable[[Member], bool]) -> None:
    def holds_for_all() -> bool:
        for member in members:
            member.consumer.poll(0)
        return all(map(holds, members))

    wait_until(what, PATIENCE_S, holds_for_all)


def ask(cluster: Cluster, api: tuple[int, int], body: bytes, parse: Callable[[bytes], tuple]) -> tuple:
    """The answer of whichever node coordinates now. `parse` gives the error first."""

    def answered() -> tuple | None:
        with connect(cluster.leader(OFFSETS)) as connection:
            answer = parse(call(connection, *api, body))
        return None if answer[0] in protocol.AWAY else answer

    return wait_until("a coordinator", PATIENCE_S, answered)


def committed(cluster: Cluster, group: str) -> dict[int, int]:
    api = (wire.OFFSET_FETCH, protocol.FETCH_VERSION)
    return ask(cluster, api, protocol.fetch(group, "t", PARTITIONS), protocol.parse_fetch)[1]


@pytest.mark.parametrize("end", [Node.kill9, Node.stop], ids=["killed", "stopped"])
def test_groups_of_both_protocols_outlive_their_coordinator(cluster: Cluster, end: Callable[[Node], None]):
    cluster.start(SETTINGS)
    cluster.create_topic("t", PARTITIONS)
    with ExitStack() as stack:
        members = [Member(cluster, group) for group in [*PROTOCOLS] * 2]
        for member in members:
            stack.enter_context(closing(member.consumer))
        poll_until("even shares", members, lambda one: len(one.owned()) == 2 and one.commits(0, may_fail=True))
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
    with connect(cluster.nodes[0]) as connection:
        find = (wire.FIND_COORDINATOR, protocol.FIND_COORDINATOR_VERSION, protocol.find_coordinator("g"))
        wait_until("a coordinator", PATIENCE_S, lambda: not protocol.parse_find_coordinator(call(connection, *find)))
    cluster.wait_healed(OFFSETS)
    api = (wire.OFFSET_COMMIT, protocol.COMMIT_VERSION)
    commit = lambda offset: protocol.commit(protocol.Identity("g"), "t", {0: offset})
    coordinator = cluster.leader(OFFSETS)
    for node in cluster.others(coordinator):
        node.kill9()
    with connect(coordinator) as connection:
        assert protocol.parse_commit(call(connection, *api, commit(1)))[0] in protocol.AWAY

    cluster.start()
    assert ask(cluster, api, commit(2), lambda body: (protocol.parse_commit(body)[0],)) == (protocol.NONE,)
    assert committed(cluster, "g") == {0: 2}

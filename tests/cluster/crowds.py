"""Thousands of partitions and groups, by hand-written requests: a library for each would need the whole machine."""

import struct
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from itertools import count

from kafka.record.memory_records import MemoryRecordsBuilder

from groups import protocol
from groups.fleet import allow_files
from support import wire
from support.clusters import Cluster
from support.codes import UNDECIDED
from support.deadline import Deadline
from support.nodes import Node
from support.wire import array, nullable_bytes, string

CREATE_TOPICS = 19
# Version 4: throttle, brokers, cluster id, controller, topics with their partitions.
METADATA = ["i", ["i", "s", "i", "s"], "s", "i", ["h", "s", "b", ["h", "i", "i", ["i"], ["i"]]]]
PATIENCE_S = 300
# What client libraries wait before they try again.
BACKOFF_S = 0.1
TOPIC_ALREADY_EXISTS = 36

# Topic and partition.
Place = tuple[str, int]


def connect(node: Node) -> wire.Connection:
    return wire.Connection(node.port, PATIENCE_S)


def call(connection: wire.Connection, api_key: int, version: int, body: bytes) -> bytes:
    connection.send(api_key, version, 1, body)
    return connection.receive()[1]


def retry(what: str, items: Iterable, attempt: Callable[[list], Iterable]) -> None:
    """Calls `attempt` with the items that are left, until it has returned each of them as done."""
    deadline, left = Deadline(PATIENCE_S), set(items)
    while left := left - set(attempt(sorted(left))):
        deadline.check(f"{what}: {len(left)} are left, such as {min(left)}")
        time.sleep(BACKOFF_S)


def create_topics(connection: wire.Connection, names: list[str], partitions: int) -> None:
    """One request for topics with three replicas."""

    def attempt(left: list[str]) -> list[str]:
        topics = array(string(name) + struct.pack(">ihii", partitions, 3, 0, 0) for name in left)
        answer = call(connection, CREATE_TOPICS, 4, topics + struct.pack(">i?", PATIENCE_S * 1_000, False))
        _throttle, rows = wire.decode(["i", ["s", "h", "s"]], answer)
        for name, error, message in rows:
            assert error in {0, TOPIC_ALREADY_EXISTS, *UNDECIDED}, f"{name}: error {error}, {message}"
        return [name for name, error, _message in rows if error not in UNDECIDED]

    retry("new topics", names, attempt)


def states(node: Node, places: Iterable[Place]) -> dict[Place, tuple[int, int]]:
    """Leader and size of the ISR of each partition of these topics, as far as the node knows them."""
    names = array(string(name) for name in {name for name, _index in places})
    with connect(node) as connection:
        *_, topics = wire.decode(METADATA, call(connection, wire.METADATA, 4, names + b"\0"))
    return {(name, row[1]): (row[2], len(row[4])) for _error, name, _internal, rows in topics for row in rows}


def wait_in_sync(cluster: Cluster, places: list[Place]) -> None:
    in_sync = lambda left: [place for place, (_leader, isr) in states(cluster.running()[0], left).items() if isr == 3]
    retry("three replicas in sync", places, in_sync)


def send_records(connection: wire.Connection, places: list[Place]) -> None:
    """One Produce with acks=all, and a record of 256 bytes for each partition."""
    builder = MemoryRecordsBuilder(magic=2, compression_type=0, batch_size=1 << 10)
    builder.append(None, None, bytes(256))
    builder.close()
    batch, topics = nullable_bytes(bytes(builder.buffer())), defaultdict(list)
    for name, index in places:
        topics[name].append(struct.pack(">i", index) + batch)
    body = string(None) + struct.pack(">hi", -1, 30_000)
    connection.send(wire.PRODUCE, 3, 1, body + array(string(name) + array(rows) for name, rows in topics.items()))


def acknowledged(connection: wire.Connection) -> dict[Place, int]:
    """The offsets that a Produce has got."""
    topics, _throttle = wire.decode([["s", ["i", "h", "q", "q"]], "i"], connection.receive()[1])
    return {(name, index): offset for name, rows in topics for index, error, offset, _time in rows if not error}


def write_to_all(cluster: Cluster, places: list[Place]) -> dict[Place, int]:
    """Returns when each partition has acknowledged a record with acks=all, with the offsets."""
    offsets = {}

    def attempt(left: list[Place]) -> dict[Place, int]:
        known = states(cluster.running()[0], left)
        with ExitStack() as stack:
            asked = []
            for node in cluster.running():
                if led := [place for place in left if place in known and known[place][0] == node.node_id]:
                    asked.append(stack.enter_context(connect(node)))
                    send_records(asked[-1], led)
            for connection in asked:
                offsets.update(acknowledged(connection))
        return offsets

    retry("acknowledgements", places, attempt)
    return offsets


class Groups:
    """Classic groups of one member each, all with the same coordinator. Each member has a connection to every node.

    A member never joins again: any answer but "the coordinator is away" fails.
    """

    def __init__(self, cluster: Cluster, coordinator: Node, size: int, topic: str):
        allow_files(3 * size + 200)
        self._cluster, self._topic = cluster, topic
        self._members: dict[str, protocol.Identity] = {}
        self._connections: dict[tuple[str, int], wire.Connection] = {}
        deadline, names = Deadline(PATIENCE_S), (f"group-{number}" for number in count())
        with connect(coordinator) as connection:
            while len(self._members) < size:
                deadline.check(f"groups on node {coordinator.node_id}")
                group = next(names)
                self._find(connection, group)
                found = self._found(connection)
                if found == coordinator.node_id:
                    self._members[group] = protocol.Identity(group)
                    self._connections |= {(group, node.node_id): connect(node) for node in cluster.nodes}
                elif found < 0:
                    time.sleep(BACKOFF_S)

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()

    def join(self) -> None:
        def joined(group: str, body: bytes) -> int:
            answer = protocol.parse_join(body)
            if answer.error in (protocol.NONE, protocol.MEMBER_ID_REQUIRED):
                self._members[group] = protocol.Identity(group, answer.generation, answer.member)
                return protocol.NONE
            return answer.error

        join = lambda who: protocol.join(who.group, who.member, protocol_type="crowd", session_timeout_ms=300_000)
        # The first answer has only the member's id.
        for _ in range(2):
            self._ask_all((wire.JOIN_GROUP, protocol.JOIN_VERSION), join, joined)
        sync = lambda who: protocol.sync(who, {who.member: b"all"})
        self._ask_all((wire.SYNC_GROUP, protocol.SYNC_VERSION), sync, lambda _, body: protocol.parse_sync(body)[0])

    def commit(self, partition: int, offset: int) -> None:
        """Every member commits in the generation that it joined."""
        commit = lambda who: protocol.commit(who, self._topic, {partition: offset})
        error = lambda _, body: protocol.parse_commit(body)[partition]
        self._ask_all((wire.OFFSET_COMMIT, protocol.COMMIT_VERSION), commit, error)

    def check(self, expected: dict[int, int]) -> None:
        """Every group has these offsets."""

        def fetched(group: str, body: bytes) -> int:
            error, offsets = protocol.parse_fetch(body)
            assert error or offsets == expected, f"{group} has {offsets}"
            return error

        fetch = lambda who: protocol.fetch(who.group, self._topic, len(expected))
        self._ask_all((wire.OFFSET_FETCH, protocol.FETCH_VERSION), fetch, fetched)

    def _ask_all(self, api: tuple[int, int], request: Callable, error_of: Callable[[str, bytes], int]) -> None:
        alive = [node.node_id for node in self._cluster.running()]

        def attempt(left: list[str]) -> list[str]:
            for group in left:
                self._find(self._connections[group, alive[0]], group)
            found = {group: self._found(self._connections[group, alive[0]]) for group in left}
            asked = {group: self._connections[group, node] for group, node in found.items() if node in alive}
            for group, connection in asked.items():
                connection.send(*api, 1, request(self._members[group]))
            errors = {group: error_of(group, connection.receive()[1]) for group, connection in asked.items()}
            for group, error in errors.items():
                assert not error or error in protocol.AWAY, f"{group}: error {error} for API {api[0]}"
            return [group for group, error in errors.items() if not error]

        retry(f"answers to API {api[0]}", self._members, attempt)

    @staticmethod
    def _find(connection: wire.Connection, group: str) -> None:
        connection.send(wire.FIND_COORDINATOR, protocol.FIND_COORDINATOR_VERSION, 1, protocol.find_coordinator(group))

    @staticmethod
    def _found(connection: wire.Connection) -> int:
        """The coordinator's node id, or -1."""
        return wire.decode("ihsisi", connection.receive()[1])[3]

"""The transactional ids that Flink's exactly-once sink leaves behind: one for each checkpoint of each subtask.

16 subtasks with a checkpoint every 10 s have 970,000 ids when the first one expires. Pipelined requests make them
quickly, on Chronik or Kafka.
"""

import struct
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack
from functools import lru_cache

from support import raw, wire
from support.batches import TRANSACTIONAL, batch_of
from support.clusters import METADATA
from support.codes import MOVING, final_code
from support.deadline import PATIENCE_S, POLL_INTERVAL_S, Deadline

INIT_PRODUCER_ID, ADD_PARTITIONS_TO_TXN, END_TXN, LIST_TRANSACTIONS = 22, 24, 26, 66
CONCURRENT_TRANSACTIONS = 51
STATE_TOPIC = "__transaction_state"
SUBTASKS = 16
TIMEOUT_MS = 900_000
# Requests that are sent before their answers are read. The sockets' buffers hold that many answers.
AT_ONCE = 500
PRODUCER = struct.Struct(">qh")

# The topic and partition whose leader takes a request, and its frame.
Routed = tuple[str, int, bytes]


def names(count: int, prefix: str = "orders-sink", first: int = 0) -> list[str]:
    """`PREFIX-SUBTASK-CHECKPOINT`, in the order in which a job takes them, without the `first` ones."""
    return [f"{prefix}-{number % SUBTASKS}-{number // SUBTASKS + 1}" for number in range(first, first + count)]


def create(
    bootstrap: str, ids: Sequence[str], topic: str = "", partitions: Sequence[int] = ()
) -> list[tuple[int, int]]:
    """Initializes each id, and returns their producer ids and epochs.

    With a topic, each then commits a transaction with one record in each of these partitions. Its value is the id.
    """
    producers: list[tuple[int, int]] = []
    with Pipeline(bootstrap) as pipeline:
        pipeline.find_coordinators(key_type=1)
        for start in range(0, len(ids), AT_ONCE):
            some = ids[start : start + AT_ONCE]
            timeout = struct.pack(">i", TIMEOUT_MS)
            answers = pipeline.ask([_to_coordinator(pipeline, INIT_PRODUCER_ID, one, timeout) for one in some], _code)
            made = [PRODUCER.unpack_from(answer, 6) for answer in answers]
            if topic:
                _commit(pipeline, dict(zip(some, made, strict=True)), topic, partitions)
            producers += made
    return producers


def commit_again(bootstrap: str, ids: Sequence[str], producers: Sequence[tuple[int, int]]) -> None:
    """What a job does with the transactions of its savepoint when it resumes. Each must succeed."""
    with Pipeline(bootstrap) as pipeline:
        pipeline.find_coordinators(key_type=1)
        ends = zip(ids, producers, strict=True)
        pipeline.ask([_to_coordinator(pipeline, END_TXN, one, PRODUCER.pack(*own) + b"\1") for one, own in ends], _code)


def listed(bootstrap: str) -> set[str]:
    """The ids on all the brokers that `bootstrap` names. Each must be shorter than 127 bytes."""
    found: set[str] = set()
    for host, port in (one.rsplit(":", 1) for one in bootstrap.split(",")):
        with wire.Connection(int(port), PATIENCE_S, host) as connection:
            # The headers end with their tagged fields, and there are no filters.
            answer = connection.call(LIST_TRANSACTIONS, 0, b"\0\1\1\0")[1:]
        assert _code(answer) == 0
        # Behind the count, which is a varint, each entry has its id, a producer id, a state and no tagged fields.
        at = next(at for at in range(7, 12) if answer[at] < 0x80) + 1
        while at < len(answer) - 1:
            end = at + answer[at]
            found.add(answer[at + 1 : end].decode())
            at = end + 8 + answer[end + 8] + 1
    return found


class Pipeline(ExitStack):
    """Sends many requests to the leaders of partitions, and repeats those that are answered with "not yet"."""

    def __init__(self, bootstrap: str):
        super().__init__()
        self._connections: dict[tuple[str, int], wire.Connection] = {}
        self._leaders: dict[str, list[wire.Connection]] = {}
        host, port = bootstrap.split(",")[0].rsplit(":", 1)
        self._first = self._connect(host, int(port))

    def find_coordinators(self, key_type: int) -> None:
        """Has the internal topic of groups (0) or of transactions (1) created."""
        body = wire.string("any") + bytes([key_type])
        assert final_code(lambda: _code(self._first.call(wire.FIND_COORDINATOR, 1, body)), PATIENCE_S) == 0

    def partition_of(self, topic: str, key: str) -> int:
        """The partition of an internal topic that has this group or transactional id."""
        code = _java_hash(key)
        return min(code, 2**32 - code) % 2**31 % len(self._leaders_of(topic))

    def by_leader(self, topic: str, partitions: Iterable[int]) -> list[list[int]]:
        """The partitions that can share a request."""
        led = defaultdict(list)
        for partition in partitions:
            led[self._leaders_of(topic)[partition]].append(partition)
        return list(led.values())

    def ask(self, requests: Sequence[Routed], code_of: Callable[[bytes], int]) -> list[bytes]:
        """The bodies of the answers, in order. Each must end without an error."""
        answers, deadline = [b""] * len(requests), Deadline(PATIENCE_S)
        left: Iterable[int] = range(len(requests))
        while True:
            sent = defaultdict(list)
            for at in left:
                sent[self._leaders_of(requests[at][0])[requests[at][1]]].append(at)
            for connection, places in sent.items():
                connection.sock.sendall(b"".join(requests[at][2] for at in places))
            for connection, places in sent.items():
                with connection.sock.makefile("rb") as stream:
                    for at in places:
                        answers[at] = stream.read(struct.unpack(">i", stream.read(4))[0])[4:]
            left = [at for at in left if code_of(answers[at])]
            if not left:
                return answers
            codes = {code_of(answers[at]) for at in left}
            assert codes <= MOVING | {CONCURRENT_TRANSACTIONS}, f"refused with {codes}"
            deadline.check(f"other answers than {codes}")
            self._leaders.clear()
            time.sleep(POLL_INTERVAL_S)

    def _leaders_of(self, topic: str) -> list[wire.Connection]:
        if topic not in self._leaders:
            answer = self._first.call(wire.METADATA, 1, wire.array([wire.string(topic)]))
            brokers, _controller, ((_error, _name, _internal, rows),) = wire.decode(METADATA, answer)
            assert rows, f"there is no topic {topic}"
            nodes = {node: self._connect(host, port) for node, host, port, _rack in brokers}
            self._leaders[topic] = [nodes.get(row[2], self._first) for row in sorted(rows, key=lambda row: row[1])]
        return self._leaders[topic]

    def _connect(self, host: str, port: int) -> wire.Connection:
        if (host, port) not in self._connections:
            self._connections[host, port] = self.enter_context(wire.Connection(port, PATIENCE_S, host))
        return self._connections[host, port]


def _commit(pipeline: Pipeline, producers: dict[str, tuple[int, int]], topic: str, partitions: Sequence[int]) -> None:
    def of_each(api: int, rest: bytes) -> list[Routed]:
        return [_to_coordinator(pipeline, api, one, PRODUCER.pack(*own) + rest) for one, own in producers.items()]

    added = wire.array([wire.string(topic) + wire.array(struct.pack(">i", one) for one in partitions)])
    pipeline.ask(of_each(ADD_PARTITIONS_TO_TXN, added), lambda answer: int.from_bytes(answer[-2:], signed=True))
    batches = {
        wire.string(one): batch_of([one.encode()], (*own, 0), attributes=TRANSACTIONAL).encode()
        for one, own in producers.items()
    }
    for some in pipeline.by_leader(topic, partitions):
        # The transactional id takes the place of the null at the front.
        bodies = (name + raw.produce_body(topic, dict.fromkeys(some, batch))[2:] for name, batch in batches.items())
        frames = (wire.request(wire.PRODUCE, raw.PRODUCE_VERSION, 1, body) for body in bodies)
        pipeline.ask([(topic, some[0], frame) for frame in frames], _produce_code)
    pipeline.ask(of_each(END_TXN, b"\1"), _code)


def _to_coordinator(pipeline: Pipeline, api: int, name: str, rest: bytes) -> Routed:
    return STATE_TOPIC, pipeline.partition_of(STATE_TOPIC, name), wire.request(api, 1, 1, wire.string(name) + rest)


def _code(answer: bytes) -> int:
    """The error code behind the throttle time."""
    return int.from_bytes(answer[4:6], signed=True)


def _produce_code(answer: bytes) -> int:
    """The first error code of any partition, or 0."""
    return next((code for code, _ in raw.produced(answer).values() if code), 0)


@lru_cache(maxsize=4 * AT_ONCE)
def _java_hash(text: str) -> int:
    """`String.hashCode` of ASCII, unsigned. Neighbouring ids share all but their last characters."""
    return (31 * _java_hash(text[:-1]) + ord(text[-1])) % 2**32 if text else 0

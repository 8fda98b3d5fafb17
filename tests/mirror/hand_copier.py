"""A copier and a mirror coordinator by hand: API 10008 with batches that no source has to write."""

import struct
import uuid
from collections.abc import Callable
from typing import NamedTuple

from support import wire
from support.batches import CONTROL, NO_PRODUCER, TRANSACTIONAL, batch_of
from support.codes import MOVING
from support.deadline import PATIENCE_S, wait_until
from support.harness import Broker

MIRROR = 10_008
NAME = wire.string("by-hand")
DESCRIBE, CHANGE, APPEND, ENDS = range(4)
CREATE, GROW, RAISE_EPOCH, CUT, ORPHAN, SEAL, UNSEAL, OPEN, FENCE, UNFENCE, FOLLOW = range(11)
# Of 2020, so that any retention would take the batches.
TIMESTAMP_MS = 1_600_000_000_000


class Ends(NamedTuple):
    leader_epoch: int
    start: int
    end: int
    high_watermark: int
    last_stable: int
    last_epoch: int
    clean_end: int
    has_min_isr: bool
    is_settled: bool


class RefusedError(Exception):
    """The arguments are Kafka's code and the message."""


def batch(
    offset: int,
    epoch: int,
    values: list[bytes],
    producer: tuple[int, int, int] = NO_PRODUCER,
    attributes: int = 0,
    key: bytes = b"k",
) -> bytes:
    """`producer` is id, epoch and first sequence."""
    place = {"base_offset": offset, "leader_epoch": epoch, "first_timestamp": TIMESTAMP_MS + 10 * (offset % 1_000_000)}
    return batch_of(values, producer, keys=(key,) * len(values), attributes=attributes, **place).encode()


def commit_marker(offset: int, epoch: int, producer_id: int, coordinator_epoch: int) -> bytes:
    value = struct.pack(">hi", 0, coordinator_epoch)
    return batch(offset, epoch, [value], (producer_id, 0, -1), TRANSACTIONAL | CONTROL, struct.pack(">hh", 0, 1))


def refusal(body: bytes) -> RefusedError:
    code, length = struct.unpack_from(">hh", body)
    return RefusedError(code, body[4 : 4 + length].decode())


def ask(node: Broker, body: bytes) -> bytes:
    """The answer behind its error, its refused changes and the offset of the metadata."""
    with wire.Connection(node.port, PATIENCE_S) as connection:
        answer = connection.call(MIRROR, 0, body)
    if answer[0]:
        raise refusal(answer[1:])
    return answer[1 + 4 + 8 :]


def change(node: Broker, *changes: bytes, document: bytes | None = None) -> None:
    """A document creates the mirror."""
    put = b"\0\0" if document is None else struct.pack(">bqb", 1, 0, 1) + wire.nullable_bytes(document)
    ask(node, bytes([CHANGE]) + NAME + put + wire.array(changes))


class Copy:
    """The only partition of a mirrored topic. `nodes` gives the brokers that run."""

    def __init__(self, nodes: Callable[[], list[Broker]], name: str, config: dict[str, str] | None = None):
        self.nodes, self.name, self.id = nodes, name, uuid.uuid4().bytes
        self.partition = self.id + struct.pack(">i", 0)
        settings = wire.array(wire.string(key) + wire.string(value) for key, value in (config or {}).items())
        topic = (
            wire.string(name) + self.id + struct.pack(">ih", 1, len(nodes())) + settings + struct.pack(">ib", 100, 0)
        )
        self.creation = bytes([CREATE]) + topic
        # The document is none that the server's own copier can read.
        change(nodes()[0], self.creation, document=b"by hand")

    def change(self, kind: int, fields: bytes = b"") -> None:
        change(self.nodes()[0], bytes([kind]) + self.id + fields)

    def leader(self, holds: Callable[[Ends], bool] = lambda it: it.is_settled) -> tuple[Broker, Ends]:
        """Waits for a leader of whose ends this holds."""

        def found() -> tuple[Broker, Ends] | None:
            for node in self.nodes():
                try:
                    ends = _ends(ask(node, bytes([ENDS]) + wire.array([self.partition])))
                except RefusedError as refused:
                    if refused.args[0] not in MOVING:
                        raise
                    continue
                if holds(ends):
                    return node, ends
            return None

        return wait_until(f"a leader of {self.name}", PATIENCE_S, found)

    def append(self, *batches: bytes, start: int = 0) -> Ends:
        node, ends = self.leader()
        fields = struct.pack(">iqq", ends.leader_epoch, ends.end, start) + wire.nullable_bytes(b"".join(batches))
        return _ends(ask(node, bytes([APPEND]) + wire.array([self.partition + fields + wire.nullable_bytes(b"")])))

    def cut(self, end: int) -> None:
        before = self.leader()[1].leader_epoch
        self.change(CUT, struct.pack(">iiq", 0, before, end))
        self.leader(lambda it: it.leader_epoch > before)

    def open(self, skip: int = 0) -> None:
        self.change(SEAL)
        ends = self.leader()[1]
        self.change(OPEN, wire.array([struct.pack(">iqii", ends.leader_epoch, ends.end, ends.last_epoch, skip)]))
        self.leader(lambda it: it.leader_epoch > ends.leader_epoch and it.is_settled)


def _ends(answer: bytes) -> Ends:
    # No mirrors, no topics, and one partition.
    is_ok, rest = answer[12], answer[13:]
    if not is_ok:
        raise refusal(rest)
    return Ends(*struct.unpack_from(">iqqqqiq??", rest))

"""Topics with schema validation, and Produce requests by hand that show all of an answer."""

import gzip
import json
import struct
import subprocess
import time
from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from support import commands, raw, wire
from support.batches import GZIP, batch_of
from support.harness import Broker

PATIENCE_S = 60.0
INVALID_RECORD, REQUEST_TIMED_OUT = 87, 7
# The first version with errors of records, and the last without tagged fields.
VERSION = 8
ANSWER = [["s", ["i", "h", "q", "q", "q", ["i", "s"], "s"]], "i"]
VALUES = {"confluent.value.schema.validation": "true"}
NOTE = {"schema": json.dumps({"type": "record", "name": "shop.Note", "fields": [{"name": "text", "type": "string"}]})}


class Told(NamedTuple):
    code: int
    offset: int
    records: dict[int, str]
    message: str | None


def level(name: str) -> dict[str, str]:
    return VALUES | {"chronik.schema.validation": name}


def framing(number: int) -> bytes:
    return struct.pack(">bi", 0, number)


def note(number: int, text: str = "hi") -> bytes:
    """A value of `NOTE`, if that has this id."""
    return framing(number) + wire.varint(len(text)) + text.encode()


def batch(values: Sequence[bytes | None], zipped: bool = False, producer: tuple[int, int, int] = (-1, -1, -1)) -> bytes:
    """Of records without keys. `producer` is id, epoch and sequence."""
    plain = batch_of(values, producer)
    return (replace(plain, attributes=GZIP, payload=gzip.compress(plain.records())) if zipped else plain).encode()


def request(topic: str, records: bytes, acks: int = -1, version: int = VERSION, partitions: int = 1) -> bytes:
    """A framed Produce with the same batch for the first partitions."""
    body = raw.produce_body(topic, dict.fromkeys(range(partitions), records), acks)
    return wire.request(wire.PRODUCE, version, 1, body)


def connect(broker: Broker) -> wire.Connection:
    return wire.Connection(broker.port, PATIENCE_S, broker.host)


def receive(connection: wire.Connection) -> Told:
    """Of the first partition."""
    [[_, [[_, code, offset, _, _, records, message], *_]]], _ = wire.decode(ANSWER, connection.receive()[1])
    return Told(code, offset, dict(records), message)


def send(broker: Broker, topic: str, *values: bytes | None, zipped: bool = False) -> Told:
    with connect(broker) as connection:
        connection.sock.sendall(request(topic, batch(values, zipped)))
        return receive(connection)


def verdict(broker: Broker, topic: str, *values: bytes | None, zipped: bool = False) -> Told:
    """Sends again while a busy registry is late, as a producer does."""
    deadline = time.monotonic() + PATIENCE_S
    while (told := send(broker, topic, *values, zipped=zipped)).code == REQUEST_TIMED_OUT:
        assert time.monotonic() < deadline, told
        time.sleep(0.1)
    return told


def command(broker: Broker, *words: str) -> subprocess.CompletedProcess[str]:
    return commands.command(broker.bootstrap, *words, timeout_s=PATIENCE_S)


def run(broker: Broker, *words: str) -> None:
    commands.output_of(broker.bootstrap, *words, timeout_s=PATIENCE_S)

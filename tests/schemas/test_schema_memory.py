"""What the worst schemas and payloads within the limits cost. The memory budget of a node does not count this."""

import base64
import json
import re
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from schemas.schema_driver import DRIVER, Case

# Above that of the idle driver. It includes the driver's own copies of the case and of its answer.
MOST_MB = 36
PATIENCE_S = 120
LONG = "a" * 480
OPTIONS = 'syntax="proto2";import "google/protobuf/descriptor.proto";'


def as_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def record(number: int, body: bytes) -> bytes:
    """A field of Protobuf with a length of three bytes."""
    length = len(body)
    return bytes([number << 3 | 2, length & 127 | 128, length >> 7 & 127 | 128, length >> 14]) + body


def protobuf(text: str, **more: Any) -> Case:
    return {"format": "PROTOBUF", "schema": 'syntax="proto3";' + text, **more}


def descriptor(file: bytes) -> Case:
    return {"format": "PROTOBUF", "schema": as_base64(file), "stored": True}


def imports(count: int, text: Callable[[int], str]) -> list[list[str]]:
    return [[str(it), text(it)] for it in range(count)]


def fields(count: int, kind: str = "int32") -> str:
    return "".join(f"{kind} f{it}={it + 20_000};" for it in range(count))


def compact(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"))


def json_schema(schema: Any, **more: Any) -> Case:
    return {"format": "JSON", "schema": compact(schema), **more}


def avro(schema: Any, **more: Any) -> Case:
    return {"schema": compact(schema), **more}


def nested(levels: int, inner: Any, wrap: Callable[[Any], Any]) -> Any:
    for _ in range(levels):
        inner = wrap(inner)
    return inner


def patterns(count: int, source: str) -> Case:
    parts = [{"pattern": f"|{source}{it}"} for it in range(count)]
    return json_schema({"allOf": parts}, payloads=[as_base64(b'"a"')])


def circle(count: int) -> Case:
    """Each property of each of its objects is another of them."""
    link = lambda at: {name: {"$ref": f"#/$defs/{(at * 7 + step) % count}"} for step, name in enumerate("abcdefgh")}
    return json_schema({"$ref": "#/$defs/0", "$defs": {it: {"properties": link(it)} for it in range(count)}})


def cases(scale: int) -> dict[str, Callable[[], Case]]:
    """With a `scale` of 1 most are just within the limits of parts, and with 4 within that of 1 MiB."""
    return {
        "fields": lambda: protobuf(f"message A{{{fields(9_900 * scale)}}}"),
        "maps": lambda: protobuf(f"message A{{{fields(3_900 * scale, 'map<int32,A>')}}}"),
        "long names": lambda: protobuf(
            f"package {LONG};option a=1;" + "".join(f"message A{it}{{}}" for it in range(4_200 * scale))
        ),
        "ranges": lambda: protobuf(f"message A{{reserved {'1,' * 19_000 * scale}1;}}"),
        "dots": lambda: protobuf(f"option {'a.' * 125_000 * scale}a=1;"),
        "comments": lambda: protobuf("//\n\n" * 65_000 * scale),
        "errors": lambda: protobuf("#\n" * 125_000 * scale),
        "open string": lambda: protobuf(f'option a="\n;message A{{reserved {"1," * 125_000 * scale}1;}}'),
        "options": lambda: {
            "format": "PROTOBUF",
            "schema": f"{OPTIONS}message R{{repeated int32 {LONG}=1;}}extend google.protobuf.FileOptions"
            f"{{optional R o=5000;}}option (o)={{{LONG}:[{'1,' * 24_000 * scale}1]}};",
        },
        "messages of a descriptor": lambda: descriptor(b"\x22\x00" * 95_000 * scale),
        "fields of a descriptor": lambda: descriptor(record(4, b"\x0a\x01A" + b"\x12\x00" * 95_000 * scale)),
        "imported fields": lambda: protobuf(
            "option a=1;", imports=imports(2 * scale, lambda it: f'syntax="proto3";message A{it}{{{fields(9_500)}}}')
        ),
        "imported ranges": lambda: protobuf(
            "", imports=imports(20 * scale, lambda it: f"message A{it}{{reserved {'1,' * 19_000}1;}}")
        ),
        "parts": lambda: json_schema({"oneOf": [{"items": {}}] * 19_000 * scale}),
        "objects": lambda: json_schema({"oneOf": [{"properties": {"": {}}}] * 10_000 * scale}),
        "enum": lambda: json_schema({"enum": [{"": 0}] * 37_000 * scale}),
        "imported values": lambda: json_schema({}, imports=imports(scale, lambda _: compact({"a": [[[0]]] * 33_000}))),
        "values in values": lambda: json_schema(
            {
                "allOf": [{"$ref": "#/a" + "/const" * it} for it in range(200)],
                "a": nested(200, "a" * 200_000 * scale, lambda it: {"const": it}),
            }
        ),
        "ids": lambda: json_schema(
            {"$id": f"urn:{LONG * 4}/", "allOf": [{"$id": str(it)} for it in range(2_400 * scale)]}
        ),
        "many patterns": lambda: patterns(490 * scale, "^.{300}"),
        "small patterns": lambda: patterns(490 * scale, "(a|b)*a"),
        "long patterns": lambda: patterns(12 * scale, "\\p{L}" * 3_000),
        "pairs": lambda: {**circle(251 * scale), "earlier": circle(239 * scale + 1)},
        "properties": lambda: avro({"type": "int", "a": [{"": {"": {"": 0}}}] * 24_000 * min(scale, 2)}),
        "branches": lambda: avro([{"type": "fixed", "name": f"F{it}", "size": 1} for it in range(6_000 * scale)]),
        "imported properties": lambda: avro(
            "int",
            imports=imports(
                scale, lambda it: compact({"type": "fixed", "name": f"F{it}", "size": 1, "a": [[[0]]] * 33_000})
            ),
        ),
        "JSON record": lambda: json_schema({}, payloads=[as_base64(compact([[[0]]] * 83_000 * scale).encode())]),
        "Protobuf record": lambda: protobuf(
            "message A{int32 a=1;}", payloads=[as_base64(b"\x08\x01" * 400_000 * scale)]
        ),
    }


def peak_mb(case: Case) -> tuple[int, Case]:
    with subprocess.Popen([DRIVER], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as driver:
        deadline = threading.Timer(PATIENCE_S, driver.kill)
        deadline.start()
        try:
            driver.stdin.write(json.dumps(case).encode() + b"\n")
            driver.stdin.flush()
            answer = json.loads(driver.stdout.readline())
            status = Path(f"/proc/{driver.pid}/status").read_text()
        finally:
            deadline.cancel()
            driver.kill()
    return int(re.search(r"VmHWM:\s+(\d+)", status)[1]) // 1024, answer


@pytest.mark.parametrize("name", cases(1))
def test_the_worst_within_the_limits_takes_little_memory(name: str):
    idle, _ = peak_mb(avro("int"))
    for scale in (1, 4):
        peak, answer = peak_mb(cases(scale)[name]())
        print(f"{name} x {scale}: {peak - idle} MB, {answer.get('error', 'taken')[:70]}")
        assert peak - idle <= MOST_MB

"""Random Protobuf schemas and messages, and the JSON form that a message should have."""

import base64
import datetime
import math
import random
import struct
from typing import Any

from google.protobuf.descriptor import FieldDescriptor as Field
from google.protobuf.message import Message

KEYS = ["int32", "int64", "uint32", "uint64", "sint32", "sint64", "fixed32", "fixed64", "sfixed32", "sfixed64"]
KEYS += ["bool", "string"]
SCALARS = [*KEYS, "float", "double", "bytes"]
KNOWN = ["Timestamp", "Duration", "Struct", "Value", "ListValue", "Int64Value", "StringValue", "FloatValue", "Any"]
IMPORTS = ["timestamp", "duration", "struct", "wrappers", "any"]
DEFAULTS = {"string": '"a\\n\\"\u00e4"', "bytes": '"\\0\\xffa"', "double": "1e10", "float": "-inf", "sint64": "-0x10"}
OPTIONS = [
    "deprecated = true",
    '(confluent.field_meta).tags = "PII"',
    '(confluent.field_meta) = {params: [{key: "b" value: "1"}, {key: "a", value: "\\t"}] doc: "x" "y"}',
]
BITS = {
    Field.CPPTYPE_INT32: (-(2**31), 2**31),
    Field.CPPTYPE_INT64: (-(2**63), 2**63),
    Field.CPPTYPE_UINT32: (0, 2**32),
    Field.CPPTYPE_UINT64: (0, 2**64),
}


class Generator:
    """Makes the text of one file, whose first message is the record."""

    def __init__(self, rng: random.Random, package: str):
        self.rng, self.package, self.names = rng, package, 0
        self.is_proto3 = rng.random() < 0.6

    def file(self) -> str:
        head = f'syntax = "proto{3 if self.is_proto3 else 2}"; package {self.package};\n'
        head += "".join(f'import "google/protobuf/{it}.proto";\n' for it in IMPORTS)
        head += 'import "confluent/meta.proto"; // A comment.\n'
        return head + self.message("A", ["A", "B", "E"], 2) + self.message("B", ["E", "B"], 1) + self.enum("E")

    def name(self, start: str) -> str:
        self.names += 1
        return f"{start}{self.names}"

    def enum(self, name: str) -> str:
        numbers = [0, *self.rng.sample([1, 2, 300, -1, 2**31 - 1], 2)]
        return f"enum {name} {{ {''.join(f'{self.name(name.upper())} = {it}; ' for it in numbers)}}}\n"

    def message(self, name: str, types: list[str], depth: int) -> str:
        rng, parts = self.rng, []
        if depth and rng.random() < 0.5:
            inner, symbols = self.name("Inner"), self.name("Kind")
            parts += [self.message(inner, types, depth - 1), self.enum(symbols)]
            types = [*types, inner, f"{name}.{symbols}"]
        numbers = rng.sample([*range(1, 18), 2047, 2048, 2**29 - 1], rng.randrange(9))
        while numbers:
            if rng.random() < 0.15:
                members = [self.field("", types, numbers.pop()) for _ in numbers[:3]]
                parts.append(f"oneof {self.name('choice')} {{ {''.join(members)}}}\n")
            else:
                parts.append(self.member(types, numbers.pop()))
        parts.append(rng.choice(["", "", 'reserved 30, 20 to 22; reserved "gone";\n']))
        rng.shuffle(parts)
        return f"message {name} {{\n{''.join(parts)}}}\n"

    def member(self, types: list[str], number: int) -> str:
        rng = self.rng
        label = rng.choice(["" if self.is_proto3 else "required ", "optional ", "repeated "])
        if rng.random() < 0.15:
            return f"map<{rng.choice(KEYS)}, {self.kind(types)}> {self.name('by_key')} = {number};\n"
        if not self.is_proto3 and rng.random() < 0.1:
            return f"{label}group {self.name('Part')} = {number} {{ {self.field('optional ', types, 1)} }}\n"
        return self.field(label, types, number)

    def field(self, label: str, types: list[str], number: int) -> str:
        rng, name = self.rng, self.name("my_field")
        kind = rng.choice(SCALARS) if label == "required " else self.kind(types)
        options = rng.sample([*OPTIONS, f'json_name = "j{name}"'], rng.random() < 0.3)
        if label == "repeated " and kind in SCALARS and kind not in ("string", "bytes") and rng.random() < 0.5:
            options.append(f"packed = {rng.choice(['true', 'false'])}")
        if label == "optional " and not self.is_proto3 and kind in DEFAULTS:
            options.append(f"default = {DEFAULTS[kind]}")
        return f"{label}{kind} {name} = {number}{f' [{chr(44).join(options)}]' if options else ''};\n"

    def kind(self, types: list[str]) -> str:
        known = [f"google.protobuf.{it}" for it in KNOWN]
        return self.rng.choice(self.rng.choice([SCALARS, SCALARS, types, known]))


def fill(rng: random.Random, message: Message, depth: int = 3) -> Message:
    """Sets some fields of `message`, and all that are required."""
    name = message.DESCRIPTOR.full_name
    message.SetInParent()
    if name in ("google.protobuf.Timestamp", "google.protobuf.Duration"):
        message.seconds = rng.choice([0, rng.randrange(-(6 * 10**10), 25 * 10**10)])
        sign = -1 if name.endswith("Duration") and message.seconds < 0 else 1
        message.nanos = sign * rng.randrange(1000) * rng.choice([0, 1, 10**3, 10**6])
        return message
    for field in message.DESCRIPTOR.fields:
        is_wanted = rng.random() < 0.7 and (depth > 0 or not field.message_type)
        if field.is_required or is_wanted:
            _fill_field(rng, message, field, depth)
    if name == "google.protobuf.Value" and not message.WhichOneof("kind"):
        message.null_value = 0
    return message


def _fill_field(rng: random.Random, message: Message, field: Field, depth: int) -> None:
    held = getattr(message, field.name)
    for _ in range(rng.randrange(4) if field.is_repeated else 1):
        if _is_map(field):
            key, value = field.message_type.fields
            if value.message_type:
                fill(rng, held[_scalar(rng, key)], depth - 1)
            else:
                held[_scalar(rng, key)] = _scalar(rng, value)
        elif field.message_type:
            fill(rng, held.add() if field.is_repeated else held, depth - 1)
        elif field.is_repeated:
            held.append(_scalar(rng, field))
        else:
            setattr(message, field.name, _scalar(rng, field))


def _scalar(rng: random.Random, field: Field) -> Any:
    if field.cpp_type in BITS:
        low, high = BITS[field.cpp_type]
        return rng.choice([0, 1, 300, low, high - 1, rng.randrange(low, high)])
    if field.enum_type:
        return rng.choice(field.enum_type.values).number
    if field.type == Field.TYPE_STRING:
        return rng.choice(["", "a", '"\\\n\0', "\u00e4\U0001f600", "b" * 200])
    if field.type == Field.TYPE_BYTES:
        return rng.randbytes(rng.randrange(5))
    if field.type == Field.TYPE_BOOL:
        return rng.random() < 0.5
    numbers = [0.0, 0.1, -1e30, 1e-40, rng.random()]
    return rng.choice(numbers if field.name == "number_value" else [*numbers, math.inf, -math.inf, math.nan])


class Single(float):
    """Equals each number that rounds to the same 32 bits."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, float) and struct.pack("f", other) == struct.pack("f", self)

    __hash__ = float.__hash__


def form(message: Message) -> Any:
    """What `json.loads` should make of the decoded message."""
    name = message.DESCRIPTOR.full_name.removeprefix("google.protobuf.")
    if name in ("Timestamp", "Duration") and (text := _time(name, message.seconds, message.nanos)):
        return text
    shown = [it for it in message.DESCRIPTOR.fields if not it.has_presence or message.HasField(it.name)]
    fields = {it.name: _field_form(it, getattr(message, it.name)) for it in shown}
    return next(iter(fields.values()), None) if name == "Struct" or name.endswith("Value") else fields


def _time(name: str, seconds: int, nanos: int) -> str | None:
    fraction = f"{abs(nanos):09}".removesuffix("000").removesuffix("000")
    if name == "Duration" and abs(nanos) < 10**9 and seconds * nanos >= 0:
        return f"{'-' * (min(seconds, nanos) < 0)}{abs(seconds)}{f'.{fraction}' * (nanos != 0)}s"
    if name == "Timestamp" and 0 <= nanos < 10**9 and -62_135_596_800 <= seconds < 253_402_300_800:
        return f"{(datetime.datetime(1970, 1, 1) + datetime.timedelta(seconds=seconds)).isoformat()}.{fraction}Z"
    return None


def _field_form(field: Field, held: Any) -> Any:
    if _is_map(field):
        value = field.message_type.fields[1]
        return {str(it).lower() if isinstance(it, bool) else str(it): _value_form(value, held[it]) for it in held}
    return [_value_form(field, it) for it in held] if field.is_repeated else _value_form(field, held)


def _value_form(field: Field, value: Any) -> Any:
    if field.message_type:
        return form(value)
    if field.enum_type:
        symbol = field.enum_type.values_by_number.get(value)
        return None if field.enum_type.name == "NullValue" else symbol.name if symbol else value
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, float) and not math.isfinite(value):
        return "NaN" if math.isnan(value) else "Infinity" if value > 0 else "-Infinity"
    return Single(value) if field.type == Field.TYPE_FLOAT else value


def _is_map(field: Field) -> bool:
    return bool(field.message_type) and field.message_type.GetOptions().map_entry

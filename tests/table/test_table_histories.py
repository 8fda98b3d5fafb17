"""Random histories of compatible schema changes, whose records come in any order.

A query by a field's newest name gives what the format's own library decodes, or the status names the split.
CHRONIK_SEED chooses other histories.
"""

import copy
import io
import itertools
import json
import random
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import fastavro
import pytest
from google.protobuf import descriptor_pool, json_format, message_factory
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto

from schemas.registries import call
from schemas.schema_driver import SEED
from support.admin import set_config
from table.engines import DuckDb
from table.lakes import Lake, Row

pytestmark = pytest.mark.chronik_only

HISTORIES, VERSIONS = 12, 6
RECORD = "record"


@dataclass
class Field:
    """`names` are all that it has had, the newest last. The `number` stays with it in every format."""

    names: list[str]
    number: int
    kind: str
    fields: list[Field] = field(default_factory=list)

    @property
    def name(self) -> str:
        return self.names[-1]


class Avro:
    name, compatibility = "AVRO", "BACKWARD_TRANSITIVE"
    kinds = ("int", "long", "float", "string")
    # The pairs that one column holds, and the others.
    widenings = (("int", "long"), ("float", "double"))
    splits = (("int", "double"), ("long", "double"), ("string", "bytes"), ("int", "int string"))
    changes = ("add", "remove", "rename", "retype", "add again")

    def schema(self, fields: list[Field], name: str = "Root") -> Any:
        def one(it: Field) -> Row:
            kinds = [self.schema(it.fields, f"R{it.number}")] if it.kind == RECORD else it.kind.split()
            return {"name": it.name, "aliases": it.names[:-1], "type": ["null", *kinds], "default": None}

        return {"type": "record", "name": name, "fields": list(map(one, fields))}

    def text(self, fields: list[Field]) -> str:
        return json.dumps(self.schema(fields))

    def encode(self, fields: list[Field], value: Row) -> bytes:
        fastavro.schemaless_writer(out := io.BytesIO(), self.schema(fields), value)
        return out.getvalue()

    def decode(self, writer: list[Field], reader: list[Field], payload: bytes) -> Any:
        return fastavro.schemaless_reader(io.BytesIO(payload), self.schema(writer), self.schema(reader))


class Protobuf:
    name, compatibility = "PROTOBUF", "BACKWARD_TRANSITIVE"
    kinds = ("int32", "int64", "double", "string")
    widenings = (("int32", "int64"), ("int32", "uint32"), ("int64", "int32"))
    splits = (("int64", "uint64"), ("string", "bytes"))
    changes = ("add", "remove", "rename", "retype", "add again", "replace", "swap")

    def text(self, fields: list[Field]) -> str:
        return f'syntax = "proto3"; {self._message("Root", fields)}'

    def encode(self, fields: list[Field], value: Row) -> bytes:
        return b"\0" + self._class(fields)(**value).SerializeToString()

    def decode(self, _writer: list[Field], reader: list[Field], payload: bytes) -> Any:
        held = lambda message: {key.name: held(it) if key.message_type else it for key, it in message.ListFields()}
        return held(self._class(reader).FromString(payload[1:]))

    def _message(self, name: str, fields: list[Field]) -> str:
        kind = lambda it: f"{self._message(f'R{it.number}', it.fields)} R{it.number}" if it.fields else it.kind
        return f"message {name} {{ {' '.join(f'{kind(it)} {it.name} = {it.number};' for it in fields)} }}"

    def _class(self, fields: list[Field]) -> Any:
        def one(it: Field) -> Row:
            kind = {"typeName": f"R{it.number}"} if it.fields else {"type": f"TYPE_{it.kind.upper()}"}
            return {"name": it.name, "number": it.number, "label": FieldDescriptorProto.LABEL_OPTIONAL} | kind

        def message(name: str, fields: list[Field]) -> Row:
            nested = [message(f"R{it.number}", it.fields) for it in fields if it.fields]
            return {"name": name, "field": list(map(one, fields)), "nestedType": nested}

        pool, file = descriptor_pool.DescriptorPool(), {"name": "f", "syntax": "proto3"}
        pool.Add(json_format.ParseDict(file | {"messageType": [message("Root", fields)]}, FileDescriptorProto()))
        return message_factory.GetMessageClass(pool.FindMessageTypeByName("Root"))


class ClosedJson:
    name, compatibility, is_open = "JSON", "BACKWARD_TRANSITIVE", False
    kinds = ("integer", "number", "string")
    widenings: tuple[tuple[str, str], ...] = (("integer", "integer null"), ("string", "string null"))
    splits: tuple[tuple[str, str], ...] = (("integer", "number"), ("string", "string integer"))
    changes: tuple[str, ...] = ("add", "retype")

    def schema(self, fields: list[Field]) -> Any:
        kind = lambda it: it.kind.split() if " " in it.kind else it.kind
        properties = {it.name: self.schema(it.fields) if it.fields else {"type": kind(it)} for it in fields}
        return {"type": "object", "properties": properties, "additionalProperties": self.is_open}

    def text(self, fields: list[Field]) -> str:
        return json.dumps(self.schema(fields))

    def encode(self, _fields: list[Field], value: Row) -> bytes:
        return json.dumps(value).encode()

    def decode(self, _writer: list[Field], _reader: list[Field], payload: bytes) -> Any:
        return json.loads(payload)


class OpenJson(ClosedJson):
    """Its producers may send a property before their schema declares it."""

    compatibility, is_open, changes = "FORWARD_TRANSITIVE", True, ("add",)


class History:
    """Draws versions. `doubtful` gets the numbers of the fields whose names may be split."""

    def __init__(self, rng: random.Random, form: Any):
        self.rng, self.form, self.numbers = rng, form, itertools.count(1)
        self.doubtful: set[int] = set()
        self.removed: dict[int, list[Field]] = {}
        self.versions = [[*(self.new() for _ in range(3)), self.new()]]
        self.versions[0][-1].kind, self.versions[0][-1].fields = RECORD, [self.new(), self.new()]

    def new(self, name: str | None = None) -> Field:
        number = next(self.numbers)
        return Field([name or f"f{number}"], number, self.rng.choice(self.form.kinds))

    def changed(self) -> tuple[list[Field], set[int]]:
        """A candidate for the next version, and the fields that it makes doubtful."""
        version = copy.deepcopy(self.versions[-1])
        doubtful = {it for _ in range(self.rng.randint(1, 2)) for it in self._change(version)}
        return version, doubtful

    def value(self, fields: list[Field]) -> Row:
        """No value is zero, so that Protobuf writes all."""

        def one(it: Field) -> Any:
            kind, number = it.kind.split()[0], self.rng.randint(1, 999)
            others = {"string": f"s{number}", "bytes": b"b%d" % number}
            others |= dict.fromkeys(("float", "double", "number"), number + 0.5)
            return self.value(it.fields) if it.fields else others.get(kind, number)

        return {it.name: one(it) for it in fields}

    def doubtful_names(self) -> set[str]:
        every = [it for version in self.versions for it in flat(version)]
        return {name for it in every if it.number in self.doubtful for name in it.names}

    def _change(self, version: list[Field]) -> Iterator[int]:
        rng, parent = self.rng, self.rng.choice([None, *(it for it in version if it.fields)])
        fields = parent.fields if parent else version
        one, other = rng.choice(fields), rng.choice(fields)
        removed = self.removed.setdefault(parent.number if parent else 0, [])
        match rng.choice(self.form.changes):
            case "add":
                fields.insert(rng.randint(0, len(fields)), added := self.new())
                yield from [added.number] * (self.form.compatibility == "FORWARD_TRANSITIVE")
            case "remove" if len(fields) > 1 and not one.fields:
                fields.remove(one)
                removed.append(one)
                yield one.number
            case "add again":
                taken = {name for it in fields for name in it.names}
                free = [it.name for it in removed if len(it.names) == 1 and it.name not in taken]
                fields.extend(self.new(it) for it in free[:1])
            case "rename":
                one.names.append(f"f{next(self.numbers)}")
            case "replace":
                fields.append(self.new(one.name))
                one.names.append(f"f{next(self.numbers)}")
            case "swap":
                one.names, other.names = [*one.names, other.name], [*other.names, one.name]
            case "retype":
                if pairs := [it for it in self.form.widenings + self.form.splits if it[0] == one.kind]:
                    one.kind = (pair := rng.choice(pairs))[1]
                    yield from [one.number] * (pair in self.form.splits)


def flat(fields: list[Field]) -> Iterator[Field]:
    for it in fields:
        yield it
        yield from flat(it.fields)


def paths(fields: list[Field], named: set[str]) -> Iterator[tuple[tuple[str, ...], str]]:
    """The path and the kind of each field without parts, unless the status names them or their record."""
    for it in (it for it in fields if it.name not in named):
        for rest, kind in paths(it.fields, named) if it.fields else [((), it.kind)]:
            yield (it.name, *rest), kind


def at(value: Any, path: tuple[str, ...]) -> Any:
    return at(value.get(path[0]), path[1:]) if value and path else value


def draw(lake: Lake, topic: str, history: History) -> list[bytes]:
    """Registers versions until the registry has taken enough, and returns their prefixes."""
    form, subject = history.form, f"{topic}-value"
    assert call(lake.broker, f"PUT /config/{subject}", {"compatibility": form.compatibility})[0] == 200
    post = lambda it: call(
        lake.broker, f"POST /subjects/{subject}/versions", {"schemaType": form.name, "schema": form.text(it)}
    )
    ids = [post(history.versions[0])[1]["id"]]
    for _ in range(4 * VERSIONS):
        version, doubtful = history.changed()
        if len(ids) == VERSIONS:
            break
        status, answer = post(version)
        assert status in (200, 409), answer
        if status == 200 and answer["id"] > ids[-1]:
            history.versions.append(version)
            history.doubtful |= doubtful
            ids.append(answer["id"])
    return [b"\0" + it.to_bytes(4, "big") for it in ids]


@pytest.mark.parametrize("form", [Avro(), Protobuf(), ClosedJson(), OpenJson()], ids=lambda it: type(it).__name__)
def test_a_query_by_the_newest_name_is_right_or_the_table_has_stopped_for_the_split(lake: Lake, form: Any) -> None:
    rng, duckdb, compared, splits = random.Random(SEED), DuckDb(lake), 0, 0
    for topic in (f"t{it}" for it in range(HISTORIES)):
        history = History(rng, form)
        # Another subject must not have given a later version its id.
        history.versions[0].append(history.new(f"of_{topic}"))
        history.versions[0][-1].kind = "string"
        written = list(zip(draw(lake, topic, history), history.versions, strict=True)) * 2
        if rng.random() < 0.7:
            rng.shuffle(written)
        newest, is_early = history.versions[-1], getattr(form, "is_open", False) and rng.random() < 0.5
        payloads = [form.encode(it, history.value(newest if is_early else it)) for _, it in written]
        records = [prefix + it for (prefix, _), it in zip(written, payloads, strict=True)]
        lake.create(topic)
        changes = lake.commit_accepting(topic, records[: (cut := rng.randint(1, len(records) - 1))])
        # A new writer knows only what the table says.
        set_config(lake.bootstrap, topic, {"chronik.table.lag.ms": "99"})
        changes += lake.commit_accepting(topic, records[cut:])
        status = lake.settle(topic)
        set_config(lake.bootstrap, topic, {"chronik.table.enable": None})

        about = f"seed {SEED}, {topic}:\n" + "\n".join(form.text(it) for _, it in written) + f"\n{status}"
        assert all("was renamed to" in it for it in status["changes"]), about
        named = set(re.findall(r"the field (\w+) is ", " ".join(changes)))
        # A field that was split stays so under its later names.
        fields = [it for version in history.versions for it in flat(version)]
        named |= {name for it in fields if named & set(it.names) for name in it.names}
        assert named <= history.doubtful_names() and status["rejected_records"] == 0, about
        decoded = [form.decode(version, newest, it) for (_, version), it in zip(written, payloads, strict=True)]
        for path, kind in paths(newest, named):
            cells = duckdb.sql(f"SELECT {'.'.join(path)} AS it FROM lake.kafka.{topic} ORDER BY _kafka.offset")
            is_json = kind == "string integer"
            cells = [json.loads(it["it"]) if it["it"] and is_json else it["it"] for it in cells]
            assert cells == [at(it, path) for it in decoded], f"{path}, {about}"
            compared += 1
        splits += len(named)
    print(f"{compared} fields compared, {splits} named as split")
    assert compared > splits > 0

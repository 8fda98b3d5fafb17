"""Rows equal what each format's own library decodes: for random schemas, and for public ones."""

import base64
import datetime as dt
import io
import json
import math
import random
import re
import struct
import subprocess
import sys
import uuid
from decimal import Decimal
from pathlib import Path
from typing import Any

import fastavro
import jsonschema
import pytest
from fastavro.utils import generate_many
from google.protobuf import descriptor_pool, message_factory
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.message import DecodeError, Message

from schemas import avro_cases, protobuf_cases
from schemas.registries import register
from schemas.schema_driver import SEED
from support.admin import set_config
from support.harness import REPOSITORY
from table.engines import DuckDb
from table.lakes import Lake, without_kafka

pytestmark = pytest.mark.chronik_only

PUBLIC = REPOSITORY / "target/public-schemas"
SCHEMAS, VALUES = 60, 12
# In place of a value that the library refuses.
REFUSED = object()


def public(*patterns: str) -> list[Path]:
    if not PUBLIC.is_dir():
        pytest.skip(f"{PUBLIC} is missing; run: tests/run --long table")
    return [path for pattern in patterns for path in sorted(PUBLIC.glob(pattern))]


def equals(cell: Any, value: Any, is_json: bool = False) -> bool:
    """Whether a cell, or a part of a cell's JSON text, has a decoded value. A tuple is a named branch of a union."""
    if isinstance(value, tuple):
        return is_branch(cell, value[1], [value[0].rpartition(".")[2]]) or equals(cell, value[1], is_json)
    if cell is None or value is None:
        return cell is value
    if is_branch(cell, value, [*avro_cases.PRIMITIVES, "array", "map"]):
        return True
    if isinstance(cell, str) and not is_json:
        return cell == str(value) if isinstance(value, uuid.UUID) else cell == value or is_json_of(cell, value)
    if isinstance(value, list):
        return (
            isinstance(cell, list)
            and len(cell) == len(value)
            and all(map(equals, cell, value, [is_json] * len(cell), strict=True))
        )
    if not isinstance(value, dict):
        return is_scalar(cell, value)
    if is_json or isinstance(cell, list):
        return dict(cell).keys() == value.keys() and all(
            equals(it, value[key], is_json) for key, it in dict(cell).items()
        )
    other = json.loads(cell.get("_other") or "{}")
    declared = {re.sub(r"\W", "_", key): it for key, it in value.items() if key not in other}
    has_all = declared.keys() <= cell.keys() and all(value[key] == it for key, it in other.items())
    return has_all and all(equals(it, declared.get(key)) for key, it in cell.items() if key != "_other")


def is_branch(cell: Any, value: Any, names: list[str]) -> bool:
    chosen = [key for key, it in cell.items() if it is not None] if isinstance(cell, dict) else []
    return len(chosen) == 1 and chosen[0] in names and equals(cell[chosen[0]], value)


def is_json_of(cell: str, value: Any) -> bool:
    return equals(json.loads(cell, parse_float=Decimal), value, is_json=True)


def is_scalar(cell: Any, value: Any) -> bool:
    if isinstance(value, float):
        # JSON has the shortest digits that give a float's 32 bits.
        single = isinstance(cell, Decimal) and abs(cell) < 3.5e38 and struct.unpack("f", struct.pack("f", cell))
        return float(cell) == value or single == (value,) or (math.isnan(value) and math.isnan(float(cell)))
    if isinstance(cell, int) and isinstance(value, dt.time):
        return (dt.datetime.min + dt.timedelta(microseconds=cell)).time() == value
    if isinstance(cell, str) and isinstance(value, bytes):
        return base64.b64decode(cell) == value
    if isinstance(cell, str) and isinstance(value, dt.date | dt.time):
        return type(value).fromisoformat(cell) == value
    return cell == (str(value) if isinstance(value, uuid.UUID) else value)


def check(lake: Lake, duckdb: DuckDb, topic: str, cases: list[tuple[bytes, Any]], about: object) -> None:
    """Each case is a record's value, and what the library makes of it."""
    lake.create(topic)
    lake.commit(topic, [payload for payload, _ in cases])
    set_config(lake.bootstrap, topic, {"chronik.table.enable": None})
    rows = duckdb.rows(topic)
    for row, (payload, value) in zip(rows, cases, strict=True):
        cells, said = without_kafka(row), f"seed {SEED}: {about}\n{row}\n{value}"
        if value is REFUSED:
            assert row["_kafka"]["value"] == payload and all(it is None for it in cells.values()), said
        else:
            is_single = list(cells) == ["value"] and not (isinstance(value, dict) and list(value) == ["value"])
            is_equal = equals(cells["value"], value) if is_single else equals(cells, value or {})
            assert row["_kafka"]["error"] is None and is_equal, said
    assert comparable(lake.rows(topic)) == comparable(rows), about


def comparable(cell: Any) -> Any:
    """pyiceberg 0.12 drops the nulls of a list or map of structs when it rebuilds one, and gives it as empty."""
    if isinstance(cell, dict):
        return {key: comparable(it) for key, it in cell.items()}
    if isinstance(cell, list | tuple):
        return [comparable(it) for it in cell] or None
    return repr(cell) if isinstance(cell, float) else cell


def avro_cases_of(
    lake: Lake, topic: str, schema: Any, values: list[Any], rng: random.Random
) -> list[tuple[bytes, Any]]:
    serialize, parsed, cases = lake.avro(topic, schema), fastavro.parse_schema(schema), []
    for payload in map(serialize, values):
        if len(payload) > 5:
            cases.append((payload[: rng.randrange(5, len(payload))], REFUSED))
        cases.append((payload, fastavro.schemaless_reader(io.BytesIO(payload[5:]), parsed, return_named_type=True)))
    return cases


def test_random_avro_schemas_values_and_cut_payloads(lake: Lake) -> None:
    rng, duckdb = random.Random(SEED), DuckDb(lake)
    for topic in (f"t{it}" for it in range(SCHEMAS)):
        generator = avro_cases.Generator(rng)
        schema = generator.record(depth=4)
        values = [generator.value(schema)[0] for _ in range(VALUES)]
        check(lake, duckdb, topic, avro_cases_of(lake, topic, schema, values, rng), schema)


def test_public_avro_schemas(lake: Lake) -> None:
    rng, duckdb = random.Random(SEED), DuckDb(lake)
    random.seed(SEED)
    # fastavro gives each list ten items, so the values of larger schemas outgrow a record.
    paths = [it for it in public("datahub/metadata/schemas/*.avsc") if it.read_text().count('"array"') <= 3]
    for path in sorted(paths, key=lambda it: it.stat().st_size)[-SCHEMAS:]:
        schema = json.loads(path.read_text())
        cases = avro_cases_of(lake, path.stem, schema, list(generate_many(schema, 4)), rng)
        check(lake, duckdb, path.stem, cases, path)
    assert len(paths) >= SCHEMAS


def decoded(message: Message) -> Any:
    name = message.DESCRIPTOR.full_name.removeprefix("google.protobuf.")
    if name == "Timestamp":
        return message.ToDatetime(dt.UTC)
    if name in ("Duration", "Struct", "Value", "ListValue"):
        return protobuf_cases.form(message)
    if message.DESCRIPTOR.file.name == "google/protobuf/wrappers.proto":
        return message.value

    def one(field: FieldDescriptor, value: Any) -> Any:
        return (
            decoded(value)
            if field.message_type
            else field.enum_type.values_by_number[value].name
            if field.enum_type
            else value
        )

    def whole(field: FieldDescriptor, held: Any) -> Any:
        if field.message_type and field.message_type.GetOptions().map_entry:
            return {
                it if isinstance(it, str) else json.dumps(it): one(field.message_type.fields[1], held[it])
                for it in held
            }
        return [one(field, it) for it in held] if field.is_repeated else one(field, held)

    shown = [it for it in message.DESCRIPTOR.fields if not it.has_presence or message.HasField(it.name)]
    return {it.name: whole(it, getattr(message, it.name)) for it in shown}


def check_protobuf(lake: Lake, root: Path, names: list[str], scratch: Path) -> int:
    """Checks the first message of each file below `root`, and returns how many have one."""
    pytest.importorskip("grpc_tools", reason="run: tests/run --long table")
    protoc = [sys.executable, "-m", "grpc_tools.protoc", f"-I{root}", "--include_imports", f"-o{scratch}/set"]
    subprocess.run([*protoc, *names], check=True, timeout=60)
    rng, duckdb, pool, checked = random.Random(SEED), DuckDb(lake), descriptor_pool.DescriptorPool(), 0
    topic_of = lambda name: re.sub(r"\W", "_", name)
    for file in FileDescriptorSet.FromString((scratch / "set").read_bytes()).file:
        pool.Add(file)
        if file.name not in names:
            continue
        references = [
            {"name": it, "subject": f"{topic_of(it)}-value", "version": 1} for it in file.dependency if it in names
        ]
        body = {"schemaType": "PROTOBUF", "schema": (root / file.name).read_text(), "references": references}
        prefix = b"\0" + register(lake.broker, f"{topic_of(file.name)}-value", body).to_bytes(4, "big") + b"\0"
        if file.message_type:
            kind = message_factory.GetMessageClass(
                pool.FindMessageTypeByName(f"{file.package}.{file.message_type[0].name}")
            )
            whole = [protobuf_cases.fill(rng, kind()).SerializeToString() for _ in range(VALUES)]
            payloads = [part for it in whole for part in (it[: rng.randint(0, len(it))], it)]
            check(
                lake,
                duckdb,
                topic_of(file.name),
                [(prefix + it, parsed(kind, it)) for it in payloads],
                root / file.name,
            )
            checked += 1
    return checked


def parsed(kind: type[Message], payload: bytes) -> Any:
    try:
        message = kind.FromString(payload)
    except DecodeError:
        return REFUSED
    return decoded(message) if message.IsInitialized() else REFUSED


def test_random_protobuf_schemas_values_and_cut_payloads(
    lake: Lake, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Confluent's options change no row, and protoc lacks their file.
    monkeypatch.setattr(protobuf_cases, "OPTIONS", protobuf_cases.OPTIONS[:1])
    rng, names = random.Random(SEED), [f"p{it}.proto" for it in range(SCHEMAS)]
    for name in names:
        text = protobuf_cases.Generator(rng, Path(name).stem).file()
        (tmp_path / name).write_text(text.replace('import "confluent/meta.proto";', ""))
    assert check_protobuf(lake, tmp_path, names, tmp_path) == SCHEMAS


def test_public_protobuf_schemas(lake: Lake, tmp_path: Path) -> None:
    names = [str(it.relative_to(PUBLIC)) for it in public("google/**/*.proto")]
    assert check_protobuf(lake, PUBLIC, names, tmp_path) >= 50


def instance(rng: random.Random, root: Any, schema: Any, room: int = 5) -> Any:
    """A value that has a fair chance to satisfy a JSON Schema."""
    if not isinstance(schema, dict) or room < -5:
        return {"any": [1, None]}
    rest = lambda key: {name: it for name, it in schema.items() if name != key}
    if schema.get("$ref", "").startswith("#"):
        target = root
        for part in schema["$ref"].split("/")[1:]:
            target = target.get(part, {}) if isinstance(target, dict) else {}
        return instance(rng, root, target, room - 1)
    for key in ("oneOf", "anyOf", "allOf"):
        if isinstance(part := rng.choice(schema.get(key, [None])), dict) and "properties" not in schema:
            return instance(rng, root, rest(key) | part, room - 1)
    if "enum" in schema or "const" in schema:
        return rng.choice(schema.get("enum", [schema.get("const")]))
    kind = schema.get("type", "object")
    match rng.choice(kind) if isinstance(kind, list) else kind:
        case "object":
            properties = schema.get("properties", {})
            optional = rng.sample(list(properties), rng.randint(0, max(0, min(room, len(properties)))))
            names = [
                *schema.get("required", []),
                *optional,
                *["undeclared"] * (schema.get("additionalProperties") is not False),
            ]
            return {
                it: instance(rng, root, properties.get(it, schema.get("additionalProperties")), room - 1)
                for it in names
            }
        case "array":
            return [
                instance(rng, root, schema.get("items"), room - 1)
                for _ in range(schema.get("minItems", 0) + rng.randrange(2))
            ]
        case scalar:
            choices = {"string": ["a", "\u00e9\n"], "integer": [1, 2**40], "number": [2, 0.5], "boolean": [True, False]}
            return rng.choice(choices.get(scalar, [None]))


def test_public_json_schemas(lake: Lake) -> None:
    rng, duckdb, checked = random.Random(SEED), DuckDb(lake), 0
    for index, path in enumerate(
        public("check_jsonschema/builtin_schemas/vendor/*.json", "ocpp/v201/schemas/*Request.json")
    ):
        text = path.read_text("utf-8-sig")
        # Other documents would have to be fetched, Python lacks the classes of Unicode, and the registry takes 1 MiB.
        if re.search(r'"\$ref":\s*"[^#]|\\p\{', text) or len(text) > 900_000:
            continue
        schema = json.loads(text)
        validator = jsonschema.validators.validator_for(schema)(schema)
        values = list(filter(validator.is_valid, (instance(rng, schema, schema) for _ in range(3 * VALUES))))
        if values:
            prefix = lake.register(f"t{index}", schema, "JSON")
            check(lake, duckdb, f"t{index}", [(prefix + json.dumps(it).encode(), it) for it in values], path)
            checked += 1
    print(f"{checked} schemas")
    assert checked >= SCHEMAS

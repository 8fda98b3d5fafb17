"""Protobuf beside protoc and Python's protobuf, on generated schemas and on those of Google's APIs."""

import base64
import importlib
import importlib.metadata
import json
import os
import random
import subprocess
import sys
import sysconfig
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import pytest
from google.protobuf import descriptor_pool, message_factory
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto, FileDescriptorSet
from google.protobuf.message import DecodeError, Message

from schemas.protobuf_cases import Generator, fill, form
from schemas.schema_driver import SEED, Case, ask
from support.harness import REPOSITORY

PACKAGES = Path(sysconfig.get_path("purelib"))
BUILT_IN = REPOSITORY / "features/schemas/core/schema/src/protobuf/builtin.txt"
OF_PROTOBUF = "any source_context type api descriptor duration empty field_mask struct timestamp wrappers"
BUILT_IN_HEAD = """\
// The files that a Protobuf schema may import without a reference, printed from their descriptors without comments.
// To write this file anew: CHRONIK_RECORD=1 tests/run --long schemas -k built_in
//
// google/type is of googleapis, Copyright Google LLC, under the Apache License 2.0.
// confluent is of confluent-kafka-python, Copyright Confluent Inc., under the Apache License 2.0.
// google/protobuf is of Protocol Buffers, under this licence:
//
"""
Files = dict[str, FileDescriptorProto]
# The text of a file, what protoc made of it, and the class of its first message.
Generated = list[tuple[str, FileDescriptorProto, Any]]


def as_base64(data: bytes | Message) -> str:
    return base64.b64encode(data if isinstance(data, bytes) else data.SerializeToString()).decode()


def case(schema: str, **more: Any) -> Case:
    return {"format": "PROTOBUF", "schema": schema, **more}


def descriptor_of(module: str) -> FileDescriptorProto:
    return FileDescriptorProto.FromString(importlib.import_module(module).DESCRIPTOR.serialized_pb)


def protoc(folder: Path, texts: dict[str, str]) -> Files:
    """The descriptors of `texts` and of their imports, each after those that it imports."""
    pytest.importorskip("grpc_tools", reason="run pip install -r tests/schemas/requirements.txt")
    meta = descriptor_of("confluent_kafka.schema_registry.confluent.meta_pb2")
    for name, text in {**texts, meta.name: ask([case(as_base64(meta))])[0]["text"]}.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    flags = ["-I.", f"-I{PACKAGES}", "--include_imports", "--retain_options", "-oall.pb"]
    command = [sys.executable, "-m", "grpc_tools.protoc", *flags, *texts]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, [it for it in done.stderr.splitlines() if "warning" not in it][:5]
    return {it.name: it for it in FileDescriptorSet.FromString((folder / "all.pb").read_bytes()).file}


def messages(outer: Iterable[DescriptorProto]) -> Iterator[DescriptorProto]:
    for message in outer:
        yield message
        yield from messages(message.nested_type)


def comparable(given: FileDescriptorProto) -> FileDescriptorProto:
    """A descriptor without what means nothing: its name, the order of most lists, and the spelling of defaults."""
    file = FileDescriptorProto.FromString(given.SerializeToString())
    file.ClearField("name")
    file.dependency.sort()
    file.extension.sort(key=lambda it: (it.extendee, it.number))
    for method in (it for service in file.service for it in service.method):
        method.options.SetInParent()
    for message in messages(file.message_type):
        message.field.sort(key=lambda it: it.number)
        message.nested_type.sort(key=lambda it: it.name)
        message.reserved_range.sort(key=lambda it: it.start)
        oneofs = [it.name for it in message.oneof_decl]
        message.oneof_decl.sort(key=lambda it: it.name)
        for field in message.field:
            if field.HasField("oneof_index"):
                field.oneof_index = sorted(oneofs).index(oneofs[field.oneof_index])
            if field.default_value and field.type in (field.TYPE_DOUBLE, field.TYPE_FLOAT):
                field.default_value = str(float(field.default_value))
    return file


def check_forms(files: list[tuple[str, FileDescriptorProto, list[list[str]]]], folder: Path) -> None:
    """Text and descriptor are one schema, and protoc makes that descriptor of each text that is printed."""
    of_text = ask([case(text, imports=imports) for text, _, imports in files])
    of_descriptor = ask([case(as_base64(file), imports=imports) for _, file, imports in files])
    normalized = {}
    for (text, file, _), one, other in zip(files, of_text, of_descriptor):
        assert "error" not in one and "error" not in other, (one, other, text)
        assert one["normalized"] == other["normalized"], text
        for answer in (one, other):
            serialized = FileDescriptorProto.FromString(base64.b64decode(answer["serialized"]))
            assert comparable(serialized) == comparable(file), text
        normalized[file.name] = one["normalized"]
    compiled = protoc(folder, normalized)
    for _, file, _ in files:
        assert comparable(compiled[file.name]) == comparable(file), normalized[file.name]


@pytest.fixture(scope="module")
def generated(tmp_path_factory: pytest.TempPathFactory) -> Generated:
    rng, pool = random.Random(SEED), descriptor_pool.DescriptorPool()
    texts = {f"case{it}.proto": Generator(rng, f"cases.n{it}").file() for it in range(500)}
    files = protoc(tmp_path_factory.mktemp("protos"), texts)
    for file in files.values():
        pool.Add(file)
    first = lambda name: message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{files[name].package}.A"))
    return [(text, files[name], first(name)) for name, text in texts.items()]


def test_generated_files_are_what_protoc_makes_of_them(generated: Generated, tmp_path: Path):
    check_forms([(text, file, []) for text, file, _ in generated], tmp_path)


def test_the_files_of_googles_apis_are_what_protoc_makes_of_them(tmp_path: Path):
    found = [it for folder in ("api", "rpc", "longrunning") for it in (PACKAGES / "google" / folder).rglob("*.proto")]
    texts = {str(it.relative_to(PACKAGES)): it.read_text() for it in found}
    files = protoc(tmp_path / "theirs", texts)
    assert len(texts) > 30
    # With them Python compares custom options by their values.
    for name in texts:
        importlib.import_module(name.removesuffix(".proto").replace("/", ".") + "_pb2")

    def imports(name: str) -> dict[str, str]:
        direct = [it for it in files[name].dependency if it in texts]
        return {other: texts[other] for it in direct for other in [*imports(it), it]}

    check_forms([(text, files[name], [*map(list, imports(name).items())]) for name, text in texts.items()], tmp_path)


def test_messages_of_python_are_decoded_and_encoded(generated: Generated):
    rng = random.Random(SEED)
    made = [[fill(rng, kind()) for _ in range(6)] for _, _, kind in generated]
    for (_, _, kind), some in zip(generated, made):
        some.append(kind.FromString(some[0].SerializeToString() + some[1].SerializeToString()))
    payloads = [[it.SerializeToString() for it in some[:-1]] for some in made]
    payloads = [[*map(as_base64, some), as_base64(some[0] + some[1])] for some in payloads]
    answers = ask([case(it[0], payloads=some) for it, some in zip(generated, payloads)])
    texts = [[it.get("ok") or json.dumps(it) for it in answer["decoded"]] for answer in answers]
    for (text, _, _), some, decoded in zip(generated, made, texts):
        assert [form(it) for it in some] == [json.loads(it) for it in decoded], text
    answers = ask([case(it[0], values=some) for it, some in zip(generated, texts)])
    for (text, _, kind), some, answer in zip(generated, made, answers):
        for message, encoded in zip(some, answer["encoded"]):
            assert "ok" in encoded, (encoded, text)
            payload = base64.b64decode(encoded["ok"])
            assert form(kind.FromString(payload)) == form(message), text
            # Only the order of a map's entries may differ.
            assert sorted(payload) == sorted(message.SerializeToString()), text


def test_damaged_payloads_get_pythons_verdict(generated: Generated, record_property):
    rng, cases, verdicts = random.Random(SEED), [], []
    for text, _, kind in generated:
        payloads = [bytearray(fill(rng, kind(), 2).SerializeToString() or b"a") for _ in range(20)]
        for payload in payloads:
            at = rng.randrange(len(payload))
            payload[at : at + rng.choice([0, 1, 1, 1000])] = rng.randbytes(rng.randrange(2))
            try:
                verdicts.append((kind.FromString(bytes(payload)).IsInitialized(), payload, text))
            except DecodeError:
                verdicts.append((False, payload, text))
        cases.append(case(text, payloads=[as_base64(bytes(it)) for it in payloads]))
    ours = [it for answer in ask(cases) for it in answer["validated"]]
    differences = [(answer, *verdict) for answer, verdict in zip(ours, verdicts) if ("ok" in answer) != verdict[0]]
    assert sorted(differences, key=lambda it: len(it[2]))[:3] == [], len(differences)
    taken = sum(it[0] for it in verdicts)
    record_property("taken", taken)
    assert len(verdicts) / 10 < taken < len(verdicts) * 9 / 10


def test_the_built_in_files_are_those_of_their_packages():
    modules = [f"google.protobuf.{it}_pb2" for it in OF_PROTOBUF.split()]
    modules += sorted(f"google.type.{it.stem}" for it in (PACKAGES / "google/type").glob("*_pb2.py"))
    modules += [
        f"confluent_kafka.schema_registry.confluent.{it}_pb2" for it in ("meta", "type.decimal", "type.variant")
    ]
    files = [descriptor_of(it) for it in modules]
    for file in files:
        file.ClearField("options")
        for enum in [*file.enum_type, *(it for message in messages(file.message_type) for it in message.enum_type)]:
            for part in [enum, *enum.value]:
                part.ClearField("options")
        for message in messages(file.message_type):
            for part in [*message.extension_range, *(it for it in message.field if not it.options.packed)]:
                part.ClearField("options")
    imports = [[it.name, as_base64(it)] for it in files]
    answers = ask([case(text, imports=[it for it in imports if it[0] != name]) for name, text in imports])
    (licence,) = (it for it in importlib.metadata.files("protobuf") if it.name == "LICENSE")
    text = BUILT_IN_HEAD + "".join(f"// {it}".rstrip() + "\n" for it in licence.read_text().splitlines())
    text += "".join(f"\n// file {file.name}\n{answer['text']}" for file, answer in zip(files, answers))
    if os.environ.get("CHRONIK_RECORD"):
        BUILT_IN.write_text(text)
    assert BUILT_IN.read_text() == text

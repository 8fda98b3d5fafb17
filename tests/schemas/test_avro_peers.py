"""Avro beside Apache Avro's library for Java and beside fastavro, on generated schemas and values."""

import base64
import decimal
import io
import json
import random
from collections import Counter
from collections.abc import Sequence
from typing import Any

import fastavro
import pytest

from schemas.avro_cases import Generator, changed, damaged
from schemas.schema_driver import SEED, Case, ask, java

Values = list[tuple[Case, list[Any]]]


def ask_java(cases: Sequence[Case]) -> list[Case]:
    return ask(cases, java("AvroPeer"))


def good(answer: Case, key: str) -> list[str]:
    assert all("ok" in it for it in answer[key]), (answer[key], answer["text"])
    return [it["ok"] for it in answer[key]]


def parsed(texts: list[str]) -> list[Any]:
    return [json.loads(it, parse_float=decimal.Decimal) for it in texts]


@pytest.fixture(scope="module")
def values() -> Values:
    """Cases with payloads that fastavro wrote, each with the JSON forms that they should have."""
    rng, made = random.Random(SEED), []
    for _ in range(1_500):
        generator = Generator(rng)
        schema = generator.record()
        forms, payloads, theirs = [], [], fastavro.parse_schema(schema)
        for _ in range(4):
            value, form = generator.value(schema)
            fastavro.schemaless_writer(out := io.BytesIO(), theirs, value)
            forms.append(form)
            payloads.append(base64.b64encode(out.getvalue()).decode())
        made.append(({"schema": json.dumps(schema), "payloads": payloads}, forms))
    return made


def test_java_takes_the_same_schemas_and_prints_the_same_text(record_property):
    rng, cases = random.Random(SEED), []
    for number in range(6_000):
        generator = Generator(rng)
        imports = [["other", json.dumps(generator.record(2))] for _ in range(number % 3)]
        schema = generator.schema()
        cases.append({"schema": json.dumps(damaged(rng, schema) if number % 2 else schema), "imports": imports})
    ours = ask(cases)
    differences = [it for it in zip(cases, ours, ask_java(cases)) if it[1].get("text") != it[2].get("text")]
    for case, *answers in sorted(differences, key=lambda it: len(str(it[0])))[:12]:
        print(case, *(it.get("text") or it["error"] for it in answers), sep="\n  ")
    assert len(differences) == 0
    taken = [(case, answer) for case, answer in zip(cases, ours) if "text" in answer]
    for key in ("text", "normalized"):
        again = ask([case | {"schema": answer[key]} for case, answer in taken])
        assert [it.get(key, it) for it in again] == [answer[key] for _, answer in taken]
    assert 3_000 <= len(taken) < 5_000
    record_property("Avro schemas as in Java", f"{len(taken)} taken, {len(cases) - len(taken)} refused")


def test_java_gives_the_same_verdicts(record_property):
    rng, cases = random.Random(SEED), []
    for _ in range(8_000):
        old = Generator(rng).schema(rng.randint(1, 3))
        cases.append({"schema": json.dumps(changed(rng, old)), "earlier": {"schema": json.dumps(old)}})
    kinds: Counter[str] = Counter()
    for case, ours, theirs in zip(cases, ask(cases), ask_java(cases)):
        assert ("error" in ours) == ("error" in theirs), (case, ours, theirs)
        for direction in () if "error" in ours else ("backward", "forward"):
            assert (not ours[direction]) == theirs[direction], (direction, case, ours)
            kinds[ours[direction][0].rpartition("(")[2][:-1] if ours[direction] else "compatible"] += 1
    assert len(kinds) == 8 and min(kinds.values()) >= 10, kinds
    record_property("Avro verdicts as in Java", dict(kinds))


def test_what_fastavro_writes_is_decoded(values: Values):
    for (case, forms), answer in zip(values, ask([case for case, _ in values])):
        assert forms == parsed(good(answer, "decoded")), case


def test_what_is_decoded_is_encoded_again_and_fastavro_reads_it(values: Values, record_property):
    cases = [case for case, _ in values]
    cases = [case | {"values": good(answer, "decoded")} for case, answer in zip(cases, ask(cases))]
    ours = [case | {"payloads": good(answer, "encoded")} for case, answer in zip(cases, ask(cases))]
    same = 0
    for case, again, answer in zip(cases, ours, ask(ours)):
        assert parsed(good(answer, "decoded")) == parsed(case["values"]), case
        schema = fastavro.parse_schema(json.loads(case["schema"]))
        for theirs, payload in zip(case["payloads"], again["payloads"]):
            same += theirs == payload
            fastavro.schemaless_reader(data := io.BytesIO(base64.b64decode(payload)), schema)
            assert not data.read()
    # The form has no wrappers, so two branches of a union can have the same text.
    assert same > 0.9 * 4 * len(cases)
    record_property("Avro payloads with fastavro's bytes", f"{same} of {4 * len(cases)}")


def test_javas_json_is_encoded_and_its_blocks_are_decoded(values: Values):
    theirs = ask_java([case for case, _ in values])
    # Java writes no text for a record that has only empty records.
    pairs = [(value, java) for value, java in zip(values, theirs) if all(java["avro_values"])]
    assert len(pairs) > len(values) / 2
    cases = [case | {"avro_values": java["avro_values"], "payloads": java["in_blocks"]} for (case, _), java in pairs]
    answers = ask(cases)
    encoded = [case | {"payloads": good(ours, "avro_encoded")} for case, ours in zip(cases, answers)]
    for ((case, forms), _), from_blocks, from_json in zip(pairs, answers, ask(encoded)):
        assert forms == parsed(good(from_blocks, "decoded")), case
        assert forms == parsed(good(from_json, "decoded")), case

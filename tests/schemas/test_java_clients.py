"""The registry beside the libraries under Java clients: generated Avro classes, Wire, and two for JSON Schema."""

import itertools
import json
import random
import re
import subprocess
from pathlib import Path

import pytest

from schemas.registries import Registry
from schemas.schema_driver import DRAFTS, SEED, Case, ask, java
from support.harness import REPOSITORY, SMALL_JOURNAL
from support.serving import BrokerFactory

pytestmark = pytest.mark.chronik_only

TABLES = REPOSITORY / "features/schemas/core/schema/testdata"
KEYWORDS = """id $id title description default readOnly writeOnly deprecated format $anchor $dynamicAnchor
    type enum const not allOf if items additionalItems prefixItems contains minItems uniqueItems properties required
    additionalProperties patternProperties dependencies dependentRequired dependentSchemas propertyNames
    unevaluatedItems minimum exclusiveMinimum multipleOf maxLength pattern definitions $defs"""
VALUES = [None, True, 1, 1.0, 2**31, "null", "a [", ["null"], [{}], {"a": True}, {"a": ["b"]}, {"a": {"title": 1}}]
PATTERN_PARTS = r"a z 1 - - [ [ ] ] ^ ( ) ) (?: (?i) (?= | * ? + { } {2} {1,3} , \ \d \b \- \x41 \0 \pL \p{Lu} \y"


@pytest.fixture
def registry(new_broker: BrokerFactory) -> Registry:
    started = Registry(new_broker(properties=SMALL_JOURNAL))
    started.broker.start()
    return started


def rows(table: str) -> list[list[str]]:
    return [it.split(" | ", 2) for it in (TABLES / table).read_text().splitlines() if not it.startswith("#")]


def protobuf(text: str) -> Case:
    text = text.replace("@", "").replace("NUL", "\0").replace("FF", "\f").replace("LF", "\n")
    return {"format": "PROTOBUF", "schema": text}


def json_schema(draft: int, schema: dict) -> Case:
    return {"format": "JSON", "schema": json.dumps({"$schema": DRAFTS[draft], **schema})}


def unread(cases: list[Case]) -> list[Case]:
    """Those that Java does not load."""
    return [case for case, answer in zip(cases, ask(cases, java("LoaderPeer"))) if "error" in answer]


def test_generated_classes_find_the_versions_with_references(registry: Registry, tmp_path: Path):
    """With `auto.register.schemas=false` a serializer looks up the schema of the class, without references."""

    def record(name: str, **fields: object) -> dict:
        return {"type": "record", "name": name, "fields": [{"name": k, "type": v, "doc": k} for k, v in fields.items()]}

    amount = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
    lines = {"type": "array", "items": "Line"}
    files = [
        ({"type": "enum", "name": "money.Currency", "symbols": ["EUR", "USD"], "default": "EUR"}, []),
        (record("money.Price", amount=amount, currency="Currency"), ["money.Currency"]),
        (record("shop.Line", item="string", price="money.Price"), ["money.Price"]),
        (record("shop.Order", total="money.Price", lines=lines, next=["null", "Order"]), ["shop.Line", "money.Price"]),
    ]
    ids = {}
    for schema, names in files:
        references = [{"name": it, "subject": it, "version": 1} for it in names]
        ids[schema["name"]] = registry.register(
            schema["name"], {"schema": json.dumps(schema), "references": references}
        )
    command = [*java("GeneratedClasses"), tmp_path / "classes", *(json.dumps(it[0]) for it in files)]
    printed = subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=300, check=True).stdout
    for (subject, number), text in zip(ids.items(), printed.splitlines(), strict=True):
        assert '"symbols"' in text
        for path in (f"{subject}?normalize=false&deleted=false", f"{subject}?normalize=true", f"{subject}/versions"):
            found = registry.get(f"POST /subjects/{path}", {"schema": text})
            assert (found["id"], found["version"]) == (number, 1)
        assert registry.get(f"GET /schemas/ids/{number}?format=resolved")["schema"] == text


def test_the_registry_imports_every_listed_schema_and_serves_new_ones_as_java_reads_them(registry: Registry):
    listed = [(protobuf(text), read, fate == "refused") for fate, read, text in rows("protobuf.txt")]
    listed += [(protobuf("package my-db.2024.t;"), "read", False), (protobuf("\ufeffmessage M {}"), "unread", False)]
    listed += [
        (json_schema(int(n), json.loads(text)), read, read == "unread") for n, read, text in rows("json_schema.txt")
    ]
    registry.get("PUT /mode/:.old:", {"mode": "IMPORT"})
    served, wrong = [], []
    for number, (case, _, is_refused) in enumerate(listed, 1):
        body = {"schemaType": case["format"], "schema": case["schema"]}
        imported = registry.ask(f"POST /subjects/:.old:s{number}/versions", body | {"id": number})[0]
        found = registry.ask(f"POST /subjects/:.old:s{number}", body)[0]
        status, answer = registry.ask(f"POST /subjects/s{number}/versions", body)
        if (imported, found, status) != (200, 200, 422 if is_refused else 200):
            wrong.append((case["schema"], imported, found, status))
        if status == 200:
            served.append(case | {"schema": answer["schema"]})
    assert wrong == []
    assert unread([it[0] for it in listed] + served) == [case for case, read, _ in listed if read == "unread"]


def test_wire_reads_whatever_is_stored_of_a_changed_text():
    rng, cases = random.Random(SEED), []
    texts = [re.findall(r'"[^"]*"|\w+|.', it[2].replace("@", "")) for it in rows("protobuf.txt")]
    for _ in range(3_000):
        tokens = rng.choice(texts).copy()
        at = rng.randrange(len(tokens))
        tokens[at : at + rng.randrange(2)] = [rng.choice(rng.choice([["", " ", "/**/"], tokens, rng.choice(texts)]))]
        cases.append(protobuf("".join(tokens)))
    taken = [it for it in ask(cases) if "text" in it]
    assert len(taken) > len(cases) / 10
    assert unread([{"format": "PROTOBUF", "schema": it[key]} for it in taken for key in ("text", "normalized")]) == []


def test_json_schemas_get_javas_verdict():
    rng = random.Random(SEED)
    combinations = itertools.product((4, 6, 7, 2020), KEYWORDS.split(), VALUES)
    cases = [json_schema(draft, {"properties": {"p": {key: value}}}) for draft, key, value in combinations]
    patterns = ("".join(rng.choices(PATTERN_PARTS.split(), k=rng.randrange(1, 8))) for _ in range(8_000))
    cases += [json_schema(7, {"pattern": it}) for it in patterns]
    theirs = {it["schema"] for it in unread(cases)}
    ours = {case["schema"] for case, answer in zip(cases, ask(cases)) if "error" in answer}
    assert theirs - ours == set()
    # The library for draft 2020-12 loads any type, and does not look at the keywords of older drafts.
    assert {it for it in ours - theirs if not re.search('2020.*"(type|dependencies|additionalItems)"', it)} == set()

"""Validation by JSON Schema beside Python's jsonschema, on generated schemas and values of each draft."""

import base64
import json
import random
from typing import Any

import jsonschema
import pytest

from schemas.schema_driver import DRAFTS, SEED, ask

NAMES = ["a", "b", "ab"]
TYPES = ["array", "boolean", "integer", "null", "number", "object", "string"]
COUNTS = ["minLength", "maxLength", "minItems", "maxItems", "minProperties", "maxProperties"]


def value(rng: random.Random, depth: int = 2) -> Any:
    kind = rng.randrange(4 if depth else 2)
    if kind == 2:
        return [value(rng, depth - 1) for _ in range(rng.randrange(4))]
    if kind == 3:
        return {it: value(rng, depth - 1) for it in rng.sample(NAMES, rng.randrange(4))}
    return rng.choice([None, True, False, 0, 1, -2, 3, 6, 1.5, 3 * 2**60, "", "a", "ba", "12", "\U0001f600"])


def schema(rng: random.Random, draft: int, depth: int, may_refer: bool) -> Any:
    """Only what lies inside a value refers to the root, so that no check runs in a circle."""
    if draft > 4 and depth < 3 and rng.random() < 0.1:
        return rng.random() < 0.6
    inner = lambda: {"$ref": "#"} if rng.random() < 0.1 else schema(rng, draft, depth - 1, may_refer)
    same = lambda: schema(rng, draft, depth - 1, may_refer)
    some = lambda make: [make() for _ in range(rng.randrange(1, 4))]
    names = lambda: rng.sample(NAMES, rng.randrange(1, 3))
    keywords = {
        "type": lambda: rng.choice([rng.choice(TYPES), rng.sample(TYPES, 3)]),
        "enum": lambda: some(lambda: value(rng, 1)),
        "pattern": lambda: rng.choice(["^a", "a$", "^\\d+$", "^.{1,2}$"]),
        "uniqueItems": lambda: True,
        "required": names,
        **dict.fromkeys(["minimum", "maximum", "multipleOf"], lambda: rng.choice([1, 1.5, 3])),
        **dict.fromkeys(COUNTS, lambda: rng.randrange(3)),
    }
    if draft > 4:
        keywords |= {"const": lambda: value(rng, 1), "exclusiveMinimum": lambda: 1, "exclusiveMaximum": lambda: 3}
    if depth:
        nested = {
            "properties": lambda: {it: inner() for it in names()},
            "patternProperties": lambda: {rng.choice(["^a", "b$"]): inner()},
            "additionalProperties": inner,
            "not": same,
            **dict.fromkeys(["allOf", "anyOf", "oneOf"], lambda: some(same)),
            "items": inner if draft == 2020 else lambda: rng.choice([{"allOf": [inner()]}, some(inner)]),
            "prefixItems": lambda: some(inner),
            "additionalItems": inner,
            **dict.fromkeys(["contains", "propertyNames"], inner),
            **dict.fromkeys(["if", "then", "else"], same),
            **dict.fromkeys(["minContains", "maxContains"], lambda: rng.randrange(3)),
            "dependentRequired": lambda: {"a": names()},
            "dependentSchemas": lambda: {"b": same()},
        }
        if draft < 2019:
            nested["dependencies"] = lambda: {"a": names(), "b": same()}
        if draft == 2020:
            nested |= dict.fromkeys(["unevaluatedProperties", "unevaluatedItems"], inner)
        if may_refer:
            nested["$ref"] = lambda: "#/definitions/shared"
        keywords = nested if rng.random() < 0.6 else keywords | nested
    return {it: keywords[it]() for it in rng.sample(list(keywords), rng.randrange(1, 5))}


@pytest.mark.parametrize("draft", DRAFTS)
def test_values_get_pythons_verdict(draft: int):
    rng, cases, verdicts = random.Random(SEED), [], []
    for _ in range(1_000):
        root = schema(rng, draft, 3, may_refer=True)
        root |= {"$schema": DRAFTS[draft], "definitions": {"shared": schema(rng, draft, 1, may_refer=False)}}
        validator, values = jsonschema.validators.validator_for(root)(root), [value(rng) for _ in range(12)]
        verdicts += [(validator.is_valid(it), it, root) for it in values]
        payloads = [base64.b64encode(json.dumps(it).encode()).decode() for it in values]
        cases.append({"format": "JSON", "schema": json.dumps(root), "payloads": payloads})
    ours = [it for answer in ask(cases) for it in answer["validated"]]
    differences = [(answer, *verdict) for answer, verdict in zip(ours, verdicts) if ("ok" in answer) != verdict[0]]
    assert sorted(differences, key=lambda it: len(str(it)))[:3] == [], len(differences)
    assert len(verdicts) / 5 < sum(it[0] for it in verdicts) < len(verdicts) * 4 / 5

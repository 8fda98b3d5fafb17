"""Random Avro schemas, changes to them, and values."""

import base64
import copy
import datetime as dt
import decimal
import math
import random
import struct
import uuid
from collections.abc import Iterator
from typing import Any

PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
LOGICAL = {
    "date": "int",
    "time-millis": "int",
    "time-micros": "long",
    "timestamp-millis": "long",
    "timestamp-micros": "long",
    "local-timestamp-millis": "long",
    "local-timestamp-micros": "long",
    "uuid": "string",
}
TEXTS = ["", "a", "abcd", 'q"\\/', "\x00\x1f\n\x7f", "\u00e9\u2028\U0001f600", "x" * 200]
PROPERTIES = [1, -0.5, 1e7, 1.25e-4, 2**40, True, None, "\x1f\u00e9", {"b": [1.0], "a": {}}]
EXACT = decimal.Context(prec=200)


class Generator:
    """Makes one schema, and values of it."""

    def __init__(self, rng: random.Random):
        self.rng = rng
        self.named: dict[str, dict[str, Any]] = {}
        self.open: set[str] = set()

    def schema(self, depth: int = 3, space: str = "", optional: bool = False) -> Any:
        """A type. Only where it is `optional` may it name a record that it is inside of."""
        rng = self.rng
        simple = ["primitive", "primitive", "logical", "decimal", "enum", "fixed", "known"]
        match rng.choice(simple + ["record", "record", "record", "array", "map", "union", "union"] * depth):
            case "logical":
                name = rng.choice(list(LOGICAL))
                return self._dressed({"type": LOGICAL[name], "logicalType": name})
            case "decimal":
                precision = rng.choice([1, 2, 9, 18, 38, 76])
                plain = rng.choice([{"type": "bytes"}, {"type": "fixed", "size": precision // 2 + 1}])
                plain |= {"logicalType": "decimal", "precision": precision, "scale": rng.randint(0, precision)}
                return self._define(plain, space)[0] if "size" in plain else plain
            case "enum":
                symbols = rng.sample("ABCDE", rng.randint(1, 4))
                default = rng.choice([{}, {"default": symbols[0]}])
                return self._define({"type": "enum", "symbols": symbols, **default}, space)[0]
            case "fixed":
                return self._define({"type": "fixed", "size": rng.randint(1, 3)}, space)[0]
            case "known" if names := [it for it in self.named if "." in it and (optional or it not in self.open)]:
                return rng.choice(names)
            case "record":
                return self.record(depth, space)
            case "array":
                return self._dressed({"type": "array", "items": self.schema(depth - 1, space, True)})
            case "map":
                return self._dressed({"type": "map", "values": self.schema(depth - 1, space, True)})
            case "union":
                return self._union(depth, space)
        name = rng.choice(PRIMITIVES)
        return rng.choice([name, name, self._dressed({"type": name})])

    def record(self, depth: int = 3, space: str = "") -> dict[str, Any]:
        """A record with up to four fields."""
        record, full = self._define({"type": "record", "fields": []}, space)
        self.open.add(full)
        for name in self.rng.sample("abcdef", self.rng.randint(0, 4)):
            field = {"name": name, "type": self.schema(depth - 1, full.rpartition(".")[0])}
            if self.rng.random() < 0.4:
                field |= self.default(field["type"])
            if self.rng.random() < 0.1:
                field["order"] = self.rng.choice(["ascending", "descending", "ignore"])
            record["fields"].append(self._dressed(field))
        self.open.remove(full)
        return record

    def default(self, schema: Any) -> dict[str, Any]:
        """The key `default` for a field of this type, or nothing."""
        first = schema[0] if isinstance(schema, list) and schema else schema
        kind = first["type"] if isinstance(first, dict) else str(first)
        known = {
            "null": None,
            "boolean": True,
            "int": 7,
            "long": 2**40,
            "float": 1 if first == "float" else 1.0,
            "double": 2.5e-7,
        }
        known |= {"bytes": "\u00ff", "string": "s", "array": [], "map": {}}
        if kind == "enum":
            return {"default": first["symbols"][0]}
        return {"default": known[kind]} if kind in known else {}

    def value(self, schema: Any, room: int = 6) -> tuple[Any, Any]:
        """A value as fastavro writes it, and as the JSON form has it."""
        rng = self.rng
        if isinstance(schema, list):
            branch = rng.choice(schema) if room > 0 else schema[0]
            value, form = self.value(branch, room)
            return (self._tag(branch), value), form
        if isinstance(schema, str):
            schema = self.named.get(schema, {"type": schema})
        if "logicalType" in schema:
            return _logical(rng, schema)
        count = rng.choice([0, 1, 3]) if room > 0 else 0
        match schema["type"]:
            case "array":
                pairs = [self.value(schema["items"], room - 2) for _ in range(count)]
                return [it[0] for it in pairs], [it[1] for it in pairs]
            case "map":
                parts = {key: self.value(schema["values"], room - 2) for key in rng.sample(TEXTS, count)}
            case "record":
                parts = {it["name"]: self.value(it["type"], room - 1) for it in schema["fields"]}
            case _:
                return _leaf(rng, schema)
        return {key: it[0] for key, it in parts.items()}, {key: it[1] for key, it in parts.items()}

    def _union(self, depth: int, space: str) -> list[Any]:
        branches = {"null": "null"} if self.rng.random() < 0.6 else {}
        for _ in range(self.rng.randint(1, 3)):
            before = dict(self.named)
            branch = self.schema(depth - 1, space, "null" in branches)
            if isinstance(branch, list) or self._tag(branch) in branches:
                self.named = before
            else:
                branches[self._tag(branch)] = branch
        return list(branches.values()) or ["null"]

    def _tag(self, schema: Any) -> str:
        if isinstance(schema, str):
            return schema
        return next((name for name, it in self.named.items() if it is schema), schema["type"])

    def _define(self, schema: dict[str, Any], space: str) -> tuple[dict[str, Any], str]:
        name, other = f"T{len(self.named)}", self.rng.choice(["a", "a.b", "c"])
        naming, space = self.rng.choice(
            [({"name": name}, space), ({"name": f"{other}.{name}"}, other), ({"name": name, "namespace": other}, other)]
        )
        if self.rng.random() < 0.1:
            naming["aliases"] = ["z.Old", "Older"]
        full = f"{space}.{name}".lstrip(".")
        self.named[full] = self._dressed(schema | naming)
        return self.named[full], full

    def _dressed(self, schema: dict[str, Any]) -> dict[str, Any]:
        """With its keys in any order, and perhaps with a doc and properties."""
        extras = {"doc": self.rng.choice(TEXTS), "x": self.rng.choice(PROPERTIES), "m": self.rng.choice(PROPERTIES)}
        members = [*schema.items(), *(it for it in extras.items() if self.rng.random() < 0.1)]
        self.rng.shuffle(members)
        return dict(members)


def changed(rng: random.Random, schema: Any) -> Any:
    """A copy with up to three changes of the kinds that people make. It may be no valid schema."""
    root = [copy.deepcopy(schema)]
    for _ in range(rng.randint(1, 3)):
        holder, key = rng.choice(list(_places(root, 0)))
        holder[key] = _change(rng, holder[key])
    return root[0]


def damaged(rng: random.Random, schema: Any) -> Any:
    """A copy in which one key is missing or has a value of any kind."""
    root = [copy.deepcopy(schema)]
    holder, key = rng.choice(list(_places(root, 0)))
    target = holder[key]
    wrong = rng.choice([None, 1, -1, 1.5, 2**31, True, "", "int", "1a", "a-b", "a.T0", "A", [], ["A", "A"], {}])
    if isinstance(target, dict) and target.get("fields") and rng.random() < 0.6:
        target = rng.choice(target["fields"])
    if not isinstance(target, dict):
        holder[key] = wrong
    elif rng.random() < 0.2:
        del target[rng.choice(list(target))]
    else:
        target[rng.choice([*target, "default", "default", "aliases"])] = wrong
    return root[0]


def _places(holder: Any, key: Any) -> Iterator[tuple[Any, Any]]:
    yield holder, key
    schema = holder[key]
    if isinstance(schema, list):
        for index in range(len(schema)):
            yield from _places(schema, index)
    elif isinstance(schema, dict):
        for part in sorted({"items", "values"} & set(schema)):
            yield from _places(schema, part)
        for field in schema.get("fields", []):
            yield from _places(field, "type")


def _change(rng: random.Random, schema: Any) -> Any:
    primitive = rng.choice(PRIMITIVES)
    if isinstance(schema, list):
        return rng.choice([[*schema, primitive], schema[1:], schema[:-1], schema[::-1], *schema[:1]])
    if isinstance(schema, str) or "name" not in schema or rng.random() < 0.1:
        return rng.choice([primitive, primitive, ["null", schema], [schema], {"type": "array", "items": schema}])
    if rng.random() < 0.25:
        aliases = rng.choice([[], [schema["name"]], [f"a.{schema['name']}"]])
        return schema | rng.choice([{"name": "New", "aliases": aliases}, {"namespace": "moved"}])
    if schema["type"] == "fixed":
        return schema | {"size": schema["size"] + 1}
    if schema["type"] == "enum":
        symbols = rng.sample("ABCDE", rng.randint(1, 5))
        return schema | {"symbols": symbols} | rng.choice([{}, {"default": symbols[0]}])
    fields = schema["fields"]
    new = {"name": rng.choice("ghi"), "type": rng.choice([primitive, {"type": "enum", "name": "G", "symbols": ["A"]}])}
    choices = [[*fields, new], [*fields, new | Generator(rng).default(new["type"])], fields[1:], fields[:-1]]
    if fields:
        renamed = fields[0] | {"name": "r", "aliases": [it["name"] for it in fields[: rng.randint(0, 2)]]}
        choices += [[renamed, *fields[1:]], fields[::-1]]
    return schema | {"fields": rng.choice(choices)}


def _leaf(rng: random.Random, schema: dict[str, Any]) -> tuple[Any, Any]:
    match kind := schema["type"]:
        case "bytes" | "fixed":
            data = rng.randbytes(schema.get("size", rng.randint(0, 70)))
            return data, base64.b64encode(data).decode()
        case "float" | "double":
            code = "<f" if kind == "float" else "<d"
            (any_bits,) = struct.unpack(code, rng.randbytes(struct.calcsize(code)))
            number = rng.choice([any_bits, any_bits, 0.0, -2.5, math.inf, math.nan])
            if not math.isfinite(number):
                word = {math.inf: "Infinity", -math.inf: "-Infinity"}.get(number, "NaN")
                return float(word), word
            return number, Floating(code, number)
        case "int" | "long":
            half = 2 ** rng.choice([3, 14, 31, 31 if kind == "int" else 63])
            value = rng.choice([-half, half - 1, rng.randrange(-half, half)])
        case "enum":
            value = rng.choice(schema["symbols"])
        case _:
            value = rng.choice({"null": [None], "boolean": [True, False], "string": TEXTS}[kind])
    return value, value


def _logical(rng: random.Random, schema: dict[str, Any]) -> tuple[Any, Any]:
    name = schema["logicalType"]
    moment = dt.datetime.min + dt.timedelta(microseconds=rng.randrange(315_537_897_600 * 10**6))
    digits = "milliseconds" if name.endswith("millis") else "microseconds"
    moment = dt.datetime.fromisoformat(moment.isoformat(timespec=digits))
    match name.removesuffix("-millis").removesuffix("-micros"):
        case "decimal":
            most = 10 ** rng.randint(1, schema["precision"]) - 1
            number = decimal.Decimal(rng.choice([most, -most, rng.randint(-most, most)]))
            return (number.scaleb(-schema["scale"], EXACT),) * 2
        case "uuid":
            value = uuid.UUID(int=rng.getrandbits(128))
            return value, str(value)
        case "date":
            return moment.date(), moment.date().isoformat()
        case "time":
            return moment.time(), moment.time().isoformat(digits)
        case "timestamp":
            return moment.replace(tzinfo=dt.UTC), moment.isoformat(timespec=digits) + "Z"
    return moment, moment.isoformat(timespec=digits)


class Floating:
    """Equal to every spelling of a number that gives the same bits."""

    def __init__(self, code: str, number: float):
        self.code, self.number = code, number

    def __eq__(self, other: object) -> bool:
        spelled = isinstance(other, decimal.Decimal)
        return spelled and struct.pack(self.code, float(other)) == struct.pack(self.code, self.number)

    def __repr__(self) -> str:
        return repr(self.number)

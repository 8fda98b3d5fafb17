"""What becomes of records and their schemas."""

import datetime as dt
import json
import math
import uuid
from decimal import Decimal

import pytest

from schemas.registries import call
from support.metrics import scrape
from support.producing import deliver, transactional
from table.engines import DuckDb, Spark
from table.lakes import DAY_MS, Lake, Row, record

pytestmark = pytest.mark.chronik_only


def decimal(precision: int, scale: int = 2) -> Row:
    return {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}


def types_of(lake: Lake, topic: str) -> dict[str, str]:
    return {it.name: str(it.field_type) for it in lake.table(topic).schema().fields if it.name != "_kafka"}


def allow_any_change(lake: Lake) -> None:
    assert call(lake.broker, "PUT /config", {"compatibility": "NONE"})[0] == 200


@pytest.mark.gate
def test_a_table_has_each_committed_record_once_also_after_a_kill(lake: Lake) -> None:
    order = lake.avro("shop.orders", record(id="long", tags={"type": "array", "items": "string"}))
    lake.create("shop.orders")
    producer = transactional(lake.bootstrap, "shop")
    for number, end in enumerate((producer.abort_transaction, producer.commit_transaction)):
        producer.begin_transaction()
        fields = {"key": "k", "headers": [("h", b"1"), ("h", None)], "timestamp": DAY_MS}
        deliver(producer, "shop.orders", [{"value": order({"id": number, "tags": ["a"]}), **fields}])
        end()
    lake.commit("shop.orders", [b"no schema", {"value": None}])
    lake.write("shop.orders", [order({"id": 2, "tags": []})])
    lake.broker.kill9()
    lake.broker.start()
    status = lake.settle("shop.orders")

    assert lake.catalog.list_tables("kafka") == [("kafka", "shop_orders")]
    first, rejected, tombstone, last = lake.rows("shop.orders")
    about = {"partition": 0, "offset": 2, "timestamp": dt.datetime(1970, 1, 2, tzinfo=dt.UTC), "key": b"k"}
    about |= {"headers": [{"key": "h", "value": b"1"}, {"key": "h", "value": None}]}
    assert first == {"id": 1, "tags": ["a"], "_kafka": about | {"tombstone": False, "error": None, "value": None}}
    assert (rejected["_kafka"]["error"], rejected["_kafka"]["value"]) == ("the value names no schema", b"no schema")
    assert (tombstone["id"], tombstone["_kafka"]["tombstone"], last["id"], last["tags"]) == (None, True, 2, [])
    assert (status["rows"], status["offsets"], status["rejected_records"]) == (4, [7], 1)
    assert scrape(lake.broker)['chronik_table_rejected_records_total{topic="shop.orders"}'] == 1


def test_avro_columns_are_added_widened_and_known_by_their_aliases(lake: Lake) -> None:
    allow_any_change(lake)
    lake.create("t")
    first = lake.avro("t", record(n="int", x="float", price=decimal(5), code="int", old="string", gone="boolean"))
    old = {"n": 1, "x": 0.5, "price": Decimal("1.25"), "code": 7, "old": "a", "gone": True}
    lake.commit("t", [first(old)])
    lake.broker.restart()
    schema = record(n="long", x="double", price=decimal(30), code="string", N="int", _kafka="int", new="string")
    schema["fields"][-1]["aliases"] = ["old"]
    wide = {"n": 2**40, "x": 0.1, "price": Decimal(-(10**25))}
    second = lake.avro("t", schema)(wide | {"code": "c", "N": 3, "_kafka": 4, "new": "b"})
    lake.commit_accepting("t", [first(old), second, first(old), lake.avro("t", record(new="string"))({"new": "c"})])

    types = {"n": "long", "x": "double", "price": "decimal(30, 2)", "code": "int", "new": "string", "gone": "boolean"}
    assert types_of(lake, "t") == types | {"code_2": "string", "N_2": "int", "_kafka_2": "int"}
    old["new"] = old.pop("old")
    expected = [old, old, wide | {"code_2": "c", "N_2": 3, "_kafka_2": 4, "new": "b"}, old, {"new": "c"}]
    assert lake.values("t") == [dict.fromkeys(types_of(lake, "t")) | it for it in expected]
    assert DuckDb(lake).rows("t") == lake.rows("t")


def test_protobuf_columns_are_known_by_their_numbers(lake: Lake) -> None:
    allow_any_change(lake)
    lake.create("t")
    prefix = lambda text: lake.register("t", f'syntax = "proto3"; {text}', "PROTOBUF")
    first = prefix("message A { int32 a = 1; uint32 b = 2; } message B { int32 other = 1; }")
    second = prefix("message A { oneof o { int32 renamed = 1; uint64 big = 4; } uint32 b = 3; }")
    lake.commit_accepting(
        "t", [first + b"\0\x08\x01\x10\x02", second + b"\0\x08\x03\x18\x04", first + b"\x02\x02\x08\x05"]
    )
    assert types_of(lake, "t") == {
        "renamed": "int",
        "b": "long",
        "big": "decimal(20, 0)",
        "b_2": "long",
        "other": "int",
    }
    present = [{name: it for name, it in row.items() if it} for row in lake.values("t")]
    assert present == [{"renamed": 1, "b": 2}, {"renamed": 3, "b_2": 4}, {"other": 5}]


def test_unions_recursion_and_logical_types_are_read_by_spark(lake: Lake, spark: Spark) -> None:
    lake.create("t")
    logical = lambda kind, name: {"type": kind, "logicalType": name}
    lists = {"type": "array", "items": ["null", {"type": "array", "items": ["null", "int"]}]}
    schema = record(
        pay=["null", "int", record("shop.Card", last="string")],
        node=record("Node", next=["null", "Node"]),
        at=logical("long", "timestamp-nanos"),
        local=logical("long", "local-timestamp-millis"),
        day=logical("int", "date"),
        time=logical("int", "time-millis"),
        id=logical("string", "uuid"),
        lists={"type": "map", "values": lists},
    )
    same = {"id": str(uuid.uuid4()), "lists": {"a": [None, [], [None, 1]], "b": []}}
    value = {"pay": {"last": "42"}, "node": {"next": {"next": None}}, "at": 1_999_999, "local": 1, "day": 1, "time": 5}
    lake.commit("t", [lake.avro("t", schema)(value | same)])
    assert spark.sql(f"SELECT * EXCEPT (_kafka) FROM {spark.reading(lake)}.kafka.t") == [
        {
            "pay": {"int": None, "Card": {"last": "42"}},
            "node": {"next": '{"next":null}'},
            "at": "1970-01-01T00:00:00.001Z",
            "local": "1970-01-01T00:00:00.001",
            "day": "1970-01-02",
            "time": 5_000,
            **same,
        }
    ]


def test_plain_json_waits_for_its_schema_and_loses_no_property(lake: Lake) -> None:
    allow_any_change(lake)
    lake.create("t", {"chronik.table.format": "json"})
    lake.write("t", ['{"n": 1, "n": 2.0, "a.b": "x", "more": [1]}', '{"a.b": "half", "n": "no"}', "[]", "{"])
    assert "chronik schema create t-value" in lake.wait_trouble("t", "stopped", "no JSON Schema")["advice"]
    properties = {"n": {"type": ["integer", "null"]}, "a.b": {"type": "string"}}
    lake.register("t", {"type": "object", "properties": properties}, "JSON")
    assert lake.settle("t")["rejected_records"] == 3
    lake.register("t", {"type": "object", "properties": properties | {"more": {"type": "object"}}}, "JSON")
    lake.commit_accepting("t", [json.dumps({"more": {"any": 1}})])
    first, half, *_, last = lake.rows("t")
    assert (first["n"], first["a_b"], first["_other"], last["more"]) == (2, "x", '{"more":[1]}', '{"any":1}')
    assert (half["a_b"], half["_kafka"]["error"]) == ("half", "n: the value does not fit the type long")


def test_what_no_column_holds_is_a_row_with_its_bytes(lake: Lake) -> None:
    lake.create("t", {"chronik.table.format": "text"})
    time = {"type": "long", "logicalType": "timestamp-millis"}
    order = lake.avro("t", record(many={"type": "array", "items": "boolean"}, at=time))
    bad = [order({"many": [True], "at": 0})[:-1], order({"many": [True] * 300_000, "at": 0}), b"\0\0\0\1\0", b"\xff"]
    lake.commit("t", [*bad, "text", order({"many": [False], "at": 0})])
    *rejected, text, good = lake.rows("t")
    assert [(it["_kafka"]["value"], it["many"]) for it in rejected] == [(it, None) for it in bad]
    for row, words in zip(rejected, ("at: ", "too many values", "no schema 256", "not UTF-8"), strict=True):
        assert words in row["_kafka"]["error"]
    assert (text["value"], good["many"]) == ("text", [False])


@pytest.mark.parametrize("reader", ["pyiceberg", "duckdb", "spark"])
def test_each_filter_equals_a_full_scan(request: pytest.FixtureRequest, lake: Lake, reader: str) -> None:
    """Each value is in a file of its own, and in one with its neighbour. The columns are widened in between."""
    allow_any_change(lake)
    lake.create("t")
    texts = ["", "a" * 40, "a" * 40 + "b", "a" * 31 + "\u00e9z", "\U0010ffff" * 9, "\ud7ff" * 12, "\x7f" * 40, None]
    columns = {
        "s": texts,
        "x": [math.nan, 1.5, -0.0, 0.0, -2.5, math.inf, None, math.nan],
        "n": [-(2**31), -1, 0, 127, 128, 2**31 - 1, None, 5],
        "d": [*(Decimal(it) for it in ("-1.29", "-1.28", "0.00", "1.27", "1.28", "999.99", "-999.99")), None],
    }
    values = [dict(zip(columns, it, strict=True)) for it in zip(*columns.values(), strict=True)]
    for kinds in (("string", "float", "int", decimal(5)), ("string", "double", "long", decimal(25))):
        serialize = lake.avro("t", record(**{name: ["null", it] for name, it in zip(columns, kinds, strict=True)}))
        days = [(day, it) for index, it in enumerate(values) for day in (1 + index, 10 + index // 2)]
        lake.commit("t", [{"value": serialize(it), "timestamp": day * DAY_MS} for day, it in days])

    literals = {name: [it for it in cells if it is not None] for name, cells in columns.items()}
    literals |= {"s": [f"'{it}'" for it in literals["s"]], "x": [1.5, 2.0, -2.5, 0.0]}
    filters = [f"{name} {sign} {it}" for name in columns for it in literals[name] for sign in ("=", ">", "<")]
    filters += [f"{name} IS {it}" for name in columns for it in ("NULL", "NOT NULL")]
    filters += [f"_kafka.timestamp {sign} '1970-01-04T00:00:00+00:00'" for sign in ("=", ">", "<")]
    table, engine = lake.table("t"), request.getfixturevalue("spark") if reader == "spark" else DuckDb(lake)
    name = f"{engine.reading(lake) if reader == 'spark' else 'lake'}.kafka.t"
    # Only in SQL is NaN greater than a number.
    in_sql = [it + " AND NOT isnan(x)" * (reader == "pyiceberg" and it.startswith("x >")) for it in filters]
    counts = ", ".join(f"count(CASE WHEN {it} THEN 1 END) AS c{index}" for index, it in enumerate(in_sql))
    (scanned,) = engine.sql(f"SELECT {counts} FROM {name}")
    select = lambda it: (
        table.scan(it).to_arrow() if reader == "pyiceberg" else engine.sql(f"SELECT n FROM {name} WHERE {it}")
    )
    assert {it: len(select(it)) for it in filters} == dict(zip(filters, scanned.values(), strict=True))
    assert len(table.scan("x IS NAN").to_arrow()) == 8
    assert len(list(table.scan("n = 127").plan_files())) == 4, "bounds spare a reader the other files"


def test_small_records_of_odd_schemas_stay_small(lake: Lake) -> None:
    allow_any_change(lake)
    lake.create("t")
    names = record(
        first=["null", record("R", **{"n" * 200_000: "int"})], **{f"f{it}": ["null", "R"] for it in range(200)}
    )
    digits = lake.register("t", record(digits={"type": "array", "items": decimal(1_200, 1_200)}))
    unrelated = lake.register("other", record(unrelated="int"))
    lake.commit(
        "t", [lake.register("t", names) + bytes(201), digits + b"\x80\x80\x02" + b"\2\1" * 2**14 + b"\0", unrelated]
    )
    errors, types = [it["_kafka"]["error"] for it in lake.rows("t")], types_of(lake, "t")
    assert errors[0] is None and "too much text" in errors[1] and "ends early" in errors[2]
    assert types["first"] == "string" and "unrelated" not in types

"""A column has one meaning, for good, and what can make a query wrong has to be accepted."""

import datetime as dt
from decimal import Decimal
from pathlib import Path

import pytest

from schemas.registries import call
from support.commands import json_of
from support.metrics import scrape
from table.engines import DuckDb
from table.lakes import UPSERT, Lake, Row, record
from table.test_table_columns import allow_any_change, decimal, types_of

pytestmark = pytest.mark.chronik_only

PRICE = "message Order { int32 price = 1; Line line = 3; } message Line { int32 a = 1; int32 b = 2; }"
PRICES = (
    "message Order { int32 price_old = 1; int32 price = 2; Line line = 3; } message Line { int32 b = 1; int32 a = 2; }"
)
# The payloads of those, behind the index of the message.
LINE = b"\x1a\x04\x08\x01\x10\x02"
PAID_5, PAID_700 = b"\0\x08\x05" + LINE, b"\0\x10\xbc\x05" + LINE


def proto(lake: Lake, subject: str, text: str) -> bytes:
    return lake.register(subject, f'syntax = "proto3"; {text}', "PROTOBUF")


def sql(lake: Lake, query: str, *flags: str) -> list[Row]:
    pytest.importorskip("duckdb_cli", reason="run: tests/run --long table")
    return json_of(lake.bootstrap, "sql", query, *flags)


def present(lake: Lake, topic: str) -> list[Row]:
    return [{name: it for name, it in row.items() if it is not None} for row in lake.values(topic)]


def change_event(row: Row, **more: object) -> Row:
    """The Avro schema of Debezium's envelope."""
    source = record("io.debezium.connector.postgresql.Source", db="string")
    return record("app.Envelope", before=["null", row], after=["null", row["name"]], source=source, op="string", **more)


def event(op: str, after: Row | None = None, **more: object) -> Row:
    return {"before": None, "after": after, "source": {"db": ""}, "op": op, **more}


def test_a_number_counts_only_within_its_message(lake: Lake) -> None:
    lake.create("t", {"chronik.schema.decode": "true"})
    billing = proto(lake, "b", "package billing; message Created { string id = 1; int32 amount_cents = 2; }")
    shipping = proto(lake, "s", "package shipping; message Created { string address = 1; int32 weight_grams = 2; }")
    status = lake.commit("t", [billing + b"\0\x0a\x01a\x10\x07", shipping + b"\0\x0a\x01b\x10\x64"])
    assert present(lake, "t") == [{"id": "a", "amount_cents": 7}, {"address": "b", "weight_grams": 100}]
    assert sql(lake, "SELECT sum(amount_cents)::int AS cents FROM t") == [{"cents": 7}]
    assert status["changes"] == []


def test_a_column_that_two_records_share_does_not_follow_one_of_them(lake: Lake) -> None:
    lake.create("t", {"chronik.schema.decode": "true"})
    renamed = record("A", cents="int")
    renamed["fields"][0]["aliases"] = ["amount"]
    a, b, later_a = (
        lake.avro(*it) for it in (("a", record("A", amount="int")), ("b", record("B", amount="int")), ("a", renamed))
    )
    accepted = lake.commit_accepting("t", [a({"amount": 1}), b({"amount": 2}), later_a({"cents": 3}), b({"amount": 4})])
    assert present(lake, "t") == [{"amount": 1}, {"amount": 2}, {"cents": 3}, {"amount": 4}]
    assert accepted == ["the field cents is split over the columns amount (int) and cents (int)"]


def test_text_and_json_text_share_no_column(lake: Lake) -> None:
    lake.create("t")
    schema = lambda kind: {"type": "object", "properties": {"code": {"type": kind}}, "additionalProperties": False}
    text, either = (lake.register("t", schema(it), "JSON") for it in ("string", ["string", "integer"]))
    accepted = lake.commit_accepting(
        "t", [text + b'{"code": "7"}', either + b'{"code": 7}', either + b'{"code": "A7"}']
    )
    assert present(lake, "t") == [{"code": "7"}, {"code_2": "7"}, {"code_2": '"A7"'}]
    assert accepted == ["the field code is split over the columns code (string) and code_2 (JSON text)"]


@pytest.mark.parametrize("order", ["old first", "new first", "by guid"])
def test_a_column_is_renamed_with_its_field(lake: Lake, order: str, tmp_path: Path) -> None:
    lake.create("t")
    old, new = ({"value": proto(lake, "t", text) + it} for text, it in ((PRICE, PAID_5), (PRICES, PAID_700)))
    for version, it in enumerate((old, new) if order == "by guid" else (), 1):
        guid = call(lake.broker, f"GET /subjects/t-value/versions/{version}")[1]["guid"].replace("-", "")
        it |= {"value": it["value"][6:], "headers": [("__value_schema_id", b"\1" + bytes.fromhex(guid) + b"\0")]}
    records = [new, old, new, old] if order == "new first" else [old, new, old, new]
    lake.commit("t", records[:2])
    lake.broker.restart()
    status = lake.commit("t", records[2:])

    line = {"b": 1, "a": 2}
    rows = [{"price_old": 5, "price": None} if it is old else {"price_old": 0, "price": 700} for it in records]
    assert lake.values("t") == [it | {"line": line} for it in rows]
    assert DuckDb(lake).rows("t") == lake.rows("t")
    renames = ["price was renamed to price_old", "a was renamed to line.b", "b was renamed to line.a"]
    assert status["changes"] == [f"the column {it}" for it in renames if order != "new first"]
    query = "SELECT sum(price)::int AS price, max(line.b) AS b FROM t"
    assert sql(lake, query) == sql(lake, query, "--where", "price:700") == [{"price": 1400, "b": 1}]
    assert json_of(lake.bootstrap, "table", "export", "t", tmp_path / "export")["rows"] == 4


def test_the_splits_of_a_schema_are_in_status_log_and_doctor_until_they_are_accepted(lake: Lake) -> None:
    allow_any_change(lake)
    lake.create("t", UPSERT)
    card = record("Card", last="string")
    first = lake.avro("t", record(price=decimal(10), n="int", pay=["null", card]))
    second = lake.avro("t", record(price=decimal(12, 4), n="double", pay=["null", card, "int"]))
    value = {"price": Decimal("1.50"), "n": 1, "pay": {"last": "42"}}
    assert lake.commit("t", [{"key": "a", "value": first(value)}])["changes"] == []
    splits = [
        "the field price is split over the columns price (decimal(10, 2)) and price_2 (decimal(12, 4))",
        "the field n is split over the columns n (int) and n_2 (double)",
        "the field pay is split over the columns pay and pay_2",
    ]
    lake.write("t", [{"key": "b", "value": second(value)}])
    lake.wait_trouble("t", "stopped", "; ".join(splits))
    lake.broker.wait_for_line("WARN", *splits)
    (finding,) = lake.findings()
    assert finding["level"] == "problem" and splits[0] in finding["message"]
    assert json_of(lake.bootstrap, "table", "accept", "t", "--dry-run")["changes"] == splits

    lake.follow(finding, "accept")
    assert lake.settle("t")["changes"] == []
    assert DuckDb(lake).sql("SELECT sum(coalesce(price, price_2)) AS s FROM lake.kafka.t") == [{"s": 3}]
    lake.broker.restart()
    lake.commit("t", [{"key": "c", "value": it(value)} for it in (first, second)])
    assert [it["level"] for it in lake.findings()] == ["ok"]


def test_a_rename_is_in_status_metric_log_and_doctor_until_it_is_accepted(lake: Lake) -> None:
    lake.create("t")
    old, new = (proto(lake, "t", f"message Order {{ int32 {it} = 1; }}") + b"\0\x08\x01" for it in "ab")
    (rename,) = lake.commit("t", [old, new])["changes"]
    lake.broker.wait_for_line("WARN", rename)
    metric = lambda: scrape(lake.broker)['chronik_table_unaccepted_changes{topic="t"}']
    (finding,) = lake.findings()
    assert finding["level"] == "warning" and rename in finding["message"] and metric() == 1
    assert rename in lake.run("table", "status")

    lake.follow(finding, "accept")
    assert lake.commit("t", [new])["changes"] == []
    assert metric() == 0 and [it["level"] for it in lake.findings()] == ["ok"]


def test_a_property_is_split_only_once_a_record_has_an_undeclared_one(lake: Lake) -> None:
    allow_any_change(lake)
    lake.create("t")
    schema = lambda names: {"type": "object", "properties": {it: {"type": "integer"} for it in names}}
    first, second = (lake.register("t", schema(it), "JSON") for it in ("a", "ab"))
    assert lake.commit("t", [first + b'{"a": 1}', second + b'{"b": 2}'])["changes"] == []
    (change,) = lake.commit_accepting("t", [first + b'{"b": 3}'])
    assert "b is in _other instead of the column b" in change


def test_a_value_out_of_range_costs_at_most_its_cell(lake: Lake) -> None:
    lake.create("t", UPSERT)
    at, day = {"type": "long", "logicalType": "timestamp-millis"}, {"type": "int", "logicalType": "date"}
    prefix, plain = (
        lake.register("t", record(id="int", at=at, day=day, price=decimal(3))),
        lake.avro("plain", record(id="int", at="long", day="int", price="bytes")),
    )
    values = [(0, 0, b"\1"), (9223372036825200000, 2**31 - 1, b"\1"), (-9223372036832400000, -(2**31), b"\x7f\0")]
    lake.commit_accepting(
        "t",
        [
            {"key": key, "value": prefix + plain({"id": 1, "at": at, "day": day, "price": price})[5:]}
            for key, (at, day, price) in zip("aab", values, strict=True)
        ],
    )
    assert lake.values("t") == [
        {"id": 1, "at": dt.datetime.max.replace(tzinfo=dt.UTC), "day": dt.date.max, "price": Decimal("0.01")},
        {"id": 1, "at": dt.datetime.min.replace(tzinfo=dt.UTC), "day": dt.date.min, "price": None},
    ]
    errors = [it["_kafka"]["error"] for it in lake.rows("t")]
    assert errors == [None, "price: the value does not fit the type decimal(3, 2)"]
    assert lake.status("t")["rejected_records"] == 1


def test_a_truncation_empties_the_table_and_adds_no_row(lake: Lake) -> None:
    serialize = lake.avro("t", change_event(record("Value", id="int")))
    insert = lambda id: {"key": str(id), "value": serialize(event("c", {"id": id}))}
    lake.create("t", UPSERT)
    lake.commit("t", [insert(1), insert(2), insert(1)])
    status = lake.commit("t", [insert(3), serialize(event("t")), insert(2), serialize(event("m")), insert(4)])
    assert lake.values("t") == [{"id": 2}, {"id": 4}] and (status["rejected_records"], status["changes"]) == (0, [])
    lake.commit("t", [insert(1), insert(4)])
    lake.broker.restart()
    lake.commit("t", [insert(2)])
    assert lake.values("t") == [{"id": 1}, {"id": 4}, {"id": 2}]
    assert lake.commit("t", [serialize(event("t"))])["rows"] == 0 and DuckDb(lake).rows("t") == []


AUDIT = record("Audit", user="string", op="string", source="string", before=record("State", n="int"), after="State")
AUDITED = {"user": "ann", "op": "d", "source": "web", "before": {"n": 1}, "after": {"n": 2}}


def test_only_the_envelope_of_debezium_is_unwrapped(lake: Lake) -> None:
    lake.create("audit", UPSERT)
    lake.commit("audit", [{"key": "k", "value": lake.avro("audit", AUDIT)(AUDITED)}])
    assert lake.values("audit") == [AUDITED]
    lake.create("t", UPSERT)
    serialize = lake.avro("t", change_event(record("Row", id="int"), added="int"))
    lake.commit("t", [{"key": "k", "value": serialize(event("c", {"id": 1}, added=2))}])
    assert types_of(lake, "t") == {"id": "int"}

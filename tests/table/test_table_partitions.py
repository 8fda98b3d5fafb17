"""Partition specs: those that a topic chooses, and what another engine asks of new files."""

import random
from collections.abc import Callable
from datetime import UTC, date, datetime, timedelta
from typing import TYPE_CHECKING, Any

import pytest

from remote.fake_s3 import FakeS3
from support.admin import set_config
from support.commands import said_by
from support.deadline import watch
from table.engines import DuckDb, Spark
from table.lakes import ON_S3, UPSERT, Lake, Row, numbered, record, s3_properties, without_kafka

if TYPE_CHECKING:
    from pyiceberg.table import Table

    from table.outside import OutsideCatalog

pytestmark = pytest.mark.chronik_only

NewLake = Callable[..., Lake]
SPEC = "chronik.table.partition.spec"
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
ORDER = record(
    tags={"type": "array", "items": "string"},
    id=["null", "long"],
    size="int",
    name=["null", "string"],
    paid="boolean",
    price="double",
    created={"type": "long", "logicalType": "timestamp-micros"},
    delivery=record("Delivery", due={"type": "int", "logicalType": "date"}),
)


def orders(rng: random.Random, count: int) -> list[Row]:
    """Their times are on both sides of 1970."""
    return [
        {
            "tags": ["tag"] * rng.randrange(3),
            "id": rng.choice([None, -1, 0, 34, 2**40]),
            "size": rng.choice([-11, -10, 0, 19]),
            "name": rng.choice([None, "", "a", "äöüß", "äöx", "iceberg"]),
            "paid": rng.random() < 0.5,
            "price": 1.5,
            "created": EPOCH + timedelta(microseconds=rng.choice([-1, 0, 3_600_000_000, -(10**14), 17 * 10**14])),
            "delivery": {"due": rng.choice([date(1969, 12, 31), date(1970, 1, 1), date(2024, 2, 29)])},
        }
        for _ in range(count)
    ]


def transforms(table: Table) -> list[tuple[str, str]]:
    return [(table.schema().find_column_name(it.source_id), str(it.transform)) for it in table.spec().fields]


def assert_partitions_fit(table: Table) -> None:
    """Each file's partition is what pyiceberg computes of each of its rows."""
    import pyarrow.parquet
    from pyiceberg.partitioning import _to_partition_representation

    for file in (it.file for it in table.scan().plan_files()):
        with table.io.new_input(file.file_path).open() as content:
            rows = pyarrow.parquet.read_table(content).to_pylist()
        for at, field in enumerate(table.specs()[file.spec_id].fields):
            kind, cells = table.schema().find_type(field.source_id), rows
            for name in table.schema().find_column_name(field.source_id).split("."):
                cells = [it[name] for it in cells]
            transform = field.transform.transform(kind)
            computed = {transform(_to_partition_representation(kind, it)) for it in cells}
            assert computed == {file.partition[at]}, field


def test_each_transform_gives_what_readers_compute_and_the_spec_can_change(lake: Lake, spark: Spark) -> None:
    serialize, rng, written = lake.avro("t", ORDER), random.Random(1), []
    lake.create("t", {SPEC: "name"})
    for spec, count in (
        ("name", 1),
        ("bucket(16, id), bucket(5, name), truncate(10, size)", 3),
        ("(hours(created), truncate(2, name), paid)", 3),
        ("month(created), year(delivery.due), id", 3),
        ("year(created), delivery.due, bucket(3, _kafka.key), hour(_kafka.timestamp)", 4),
        ("created, truncate(100, id), bucket(7, delivery.due)", 3),
        ("()", 0),
        ("day(created), month(delivery.due)", 2),
    ):
        set_config(lake.bootstrap, "t", {SPEC: spec})
        for _ in range(3):
            written += orders(rng, 12)
            lake.commit("t", [{"key": it["name"], "value": serialize(it)} for it in written[-12:]])
        assert len(transforms(lake.table("t"))) == count, spec
    table, duckdb = lake.table("t"), DuckDb(lake)
    assert transforms(table) == [("created", "day"), ("delivery.due", "month")]
    assert lake.values("t") == written and len(table.current_snapshot().manifests(table.io)) < 24
    assert_partitions_fit(table)
    in_spark = f"{spark.reading(lake)}.kafka.t"
    holds: Callable[[Row], bool]
    for condition, holds in (
        ("id = 34", lambda it: it["id"] == 34),
        ("name = 'äöüß'", lambda it: it["name"] == "äöüß"),
        ("name IS NULL", lambda it: it["name"] is None),
        ("size <= -10", lambda it: it["size"] <= -10),
        ("created < '1970-01-01T00:00:00+00:00'", lambda it: it["created"] < EPOCH),
    ):
        expected = sum(map(holds, written))
        assert len(table.scan(condition).to_arrow()) == expected, condition
        count_in = f"SELECT count(*) AS n FROM {{}} WHERE {condition}".format
        assert duckdb.sql(count_in("lake.kafka.t")) == spark.sql(count_in(in_spark)) == [{"n": expected}], condition
    assert [without_kafka(it)["id"] for it in duckdb.rows("t")] == [it["id"] for it in written]


def test_files_are_merged_within_their_partitions(lake: Lake) -> None:
    lake.create("t", {SPEC: "truncate(1, value)", "chronik.table.format": "text"})
    for number in range(8):
        lake.commit("t", [f"a{number}", f"b{number}"])
    watch("the merges", lambda: lake.status("t"), lambda it: (it["files"], it["rows"]) == (2, 16))
    assert_partitions_fit(lake.table("t"))


def test_a_spec_that_does_not_fit_is_refused_or_named_and_costs_no_row(lake: Lake) -> None:
    serialize, written = lake.avro("t", ORDER), orders(random.Random(1), 4)
    lake.create("t")
    lake.settle("t")
    for text in ("day(", "bucket(0, id)", "week(created)", "id,,size", "id, id", "day(created), hour(created)"):
        assert "bucket(16, id)" in said_by(lake.bootstrap, "config", "set", "--topic", "t", f"{SPEC}={text}", status=1)
    for order, (spec, words) in zip(
        written,
        (("nmae", "no column nmae"), ("tags", "no column tags"), ("price", "double"), ("day(name)", "string")),
        strict=True,
    ):
        set_config(lake.bootstrap, "t", {SPEC: spec})
        assert words in lake.commit("t", [serialize(order)])["ignored_spec"]
        assert words in lake.findings()[0]["message"] and words in lake.run("table", "status")
    assert lake.values("t") == written and transforms(lake.table("t")) == [("_kafka.timestamp", "day")]
    lake.create("keys", UPSERT | {SPEC: "_kafka.partition"})
    assert "upsert" in lake.commit("keys", numbered(0, 10))["ignored_spec"]


@pytest.mark.parametrize(
    ("login", "spec", "expected"),
    [
        ({"signing.name": "glue"}, {}, []),
        ({"token": "first"}, {SPEC: "()"}, []),
        ({"signing.name": "glue"}, {SPEC: "day(created)"}, [("created", "day")]),
    ],
    ids=["glue", "none", "top-level"],
)
def test_a_catalog_that_refuses_nested_partition_fields_gets_none(
    store: FakeS3,
    outside: OutsideCatalog,
    new_lake: NewLake,
    login: dict[str, str],
    spec: dict[str, str],
    expected: list[tuple[str, str]],
) -> None:
    outside.refuses_nested_fields = True
    lake = new_lake(ON_S3 | outside.settings(login))
    serialize, written = lake.avro("t", ORDER), orders(random.Random(1), 20)
    lake.create("t", spec)
    lake.commit("t", map(serialize, written))
    assert lake.values("t") == written and transforms(lake.table("t")) == expected
    assert_partitions_fit(lake.table("t"))


def test_another_engine_chooses_partitions_and_metrics(
    store: FakeS3, outside: OutsideCatalog, new_lake: NewLake
) -> None:
    from pyiceberg.catalog.rest import RestCatalog
    from pyiceberg.transforms import BucketTransform

    lake = new_lake(ON_S3 | outside.settings())
    serialize, written = lake.avro("t", ORDER), orders(random.Random(1), 90)
    lake.create("t")
    lake.commit("t", map(serialize, written[:30]))
    theirs = RestCatalog("outside", uri=outside.url, warehouse="main", token=outside.token, **s3_properties())
    theirs.load_table("kafka.t").update_spec().add_field("id", BucketTransform(4)).commit()
    modes = {"default": "none", "column.size": "counts", "column.name": "truncate(2)", "column.id": "full"}
    outside.table.properties.update({f"write.metadata.metrics.{key}": it for key, it in modes.items()})
    assert lake.commit("t", map(serialize, written[30:60]))["ignored_spec"] is None

    table = lake.table("t")
    named: Callable[[Any], set[str]] = lambda figures: set(map(table.schema().find_column_name, figures))
    files = [it.file for it in table.scan().plan_files() if it.file.spec_id == table.spec().spec_id]
    assert sum(it.record_count for it in files) == 30
    assert set().union(*(named(it.value_counts) for it in files)) == {"size", "name", "id"}
    assert set().union(*(named(it.upper_bounds) for it in files)) == {"name", "id"}
    assert {it.upper_bounds[table.schema().find_field("name").field_id].decode() for it in files} == {"id", "ä÷"}
    assert len(table.scan("name = 'äöüß'").to_arrow()) == sum(it["name"] == "äöüß" for it in written[:60])

    theirs.load_table("kafka.t").update_spec().add_identity("price").commit()
    assert "price" in lake.commit("t", map(serialize, written[60:]))["ignored_spec"]
    assert lake.values("t") == written and len(transforms(lake.table("t"))) == 3
    assert_partitions_fit(lake.table("t"))

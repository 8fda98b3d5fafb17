"""Debezium's records of a PostgreSQL table give an upsert table that equals it."""

import datetime as dt
import json
import subprocess
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from ecosystem.deployment import PROGRAM_PATIENCE_S, Deployment, jars
from ecosystem.test_debezium import CHANGES, CONNECTOR, TOPIC, WORKER, postgres, put, sql
from schemas.registries import Registry
from support.admin import set_config
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.harness import HOST, KAFKA_LIB, QUICK_JVM, free_port, write_properties
from support.kafka_tools import LOG_CONFIG
from support.reading import read_topic
from support.tools import require_tool
from table.engines import DuckDb, Spark
from table.lakes import TABLE, UPSERT, Lake, Row, record

__all__ = ["postgres"]
pytestmark = pytest.mark.chronik_only

COMPACTED = {"cleanup.policy": "compact", "delete.retention.ms": "100", "segment.ms": "100"}
COMPACTED |= {"min.cleanable.dirty.ratio": "0"}


def micros(text: str) -> int:
    at = dt.datetime.fromisoformat(f"1970-01-01 {text}")
    return (at.replace(tzinfo=at.tzinfo or dt.UTC).astimezone(dt.UTC) - EPOCH) // dt.timedelta(microseconds=1) % DAY_US


def instant(zone: dt.tzinfo | None) -> Callable[[str], dt.datetime]:
    ends = {"infinity": dt.datetime.max, "-infinity": dt.datetime.min}
    return lambda text: ends[text].replace(tzinfo=zone) if text in ends else dt.datetime.fromisoformat(text)


EPOCH, DAY_US = dt.datetime(1970, 1, 1, tzinfo=dt.UTC), 86_400_000_000
MOMENTS = ("2026-03-01 12:30:01.123456", "1900-01-01 00:00:00", "infinity", "-infinity")
# PostgreSQL's types, each with values, and the cell for the text that PostgreSQL prints of one.
TYPES: dict[str, tuple[tuple[str, ...], Callable[[str], Any]]] = {
    "boolean": (("true", "false"), lambda it: it == "true"),
    "smallint": (("-32768", "7"), int),
    "bigint": (("9223372036854775807", "0"), int),
    "real": (("1.5", "-0.25"), float),
    "double precision": (("0.1", "1e300"), float),
    "numeric(10, 2)": (("-1.29", "99999999.99"), Decimal),
    "numeric": (("0.000001", "-12345678901234567890.5", "0", "1200"), Decimal),
    "money": (("12.34", "0"), Decimal),
    "text": (("", "caf\u00e9"), str),
    "varchar(9)": (("a", "b"), str),
    "uuid": (("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",), str),
    "jsonb": (('{"a": [1, null]}',), str),
    "inet": (("10.0.0.0/8",), str),
    "mood": (("sad", "glad"), str),
    "bytea": (("\\x00ff", "\\x"), lambda it: bytes.fromhex(it[2:])),
    "date": (("2026-03-01", "1900-01-01", "infinity", "-infinity"), lambda it: instant(None)(it).date()),
    "time(3)": (("12:30:01.5", "00:00:00"), micros),
    "time": (("23:59:59.999999",), micros),
    "timetz": (("01:00:00+02",), micros),
    "timestamp(3)": (MOMENTS, instant(None)),
    "timestamp": (MOMENTS, instant(None)),
    "timestamptz": (MOMENTS, instant(dt.UTC)),
    "integer[]": (("{1,2}", "{}"), lambda it: json.loads(f"[{it[1:-1]}]")),
    "date[]": (("{2026-03-01}",), lambda it: [dt.date.fromisoformat(it[1:-1])]),
}


def envelope(**columns: str) -> Row:
    properties = {name: {"type": [kind, "null"]} for name, kind in columns.items()}
    row = {"type": ["object", "null"], "properties": properties, "additionalProperties": False}
    return {"type": "object", "properties": {"before": row, "after": row, "source": {}, "op": {"type": "string"}}}


def test_an_upsert_table_equals_its_source(
    request: pytest.FixtureRequest, postgres: int, cluster: Cluster, spark: Spark, tmp_path: Path
) -> None:
    lake, *_ = map(Lake, cluster.nodes)
    for node in cluster.nodes:
        node.properties["chronik.table.url"] = str(tmp_path / "lake")
    deployment, run, url = (
        Deployment(cluster, tmp_path, is_secure=False),
        partial(sql, postgres),
        f"http://{HOST}:{free_port()}",
    )
    request.addfinalizer(deployment.kill_program)
    source = lambda: json.loads(run("SELECT json_agg(items ORDER BY id) FROM items"))
    is_equal = lambda: sorted(lake.values(TOPIC), key=lambda it: it["id"]) == source()
    run("CREATE TABLE items (id serial PRIMARY KEY, version int); INSERT INTO items (version) VALUES (0), (0)")
    lake.register(TOPIC, envelope(id="integer", version="integer"), "JSON")
    cluster.create_topic(TOPIC, 3, TABLE | UPSERT | {"chronik.table.format": "json"})
    write_properties(tmp_path / "worker.properties", WORKER | deployment.client | {"listeners": url})
    main = (f"-Dlog4j2.configurationFile={LOG_CONFIG}", "org.apache.kafka.connect.cli.ConnectDistributed")
    deployment.start(f"{KAFKA_LIB}/*:{jars('debezium')}", *main, "worker.properties")
    deployment.wait(
        "the worker", lambda: put(f"{url}/connectors/items/config", CONNECTOR | {"database.port": str(postgres)})
    )
    deployment.wait("the snapshot", is_equal)

    deployment.kill_each_node(lambda: run(CHANGES))
    deployment.wait("the changes", is_equal)
    lake.register(TOPIC, envelope(id="integer", version="integer", note="string"), "JSON")
    run("ALTER TABLE items ADD note text; UPDATE items SET note = 'new' WHERE id % 2 = 0")
    run(f"{CHANGES}; UPDATE items SET id = -id WHERE id % 10 = 0")
    deployment.wait("the new column and the new keys", is_equal)
    query = "SELECT id, version, note FROM {}.kafka.app_public_items ORDER BY id"
    assert DuckDb(lake).sql(query.format("lake")) == spark.sql(query.format(spark.reading(lake))) == source()


def start_with_avro(deployment: Deployment, registry: Registry, postgres: int) -> None:
    """Starts Debezium with keys and values in Avro, with tombstones, and with truncations."""
    folder, class_path, url = deployment.folder, f"{KAFKA_LIB}/*:{jars('debezium')}", f"http://{HOST}:{free_port()}"
    javac = [require_tool("javac"), *(f"-J{it}" for it in QUICK_JVM), "-proc:none", "-cp", class_path, "-d", folder]
    subprocess.run([*javac, Path(__file__).with_name("AvroConverter.java")], check=True, timeout=PROGRAM_PATIENCE_S)
    (services := folder / "META-INF/services").mkdir(parents=True)
    (services / "org.apache.kafka.connect.storage.Converter").write_text("AvroConverter")
    worker = WORKER | deployment.client | {"listeners": url}
    for it in ("key.converter", "value.converter"):
        worker |= {it: "AvroConverter", f"{it}.schema.registry.url": f"http://{HOST}:{registry.number}"}
    write_properties(folder / "worker.properties", worker)
    main = (f"-Dlog4j2.configurationFile={LOG_CONFIG}", "org.apache.kafka.connect.cli.ConnectDistributed")
    deployment.start(class_path, *main, "worker.properties")
    connector = CONNECTOR | {
        "database.port": str(postgres),
        "tombstones.on.delete": "true",
        "skipped.operations": "none",
    }
    deployment.wait("the worker", lambda: put(f"{url}/connectors/items/config", connector))


def outlast_a_tombstone(lake: Lake, work: Callable[[], object]) -> None:
    """Works until compaction has removed a tombstone that is written now, from a topic without a table."""
    lake.write("twin", [{"key": "deleted"}])

    def is_removed() -> bool:
        work()
        lake.write("twin", [{"key": "other", "value": ""}])
        return all(it.key() != b"deleted" for it in read_topic(lake.bootstrap, "twin", 1))

    wait_until("the removal of a tombstone", PATIENCE_S, is_removed)


@pytest.mark.slow
def test_the_table_follows_each_type_and_change_of_its_source(
    request: pytest.FixtureRequest, postgres: int, cluster: Cluster, tmp_path: Path
) -> None:
    lake, *_ = map(Lake, cluster.nodes)
    for node in cluster.nodes:
        node.properties |= {"chronik.table.url": str(tmp_path / "lake"), "log.cleaner.backoff.ms": "100"}
    registry, run = Registry(lake.broker), partial(sql, postgres)
    deployment = Deployment(cluster, tmp_path, is_secure=False)
    request.addfinalizer(deployment.kill_program)
    columns = {f"c{index}": it for index, it in enumerate(TYPES)}
    name_of = {kind: name for name, kind in columns.items()}

    def insert(first_id: int) -> str:
        values = lambda row: ", ".join(f"'{it[row % len(it)]}'" for it, _ in TYPES.values())
        rows = ", ".join(f"({first_id + row}, {values(row)})" for row in range(4))
        return f"INSERT INTO items VALUES {rows}; INSERT INTO items VALUES ({first_id + 4})"

    def source() -> list[Row]:
        texts = ", ".join(f"{it}{'::numeric' * (kind == 'money')}::text" for it, kind in columns.items())
        query = f"SELECT json_agg(json_build_array(id, {texts}) ORDER BY id) FROM items"
        rows = json.loads(run(f"SET timezone = 'UTC'; {query}").removeprefix("SET"))
        cell = lambda kind, text: None if text is None else TYPES[kind][1](text)
        return [
            {"id": id} | dict(zip(columns, map(cell, columns.values(), it, strict=True), strict=True))
            for id, *it in rows
        ]

    def assert_follows(what: str) -> None:
        """A last row shows when Debezium has sent all."""
        last = int(run("INSERT INTO items SELECT max(id) + 1 FROM items RETURNING id").split()[0])
        deployment.wait(
            what, lambda: lake.status(TOPIC).get("rows") and last in [it["id"] for it in lake.values(TOPIC)]
        )
        assert sorted(lake.values(TOPIC), key=lambda it: it["id"]) == source(), what

    declared = ", ".join(map(" ".join, columns.items()))
    run(f"CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TABLE items (id int PRIMARY KEY, {declared})")
    run(f"ALTER TABLE items REPLICA IDENTITY FULL; {insert(10)}")
    lake.create(TOPIC, UPSERT)
    start_with_avro(deployment, registry, postgres)
    assert_follows("the snapshot")
    run(insert(20))
    assert_follows("the inserts")
    run(f"{insert(30)}; TRUNCATE items; {insert(1)}; {insert(20)}")
    assert_follows("the truncation")

    run(f"ALTER TABLE items ALTER id TYPE bigint; {insert(2**40)}")
    run(f"UPDATE items SET {name_of['text']} = 'wide' WHERE id = 1; DELETE FROM items WHERE id = 2")
    assert_follows("the wider key")
    wider = {"timestamp(3)": "timestamp(6)", "numeric(10, 2)": "numeric(20, 2)", "smallint": "bigint"}
    run("ALTER TABLE items ADD note text, " + ", ".join(f"ALTER {name_of[old]} TYPE {it}" for old, it in wider.items()))
    columns["note"] = "text"
    run(f"UPDATE items SET note = 'new', {name_of['timestamp(3)']} = '{MOMENTS[0]}' WHERE id = 3; {insert(40)}")
    assert_follows("the altered columns")

    # A compacted topic refuses a truncation, which has no key.
    set_config(lake.bootstrap, TOPIC, {**COMPACTED, "chronik.table.enable": "false"})
    lake.create("twin", COMPACTED | {"chronik.table.enable": "false"})
    wait_until("the writer's end", PATIENCE_S, lambda: not lake.status(TOPIC))
    run("DELETE FROM items WHERE id = 20")
    # In Avro the key is 40.
    is_deleted = lambda: any(
        it.key()[5:] == b"\x28" and it.value() is None for it in read_topic(lake.bootstrap, TOPIC, 1) if it.key()
    )
    deployment.wait("the tombstone", is_deleted)
    for _ in range(2):
        outlast_a_tombstone(lake, lambda: run("UPDATE items SET note = md5(note) WHERE id = 3"))
    set_config(lake.bootstrap, TOPIC, {"chronik.table.enable": "true"})
    assert_follows("the pause")
    status = lake.settle(TOPIC)
    assert (status["rejected_records"], status["missed_offsets"], status["changes"]) == (0, 0, [])
    assert DuckDb(lake).rows(TOPIC.replace(".", "_")) == lake.rows(TOPIC)


def test_change_events_in_avro_with_tombstones_and_a_truncation(lake: Lake) -> None:
    row = record("Value", id="int", version="int")
    serialize = lake.avro(
        "t", record(before=["null", row], after=["null", "Value"], source=record("S", db="string"), op="string")
    )

    def event(key: int | None, op: str, version: int | None = None) -> Row:
        after = version and {"id": key, "version": version}
        return {
            "key": key and str(key),
            "value": serialize({"before": None, "after": after, "source": {"db": ""}, "op": op}),
        }

    lake.create("t", UPSERT)
    lake.commit("t", [event(1, "c", 1), event(2, "r", 1), event(1, "u", 2)])
    lake.broker.restart()
    lake.commit("t", [event(2, "d"), {"key": "2"}])
    assert lake.values("t") == [{"id": 1, "version": 2}]
    assert lake.commit("t", [event(1, "d")])["files"] == 0
    lake.commit_accepting("t", [event(None, "t"), event(1, "c", 1) | {"key": None}])
    assert [it["_kafka"]["error"] for it in lake.rows("t")] == ["the record has no key"]

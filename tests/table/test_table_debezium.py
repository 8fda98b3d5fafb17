"""Debezium's records of a PostgreSQL table give an upsert table that equals it."""

import json
from functools import partial
from pathlib import Path

import pytest

from ecosystem.deployment import Deployment, jars
from ecosystem.test_debezium import CHANGES, CONNECTOR, TOPIC, WORKER, postgres, put, sql
from support.clusters import Cluster
from support.harness import HOST, KAFKA_LIB, free_port, write_properties
from support.kafka_tools import LOG_CONFIG
from table.engines import DuckDb, Spark
from table.lakes import TABLE, UPSERT, Lake, Row, record

__all__ = ["postgres"]
pytestmark = pytest.mark.chronik_only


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
    lake.commit("t", [event(None, "t")])
    assert [it["_kafka"]["error"] for it in lake.rows("t")] == ["the record has no key"]

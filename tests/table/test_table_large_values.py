"""With PostgreSQL's default replica identity, Debezium sends a placeholder for a large value that has not changed."""

import json
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from ecosystem.deployment import Deployment
from ecosystem.test_debezium import TOPIC, postgres, sql
from schemas.registries import Registry
from support.clusters import Cluster
from table.lakes import UPSERT, Lake, Row
from table.test_table_debezium import start_with_avro

__all__ = ["postgres"]
pytestmark = [pytest.mark.chronik_only, pytest.mark.slow]

# By column its type, a value of `n` and its `hash` that no compression makes small, and the cell for its JSON.
COLUMNS: dict[str, tuple[str, str, Callable[[Any], Any]]] = {
    "body": ("text", "string_agg(hash, '')", str),
    "blob": ("bytea", "decode(string_agg(hash, ''), 'hex')", lambda it: bytes.fromhex(it[2:])),
    "document": ("jsonb", "jsonb_agg(hash)", json.dumps),
    "plain": ("json", "json_agg(hash)", json.dumps),
    "texts": ("text[]", "array_agg(hash)", list),
    "ints": ("int[]", "array_agg(hashtext(hash))", list),
    "longs": ("bigint[]", "array_agg(hashtextextended(hash, n))", list),
    "uuids": ("uuid[]", "array_agg(hash::uuid)", list),
    "blobs": ("bytea[]", "array_agg(decode(hash, 'hex'))", lambda all: [bytes.fromhex(it[2:]) for it in all]),
    # For these Debezium sends null.
    "doubles": ("float8[]", "array_agg(hashtext(hash) / 7.0)", list),
    "shorts": ("int2[]", "array_agg(hashtext(hash) % 32000)", list),
}


def test_the_table_equals_its_source_or_has_stopped_and_says_what_to_change(
    request: pytest.FixtureRequest, postgres: int, cluster: Cluster, tmp_path: Path
) -> None:
    lake, *_ = map(Lake, cluster.nodes)
    for node in cluster.nodes:
        node.properties["chronik.table.url"] = str(tmp_path / "lake")
    registry, run = Registry(lake.broker), partial(sql, postgres)
    deployment = Deployment(cluster, tmp_path, is_secure=False)
    request.addfinalizer(deployment.kill_program)

    def source() -> list[Row]:
        cell = lambda name, it: COLUMNS[name][2](it) if name in COLUMNS and it is not None else it
        rows = json.loads(run("SELECT json_agg(items ORDER BY id) FROM items"))
        return [{name: cell(name, it) for name, it in row.items()} for row in rows]

    def assert_follows(what: str, version: int) -> None:
        versions = lambda: [it["version"] for it in lake.values(TOPIC)]
        deployment.wait(what, lambda: lake.status(TOPIC).get("rows") and versions() == [version] * 2)
        assert sorted(lake.values(TOPIC), key=lambda it: it["id"]) == source(), what

    declared = ", ".join(f"{name} {it[0]}" for name, it in COLUMNS.items())
    values = ", ".join(it[1] for it in COLUMNS.values())
    hashes = "(SELECT n, md5(n::text) AS hash FROM generate_series(1, 2000) n) hashes"
    run(f"CREATE TABLE items (id int PRIMARY KEY, version int, {declared})")
    run(f"INSERT INTO items SELECT 1, 0, {values} FROM {hashes}; INSERT INTO items VALUES (2, 0, 'small')")
    lake.create(TOPIC, UPSERT)
    start_with_avro(deployment, registry, postgres)
    assert_follows("the snapshot", 0)

    before = lake.rows(TOPIC)
    run("UPDATE items SET version = 1 WHERE id = 1")
    has_passed = lambda it: it.get("state") == "stopped" or it.get("offsets") == [3]
    deployment.wait("the update", lambda: has_passed(lake.status(TOPIC)))
    assert lake.rows(TOPIC) == before
    status = lake.wait_trouble(TOPIC, "stopped", f"Debezium has not sent the value of {', '.join(COLUMNS)}")
    (finding,) = lake.findings()
    assert finding["level"] == "problem" and "REPLICA IDENTITY FULL" in finding["advice"]

    run("ALTER TABLE items REPLICA IDENTITY FULL")
    run("UPDATE items SET version = 2")
    lake.follow(status, "accept")
    assert_follows("the whole rows", 2)
    run("UPDATE items SET version = 3")
    assert_follows("the next update", 3)

    run("UPDATE items SET body = '', blob = '', document = '1', plain = '1', texts = NULL, ints = NULL, longs = NULL")
    run("UPDATE items SET uuids = NULL, blobs = NULL, version = 4")
    assert_follows("the small values", 4)
    run("ALTER TABLE items REPLICA IDENTITY DEFAULT; UPDATE items SET version = 5 WHERE id = 1")
    lake.wait_trouble(TOPIC, "stopped", "Debezium may not have sent the value of ints, doubles, shorts")
    assert [it["version"] for it in lake.values(TOPIC)] == [4, 4]

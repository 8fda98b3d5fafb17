"""Merges and cleanups, ours and Spark's, and tables that stay within their memory."""

import io
import json
import random
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path

import fastavro
import pytest

from remote.fake_s3 import Answer, FakeS3, Request, Serve
from support.admin import create_topic, set_config
from support.commands import command_line
from support.deadline import PATIENCE_S, wait_until, watch
from support.harness import die_with_parent
from support.proc import memory_mib
from support.producing import deliver, new_producer
from table.engines import DuckDb, Spark, assert_all_read
from table.lakes import DAY_MS, ON_S3, TABLE, UPSERT, Lake, consumed, latest, numbered, record, without_kafka

pytestmark = pytest.mark.chronik_only

NewLake = Callable[..., Lake]
SHORT_DAY = {"chronik.table.delete.delay.ms": "1000"}


@pytest.mark.parametrize("mode", [{}, UPSERT], ids=["append", "upsert"])
def test_many_commits_leave_few_files_and_every_snapshot_whole(new_lake: NewLake, mode: dict[str, str]) -> None:
    lake, rng, written = new_lake(), random.Random(1), []
    serialize = lake.avro("t", record(lists=["null", {"type": "array", "items": {"type": "array", "items": "int"}}]))
    lake.create("t", mode | {"chronik.table.lag.ms": "0"})
    producer = new_producer(lake.bootstrap)
    for size in [3_000, *[20] * 110]:
        value = lambda: {"lists": rng.choice([None, [], [[]], [[rng.randrange(9_999), 1], [], [2]]])}
        written += [(str(rng.randrange(3_000)), value()) for _ in range(size)]
        deliver(producer, "t", [{"key": key, "value": serialize(it)} for key, it in written[-size:]])
        status = lake.settle("t")
    kept = sorted({key: at for at, (key, _) in enumerate(written)}.values()) if mode else range(len(written))
    assert lake.values("t") == [without_kafka(it) for it in DuckDb(lake).rows("t")] == [written[it][1] for it in kept]
    assert status["files"] < 25 and status["rows"] == len(kept)

    def named() -> set[str]:
        table = lake.table("t")
        manifests = {it.manifest_path: it for snapshot in table.snapshots() for it in snapshot.manifests(table.io)}
        files = {entry.data_file.file_path for it in manifests.values() for entry in it.fetch_manifest_entry(table.io)}
        assert len(table.snapshots()) == 100 and len(table.current_snapshot().manifests(table.io)) < 20
        return {*manifests, *files, *(it.manifest_list for it in table.snapshots())}

    stored = lambda: {path.as_uri() for it in ("data/chronik-*", "manifests/*") for path in lake.folder("t").glob(it)}
    (foreign := lake.folder("t") / "data/of-another-engine.parquet").touch()
    unused = stored() - named()
    lake.broker.properties |= SHORT_DAY
    lake.broker.restart()
    watch("a cleanup", lambda: unused & stored(), lambda left: not left)
    del lake.broker.properties["chronik.table.delete.delay.ms"]
    lake.broker.restart()
    assert unused and named() <= stored() and foreign.exists()
    assert len(list(lake.folder("t").glob("metadata/*.json"))) <= 102


def test_a_writer_that_was_paused_beyond_a_cleanup_commits_nothing(store: FakeS3, new_lake: NewLake) -> None:
    """The node only cleans up, as it waits for a JSON Schema. So the offsets do not move."""
    lake, goes_on = new_lake(ON_S3 | SHORT_DAY), threading.Event()
    lake.create("t", {"chronik.table.format": "json"})
    lake.write("t", numbered(0, 10))
    lake.wait_trouble("t", "stopped", "JSON Schema")

    def pausing(request: Request, serve: Serve) -> Answer:
        answer = serve(request)
        if request.operation == "PUT" and "/data/" in request.name:
            goes_on.wait(PATIENCE_S)
        return answer

    store.fault = pausing
    words = command_line(lake.bootstrap, "table", "run", "t", "--once", "--format=binary")
    with subprocess.Popen(words, stderr=subprocess.PIPE, text=True, preexec_fn=die_with_parent) as writer:
        wait_until("the writer's file", PATIENCE_S, lambda: store.names("/data/"))
        wait_until("its deletion", PATIENCE_S, lambda: not store.names("/data/"))
        goes_on.set()
        assert "a cleanup may have deleted the new files" in writer.communicate(timeout=PATIENCE_S)[1]
    lake.assert_exact("t")


@pytest.mark.parametrize("mode", [{}, UPSERT], ids=["append", "upsert"])
def test_spark_changes_the_table_between_our_commits(lake: Lake, spark: Spark, mode: dict[str, str]) -> None:
    lake.create("t", mode)
    lake.commit("t", [{"key": "secret", "value": "secret"}, *numbered(0, 200, keys=200)])
    catalog = spark.writing(lake)
    table, call = f"{catalog}.kafka.t", f"CALL {catalog}.system."
    properties = "'write.delete.mode'='merge-on-read', 'write.parquet.compression-codec'='gzip', 'theirs'='kept'"
    for statement, commits in (
        (f"ALTER TABLE {table} SET TBLPROPERTIES ({properties})", 1),
        (f"ALTER TABLE {table} ADD COLUMN note struct<a: array<int>> COMMENT 'theirs'", 1),
        (f"ALTER TABLE {table} CREATE TAG first", 9),
        (f"DELETE FROM {table} WHERE string(value) IN ('secret')", 9),
        (f"{call}rewrite_manifests('kafka.t')", 1),
        (f"{call}rewrite_data_files(table => 'kafka.t', options => map('rewrite-all', 'true'))", 1),
        (f"{call}expire_snapshots('kafka.t', TIMESTAMP '2999-01-01', 1)", 1),
        (f"ALTER TABLE {table} SET TBLPROPERTIES ('history.expire.min-snapshots-to-keep'='3')", 17),
    ):
        spark.sql(statement)
        for _ in range(commits):
            lake.commit("t", numbered(random.randrange(200), 5, keys=200))
    assert_all_read(lake, spark, "t", (latest if mode else list)(consumed(lake.bootstrap, "t")[1:]))
    loaded = lake.table("t")
    assert (loaded.properties["theirs"], loaded.schema().find_field("note").doc) == ("kept", "theirs")
    assert len(loaded.snapshots()) == 4 and spark.sql(f"SELECT 1 FROM {table} VERSION AS OF 'first' LIMIT 1")

    spark.sql(f"ALTER TABLE {table} CREATE BRANCH audit WITH SNAPSHOT RETENTION 2 SNAPSHOTS")
    for age_ms, is_right in ((0, lambda it: it == 6), (DAY_MS, lambda it: it >= 9)):
        spark.sql(f"ALTER TABLE {table} SET TBLPROPERTIES ('history.expire.max-snapshot-age-ms'='{age_ms}')")
        for _ in range(3):
            lake.commit("t", numbered(0, 1))
        assert is_right(len(lake.table("t").snapshots()))

    spark.sql(f"ALTER TABLE {table} RENAME COLUMN value TO body")
    lake.write("t", [{"key": "k", "value": "renamed"}])
    lake.follow(lake.wait_trouble("t", "stopped", "the field value is in the column body"), "accept")
    lake.settle("t")
    assert lake.values("t")[-1] == {"body": b"renamed", "note": None}
    spark.sql(f"ALTER TABLE {table} SET TBLPROPERTIES ('format-version'='3')")
    lake.wait_trouble("t", "stopped", "format version 3")


def test_a_merge_does_not_bring_back_rows_that_spark_has_deleted(lake: Lake, spark: Spark) -> None:
    lake.create("t")
    lake.commit("t", numbered(0, 2))
    table = f"{spark.writing(lake)}.kafka.t"
    spark.sql(f"ALTER TABLE {table} SET TBLPROPERTIES ('write.delete.mode'='merge-on-read')")
    spark.sql(f"DELETE FROM {table} WHERE string(value) = 'v0'")
    for first in range(2, 22, 2):
        lake.commit("t", numbered(first, 2))
    assert_all_read(lake, spark, "t", consumed(lake.bootstrap, "t")[1:])


@pytest.mark.parametrize("codec", ["null", "snappy", "zstandard"])
def test_other_field_names_codecs_and_keys_survive(lake: Lake, codec: str) -> None:
    lake.create("t")
    lake.commit("t", numbered(0, 1))
    lake.broker.stop()
    newest = lake.folder("t") / "metadata/v2.metadata.json"
    metadata = json.loads(newest.read_text()) | {"unknown": [1]}
    metadata["snapshots"][0]["unknown"] = 2
    newest.write_text(json.dumps(metadata))
    path = Path(metadata["snapshots"][0]["manifest-list"].removeprefix("file://"))
    reader = fastavro.reader(io.BytesIO(path.read_bytes()))
    rename = lambda text: text.replace("_files_count", "_data_files_count")
    schema, entries = (
        json.loads(rename(reader.metadata["avro.schema"])),
        [{rename(key): it[key] for key in it} for it in reader],
    )
    schema["fields"].reverse()
    with path.open("wb") as out:
        fastavro.writer(out, schema, entries, codec)
    lake.broker.start()
    lake.write("t", numbered(1, 1))
    lake.assert_exact("t")
    metadata = json.loads(newest.with_name("v3.metadata.json").read_text())
    assert (metadata["unknown"], metadata["snapshots"][0]["unknown"]) == ([1], 2)


@pytest.mark.alone
def test_ten_thousand_days_stay_within_the_memory(lake: Lake) -> None:
    """The writer has a low priority, so beside other tests it would hardly run."""
    create_topic(lake.bootstrap, "t", config={"retention.ms": "-1", "message.timestamp.after.max.ms": str(2**63 - 1)})
    days = random.Random(1).sample(range(1, 2_000_000), 10_000)
    lake.write("t", [{"value": "v", "timestamp": it} for it in (*(day * DAY_MS for day in days), -1, 2**62)])
    before, seen = memory_mib(lake.broker.pid, "RssAnon"), []
    set_config(lake.bootstrap, "t", TABLE)

    def is_done() -> bool:
        seen.append(memory_mib(lake.broker.pid, "RssAnon"))
        return len(seen) % 100 == 0 and lake.status("t").get("rows") == 10_002

    wait_until("all rows", 4 * PATIENCE_S, is_done)
    print(f"{max(seen) - before:.0f} MiB more")
    assert max(seen) - before < 64
    query = "SELECT _kafka.offset AS o FROM lake.kafka.t WHERE _kafka.timestamp IS NULL ORDER BY 1"
    assert DuckDb(lake).sql(query) == [{"o": 10_000}, {"o": 10_001}]

"""The keys of upsert tables: with schemas that change, in several partitions, and more than memory holds.

CHRONIK_TABLE_KEYS is the number of keys that have to fit the default memory.
"""

import io
import json
import os
import random
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import fastavro
import pytest

from remote.fake_s3 import FakeS3, Request
from schemas.registries import call, register
from support.admin import set_config
from support.deadline import PATIENCE_S, wait_until
from support.proc import io_bytes, memory_mib
from support.producing import new_producer
from support.web import serving_http
from table.engines import DuckDb
from table.lakes import ON_S3, TABLE, UPSERT, Lake, Row, consumed, latest, numbered, raw, record

pytestmark = pytest.mark.chronik_only

NewLake = Callable[..., Lake]
OFF = {"chronik.table.enable": "false"}
KEYS = int(os.environ.get("CHRONIK_TABLE_KEYS", "10000000"))
BUDGET_MIB = 64


def prefix(lake: Lake, schema: Any, kind: str = "AVRO") -> bytes:
    """Of the keys with this schema, whether or not it is compatible."""
    assert call(lake.broker, "PUT /config/t-key", {"compatibility": "NONE"})[0] == 200
    text = schema if kind == "PROTOBUF" else json.dumps(schema)
    return b"\0" + register(lake.broker, "t-key", {"schemaType": kind, "schema": text}).to_bytes(4, "big")


def avro_key(lake: Lake, schema: Row) -> Callable[..., bytes]:
    framing = prefix(lake, schema)

    def serialize(**fields: Any) -> bytes:
        fastavro.schemaless_writer(out := io.BytesIO(), schema, fields)
        return framing + out.getvalue()

    return serialize


def key_makers(lake: Lake, change: str) -> list[Callable[[int], bytes]]:
    """The key of a row before a change of its schema, and after it."""
    avro = lambda make, **fields: lambda it, key=avro_key(lake, record("Key", **fields)): key(**make(it))  # noqa: B008
    proto = lambda kind: prefix(lake, f'syntax = "proto3"; message Key {{ {kind} id = 1; }}', "PROTOBUF")
    of_json = lambda kind: prefix(lake, {"type": "object", "properties": {"id": {"type": kind}}}, "JSON")
    match change:
        case "long" | "double":
            return [avro(lambda it: {"id": it}, id=kind) for kind in ("int", change)]
        case "renamed":
            return [avro(lambda it: {"id": it}, id="int"), avro(lambda it: {"number": it}, number="int")]
        case "reordered":
            pair = lambda it: {"a": it, "b": 3 - it}
            return [avro(pair, a="int", b="int"), avro(pair, b="int", a="int")]
        case "protobuf":
            return [lambda it, p=p: p + bytes([0, 8, it]) for p in (proto("int32"), proto("int64"))]
        case _:
            old, new = of_json("integer"), of_json("number")
            return [lambda it: old + b'{"id":%d}' % it, lambda it: new + b'{ "id": %d.0 }' % it]


def texts(lake: Lake) -> list[bytes]:
    return sorted(it["value"] for it in lake.rows("t"))


@pytest.mark.parametrize("change", ["long", "double", "renamed", "reordered", "protobuf", "json"])
def test_a_key_keeps_its_row_when_its_schema_changes(lake: Lake, change: str) -> None:
    old, new = key_makers(lake, change)
    lake.create("t", UPSERT)
    lake.commit("t", [{"key": old(it), "value": f"old {it}"} for it in (1, 2, 3, 4)])
    accepted = lake.commit_accepting("t", [{"key": new(1), "value": "new 1"}, {"key": new(2), "value": None}])
    lake.broker.restart()
    lake.commit("t", [{"key": new(3), "value": "new 3"}])
    assert ["fields id and number" in it for it in accepted] == [True] * (change == "renamed")
    assert texts(lake) == [b"new 1", b"new 3", b"old 4"]


def test_keys_of_other_records_and_numbers_that_look_framed_stay_apart(lake: Lake) -> None:
    user, order = (avro_key(lake, record(name, id="int")) for name in ("User", "Order"))
    keys = [user(id=1), order(id=1), *((it << 24).to_bytes(8, "big") for it in (0, 1, 2, 99))]
    lake.create("t", UPSERT)
    assert lake.commit_accepting("t", [{"key": it, "value": "v"} for it in keys * 2]) == [
        "keys of the records `Order` and `User` never replace each other",
        "keys without a schema follow keys in another form, whose rows they miss",
        "a key can not be decoded, so it may miss its row",
    ]
    assert [it[2] for it in raw(lake.rows("t"))] == keys


def test_longs_that_look_like_messages_of_the_values_stay_apart(lake: Lake) -> None:
    schema = {"schemaType": "PROTOBUF", "schema": 'syntax = "proto3"; message Paid { int32 cents = 1; }'}
    first = register(lake.broker, "Paid", schema) << 24
    # As messages they have only the field 2, which the schema lacks.
    keys = [(first + 0x1000 + it).to_bytes(8, "big") for it in (1, 2, 3)]
    lake.create("t", UPSERT | {"chronik.schema.decode": "true"})
    paid = first.to_bytes(8, "big")[:5] + b"\0\x08\x01"
    lake.commit("t", [{"key": it, "value": paid} for it in keys])
    assert [it[2] for it in raw(lake.rows("t"))] == keys


def test_keys_that_can_not_be_compared_stop_the_table(lake: Lake) -> None:
    old, new = avro_key(lake, record("Key", id="int")), avro_key(lake, record("Key", id="int", region="string"))
    lake.create("t", UPSERT)
    lake.commit("t", [{"key": old(id=1), "value": "old"}])
    lake.write("t", [{"key": new(id=1, region="eu"), "value": "new"}])
    status = lake.wait_trouble("t", "stopped", "from number to (id number, region text)")
    assert texts(lake) == [b"old"]
    assert "chronik table accept t" in status["advice"]
    lake.run("table", "continue", "t", "--from", "table")
    lake.settle("t")
    lake.broker.restart()
    lake.commit("t", [{"key": new(id=1, region="eu"), "value": "newer"}])
    assert texts(lake) == [b"newer", b"old"]


@pytest.mark.parametrize("change", ["items", "numbers"])
def test_a_key_whose_parts_mean_something_else_stops_the_table(lake: Lake, change: str) -> None:
    if change == "items":
        of = lambda kind: avro_key(lake, record("Key", path={"type": "array", "items": kind}))
        keys, words = [of("int")(path=[1]), of("string")(path=["1"])], "from list of number to list of text"
    else:
        pairs = (f'syntax = "proto3"; message Pair {{ int32 {a} = 1; int32 {b} = 2; }}' for a, b in ("ab", "ba"))
        keys, words = [prefix(lake, it, "PROTOBUF") + b"\0\x08\x01\x10\x02" for it in pairs], "to (a number = 2, b"
    lake.create("t", UPSERT)
    lake.write("t", [{"key": it, "value": "v"} for it in keys])
    lake.wait_trouble("t", "stopped", words)


@pytest.mark.parametrize("message", ["Key", "ConnectDefault1"])
def test_a_key_that_moves_to_another_column_stops_the_table(lake: Lake, message: str) -> None:
    """Connect's converter gives either column the number 1."""
    schemas = (f'syntax = "proto3"; message {message} {{ int32 {it} = 1; }}' for it in ("id", "code"))
    old, new = (prefix(lake, it, "PROTOBUF") + b"\0\x08\x01" for it in schemas)
    lake.create("t", UPSERT)
    lake.commit("t", [{"key": old, "value": "old"}])
    lake.broker.restart()
    lake.write("t", [{"key": new, "value": "new"}])
    lake.wait_trouble("t", "stopped", "fields code and id replace each other")
    assert texts(lake) == [b"old"]


def test_a_key_keeps_its_row_when_its_schema_comes_late(lake: Lake) -> None:
    first = int.from_bytes(prefix(lake, record("Key", id="int")), "big")
    key = (first + 1).to_bytes(5, "big") + b"\x02"
    lake.create("t", UPSERT)
    lake.commit("t", [{"key": key, "value": "old"}])
    assert avro_key(lake, record("Key", id="long"))(id=1) == key
    lake.commit("t", [{"key": key, "value": "new"}])
    assert texts(lake) == [b"new"]


def test_a_table_that_has_compared_bytes_loses_its_doubled_rows(lake: Lake) -> None:
    old, new = key_makers(lake, "long")
    lake.create("t", UPSERT | {"chronik.schema.decode": "false"})
    lake.commit("t", [{"key": old(1), "value": "old", "timestamp": 1_000}])
    assert lake.commit("t", [{"key": new(1), "value": "new", "timestamp": 500}])["rows"] == 2
    set_config(lake.bootstrap, "t", {"chronik.schema.decode": None})
    wait_until("one row", PATIENCE_S, lambda: texts(lake) == [b"new"])


def test_the_table_of_a_topic_that_grows_keeps_the_newest_values(lake: Lake) -> None:
    lake.create("t", UPSERT | OFF, partitions=2)
    lake.write("t", numbered(0, 100, keys=100))
    set_config(lake.bootstrap, "t", TABLE)
    lake.run("topic", "alter", "t", "--partitions", "3")
    assert lake.settle("t")["rows"] == 100
    set_config(lake.bootstrap, "t", OFF)
    lake.run("table", "drop", "t")
    lake.write("t", [*numbered(100, 100, keys=100), *({"key": f"k{it}", "value": None} for it in range(20))])
    set_config(lake.bootstrap, "t", TABLE)
    assert lake.settle("t")["moved_keys"] > 0
    assert texts(lake) == [f"v{it}".encode() for it in range(120, 200)]


def downloaded(requests: list[Request]) -> int:
    """Bytes of data files."""
    ranges = (it.headers["Range"] for it in requests if it.operation == "GET" and "/data/" in it.name)
    return sum(int(last) + 1 - int(first) for first, last in (it.removeprefix("bytes=").split("-") for it in ranges))


def test_failures_of_the_catalog_download_nothing_and_a_start_only_the_keys(store: FakeS3, new_lake: NewLake) -> None:
    from table.outside import OutsideCatalog

    with serving_http(OutsideCatalog()) as outside:
        lake, rng = new_lake(ON_S3 | outside.settings()), random.Random(1)
        lake.create("t", UPSERT | OFF)
        lake.write("t", [{"key": f"k{it}", "value": rng.randbytes(2_000)} for it in range(2_000)])
        set_config(lake.bootstrap, "t", TABLE)
        lake.settle("t")
        for later in ([], numbered(0, 1)):
            outside.token = "second"
            lake.write("t", later)
            lake.wait_trouble("t", "waiting", "status 401")
            outside.token = "first"
            lake.settle("t")
        assert downloaded(store.requests) == 0 and store.count("PUT", "/data/") == len(lake.table("t").inspect.files())
        lake.broker.restart()
        lake.commit("t", numbered(1, 1))
        assert 0 < downloaded(store.requests) < store.size("/data/") / 20
        assert raw(lake.rows("t")) == latest(consumed(lake.bootstrap, "t"))


def test_damage_among_the_keys_of_a_large_file_stops_the_writer(lake: Lake) -> None:
    from pyarrow import parquet

    lake.create("t", UPSERT | OFF)
    lake.write("t", [{"key": f"k{it}", "value": random.Random(it).randbytes(2_000)} for it in range(500)])
    set_config(lake.bootstrap, "t", TABLE)
    lake.settle("t")
    lake.broker.stop()
    path = max(lake.folder("t").glob("data/*"), key=lambda it: it.stat().st_size)
    chunks = parquet.read_metadata(path).row_group(0).to_dict()["columns"]
    (keys,) = (it for it in chunks if it["path_in_schema"] == "_kafka.key")
    content = bytearray(path.read_bytes())
    content[keys["dictionary_page_offset"] + keys["total_compressed_size"] // 2] ^= 1
    path.write_bytes(content)
    lake.broker.start()
    lake.wait_trouble("t", "stopped", "has changed since it was written")


def test_a_damaged_file_of_another_engine_stops_the_table_and_not_the_node(lake: Lake) -> None:
    from pyarrow import parquet

    def rewrite(location: str, edit: Callable[[Row], object]) -> int:
        """Of an Avro file with one entry. Returns its new size."""
        path = Path(location.removeprefix("file://"))
        reader = fastavro.reader(io.BytesIO(path.read_bytes()))
        (entry,) = reader
        edit(entry)
        metadata = {key: it for key, it in reader.metadata.items() if not key.startswith("avro.")}
        with path.open("wb") as out:
            fastavro.writer(out, json.loads(reader.metadata["avro.schema"]), [entry], metadata=metadata)
        return path.stat().st_size

    lake.create("t", UPSERT)
    lake.commit("t", [{"key": it, "value": "v"} for it in "kl"])
    lake.broker.stop()
    (own,) = lake.folder("t").glob("data/*")
    foreign, encodings = own.with_name("00000-0-spark.parquet"), {"_kafka.key": "DELTA_LENGTH_BYTE_ARRAY"}
    parquet.write_table(
        parquet.read_table(own), foreign, compression="none", use_dictionary=False, column_encoding=encodings
    )
    named = {"file_path": f"file://{foreign}", "file_size_in_bytes": foreign.stat().st_size}
    rename = lambda it: it["data_file"].update(named)
    manifests = json.loads((lake.folder("t") / "metadata/v2.metadata.json").read_text())["snapshots"][0][
        "manifest-list"
    ]
    rewrite(manifests, lambda it: it.update(manifest_length=rewrite(it["manifest_path"], rename)))
    lake.broker.start()
    lake.commit("t", [{"key": "k", "value": "new"}])
    assert len(lake.rows("t")) == 2

    lake.broker.stop()
    # Before the keys come the bit widths of their lengths. These now reach beyond the page.
    content = foreign.read_bytes()
    assert content.count(b"\0\0\0\0kl") == 1
    foreign.write_bytes(content.replace(b"\0\0\0\0kl", b"\x08\0\0\0kl"))
    lake.broker.start()
    lake.write("t", [{"key": "k", "value": "newest"}])
    lake.wait_trouble("t", "stopped", "spark.parquet can not be used")


def test_a_large_table_leaves_room_for_the_keys_of_another(new_lake: NewLake) -> None:
    lake = new_lake({"chronik.table.memory.bytes": str(8 << 20)})
    for topic, keys in (("t", 87_300), ("small", 100)):
        lake.create(topic, UPSERT)
        assert lake.commit(topic, numbered(0, keys, keys=keys))["rows"] == keys
    lake.commit("t", [*numbered(87_300, 500, keys=87_300), {"key": "k600", "value": None}])
    assert raw(lake.rows("t")) == latest(consumed(lake.bootstrap, "t"))


@pytest.mark.alone
@pytest.mark.slow
def test_millions_of_keys_fit_the_default_memory_and_a_start_skips_their_values(lake: Lake) -> None:
    """A tenth of the keys is updated, and a hundredth deleted at a restart. A value has 100 random bytes."""
    producer, rng = new_producer(lake.bootstrap, {"linger.ms": 50, "enable.idempotence": True}), random.Random(1)
    patience_s = PATIENCE_S + KEYS / 10_000

    def write(numbers: range, value: Callable[[], bytes | None]) -> None:
        for first in range(0, len(numbers), 50_000):
            for number in numbers[first : first + 50_000]:
                producer.produce("t", key=b"key-%d" % number, value=value())
            assert producer.flush(PATIENCE_S) == 0

    def catch_up(offset: int) -> float:
        """The most memory meanwhile, in MiB. Keys on the disk are in the page cache, which the system can take back."""
        seen = []

        def is_done() -> bool:
            seen.append(memory_mib(lake.broker.pid, "RssAnon"))
            return len(seen) % 20 == 0 and lake.status("t").get("offsets") == [offset]

        wait_until("all rows", patience_s, is_done)
        return max(seen)

    lake.create("t", UPSERT | OFF)
    updated, deleted = range(0, KEYS, 10), range(5, KEYS, 100)
    write(range(KEYS), lambda: rng.randbytes(100))
    write(updated, lambda: b"new")
    before, began = memory_mib(lake.broker.pid, "RssAnon"), time.monotonic()
    set_config(lake.bootstrap, "t", {"chronik.table.enable": "true", "chronik.table.lag.ms": None})
    more = catch_up(KEYS + len(updated)) - before
    print(f"{KEYS} keys: {time.monotonic() - began:.0f} s, {more:.0f} MiB more")

    set_config(lake.bootstrap, "t", OFF)
    write(deleted, lambda: None)
    lake.broker.restart()
    before, read, began = memory_mib(lake.broker.pid, "RssAnon"), io_bytes(lake.broker.pid, "rchar"), time.monotonic()
    set_config(lake.bootstrap, "t", {"chronik.table.enable": "true"})
    again = catch_up(KEYS + len(updated) + len(deleted)) - before
    read = io_bytes(lake.broker.pid, "rchar") - read
    print(f"a start: {time.monotonic() - began:.0f} s, {again:.0f} MiB more, {read / KEYS:.1f} bytes read for each key")

    query = "SELECT count(*) AS n, count(*) FILTER (value = 'new'::BLOB) AS new FROM lake.kafka.t"
    assert DuckDb(lake).sql(query) == [{"n": KEYS - len(deleted), "new": len(updated)}]
    # Fetches and a merge come on top of the budget.
    assert max(more, again) < 2 * BUDGET_MIB and read < 25 * KEYS

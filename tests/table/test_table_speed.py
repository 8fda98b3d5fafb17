"""What tables cost and how quick they are, beside a loop of confluent-kafka, fastavro and pyiceberg.

CHRONIK_TABLE_SIZE=0.02 makes a fiftieth of the work, and checks no goal of speed.
CHRONIK_TABLE_COMMITS is the number of commits after which a table must still be small.
"""

import io
import os
import random
import statistics
import time
from collections.abc import Callable, Iterator
from itertools import islice
from pathlib import Path

import fastavro
import pytest
from confluent_kafka import TopicPartition

from support.admin import create_topic, set_config
from support.deadline import PATIENCE_S, wait_until
from support.harness import ChronikBroker
from support.metrics import scrape
from support.proc import memory_mib
from support.producing import deliver, new_producer
from support.reading import consumer
from support.serving import in_memory, serve
from table.lakes import TABLE, Lake, record

pytestmark = pytest.mark.chronik_only

SIZE = float(os.environ.get("CHRONIK_TABLE_SIZE", "1"))
IS_FULL = SIZE >= 1
COMMITS = int(os.environ.get("CHRONIK_TABLE_COMMITS", "2000"))
# On two cores, Linux may let the writer run for so long while a thread of a higher priority waits.
TIME_SLICE_MS = 1.4
ITEMS = {"type": "array", "items": record("Item", sku="string", count="int", price="double")}
ORDER = record(
    id="long", customer="string", status="string", total="double", paid="boolean", note=["null", "string"], items=ITEMS
)


def orders(serialize: Callable[[object], bytes]) -> Iterator[bytes]:
    """Values of about 300 bytes, no two alike."""
    rng = random.Random(1)
    words = [rng.randbytes(4).hex() for _ in range(5_000)]
    while True:
        items = [
            {"sku": it, "count": rng.randrange(9), "price": rng.randrange(9_999) / 100}
            for it in rng.choices(words, k=3)
        ]
        order = {
            "id": rng.getrandbits(40),
            "customer": rng.randbytes(16).hex(),
            "status": rng.choice(["new", "paid", "sent"]),
        }
        yield serialize(
            order | {"total": rng.random(), "paid": True, "note": " ".join(rng.choices(words, k=20)), "items": items}
        )


def cpu_s(pid: int) -> float:
    return sum(map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13])) / os.sysconf(
        "SC_CLK_TCK"
    )


def python_loop(lake: Lake, count: int, folder: Path) -> float:
    """The CPU-seconds that Python takes for so many records, with a commit for each 100,000."""
    import pyarrow
    from pyiceberg.catalog.memory import InMemoryCatalog

    catalog, schema = InMemoryCatalog("loop", warehouse=folder.as_uri()), fastavro.parse_schema(ORDER)
    catalog.create_namespace("kafka")
    table, reader = catalog.create_table("kafka.t", lake.table("t").schema()), consumer(lake.bootstrap)
    reader.assign([TopicPartition("t", 0, 0)])
    began = time.process_time()
    for done in range(0, count, 100_000):
        rows = []
        for it in reader.consume(min(100_000, count - done), PATIENCE_S):
            about = {"partition": it.partition(), "offset": it.offset(), "timestamp": it.timestamp()[1] * 1_000}
            rows.append(fastavro.schemaless_reader(io.BytesIO(it.value()[5:]), schema) | {"_kafka": about})
        table.append(pyarrow.Table.from_pylist(rows, table.schema().as_arrow()))
    took = time.process_time() - began
    reader.close()
    assert table.scan().count() == count
    return took


@pytest.mark.alone
def test_avro_records_of_300_bytes(lake: Lake, tmp_path: Path, record_property) -> None:
    # A page of Parquet and its dictionary hold far fewer, so the repeats do not compress.
    distinct, repeats = list(islice(orders(lake.avro("t", ORDER)), int(100_000 * SIZE))), 10
    values = distinct * repeats
    create_topic(lake.bootstrap, "t")
    for _ in range(repeats):
        lake.write("t", distinct)
    lake.broker.restart()
    pid, megabytes = lake.broker.pid, sum(map(len, values)) / 1e6
    began, cpu_before, memory = time.monotonic(), cpu_s(pid), [memory_mib(pid, "RssAnon")]
    set_config(lake.bootstrap, "t", {"chronik.table.enable": "true"})

    def is_done() -> bool:
        memory.append(memory_mib(pid, "RssAnon"))
        return len(memory) % 20 == 0 and lake.status("t").get("rows") == len(values)

    wait_until("all rows", 4 * PATIENCE_S, is_done)
    took_s, ours = time.monotonic() - began, megabytes / (cpu_s(pid) - cpu_before)
    theirs = megabytes / 5 / python_loop(lake, len(values) // 5, tmp_path)
    record_property(f"the table of {megabytes:.0f} MB", f"{lake.status('t')['bytes'] / 1e6:.0f} MB in {took_s:.1f} s")
    record_property("the whole node", f"{ours:.1f} MB per CPU-second, with {max(memory) - memory[0]:.0f} MiB more")
    record_property("the loop in Python, without its broker", f"{theirs:.1f} MB per CPU-second")
    assert ours >= 3 * theirs or not IS_FULL


@pytest.mark.alone
def test_from_acknowledgement_to_query(lake: Lake, record_property) -> None:
    lake.create("t", {"chronik.table.lag.ms": "2000"})
    lake.commit("t", ["first"])
    lake.rows("t")
    producer, waits = new_producer(lake.bootstrap), []
    for rows in range(2, 5 + int(12 * SIZE)):
        deliver(producer, "t", ["next"])
        began = time.monotonic()
        wait_until("the row", PATIENCE_S, lambda rows=rows: len(lake.rows("t")) == rows)
        waits.append(time.monotonic() - began)
    record_property("with a lag of 2 s", f"a query has the row after {max(waits):.2f} s at most")
    assert max(waits) < 4 or not IS_FULL


@pytest.mark.slow
def test_after_many_commits(lake: Lake, record_property) -> None:
    values = orders(lake.avro("t", ORDER))
    lake.create("t", {"chronik.table.lag.ms": "0"})
    lake.settle("t")
    producer, commits, most_files = new_producer(lake.bootstrap, {"linger.ms": 0}), int(COMMITS * SIZE), 0.0
    folder = lake.folder("t") / "metadata"
    newest = lambda: (folder / f"v{(folder / 'version-hint.text').read_text()}.metadata.json").read_text()
    for rows in range(1, commits + 1):
        deliver(producer, "t", [next(values)])
        wait_until("the commit", PATIENCE_S, lambda rows=rows: f'"total-records":"{rows}"' in newest())
        if rows % 8 == 7:
            most_files = max(most_files, scrape(lake.broker)['chronik_table_files{topic="t"}'])
    table = lake.table("t")
    size = len(newest()) + sum(it.manifest_length for it in table.current_snapshot().manifests(table.io))
    record_property(f"{commits} commits", f"{most_files:.0f} files at most, and {size / 1e3:.0f} kB of metadata")
    assert most_files < 50 and size < 1e6 and len(lake.rows("t")) == commits


@pytest.mark.alone
def test_the_latency_of_produce(request: pytest.FixtureRequest, record_property) -> None:
    """Rounds with and without a table take turns, at 10,000 records a second.

    Each has a commit. All files are in memory, because the p99 of a shared disk varies tenfold from round to round.
    """
    folder = in_memory(request)
    lake = Lake(ChronikBroker(folder, {"chronik.table.url": str(folder / "lake")}))
    serve(request, lake.broker)
    values = list(islice(orders(lake.avro("t", ORDER)), 10_000))
    p99s: dict[bool, list[float]] = {False: [], True: []}
    for number, has_table in enumerate([False, True, True, False] * (4 if IS_FULL else 1)):
        topic, producer, waits = f"t{number}", new_producer(lake.bootstrap, {"linger.ms": 1}), []
        create_topic(lake.bootstrap, topic, config=TABLE | {"chronik.table.lag.ms": "5000"} if has_table else None)
        deliver(producer, topic, values[:1])
        began = time.monotonic()
        for tick in range(int(1_200 * SIZE)):
            for value in values[tick % 200 :: 200]:
                producer.produce(topic, value, on_delivery=lambda _, it, waits=waits: waits.append(it.latency()))
            while (left := began + (tick + 1) / 200 - time.monotonic()) > 0.001:
                producer.poll(left)
        assert producer.flush(PATIENCE_S) == 0
        set_config(lake.bootstrap, topic, {"chronik.table.enable": None})
        p99s[has_table].append(round(statistics.quantiles(waits, n=100)[-1] * 1e3, 2))
    # The machine only adds delays, to half of all rounds at times. What the table costs is in the best round too.
    without, beside = map(min, p99s.values())
    record_property("p99", f"{without:.2f} ms without a table {p99s[False]}, {beside:.2f} ms with one {p99s[True]}")
    assert beside <= without + TIME_SLICE_MS or not IS_FULL, p99s
    # A delay in most rounds would leave the best one alone.
    usual_without, usual_beside = map(statistics.median, p99s.values())
    assert usual_beside <= 2 * usual_without + 2 * TIME_SLICE_MS or not IS_FULL, p99s

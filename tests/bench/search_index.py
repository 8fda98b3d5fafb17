"""How long it takes to find one key in a large topic: with the search index, by a scan, and with kcat and grep.

    CHRONIK_SERVER=target/dist/chronik-server target/venv/bin/python tests/bench/search_index.py [--gigabytes 20]

Fills a topic with JSON records of 1,000 bytes. Each has a key of its own, and a text of 40 words out of 50,000, some
of them frequent and most of them rare. The rest is one long hex string; with `--words 130` it is all text.
Batches have 64 records and no compression.
Every search runs to the end of the topic, and must find exactly its record. Prints a Markdown table; progress goes to
standard error. The data is in BENCH_DIR, or where temporary files go, and is removed at the end.
"""

import argparse
import itertools
import math
import os
import random
import shutil
import signal
import statistics
import string
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from crc32c import crc32c

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "cluster"))
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "search"))

from indexing import INDEXED, KEY, set_config
from searching import Port

from clients import raw, wire
from clients.deadline import Deadline
from clients.harness import ChronikBroker, server_binary
from clients.metrics import scrape
from clients.reading import create_topic

TOPIC = "records"
VALUE_BYTES = 980
# Up to 64, every record of a batch has the same length.
BATCH_RECORDS = 64
TEMPLATES = 128
WORDS = 50_000
IN_FLIGHT = 32
PROGRESS_EVERY_S = 5
DEADLINE_S = 3_600
# Stands where the number of its batch goes in a key.
BLANK = b"########"


class Template:
    """The records of a batch, whose keys get another number for each use."""

    def __init__(self, texts: list[str]):
        records = [record(index, text) for index, text in enumerate(texts)]
        self.first, self.stride = records[0].index(BLANK), len(records[0])
        self.records = bytearray(b"".join(records))

    def batch(self, number: int) -> bytes:
        for place, digit in enumerate(b"%08x" % number):
            self.records[self.first + place :: self.stride] = bytes([digit]) * BATCH_RECORDS
        now_ms = int(time.time() * 1_000)
        rest = raw.BATCH_REST.pack(0, BATCH_RECORDS - 1, now_ms, now_ms, -1, -1, -1, BATCH_RECORDS)
        length = raw.BATCH_PREFIX.size - raw.LENGTH_COVERS_FROM + len(rest) + len(self.records)
        return raw.BATCH_PREFIX.pack(0, length, -1, 2, crc32c(self.records, crc32c(rest))) + rest + self.records


class Progress:
    """Says now and then how far a step is."""

    def __init__(self):
        self.began = self.told = time.monotonic()

    def elapsed(self) -> float:
        return time.monotonic() - self.began

    def tell(self, text: str) -> None:
        if time.monotonic() - self.told >= PROGRESS_EVERY_S:
            self.told = time.monotonic()
            say(f"{self.elapsed():4.0f} s  {text}")


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def key_of(batch: int, index: int) -> str:
    return f"k{batch:08x}{index:02x}"


def record(index: int, text: str) -> bytes:
    key = b"k%s%02x" % (BLANK, index)
    value = f'{{"status":"paid","text":"{text}'[: VALUE_BYTES - 2].ljust(VALUE_BYTES - 2).encode() + b'"}'
    fields = [b"\0", wire.varint(0), wire.varint(index), wire.varint(len(key)), key, wire.varint(len(value)), value]
    body = b"".join(fields) + wire.varint(0)
    return wire.varint(len(body)) + body


def templates(chance: random.Random, text_words: int) -> list[Template]:
    words = ["".join(chance.choices(string.ascii_lowercase, k=chance.randint(3, 10))) for _ in range(WORDS)]
    weights = list(itertools.accumulate(1 / rank for rank in range(1, WORDS + 1)))

    def text() -> str:
        return " ".join(
            [*chance.choices(words, cum_weights=weights, k=text_words), chance.randbytes(VALUE_BYTES).hex()]
        )

    return [Template([text() for _ in range(BATCH_RECORDS)]) for _ in range(TEMPLATES)]


def fill(broker: ChronikBroker, options: argparse.Namespace, chance: random.Random) -> tuple[int, float]:
    """Returns the number of batches, and their bytes."""
    made, progress = templates(chance, options.words), Progress()
    gigabytes, partitions = options.gigabytes, options.partitions
    request_bytes = len(made[0].batch(0)) * partitions
    requests = math.ceil(gigabytes * 1e9 / request_bytes)
    with wire.Connection(broker.port, timeout_s=120) as connection:
        for sent in range(requests + IN_FLIGHT):
            if sent < requests:
                batches = {one: chance.choice(made).batch(sent * partitions + one) for one in range(partitions)}
                connection.sock.sendall(raw.produce_requests(TOPIC, batches))
            if sent >= IN_FLIGHT:
                error = raw.produce_error(connection.receive()[1])
                assert error == 0, f"the broker refuses records with the error {error}"
            progress.tell(f"written {sent * request_bytes / 1e9:.1f} of {gigabytes:g} GB")
    return requests * partitions, requests * request_bytes


def indexer_cpu_s(broker: ChronikBroker) -> float:
    tasks = Path(f"/proc/{broker.pid}/task").iterdir()
    (task,) = (task for task in tasks if (task / "comm").read_text().strip() == "indexer")
    return int((task / "schedstat").read_text().split()[0]) / 1e9


def wait_for_index(broker: ChronikBroker) -> float:
    """Returns the seconds until everything was indexed and merged."""
    progress, deadline = Progress(), Deadline(DEADLINE_S)
    while True:
        seconds, used = progress.elapsed(), indexer_cpu_s(broker)
        left = scrape(broker)["chronik_search_unindexed_bytes"]
        time.sleep(0.5)
        if left == 0 and indexer_cpu_s(broker) - used < 0.01:
            return seconds
        progress.tell(f"{left / 1e9:.1f} GB are not indexed yet")
        deadline.check("the index")


def by_port(port: Port, key: str) -> None:
    status, page = port.ask(f"/{TOPIC}/_search?q=_key:{key}")
    assert status == 200 and page["chronik"]["complete"], page
    assert [hit["fields"]["_key"] for hit in page["hits"]["hits"]] == [[key]], page


def by_command(broker: ChronikBroker, key: str, limit_s: float) -> None:
    command = [server_binary(), "search", TOPIC, f"_key:{key}", "--brokers", broker.bootstrap]
    done = subprocess.run(command, capture_output=True, text=True, timeout=limit_s)
    assert done.returncode == 0 and done.stdout.count("\n") == 1 and key in done.stdout, done


def by_kcat(broker: ChronikBroker, key: str, limit_s: float) -> None:
    # With its default queue librdkafka pauses for a second whenever 64 MB wait.
    queue = ["-X", "queued.max.messages.kbytes=1000000", "-X", "queued.min.messages=1000000"]
    command = ["kcat", "-C", "-b", broker.bootstrap, "-t", TOPIC, "-e", "-q", "-f", r"%k %s\n", *queue]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as kcat:
        try:
            found = subprocess.run(["grep", "-F", key], stdin=kcat.stdout, capture_output=True, timeout=limit_s)
        finally:
            kcat.kill()
    assert found.stdout.count(b"\n") == 1, found


def measure(name: str, find: Callable[[str], None], keys: list[str]) -> str:
    """A row of the table."""
    say(f"measuring: {name}")
    seconds = []
    try:
        for key in keys:
            began = time.monotonic()
            find(key)
            seconds.append(time.monotonic() - began)
    except subprocess.TimeoutExpired as expired:
        return f"| {name} | 1 | more than {expired.timeout:.0f} s | |"
    p99 = shown(sorted(seconds)[math.ceil(0.99 * len(seconds)) - 1]) if len(seconds) > 1 else ""
    row = f"| {name} | {len(seconds)} | {shown(statistics.median(seconds))} | {p99} |"
    say(row)
    return row


def shown(seconds: float) -> str:
    return f"{seconds * 1_000:.1f} ms" if seconds < 1 else f"{seconds:.1f} s"


def run(port: Port, options: argparse.Namespace) -> None:
    broker, chance, progress = port.broker, random.Random(1), Progress()
    create_topic(broker.bootstrap, TOPIC, options.partitions, INDEXED)
    batches, log_bytes = fill(broker, options, chance)
    fill_s, index_s = progress.elapsed(), wait_for_index(broker)
    cpu_s, index_bytes = indexer_cpu_s(broker), scrape(broker)["chronik_search_index_bytes"]
    summary = (
        f"{log_bytes / 1e9:.1f} GB in {batches * BATCH_RECORDS:,} records of {options.words} words,"
        f" in {options.partitions} partitions, written in {fill_s:.0f} s."
        f" The index was whole {index_s:.0f} s later. It took {cpu_s:.0f} s of CPU time"
        f" ({log_bytes / 1e6 / cpu_s:.0f} MB/s), and has {index_bytes / 1e6:,.0f} MB"
        f" ({index_bytes / log_bytes:.1%} of the log) in {len(list(broker.data_dir.glob('search/*/*.csx')))} files."
    )
    say(summary)

    def keys(count: int) -> list[str]:
        return [key_of(chance.randrange(batches), chance.randrange(BATCH_RECORDS)) for _ in range(count)]

    def command(key: str) -> None:
        by_command(broker, key, options.limit)

    rows = [measure("With the index, on the search port", lambda key: by_port(port, key), keys(options.searches))]
    rows.append(measure("With the index, `chronik search`", command, keys(options.searches)))
    set_config(broker.bootstrap, TOPIC, {KEY: "false"})
    rows.append(measure("Without it, `chronik search`", command, keys(1)))
    rows.append(measure("kcat and grep", lambda key: by_kcat(broker, key, options.limit), keys(1)))
    print("| One key | Searches | Median | p99 |", "|---|---:|---:|---:|", *rows, "", summary, sep="\n")


def main() -> None:
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("--gigabytes", type=float, default=20)
    arguments.add_argument("--partitions", type=int, default=6)
    arguments.add_argument("--words", type=int, default=40, help="of each record")
    arguments.add_argument("--searches", type=int, default=200, help="for each row with the index")
    arguments.add_argument("--limit", type=float, default=180, help="seconds after which a scan is given up")
    options = arguments.parse_args()
    if not shutil.which("kcat"):
        arguments.error("kcat is missing: install it")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with tempfile.TemporaryDirectory(dir=os.environ.get("BENCH_DIR")) as directory:
        if shutil.disk_usage(directory).free < 1.2e9 * options.gigabytes + 2e9:
            arguments.error(f"{directory} has too little room: set BENCH_DIR, or ask for fewer --gigabytes")
        port = Port(ChronikBroker(Path(directory)))
        port.broker.start()
        try:
            run(port, options)
        finally:
            port.broker.kill9()


if __name__ == "__main__":
    main()

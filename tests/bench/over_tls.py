"""TLS under load. Each command prints a table in Markdown, and ends with 1 if its promise is broken.

    target/venv/bin/python tests/bench/over_tls.py throughput [--rounds 3] [--seconds 5]
    target/venv/bin/python tests/bench/over_tls.py stalled [--connections 5000] [--rounds 3] [--seconds 5]
    target/venv/bin/python tests/bench/over_tls.py renewals [--renewals 1000]

throughput  produce and consume over TLS, one node of Chronik and one of Kafka in turns, with the same suite and client
stalled     the p99 of a producer, alone and while connections arrive that stop in the middle of their handshake
renewals    new certificates for all ports of three nodes, while every port is asked
"""

import argparse
import itertools
import resource
import ssl
import statistics
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS / folder) for folder in (".", "bench_tool", "cluster", "security")]

from benching import measured  # noqa: E402
from certificates import RSA, Authority  # noqa: E402
from confluent_kafka import Producer  # noqa: E402
from confluent_kafka.admin import AdminClient, NewTopic  # noqa: E402
from encrypted import PATIENCE_S, add_listeners, client_hello, der, handshake, read, shown, stalled  # noqa: E402
from encrypted_nodes import EncryptedNode, make_encrypted_nodes, start  # noqa: E402
from systems import print_table, progress  # noqa: E402

from clients.deadline import wait_until  # noqa: E402
from clients.harness import Broker, ChronikBroker, KafkaBroker  # noqa: E402
from clients.metrics import scrape  # noqa: E402
from clients.reading import create_topic, delete_topic  # noqa: E402

PARTITIONS = 4
SUITE = "TLS_AES_128_GCM_SHA256"
# The load of each row, and the least ratio to Kafka.
PRODUCE = {
    "produce, 128 connections, one record of 256 B a request": ("-s", 256, "-c", 128),
    "produce, 8 connections, batches of 16 kB": (
        "-s",
        1_000,
        "--batch-size",
        16_384,
        "--connections",
        8,
        "--pipeline",
        5,
    ),
    "produce, 4 connections, batches of 256 kB": (
        "-s",
        1_000,
        "--batch-size",
        262_144,
        "--connections",
        4,
        "--pipeline",
        5,
    ),
}
FILL = ("-s", 1_000, "--batch-size", 65_536, "--connections", 4, "--pipeline", 5)
CONSUME = "consume, records of 1 kB from the page cache"
LEAST_PRODUCE, LEAST_CONSUME = 1.5, 1.0
# The settings of each column's topics.
COLUMNS = {
    "Chronik": {},
    "Kafka": {},
    "Chronik, not syncing": {"flush.messages": str(2**63 - 1)},
    "Kafka, syncing": {"flush.messages": "1"},
}


class Server:
    """One node with a key of RSA, which most have and which makes handshakes dearest."""

    def __init__(self, broker: Broker, ca: Authority):
        self.broker = broker
        broker.properties |= ca.broker_properties(ca.server(key=RSA)) | {"ssl.cipher.suites": SUITE}
        self.port = add_listeners(broker, {"SSL": {}})["SSL"]
        broker.properties.pop("chronik.journal.bytes", None)
        self.client = broker.root / "client.properties"
        self.client.write_text("".join(f"{key}={value}\n" for key, value in ca.java().items()))

    def run(self, topic: str, *load: object) -> dict:
        where = ["-b", f"127.0.0.1:{self.port}", "--command-config", self.client, "--driver", "native"]
        return measured(self.broker.root, *where, "--topic", topic, *load)["results"]


@contextmanager
def serving(kind: type[Broker], root: Path, ca: Authority) -> Iterator[Server]:
    server = Server(kind(root / kind.__name__), ca)
    try:
        server.broker.start()
        yield server
    finally:
        if server.broker.process is not None:
            server.broker.kill9()


def spread(figures: list[float], form: str) -> str:
    return f"{statistics.median(figures):{form}} ({min(figures):{form}} to {max(figures):{form}})"


def produced(server: Server, row: str, config: dict[str, str], seconds: int) -> float:
    """Records per second, on a topic of its own."""
    topic = f"new-{time.monotonic_ns()}"
    create_topic(server.broker.bootstrap, topic, PARTITIONS, config=config)
    rate = server.run(topic, *PRODUCE[row], "-d", f"{seconds}s")["records_per_s"]
    delete_topic(server.broker.bootstrap, topic)
    return rate


def throughput(root: Path, ca: Authority, arguments: argparse.Namespace) -> bool:
    """The first round only warms Kafka's JVM. The goals are for the defaults: Chronik syncs, and Kafka does not."""
    found = {(row, column): [] for row in [*PRODUCE, CONSUME] for column in COLUMNS}
    with serving(ChronikBroker, root, ca) as ours, serving(KafkaBroker, root, ca) as theirs:
        for server in (ours, theirs):
            server.run("old", "--partitions", PARTITIONS, *FILL, "--message-count", arguments.records)
        for number, (row, column) in itertools.product(range(arguments.rounds + 1), found):
            server, config = ours if column.startswith("Chronik") else theirs, COLUMNS[column]
            if row != CONSUME:
                rate = produced(server, row, config, arguments.seconds)
            elif config:
                continue
            else:
                rate = server.run("old", "--mode", "consume", "--connections", PARTITIONS)["records_per_s"]
            progress(f"round {number}, {row}, {column}: {rate:,.0f}")
            found[row, column] += [rate] if number else []
    median = lambda row, column: statistics.median(found[row, column])
    ratios = {row: median(row, "Chronik") / median(row, "Kafka") for row, _ in found}
    cells = lambda row: (spread(found[row, it], ",.0f") if found[row, it] else "" for it in COLUMNS)
    rows = [[row, *cells(row), f"{ratio:.2f}"] for row, ratio in ratios.items()]
    print_table(["Over TLS, records/s", *COLUMNS, "Chronik / Kafka"], rows)
    return all(ratio >= (LEAST_CONSUME if row == CONSUME else LEAST_PRODUCE) for row, ratio in ratios.items())


@contextmanager
def stalling(port: int, count: int, seconds: float) -> Iterator[None]:
    """Connections arrive evenly for so many seconds. Half stop inside their greeting, and half behind it."""
    hello, held = client_hello(), []

    def arrive() -> None:
        began = time.monotonic()
        for number in range(count):
            time.sleep(max(0.0, began + seconds * number / count - time.monotonic()))
            held.append(stalled(port, hello if number % 2 else hello[:100]))

    thread = threading.Thread(target=arrive)
    thread.start()
    try:
        if not seconds:
            thread.join()
        yield
        thread.join()
        assert len(held) == count, "not all connections came about"
    finally:
        for connection in held:
            connection.close()


def beside_stalled(root: Path, ca: Authority, arguments: argparse.Namespace) -> bool:
    count, seconds = arguments.connections, arguments.seconds
    rows = {
        "nothing": (0, 0),
        f"{count:,} that have stopped": (count, 0),
        f"{count:,} that arrive and stop": (count, seconds),
    }
    found = {row: [] for row in rows}
    with serving(ChronikBroker, root, ca) as server:
        create_topic(server.broker.bootstrap, "new", PARTITIONS)
        for number, row in itertools.product(range(arguments.rounds), rows):
            with stalling(server.port, *rows[row]):
                began = time.monotonic()
                shown(server.port, ca.context())
                entry_ms = 1_000 * (time.monotonic() - began)
                latency = server.run("new", "-c", 16, "--rate", arguments.rate, "-d", f"{seconds}s")["latency"]
                resident = scrape(server.broker)["process_resident_memory_bytes"] / 2**20
            found[row].append((latency["p50_ms"], latency["p99_ms"], entry_ms, resident))
            progress(f"round {number}, beside {row}: {found[row][-1]}")
            wait_until("the connections to end", PATIENCE_S, lambda: scrape(server.broker)["process_open_fds"] < 200)
        began = time.monotonic()
        with stalled(server.port, client_hello()[:100]) as last:
            assert last.recv(1) == b""
        closed_s = time.monotonic() - began
    print(f"A stalled handshake was closed after {closed_s:.1f} s.\n")
    cells = [[row, *(spread(list(column), ".2f") for column in zip(*found[row]))] for row in rows]
    print_table(
        [f"{arguments.rate:,} records/s beside", "p50, ms", "p99, ms", "A new client, ms", "Memory, MiB"], cells
    )
    alone, stopped, _arriving = (statistics.median(p99 for _, p99, *_ in found[row]) for row in rows)
    return stopped <= 1.5 * alone and 29 < closed_s < 32


class Load:
    """Threads that ask again and again, and count what came of it."""

    def __init__(self):
        self.done, self.threads = threading.Event(), []
        self.answers, self.failures = Counter(), Counter()

    def repeat(self, name: str, step: Callable[[], object], pause_s: float) -> None:
        def run() -> None:
            while not self.done.wait(pause_s):
                try:
                    step()
                    self.count(name, None)
                except Exception as error:
                    self.count(name, error)

        self.threads.append(threading.Thread(target=run))
        self.threads[-1].start()

    def count(self, name: str, error: object) -> None:
        (self.answers if error is None else self.failures)[name] += 1
        if error is not None:
            progress(f"{name}: {error!r}")

    def end(self) -> None:
        self.done.set()
        for thread in self.threads:
            thread.join()


def ask_every_port(load: Load, nodes: list[EncryptedNode], context: ssl.SSLContext) -> None:
    """Each request has a new connection."""

    def get(port: int, path: str) -> None:
        with urllib.request.urlopen(f"https://localhost:{port}{path}", context=context, timeout=PATIENCE_S) as answer:
            answer.read()

    def is_ready(one: EncryptedNode) -> bool:
        with suppress(urllib.error.HTTPError):
            get(one.ports["metrics"], "/readyz")
            return True
        return False

    wait_until("all nodes to be ready", PATIENCE_S, lambda: all(map(is_ready, nodes)))
    steps = {
        "kafka": lambda port: shown(port, context),
        "wal": lambda port: shown(port, context),
        "raft": lambda port: handshake(port, context),
        "metrics": lambda port: get(port, "/readyz"),
        "search": lambda port: get(port, "/load/_search?size=1"),
    }
    for kind, step in steps.items():
        ports = itertools.cycle([one.ports[kind] for one in nodes])
        load.repeat(f"new connections to {kind}", lambda step=step, ports=ports: step(next(ports)), 0.25)


def renewals(root: Path, ca: Authority, arguments: argparse.Namespace) -> bool:
    nodes, load, sent = make_encrypted_nodes(root, ca), Load(), []
    context = ca.context(ca.issue("/CN=load"))
    with ExitStack() as stack:
        stack.callback(lambda: [one.node.kill9() for one in nodes if one.node.process])
        start(nodes)
        config = ca.librdkafka() | {"bootstrap.servers": nodes[0].node.bootstrap}
        admin = AdminClient(config)
        admin.create_topics([NewTopic("load", 1, 3)])["load"].result(PATIENCE_S)
        # Without retries every failure shows.
        producer = Producer(config | {"acks": "all", "retries": 0, "error_cb": lambda it: load.count("records", it)})

        def produce() -> None:
            for _ in range(10):
                sent.append(str(len(sent)).encode().ljust(200))
                producer.produce("load", sent[-1], on_delivery=lambda error, _: load.count("records", error))
            assert producer.flush(PATIENCE_S) == 0

        stack.callback(load.end)
        # To make a certificate takes longer than to renew it.
        in_turns = itertools.cycle([[(one, one.issue()) for one in nodes] for _ in range(10)])
        load.repeat("produce requests", produce, 0.02)
        ask_every_port(load, nodes, context)
        began = time.monotonic()
        for number in range(1, arguments.renewals + 1):
            renewed = next(in_turns)
            for one, certificate in renewed:
                one.install(certificate)
            for one, certificate in renewed:
                for kind, port in one.ports.items():
                    is_new = lambda port=port, certificate=certificate: handshake(port, context) == der(certificate)
                    wait_until(f"renewal {number} of {kind}", PATIENCE_S, is_new)
            if number % 50 == 0:
                progress(f"{number} renewals in {time.monotonic() - began:.0f} s")
        load.end()
        seconds = time.monotonic() - began
        load.count("reading everything back", None if read(nodes[0].node.bootstrap, "load", ca) == sent else "differs")
        for line in (line for one in nodes for line in one.node.stderr().splitlines() if "keeps its old" in line):
            load.count("refused stores", line)
    print(f"{arguments.renewals:,} renewals of each of 5 ports of 3 nodes in {seconds:.0f} s.\n")
    names = sorted(load.answers | load.failures)
    print_table(
        ["Meanwhile", "Answered", "Failed"], ([it, f"{load.answers[it]:,}", f"{load.failures[it]:,}"] for it in names)
    )
    return not load.failures


def main() -> int:
    commands = {"throughput": throughput, "stalled": beside_stalled, "renewals": renewals}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("command", choices=commands)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--records", type=int, default=2_000_000, help="of 1 kB, to be consumed")
    parser.add_argument("--rate", type=int, default=5_000, help="records/s beside stalled connections")
    parser.add_argument("--connections", type=int, default=5_000)
    parser.add_argument("--renewals", type=int, default=1_000)
    arguments = parser.parse_args()
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    with tempfile.TemporaryDirectory(prefix="chronik-tls-") as folder:
        return 0 if commands[arguments.command](Path(folder), Authority(Path(folder) / "ca"), arguments) else 1


if __name__ == "__main__":
    sys.exit(main())

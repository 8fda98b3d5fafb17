"""Rate and p99 of a producer on one node, alone and beside search, backup and the console. Prints a table in Markdown.

    target/venv/bin/python tests/bench/beside.py [--rounds 3] [--seconds 5] [--only console]

The neighbours take turns within each round. A figure is the median of the rounds, with their lowest and highest.
"""

import argparse
import itertools
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS / folder) for folder in (".", "backup", "bench_tool", "cluster", "console", "search")]

import backups  # noqa: E402
from benching import measured  # noqa: E402
from consoles import Api  # noqa: E402
from searching import Port  # noqa: E402

from clients.harness import ChronikBroker  # noqa: E402
from clients.reading import create_topic, delete_topic  # noqa: E402

IN_FLIGHT = (16, 128)
# The topic that is searched and backed up: 1 GB.
OLD = ("--topic", "old", "--partitions", 4, "-s", 1_000, "--message-count", 1_000_000, "-c", 4_000)
# Each row: whether the producer's topic has an index, whether a scan runs, and the flags of a backup that runs.
ROWS = {
    "nothing": (False, False, None),
    "the index of its topic": (True, False, None),
    "scans, one after another": (False, True, None),
    "a backup with `--rate 20M`": (False, False, ["--rate", "20M"]),
    "a backup at full speed": (False, False, []),
    "index, scans and `--rate 20M`": (True, True, ["--rate", "20M"]),
    "the console on its overview": (False, False, None),
    "the console on a live tail of its topic": (False, False, None),
}


@contextmanager
def repeating(step: Callable[[], object], interrupt: Callable[[], object] = lambda: None) -> Iterator[None]:
    done = threading.Event()

    def repeat() -> None:
        while not done.is_set():
            step()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
        assert thread.is_alive(), "the neighbour has failed"
    finally:
        done.set()
        while thread.is_alive():
            interrupt()
            thread.join(0.1)


def scanning(port: Port):
    def scan() -> None:
        status, answer = port.ask("/old/_search?q=absent&timeout=1s")
        assert status == 200, answer

    return repeating(scan)


def watching(broker: ChronikBroker, row: str):
    """The requests of an open page, at its pace. A browser would run on another machine."""
    api, seconds, after = Api(broker), itertools.count(), None

    def watch() -> None:
        nonlocal after
        if next(seconds) % 3 == 0:
            api.send("GET", "/v1/cluster/status")
            assert api.send("GET", "/v1/topics/new" if "tail" in row else "/v1/cluster/activity").status == 200
        if "tail" in row:
            after = api.send("POST", "/v1/topics/new/tail", {"after": after}).body["after"]
        time.sleep(1)

    return repeating(watch)


def backing_up(broker: ChronikBroker, place: Path, flags: list[str]):
    runs: list[subprocess.Popen] = []

    def back_up() -> None:
        runs.append(backups.begin("create", place, "--topic", "old", *flags, brokers=broker.bootstrap))
        said = runs[-1].communicate()[1]
        assert runs[-1].returncode <= 0, said
        shutil.rmtree(place, ignore_errors=True)

    return repeating(back_up, lambda: [run.kill() for run in runs])


def produce(port: Port, root: Path, row: str, load: list) -> tuple[float, float]:
    """Records per second, and p99 in ms."""
    broker, (is_indexed, scans, flags) = port.broker, ROWS[row]
    create_topic(broker.bootstrap, "new", config={"chronik.search.enable": str(is_indexed).lower()})
    with ExitStack() as neighbours:
        if scans:
            neighbours.enter_context(scanning(port))
        if "console" in row:
            neighbours.enter_context(watching(broker, row))
        if flags is not None:
            neighbours.enter_context(backing_up(broker, root / "backup", flags))
        results = measured(root, "-b", broker.bootstrap, "--topic", "new", *load)["results"]
    delete_topic(broker.bootstrap, "new")
    return results["records_per_s"], results["latency"]["p99_ms"]


def spread(figures: list[float], form: str) -> str:
    return f"{statistics.median(figures):{form}} ({min(figures):{form}} to {max(figures):{form}})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--only", default="", help="only the rows with this text, and the first")
    arguments = parser.parse_args()
    rows = [row for row in ROWS if arguments.only in row or row == "nothing"]
    found = {(row, in_flight): [] for row in rows for in_flight in IN_FLIGHT}
    with tempfile.TemporaryDirectory(prefix="chronik-beside-") as folder:
        root = Path(folder)
        port = Port(ChronikBroker(root))
        port.broker.start()
        try:
            measured(root, "-b", port.broker.bootstrap, *OLD)
            for number in range(1, arguments.rounds + 1):
                for (row, in_flight), figures in found.items():
                    figures.append(produce(port, root, row, ["-c", in_flight, "-d", f"{arguments.seconds}s"]))
                    print(f"round {number}, {in_flight} in flight, beside {row}: {figures[-1]}", file=sys.stderr)
        finally:
            port.broker.kill9()
    print("| Beside |", " | ".join(f"{it} in flight: records/s | p99, ms" for it in IN_FLIGHT), "|")
    print("|---|" + "---:|---:|" * len(IN_FLIGHT))
    for row in rows:
        columns = (zip(*found[row, in_flight]) for in_flight in IN_FLIGHT)
        print(
            f"| {row} |", " | ".join(f"{spread(rates, ',.0f')} | {spread(p99, '.1f')}" for rates, p99 in columns), "|"
        )


if __name__ == "__main__":
    main()

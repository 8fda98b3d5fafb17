"""Transactions of 100 records, on Chronik and on Apache Kafka with its defaults, in turns. Prints a table in Markdown.

    target/venv/bin/python tests/bench/transactions.py [--nodes 1 3] [--producers 1 16] [--rounds 3] [--seconds 4]

Chronik syncs before it acknowledges, and Kafka does not. librdkafka speaks protocol 1, the native driver protocol 2.
The exit status is 1 if a row has less than twice Kafka's rate, or more than half of its p99.
"""

import argparse
import itertools
import os
import statistics
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS / folder) for folder in (".", "bench_tool", "cluster")]

from benching import OK, bench, measured  # noqa: E402
from systems import print_table, progress, running  # noqa: E402

from clients.deadline import wait_until  # noqa: E402
from clients.harness import ChronikBroker, KafkaBroker  # noqa: E402

SYSTEMS = ("Chronik", "Kafka")
DRIVERS = {1: "librdkafka", 2: "native"}
PARTITIONS = 6
READY_S = 300
LEAST_RATE, MOST_P99 = 2.0, 0.5


@contextmanager
def serving(system: str, nodes: int, root: Path) -> Iterator[str]:
    """Yields the addresses."""
    if nodes == 3:
        with running(system) as cluster:
            yield cluster.bootstrap
        return
    broker = {"Chronik": ChronikBroker, "Kafka": KafkaBroker}[system](root / system)
    broker.properties.pop("chronik.journal.bytes", None)
    try:
        broker.start()
        yield broker.bootstrap
    finally:
        if broker.process is not None:
            broker.kill9()


def wait_for_coordinators(bootstrap: str, nodes: int) -> None:
    """On a busy machine, a new Kafka needs more than a minute for the partitions of `__transaction_state`."""
    load = ["--mode", "transaction", "--driver", "native", "--connections", 16, "--message-count", 16]
    load += ["--topic", "transactions", "--partitions", PARTITIONS, "--replication-factor", nodes]
    wait_until("the first transactions", READY_S, lambda: bench("-b", bootstrap, *load).code == OK)


def measure(nodes: int, root: Path, arguments: argparse.Namespace) -> dict[tuple, tuple[list, list]]:
    """Rate and p99 of each round, by row and system."""
    found = {(nodes, *row): ([], []) for row in itertools.product(DRIVERS, arguments.producers)}
    with serving(SYSTEMS[0], nodes, root) as ours, serving(SYSTEMS[1], nodes, root) as theirs:
        for bootstrap in (ours, theirs):
            wait_for_coordinators(bootstrap, nodes)

        def run(system: str, row: tuple[int, int, int], seconds: int) -> tuple[float, float]:
            _, protocol, producers = row
            load = ["--mode", "transaction", "--transaction-records", arguments.records, "--connections", producers]
            load += ["--driver", DRIVERS[protocol], "-d", f"{seconds}s", "--timeout", "60s"]
            load += ["--topic", "transactions", "--partitions", PARTITIONS, "--replication-factor", nodes]
            results = measured(root, "-b", ours if system == SYSTEMS[0] else theirs, *load)["results"]
            rate, p99 = results["transactions_per_s"], results["latency"]["p99_ms"]
            progress(f"{row}, {system}, {seconds} s: {rate:,.0f} transactions/s, p99 {p99:.2f} ms")
            return rate, p99

        for protocol in DRIVERS:
            run(SYSTEMS[1], (nodes, protocol, max(arguments.producers)), arguments.warm_up // len(DRIVERS))
        for _, row in itertools.product(range(arguments.rounds), found):
            for system, figures in zip(SYSTEMS, found[row]):
                figures.append(run(system, row, arguments.seconds))
    return found


def compared(ours: tuple[float, ...], theirs: tuple[float, ...], form: str) -> tuple[list[str], float]:
    """Three cells, and the ratio of the medians."""
    ratio = statistics.median(ours) / statistics.median(theirs)
    cells = [f"{statistics.median(it):{form}} ({min(it):{form}} to {max(it):{form}})" for it in (ours, theirs)]
    return [*cells, f"{ratio:.2f}"], ratio


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, nargs="+", choices=[1, 3], default=[1, 3])
    parser.add_argument("--producers", type=int, nargs="+", default=[1, 16])
    parser.add_argument("--records", type=int, default=100, help="of 256 B, in each transaction")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=4)
    parser.add_argument("--warm-up", type=int, default=120, help="seconds of load for Kafka's JVM, before the rounds")
    arguments = parser.parse_args()
    cores, load = len(os.sched_getaffinity(0)), os.getloadavg()[0]
    found = {}
    with tempfile.TemporaryDirectory(prefix="chronik-transactions-") as folder:
        for nodes in arguments.nodes:
            found |= measure(nodes, Path(folder), arguments)
    rows, is_kept = [], True
    for row, (ours, theirs) in found.items():
        (our_rates, our_p99s), (their_rates, their_p99s) = zip(*ours), zip(*theirs)
        rates, rate_ratio = compared(our_rates, their_rates, ",.0f")
        p99s, p99_ratio = compared(our_p99s, their_p99s, ".1f")
        rows.append([*map(str, row), *rates, *p99s])
        is_kept &= rate_ratio >= LEAST_RATE and p99_ratio <= MOST_P99
    print(f"{arguments.records} records a transaction; medians and ranges of {arguments.rounds} rounds.")
    print(f"All nodes and the client share {cores} cores; load average before the run: {load:.1f}.\n")
    head = ["Nodes", "Protocol", "Producers", "Chronik, transactions/s", "Kafka", "Ratio"]
    print_table([*head, "Chronik, p99 in ms", "Kafka", "Ratio"], rows)
    return 0 if is_kept else 1


if __name__ == "__main__":
    sys.exit(main())

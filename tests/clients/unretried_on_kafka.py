"""Counts how often three nodes of Apache Kafka show each row of `unretried.py`, while they restart in turn.

    PYTHONPATH=tests target/venv/bin/python -m clients.unretried_on_kafka MINUTES SUITE...

The suites run side by side and again and again, because Kafka restarts only a few times a minute.
"""

import itertools
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from clients import suites, unretried
from clients.test_rolling_suites import unhealed_partitions
from support.clusters import Cluster
from support.deadline import Deadline, wait_until
from support.harness import QUICK_JVM, KafkaBroker
from support.kafka_nodes import make_kafka_nodes

HEALING_S = 300.0


def failures(suite: str, cluster: Cluster, root: Path, deadline: Deadline) -> list[suites.Check]:
    """Of the checks that some row names."""
    only = [it for it in suites.checks_of(suite) if unretried.may_be_listed(suite, it)]
    found: list[suites.Check] = []
    while not deadline.expired():
        folder = Path(tempfile.mkdtemp(dir=root))
        outcome = suites.run(suite, cluster, folder, nodes=len(cluster.nodes), only=only, restart=lambda: None)
        found += [it for it in outcome.checks if it.result == suites.FAIL]
        print(f"{suite}: {outcome.summary()}", flush=True)
    return found


def main(minutes: float, chosen: list[str]) -> None:
    KafkaBroker.jvm_flags = QUICK_JVM
    with tempfile.TemporaryDirectory() as name, ThreadPoolExecutor(len(chosen)) as pool:
        root = Path(name)
        cluster = Cluster(make_kafka_nodes(root)).start(suites.BROKER_PROPERTIES)
        deadline = Deadline(minutes * 60)
        running = {it: pool.submit(failures, it, cluster, root, deadline) for it in chosen}
        for restarts, node in enumerate(itertools.cycle(cluster.nodes)):
            if all(it.done() for it in running.values()):
                print(f"{restarts} restarts")
                break
            node.stop()
            node.start()
            wait_until("full ISRs", HEALING_S, lambda node=node: not unhealed_partitions(node))
        cluster.kill9()
    shown: Counter[str] = Counter()
    for suite, future in running.items():
        for check in future.result():
            row = unretried.row_of(suite, check)
            shown[f"{row.library}: {row.what}" if row else f"not listed: {suite} {check.check}: {check.detail}"] += 1
    for line, count in sorted(shown.items()):
        print(f"{count:4} {line}")


if __name__ == "__main__":
    main(float(sys.argv[1]), sys.argv[2:])

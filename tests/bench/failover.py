"""How long a producer waits when the leader of a partition is killed: Chronik and Apache Kafka, three nodes each.

    target/venv/bin/python tests/bench/failover.py [--kills 100] [--kafka-kills 3] [--synced-kafka-kills 3]

An idempotent librdkafka producer writes to three partitions with acks=all. Each round kills (-9) a node that leads
one of them, every third round to the one that is the controller too. The gap is the longest time between two
acknowledgements of that partition. The node is then started again, and the next round begins when it leads again.
In the end everything is read back. Prints a Markdown table, and exits with 1 if a record is lost or doubled.
"""

import argparse
import gc
import math
import random
import sys
import time
from pathlib import Path
from typing import NamedTuple

sys.path.extend(str(Path(__file__).resolve().parents[1] / folder) for folder in (".", "cluster"))

from clusters import Cluster
from systems import SYNCED, print_machine, print_table, progress, running
from writer import Writer

from clients.reading import read_partitions

# The library's default back-off for retries. That for reconnects does not grow: with a kill every few seconds it would
# reach 10 s, and each round would measure the rounds before it.
PRODUCER = {"retry.backoff.ms": 100, "reconnect.backoff.ms": 100, "reconnect.backoff.max.ms": 100}
HEAD = ["System", "Kills (of the controller)", "Acknowledged", "Lost", "Doubled"]
HEAD += ["Gap p50", "Gap p99", "Gap max", "New leader p50", "New leader max"]


class Kill(NamedTuple):
    of_controller: bool
    gap_s: float
    # Until both survivors name a new leader, asked every 10 ms.
    election_s: float


class Result(NamedTuple):
    name: str
    kills: list[Kill]
    acknowledged: int
    lost: int
    doubled: int

    def row(self) -> list[str]:
        of_controller, gaps, elections = zip(*self.kills)
        times = [percentile(gaps, 50), percentile(gaps, 99), max(gaps), percentile(elections, 50), max(elections)]
        counts = [f"{count:,}" for count in (self.acknowledged, self.lost, self.doubled)]
        return [self.name, f"{len(gaps)} ({sum(of_controller)})", *counts, *(f"{one * 1e3:,.0f} ms" for one in times)]


def percentile(values: tuple[float, ...], percent: int) -> float:
    """By nearest rank: of fewer than 100 values, p99 is the maximum."""
    return sorted(values)[math.ceil(len(values) * percent / 100) - 1]


def kill_a_leader(cluster: Cluster, topic: str, writer: Writer, of_controller: bool, pause_s: float) -> Kill:
    cluster.start()
    leaders = [one.leader for one in cluster.wait_healed(topic)]
    writer.wait_for_progress()
    controller = cluster.controller()
    victim = controller if of_controller else random.choice(cluster.others(controller))
    # The library looks for new leaders once a second: kills must not be in step with that.
    time.sleep(random.uniform(0, pause_s))
    writer.take_gaps()
    began = time.monotonic()
    victim.kill9()
    cluster.leader(topic)
    election_s = time.monotonic() - began
    writer.wait_for_progress()
    return Kill(of_controller, writer.take_gaps()[leaders.index(victim.node_id)], election_s)


def measure(name: str, cluster: Cluster, config: dict[str, str], rounds: int, options: argparse.Namespace) -> Result:
    topic = "synced" if config else "default"
    cluster.start()
    cluster.create_topic(topic, 3, config)
    kills = []
    with Writer(cluster, topic, options.rate, **PRODUCER | dict(one.split("=", 1) for one in options.X)) as writer:
        for number in range(1, rounds + 1):
            kill = kill_a_leader(cluster, topic, writer, number % 3 == 0, options.pause)
            kills.append(kill)
            progress(f"{name} {number}/{rounds}: gap {kill.gap_s:.3f} s, new leader after {kill.election_s:.3f} s")
    partitions = enumerate(read_partitions(cluster.bootstrap, topic, 3))
    stored = {(index, entry.offset): entry.value for index, entries in partitions for entry in entries}
    lost = sum(stored.get(place) != sent.value for sent, place in zip(writer.sent, writer.acks))
    result = Result(name, kills, writer.acked_count, lost, len(stored) - len(set(stored.values())))
    progress(" | ".join(result.row()))
    return result


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--kills", type=int, default=100, help="of Chronik")
    parser.add_argument("--kafka-kills", type=int, default=3, help="of Kafka as it comes")
    parser.add_argument("--synced-kafka-kills", type=int, default=3, help="of Kafka with flush.messages=1")
    parser.add_argument("--rate", type=int, default=2_000, help="records of 256 bytes per second")
    parser.add_argument("--pause", type=float, default=1, help="most seconds of calm before each kill")
    parser.add_argument("-X", action="append", default=[], metavar="KEY=VALUE", help="a setting of the producer")
    options = parser.parse_args()
    # A collection over all remembered records would look like a gap.
    gc.disable()
    print_machine()
    plan = {
        "Chronik": [("Chronik", {}, options.kills)],
        "Kafka": [("Kafka", {}, options.kafka_kills), ("Kafka, synced", SYNCED, options.synced_kafka_kills)],
    }
    results = []
    for system, runs in plan.items():
        if any(rounds for *_, rounds in runs):
            with running(system) as cluster:
                results += [measure(name, cluster, config, rounds, options) for name, config, rounds in runs if rounds]
    print_table(HEAD, [result.row() for result in results])
    return int(any(result.lost or result.doubled for result in results))


if __name__ == "__main__":
    sys.exit(main())

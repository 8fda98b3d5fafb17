"""One run: faults in a random order, a healed cluster between them, and the verdict."""

import argparse
import random
import re
import shutil
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator
from pathlib import Path

from clusters import Cluster

from chaos.faults import FAULTS, Strike
from chaos.load import PARTITIONS, TOPIC, Load
from chaos.machines import make_machines
from chaos.report import Outcome, table
from clients.metrics import scrape

SHORT = ["kill", "cut-from-peers", "cut-one-link", "failing-disk", "power-cut-of-all", "corrupt-segment"]
# How long a fault lasts, in seconds. A session of a broker is 3.
LASTS_S = {"short": (3.0, 4.0), "long": (0.5, 12.0)}
ELECTED = re.compile(r"is the controller in term (\d+)")
# No fault excuses these words in a log.
ALARMS = ("panicked", "stands still", "acknowledged records may be lost")


def main() -> None:
    options = parse()
    root = Path(tempfile.mkdtemp(prefix="chaos-"))
    cluster = Cluster(make_machines(root))
    outcomes: list[Outcome] = []
    try:
        verdict, has_passed = play(options, root, cluster, outcomes), True
    except Exception:
        traceback.print_exc()
        print(*(f"node {node.node_id}:\n{node.tail(20)}" for node in cluster.nodes), sep="\n", file=sys.stderr)
        verdict, has_passed = f"FAILED: logs and disks stay in {root}", False
    finally:
        cluster.kill9()
    print("", *table(outcomes), verdict, sep="\n")
    if not has_passed:
        sys.exit(1)
    for node in cluster.nodes:
        node.disk.remove()
    shutil.rmtree(root)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("tests/chaos", description="Three nodes under faults of every kind.")
    parser.add_argument("profile", choices=LASTS_S, help="short: each of a few faults once; long: all, again and again")
    parser.add_argument("--minutes", type=float, default=120, help="of the long profile")
    parser.add_argument("--seed", type=int, default=1, help="chooses the order of faults, their victims and lengths")
    parser.add_argument("--rate", type=int, default=100, help="records a second of each of the two producers")
    parser.add_argument("--faults", type=lambda names: names.split(","), help=f"some of {','.join(FAULTS)}")
    options = parser.parse_args()
    options.faults = options.faults or (SHORT if options.profile == "short" else list(FAULTS))
    if unknown := set(options.faults) - set(FAULTS):
        parser.error(f"no fault {', '.join(unknown)}; there are: {', '.join(FAULTS)}")
    return options


def play(options: argparse.Namespace, root: Path, cluster: Cluster, outcomes: list[Outcome]) -> str:
    """Returns the verdict of a run that kept every promise."""
    chance = random.Random(options.seed)
    cluster.start()
    cluster.create_topic(TOPIC, PARTITIONS, {"segment.bytes": str(1 << 20)})
    load = Load(root, cluster.bootstrap, options.rate)
    try:
        heal(cluster, load)
        for fault in schedule(options, chance):
            victim = chance.choice([cluster.controller(), *cluster.nodes])
            outcomes.append(
                suffer(fault, Strike(cluster, load, chance, victim, chance.uniform(*LASTS_S[options.profile])))
            )
        load.finish()
    finally:
        load.close()
    counts = load.ledger.judge(cluster.read(TOPIC, len(load.ledger.acked)))
    verdict = f"{len(load.ledger.acked):,} acknowledged: " + ", ".join(f"{n} {what}" for what, n in counts.items())
    assert not any(counts.values()), verdict
    cluster.stop_and_compare(TOPIC)
    return f"{verdict}. The replicas are equal."


def schedule(options: argparse.Namespace, chance: random.Random) -> Iterator[str]:
    """Every fault has its turn before any has another."""
    end = time.monotonic() + options.minutes * 60
    while True:
        for fault in chance.sample(options.faults, len(options.faults)):
            if time.monotonic() > end:
                return
            yield fault
        if options.profile == "short":
            return


def suffer(fault: str, strike: Strike) -> Outcome:
    cluster, load = strike.cluster, strike.load
    print(f"{time.strftime('%X')} {fault}, node {strike.victim.node_id}, {strike.seconds:.1f} s", end="", flush=True)
    elections = count_elections(cluster)
    load.take_stall()
    FAULTS[fault](strike)
    healing_s = heal(cluster, load)
    alarms = [line for line in logs(cluster).splitlines() if any(alarm in line for alarm in ALARMS)]
    assert not alarms, alarms
    memory_mb = sum(scrape(node)["process_resident_memory_bytes"] for node in cluster.nodes) / 1e6
    outcome = Outcome(fault, load.take_stall(), healing_s, count_elections(cluster) - elections, memory_mb)
    print(f": stall {outcome.stall_s:.1f} s, healed after {healing_s:.1f} s, {outcome.elections} elections", flush=True)
    return outcome


def heal(cluster: Cluster, load: Load) -> float:
    """Starts the nodes that are down. Returns the seconds until the cluster has healed."""
    began = time.monotonic()
    cluster.start()
    load.wait_for_progress()
    cluster.wait_healed(TOPIC)
    return time.monotonic() - began


def count_elections(cluster: Cluster) -> int:
    return len(set(ELECTED.findall(logs(cluster))))


def logs(cluster: Cluster) -> str:
    return "".join(node.stderr() for node in cluster.nodes)

"""Cuts nodes off from each other under real clients, and prints as JSON when each client went on. Needs root.

    unshare --net --mount python -m chaos.cut_off FOLDER follower|controller|quorum|validation

`follower` and `controller` say which role the cut-off leader has in the quorum. With `quorum` no node reaches the
Raft port of another, and replication goes on. With `validation` the only client is chronik-bench, which reads back
while the old leader is still cut off. Clients reach every node throughout.
"""

import functools
import itertools
import json
import subprocess
import sys
import threading
import time
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka.admin import NewTopic

from bench_tool.benching import Bench, wait_for_records
from chaos.load import JAVA
from chaos.machines import Machine, dropping, make_machines
from support.admin import admin
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.harness import die_with_parent

TOPIC = "cut"
OFFSETS = "__consumer_offsets"
COMMANDS = {
    "librdkafka": [sys.executable, "-m", "chaos.cut_off_client"],
    "java": [*JAVA, str(Path(__file__).with_name("CutOffClient.java"))],
}
CLIENTS = [f"{library} {kind}" for library in COMMANDS for kind in ("acks=1", "acks=all", "consumer", "group")]
# How long the network stays cut, in seconds: well beyond the session timeout.
CUT_S = 8.0


class Clients:
    """What the clients say, by client: the time on the monotonic clock, and the value of the record."""

    def __init__(self) -> None:
        self.said: defaultdict[str, list[tuple[float, str]]] = defaultdict(list)

    def start(self, stack: ExitStack, library: str, arguments: list[str]) -> None:
        command = [*COMMANDS[library], *arguments]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, preexec_fn=die_with_parent)
        stack.callback(process.kill)
        threading.Thread(target=self._listen, args=(library, process), daemon=True).start()

    def wait_past(self, moment: float) -> None:
        is_past = lambda: all(self.said[client] and self.said[client][-1][0] > moment for client in CLIENTS)
        wait_until("every client to go on", PATIENCE_S, is_past)

    def _listen(self, library: str, process: subprocess.Popen) -> None:
        for line in process.stdout:
            kind, _, value = line.strip().partition(" ")
            self.said[f"{library} {kind}"].append((time.monotonic(), value))


def group_at(cluster: Cluster, node: Machine, library: str) -> str:
    """A group that this node coordinates, by Java's hash of its name."""
    leaders = [one.leader for one in cluster.wait_healed(OFFSETS)]
    hashed = lambda name: functools.reduce(lambda sum, byte: sum * 31 + byte, name.encode(), 0) & 0x7FFFFFFF
    names = (f"{library[0]}{number}" for number in itertools.count())
    return next(name for name in names if leaders[hashed(name) % len(leaders)] == node.node_id)


def judge(said: list[tuple[float, str]], cut: float, stored: set[str]) -> dict[str, float]:
    """In seconds from the cut: the end of the longest time without progress, and the last loss."""
    is_kept = lambda value: value == "-" or value in stored
    times = [0.0, *(at - cut for at, value in said if cut < at and is_kept(value))]
    times = [*(at for at in times if at < CUT_S), CUT_S]
    stall, resumed = max((after - before, after) for before, after in itertools.pairwise(times))
    lost = [at - cut for at, value in said if not is_kept(value)]
    figures = {"stall": stall, "resumed": resumed, "lost": len(lost), "last_lost": max(lost, default=0)}
    return {name: round(figure, 2) for name, figure in figures.items()}


def validate(root: Path, leader: Machine, pairs: list[tuple[Machine, Machine]]) -> dict[str, int]:
    """The verdict of a run that knows only the leader's address."""
    lines, result = root / "seconds.csv", root / "result.json"
    load = f"--topic {TOPIC} -d {CUT_S:g}s --rate 100 --acks all --idempotent --validate".split()
    bench = Bench("-b", leader.bootstrap, *load, "--csv", lines, "--json", result)
    wait_for_records(lines)
    with dropping(pairs):
        bench.wait().expect(0)
    return json.loads(result.read_text())["validation"]


def main(root: Path, case: str) -> None:
    machines, clients = make_machines(root), Clients()
    cluster = Cluster(list(machines))
    with ExitStack() as stack:
        for machine in machines:
            stack.callback(machine.disk.remove)
        stack.callback(cluster.kill9)
        cluster.start()
        client = admin(cluster.bootstrap)
        # The first question about a group makes the topic of offsets.
        client.describe_consumer_groups(["any"])["any"].exception(PATIENCE_S)
        controller = cluster.controller()
        leader = next(one for one in machines if (one is controller) == (case == "controller"))
        others = [one for one in machines if one is not leader]
        cluster.create(NewTopic(TOPIC, 1, replica_assignment=[[one.node_id for one in (leader, *others)]]))
        cluster.wait_healed(TOPIC)
        pairs = [pair for pair in itertools.permutations(machines, 2) if case == "quorum" or leader in pair]
        if case == "validation":
            print(json.dumps({"chronik-bench": validate(root, leader, pairs)}))
            return
        with ExitStack() as running:
            for library in COMMANDS:
                clients.start(running, library, [cluster.bootstrap, TOPIC, group_at(cluster, leader, library)])
            clients.wait_past(time.monotonic())
            with dropping(pairs, "raft" if case == "quorum" else None):
                cut = time.monotonic()
                wait_until("the end of the cut", 2 * CUT_S, lambda: time.monotonic() > cut + CUT_S)
            # The node leads again, and serves.
            cluster.wait_healed(TOPIC)
            clients.wait_past(time.monotonic())
        failed = [said for client, said in clients.said.items() if client.endswith("failed")]
        assert not failed, failed
        acknowledged = {value for client in CLIENTS if "all" in client for _, value in clients.said[client]}
        stored = {entry.value.decode() for entry in cluster.read(TOPIC, len(acknowledged))[0]}
    # What was acknowledged with acks=1 just before the clients ended may not be committed yet.
    during = lambda client: [said for said in clients.said[client] if said[0] < cut + CUT_S]
    print(json.dumps({client: judge(during(client), cut, stored) for client in CLIENTS}))


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])

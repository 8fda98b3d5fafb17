"""Many topics, partitions and groups: Chronik and Apache Kafka, three nodes each. Prints Markdown tables.

    target/venv/bin/python tests/bench/cluster_scale.py [--systems Chronik] [--scenes partitions] [--partitions 1000]

All topics have three replicas. The client writes its requests by hand, and tries again after 100 ms. The killed node is
never the controller, unless --kill-controller is given.

topics      Topics of three partitions, one after the other through each node in turn; then many in one request.
groups      Classic groups of one member each, all on one node, which is killed (-9). Each member then commits in its
            old generation. The run fails if a member or an offset is lost.
partitions  Topics of 100 partitions, ten in a request. "Writable": each partition has acknowledged a record with
            acks=all. A node is killed, and started again. The run fails if an offset is given twice.
"""

import argparse
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

sys.path.extend(str(Path(__file__).resolve().parents[1] / folder) for folder in (".", "cluster", "groups"))

from clusters import Cluster
from crowds import Groups, acknowledged, connect, create_topics, send_records, states, wait_in_sync, write_to_all
from failover import percentile
from nodes import Node
from systems import print_machine, print_table, progress, running

SYSTEMS = ["Chronik", "Kafka"]
TOPIC_PARTITIONS = 100
# Kafka refuses a request that makes more than 10,000 metadata records.
TOPICS_PER_REQUEST = 10
# Requests that are not counted, while a JVM compiles.
WARM_UP = 20
WRITES = 200

# What was measured, and its seconds.
Rows = Iterator[tuple[str, float]]


def timed(action: Callable, *arguments) -> float:
    began = time.monotonic()
    action(*arguments)
    return time.monotonic() - began


def spread(what: str, times: list[float]) -> Rows:
    return ((f"{what}, p{percent}", percentile(times[WARM_UP:], percent)) for percent in (50, 99))


def victim_of(cluster: Cluster, options: argparse.Namespace) -> Node:
    controller = cluster.controller()
    return controller if options.kill_controller else cluster.others(controller)[0]


def topics(cluster: Cluster, options: argparse.Namespace) -> Rows:
    with ExitStack() as stack:
        connections = [stack.enter_context(connect(node)) for node in cluster.nodes]
        names = [f"one-{number}" for number in range(WARM_UP + options.topics)]
        times = [timed(create_topics, connections[place % 3], [name], 3) for place, name in enumerate(names)]
        yield from spread(f"CreateTopics, one topic ({options.topics:,} times)", times)
        # Kafka answers before its brokers have made the logs. That work must not count for the next row.
        write_to_all(cluster, [(name, index) for name in names for index in range(3)])
        names = [f"batch-{number}" for number in range(options.batch)]
        answered = timed(create_topics, connections[0], names, 3)
        writable = answered + timed(write_to_all, cluster, [(name, index) for name in names for index in range(3)])
    yield f"{options.batch:,} topics in one request: answered", answered
    yield f"{options.batch:,} topics in one request: writable", writable


def groups(cluster: Cluster, options: argparse.Namespace) -> Rows:
    cluster.create_topic("read")
    victim = victim_of(cluster, options)
    with closing(Groups(cluster, victim, options.groups, "read")) as crowd:
        crowd.join()
        crowd.commit(0, 1)
        yield "All find their coordinator and commit", timed(crowd.commit, 0, 2)
        yield "The same, from the kill of the coordinator", timed(victim.kill9) + timed(crowd.commit, 1, 3)
        crowd.check({0: 2, 1: 3})
    cluster.start()
    cluster.wait_healed("__consumer_offsets")


def partitions(cluster: Cluster, options: argparse.Namespace) -> Rows:
    names = [f"wide-{number}" for number in range(options.partitions // TOPIC_PARTITIONS)]
    places = [(name, index) for name in names for index in range(TOPIC_PARTITIONS)]
    began = time.monotonic()
    with connect(cluster.nodes[0]) as connection:
        for first in range(0, len(names), TOPICS_PER_REQUEST):
            create_topics(connection, names[first : first + TOPICS_PER_REQUEST], TOPIC_PARTITIONS)
    yield "Creation: answered", time.monotonic() - began
    before = write_to_all(cluster, places)
    yield "Creation: all writable", time.monotonic() - began

    wait_in_sync(cluster, places)
    leaders = {place: leader for place, (leader, _isr) in states(cluster.nodes[0], places).items()}
    with connect(cluster.node(leaders[places[0]])) as connection:

        def write() -> None:
            send_records(connection, places[:1])
            if not acknowledged(connection):
                write_to_all(cluster, places[:1])

        yield from spread("acks=all to one of them", [timed(write) for _ in range(WARM_UP + WRITES)])

    victim = victim_of(cluster, options)
    began = time.monotonic()
    victim.kill9()
    after = write_to_all(cluster, [place for place in places if leaders[place] == victim.node_id])
    yield "Kill of a node: its partitions writable", time.monotonic() - began
    assert all(offset > before[place] for place, offset in after.items()), "an acknowledged record is lost"

    if isinstance(victim, Node) or options.restart_kafka:
        serves = timed(cluster.start)
        yield "Its start: serves", serves
        yield "Its start: in sync everywhere", serves + timed(wait_in_sync, cluster, places)


SCENES = {scene.__name__: scene for scene in (topics, groups, partitions)}


def cell(seconds: float | None) -> str:
    return "not run" if seconds is None else f"{seconds * 1e3:,.{int(seconds < 0.1)}f} ms"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=SYSTEMS)
    parser.add_argument("--scenes", nargs="+", choices=SCENES, default=list(SCENES))
    parser.add_argument("--topics", type=int, default=200, help="created one by one")
    parser.add_argument("--batch", type=int, default=100, help="topics in one request")
    parser.add_argument("--groups", type=int, default=1_000)
    parser.add_argument("--partitions", type=int, default=10_000, help=f"a multiple of {TOPIC_PARTITIONS}")
    parser.add_argument("--kill-controller", action="store_true", help="the killed node is the controller too")
    parser.add_argument("--restart-kafka", action="store_true", help="also time Kafka's start with all partitions")
    options = parser.parse_args()
    sizes = (options.topics, options.batch, options.groups, options.partitions)
    if min(sizes) < 1 or options.partitions % TOPIC_PARTITIONS:
        parser.error(f"sizes are above 0, and --partitions is a multiple of {TOPIC_PARTITIONS}")
    print_machine()
    titles = {"groups": f"{options.groups:,} groups", "partitions": f"{options.partitions:,} partitions"}
    tables = {scene: {} for scene in SCENES if scene in options.scenes}
    try:
        for system in options.systems:
            with running(system) as cluster:
                for scene, table in tables.items():
                    for what, seconds in SCENES[scene](cluster, options):
                        table.setdefault(what, {})[system] = seconds
                        progress(f"{system}, {scene}. {what}: {cell(seconds)}")
    finally:
        # A failure does not take the figures before it along.
        for scene, table in tables.items():
            rows = ([what, *(cell(row.get(system)) for system in options.systems)] for what, row in table.items())
            print_table([titles.get(scene, "Topics"), *options.systems], rows)
            print()


if __name__ == "__main__":
    main()

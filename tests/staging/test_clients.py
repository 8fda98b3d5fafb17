"""Java, librdkafka and franz-go take a follower in their rack for the leader, and keep their order when that changes.

Each program of `keyed` gets the nodes, a topic, its rack, the partitions to read, a rate and a file. It produces keyed
records, whose values begin with the rack and a number. It begins to read at an offset out of range, and writes
partition, offset, rack and number of each record to the file. It answers each line with the records sent, acknowledged
and read, and produces no more after `stop`. Any error ends it.

They ask for metadata every 3 s. With the default, a client may need five minutes to return to the node of its rack.
"""

import subprocess
import sys
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from queues.test_share_franz_go import build
from staging.buckets import serve_bucket
from staging.loads import RackReader, RackWriter
from staging.network import ADDRESSES, RACKS, REGION, Network
from staging.racks import PATIENT, ROOMY, Racks, in_turn, new_racks
from support import logs, wire
from support.commands import output_of
from support.deadline import PATIENCE_S, wait_until, watch
from support.harness import KAFKA_LIB
from support.kafka_tools import JVM_FLAGS, LOG_CONFIG, require_jars
from support.reading import assert_same
from support.serving import enter, scratch
from support.tools import require_tool
from transactions.jvm import Program

pytestmark = [pytest.mark.root, pytest.mark.kafka_tools, pytest.mark.chronik_only]

SOURCES = Path(__file__).with_name("keyed")
RATE, RECORD_BYTES, KEYS = 200, 2_000, 64
NOT_LEADER = 6


@pytest.fixture(scope="session")
def commands(request: pytest.FixtureRequest) -> dict[str, list[object]]:
    """They are built before a test enters its network, from which no module can be fetched."""
    require_jars()
    classes, jars = scratch(request), f"{KAFKA_LIB}/*"
    subprocess.run(
        [require_tool("javac"), "-proc:none", "-cp", jars, "-d", classes, SOURCES / "Keyed.java"], check=True
    )
    return {
        "java": ["java", *JVM_FLAGS, f"-Dlog4j2.configurationFile={LOG_CONFIG}", "-cp", f"{jars}:{classes}", "Keyed"],
        "librdkafka": [sys.executable, SOURCES / "keyed.py"],
        "franz-go": [build("keyed", ["build", "-buildvcs=false"], SOURCES / "keyed.go")],
    }


@pytest.fixture
def racks(request: pytest.FixtureRequest, commands: object, network: Network) -> Racks:
    bucket = serve_bucket(request, ADDRESSES[REGION])
    return new_racks(request, ROOMY | PATIENT | bucket.settings(), network).start()


class Keyed(Program):
    """The client of a rack reads two of the six partitions of the topic that has the name of its library."""

    def __init__(self, racks: Racks, folder: Path, command: list[object], topic: str, rack: str):
        self.topic, self.rack, self.path = topic, rack, folder / f"{topic}-{rack}.read"
        first = 2 * RACKS.index(rack)
        arguments = (racks.bootstrap, topic, rack, f"{first},{first + 1}", RATE, self.path)
        with racks.inside(rack):
            super().__init__(self.path.with_suffix(".log"), *command, *arguments)

    def counts(self, line: str = "counts") -> Counter[str]:
        return Counter(dict(zip(("sent", "acked", "read"), map(int, self.ask(line).split()), strict=True)))


def go_on(clients: list[Keyed], records: int = RATE) -> int:
    """Waits until each has had so many new records acknowledged, and has read half as many. Returns the bytes."""
    before = [it.counts() for it in clients]
    for client, old in zip(clients, before):
        has_moved = lambda new, old=old: (
            new["acked"] >= old["sent"] + records and new["read"] > old["read"] + records / 2
        )
        watch(f"{client.topic} in {client.rack} to go on from {old}", client.counts, has_moved)
    return sum(it.counts()["acked"] - old["acked"] for it, old in zip(clients, before)) * RECORD_BYTES


def wait_in_racks(racks: Racks, clients: list[Keyed]) -> str:
    """One producer or consumer of the eighteen that went to true leaders would send 5 % of all bytes across."""

    def look() -> dict[str, float]:
        with racks.counting() as crossed:
            size = go_on(clients, 2 * RATE)
        return {kind: crossed[kind] / size for kind in ("kafka", "wal")}

    shares = watch("the bytes to stay in their racks", look, lambda it: it["kafka"] < 0.01 and it["wal"] < 0.2)
    return f"clients {shares['kafka']:.2%}, nodes {shares['wal']:.1%}"


def assert_read_once_and_in_order(topic: str, clients: list[Keyed]) -> None:
    sent = {it.rack: it.counts("stop")["sent"] for it in clients}
    read = lambda: sum(it.counts()["read"] for it in clients)
    watch(f"all of {sent} in {topic}", read, lambda it: it >= sum(sent.values()))
    offsets, numbers = defaultdict(list), defaultdict(list)
    for client in clients:
        for partition, offset, rack, number in map(str.split, client.path.read_text().splitlines()):
            offsets[partition].append(int(offset))
            numbers[rack, int(number) % KEYS].append(int(number))
    for partition, seen in offsets.items():
        assert_same(seen, range(len(seen)), f"the offsets of {topic} [{partition}]")
    for rack, count in sent.items():
        for key in range(KEYS):
            assert_same(numbers[rack, key], range(key, count, KEYS), f"key {key} of {topic} in {rack}")


def test_three_libraries_stay_in_their_racks_and_keep_their_order_through_kills(
    request: pytest.FixtureRequest,
    racks: Racks,
    commands: dict[str, list[object]],
    tmp_path: Path,
    record_property: Callable,
):
    """Node 3 only follows, so no leader epoch changes with it. Node 2 leads half of the partitions."""
    clients = []
    for topic, command in commands.items():
        racks.create_on(topic, [[*it, 3] for it in in_turn(6, (1, 2))])
        clients += [enter(request, closing(Keyed(racks, tmp_path, command, topic, rack))) for rack in RACKS]
    shares = [wait_in_racks(racks, clients)]
    for node in (racks.node(3), racks.node(2)):
        node.kill9()
        go_on(clients)
        node.start()
        for topic in commands:
            racks.wait_healed(topic)
        shares.append(wait_in_racks(racks, clients))
    record_property("between racks with three libraries, at first and after each kill", "; ".join(shares))
    for topic in commands:
        assert_read_once_and_in_order(topic, [it for it in clients if it.topic == topic])
    racks.stop_and_compare_all(*commands)


def test_three_libraries_follow_a_move_to_another_node_of_their_rack(
    request: pytest.FixtureRequest, commands: dict[str, list[object]], network: Network, tmp_path: Path
):
    """Nodes 1 and 4 are in rack a. Node 1 leads a third of the partitions, and stands in for the others."""
    bucket = serve_bucket(request, ADDRESSES[REGION])
    racks, clients = new_racks(request, ROOMY | PATIENT | bucket.settings(), network, count=4).start(), []
    for topic, line in commands.items():
        racks.create_on(topic, in_turn(6))
        clients += [enter(request, closing(Keyed(racks, tmp_path, line, topic, rack))) for rack in RACKS]
    go_on(clients)
    output_of(racks.bootstrap, "cluster", "drain", 1)
    wait_in_racks(racks, clients)
    for topic in commands:
        assert all(sorted(it.replicas) == [2, 3, 4] for it in racks.wait_healed(topic))
        assert_read_once_and_in_order(topic, [it for it in clients if it.topic == topic])
    racks.stop_and_compare_all(*commands)


def test_a_follower_that_is_cut_off_resets_no_position(racks: Racks, network: Network):
    """Clients still reach it. It hears of neither new records nor its end in the ISR."""
    racks.create_on("t", [[1, 2, 3]])
    follower = next(it for it in racks.nodes[1:] if not it.is_controller())
    between_nodes = [it.port_of(kind) for it in racks.nodes for kind in ("wal", "raft")]

    def code_at(offset: int) -> int:
        return logs.fetch(connection, "t", 0, offset)[0]

    with (
        RackReader(racks, "t", 1, follower.rack) as reader,
        wire.Connection(follower.port, PATIENCE_S, follower.host) as connection,
    ):
        with RackWriter(racks, "t", "a") as writer:
            reader.wait_for(1)
            assert code_at(0) == 0
            with network.dropping(follower.rack, between_nodes):
                racks.wait_in_sync("t", racks.others(follower))
                writer.wait_for_progress()
                ahead = writer.acked_count
                assert [code_at(ahead) for _ in range(3)] == [NOT_LEADER] * 3
                reader.wait_for(ahead)
            racks.wait_healed("t")
            wait_until("the follower to serve again", PATIENCE_S, lambda: code_at(ahead) == 0)
        writer.assert_stored(reader.wait_for(len(writer.sent)))

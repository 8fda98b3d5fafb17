"""A disk that stops answering: its node sends its clients elsewhere, holds nobody up, and says so."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, TopicPartition

from support import raw, wire
from support.admin import create_topic
from support.clusters import Cluster
from support.commands import command
from support.deadline import PATIENCE_S, watch
from support.disks import broker_on, drop_from_cache, frozen, make_disk
from support.exchange import Peer, error_codes
from support.harness import Broker
from support.injecting import SYNCS, WRITES, HangingCalls
from support.nodes import Node
from support.producing import UNHEARD
from support.reader import Reader
from support.volumes import on_volumes
from support.web import get_page
from support.writer import Writer

pytestmark = pytest.mark.chronik_only

# Far below the 30 s after which a request times out, and a follower has lagged for too long.
LONGEST_WAIT_S = 12.0
BUDGET_BYTES = 32 << 20
LAZY = {"flush.messages": "1000000"}
MOST_LOOPS = 8
ANSWER_S = 3.0


def assert_says_so(node: Node, healthy: Node) -> None:
    watch("the node to be unready", lambda: get_page(node, "/readyz"), lambda it: it[0] == 503)
    findings = json.loads(command(healthy.bootstrap, "doctor", "--output=json").stdout)
    assert any(it["level"] == "problem" and f"node {node.node_id}" in it["message"] for it in findings), findings


def assert_all_loops_answer(server: Broker) -> None:
    """Connections are dealt to the event loops in turn."""
    for _ in range(2 * MOST_LOOPS):
        assert wire.api_versions(server.port, ANSWER_S)


def send_twice_the_budget(node: Node, topic: str, batch: bytes) -> None:
    """Raises `TimeoutError` once a batch has waited for 2 s."""
    with wire.Connection(node.port, 2.0) as producer:
        for _ in range(2 * BUDGET_BYTES // len(batch)):
            assert raw.produce(producer, topic, 0, batch, acks=1) == wire.ERROR_NONE


@pytest.mark.root
@pytest.mark.parametrize("is_controller", [False, True], ids=["broker", "controller"])
def test_the_clients_of_a_leader_whose_disk_hangs_go_on(cluster: Cluster, own_disk, is_controller, record_property):
    disks = {node: own_disk(node) for node in cluster.nodes}
    cluster.start()
    cluster.create_topic("t", 3)
    controller = cluster.controller()
    victim = controller if is_controller else cluster.others(controller)[0]
    # Otherwise librdkafka would learn of a new leader by asking another node.
    only_victim = {"bootstrap.servers": victim.bootstrap}
    with Writer(cluster, "t", **only_victim) as writer, Reader(cluster, "t", only_victim) as reader:
        reader.wait_for(len(writer.sent))
        cluster.wait_healed("t")
        writer.take_gaps()
        with frozen(disks[victim]):
            writer.wait_for_progress()
            waited_s = max(writer.take_gaps())
            reader.wait_for(len(writer.sent))
            assert_says_so(victim, cluster.others(victim)[0])
        cluster.wait_healed("t")
    record_property("the longest wait of a producer", f"{waited_s:.1f} s")
    assert waited_s < LONGEST_WAIT_S
    writer.check()


@pytest.mark.root
@pytest.mark.parametrize("cores", ["2", "8"])
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_topic_that_is_not_synced_holds_nobody_up(cluster: Cluster, own_disk, role: str, cores: str, record_property):
    disks = {node: own_disk(node) for node in cluster.nodes}
    cluster.start({"chronik.cores": cores})
    cluster.create_topic("synced", 3)
    cluster.create_topic("lazy", 1, LAZY)
    leader = cluster.leader("lazy")
    victim = leader if role == "leader" else cluster.others(leader)[0]
    with Writer(cluster, "synced", 200) as synced, Writer(cluster, "lazy", 200) as lazy:
        for topic, writer in (("synced", synced), ("lazy", lazy)):
            cluster.wait_healed(topic)
            writer.take_gaps()
        with frozen(disks[victim]):
            # Both writers send many times meanwhile.
            time.sleep(0.5)
            assert_all_loops_answer(victim)
            for writer in (synced, lazy):
                writer.wait_for_progress()
            waited_s = max(*synced.take_gaps(), *lazy.take_gaps())
            assert_all_loops_answer(victim)
            assert_says_so(victim, cluster.others(victim)[0])
        cluster.wait_healed("lazy")
    record_property("the longest wait of a producer", f"{waited_s:.1f} s")
    assert waited_s < LONGEST_WAIT_S
    lazy.assert_stored(cluster.read("lazy", len(lazy.sent)))
    synced.check()


@pytest.mark.root
@pytest.mark.parametrize("cores", [1, MOST_LOOPS])
@pytest.mark.parametrize("config", [{}, LAZY], ids=["synced", "lazy"])
def test_a_single_server_answers_on_every_event_loop(tmp_path: Path, config: dict[str, str], cores: int):
    disk, batch = make_disk(tmp_path, 512 << 20), raw.record_batch(b"value")
    properties = {"chronik.cores": str(cores), "chronik.journal.bytes": str(64 << 20)}
    with broker_on(disk, tmp_path / "server", properties) as server, ExitStack() as stack:
        server.start()
        create_topic(server.bootstrap, "t", MOST_LOOPS, config)
        producers = [stack.enter_context(wire.Connection(server.port, PATIENCE_S)) for _ in range(MOST_LOOPS)]
        # A loop commits itself only after a quick commit.
        for partition, producer in 10 * [*enumerate(producers)]:
            assert raw.produce(producer, "t", partition, batch) == wire.ERROR_NONE
        with frozen(disk):
            # The second batch of a connection comes when its loop's thread hangs already.
            for partition, producer in 2 * [*enumerate(producers)]:
                producer.sock.sendall(raw.produce_request("t", partition, batch))
                assert_all_loops_answer(server)
            watch("the server to be unready", lambda: get_page(server, "/readyz"), lambda it: it[0] == 503)
        offsets = [raw.produce_result(producer.receive()[1]) for producer in 2 * producers]
        assert offsets == [(wire.ERROR_NONE, offset) for offset in (10, 11) for _ in producers]
        watch("the server to be ready", lambda: get_page(server, "/readyz"), lambda it: it[0] == 200)


@pytest.mark.root
def test_requests_that_wait_for_a_read_end_when_others_lead(cluster: Cluster, record_property):
    """A frozen filesystem still reads. This device does not."""
    with on_volumes(cluster.nodes, 125) as volumes:
        cluster.start({"chronik.memory.bytes": str(BUDGET_BYTES)})
        cluster.create_topic("t", 3)
        cluster.create_topic("old", 1)
        victim, batch = cluster.leader("old"), raw.record_batch(bytes(100_000))
        with wire.Connection(victim.port, PATIENCE_S) as producer:
            for _ in range(BUDGET_BYTES // 2 // len(batch)):
                assert raw.produce(producer, "old", 0, batch) == wire.ERROR_NONE
        drop_from_cache(victim.data_dir)
        config = {"bootstrap.servers": victim.bootstrap, "group.id": "g", "enable.auto.commit": False}
        by_time = [{"name": "old", "partitions": [{"partitionIndex": 0, "timestamp": 0}]}]
        with (
            closing(Consumer(config | {"logger": UNHEARD})) as consumer,
            closing(Peer(victim, PATIENCE_S)) as peer,
            ThreadPoolExecutor(1) as pool,
            volumes[cluster.nodes.index(victim)].hanging(),
        ):
            consumer.assign([TopicPartition("old", 0, 0)])
            lookup = pool.submit(peer.ask, "ListOffsets", replicaId=-1, topics=by_time)
            # If a write of its own is under way, the node resigns after about two seconds.
            assert consumer.poll(1.0) is None, "the records were not read from the disk"
            assert not lookup.done(), "the time was not looked up on the disk"
            # Only a write shows that the disk hangs.
            with Writer(cluster, "t"):
                began = time.monotonic()
                first = consumer.poll(LONGEST_WAIT_S)
                waited_s = time.monotonic() - began
                assert first is not None, "the consumer still waits for the node whose disk hangs"
                assert (first.error(), first.offset()) == (None, 0)
                assert list(error_codes(lookup.result(1.0))) == [KafkaError.NOT_LEADER_FOR_PARTITION]
        cluster.wait_healed("old")
    record_property("the consumer waited, once others led", f"{waited_s:.1f} s")


@pytest.mark.root
@pytest.mark.parametrize("leads", [False, True], ids=["idle", "leader"])
def test_a_request_that_waits_for_new_metadata_ends(cluster: Cluster, own_disk, leads: bool):
    """The first FindCoordinator creates a topic. Each later reply of the connection waits behind it."""
    disks = {node: own_disk(node) for node in cluster.nodes}
    cluster.start()
    if leads:
        cluster.create_topic("t", 3)
    victim = cluster.others(cluster.controller())[0]
    with closing(Peer(victim, LONGEST_WAIT_S)) as peer, frozen(disks[victim]):
        answer = peer.ask("FindCoordinator", keyType=0, coordinatorKeys=["g"])
    assert list(error_codes(answer)) == [KafkaError.COORDINATOR_NOT_AVAILABLE]


def test_batches_that_bypass_the_journal_do_not_wait_for_a_hanging_follower(cluster: Cluster, record_property):
    cluster.start()
    cluster.create_topic("t", 1, {"max.message.bytes": str(2 << 20)})
    leader, batch = cluster.leader("t"), raw.record_batch(bytes(1_200_000))
    follower = next(node for node in cluster.others(leader) if not node.is_controller())
    with wire.Connection(leader.port, PATIENCE_S) as producer:
        for _ in range(3):
            assert raw.produce(producer, "t", 0, batch) == wire.ERROR_NONE
        with HangingCalls(follower, follower.data_dir.glob("topics/t-0.*/*.log"), f"{WRITES},{SYNCS}"):
            began = time.monotonic()
            assert raw.produce(producer, "t", 0, batch) == wire.ERROR_NONE
            waited_s = time.monotonic() - began
            assert_says_so(follower, leader)
    record_property("a large batch waited", f"{waited_s:.1f} s")
    assert waited_s < LONGEST_WAIT_S
    cluster.wait_healed("t")
    cluster.stop_and_compare("t")


def test_others_lead_when_a_hanging_segment_has_filled_the_memory(cluster: Cluster, record_property):
    """The journal works, so small batches are acknowledged. They stay in memory until their segment has them."""
    cluster.start({"chronik.memory.bytes": str(BUDGET_BYTES)})
    cluster.create_topic("t", 3)
    cluster.create_topic("filler", 1)
    victim, batch = cluster.leader("filler"), raw.record_batch(bytes(8_000))
    # The node does not read the requests that wait for memory, so only their timeout ends them.
    impatient = {"request.timeout.ms": 1_000, "socket.timeout.ms": 2_000}
    with Writer(cluster, "t", 100, **impatient) as writer, wire.Connection(victim.port, PATIENCE_S) as filler:
        while not (segments := list(victim.data_dir.glob("topics/filler-0.*/*.log"))):
            assert raw.produce(filler, "filler", 0, batch) == wire.ERROR_NONE
        with HangingCalls(victim, segments, WRITES):
            with pytest.raises(TimeoutError):
                send_twice_the_budget(victim, "filler", batch)
            writer.wait_for_progress()
            waited_s = max(writer.take_gaps())
            healthy = cluster.others(victim)
            assert_says_so(victim, healthy[0])
            healthy[0].wait_for_line(f"node {victim.node_id} is fenced (cause: stuck)")
            cluster.wait_in_sync("filler", healthy)
    record_property("the longest wait of a producer", f"{waited_s:.1f} s")
    assert waited_s < LONGEST_WAIT_S + 2 * impatient["socket.timeout.ms"] / 1_000
    writer.check()

"""What a follower answers to clients that take it for the leader, and who is shown the true one."""

import struct
from contextlib import closing
from typing import Any

import pytest
from confluent_kafka import KafkaError, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from kafka import KafkaConsumer
from kafka import TopicPartition as Partition

from staging.buckets import Bucket, serve_bucket
from staging.loads import RackReader, read, values, write
from staging.racks import KEY, PATIENT, ROOMY, Racks, in_turn, new_racks
from support.batches import HEADER, batch_of
from support.commands import json_of, output_of
from support.deadline import PATIENCE_S, wait_until
from support.harness import HOST
from support.messages import ApiConnection
from support.producing import deliver
from support.reading import assert_same, consumer
from support.routes import CALM, add_forwarding_listener, partitions

pytestmark = [pytest.mark.kafka_tools, pytest.mark.chronik_only]

OUT_OF_RANGE, CORRUPT_MESSAGE, NOT_LEADER, INVALID_SESSION_EPOCH, INVALID_RECORD = 1, 2, 6, 71, 87
QUICK_SHARES = {"share.coordinator.state.topic.num.partitions": "1", "group.share.assignment.interval.ms": "0"}
QUICK_SHARES |= {"group.share.min.heartbeat.interval.ms": "100", "group.share.heartbeat.interval.ms": "300"}
SENT = values(90)


@pytest.fixture(scope="module")
def bucket(request: pytest.FixtureRequest) -> Bucket:
    return serve_bucket(request)


@pytest.fixture(scope="module")
def racks(request: pytest.FixtureRequest, bucket: Bucket) -> Racks:
    """Node 2 has a forwarding listener too."""
    racks = new_racks(request, ROOMY | PATIENT | CALM | QUICK_SHARES | bucket.settings())
    add_forwarding_listener(racks.node(2))
    return racks.start()


@pytest.fixture(scope="module")
def forwarding_port(racks: Racks) -> int:
    return int(racks.node(2).properties["listeners"].rpartition(":")[2])


@pytest.fixture
def filled(racks: Racks, topic: str) -> str:
    """One partition, which node 1 leads. Clients in rack b go to node 2."""
    racks.create_on(topic, [[1, 2, 3]])
    assert not any(write(racks.client("b"), topic, SENT, 1))
    return topic


def in_b(port: int) -> ApiConnection:
    return ApiConnection(port, PATIENCE_S, client_id="by-hand,az=b")


def test_clients_are_shown_their_rack_and_tools_the_true_leaders(racks: Racks, topic: str):
    racks.create_on(topic, in_turn(3))
    racks.create_on(plain := f"{topic}-plain", in_turn(3), {})
    for node in racks.nodes:
        with in_b(node.port) as connection:
            shown = connection.ask("Metadata", topics=[{"name": topic}, {"name": plain}])["topics"]
            (true,) = connection.ask("DescribeTopicPartitions", topics=[{"name": topic}], cursor=None)["topics"]
        leaders = lambda it: [one["leaderId"] for one in it["partitions"]]
        assert {it["name"]: leaders(it) for it in shown} == {topic: [2, 2, 2], plain: [1, 2, 3]}
        assert leaders(true) == [1, 2, 3]
        rest = lambda it: [(one["leaderEpoch"], one["replicaNodes"], one["isrNodes"]) for one in it["partitions"]]
        assert rest(next(it for it in shown if it["name"] == topic)) == rest(true)
    networks = ("--broker-default", f"chronik.rack.networks=b={HOST}/32")
    output_of(racks.bootstrap, "config", "set", *networks)
    try:
        racks.wait_for(topic, "the rack by address", lambda it: it.leader == 2)
        (described,) = json_of(racks.bootstrap, "topic", "describe", topic)
    finally:
        output_of(racks.bootstrap, "config", "delete", "--broker-default", "chronik.rack.networks")
    assert [it["leader"] for it in described["partitions"]] == [1, 2, 3]


@pytest.mark.parametrize(("version", "has_session"), [(4, False), (12, False), (12, True)])
def test_only_the_leader_says_that_an_offset_is_out_of_range(
    racks: Racks, filled: str, version: int, has_session: bool
):
    def fetch(offset: int, **session: int) -> dict[str, Any]:
        wanted = [{"topic": filled, "partitions": [{"partition": 0, "fetchOffset": offset, "partitionMaxBytes": 99}]}]
        return connection.ask("Fetch", version, maxBytes=99, topics=wanted, **session)

    full = {"sessionEpoch": 0 if has_session else -1}
    with in_b(racks.node(2).port) as connection:
        first = wait_until(
            "records", PATIENCE_S, lambda: (it := fetch(0, **full)) and partitions(it)[0]["records"] and it
        )
        if has_session:
            assert fetch(1_000, sessionId=first["sessionId"], sessionEpoch=1)["errorCode"] == INVALID_SESSION_EPOCH
        else:
            assert partitions(fetch(1_000, **full))[0]["errorCode"] == NOT_LEADER
        assert partitions(fetch(1_000, **full))[0]["errorCode"] == OUT_OF_RANGE
        with racks.counting() as carried:
            assert partitions(fetch(0, **full))[0]["records"] == partitions(first)[0]["records"]
    assert carried["wal"] < len(partitions(first)[0]["records"])


@pytest.mark.parametrize("reset", ["earliest", "latest", "error"])
def test_librdkafka_resets_its_position_as_at_a_leader(racks: Racks, filled: str, reset: str):
    with closing(consumer(racks.bootstrap, **racks.client("b"), auto_offset_reset=reset)) as reader:
        reader.assign([TopicPartition(filled, 0, 1_000)])
        first = reader.poll(PATIENCE_S)
        code = first.error() and first.error().code()
        expected = {"earliest": None, "latest": KafkaError._PARTITION_EOF, "error": KafkaError._AUTO_OFFSET_RESET}
        assert code == expected[reset]
        assert reset == "error" or first.offset() == (0 if reset == "earliest" else len(SENT))


def test_a_consumer_with_a_session_resets_after_a_deletion_at_its_follower(racks: Racks, filled: str):
    """ListOffsets and DeleteRecords go to the follower too."""
    client, partition = AdminClient(racks.client("b")), Partition(filled, 0)
    config = {"bootstrap_servers": racks.bootstrap, "client_id": "az=b", "auto_offset_reset": "earliest"}

    def offset(spec: OffsetSpec) -> int:
        (answer,) = client.list_offsets({TopicPartition(filled, 0): spec}).values()
        return answer.result(PATIENCE_S).offset

    with closing(KafkaConsumer(**config, fetch_max_wait_ms=50)) as reader:
        polled = lambda: wait_until("records", PATIENCE_S, lambda: reader.poll(100))[partition]
        reader.assign([partition])
        while polled()[-1].offset < len(SENT) - 1:
            pass
        (deleted,) = client.delete_records([TopicPartition(filled, 0, 40)]).values()
        assert deleted.result(PATIENCE_S).low_watermark == 40
        specs = (OffsetSpec.earliest(), OffsetSpec.latest(), OffsetSpec.for_timestamp(1))
        assert list(map(offset, specs)) == [40, len(SENT), 40]
        for outside in (3, 1_000):
            reader.seek(partition, outside)
            assert polled()[0].offset == 40


def test_a_share_consumer_gets_each_record_once(racks: Racks, filled: str):
    output_of(racks.bootstrap, "config", "set", "--group", filled, "share.auto.offset.reset=earliest")
    taken = []
    with closing(ShareConsumer(racks.client("b") | {"group.id": filled})) as member:
        member.subscribe([filled])
        wait_until("all records", PATIENCE_S, lambda: taken.extend(member.poll(0.1)) or len(taken) >= len(SENT))
        assert not any(member.commit_sync(PATIENCE_S).values())
    assert_same([(it.value(), it.delivery_count()) for it in taken], [(it, 1) for it in SENT], "the deliveries")


def test_the_defaults_of_librdkafka_with_keys_and_100_partitions(racks: Racks, topic: str, record_property):
    """It sends a request for each partition every 5 ms, and does not wait for answers."""
    racks.create_on(topic, in_turn(100))
    producer, sent, took = Producer(racks.client("b")), values(3_000, 1_000), []
    producer.list_topics(topic, PATIENCE_S)
    with racks.counting() as carried:
        for number, value in enumerate(sent):
            producer.produce(
                topic, value, str(number), on_delivery=lambda error, it: took.append(error or it.latency())
            )
            if number % 10 == 0:
                producer.flush(0.005)
        assert producer.flush(PATIENCE_S) == 0
    assert all(isinstance(it, float) for it in took), took
    told = f"slowest acknowledgement {max(took):.1f} s, {carried['wal'] / 3e6:.0%} between nodes"
    record_property("librdkafka's defaults, 100 partitions", told)
    # With 256 requests at a time, the last would wait for ten objects in turn.
    assert max(took) < 5, told
    with RackReader(racks, topic, 100, "c") as reader:
        stored = reader.wait_for(len(sent))
    numbers = [[int(it.key) for it in entries] for entries in stored]
    assert all(it == sorted(it) for it in numbers)
    assert sorted((int(it.key), it.value) for entries in stored for it in entries) == list(enumerate(sent))


@pytest.mark.parametrize("client", ["librdkafka", "by-hand"])
def test_acks_0_with_an_immediate_close_loses_nothing(racks: Racks, topic: str, client: str):
    """Two of the three partitions have their leaders elsewhere."""
    racks.create_on(topic, in_turn(3))
    if client == "librdkafka":
        producer = Producer(racks.client("b") | {"acks": 0})
        deliver(producer, topic, ({"value": it, "partition": number % 3} for number, it in enumerate(SENT)))
        del producer
    else:
        with in_b(racks.node(2).port) as connection:
            for number, value in enumerate(SENT):
                connection.post("Produce", 9, **produce(topic, batch_of([value]).encode(), number % 3) | {"acks": 0})
    assert_same(read(racks, topic, "c", len(SENT)), SENT, "the records")


def test_acks_0_loses_nothing_when_staging_is_switched_off(racks: Racks, topic: str):
    racks.create_on(topic, [[1, 2, 3]])
    with in_b(racks.node(2).port) as connection:
        for number, value in enumerate(SENT):
            if number == len(SENT) // 2:
                output_of(racks.bootstrap, "config", "set", "--topic", topic, f"{KEY}=false")
            connection.post("Produce", 9, **produce(topic, batch_of([value]).encode()) | {"acks": 0})
        assert_same(read(racks, topic, "a", len(SENT)), SENT, "the records")


@pytest.mark.parametrize("isolation", [0, 1])
def test_a_partition_never_ends_before_an_acknowledged_record(racks: Racks, topic: str, isolation: int):
    racks.create_on(topic, [[1, 2, 3]])
    # A request with so short a timeout is not held.
    record = produce(topic, batch_of([b"x"]).encode()) | {"timeoutMs": 5_000}
    with in_b(racks.node(1).port) as writer, in_b(racks.node(2).port) as reader:
        for offset in range(20):
            assert partitions(writer.ask("Produce", 9, **record))[0]["baseOffset"] == offset
            wanted = [{"partition": 0, "fetchOffset": offset, "partitionMaxBytes": 99}]
            asked = {"isolationLevel": isolation, "maxBytes": 99, "topics": [{"topic": topic, "partitions": wanted}]}
            (found,) = partitions(reader.ask("Fetch", 12, **asked))
            assert found["records"] and found["highWatermark"] == found["lastStableOffset"] == offset + 1


@pytest.mark.parametrize(("version", "shown"), [("2.6.1", 1), ("2.8.0", 2)])
def test_a_librdkafka_that_needs_a_new_epoch_is_shown_the_true_leader(
    racks: Racks, filled: str, version: str, shown: int
):
    with in_b(racks.node(3).port) as connection:
        connection.ask("ApiVersions", 3, clientSoftwareName="librdkafka", clientSoftwareVersion=version)
        (told,) = connection.ask("Metadata", topics=[{"name": filled}])["topics"]
    assert told["partitions"][0]["leaderId"] == shown


def produce(topic: str, records: bytes, partition: int = 0) -> dict[str, Any]:
    data = [{"name": topic, "partitionData": [{"index": partition, "records": records}]}]
    return {"acks": -1, "timeoutMs": 30_000, "topicData": data}


def test_a_forwarding_listener_stages(racks: Racks, topic: str, forwarding_port: int):
    racks.create_on(topic, in_turn(3))
    config = racks.client("b") | {"bootstrap.servers": f"{HOST}:{forwarding_port}"}
    with racks.counting() as carried:
        assert not any(write(config, topic, SENT))
        assert_same(read(racks, topic, "b", len(SENT), **config), SENT, "the records")
    assert carried["wal"] < sum(map(len, SENT)) / 4


def test_no_listener_takes_a_reference_from_a_client(racks: Racks, topic: str, forwarding_port: int):
    racks.create_on(topic, [[1, 2, 3]])
    batch = batch_of(SENT[:1]).encode()
    # Object, position, the mark, and three nodes that are said to have the records.
    reference = struct.pack(">qiibb3i", 1, 1, 0, 0x7F, 3, 1, 2, 3)
    # A follower forwards none.
    refusals = {racks.node(1).port: (CORRUPT_MESSAGE, INVALID_RECORD), racks.node(2).port: (NOT_LEADER,)}
    for port, codes in (refusals | {forwarding_port: (NOT_LEADER,)}).items():
        with in_b(port) as connection:
            for stub in (reference + batch[: HEADER.size], reference + batch):
                (answer,) = partitions(connection.ask("Produce", 9, **produce(topic, stub)))
                assert answer["errorCode"] in codes, (port, answer)
    with in_b(racks.node(2).port) as connection:
        (answer,) = partitions(connection.ask("Produce", 9, **produce(topic, batch)))
    assert (answer["errorCode"], answer["baseOffset"]) == (0, 0)

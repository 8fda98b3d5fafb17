"""Quotas under librdkafka, Kafka's tool, and clients that take no notice of the delay."""

import socket
import struct
import time
from collections.abc import Iterator
from contextlib import closing

import pytest
from confluent_kafka import Producer, TopicPartition

from security.quotas import THROTTLED, alter, described, entry, limited
from support import harness, kafka_tools, raw, wire
from support.admin import create_topic
from support.deadline import Deadline, wait_until
from support.exchange import Peer, Request, error_codes
from support.harness import Broker
from support.metrics import scrape
from support.reading import consumer, without_errors
from support.serving import scratch, serve

pytestmark = pytest.mark.kafka_tools

PATIENCE_S = 60.0
RATE = 200_000
# With two windows an idle client may use one second of its quota at once.
PROPERTIES = {"quota.window.num": "2", "controller.quota.window.num": "2"}
VALUE = b"x" * 10_000
RAW: dict[str, str | None] = {"client-id": wire.CLIENT_ID}
INVALID_REQUEST = 42


@pytest.fixture(scope="module")
def broker(request: pytest.FixtureRequest) -> Broker:
    return serve(request, harness.make_broker(scratch(request), PROPERTIES))


@pytest.fixture
def admin(broker: Broker) -> Iterator[Peer]:
    with closing(Peer(broker, PATIENCE_S)) as peer:
        yield peer


def produce(broker: Broker, topic: str, client_ids: list[str], records: int, **config) -> tuple[float, list[float]]:
    """Each producer writes `records`. Returns the seconds that all took, and the delays that they were told."""
    delays: list[float] = []
    config |= {"bootstrap.servers": broker.bootstrap, "batch.size": 25_000}
    config |= {"throttle_cb": lambda event: delays.append(event.throttle_time)}
    producers = [Producer(config | {"client.id": one}) for one in client_ids]
    for producer in producers:
        producer.list_topics(topic, PATIENCE_S)
    failures, began = [], time.monotonic()
    for producer in producers:
        for _ in range(records):
            producer.produce(topic, VALUE, on_delivery=lambda error, _message: error and failures.append(error))
    assert [producer.flush(PATIENCE_S) for producer in producers] == [0] * len(producers) and not failures
    return time.monotonic() - began, delays


def throttled(broker: Broker, quota: str, user: str = "", client_id: str = "", ip: str = "") -> float:
    """The seconds of delay that the metrics show for an account."""
    labels = f'quota="{quota}",user="{user}",client_id="{client_id}",ip="{ip}"'
    return scrape(broker).get(f"chronik_throttled_seconds_total{{{labels}}}", 0)


@pytest.mark.chronik_only
def test_producers_on_several_event_loops_share_one_rate(broker: Broker, admin: Peer, topic: str, record_property):
    create_topic(broker.bootstrap, topic)
    with limited(admin, {"client-id": "shared"}, producer_byte_rate=RATE):
        seconds, delays = produce(broker, topic, ["shared"] * 4, 20)
        # 800 kB, less the burst and the last request of each, whose delay nobody waits for.
        assert 2.5 < seconds < 6 and max(delays) < 1
        record_property("800 kB at a quota of 200 kB/s and a burst of 200 kB, seconds", round(seconds, 2))
        assert throttled(broker, "producer_byte_rate", client_id="shared") > 2
        assert produce(broker, topic, ["other"], 80)[1] == []


@pytest.mark.chronik_only
def test_consumers_get_their_rate_and_every_record(broker: Broker, admin: Peer, topic: str, record_property):
    create_topic(broker.bootstrap, topic)
    produce(broker, topic, ["writer"], 50)
    with limited(admin, {"user": None}, consumer_byte_rate=RATE):
        readers = [consumer(broker.bootstrap, **{"client.id": name}) for name in ("one", "two")]
        offsets, deadline, began = [[], []], Deadline(PATIENCE_S), time.monotonic()
        for reader in readers:
            reader.assign([TopicPartition(topic, 0, 0)])
        while min(map(len, offsets)) < 50:
            for reader, seen in zip(readers, offsets, strict=True):
                seen += [one.offset() for one in without_errors(reader.consume(50, 0.01))]
            deadline.check("all records")
        seconds = time.monotonic() - began
        for reader in readers:
            reader.close()
    assert offsets == [list(range(50))] * 2
    # 1 MB, less the burst and the last answer, which is at most as large.
    assert 2.9 < seconds < 7
    record_property("1 MB at a quota of 200 kB/s and a burst of 200 kB, seconds", round(seconds, 2))
    assert throttled(broker, "consumer_byte_rate", user="ANONYMOUS") > 2


@pytest.mark.chronik_only
@pytest.mark.gate
def test_the_reply_leaves_at_once_and_the_connection_rests_until_the_quota_goes(broker: Broker, admin: Peer, topic):
    create_topic(broker.bootstrap, topic)
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        # A quota for the user wins over one for the client id.
        with (
            limited(admin, RAW, producer_byte_rate=10**9),
            limited(admin, {"user": "ANONYMOUS"}, producer_byte_rate=10),
        ):
            request = raw.produce_request(topic, 0, raw.record_batch(VALUE))
            body = connection.exchange(request * 3)
            assert raw.produce_error(body) == 0
            assert struct.unpack(">i", body[-4:])[0] == pytest.approx((len(request) - 4 - 10) * 100, abs=1)
            connection.sock.settimeout(0.3)
            with pytest.raises(TimeoutError):
                connection.receive()
            connection.sock.settimeout(PATIENCE_S)
        assert [connection.receive()[1][-4:] for _ in range(2)] == [bytes(4)] * 2


@pytest.mark.chronik_only
def test_a_client_that_hangs_up_during_its_pause_is_closed(broker: Broker, admin: Peer, topic: str):
    create_topic(broker.bootstrap, topic)
    with limited(admin, RAW, producer_byte_rate=10), wire.Connection(broker.port, PATIENCE_S) as connection:
        connection.sock.sendall(raw.produce_request(topic, 0, raw.record_batch(VALUE)) * 2)
        assert raw.produce_error(connection.receive()[1]) == 0
        connection.sock.shutdown(socket.SHUT_WR)
        with pytest.raises(ConnectionError):
            connection.receive()


@pytest.mark.chronik_only
def test_a_fetch_of_an_account_in_debt_has_no_records_whatever_replica_it_names(broker: Broker, admin: Peer, topic):
    create_topic(broker.bootstrap, topic)
    produce(broker, topic, ["writer"], 10)

    def fetch(replica_id: int) -> tuple[int, int]:
        request = raw.fetch_request(topic, 0, 0, 1 << 20)
        at = len(wire.request(wire.FETCH, raw.FETCH_VERSION, 1))
        with wire.Connection(broker.port, PATIENCE_S) as connection:
            body = connection.exchange(request[:at] + struct.pack(">i", replica_id) + request[at + 4 :])
        return struct.unpack_from(">i", body)[0], len(body) // len(VALUE)

    with limited(admin, RAW, consumer_byte_rate=10):
        answers = [fetch(-1), fetch(-1), fetch(7)]
    assert all(delay_ms > 900_000 for delay_ms, _ in answers)
    assert [records for _, records in answers] in ([1, 0, 0], [2, 0, 0])
    assert fetch(-1) == (0, 10)


@pytest.mark.chronik_only
def test_request_time_delays_every_kind_of_request(broker: Broker, admin: Peer):
    with limited(admin, RAW, request_percentage=0.01), wire.Connection(broker.port, PATIENCE_S) as connection:

        def delay_ms() -> int:
            connection.send(3, 3, 1, struct.pack(">i", -1))
            return struct.unpack_from(">i", connection.receive()[1])[0]

        deadline = Deadline(PATIENCE_S)
        while True:
            began = time.monotonic()
            if told := delay_ms():
                break
            deadline.check("a delay")
        delay_ms()
        assert told <= 1_000 and time.monotonic() - began >= told / 1_000
    assert throttled(broker, "request_percentage", client_id=RAW["client-id"]) > 0


@pytest.mark.chronik_only
@pytest.mark.gate
def test_mutations_above_the_quota_fail_in_versions_that_know_the_error(broker: Broker, admin: Peer, topic: str):
    def ask(api: str, version: int, **fields) -> tuple[list[int], int]:
        with closing(Peer(broker, PATIENCE_S)) as peer:
            answer = peer.exchange(Request(api, "", fields | {"timeoutMs": 30_000}), version)
        (results,) = (answer[key] for key in ("topics", "results", "responses") if key in answer)
        return [one["errorCode"] for one in results], round(answer["throttleTimeMs"] / 100_000)

    def create(version: int, *topics: tuple[str, int], replicas: int = 1, **fields) -> tuple[list[int], int]:
        new = [{"name": topic + name, "numPartitions": count, "replicationFactor": replicas} for name, count in topics]
        return ask("CreateTopics", version, topics=new, **fields)

    # A partition takes 100 s.
    with limited(admin, {"user": None, "client-id": None}, controller_mutation_rate=0.01):
        assert create(7, ("a", 50), replicas=9) == ([38], 0)
        assert create(7, ("a", 50), validateOnly=True) == ([0], 0)
        assert create(7, ("a", 3), ("b", 1)) == ([0, THROTTLED], 3)
        assert ask("CreatePartitions", 3, topics=[{"name": topic + "a", "count": 4, "assignments": None}]) == (
            [THROTTLED],
            3,
        )
        assert ask("DeleteTopics", 5, topicNames=[topic + "a"]) == ([THROTTLED], 3)
        assert create(5, ("b", 2)) == ([0], 5)
        assert ask("DeleteTopics", 4, topicNames=[topic + "a"]) == ([0], 8)
    assert create(7, ("a", 3), ("b", 1)) == ([0, 36], 0)


@pytest.mark.chronik_only
def test_an_address_that_connects_too_often_is_refused_and_others_are_not(broker: Broker, admin: Peer):
    def is_served(source: str) -> bool:
        with wire.Connection(broker.port, PATIENCE_S, source=source) as connection:
            connection.send(18, 0, 1)
            try:
                return bool(connection.receive())
            except ConnectionError:
                return False

    with limited(admin, {"ip": "127.0.0.2"}, connection_creation_rate=5):
        served, began = 0, time.monotonic()
        while is_served("127.0.0.2"):
            served += 1
            assert served <= 6 + 5 * (time.monotonic() - began)
        assert served >= 5 and all(is_served("127.0.0.1") for _ in range(20))
        wait_until("another connection", PATIENCE_S, lambda: is_served("127.0.0.2"))
    assert throttled(broker, "connection_creation_rate", ip="127.0.0.2") > 0


@pytest.mark.gate
def test_each_entity_changes_as_a_whole_or_not_at_all(admin: Peer):
    entries = [
        entry({"user": "good"}, producer_byte_rate=5, request_percentage=0.5),
        entry({"user": "half"}, producer_byte_rate=5, consumer_byte_rate=1.5),
        entry({"user": "zero"}, producer_byte_rate=0),
        entry({"user": "key"}, connection_creation_rate=1),
        entry({"user": ""}, producer_byte_rate=5),
        entry({"team": "a"}, producer_byte_rate=5),
        entry({"user": "a", "ip": None}, producer_byte_rate=5),
        entry({}, producer_byte_rate=5),
    ]
    good = {"producer_byte_rate": 5, "request_percentage": 0.5}
    for only_validates, stored in ((True, {}), (False, {"user=good": good})):
        answer = admin.ask("AlterClientQuotas", entries=entries, validateOnly=only_validates)
        assert sorted(one["errorCode"] for one in answer["entries"]) == [0] + [INVALID_REQUEST] * 7
        wait_until("the quotas", PATIENCE_S, lambda stored=stored: described(admin) == stored)
    alter(admin, {"user": "good"}, producer_byte_rate=None, request_percentage=None, unknown=None)
    assert not any(error_codes(admin.ask("AlterClientQuotas", entries=[])))
    wait_until("no quotas", PATIENCE_S, lambda: not described(admin))


def test_kafka_configs_sets_quotas_that_outlive_a_kill(start_broker):
    broker = start_broker()
    tool = lambda *words: kafka_tools.run_tool(kafka_tools.CONFIGS, "--bootstrap-server", broker.bootstrap, *words)
    entity = ("--entity-type", "users", "--entity-name", "CN=a b", "--entity-type", "clients", "--entity-default")
    tool("--alter", "--add-config", "producer_byte_rate=1024,request_percentage=12.5", *entity)
    broker.kill9()
    broker.start()
    shown = tool("--describe", *entity)
    assert "'CN=a b'" in shown and "producer_byte_rate=1024.0" in shown and "request_percentage=12.5" in shown

"""What a server tells its operator: log lines and metrics."""

import socket
import ssl

import pytest
from confluent_kafka import KafkaError, Producer

from support.admin import create_topic
from support.deadline import Deadline, wait_until
from support.harness import Broker, ChronikBroker
from support.metrics import scrape
from support.producing import RecordingProducer
from support.reading import read_partitions

pytestmark = [pytest.mark.chronik_only, pytest.mark.gate]

DEADLINE_S = 20.0


def client_hello() -> bytes:
    """The first bytes of a TLS client."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = ssl.create_default_context().wrap_bio(incoming, outgoing, server_hostname="localhost")
    with pytest.raises(ssl.SSLWantReadError):
        tls.do_handshake()
    return outgoing.read()


@pytest.mark.parametrize(
    ("greeting", "told"),
    [(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n", "it spoke HTTP"), (client_hello(), "it spoke TLS")],
    ids=["http", "tls"],
)
def test_other_protocols_on_the_kafka_port_are_named(start_broker, greeting: bytes, told: str):
    broker = start_broker()
    host, port = broker.bootstrap.rsplit(":", 1)
    with socket.create_connection((host, int(port)), DEADLINE_S) as client:
        address = "{}:{}".format(*client.getsockname()[:2])
        client.sendall(greeting)
        assert client.recv(1) == b"", "it is closed"

    wait_until("a line in the log", DEADLINE_S, lambda: told in broker.stderr())
    (line,) = (line for line in broker.stderr().splitlines() if told in line)
    assert address in line


@pytest.mark.parametrize("level", ["info", "debug"])
def test_requests_are_logged_at_level_debug_only(start_broker, level: str):
    broker = start_broker({"log.level": f"info,chronik_server::event_loop={level}"})
    broker.stop()
    assert ('"api":"ApiVersions"' in broker.stderr()) == (level == "debug")


def test_traffic_is_counted_by_topic(broker: Broker, topic: str):
    assert isinstance(broker, ChronikBroker)
    create_topic(broker.bootstrap, topic, 2, {"max.message.bytes": "1000"})
    producer = RecordingProducer(broker.bootstrap, topic, Deadline(DEADLINE_S))
    for number in range(100):
        producer.send(str(number).encode(), b"x")
    producer.flush()
    producer.assert_stored(read_partitions(broker.bootstrap, topic, 2))
    refused = []
    too_large = Producer({"bootstrap.servers": broker.bootstrap})
    too_large.produce(topic, b"x" * 2000, partition=0, on_delivery=lambda error, _record: refused.append(error.code()))
    assert too_large.flush(DEADLINE_S) == 0 and refused == [KafkaError.MSG_SIZE_TOO_LARGE]

    series = scrape(broker)

    def of_topic(name: str) -> float:
        return series[f'kafka_server_brokertopicmetrics_{name}_total{{topic="{topic}"}}']

    assert of_topic("messagesin") == 100
    assert of_topic("bytesout") >= of_topic("bytesin") > 100
    assert of_topic("totalproducerequests") >= 3 and of_topic("totalfetchrequests") >= 2
    assert (of_topic("failedproducerequests"), of_topic("failedfetchrequests")) == (1, 0)

"""Servers with TLS listeners, and bare connections to them."""

import socket
import ssl
from pathlib import Path

from security.certificates import Authority, Certificate
from support import wire
from support.harness import SMALL_JOURNAL, Broker, ChronikBroker, free_port
from support.producing import IDEMPOTENT, write_records
from support.reading import read_topic

PATIENCE_S = 60.0


def add_listeners(broker: Broker, listeners: dict[str, dict[str, str]]) -> dict[str, int]:
    """Gives a broker SSL listeners, each with keys of its own, beside a plain one. Returns their ports."""
    ports = {name: free_port() for name in listeners}
    named = {"PLAINTEXT": broker.port} | ports
    addresses = ",".join(f"{name}://127.0.0.1:{port}" for name, port in named.items())
    protocols = ["PLAINTEXT:PLAINTEXT", "CONTROLLER:PLAINTEXT", *(f"{name}:SSL" for name in listeners)]
    broker.properties |= {"listeners": addresses, "advertised.listeners": addresses}
    broker.properties["listener.security.protocol.map"] = ",".join(protocols)
    if isinstance(broker, ChronikBroker):
        broker.properties |= SMALL_JOURNAL
    else:
        broker.properties["listeners"] += f",CONTROLLER://127.0.0.1:{broker.controller_port}"
    for name, keys in listeners.items():
        broker.properties |= {f"listener.name.{name.lower()}.{key}": value for key, value in keys.items()}
    return ports


def connect(port: int, context: ssl.SSLContext, host: str = "localhost", **options) -> wire.Connection:
    connection = wire.Connection(port, PATIENCE_S)
    connection.sock = context.wrap_socket(connection.sock, server_hostname=host, **options)
    return connection


def ask(connection: wire.Connection) -> None:
    connection.send(wire.API_VERSIONS, 0, 7)
    assert connection.receive()[0] == 7


def shown(port: int, context: ssl.SSLContext) -> bytes:
    """The certificate of a Kafka port that answers."""
    with connect(port, context) as connection:
        ask(connection)
        return connection.sock.getpeercert(binary_form=True)


def handshake(port: int, context: ssl.SSLContext) -> bytes:
    """The certificate of any port."""
    with connect(port, context) as connection:
        return connection.sock.getpeercert(binary_form=True)


def der(certificate: Certificate) -> bytes:
    first, end, _rest = certificate.certificate.read_text().partition(ssl.PEM_FOOTER)
    return ssl.PEM_cert_to_DER_cert(first + end)


def client_hello() -> bytes:
    outgoing = ssl.MemoryBIO()
    session = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost")
    try:
        session.do_handshake()
    except ssl.SSLWantReadError:
        return outgoing.read()
    raise AssertionError("a handshake has ended without a server")


def stalled(port: int, first_bytes: bytes) -> socket.socket:
    """A connection that says this much and no more."""
    connection = socket.create_connection(("127.0.0.1", port), PATIENCE_S)
    connection.sendall(first_bytes)
    return connection


def replace(path: Path, content: bytes) -> None:
    """As tools for certificates do it: a new file takes the name."""
    new = path.with_suffix(".new")
    new.write_bytes(content)
    new.replace(path)


def logged(broker: Broker, *parts: str) -> list[str]:
    """The lines of the log that have all these parts, once there is one."""
    return broker.wait_for_line(*parts, timeout_s=PATIENCE_S)


def round_trip(bootstrap: str, topic: str, values: list[bytes], ca: Authority, own: Certificate | None = None) -> None:
    """Writes to partition 0 of an empty topic with librdkafka, and reads it back."""
    records = ({"value": value, "partition": 0} for value in values)
    write_records(bootstrap, topic, records, ca.librdkafka(own) | IDEMPOTENT, PATIENCE_S)
    assert read(bootstrap, topic, ca, own) == values


def read(bootstrap: str, topic: str, ca: Authority, own: Certificate | None = None) -> list[bytes]:
    config = ca.librdkafka(own) | {"fetch.wait.max.ms": 20, "check.crcs": True}
    return [message.value() for message in read_topic(bootstrap, topic, **config)]

"""One server with a TLS listener for each way to configure one, and clients with good and bad certificates."""

import json
import random
import socket
import ssl
import struct
import subprocess
import urllib.request
from pathlib import Path
from typing import NamedTuple

import kafka
import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from security.certificates import AUTHORITY, PASSWORD, RSA, Authority, Certificate, make, run
from security.encrypted import (
    PATIENCE_S,
    add_listeners,
    ask,
    client_hello,
    connect,
    der,
    logged,
    round_trip,
    shown,
    stalled,
)
from support import kafka_tools, raw, wire
from support.admin import create_topic
from support.deadline import wait_until
from support.harness import ChronikBroker, free_port, server_binary, write_properties
from support.metrics import scrape
from support.serving import scratch, serve

pytestmark = pytest.mark.chronik_only

VERSIONS = [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3]
STORES = ["TEXT", "LOCKED", "P12", "LEGACY", "RSA"]
RULES = r"RULE:^CN=(.*?),OU=Services$/$1/L,RULE:^.*CN=mail.*$/$0/,RULE:^CN=[^,]*$/$0/"


class Site(NamedTuple):
    broker: ChronikBroker
    ports: dict[str, int]
    ca: Authority
    own: Certificate
    pinned: Certificate


def one_line(text: str) -> str:
    return text.replace("\n", " ")


@pytest.fixture(scope="module")
def site(request: pytest.FixtureRequest) -> Site:
    root = scratch(request)
    ca = Authority(root / "certificates")
    own, pinned = ca.server(), make(ca.folder, "/CN=pinned", "basicConstraints=CA:FALSE")
    trust = ca.folder / "trust.pem"
    trust.write_text(ca.root.certificate.read_text() + pinned.certificate.read_text())
    text = {"ssl.keystore.location": "", "ssl.keystore.certificate.chain": one_line(own.certificate.read_text())}
    store = lambda path: {"ssl.keystore.location": str(path), "ssl.keystore.password": PASSWORD}
    broker = ChronikBroker(root, ca.broker_properties(own) | {"ssl.truststore.location": str(trust)})
    listeners = {
        "OPEN": {},
        "MUTUAL": {"ssl.client.auth": "required", "ssl.principal.mapping.rules": RULES},
        "OPTIONAL": {"ssl.client.auth": "requested"},
        "NARROW": {"ssl.enabled.protocols": "TLSv1.3", "ssl.cipher.suites": "TLS_AES_256_GCM_SHA384"},
        "TEXT": text | {"ssl.keystore.key": one_line(own.key.read_text())},
        "LOCKED": text | {"ssl.keystore.key": one_line(own.encrypted_key()), "ssl.key.password": PASSWORD},
        "P12": store(own.pkcs12()) | {"ssl.keystore.type": "JKS"},
        "LEGACY": store(own.pkcs12("-legacy")) | {"ssl.keystore.type": "PKCS12"},
        "RSA": {"ssl.keystore.location": str(ca.server(key=RSA).pem)},
    }
    ports = add_listeners(broker, listeners) | {"SEARCH": free_port()}
    broker.properties["listener.security.protocol.map"] += ",SEARCH:SSL"
    broker.properties["search.listener"] = f"127.0.0.1:{ports['SEARCH']}"
    serve(request, broker)
    return Site(broker, ports, ca, own, pinned)


def context(site: Site, own: Certificate | None, version: ssl.TLSVersion) -> ssl.SSLContext:
    made = site.ca.context(own)
    made.minimum_version = made.maximum_version = version
    return made


def test_librdkafka_gets_back_records_of_every_size(site: Site, topic: str):
    sizes = [0, 1, 16_383, 16_384, 16_385, 65_536, 900_000] + [100] * 2_000
    create_topic(site.broker.bootstrap, topic)
    values = [random.Random(size).randbytes(size) for size in sizes]
    round_trip(f"127.0.0.1:{site.ports['MUTUAL']}", topic, values, site.ca, site.ca.issue("/CN=alice"))


def test_kafka_python_writes_and_reads(site: Site, topic: str):
    create_topic(site.broker.bootstrap, topic)
    config = site.ca.kafka_python() | {"bootstrap_servers": f"127.0.0.1:{site.ports['OPEN']}"}
    producer = kafka.KafkaProducer(**config)
    producer.send(topic, b"secret").get(PATIENCE_S)
    producer.close()
    consumer = kafka.KafkaConsumer(topic, auto_offset_reset="earliest", consumer_timeout_ms=60_000, **config)
    assert next(consumer).value == b"secret"
    consumer.close()


def test_a_slow_reader_gets_the_bytes_of_a_plain_one_from_memory_and_from_files(site: Site, topic: str):
    """Batches above 1 MiB leave as ranges of their file. The socket takes only a part of each."""
    create_topic(site.broker.bootstrap, topic, config={"max.message.bytes": str(8 << 20)})
    with connect(site.ports["OPEN"], site.ca.context()) as tls, wire.Connection(site.broker.port, PATIENCE_S) as plain:
        tls.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32 << 10)
        for size in (5 << 20, 3_000, 50_000):
            assert raw.produce(tls, topic, 0, raw.record_batch(random.randbytes(size))) == 0
        fetches = b"".join(raw.fetch_request(topic, 0, offset, 8 << 20) for offset in (0, 1, 0, 2, 0))
        tls.sock.sendall(fetches)
        plain.sock.sendall(fetches)
        expected = [plain.receive() for _ in range(5)]
        assert len(expected[0][1]) > 5 << 20
        assert [tls.receive() == answer for answer in expected] == [True] * 5


def test_thousands_of_requests_in_few_records_are_answered_in_order(site: Site):
    """The connection is paused many times with decrypted bytes left over, of which no event of its socket tells."""
    requests = b"".join(wire.request(wire.API_VERSIONS, 0, number) for number in range(3_000))
    with connect(site.ports["OPEN"], site.ca.context()) as connection:
        connection.sock.sendall(requests)
        assert [connection.receive()[0] for _ in range(3_000)] == list(range(3_000))


def test_a_request_that_comes_during_a_pause_is_read_behind_what_was_left_over(site: Site, topic: str):
    """Behind a Fetch that waits, the 256th request pauses the connection. Its end shares a record with the next one."""
    create_topic(site.broker.bootstrap, topic)
    wanted = wire.array([wire.string(topic) + struct.pack(">iiqi", 1, 0, 0, 1_000)])
    fetch = wire.request(wire.FETCH, raw.FETCH_VERSION, 1, struct.pack(">iiiib", -1, 60_000, 1, 1_000, 0) + wanted)
    small = wire.request(wire.HEARTBEAT, 0, 1, wire.string("") + struct.pack(">i", 1) + wire.string("member"))
    with connect(site.ports["OPEN"], site.ca.context()) as connection:
        for part in (fetch + small * 254 + small[:10], small[10:] + small, small):
            connection.sock.sendall(part)
            # Each event loop has had a turn since.
            for _ in range(4):
                wire.api_versions(site.broker.port)
        with wire.Connection(site.broker.port, PATIENCE_S) as plain:
            plain.sock.sendall(raw.produce_request(topic, 0, raw.record_batch(b"wake")))
            assert [connection.receive()[0] for _ in range(258)] == [1] * 258


@pytest.mark.parametrize("version", VERSIONS, ids=lambda version: version.name)
def test_a_handshake_and_a_request_may_come_in_pieces(site: Site, version: ssl.TLSVersion):
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    session = context(site, None, version).wrap_bio(incoming, outgoing, server_hostname="localhost")
    with stalled(site.ports["OPEN"], b"") as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

        def finish(step):
            while True:
                try:
                    return step()
                except ssl.SSLWantReadError:
                    for byte in outgoing.read():
                        connection.sendall(bytes([byte]))
                    answer = connection.recv(4096)
                    assert answer, "closed"
                    incoming.write(answer)

        finish(session.do_handshake)
        session.write(wire.request(wire.API_VERSIONS, 0, 7))
        assert finish(lambda: session.read(8))[4:] == (7).to_bytes(4, "big")


@pytest.mark.parametrize("listener", STORES)
def test_every_form_of_a_key_store_is_served(site: Site, listener: str):
    for version in VERSIONS:
        assert (shown(site.ports[listener], context(site, None, version)) == der(site.own)) == (listener != "RSA")


def test_versions_and_suites_are_those_of_the_settings(site: Site):
    with connect(site.ports["NARROW"], site.ca.context()) as connection:
        assert connection.sock.cipher()[0] == "TLS_AES_256_GCM_SHA384"
    with pytest.raises(ssl.SSLError, match="PROTOCOL_VERSION"):
        connect(site.ports["NARROW"], context(site, None, ssl.TLSVersion.TLSv1_2))
    logged(site.broker, "NARROW", "no version of TLS that ssl.enabled.protocols allows")


def under(site: Site, *extensions: str) -> Certificate:
    return make(site.ca.folder, "/CN=Intermediate", *extensions, issuer=site.ca.root)


ACCEPTED = {
    "usual": lambda site: site.ca.issue("/CN=a", "extendedKeyUsage=clientAuth"),
    "below-an-intermediate": lambda site: make(
        site.ca.folder, "/CN=a", "nsCertType=client", issuer=under(site, *AUTHORITY)
    ),
    "version-1": lambda site: make(site.ca.folder, "/CN=a", issuer=site.ca.root),
    "version-1-below-an-intermediate": lambda site: make(site.ca.folder, "/CN=a", issuer=under(site, *AUTHORITY)),
    "calls-itself-an-authority": lambda site: make(site.ca.folder, "/CN=a", AUTHORITY[0], issuer=site.ca.root),
    "self-signed-in-the-trust-store": lambda site: site.pinned,
}


@pytest.mark.parametrize("kind", ACCEPTED)
def test_what_java_accepts_gets_in(site: Site, kind: str):
    own = ACCEPTED[kind](site)
    for version in VERSIONS:
        shown(site.ports["MUTUAL"], context(site, own, version))


def stranger(site: Site, subject: str = "/CN=Other CA") -> Certificate:
    return make(site.ca.folder, subject, *AUTHORITY)


LEAF = "basicConstraints=CA:FALSE"
UNTRUSTED, UNUSABLE = "an issuer that is not in the truststore", "can not be verified"
NO_CA = "is no authority"
# The certificate, and the cause in the log.
REFUSED = {
    "none": (lambda site: None, "has shown no certificate"),
    "expired": (lambda site: site.ca.issue("/CN=a", days=-1), "has expired (subject CN=a, valid until 20"),
    "expired-version-1": (lambda site: make(site.ca.folder, "/CN=a", issuer=site.ca.root, days=-1), "has expired"),
    "self-signed": (lambda site: make(site.ca.folder, "/CN=pinned", LEAF), "self-signed, and is not in the trust"),
    "other-issuer": (lambda site: make(site.ca.folder, "/CN=a", LEAF, issuer=stranger(site)), UNTRUSTED),
    "other-issuer-version-1": (lambda site: make(site.ca.folder, "/CN=a", issuer=stranger(site)), UNTRUSTED),
    "same-name-other-key": (lambda site: make(site.ca.folder, "/CN=a", issuer=stranger(site, "/CN=Test CA")), UNUSABLE),
    "issued-by-a-client": (lambda site: make(site.ca.folder, "/CN=a", issuer=under(site, LEAF)), NO_CA),
    "issued-by-version-1": (lambda site: make(site.ca.folder, "/CN=a", issuer=under(site)), NO_CA),
    "issued-by-a-pinned-one": (lambda site: make(site.ca.folder, "/CN=a", LEAF, issuer=site.pinned), NO_CA),
    "for-servers": (lambda site: site.ca.issue("/CN=a", "extendedKeyUsage=serverAuth"), "a client clientAuth"),
    "for-netscape-servers": (lambda site: site.ca.issue("/CN=a", "nsCertType=server"), "a client clientAuth"),
    "issuer-may-not-issue": (
        lambda site: make(site.ca.folder, "/CN=a", LEAF, issuer=under(site, AUTHORITY[0], "keyUsage=digitalSignature")),
        NO_CA,
    ),
    "no-rule": (lambda site: site.ca.issue("/O=Else/CN=a"), "no rule of ssl.principal.mapping.rules"),
}


@pytest.mark.parametrize("kind", REFUSED)
def test_a_bad_certificate_gets_an_alert_and_the_log_names_the_cause(site: Site, kind: str):
    certificate, cause = REFUSED[kind]
    own, metric = certificate(site), 'chronik_tls_failed_handshakes_total{listener="MUTUAL"}'
    before = scrape(site.broker)[metric]
    for version in VERSIONS:
        expected = (OSError, "") if kind == "no-rule" else (ssl.SSLError, "ALERT")
        with pytest.raises(expected[0]) as raised:
            shown(site.ports["MUTUAL"], context(site, own, version))
        assert expected[1] in str(raised.value)
    logged(site.broker, "TLS handshake failed", "MUTUAL", "127.0.0.1:", cause)
    wait_until("both to be counted", PATIENCE_S, lambda: scrape(site.broker)[metric] == before + 2)


def test_a_requested_certificate_may_be_missing_but_not_bad(site: Site):
    shown(site.ports["OPTIONAL"], site.ca.context())
    with pytest.raises(ssl.SSLError, match="ALERT"):
        shown(site.ports["OPTIONAL"], site.ca.context(site.ca.issue("/CN=a", days=-1)))


def test_the_principal_is_the_subject_as_java_writes_it_after_the_rules(site: Site, topic: str):
    create_topic(site.broker.bootstrap, topic)
    cases = [
        ("MUTUAL", "/OU=Services/CN=Billing", "User:billing"),
        ("MUTUAL", "/CN=mail/emailAddress=a@b", "User:1.2.840.113549.1.9.1=#1603614062,CN=mail"),
        ("OPTIONAL", "/C=DE/O=Müller, Söhne/CN=ann", "User:CN=ann,O=Müller\\, Söhne,C=DE"),
    ]
    for number, (listener, subject, _principal) in enumerate(cases):
        address = {"bootstrap.servers": f"127.0.0.1:{site.ports[listener]}"}
        admin = AdminClient(site.ca.librdkafka(site.ca.issue(subject)) | address)
        entry = ConfigEntry("retention.ms", str(10**9 + number), incremental_operation=AlterConfigOpType.SET)
        (done,) = admin.incremental_alter_configs(
            [ConfigResource("topic", topic, incremental_configs=[entry])]
        ).values()
        done.result(PATIENCE_S)
    command = [server_binary(), "config", "history", "--output", "json", "--brokers", site.broker.bootstrap]
    history = subprocess.run(command, capture_output=True, text=True, check=True, timeout=PATIENCE_S).stdout
    for _listener, _subject, principal in cases:
        assert json.dumps(principal, ensure_ascii=False) in history


def test_a_client_that_refuses_the_server_is_logged(site: Site):
    with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
        connect(site.ports["OPEN"], site.ca.context(), "elsewhere.example")
    logged(site.broker, "OPEN", "check its host names")
    with pytest.raises(ssl.SSLCertVerificationError):
        connect(site.ports["OPEN"], Authority(site.ca.folder, "/CN=Other CA").context())
    logged(site.broker, "OPEN", "does not trust the issuer")


@pytest.mark.parametrize(
    ("first_bytes", "cause"),
    [
        (wire.request(wire.API_VERSIONS, 0, 1), "Kafka clients need security.protocol=SSL"),
        (b"GET / HTTP/1.1\r\n\r\n", "it spoke HTTP in plain text"),
        (b"\x16\x03\x01\x00\x08" + b"\x01\x00\x00\x04" + b"\xff" * 4, "breaks the rules of TLS"),
    ],
    ids=["kafka", "http", "garbage"],
)
def test_what_is_no_tls_is_closed_with_one_line_for_many(site: Site, first_bytes: bytes, cause: str):
    for _ in range(3):
        with stalled(site.ports["P12"], first_bytes) as connection:
            while connection.recv(100):
                pass
    assert len(logged(site.broker, "P12", cause)) < 3


def test_halves_of_handshakes_hold_counted_memory_and_keep_nobody_out(site: Site):
    held = lambda: scrape(site.broker)['chronik_memory_held_bytes{kind="handshakes"}']
    hello = client_hello()
    halves = [stalled(site.ports["TEXT"], hello[:cut]) for cut in (3, 100, len(hello)) * 50]
    wait_until("the handshakes to be counted", PATIENCE_S, lambda: held() >= 150 * 4_096)
    shown(site.ports["TEXT"], site.ca.context())
    for half in halves:
        half.close()
    wait_until("the memory to come back", PATIENCE_S, lambda: held() == 0)
    logged(site.broker, "TEXT", "has left during the handshake")


def test_a_changed_record_ends_its_connection(site: Site):
    with connect(site.ports["OPEN"], site.ca.context()) as connection:
        ask(connection)
        socket.socket.sendall(connection.sock, b"\x17\x03\x03\x00\x20" + bytes(32))
        with pytest.raises(ssl.SSLError, match="BAD_RECORD_MAC"):
            connection.receive()
    logged(site.broker, "connection closed", "cannot decrypt")


def test_search_answers_over_https(site: Site, topic: str):
    create_topic(site.broker.bootstrap, topic)
    round_trip(f"127.0.0.1:{site.ports['OPEN']}", topic, [b"needle " + b"x" * 50_000] * 10, site.ca)
    url = f"https://localhost:{site.ports['SEARCH']}/{topic}/_search?q=needle"
    with urllib.request.urlopen(url, context=site.ca.context(), timeout=PATIENCE_S) as answer:
        assert len(json.load(answer)["hits"]["hits"]) == 10
    with pytest.raises(ConnectionError):
        urllib.request.urlopen(url.replace("https", "http"), timeout=PATIENCE_S)
    logged(site.broker, "SEARCH", "it spoke HTTP in plain text")


def written(folder: Path, content: bytes) -> str:
    path = folder / "written"
    path.write_bytes(content)
    return str(path)


STORE = "ssl.keystore.location"
MISTAKES = {
    "no keystore: set ssl.keystore.location": lambda site: {STORE: ""},
    "can not read /missing": lambda site: {STORE: "/missing"},
    "no regular file": lambda site: {STORE: str(site.ca.folder)},
    "none of PEM, PKCS12 and JKS": lambda site: {STORE: written(site.ca.folder, b"hello")},
    "damaged or cut off": lambda site: {STORE: written(site.ca.folder, site.own.pkcs12().read_bytes()[:-9])},
    "ssl.keystore.password is missing or wrong": lambda site: {
        STORE: str(site.own.pkcs12()),
        "ssl.keystore.password": "sesame",
    },
    "no private key": lambda site: {STORE: str(site.own.certificate)},
    "belongs to its private key": lambda site: {
        STORE: written(site.ca.folder, site.pinned.key.read_bytes() + site.own.certificate.read_bytes())
    },
    "no truststore": lambda site: {"ssl.client.auth": "requested", "ssl.truststore.location": ""},
    "older versions are not built": lambda site: {"ssl.enabled.protocols": "TLSv1.1"},
    "no suite that is built": lambda site: {"ssl.cipher.suites": "TLS_RSA_WITH_AES_128_CBC_SHA"},
    "names Java code": lambda site: {"ssl.engine.factory.class": "com.example.Engine"},
    "RULE:pattern/replacement/": lambda site: {"ssl.principal.mapping.rules": "RULE:a"},
}


@pytest.mark.parametrize("said", MISTAKES)
def test_a_mistake_stops_the_start_before_anything_is_written(site: Site, new_broker, said: str):
    broker = new_broker(properties=site.ca.broker_properties(site.own) | MISTAKES[said](site))
    add_listeners(broker, {"SSL": {}})
    done = subprocess.run(broker.command(), capture_output=True, text=True, timeout=PATIENCE_S)
    assert (done.returncode, said in done.stderr, "sesame" in done.stderr) == (78, True, False), done.stderr
    assert not broker.data_dir.exists()


@pytest.mark.kafka_tools
def test_java_reaches_a_server_whose_stores_keytool_has_written(site: Site, new_broker, topic: str):
    """The server has a JKS that calls itself PKCS12, with a key that Java has made. The client's stores are PKCS12."""
    if not kafka_tools.installed():
        pytest.skip("Kafka's tools are not fetched")
    folder, quick = site.ca.folder, "-J-XX:TieredStopAtLevel=1"
    store = [quick, "-keystore", folder / "own.jks", "-storetype", "JKS", "-storepass", PASSWORD, "-alias", "own"]
    made = ["-genkeypair", "-keyalg", "EC", "-dname", "CN=localhost", "-ext", "SAN=IP:127.0.0.1", "-keypass", "another"]
    run("keytool", *store, *made)
    run("keytool", *store, "-exportcert", "-rfc", "-file", folder / "own.crt")
    trust = ["-keystore", folder / "own.jks", "-storepass", PASSWORD, "-alias", "ca", "-file", site.ca.path]
    run("keytool", quick, "-importcert", "-noprompt", *trust)
    server = {f"ssl.{kind}store.{key}": value for kind in ("key", "trust") for key, value in
              {"location": str(folder / "own.jks"), "password": PASSWORD, "type": "PKCS12"}.items()}  # fmt: skip
    broker = new_broker(properties=server | {"ssl.key.password": "another", "ssl.client.auth": "required"})
    port = add_listeners(broker, {"SSL": {}})["SSL"]
    broker.start()
    client = {"security.protocol": "SSL", "ssl.truststore.type": "PEM", "ssl.truststore.location": folder / "own.crt"}
    client |= {
        "ssl.keystore.location": make(folder, "/CN=old", issuer=site.ca.root).pkcs12(),
        "ssl.keystore.password": PASSWORD,
    }
    config = write_properties(folder / "client.properties", client)
    arguments = ["--bootstrap-server", f"127.0.0.1:{port}", "--command-config", config, "--create", "--topic", topic]
    assert "Created topic" in kafka_tools.run_tool(kafka_tools.TOPICS, *arguments)

"""Logins by every mechanism, what a connection may do before and after, and the users of SCRAM."""

import re
import struct
import subprocess
import time
import uuid
from dataclasses import replace
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion
from kafka import KafkaConsumer, KafkaProducer, TopicPartition

from security.acls import AUTHORIZER
from security.certificates import Authority
from security.encrypted import logged, stalled
from security.logins import (
    ADMIN,
    AUTHENTICATE,
    BEARER,
    FAILED,
    HANDSHAKE,
    ILLEGAL_STATE,
    MECHANISMS,
    PATIENCE_S,
    PLAIN,
    SHA_256,
    SHA_512,
    UNSUPPORTED_MECHANISM,
    Issuer,
    Login,
    Session,
    bootstrap,
    fields,
    plain_users,
    round_trip,
    sasl_listener,
    say,
    shake_hands,
)
from support import raw, wire
from support.deadline import wait_until
from support.harness import ChronikBroker, free_port
from support.metrics import scrape
from support.serving import scratch, serve
from support.wire import uvarint

pytestmark = [pytest.mark.chronik_only, pytest.mark.gate]

BOB, EVE = Login(PLAIN, "bob", "password-of-bob"), Login(PLAIN, "eve", "password-of-eve")
SESSION_MS, DELAY_MS, MAX_BYTES = 400, 30, 20_000
# One of them is larger than a frame may be before the login.
VALUES = [b"first", b"x" * (3 * MAX_BYTES), b"last"]


class Server(ChronikBroker):
    """CLIENTS has every mechanism, BRIEF has short sessions, and SECURE has TLS."""

    def __init__(self, root):
        super().__init__(root)
        self.issuer, self.ca = Issuer(root / "issuer"), Authority(root / "certificates")
        self.brief, self.secure = free_port(), free_port()
        self.properties = sasl_listener(self, *MECHANISMS) | AUTHORIZER | self.issuer.properties()
        self.properties["listeners"] += f",BRIEF://127.0.0.1:{self.brief},SECURE://127.0.0.1:{self.secure}"
        self.properties["listener.security.protocol.map"] += ",BRIEF:SASL_PLAINTEXT,SECURE:SASL_SSL"
        for listener in ("CLIENTS", "BRIEF"):
            self.properties |= plain_users({BOB.user: BOB.secret, EVE.user: EVE.secret}, listener)
        self.properties |= self.ca.broker_properties(self.ca.server()) | {
            "super.users": "User:bob;User:carol",
            "sasl.server.max.receive.size": str(MAX_BYTES),
            "connection.failed.authentication.delay.ms": str(DELAY_MS),
            "listener.name.brief.sasl.enabled.mechanisms": f"{PLAIN},{SHA_256}",
            "listener.name.brief.connections.max.reauth.ms": str(SESSION_MS),
            "listener.name.secure.sasl.enabled.mechanisms": SHA_512,
        }
        bootstrap(self)

    def login(self, mechanism: str) -> Login:
        """Of somebody who may do everything."""
        if mechanism == BEARER:
            return self.issuer.login("carol")
        return BOB if mechanism == PLAIN else replace(ADMIN, mechanism=mechanism)

    def logins(self, listener: str, kind: str, result: str) -> float:
        return scrape(self).get(f'chronik_logins_total{{listener="{listener}",kind="{kind}",result="{result}"}}', 0)


@pytest.fixture(scope="module")
def server(request: pytest.FixtureRequest) -> Server:
    return serve(request, Server(scratch(request)))


def ask_metadata(connection: wire.Connection) -> None:
    connection.send(wire.METADATA, 1, 9, wire.array([]))


def is_served(connection: wire.Connection) -> bool:
    try:
        ask_metadata(connection)
        return connection.receive()[0] == 9
    except ConnectionError:
        return False


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_librdkafka_logs_in(server: Server, mechanism: str, topic: str):
    login = server.login(mechanism)
    round_trip(server.bootstrap, topic, VALUES, login.librdkafka())
    logged(server, "logged in", f"User:{login.user}", f"{mechanism} at CLIENTS")


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_kafka_python_logs_in(server: Server, mechanism: str, topic: str):
    config = server.login(mechanism).kafka_python() | {"bootstrap_servers": server.bootstrap}
    Session(server).ask("CreateTopics", topics=[{"name": topic, "numPartitions": 1, "replicationFactor": 1}])
    producer = KafkaProducer(**config)
    for sent in [producer.send(topic, value) for value in VALUES]:
        sent.get(PATIENCE_S)
    producer.close()
    consumer = KafkaConsumer(**config, auto_offset_reset="earliest", fetch_max_wait_ms=20, consumer_timeout_ms=60_000)
    consumer.assign([TopicPartition(topic, 0)])
    assert [next(consumer).value for _ in VALUES] == VALUES
    consumer.close()


def test_scram_works_over_tls(server: Server, topic: str):
    config = server.login(SHA_512).librdkafka() | server.ca.librdkafka() | {"security.protocol": "SASL_SSL"}
    round_trip(f"127.0.0.1:{server.secure}", topic, VALUES, config)


def test_an_old_librdkafka_logs_in_by_scram(server: Server):
    """Before 2.6.1 it repeats its nonce."""
    options = [part for key, value in ADMIN.librdkafka().items() for part in ("-X", f"{key}={value}")]
    done = subprocess.run(["kcat", "-L", "-b", server.bootstrap, *options], capture_output=True, timeout=PATIENCE_S)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_messages_come_without_headers_after_handshake_0(server: Server, mechanism: str):
    with wire.Connection(server.port, PATIENCE_S) as connection:
        server.login(mechanism).on(connection, version=0)
        assert is_served(connection)


@pytest.mark.parametrize("mechanism", [PLAIN, SHA_256, SHA_512])
def test_a_wrong_password_is_answered_late_and_logged_once(server: Server, mechanism: str):
    known, stranger = server.login(mechanism).user, uuid.uuid4().hex
    before, answers = server.logins("CLIENTS", "first", "failure"), set()
    for user in (known, stranger):
        with wire.Connection(server.port, PATIENCE_S) as connection:
            began = time.monotonic()
            answers.add(Login(mechanism, user, "not-the-password").on(connection))
            assert time.monotonic() - began >= DELAY_MS / 1_000
            assert connection.closed_by_peer()
    assert [answer.code for answer in answers] == [FAILED], "both get the same answer"
    logged(server, "login failed", f"User:{known}", mechanism, "the password is wrong")
    (line,) = logged(server, stranger)
    assert "there is no such user" in line and "127.0.0.1" in line
    assert server.logins("CLIENTS", "first", "failure") >= before + 2


@pytest.mark.parametrize(("user", "password"), [("admin", "admin123"), ("user", "user123"), ("kafka", "kafka-secret")])
def test_there_are_no_default_logins(server: Server, user: str, password: str):
    assert [Login(it, user, password).attempt(server.port).code for it in (PLAIN, SHA_256, SHA_512)] == [FAILED] * 3


def test_an_unknown_mechanism_gets_the_list(server: Server):
    with wire.Connection(server.brief, PATIENCE_S) as connection:
        assert shake_hands(connection, SHA_512) == (UNSUPPORTED_MECHANISM, [PLAIN, SHA_256])
        assert connection.closed_by_peer()
    logged(server, "login failed", "at BRIEF", "sasl.enabled.mechanisms")


def test_nothing_is_served_before_the_login(server: Server, topic: str):
    session = Session(server)
    session.ask("CreateTopics", topics=[{"name": topic, "numPartitions": 1, "replicationFactor": 1}])
    produce = raw.produce_request(topic, 0, raw.record_batch(b"value"))
    # Every event loop has seen this request from somebody who may send it.
    for _ in range(8):
        with BOB.connect(server.port) as connection:
            connection.sock.sendall(produce)
            assert raw.produce_error(connection.receive()[1]) == 0
    served = wire.api_versions(server.port)
    others = [wire.request(key, it.min_version, 1) for key, it in served.items() if key not in (HANDSHAKE, 18)]
    wrong = wire.request(HANDSHAKE, 1, 0, wire.string(PLAIN))
    wrong += wire.request(AUTHENTICATE, 0, 0, wire.nullable_bytes(b"\0bob\0wrong"))
    right = wire.request(AUTHENTICATE, 0, 0, wire.nullable_bytes(f"\0bob\0{BOB.secret}".encode()))
    strangers = [(wire.Connection(server.port, PATIENCE_S), it, 0) for it in [*[produce] * 8, *others, right]]
    strangers.append((wire.Connection(server.port, PATIENCE_S), wrong + right + produce, 2))
    for connection, request, _answers in strangers:
        connection.sock.sendall(request)
    for connection, request, answers in strangers:
        with connection:
            assert [connection.receive()[0] for _ in range(answers)] == [0] * answers
            assert connection.closed_by_peer(), request
    asked = [{"name": topic, "partitions": [{"partitionIndex": 0, "timestamp": -1}]}]
    assert session.ask("ListOffsets", replicaId=-1, topics=asked)["topics"][0]["partitions"][0]["offset"] == 8
    logged(server, "login failed", "Produce came before the end of authentication")


def test_a_stranger_can_not_ask_for_versions_without_end(server: Server):
    with wire.Connection(server.port, PATIENCE_S) as connection:
        connection.sock.sendall(wire.request(wire.API_VERSIONS, 0, 1) * 20)
        assert [connection.receive()[0] for _ in range(8)] == [1] * 8
        assert connection.closed_by_peer()


def test_a_large_frame_is_refused_by_its_length(server: Server):
    """CVE-2022-34917"""
    with wire.Connection(server.port, PATIENCE_S) as connection:
        connection.sock.sendall(struct.pack(">i", MAX_BYTES + 1))
        assert connection.closed_by_peer()
    logged(server, f"frame of {MAX_BYTES + 1} bytes, the limit is {MAX_BYTES}")


def test_counts_in_a_frame_cost_no_memory_before_a_login(new_broker):
    """CVE-2026-111115 has a million tagged fields, and CVE-2026-111108 an array of as many topics."""
    count, broker = 1_000_000, new_broker()
    broker.properties = sasl_listener(broker, PLAIN) | plain_users({BOB.user: BOB.secret})
    broker.properties["sasl.server.max.receive.size"] = str(5 * count)
    broker.start()
    status = Path(f"/proc/{broker.process.pid}/status")
    peak_bytes = lambda: 1_024 * int(re.search(r"VmHWM:\s*(\d+)", status.read_text())[1])
    tags = uvarint(count) + b"".join(uvarint(tag) + b"\0" for tag in range(count))
    software = b"\2a\0021"
    before = peak_bytes()
    for api, version, body in [
        (wire.API_VERSIONS, 3, tags + software + b"\0"),
        (wire.API_VERSIONS, 3, b"\0" + software + tags),
        (AUTHENTICATE, 2, b"\0\1" + tags),
        (wire.METADATA, 1, wire.array([wire.string("t")] * count)),
    ]:
        with wire.Connection(broker.port, PATIENCE_S) as connection:
            connection.send(api, version, 1, body)
            # Its answer or its end.
            connection.closed_by_peer()
    # A frame has 4 MB, and each event loop may keep one. A structure for each element would take many times that.
    assert peak_bytes() - before < 24 << 20


def test_strangers_keep_no_memory_from_users(new_broker, topic: str):
    """Together they announce twice the memory for requests."""
    broker = new_broker()
    broker.properties = sasl_listener(broker, PLAIN) | plain_users({BOB.user: BOB.secret})
    broker.properties["chronik.memory.bytes"] = str(128 << 20)
    broker.start()
    strangers = [stalled(broker.port, struct.pack(">i", 500_000) + bytes(140_000)) for _ in range(150)]
    logged(broker, "too many clients stand still in the middle of authentication")
    round_trip(broker.bootstrap, topic, VALUES, BOB.librdkafka())
    assert "memory is short" not in broker.stderr()
    for connection in strangers:
        connection.close()


@pytest.mark.parametrize(
    ("mechanism", "message"),
    [
        (PLAIN, f"admin\0{EVE.user}\0{EVE.secret}"),
        (PLAIN, f"\0bob\0{BOB.secret}\0"),
        (PLAIN, "\0bob\0"),
        (PLAIN, b"\0\xff\0\xff"),
        (SHA_256, "n,a=admin,n=eve,r=nonce"),
        (SHA_256, "p=tls-unique,,n=admin,r=nonce"),
        (SHA_256, "n,,n=ad=min,r=nonce"),
        (SHA_256, "n,,n=admin,r=" + "x" * 5_000),
        (BEARER, "n,,\x01auth=Basic YWRtaW4=\x01\x01"),
        (BEARER, ""),
    ],
    ids=range(10),
)
def test_a_crafted_message_logs_nobody_in(server: Server, mechanism: str, message: str | bytes):
    """CVE-2017-12610"""
    with wire.Connection(server.port, PATIENCE_S) as connection:
        shake_hands(connection, mechanism)
        assert say(connection, message).code == FAILED
        assert connection.closed_by_peer()


def test_a_proof_counts_for_its_own_nonce_only(server: Server):
    """CVE-2024-56128"""
    bare = "n=admin,r=nonce"
    with wire.Connection(server.port, PATIENCE_S) as first:
        shake_hands(first, SHA_256)
        overheard = ADMIN.proof(bare, say(first, f"n,,{bare}").message)
        assert say(first, overheard).code == 0
    for answer in (lambda _challenge: overheard, lambda challenge: ADMIN.proof(bare, challenge, "nonce")):
        with wire.Connection(server.port, PATIENCE_S) as connection:
            shake_hands(connection, SHA_256)
            assert say(connection, answer(say(connection, f"n,,{bare}").message)).code == FAILED
    logged(server, "login failed", "the nonce is not the one of this authentication")


def test_a_challenge_does_not_tell_whether_a_user_exists(server: Server):
    def challenge(user: str) -> tuple[str, str]:
        with wire.Connection(server.port, PATIENCE_S) as connection:
            shake_hands(connection, SHA_512)
            told = fields(say(connection, f"n,,n={user},r=nonce").message)
            return told["s"], told["i"]

    (salt, iterations), (other, as_many) = challenge("admin"), challenge("nobody")
    assert (len(other), as_many) == (len(salt), iterations)
    assert challenge("nobody") == (other, as_many) != challenge("nobody-else")


def test_a_session_without_an_end_has_no_second_login(server: Server):
    with EVE.connect(server.port) as connection:
        assert shake_hands(connection, PLAIN) == (ILLEGAL_STATE, [])
        assert say(connection, f"\0bob\0{BOB.secret}").code == ILLEGAL_STATE
    assert Session(server, EVE).ask("DescribeUserScramCredentials", users=None)["errorCode"] == 31


def test_a_session_ends_unless_the_client_logs_in_again(server: Server):
    with wire.Connection(server.brief, PATIENCE_S) as renewing:
        assert EVE.on(renewing).lifetime_ms == SESSION_MS
        with EVE.connect(server.brief) as other:
            wait_until("the session to end", PATIENCE_S, lambda: not is_served(other))
        logged(server, "login failed", "User:eve", "the session has expired")
        assert EVE.on(renewing).code == 0


@pytest.mark.parametrize("second", [BOB, replace(EVE, mechanism=SHA_256)], ids=["principal", "mechanism"])
def test_a_second_login_changes_nothing(server: Server, second: Login):
    with EVE.connect(server.brief) as connection:
        answer = second.on(connection)
        assert (answer.code, "can not change" in answer.words) == (FAILED, True)
        assert connection.closed_by_peer()


def test_librdkafka_logs_in_again_on_its_connection(server: Server, topic: str):
    errors, before = [], server.logins("BRIEF", "repeated", "success")
    producer = Producer(ADMIN.librdkafka() | {"bootstrap.servers": f"127.0.0.1:{server.brief}", "linger.ms": 0})

    def has_renewed() -> bool:
        producer.produce(topic, b"value", on_delivery=lambda error, _message: errors.append(error))
        assert producer.flush(PATIENCE_S) == 0
        return server.logins("BRIEF", "repeated", "success") >= before + 2

    wait_until("two repeated logins", PATIENCE_S, has_renewed)
    assert set(errors) == {None}


def test_users_are_created_changed_and_removed(server: Server):
    client = AdminClient(ADMIN.librdkafka() | {"bootstrap.servers": server.bootstrap})
    first, session = Login(SHA_512, "zoe", "first-of-zoe"), Session(server)
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 8_192)
    client.alter_user_scram_credentials([UserScramCredentialUpsertion("zoe", info, first.secret.encode())])[
        "zoe"
    ].result(PATIENCE_S)
    described = client.describe_user_scram_credentials().result(PATIENCE_S)
    assert [(it.mechanism, it.iterations) for it in described["zoe"].scram_credential_infos] == [
        (info.mechanism, 8_192)
    ]
    second = replace(first, secret="second-of-zoe")
    codes = lambda: [it.attempt(server.port).code for it in (first, second, replace(first, mechanism=SHA_256))]
    assert codes() == [0, FAILED, FAILED]
    session.add_user(second)
    assert codes() == [FAILED, 0, FAILED]
    alter = lambda **body: [it["errorCode"] for it in session.ask("AlterUserScramCredentials", **body)["results"]]
    removal = {"name": "zoe", "mechanism": 2}
    assert alter(deletions=[removal], upsertions=[first.upsertion()]) == [92]
    for change, code in (
        ({"name": ""}, 93),
        ({"iterations": 4_095}, 93),
        ({"iterations": 16_385}, 93),
        ({"mechanism": 3}, 33),
    ):
        assert alter(upsertions=[first.upsertion() | change]) == [code], change
    assert (alter(deletions=[removal]), alter(deletions=[removal])) == ([0], [91])
    assert codes() == [FAILED] * 3
    logged(server, "User:admin", "password deleted", "SCRAM-SHA-512 of User:zoe")


def test_no_secret_is_shown(server: Server):
    resources = [{"resourceType": 4, "resourceName": "1", "configurationKeys": None}]
    described = Session(server).ask("DescribeConfigs", resources=resources, includeSynonyms=True)
    shown = f"{described} {server.stderr()} {scrape(server)}"
    assert "sasl.jaas.config" in shown
    assert not [it for it in (BOB.secret, ADMIN.secret, "not-the-password", "eyJ") if it in shown]
    assert not [it for it in ("accepted without effect", "it is not read") if it in server.stderr()]
    logged(server, "listener CLIENTS takes PLAIN without TLS")

"""The client commands and chronik-bench get in with Kafka's client properties, with Kafka too."""

import base64
import itertools
import json
import os
import subprocess
import time
from contextlib import closing
from dataclasses import dataclass
from http.server import ThreadingHTTPServer
from pathlib import Path

import pytest
from confluent_kafka.admin import ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from bench_tool.benching import bench, measured
from security.acls import AUTHORIZER, Acl, grant
from security.certificates import PASSWORD, Authority
from security.encrypted import add_listeners, client_hello
from security.logins import ALLOWED_URLS, base64url, openssl
from security.quotas import limited
from support import harness, wire
from support.admin import admin, create_topic
from support.deadline import wait_until, watch
from support.exchange import Peer
from support.harness import Broker, server_binary, write_properties
from support.serving import enter, scratch, serve
from support.web import QuietHandler, serving_http

pytestmark = pytest.mark.kafka_tools

PATIENCE_S = 60.0
SESSION_S = 2
SECRET = "s3cr3t, with=signs"
MODULES = "org.apache.kafka.common.security"
PLAIN_MODULE, SCRAM_MODULE = f"{MODULES}.plain.PlainLoginModule", f"{MODULES}.scram.ScramLoginModule"
OAUTH_MODULE = f"{MODULES}.oauthbearer.OAuthBearerLoginModule"
VALIDATOR = f"{MODULES}.oauthbearer.OAuthBearerValidatorCallbackHandler"
_numbers = itertools.count()

Properties = dict[str, str]


class Provider(ThreadingHTTPServer):
    """An identity provider that knows the client `app`."""

    def __init__(self, folder: Path):
        super().__init__(("127.0.0.1", 0), Answer)
        self.key, self.url, self.issued = folder / "issuer.key", f"http://127.0.0.1:{self.server_port}", 0
        openssl("genrsa", "-out", self.key, "2048")
        modulus = openssl("rsa", "-in", self.key, "-noout", "-modulus").decode().strip().partition("=")[2]
        self.keys = {
            "keys": [{"kty": "RSA", "kid": "1", "alg": "RS256", "e": "AQAB", "n": base64url(bytes.fromhex(modulus))}]
        }

    def token(self, audience: str = "kafka") -> str:
        now = int(time.time())
        claims = {"sub": "alice", "iss": "tests", "aud": audience, "iat": now, "exp": now + 600}
        signed = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
        return f"{signed}.{base64url(openssl('dgst', '-sha256', '-sign', self.key, given=signed.encode()))}"


class Answer(QuietHandler):
    server: Provider

    def do_GET(self) -> None:
        self.reply(200, json.dumps(self.server.keys).encode())

    def do_POST(self) -> None:
        form = self.rfile.read(int(self.headers["Content-Length"]))
        known = "Basic " + base64.b64encode(f"app:{SECRET}".encode()).decode()
        if (self.headers["Authorization"], form) != (known, b"grant_type=client_credentials&scope=a%20b"):
            return self.reply(401, json.dumps({"error": "invalid_client"}).encode())
        self.server.issued += 1
        self.reply(200, json.dumps({"access_token": self.server.token(), "expires_in": 600}).encode())


@dataclass
class Site:
    """A broker with the listeners PLAINTEXT, MUTUAL (SSL), BOTH (SASL_SSL) and OPEN (SASL_PLAINTEXT)."""

    broker: Broker
    ports: dict[str, int]
    authority: Authority
    provider: Provider

    def file(self, properties: Properties) -> Path:
        return write_properties(self.broker.root / f"{next(_numbers)}.properties", properties)

    def address(self, listener: str) -> str:
        return f"127.0.0.1:{self.ports[listener]}"

    def command(self, listener: str, properties: Properties, *words: str | Path) -> list:
        way_in = ["--brokers", self.address(listener), "--command-config", self.file(properties)]
        return [server_binary(), *words, *way_in]

    def run(self, listener: str, properties: Properties, *words: str | Path, status: int = 0) -> str:
        """All that a command says which must end with this status."""
        done = subprocess.run(
            self.command(listener, properties, *words), capture_output=True, text=True, timeout=PATIENCE_S
        )
        assert done.returncode == status and SECRET not in done.stderr, done.stdout + done.stderr
        return done.stdout + done.stderr

    def password(self, mechanism: str = "SCRAM-SHA-512", user: str = "alice", password: str = SECRET) -> Properties:
        module = PLAIN_MODULE if mechanism == "PLAIN" else SCRAM_MODULE
        jaas = f'{module} required username="{user}" password="{password}";'
        return self.authority.java() | {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": mechanism,
            "sasl.jaas.config": jaas,
        }

    def bearer(self, url: str, secret: str = SECRET) -> Properties:
        jaas = f'{OAUTH_MODULE} required clientId="app" clientSecret="{secret}" scope="a b";'
        keys = {"sasl.oauthbearer.token.endpoint.url": url, "sasl.jaas.config": jaas}
        return self.password("OAUTHBEARER") | keys

    def token_file(self, audience: str = "kafka") -> str:
        path = self.file({})
        path.write_text(self.provider.token(audience) + "\n")
        return path.as_uri()


@pytest.fixture(scope="module")
def site(request: pytest.FixtureRequest) -> Site:
    root = scratch(request)
    environment = enter(request, pytest.MonkeyPatch.context())
    authority, provider = Authority(root / "certificates"), Provider(root)
    enter(request, serving_http(provider))
    keys = f"{provider.url}/keys"
    # Kafka takes this list from a property of the JVM only.
    environment.setenv("JAVA_TOOL_OPTIONS", f"-D{ALLOWED_URLS}={keys}")
    scram = {f"scram-sha-{bits}.sasl.jaas.config": f"{SCRAM_MODULE} required;" for bits in (256, 512)}
    both = scram | {
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
        "plain.sasl.jaas.config": f'{PLAIN_MODULE} required user_alice="{SECRET}" user_bob="{SECRET}";',
        "oauthbearer.sasl.jaas.config": f"{OAUTH_MODULE} required;",
        "oauthbearer.sasl.server.callback.handler.class": VALIDATOR,
    }
    properties = AUTHORIZER | authority.broker_properties(authority.server(names="IP:127.0.0.1"))
    properties |= {
        "super.users": "User:ANONYMOUS;User:alice;User:CN=alice",
        "connections.max.reauth.ms": str(SESSION_S * 1_000),
        "sasl.oauthbearer.jwks.endpoint.url": keys,
        ALLOWED_URLS: keys,
        "sasl.oauthbearer.expected.audience": "kafka",
        "sasl.oauthbearer.expected.issuer": "tests",
        "group.initial.rebalance.delay.ms": "0",
        "offsets.topic.num.partitions": "1",
    }
    broker = harness.make_broker(root, properties, owned=True)
    open_keys = scram | {"sasl.enabled.mechanisms": "SCRAM-SHA-256"}
    ports = add_listeners(broker, {"MUTUAL": {"ssl.client.auth": "required"}, "BOTH": both, "OPEN": open_keys})
    protocols = broker.properties["listener.security.protocol.map"]
    protocols = protocols.replace("BOTH:SSL", "BOTH:SASL_SSL").replace("OPEN:SSL", "OPEN:SASL_PLAINTEXT")
    broker.properties["listener.security.protocol.map"] = protocols
    serve(request, broker)
    client = admin(broker.bootstrap)
    for mechanism in (ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512):
        user = UserScramCredentialUpsertion("alice", ScramCredentialInfo(mechanism, 4096), SECRET.encode())
        client.alter_user_scram_credentials([user])["alice"].result(PATIENCE_S)
    made = Site(broker, ports | {"PLAINTEXT": broker.port}, authority, provider)
    listing = made.command("BOTH", made.password(), "topic", "list")
    attempt = lambda: subprocess.run(listing, capture_output=True, text=True, timeout=PATIENCE_S)
    assert watch("the user", attempt, lambda it: "Authentication failed" not in it.stderr).returncode == 0
    return made


def test_apply_keeps_the_permissions_of_whoever_runs_it(site: Site, topic: str):
    users = {"alice", "CN=alice", "bob"}
    for user in users:
        site.run("PLAINTEXT", {}, "acl", "create", f"--allow=User:{user}", "--operation=read", f"--topic={topic}")
    wait_until("the ACLs", PATIENCE_S, lambda: site.run("PLAINTEXT", {}, "acl", "list").count(topic) == len(users))
    file = site.file({})
    file.write_text("acls: []")
    for listener, properties, kept in [
        ("BOTH", site.password("PLAIN"), {"alice"}),
        ("BOTH", site.bearer(site.token_file()), {"alice"}),
        ("MUTUAL", site.authority.java(site.authority.issue("/CN=alice")), {"alice", "CN=alice"}),
    ]:
        plan = site.run(listener, properties, "apply", file, "--delete-unlisted=acls", "--dry-run", status=3)
        assert {it.split()[2] for it in plan.splitlines() if topic in it} == {f"User:{it}" for it in users - kept}


def test_every_way_in_with_the_names_of_java_and_of_librdkafka(site: Site, topic: str):
    own = site.authority.issue("/CN=alice")
    pkcs12 = {"ssl.keystore.location": str(own.pkcs12()), "ssl.keystore.password": PASSWORD}
    named = {"sasl.mechanisms": "SCRAM-SHA-256", "sasl.username": "alice", "sasl.password": SECRET}
    ways = [
        ("MUTUAL", site.authority.java(own)),
        ("MUTUAL", site.authority.java() | pkcs12 | {"ssl.enabled.protocols": "TLSv1.2"}),
        ("MUTUAL", site.authority.librdkafka(own)),
        *(("BOTH", site.password(mechanism)) for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")),
        ("BOTH", site.authority.librdkafka() | named | {"security.protocol": "sasl_ssl"}),
        ("OPEN", named | {"security.protocol": "SASL_PLAINTEXT"}),
        ("BOTH", site.bearer(site.token_file())),
        ("BOTH", site.bearer(f"{site.provider.url}/token")),
    ]
    create_topic(site.broker.bootstrap, topic)
    # Each takes several records of TLS.
    values = [f"{number}" + "x" * 50_000 for number in range(len(ways))]
    issued = site.provider.issued
    for (listener, properties), value in zip(ways, values, strict=True):
        site.run(listener, properties, "produce", topic, value)
    assert site.provider.issued == issued + 1, "all connections of a command share a token"
    read = site.run(*ways[0], "consume", topic, "--from-beginning", "--count", str(len(ways)))
    assert [line.rpartition(" -> ")[2] for line in read.splitlines()] == values


def test_every_command_logs_in(site: Site, topic: str, tmp_path: Path):
    run = lambda *words: site.run("BOTH", site.password(), *words)
    run("topic", "create", topic)
    run("produce", topic, "needle")
    assert "needle" in run("consume", topic, "--from-beginning", "--count", "1", "--group", topic)
    assert "needle" in run("search", topic, "needle")
    assert topic in run("group", "list")
    assert "retention.ms" in run("config", "get", "--topic", topic, "retention.ms")
    assert "snapshot 1" in run("backup", "create", tmp_path / "backup", "--topic", topic)
    if harness.PEER == "chronik":
        run("cluster", "status")
        run("backup", "restore", tmp_path / "backup", "--topic", topic, "--as", f"{topic}-2")
        run("backup", "drill", tmp_path / "backup", "--work-dir", tmp_path)
    variables = {"CHRONIK_COMMAND_CONFIG": str(site.file(site.password())), "CHRONIK_BROKERS": site.address("BOTH")}
    doctor = subprocess.run([server_binary(), "doctor"], env=os.environ | variables, capture_output=True, text=True)
    assert f"advertises {site.address('BOTH')}, and answers" in doctor.stdout


def test_errors_say_what_to_do(site: Site, topic: str):
    good, stranger = site.password(), Authority(site.broker.root / "stranger", "/CN=Stranger")
    without_tls = good | {"security.protocol": "SASL_PLAINTEXT"}
    for listener, properties, expected in [
        ("BOTH", {}, "security.protocol=SSL or SASL_SSL"),
        ("BOTH", without_tls, "security.protocol=SASL_SSL"),
        ("BOTH", site.authority.java(), "it requires authentication"),
        ("OPEN", {}, "security.protocol=SASL_PLAINTEXT, a sasl.mechanism of SCRAM-SHA-256"),
        ("OPEN", without_tls, "it does not offer SCRAM-SHA-512"),
        ("OPEN", good, "security.protocol=SASL_PLAINTEXT"),
        ("PLAINTEXT", without_tls, "this port has no SASL"),
        ("BOTH", site.password(password="wrong"), "Check the password of alice"),
        ("BOTH", site.password("PLAIN", "nobody"), "Check the password of nobody"),
        ("BOTH", site.bearer(site.token_file("another")), "audience"),
        ("BOTH", site.bearer(f"{site.provider.url}/token", "wrong"), "invalid_client"),
        ("BOTH", good | {"ssl.truststore.location": stranger.path}, "trust"),
        ("MUTUAL", site.authority.java(), "certificate"),
    ]:
        said = site.run(listener, properties, "topic", "list", status=1)
        assert expected in said and said.count("\n") == 1, (listener, properties)
        assert "Start a single server" not in said, said

    def by_name(properties: Properties) -> subprocess.CompletedProcess:
        words = [
            str(word).replace("127.0.0.1:", "localhost:") for word in site.command("BOTH", properties, "topic", "list")
        ]
        return subprocess.run(words, capture_output=True, text=True, timeout=PATIENCE_S)

    assert "for another host" in by_name(good).stderr
    assert by_name(good | {"ssl.endpoint.identification.algorithm": ""}).returncode == 0
    assert "/nowhere" in site.run("BOTH", good | {"ssl.truststore.location": "/nowhere"}, "topic", "list", status=2)

    create_topic(site.broker.bootstrap, topic)
    bob = site.password("PLAIN", "bob")
    assert "Ask for an ACL on this topic" in site.run("BOTH", bob, "produce", topic, "x", status=1)
    with closing(Peer(site.broker)) as peer:
        grant(peer, Acl("bob", "Read", "Topic", topic))
    in_group = site.command("BOTH", bob, "consume", topic, "--group", "g", "--timeout", "5s")
    refusal = lambda: subprocess.run(in_group, capture_output=True, text=True, timeout=PATIENCE_S).stderr
    assert "Ask for an ACL on this group" in watch("the new ACL", refusal, lambda it: "ACL on this topic" not in it)


@pytest.mark.chronik_only
def test_a_connection_above_its_quota_gets_no_handshake_and_no_plain_text(site: Site):
    def answers(first_bytes: bytes) -> bool:
        with wire.Connection(site.ports["BOTH"], PATIENCE_S, source="127.0.0.2") as connection:
            connection.sock.sendall(first_bytes)
            try:
                return bool(connection.sock.recv(1))
            except ConnectionError:
                return False

    with closing(Peer(site.broker)) as peer, limited(peer, {"ip": "127.0.0.2"}, connection_creation_rate=2):
        hello = client_hello()
        wait_until("a refusal", PATIENCE_S, lambda: not all(answers(hello) for _ in range(30)))
        with wire.Connection(site.ports["BOTH"], PATIENCE_S, source="127.0.0.2") as connection:
            connection.send(wire.API_VERSIONS, 0, 7)
            assert connection.closed_by_peer()


def test_a_command_and_a_measurement_outlast_their_sessions(site: Site, topic: str, tmp_path: Path):
    create_topic(site.broker.bootstrap, topic)
    load = ["-b", site.address("BOTH"), "--command-config", site.file(site.password()), "--topic", f"{topic}-load"]
    assert "--driver native" in bench(*load).expect(2).err
    load += ["--driver", "native", "--connections", "2"]
    words = site.command("BOTH", site.password(), "consume", topic, "--from-beginning", "--count", "1")
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as waiting:
        try:
            # The driver gives up with the first connection that it loses.
            batches = ["--pipeline", "4", "--batch-size", "40000", "--rate", "4000", "--validate", "--create-topic"]
            written = measured(tmp_path, *load, *batches, "--warmup", "0s", "--duration", f"{SESSION_S + 1}s")
            site.run("PLAINTEXT", {}, "produce", topic, "at last")
            assert waiting.communicate(timeout=PATIENCE_S)[0].endswith(" -> at last\n")
        finally:
            waiting.kill()
    assert written["settings"]["security_protocol"] == "SASL_SSL"
    read = measured(tmp_path, *load, "--mode", "consume")
    assert read["results"]["records"] == written["results"]["records"] > 0

"""Six clients with every way to log in, against one server with an authorizer.

Each way has a user of its own, who may use only names that begin with its own. A check that passes so shows which
principal the server saw.
"""

import re
from dataclasses import replace
from pathlib import Path

import pytest
from confluent_kafka import admin as kafka_admin

from clients import suites
from clients.suites import Security
from security.acls import AUTHORIZER
from security.certificates import Authority
from security.logins import ALLOWED_URLS, BEARER, MECHANISMS, PLAIN, SHA_256, SHA_512, Issuer, Login, jaas, plain_users
from support.harness import PEER, free_port, make_broker
from support.serving import scratch, serve

SUITES = ("java_4_3", "confluent_kafka_python", "franz_go", "sarama", "kafka_python", "kafkajs")
MTLS = "mTLS"
WAYS = (*MECHANISMS, MTLS)
# It produces, and consumes in a group.
CHECK = "group-of-two"
# The first thing that it does needs a login and a right.
SHORTEST_CHECK = "create-topic"
PASSWORD = "correct-horse"
ADMIN = Login(PLAIN, "admin", PASSWORD)
VALIDATOR = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler"
PATIENCE_S = 60.0

each_suite = pytest.mark.parametrize("suite", SUITES)


def user_of(way: str) -> str:
    return f"{way.lower()}-user"


class Server:
    """A broker with a listener for SASL_SSL, one for mTLS, and one for its administrator."""

    def __init__(self, root: Path):
        self.ca, self.issuer = Authority(root / "tls"), Issuer(root)
        self.certificate = self.ca.issue(f"/CN={user_of(MTLS)}")
        self.broker = make_broker(root, owned=True)
        self.ports = {"SASL_PLAINTEXT": self.broker.port, "SASL_SSL": free_port(), "SSL": free_port()}
        self.broker.properties = suites.BROKER_PROPERTIES | self.ca.broker_properties(self.ca.server())
        self.broker.properties |= self._listeners() | self._logins() | self.issuer.properties()
        self.broker.properties |= AUTHORIZER | {"super.users": f"User:{ADMIN.user}"}
        if PEER == "kafka":
            self._adapt_to_kafka()

    def admit_users(self) -> None:
        admin = kafka_admin.AdminClient(ADMIN.librdkafka() | {"bootstrap.servers": self.broker.bootstrap})
        credentials = [scram_credential(mechanism) for mechanism in (SHA_256, SHA_512)]
        for future in admin.alter_user_scram_credentials(credentials).values():
            future.result(PATIENCE_S)
        kinds = (kafka_admin.ResourceType.TOPIC, kafka_admin.ResourceType.GROUP)
        for future in admin.create_acls([own_names(user_of(way), kind) for way in WAYS for kind in kinds]).values():
            future.result(PATIENCE_S)

    def security(self, way: str) -> Security:
        trust = self.ca.root.certificate
        if way == MTLS:
            return Security("SSL", ca=trust, certificate=self.certificate.certificate, key=self.certificate.key)
        if way == BEARER:
            return Security("SASL_SSL", way, token=self.issuer.token(user_of(way)), ca=trust)
        return Security("SASL_SSL", way, user_of(way), PASSWORD, ca=trust)

    def run(self, suite: str, check: str, folder: Path, security: Security, names_of: str) -> suites.Outcome:
        suites.build_or_skip(suite, security)
        bootstrap = f"{self.broker.host}:{self.ports[security.protocol]}"
        return suites.run(
            suite, self.broker, folder, only=[check], security=security, bootstrap=bootstrap, namespace=f"{names_of}-"
        )

    def _listeners(self) -> dict[str, str]:
        addresses = ",".join(f"{name}://{self.broker.host}:{port}" for name, port in self.ports.items())
        return {
            "listeners": addresses,
            "advertised.listeners": addresses,
            "inter.broker.listener.name": "SASL_PLAINTEXT",
            "sasl.mechanism.inter.broker.protocol": PLAIN,
            "listener.name.ssl.ssl.client.auth": "required",
            "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
        }

    def _logins(self) -> dict[str, str]:
        own = {
            "sasl.enabled.mechanisms": ",".join(MECHANISMS),
            "scram-sha-256.sasl.jaas.config": jaas(SHA_256),
            "scram-sha-512.sasl.jaas.config": jaas(SHA_512),
            "oauthbearer.sasl.jaas.config": jaas(BEARER),
            "oauthbearer.sasl.server.callback.handler.class": VALIDATOR,
        }
        settings = {f"listener.name.sasl_ssl.{key}": value for key, value in own.items()}
        settings |= plain_users({user_of(PLAIN): PASSWORD}, "SASL_SSL")
        settings |= plain_users({ADMIN.user: PASSWORD}, "SASL_PLAINTEXT", username=ADMIN.user, password=PASSWORD)
        return settings | {"listener.name.sasl_plaintext.sasl.enabled.mechanisms": PLAIN}

    def _adapt_to_kafka(self) -> None:
        """Its controller has a listener without a login, and it reads only keys that a system property allows."""
        properties = self.broker.properties
        properties["listeners"] += f",CONTROLLER://{self.broker.host}:{self.broker.controller_port}"
        protocols = ["CONTROLLER:PLAINTEXT", *(f"{name}:{name}" for name in self.ports)]
        properties["listener.security.protocol.map"] = ",".join(protocols)
        properties["super.users"] += ";User:ANONYMOUS"
        self.broker.jvm_flags += (f"-D{ALLOWED_URLS}={properties.pop(ALLOWED_URLS)}",)


def scram_credential(mechanism: str) -> kafka_admin.UserScramCredentialUpsertion:
    info = kafka_admin.ScramCredentialInfo(kafka_admin.ScramMechanism[mechanism.replace("-", "_")], 4_096)
    return kafka_admin.UserScramCredentialUpsertion(user_of(mechanism), info, PASSWORD.encode())


def own_names(user: str, kind: kafka_admin.ResourceType) -> kafka_admin.AclBinding:
    return kafka_admin.AclBinding(kind, f"{user}-", "PREFIXED", f"User:{user}", "*", "ALL", "ALLOW")


@pytest.fixture(scope="module")
def server(request: pytest.FixtureRequest) -> Server:
    made = Server(scratch(request))
    serve(request, made.broker)
    made.admit_users()
    return made


def assert_fails(outcome: suites.Outcome, folder: Path, reason: str) -> None:
    """Some clients tell the reason with the check, others in their log, or as they end."""
    assert not outcome.count(suites.PASS)
    said = (folder / "stdout").read_text() + (folder / "stderr").read_text()
    assert re.search(reason, said, re.IGNORECASE), said[-3_000:]


@pytest.mark.parametrize("way", WAYS)
@each_suite
def test_client_produces_and_consumes_as_its_user(suite: str, way: str, server: Server, tmp_path: Path):
    outcome = server.run(suite, CHECK, tmp_path, server.security(way), user_of(way))
    assert not outcome.problem, outcome.problem
    assert outcome.of(CHECK).result == suites.PASS, outcome.of(CHECK).detail


@pytest.mark.parametrize("mechanism", [PLAIN, SHA_512])
@each_suite
def test_client_is_told_of_a_wrong_password(suite: str, mechanism: str, server: Server, tmp_path: Path):
    wrong = replace(server.security(mechanism), password="wrong")
    outcome = server.run(suite, SHORTEST_CHECK, tmp_path, wrong, user_of(mechanism))
    assert_fails(outcome, tmp_path, "authentication.?failed")


@pytest.mark.parametrize("way", WAYS)
def test_names_of_another_user_are_refused(way: str, server: Server, tmp_path: Path):
    other = WAYS[WAYS.index(way) - 1]
    outcome = server.run("franz_go", SHORTEST_CHECK, tmp_path, server.security(way), user_of(other))
    assert_fails(outcome, tmp_path, "TOPIC_AUTHORIZATION_FAILED")

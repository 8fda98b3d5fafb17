"""The first user, and settings with which a server does not start."""

import subprocess
from dataclasses import replace

import pytest

from security.acls import AUTHORIZER, EVERY_ACL
from security.encrypted import logged
from security.logins import (
    ADMIN,
    ALLOWED_URLS,
    BEARER,
    FAILED,
    ILLEGAL_STATE,
    PATIENCE_S,
    PLAIN,
    SHA_256,
    SHA_512,
    Login,
    Session,
    bootstrap,
    fields,
    jaas,
    plain_users,
    refusal,
    sasl_listener,
    say,
    shake_hands,
)
from support import wire
from support.deadline import wait_until
from support.harness import ChronikBroker, die_with_parent

pytestmark = [pytest.mark.chronik_only, pytest.mark.gate]

JAAS, URL = "listener.name.clients.plain.sasl.jaas.config", "sasl.oauthbearer.jwks.endpoint.url"
EXPECTED = {"sasl.oauthbearer.expected.issuer": "tests", "sasl.oauthbearer.expected.audience": "kafka"}
USERS = plain_users({"bob": "hunter2"})


def start_with(broker: ChronikBroker, given: bytes = b"", **environment: str) -> None:
    with broker.log_path.open("ab") as log:
        options = {"stdin": subprocess.PIPE, "stdout": log, "stderr": log, "preexec_fn": die_with_parent}
        broker.process = subprocess.Popen(broker.command(), env=environment, **options)
    with broker.process.stdin as pipe:
        pipe.write(given)
    broker.wait_ready()


def salt_of(broker: ChronikBroker, user: str) -> str:
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        shake_hands(connection, SHA_256)
        return fields(say(connection, f"n,,n={user},r=nonce").message)["s"]


def test_the_first_user_is_made_once(new_broker):
    broker = new_broker()
    broker.properties = sasl_listener(broker, SHA_256, SHA_512) | AUTHORIZER
    # The second start reads a snapshot.
    broker.properties["metadata.log.max.record.bytes.between.snapshots"] = "1"
    status, said = refusal(broker)
    assert (status, "nobody could authenticate" in said, "--bootstrap-user admin" in said) == (78, True, True), said
    broker.extra_args = ["--bootstrap-user", ADMIN.user]
    status, said = refusal(broker)
    assert (status, "--bootstrap-user has no password" in said) == (78, True), said

    start_with(broker, f"{ADMIN.secret}\n".encode())
    admin, other = Session(broker), Login(SHA_256, "other", "password-of-other")
    resources = admin.ask("DescribeAcls", **EVERY_ACL)["resources"]
    assert {acl["principal"] for it in resources for acl in it["acls"]} == {"User:admin"}
    admin.add_user(other)
    decoy = salt_of(broker, "nobody")
    wait_until("a snapshot", PATIENCE_S, lambda: list(broker.data_dir.glob("metadata/*.checkpoint")))
    broker.kill9()
    for path in (it for it in broker.data_dir.rglob("*") if it.is_file() and it.stat().st_size < 1 << 20):
        assert ADMIN.secret.encode() not in path.read_bytes(), path
    assert {path.stat().st_mode & 0o077 for path in broker.data_dir.glob("metadata/*.checkpoint")} == {0}

    late = Login(SHA_256, "late", "password-of-late")
    bootstrap(broker, late)
    broker.start()
    logged(broker, "--bootstrap-user changes nothing")
    codes = [it.attempt(broker.port).code for it in (replace(ADMIN, mechanism=SHA_512), other, late)]
    assert (codes, salt_of(broker, "nobody")) == ([0, 0, FAILED], decoy)

    # With the last user gone, the flag brings nobody back.
    admin = Session(broker)
    for name, mechanism in (("other", 1), ("admin", 2), ("admin", 1)):
        admin.ask("AlterUserScramCredentials", deletions=[{"name": name, "mechanism": mechanism}])
    broker.stop()
    status, said = refusal(broker)
    assert (status, "works only once" in said) == (78, True), said
    assert ADMIN.secret not in broker.stderr()


def test_the_jaas_file_of_kafka_opts_is_read(new_broker):
    broker = new_broker()
    broker.properties = sasl_listener(broker, PLAIN) | {JAAS.replace("clients", "CLIENTS"): USERS[JAAS]}
    path = broker.root / "kafka_server_jaas.conf"
    path.write_text(
        f"// Users\nKafkaServer {{\n  {jaas(PLAIN, user_bob='hunter2')}\n}};\nClient {{ x.Y required; }};\n"
    )
    start_with(broker, KAFKA_OPTS=f"-Xmx1g -Djava.security.auth.login.config={path}")
    assert Login(PLAIN, "bob", "hunter2").attempt(broker.port).code == 0
    logged(broker, "clients authenticate, and nothing authorises", "authorizer.class.name")
    logged(broker, "listener.name.CLIENTS.plain.sasl.jaas.config", "it is not read")


def test_a_listener_without_sasl_has_no_logins_and_no_tokens(new_broker):
    broker = new_broker(properties={"delegation.token.secret.key": "key", "chronik.journal.bytes": str(32 << 20)})
    bootstrap(broker)
    broker.start()
    logged(broker, "--bootstrap-user is set, and no listener has SASL")
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        assert shake_hands(connection, PLAIN) == (ILLEGAL_STATE, [])
        connection.send(41, 1, 0, wire.array([]))
        assert wire.decode(["h", ["s"], "i"], connection.receive()[1])[0] == 64
    assert "nothing authorises" not in broker.stderr()


@pytest.mark.parametrize(
    ("mechanisms", "properties", "status", "said"),
    [
        ([], {}, 78, "set sasl.enabled.mechanisms"),
        (["GSSAPI", PLAIN], USERS, 2, "GSSAPI is not built"),
        ([PLAIN], {}, 78, f"PLAIN needs {JAAS}="),
        ([PLAIN], {JAAS: USERS[JAAS].rstrip(";")}, 78, "must end with a semicolon"),
        ([PLAIN], {JAAS: USERS[JAAS].replace("=", " ")}, 78, "option 1 is not"),
        ([PLAIN], {JAAS: "com.sun.security.auth.module.JndiLoginModule required;"}, 2, "no Java class is loaded"),
        (
            [PLAIN],
            USERS | {"listener.name.clients.plain.sasl.server.callback.handler.class": "a.B"},
            2,
            "no Java class",
        ),
        ([BEARER], {}, 78, "tokens without a signature are never accepted"),
        # CVE-2025-27817
        ([BEARER], {URL: "file:keys.json"}, 78, f"add it to {ALLOWED_URLS}"),
        ([BEARER], {URL: "file:keys.json", ALLOWED_URLS: "file:keys"}, 78, "this URL is not allowed"),
        (
            [BEARER],
            {URL: "file:missing.json", ALLOWED_URLS: "file:missing.json"} | EXPECTED,
            78,
            "can not be read from missing",
        ),
        ([BEARER], {URL: "jar:keys", ALLOWED_URLS: "jar:keys"}, 78, "must begin with https:"),
    ],
    ids=range(12),
)
def test_a_start_is_refused(tmp_path, mechanisms: list[str], properties: dict[str, str], status: int, said: str):
    broker = ChronikBroker(tmp_path)
    broker.properties = sasl_listener(broker, *mechanisms) | properties
    found, words = refusal(broker)
    assert (found, said in words, "hunter2" in words) == (status, True, False), words

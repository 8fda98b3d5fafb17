"""JAAS files, Java's options and encodings mean to the server and its commands what they mean to Kafka."""

import subprocess
from pathlib import Path

import pytest

from security.certificates import Authority
from security.encrypted import add_listeners, logged
from security.logins import FAILED, PATIENCE_S, PLAIN, Login, jaas, plain_users, sasl_listener
from security.test_login_starts import start_with
from support import kafka_tools
from support.commands import command
from support.harness import Broker, ChronikBroker, server_binary, write_properties

JAAS_FILE = "-Djava.security.auth.login.config"
WAY_IN = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"


def with_logins(broker: Broker, keys: dict[str, str]) -> int:
    """Adds the listener CLIENTS with PLAIN, and returns its port."""
    (port,) = add_listeners(broker, {"CLIENTS": {"sasl.enabled.mechanisms": PLAIN}}).values()
    protocols = broker.properties["listener.security.protocol.map"].replace(":SSL", ":SASL_PLAINTEXT")
    broker.properties |= keys | {"listener.security.protocol.map": protocols}
    return port


def jaas_file(folder: Path, section: str, **options: str) -> Path:
    path = folder / f"{section}.conf"
    path.write_text(f"{section} {{ {jaas(PLAIN, **options)} }};\n")
    return path


def list_topics(port: int, config: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    return command(
        f"127.0.0.1:{port}", "topic", "list", "--command-config", config, env=variables, timeout_s=PATIENCE_S
    )


@pytest.mark.gate
def test_a_jaas_file_has_system_properties_in_it(new_broker, monkeypatch: pytest.MonkeyPatch):
    broker = new_broker()
    port = with_logins(broker, {})
    path = jaas_file(broker.root, "KafkaServer", user_a="${app.pw}", user_b="${{b}}${/}${app.pw}")
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", f"{JAAS_FILE}==file:{path} -Dapp.pw='x y'")
    broker.start()
    attempts = [("a", "x y"), ("b", "${{b}}/x y"), ("a", "${app.pw}")]
    assert [Login(PLAIN, *it).attempt(port).code for it in attempts] == [0, 0, FAILED]


@pytest.mark.gate
@pytest.mark.chronik_only
@pytest.mark.parametrize(
    ("variable", "section", "said"),
    [("KAFKA_OPTS", "KafkaServer", "add -Dapp.pw=VALUE"), ("EXTRA_ARGS", "Client", "in the section KafkaServer")],
)
def test_a_jaas_file_that_lacks_something_is_named(new_broker, variable: str, section: str, said: str):
    broker = new_broker()
    broker.properties = sasl_listener(broker, PLAIN)
    path = jaas_file(broker.root, section, user_a="${app.pw}")
    with pytest.raises(AssertionError, match="ended with 78"):
        start_with(broker, **{variable: f"{JAAS_FILE}={path}"})
    assert said in broker.stderr() and f"{path} of {variable}" in broker.stderr()


@pytest.mark.gate
def test_a_command_logs_in_by_the_section_of_clients(new_broker):
    broker = new_broker()
    port, config = with_logins(broker, plain_users({"a": "x"})), broker.root / "client.properties"
    broker.start()
    config.write_text(WAY_IN)
    path = jaas_file(broker.root, "KafkaClient", username="a", password="${app.pw}")
    assert list_topics(port, config, KAFKA_OPTS=f"{JAAS_FILE}={path} -Dapp.pw=x").returncode == 0
    other = jaas_file(broker.root, "KafkaServer", user_a="x")
    refused = list_topics(port, config, KAFKA_OPTS=f"{JAAS_FILE}={other}")
    assert refused.returncode == 2 and "KafkaClient" in refused.stderr and str(other) in refused.stderr
    config.write_text(f"{WAY_IN}sasl.jaas.config={jaas(PLAIN, username='a', password='x')}\n")
    assert list_topics(port, config, KAFKA_OPTS=f"{JAAS_FILE}=missing").returncode == 0


@pytest.mark.kafka_tools
def test_the_same_bytes_are_the_same_password_for_every_tool(new_broker):
    # The second byte of the sharp s is a letter of Windows-1252, and a control character of Latin-1.
    password, broker = "gr\u00fc\u00dfe", new_broker()
    port, config = with_logins(broker, plain_users({"a": password})), broker.root / "client.properties"
    broker.start()
    config.write_text(f"{WAY_IN}sasl.jaas.config={jaas(PLAIN, username='a', password=password)}\n")
    ours = list_topics(port, config)
    assert ours.returncode == 0 and "read as Latin-1" in ours.stderr and "gr" not in ours.stderr.split(": ", 1)[1]
    way_in = ["--bootstrap-server", f"127.0.0.1:{port}", "--command-config", config]
    kafka_tools.run_tool(kafka_tools.TOPICS, "--list", *way_in)
    if isinstance(broker, ChronikBroker):
        logged(broker, "WARN", "server.properties", "sasl.jaas.config is written in UTF-8")


@pytest.mark.gate
@pytest.mark.chronik_only
@pytest.mark.parametrize("space", [r"[\\s]?", r"[\s]?"], ids=["doubled", "single"])
def test_the_escapes_of_kafkas_image_count_in_variables(new_broker, space: str):
    broker = new_broker()
    authority = Authority(broker.root / "certificates")
    ports = add_listeners(broker, {"MUTUAL": {"ssl.client.auth": "required"}, "CLIENTS": {}})
    broker.properties |= authority.broker_properties(authority.server()) | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,MUTUAL:SSL,CLIENTS:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": PLAIN,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:svc",
    }
    start_with(
        broker,
        KAFKA_SSL_PRINCIPAL_MAPPING_RULES=f"RULE:^CN={space}(.*)$/$1/",
        KAFKA_LISTENER_NAME_CLIENTS_PLAIN_SASL_JAAS_CONFIG=jaas(PLAIN, user_a="x").replace(" ", " \\\n  "),
    )
    assert Login(PLAIN, "a", "x").attempt(ports["CLIENTS"]).code == 0
    config = write_properties(broker.root / "client.properties", authority.java(authority.issue("/CN=svc")))
    way_in = ["--brokers", f"127.0.0.1:{ports['MUTUAL']}", "--command-config", config]
    subprocess.run([server_binary(), "topic", "create", "mine", *way_in], check=True, timeout=PATIENCE_S)

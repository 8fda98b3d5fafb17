"""The way to the keys of an issuer, and documents that withdraw them."""

import base64
import http.server
import os
import re
import ssl
from collections.abc import Iterator
from urllib.parse import urlsplit

import pytest

from security.certificates import Authority
from security.encrypted import logged
from security.logins import BEARER, FAILED, PATIENCE_S, Issuer, refusal, sasl_listener
from support.codes import final_code
from support.harness import REPOSITORY, ChronikBroker, free_port
from support.web import QuietHandler, serving_http

pytestmark = pytest.mark.chronik_only

SECRET = "s3cr3t"


class Keys(http.server.ThreadingHTTPServer):
    """Has the keys at /keys, also as a proxy. /moved leads there, and /loop to itself."""

    def __init__(self, issuer: Issuer):
        super().__init__(("127.0.0.1", 0), Handler)
        self.issuer, self.host = issuer, f"127.0.0.1:{self.server_port}"
        # The first line of each request without its version, and its header `Authorization`.
        self.asked: list[tuple[str, str | None]] = []


class Handler(QuietHandler):
    server: Keys

    def do_GET(self) -> None:
        self.server.asked.append((f"{self.command} {self.path}", self.headers["Authorization"]))
        path = urlsplit(self.path).path
        self.send_response({"/keys": 200, "/moved": 302, "/loop": 307, "/down": 503}.get(path, 404))
        self.send_header("Location", "/keys" if path == "/moved" else path)
        self.end_headers()
        self.wfile.write(self.server.issuer.path.read_bytes())

    do_CONNECT = do_GET


@pytest.fixture
def keys(tmp_path, monkeypatch) -> Iterator[Keys]:
    for name in [name for name in os.environ if name.upper().endswith("_PROXY") or name.startswith("SSL_CERT_")]:
        monkeypatch.delenv(name)
    with serving_http(Keys(Issuer(tmp_path / "issuer"))) as server:
        yield server


@pytest.fixture
def broker(new_broker) -> ChronikBroker:
    return new_broker()


def trust(broker: ChronikBroker, keys: Keys, url: str) -> ChronikBroker:
    broker.properties = sasl_listener(broker, BEARER) | keys.issuer.properties(url)
    broker.properties |= {
        "sasl.oauthbearer.jwks.endpoint.refresh.ms": "50",
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms": "10",
        "connection.failed.authentication.delay.ms": "0",
    }
    return broker


def wait_for(code: int, broker: ChronikBroker, keys: Keys) -> None:
    login = keys.issuer.login("carol")
    assert final_code(lambda: login.attempt(broker.port).code, PATIENCE_S, {0, FAILED} - {code}) == code


@pytest.mark.gate
def test_an_empty_document_withdraws_all_keys(broker, keys):
    trust(broker, keys, f"http://{keys.host}/keys").start()
    keys.issuer.path.write_text("{}")
    logged(broker, "it is no JSON object", "The last keys stay in use")
    assert keys.issuer.login("carol").attempt(broker.port).code == 0
    keys.issuer.path.write_text('{"keys":[]}')
    wait_for(FAILED, broker, keys)
    logged(broker, "Every token is refused")
    broker.restart()
    keys.issuer.publish()
    wait_for(0, broker, keys)


def test_a_key_that_may_not_verify_does_not_count(broker, keys):
    keys.issuer.add_key("ES256", "other")
    keys.issuer.keys["ES256"]["key_ops"] = ["sign", "verify"]
    keys.issuer.keys["other"]["key_ops"] = ["encrypt"]
    keys.issuer.publish()
    trust(broker, keys, keys.issuer.path.as_uri()).start()
    assert keys.issuer.login("carol").attempt(broker.port).code == 0
    assert keys.issuer.login("carol", header={"kid": "other"}).attempt(broker.port).code == FAILED


@pytest.mark.parametrize(("name", "claim"), [("issuer", "iss"), ("audience", "aud")])
def test_a_server_takes_tokens_of_any_tenant_only_if_it_is_told_to(broker, keys, name: str, claim: str):
    trust(broker, keys, keys.issuer.path.as_uri())
    del broker.properties[f"sasl.oauthbearer.expected.{name}"]
    broker.properties[f"sasl.oauthbearer.allow.unverified.{name}"] = "false"
    assert broker.refused_start() == 78
    assert f"OAUTHBEARER needs sasl.oauthbearer.expected.{name}" in broker.stderr()

    broker.properties[f"sasl.oauthbearer.allow.unverified.{name}"] = "true"
    broker.start()
    codes = {it: keys.issuer.login("carol", **{it: "other"}).attempt(broker.port).code for it in ("iss", "aud")}
    assert codes == {"iss": FAILED, "aud": FAILED} | {claim: 0}


def test_the_unit_starts_a_node_again_whose_provider_was_down(broker, keys):
    unit = (REPOSITORY / "deploy/debian/chronik.service").read_text()
    (final,) = re.findall("RestartPreventExitStatus=(.*)", unit)

    status = trust(broker, keys, f"http://{keys.host}/down").refused_start()

    assert "it answers 503" in broker.stderr() and str(status) not in ["0", *final.split()]


def test_a_key_that_is_replaced_under_its_name_is_read_at_once(broker, keys):
    trust(broker, keys, f"http://{keys.host}/keys")
    del broker.properties["sasl.oauthbearer.jwks.endpoint.refresh.ms"]
    broker.start()

    keys.issuer.add_key("ES256")

    wait_for(0, broker, keys)


def test_a_redirect_is_followed(broker, keys):
    status, said = refusal(trust(broker, keys, f"http://{keys.host}/loop"))
    assert (status, "it redirects more than 20 times" in said) == (75, True), said
    trust(broker, keys, f"http://{keys.host}/moved").start()
    assert keys.issuer.login("carol").attempt(broker.port).code == 0


def test_a_password_in_the_address_is_sent_and_not_logged(broker, keys):
    status, said = refusal(trust(broker, keys, f"http://app:{SECRET}@{keys.host}/none"))
    assert (status, f"http://{keys.host}/none: it answers 404" in said, SECRET in said) == (75, True, False), said
    trust(broker, keys, f"http://app:{SECRET}@{keys.host}/keys").start()
    keys.issuer.path.write_text("{}")
    logged(broker, "The last keys stay in use")
    assert SECRET not in broker.stderr()
    assert keys.asked[0][1] == "Basic " + base64.b64encode(f"app:{SECRET}".encode()).decode()


def test_the_proxy_of_the_environment_is_used(broker, keys, monkeypatch):
    behind = f"127.0.0.1:{free_port()}"
    monkeypatch.setenv("HTTPS_PROXY", f"http://{keys.host}")
    said = refusal(trust(broker, keys, f"https://{behind}/keys"))[1]
    assert "HTTPS_PROXY names a proxy" in said and keys.asked[0][0] == f"CONNECT {behind}", said
    for exempt in ("*", "example.org,127.0.0.1"):
        keys.asked.clear()
        monkeypatch.setenv("NO_PROXY", exempt)
        assert ("refused" in refusal(broker)[1], keys.asked) == (True, [])
    monkeypatch.delenv("NO_PROXY")
    monkeypatch.setenv("http_proxy", f"http://{keys.host}")
    trust(broker, keys, f"http://{behind}/keys").start()
    assert keys.asked[0][0] == f"GET http://{behind}/keys"


def test_a_system_without_root_certificates_is_told_so(broker, keys, monkeypatch, tmp_path):
    authority = Authority(tmp_path / "certificates")
    own, context, server = (
        authority.server(names="IP:127.0.0.1"),
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER),
        Keys(keys.issuer),
    )
    context.load_cert_chain(own.certificate, own.key)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    with serving_http(server):
        monkeypatch.setenv("SSL_CERT_FILE", os.devnull)
        status, said = refusal(trust(broker, keys, f"https://{server.host}/keys"))
        assert (status, "No root certificates were found" in said) == (75, True), said
        monkeypatch.setenv("SSL_CERT_FILE", authority.path)
        broker.start()
        assert keys.issuer.login("carol").attempt(broker.port).code == 0

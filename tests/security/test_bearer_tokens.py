"""OAUTHBEARER, with the keys of the issuer on a server of the test."""

import hmac
import http.server
import json
import time
from collections.abc import Iterator

import pytest

from security.encrypted import logged
from security.logins import (
    BEARER,
    FAILED,
    PATIENCE_S,
    Issuer,
    Login,
    Session,
    base64url,
    refusal,
    sasl_listener,
    say,
    shake_hands,
)
from support import wire
from support.codes import final_code
from support.deadline import wait_until
from support.harness import ChronikBroker
from support.serving import scratch, serve
from support.web import QuietHandler, serving_http

pytestmark = [pytest.mark.chronik_only, pytest.mark.gate]

URL = "sasl.oauthbearer.jwks.endpoint.url"


class KeyServer(http.server.ThreadingHTTPServer):
    """Serves the keys at /keys, sends everything else to another scheme, and notes what it is asked."""

    def __init__(self, issuer: Issuer):
        super().__init__(("127.0.0.1", 0), KeyHandler)
        self.issuer, self.asked, self.status = issuer, [], 200
        self.url = f"http://127.0.0.1:{self.server_port}"


class KeyHandler(QuietHandler):
    def do_GET(self) -> None:
        self.server.asked.append(self.path)
        self.send_response(self.server.status if self.path == "/keys" else 302)
        self.send_header("Location", f"https://127.0.0.1:{self.server.server_port}/keys")
        self.end_headers()
        self.wfile.write(self.server.issuer.path.read_bytes())


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KeyServer]:
    issuer = Issuer(tmp_path_factory.mktemp("issuer"))
    issuer.add_key("RSA")
    issuer.add_key("ES384")
    with serving_http(KeyServer(issuer)) as served:
        yield served


@pytest.fixture(scope="module")
def server(request: pytest.FixtureRequest, keys) -> ChronikBroker:
    broker = ChronikBroker(scratch(request))
    broker.properties = sasl_listener(broker, BEARER) | keys.issuer.properties(f"{keys.url}/keys")
    broker.properties |= {
        "listener.name.clients.oauthbearer.sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms": "100",
        "listener.name.clients.oauthbearer.sasl.server.callback.handler.class": (
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler"
        ),
        "connection.failed.authentication.delay.ms": "0",
    }
    return serve(request, broker)


def test_every_algorithm_logs_in(server: ChronikBroker, keys: KeyServer):
    for algorithm in ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384"):
        answer = keys.issuer.login("carol", algorithm=algorithm).attempt(server.port)
        assert (answer.code, 3_000_000 < answer.lifetime_ms <= 3_600_000) == (0, True), algorithm


@pytest.mark.parametrize(
    ("claims", "said"),
    [
        ({"aud": "another"}, "audience is not in sasl.oauthbearer.expected.audience"),
        ({"iss": "https://another.test"}, "issuer is not sasl.oauthbearer.expected.issuer"),
        ({"exp": 1_000}, "the token has expired"),
        ({"iat": 2**40}, "the token is not valid yet"),
        ({"exp": None}, "no time in the claim exp"),
        ({"iat": None}, "no time in the claim iat"),
        ({"sub": None}, "sasl.oauthbearer.sub.claim.name"),
    ],
    ids=range(7),
)
def test_a_token_that_breaks_a_rule_is_refused(server: ChronikBroker, keys: KeyServer, claims: dict, said: str):
    answer = keys.issuer.login("carol", **claims).attempt(server.port)
    assert (answer.code, answer.words) == (FAILED, '{"status":"invalid_token"}')
    assert len(logged(server, "login failed", said)) == 1


def test_a_forged_token_is_refused(server: ChronikBroker, keys: KeyServer, tmp_path):
    header, claims, signature = keys.issuer.token("carol", "RS256").split(".")
    admin = keys.issuer.token("admin").split(".")[1]
    unsigned, shared = (base64url(json.dumps({"alg": it, "kid": "RSA"}).encode()) for it in ("none", "HS256"))
    mac = base64url(hmac.digest(keys.issuer.keys["RSA"]["n"].encode(), f"{shared}.{claims}".encode(), "sha256"))
    forger = Issuer(tmp_path)
    own_keys = {"jwk": forger.keys["ES256"], "jku": f"{keys.url}/forged", "x5u": f"{keys.url}/forged"}
    forged = [
        f"{header}.{admin}.{signature}",
        f"{unsigned}.{claims}.",
        f"{shared}.{claims}.{mac}",
        f"{header}.{claims}",
    ]
    for token in [*forged, forger.token("carol", header=own_keys)]:
        assert Login(BEARER, "carol", token).attempt(server.port).code == FAILED, token
    with wire.Connection(server.port, PATIENCE_S) as connection:
        shake_hands(connection, BEARER)
        assert say(connection, f"n,a=admin,\x01auth=Bearer {header}.{claims}.{signature}\x01\x01").code == FAILED
    logged(server, "login failed", "the token is unsigned")
    assert "/forged" not in keys.asked


def test_a_session_ends_with_its_token(server: ChronikBroker, keys: KeyServer):
    session = Session(server, keys.issuer.login("dora", exp=time.time() + 1))
    wait_until("the session to end", PATIENCE_S, lambda: "connection" in session.ask("ListGroups"))
    logged(server, "User:dora", "the session has expired")


def test_new_keys_are_fetched_and_the_last_ones_outlive_the_issuer(server: ChronikBroker, keys: KeyServer):
    issuer, keys.status = keys.issuer, 503
    issuer.add_key("ES256", "new")
    new, retired = issuer.login("carol", header={"kid": "new"}), issuer.login("carol", algorithm="ES384")
    del issuer.keys["ES384"]
    issuer.publish()
    assert new.attempt(server.port).code == FAILED
    logged(server, "it answers 503", "The last keys stay in use")
    assert retired.attempt(server.port).code == 0
    keys.status = 200
    assert final_code(lambda: new.attempt(server.port).code, PATIENCE_S, {FAILED}) == 0
    assert final_code(lambda: retired.attempt(server.port).code, PATIENCE_S, {0}) == FAILED


def test_only_the_configured_address_is_read(server: ChronikBroker, keys: KeyServer, tmp_path):
    """CVE-2025-27817"""
    change = {"name": f"listener.name.clients.oauthbearer.{URL}", "configOperation": 0, "value": f"{keys.url}/altered"}
    resources = [{"resourceType": 4, "resourceName": "1", "configs": [change]}]
    answer = Session(server, keys.issuer.login("carol")).ask("IncrementalAlterConfigs", resources=resources)
    assert answer["responses"][0]["errorCode"] != 0
    broker = ChronikBroker(tmp_path)
    broker.properties = sasl_listener(broker, BEARER) | keys.issuer.properties(f"{keys.url}/moved")
    broker.properties["sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"] = "10"
    status, said = refusal(broker)
    assert (status, "it redirects away from http" in said) == (75, True), said
    broker.properties[URL] = f"{keys.url}/unlisted"
    assert refusal(broker)[0] == 78
    assert set(keys.asked) == {"/keys", "/moved"}

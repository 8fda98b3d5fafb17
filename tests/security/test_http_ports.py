"""The search port has the guard of the console, and idle connections keep nobody from either."""

import base64
import json
import select
import socket
import ssl
from contextlib import ExitStack, closing

import pytest

from security.acls import AUTHORIZER, Acl, grant
from security.certificates import Authority
from security.encrypted import PATIENCE_S, logged, stalled
from security.logins import BEARER, PLAIN, Issuer, plain_users, sasl_listener
from support.admin import create_topic
from support.exchange import Peer
from support.harness import HOST, SMALL_JOURNAL, ChronikBroker, free_port
from support.web import Endpoint

pytestmark = pytest.mark.chronik_only

# What a proxy on this machine adds.
PROXIED = {"X-Forwarded-For": "192.0.2.7"}
BOB = {"Authorization": f"Basic {base64.b64encode(b'bob:secret').decode()}"}
# Of one port.
PLACES = 64


def ask(port: int, path: str, headers: dict[str, str], tls: ssl.SSLContext | None = None) -> tuple[int, str]:
    endpoint = Endpoint(f"{'https' if tls else 'http'}://{HOST}:{port}", PATIENCE_S, tls)
    answer = endpoint.request(f"GET {path}", None, headers)
    return answer.status, answer.body.decode()


def start(server: ChronikBroker) -> int:
    """With the topic `t`, and a search port on all addresses, which only this machine calls. Returns that port."""
    port = free_port()
    server.properties |= SMALL_JOURNAL | {"search.listener": f"0.0.0.0:{port}"}
    server.start()
    create_topic(server.bootstrap, "t")
    return port


def with_logins(server: ChronikBroker, ca: Authority, host: str, client_auth: str, more: str = "") -> None:
    """A plain listener first, then one with SASL_SSL."""
    listeners = f"PLAINTEXT://{server.bootstrap},CLIENTS://{host}:{free_port()}"
    server.properties |= ca.broker_properties(ca.server()) | plain_users({"bob": "secret"})
    server.properties |= {
        "listeners": listeners,
        "advertised.listeners": listeners.replace("0.0.0.0", "127.0.0.1"),
        "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CLIENTS:SASL_SSL{more}",
        "listener.name.clients.ssl.client.auth": client_auth,
        "sasl.enabled.mechanisms": PLAIN,
    }


@pytest.mark.gate
def test_a_password_alone_is_not_enough_where_the_listener_wants_a_certificate_too(new_broker, tmp_path):
    server = new_broker()
    with_logins(server, Authority(tmp_path), "0.0.0.0", "required")
    port = start(server)
    status, words = ask(port, "/t/_search", BOB)
    assert status == 403 and "SEARCH:SSL" in words and "listener.name.search.ssl.client.auth" in words
    assert ask(server.metrics_port, "/v1/topics", BOB)[0] == 403
    assert ask(port, "/", {})[0] == 200
    logged(server, "the search port serves nobody")


@pytest.mark.parametrize(("is_same_authority", "status"), [(True, 200), (False, 403)])
def test_the_certificate_beside_a_login_is_one_that_the_listener_takes(
    new_broker, tmp_path, is_same_authority: bool, status: int
):
    server, ca = new_broker(), Authority(tmp_path)
    issuer = ca if is_same_authority else Authority(tmp_path, "/CN=Scrapers")
    with_logins(server, ca, "0.0.0.0", "required", ",SEARCH:SSL,METRICS:SSL")
    for name in ("search", "metrics"):
        server.properties[f"listener.name.{name}.ssl.client.auth"] = "requested"
        server.properties[f"listener.name.{name}.ssl.truststore.location"] = issuer.path
    search, own = start(server), ca.context(issuer.issue("/CN=a"))
    for port, path in ((search, "/t/_search"), (server.metrics_port, "/v1/topics")):
        assert ask(port, path, BOB | PROXIED, own)[0] == status
        assert ask(port, path, BOB, ca.context())[0] == 403
        assert ask(port, path, {}, own)[0] == (401 if is_same_authority else 403)


@pytest.mark.parametrize(("host", "said"), [("0.0.0.0", "SEARCH:SSL"), ("127.0.0.1", "loopback only")])
def test_no_password_comes_from_the_network_where_the_listener_would_not_take_it(
    new_broker, tmp_path, host: str, said: str
):
    server = new_broker()
    with_logins(server, Authority(tmp_path), host, "none")
    port = start(server)
    assert ask(port, "/t/_search", BOB)[0] == 200
    status, words = ask(port, "/t/_search", BOB | PROXIED)
    assert status == 403 and said in words
    logged(server, "the search port serves only this machine", said)


@pytest.mark.gate
def test_the_search_port_answers_to_the_names_of_its_node_only(new_broker):
    server = new_broker(properties={"console.enable": "false", "console.hosts": "search.example"})
    listeners = f"PLAINTEXT://{server.bootstrap},OUTSIDE://127.0.0.1:{free_port()}"
    server.properties["listeners"] = listeners
    server.properties["advertised.listeners"] = listeners.replace("OUTSIDE://127.0.0.1", "OUTSIDE://node1.example")
    server.properties["listener.security.protocol.map"] = "PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT"
    port = start(server)
    for name in ("localhost", "192.0.2.1", "[::1]", "NODE1.example", "search.example", socket.gethostname()):
        assert ask(port, "/t/_search", {"Host": f"{name}:{port}"} | PROXIED)[0] == 200, name
    with stalled(port, b"GET /t/_search HTTP/1.0\r\n\r\n") as nameless, nameless.makefile("rb") as answer:
        assert answer.readline().split()[1] == b"200"
    for path in ("/t/_search", "/"):
        status, words = ask(port, path, {"Host": "other.example"})
        assert status == 403 and "console.hosts" in json.loads(words)["error"]["reason"]
        assert ask(port, path, {"Sec-Fetch-Site": "cross-site"})[0] == 403


def test_the_caller_of_a_proxy_has_no_rights_of_loopback(new_broker):
    server = new_broker(properties=AUTHORIZER | {"allow.everyone.if.no.acl.found": "true"})
    port = start(server)
    with closing(Peer(server)) as peer:
        grant(peer, Acl("ANONYMOUS", "Read", "Topic", "t", host="127.0.0.1"))
    assert [ask(port, "/t/_search", headers)[0] for headers in ({}, PROXIED)] == [200, 404]


@pytest.mark.parametrize(
    "first_bytes",
    [pytest.param(b"", marks=pytest.mark.gate), b"GET /livez HTTP/1.1\r\nHo", b"GET / HTTP/1.1\r\nHost: [::1]\r\n\r\n"],
    ids=["silent", "half-a-head", "answered"],
)
def test_the_longest_idle_connection_makes_way(new_broker, first_bytes: bytes):
    server = new_broker()
    search = start(server)
    for port, path in ((server.metrics_port, "/livez"), (search, "/t/_search")):
        with ExitStack() as stack:
            idle = [stack.enter_context(stalled(port, first_bytes)) for _ in range(PLACES)]
            assert ask(port, path, {})[0] == 200
            if not first_bytes:
                assert select.select(idle, [], [], 0)[0] == idle[:1]


def test_a_connection_whose_request_is_handled_keeps_its_place(new_broker):
    port = start(new_broker())
    head = b"POST /t/_count HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n"
    with ExitStack() as stack:
        handled = stack.enter_context(stalled(port, head))
        answer = stack.enter_context(handled.makefile("rb"))
        assert b" 100 " in answer.readline() + answer.readline()
        for _ in range(PLACES + 10):
            stack.enter_context(stalled(port, b""))
        assert ask(port, "/", {})[0] == 200
        handled.sendall(b"{}")
        assert b" 200 " in answer.readline()


def test_a_setting_names_the_listener_whose_credentials_count(new_broker, tmp_path):
    server, issuer = new_broker(), Issuer(tmp_path / "issuer")
    server.properties = sasl_listener(server, PLAIN) | plain_users({"bob": "secret"}) | issuer.properties()
    server.properties |= {
        "listeners": f"CLIENTS://{server.bootstrap},TOKENS://{HOST}:{free_port()}",
        "listener.security.protocol.map": "CLIENTS:SASL_PLAINTEXT,TOKENS:SASL_PLAINTEXT",
        "listener.name.tokens.sasl.enabled.mechanisms": BEARER,
        "http.listener.name": "TOKENS",
    }
    server.start()

    token = {"Authorization": f"Bearer {issuer.token('carol')}"}
    assert [ask(server.metrics_port, "/v1/topics", it)[0] for it in (token, BOB)] == [200, 401]
    server.stop()
    server.properties["http.listener.name"] = "OTHER"
    assert server.refused_start() == 78

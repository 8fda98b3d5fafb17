"""The JSON API without a browser: its description, bad input, who gets in, and what it costs when nobody looks."""

import base64
import select
import shlex
import socket
import subprocess
import time
from contextlib import ExitStack, closing

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

from console.consoles import FROM_NETWORK, PATIENCE_S, Api, commit, escaped, write
from security.acls import AUTHORIZER, Acl, grant
from security.certificates import Authority
from security.encrypted import add_listeners, logged
from security.logins import (
    ADMIN,
    BEARER,
    MECHANISMS,
    PLAIN,
    Issuer,
    Login,
    Session,
    bootstrap,
    plain_users,
    round_trip,
    sasl_listener,
)
from support.admin import create_topic
from support.codes import HTTP_UNAVAILABLE, final_code
from support.deadline import wait_until
from support.harness import SMALL_JOURNAL, ChronikBroker, free_port, server_binary
from support.proc import of_threads

pytestmark = pytest.mark.chronik_only

BOB = Login(PLAIN, "bob", "password-of-bob")


def header(who: Login) -> dict[str, str]:
    pair = base64.b64encode(f"{who.user}:{who.secret}".encode()).decode()
    return {"Authorization": f"Bearer {who.secret}" if who.mechanism == BEARER else f"Basic {pair}"}


def make_public(server: ChronikBroker) -> None:
    """Binds the listeners to all addresses. Only this machine calls them."""
    local = server.properties.get("listeners", f"PLAINTEXT://{server.bootstrap}")
    server.properties |= {"listeners": local.replace("127.0.0.1", ""), "advertised.listeners": local}


def statuses(api: Api, headers: dict[str, str] | None = None) -> list[int]:
    """Of a look, of reading records, and of a change."""
    asked = [("GET", "topics/t", None), ("POST", "topics/t/search", {}), ("POST", "topics/t/records", {"value": "v"})]
    return [api.send(method, f"/v1/{path}", body, headers).status for method, path, body in asked]


@pytest.mark.gate
def test_every_route_answers_as_described_and_names_its_command(server: ChronikBroker):
    api, group = Api(server), "-a b/c"
    api.ask("POST", "topics", {"topic": "-t", "partitions": 2, "config": {"retention.ms": "-1"}})
    headers = [{"name": "h", "value": "x=y"}]
    record = {"key": "--acks=0", "value": "it's -p 0", "partition": 1, "headers": headers}
    written = api.ask("POST", "topics/-t/records", record)
    words = shlex.split(written["command"])
    subprocess.run([server_binary(), words[1], "-X", server.bootstrap, *words[2:]], check=True, timeout=PATIENCE_S)
    found = api.ask("POST", "topics/-t/search", {"limit": 1})
    rest = api.ask("POST", "topics/-t/search", {"next": found["next"]})
    assert (found["reason"], rest["complete"]) == ("page is full", True)
    for record in found["records"] + rest["records"]:
        assert (record["key"], record["value"], record["headers"]) == ("--acks=0", "it's -p 0", headers)
    tail = api.ask("POST", "topics/-t/tail", {"after": [0, 1]})
    assert ([it["offset"] for it in tail["records"]], tail["after"]) == ([1], [0, 2])

    change = {"set": {"retention.ms": "86400000"}}
    retention = lambda: next(it["value"] for it in api.get("topics/-t/config")["items"] if it["key"] == "retention.ms")
    assert api.ask("PATCH", "topics/-t/config?dry_run", change)["complete"] and retention() == "-1"
    assert api.ask("PATCH", "topics/-t/config?yes", change) and retention() == "86400000"
    number = api.get("config/history?limit=1")["items"][0]["change"]
    assert api.ask("POST", f"config/history/{number}/revert", {}) and retention() == "-1"

    commit(server.bootstrap, group, "-t", [0, 1])
    path = f"groups/{escaped(group)}"
    assert api.ask("POST", f"{path}/reset?dry_run=true", {"to": "latest"})["records_skipped"] == 1
    assert api.get(path)["lag"] == 1
    assert api.ask("POST", f"{path}/reset", {"to": "shift", "value": -1, "topic": "-t:1"})["records_again"] == 1
    assert api.get("groups?q=B/C")["items"][0]["lag"] == 2
    assert api.get("topics/-t/partitions?start=1")["items"][0]["end"] == 2
    agree = lambda: api.get("topics/-t")["now"]["bytes"] == api.get("topics?q=-T")["items"][0]["now"]["bytes"] > 0
    wait_until("one size on both pages", PATIENCE_S, agree)
    assert api.get("cluster/activity")["nodes"] and api.get("cluster/status") and api.get("session")
    api.ask("DELETE", path)
    api.ask("DELETE", "topics/-t")
    page = api.send("GET", "/docs").body
    assert all(path in page for path in api.described["paths"])


@pytest.mark.gate
def test_bad_input_gets_a_problem_that_says_what_is_wrong(server: ChronikBroker, topic: str):
    create_topic(server.bootstrap, topic)
    api, own = Api(server), f"topics/{topic}"
    for method, path, body, status, words in [
        ("GET", "nothing", None, 404, "/docs"),
        ("PUT", "topics", None, 405, "GET and POST"),
        ("GET", "topics?limit=many", None, 400, "limit must be: integer"),
        ("GET", "topics/%ff%00", None, 400, "topic"),
        ("GET", "groups/none", None, 404, "none"),
        ("POST", "topics", b"[" * 100_000, 400, "no JSON object"),
        ("POST", "topics", {}, 400, "topic is missing"),
        ("POST", "topics", {"topic": topic}, 409, "exists"),
        ("POST", "topics", {"topic": "x", "partitions": -5}, 400, "partitions"),
        ("POST", "topics", {"topic": "x", "replicas": 3}, 400, "INVALID_REPLICATION_FACTOR"),
        ("POST", "topics?dry_run", {"topic": "x"}, 400, "dry_run is not known"),
        ("PATCH", f"{own}/config?dryrun=true", {"set": {"retention.ms": "1"}}, 400, "dryrun is not known"),
        ("PATCH", f"{own}/config?dry_run=null", {"set": {"retention.ms": "1"}}, 400, "true | false"),
        ("PATCH", f"{own}/config", {"dry_run": True, "set": {"retention.ms": "1"}}, 400, "dry_run is not known"),
        ("PATCH", f"{own}/config", {}, 400, "set or under delete"),
        ("POST", f"{own}/records", {"value": "v", "partition": 1}, 400, "no partition 1"),
        ("POST", f"{own}/search", {"next": "x"}, 400, "no token"),
        ("POST", f"{own}/tail", {"after": ["x"]}, 400, "after must be"),
        ("POST", "groups/none/reset", {"to": "offset"}, 400, "need a value"),
        ("POST", "config/history/x/revert", {}, 400, "invalid value"),
        ("POST", f"{own}/records", {"value": "v", "partition": -1}, 400, "for partition"),
        ("DELETE", "subjects/s?version=0", None, 400, "for version"),
        ("POST", "acls", {"permission": "allow", "principal": "User:a", "producer": True}, 400, "needs a topic"),
    ]:
        detail = api.ask(method, path, body, status)["detail"]
        assert words in detail and "--" not in detail, path
    for after in ([-(2**63)], [2**63 - 1], [0] * 1_000):
        assert api.ask("POST", f"{own}/tail", {"after": after, "limit": -1})["complete"]
    assert api.get(f"topics?start={2**63 - 1}&limit={2**63 - 1}")["items"] == []
    assert api.send("POST", "/v1/topics", b" " * ((1 << 20) + 1)).status == 413
    assert api.get("topics?q=x&internal")["total"] == 0


def test_oversized_input_is_refused_by_name(server: ChronikBroker, topic: str):
    create_topic(server.bootstrap, topic)
    api, config, most = Api(server), f"topics/{topic}/config?dry_run", 16 << 10
    for method, path, body, words in [
        ("PATCH", config, {"set": {"retention.ms": "1" * 70_000}}, "retention.ms has 70000 bytes"),
        ("PATCH", config, {"set": {"k" * 70_000: "1"}}, "set has 70000 bytes in a name"),
        ("PATCH", config, {"set": {str(it): "" for it in range(1_001)}}, "set has 1001 items"),
        ("PATCH", config, {"delete": ["k"] * 200_000}, "delete has 200000 items"),
        ("GET", f"groups/{'g' * 40_000}", None, "group has 40000 bytes"),
        ("POST", f"topics/{topic}/tail", {"after": [0] * 100_001}, "after has 100001 items"),
        ("PATCH", config, {"set": {"retention.ms": "1" * most}}, "INVALID_CONFIG"),
        ("DELETE", f"topics/{topic}", {"dry_run": True}, "takes no body"),
    ]:
        assert words in str(api.ask(method, path, body, 400)), words
    api.ask("GET", f"groups/{'g' * most}", status=404)
    api.ask("POST", f"topics/{topic}/records", dict.fromkeys(("key", "value"), "v" * 70_000))


def test_an_internal_topic_is_deleted_or_expired_only_with_a_flag(server: ChronikBroker, topic: str):
    create_topic(server.bootstrap, f"__{topic}")
    api, own = Api(server), f"topics/__{topic}"
    for method, path, body in [("PATCH", f"{own}/config", {"set": {"retention.ms": "1"}}), ("DELETE", own, None)]:
        assert "is an internal topic" in api.ask(method, path, body, 400)["detail"]
        assert "--internal" in api.ask(method, f"{path}?internal=true", body)["command"]


def test_a_tail_says_whether_it_has_skipped(server: ChronikBroker, topic: str):
    create_topic(server.bootstrap, topic)
    write(server.bootstrap, topic, [{"value": "v"}] * 5)
    tail = lambda after: Api(server).ask("POST", f"topics/{topic}/tail", {"after": [after], "limit": 3})
    assert [tail(after)["skipped"] for after in (0, 2, 3, 5)] == [True, False, False, False]


def test_a_bare_proxy_is_not_local(server: ChronikBroker):
    api = Api(server)
    assert api.get("session")["no_changes"] is None
    for headers in (
        {"X-Forwarded-Proto": "https"},
        {"X-Forwarded-Host": "a.example"},
        {"Origin": "https://a.example", "Sec-Fetch-Site": "same-origin"},
    ):
        assert "loopback only" in api.ask("GET", "session", status=403, headers=headers)["detail"]
    with socket.create_connection(("127.0.0.1", api.port), PATIENCE_S) as proxy, proxy.makefile("rb") as answer:
        proxy.sendall(b"GET /v1/session HTTP/1.0\r\nHost: 127.0.0.1:9990\r\n\r\n")
        assert answer.readline().split()[1] == b"403"


def test_the_trust_in_localhost_can_be_ended(new_broker):
    server = new_broker(properties=SMALL_JOURNAL | {"console.localhost.trust.enable": "false"})
    make_public(server)
    server.start()
    create_topic(server.bootstrap, "t")
    assert statuses(Api(server)) == [200, 403, 403]


def test_localhost_gets_what_an_open_listener_on_loopback_gives(new_broker):
    server, search_port = new_broker(), free_port()
    ca = Authority(server.root / "certificates")
    server.properties |= ca.broker_properties(ca.server()) | {"ssl.client.auth": "required"}
    add_listeners(server, {"MUTUAL": {}})
    server.properties["search.listener"] = f"0.0.0.0:{search_port}"
    server.properties["metrics.listener"] = f"0.0.0.0:{server.metrics_port}"
    server.start()
    create_topic(server.bootstrap, "t")
    api = Api(server)
    assert (statuses(api), statuses(api, FROM_NETWORK)) == ([200] * 3, [403] * 3)
    api.url = f"http://127.0.0.1:{search_port}"
    assert api.send("GET", "/t/_search").status == 401


@pytest.mark.gate
def test_other_origins_and_names_are_refused(server: ChronikBroker):
    create_topic(server.bootstrap, "t")
    api = Api(server)
    assert statuses(api, {"Origin": f"http://127.0.0.1:{api.port}"}) == [200] * 3
    for headers in (
        {"Origin": "http://other.example"},
        {"Sec-Fetch-Site": "same-site"},
        {"Host": "other.example"},
        FROM_NETWORK,
    ):
        assert statuses(api, headers) == [403] * 3, headers
        assert [
            api.send("GET", it, headers=headers).status for it in ("/metrics", "/readyz", "/v1/cluster/status?healed")
        ] == [200] * 3
    assert statuses(api, {"Content-Type": "text/plain"}) == [200, 415, 415]
    assert api.send("GET", "/").body.startswith("/metrics  for Prometheus")
    policy = api.send("GET", "/", headers={"Accept": "text/html"}).headers["Content-Security-Policy"]
    assert "default-src 'none'" in policy and "frame-ancestors 'none'" in policy and "unsafe" not in policy


def test_the_preview_of_a_reset_counts_stored_records_only(server: ChronikBroker, topic: str):
    """The commits are below the log start, beyond the end, and missing."""
    api = Api(server)
    api.ask("POST", "topics", {"topic": topic, "partitions": 3})
    write(server.bootstrap, topic, [{"value": "v", "partition": it % 3} for it in range(30)])
    commit(server.bootstrap, topic, topic, [1, 50])
    admin = AdminClient({"bootstrap.servers": server.bootstrap})
    (deleted,) = admin.delete_records([TopicPartition(topic, 0, 6)]).values()
    deleted.result(PATIENCE_S)
    for to, expected in (("earliest", [10, 0, 1]), ("latest", [0, 4, 1])):
        found = api.ask("POST", f"groups/{topic}/reset?dry_run=true", {"to": to, "topic": topic})
        assert [found[it] for it in ("records_again", "records_skipped", "partitions_without_commit")] == expected


def test_nobody_waits_for_bodies_that_stall(server: ChronikBroker, topic: str):
    create_topic(server.bootstrap, topic)
    api = Api(server)
    rest = b" HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 1\r\n\r\n"
    with ExitStack() as stack:
        stalled = []
        # More than the port has connections. All but 16 are refused and closed.
        for line in [b"GET /v1/topics"] * 24 + [b"POST /v1/topics"] * 70:
            stalled.append(stack.enter_context(socket.create_connection(("127.0.0.1", api.port), PATIENCE_S)))
            stalled[-1].sendall(line + rest)
        wait_until("refusals", PATIENCE_S, lambda: len(select.select(stalled, [], [], 0)[0]) >= len(stalled) - 16)
        assert [api.send("GET", path).status for path in ("/readyz", "/metrics", "/v1/session")] == [200] * 3
        api.ask("POST", f"topics/{topic}/search", {})
        assert [it.recv(12)[-3:] for it in stalled[:25]] == [b"400"] * 24 + [b"429"]


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ({}, [200, 403, 403]),
        ({"console.anonymous.records.enable": "true"}, [200, 200, 403]),
        (AUTHORIZER | {"super.users": "User:ANONYMOUS"}, [403] * 3),
        ({"console.enable": "false"}, [404] * 3),
    ],
)
def test_what_the_network_gets_without_a_name(new_broker, keys: dict[str, str], expected: list[int]):
    server = new_broker(properties=SMALL_JOURNAL | keys | {"console.hosts": "a.example, b.example"})
    make_public(server)
    server.start()
    create_topic(server.bootstrap, "t")
    api = Api(server, FROM_NETWORK)
    assert statuses(api) == statuses(api, {"Host": "b.example"}) == expected
    assert 200 not in statuses(api, {"Host": "c.example"})


@pytest.mark.gate
def test_callers_have_the_rights_of_their_login(new_broker):
    server = new_broker(properties=AUTHORIZER)
    issuer = Issuer(server.root / "issuer")
    server.properties |= sasl_listener(server, *MECHANISMS) | plain_users({BOB.user: BOB.secret}) | issuer.properties()
    make_public(server)
    bootstrap(server)
    server.start()
    for name in ("t", "shut"):
        round_trip(server.bootstrap, name, [b"needle"], ADMIN.librdkafka())
    with closing(Session(server)) as admin:
        grant(admin, Acl("bob", "Read", "Topic", "t"), Acl("cat", "Describe", "Topic", "t"))
    api = Api(server, FROM_NETWORK)
    bob, cat = Api(server, header(BOB)), Api(server, header(issuer.login("cat")))

    for route, methods in api.described["paths"].items():
        for method in methods:
            for headers in ({}, header(Login(PLAIN, "bob", "wrong")), {"Authorization": "Basic !"}):
                answer = api.send(method.upper(), route.replace("{", "").replace("}", ""), None, headers)
                assert answer.status == 401 and "Basic" in answer.headers["WWW-Authenticate"], route
    wrong = api.ask("GET", "session", status=401, headers=header(Login(PLAIN, "bob", "wrong")))["detail"]
    assert "password of bob" in wrong and "--command-config" not in wrong
    assert statuses(api, header(ADMIN)) == [200] * 3
    assert statuses(bob) == [200, 200, 403]
    assert [it["topic"] for it in bob.get("topics")["items"]] == ["t"]
    for path in (
        "topics/shut",
        "topics/missing",
        "topics/shut/partitions",
        "topics/t/config",
        "cluster/activity",
        "groups/g",
    ):
        assert "AUTHORIZATION_FAILED" in bob.ask("GET", path, status=403)["code"]
    refused = cat.ask("POST", "topics/t/search", {})
    assert not refused["records"] and "TOPIC_AUTHORIZATION_FAILED" in refused["failures"][0]
    logged(server, '"refused"', "User:bob", "Write on Topic:t")
    api.ask("PATCH", "topics/t/config", {"set": {"retention.ms": "-1"}}, headers=header(ADMIN))
    assert api.ask("GET", "config/history", headers=header(ADMIN))["items"][0]["user"] == f"User:{ADMIN.user}"
    assert bob.get("config/history")["total"] == 0
    with closing(Session(server)) as admin:
        grant(admin, Acl("bob", "Describe", "Topic", "shut", host="127.0.0.1"))
    bob.get("topics/shut")
    bob.ask("GET", "topics/shut", status=403, headers=FROM_NETWORK)
    logged(server, '"refused"', "User:bob", '"0.0.0.0"')
    assert not any(login.secret in server.stderr() for login in (ADMIN, BOB))


def test_no_password_crosses_the_network_less_protected_than_at_the_listener(new_broker):
    server = new_broker()
    ca = Authority(server.root / "certificates")
    server.properties |= sasl_listener(server, PLAIN, protocol="SASL_SSL") | plain_users({BOB.user: BOB.secret})
    server.properties |= ca.broker_properties(ca.server())
    make_public(server)
    server.spawn()
    logged(server, "CLIENTS://")
    api = Api(server)
    assert (
        final_code(lambda: api.send("GET", "/v1/session", headers=header(BOB)).status, PATIENCE_S, HTTP_UNAVAILABLE)
        == 200
    )
    for headers in (FROM_NETWORK, FROM_NETWORK | header(BOB)):
        assert "METRICS:SSL" in api.ask("GET", "session", status=403, headers=headers)["detail"]


@pytest.mark.parametrize(("is_same_authority", "expected"), [(True, [200] * 3), (False, [200, 403, 403])])
def test_a_certificate_is_a_login_only_if_a_listener_takes_it(new_broker, is_same_authority: bool, expected: list[int]):
    server = new_broker()
    ca, scrapers = Authority(server.root / "clients"), Authority(server.root / "scrapers", "/CN=Scrapers")
    issuer = ca if is_same_authority else scrapers
    server.properties |= ca.broker_properties(ca.server()) | {"ssl.client.auth": "required"}
    add_listeners(server, {"MUTUAL": {}})
    server.properties["listener.security.protocol.map"] += ",METRICS:SSL"
    server.properties["listener.name.metrics.ssl.truststore.location"] = issuer.path
    make_public(server)
    server.start()
    create_topic(server.bootstrap, "t")
    assert statuses(Api(server, FROM_NETWORK, ca.context(issuer.issue("/CN=ann")))) == expected


def test_a_closed_console_records_the_hour_and_then_sleeps(start_broker, topic: str):
    server = start_broker(SMALL_JOURNAL)
    create_topic(server.bootstrap, topic)
    write(server.bootstrap, topic, [{"value": "v"}] * 500)

    def switches() -> dict[str, str]:
        tasks = {name: task for task, name in of_threads(server.pid, "comm").items()}
        assert "console" not in tasks
        return {
            name: (tasks[name] / "status").read_text().split("ctxt_switches", 1)[1] for name in ("activity", "http")
        }

    # A step of 10 s for the last sample, and then more than a step without a wake-up.
    quiet = [switches(), time.monotonic()]

    def sleeps() -> bool:
        if (now := switches()) != quiet[0]:
            quiet[:] = now, time.monotonic()
        time.sleep(0.5)
        return time.monotonic() - quiet[1] > 12

    wait_until("the thread of the charts to sleep", PATIENCE_S, sleeps)
    answer = Api(server).get(f"topics/{topic}")
    rates = answer["hour"]["series"]["records_in_per_s"]
    assert 10 * sum(filter(None, rates)) == pytest.approx(500, abs=1), rates[-6:]
    # A sample that only the question had taken would put the records into the last step.
    assert answer["now"]["records_in_per_s"] == 0

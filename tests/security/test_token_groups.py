"""ACLs for the groups of a bearer token, on every way into a cluster, and the traffic of each user."""

import base64
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace

import pytest

from security.acls import AUTHORIZER, TOPIC_REFUSED, Acl, grant
from security.bearers import PARTITIONS, PATIENCE_S, Bearers, Caller, of_group
from security.logins import AUTHENTICATE, BEARER, HANDSHAKE, PLAIN, SHA_256, Issuer, Login, plain_users, sasl_listener
from support import wire
from support.batches import Batch
from support.deadline import wait_until
from support.exchange import error_codes
from support.harness import SMALL_JOURNAL, ChronikBroker
from support.metrics import scrape
from support.requests import fetch, produce
from support.requests import topic as new_topic
from support.serving import scratch, serve
from support.web import Endpoint, add_port

pytestmark = [pytest.mark.chronik_only, pytest.mark.kafka_tools]

UNKNOWN_TOPIC, INVALID_REQUEST = 3, 42
ALLOWED, REFUSED = [0] * 3, [TOPIC_REFUSED] * 3


@pytest.fixture(scope="module")
def bearers(request: pytest.FixtureRequest) -> Bearers:
    made = Bearers(request)
    made.rest = Endpoint(f"http://127.0.0.1:{add_port(made.nodes[0], '--rest-port')}")
    made.console = Endpoint(f"http://127.0.0.1:{made.nodes[0].metrics_port}")
    made.start()
    return made


@pytest.fixture
def guarded(bearers: Bearers, topic: str) -> str:
    """Ann and the group pay may use this topic, and contractors may not."""
    everything = Acl("ann", "All", "Topic", topic)
    bearers.create(
        topic, everything.creation(), of_group("pay", everything), of_group("contractors", everything.denied())
    )
    ann = bearers.forwarded("ann")
    for index in PARTITIONS:
        assert ann.settled(produce("", topic, Batch(), partition=index), UNKNOWN_TOPIC, TOPIC_REFUSED) == 0
    return topic


def writes(caller: Caller, name: str) -> list[int]:
    return [caller.settled(produce("", name, Batch(), partition=index)) for index in PARTITIONS]


def test_every_leader_holds_a_client_to_the_acls_of_its_groups(bearers: Bearers, guarded: str):
    for user, claims, expected in [
        ("ann", {"groups": ["staff"]}, ALLOWED),
        ("ann", {"groups": ["staff", "contractors"]}, REFUSED),
        ("ann", {"groups": "contractors"}, REFUSED),
        ("bob", {"groups": ["pay"]}, ALLOWED),
        ("bob", {"groups": ["pay", "contractors"]}, REFUSED),
        ("bob", {"groups": ["operators", "contractors"]}, ALLOWED),
        ("pay", {}, REFUSED),
        # Their groups are not known, so they may be contractors.
        ("ann", {"_claim_names": {"groups": "src1"}}, REFUSED),
        ("ann", {"groups": "staff,contractors"}, REFUSED),
        ("ann", {"groups": '["contractors"]'}, REFUSED),
        ("bob", {"groups": "staff,operators"}, REFUSED),
        ("ann", {"groups": "CN=staff,OU=groups"}, ALLOWED),
        ("ann", {"groups": [{"name": "contractors"}]}, REFUSED),
        ("ann", {"groups": [*map(str, range(1_000)), "contractors"]}, REFUSED),
    ]:
        caller = bearers.forwarded(user, **claims)
        assert writes(caller, guarded) == expected, (user, claims)
        assert [caller.settled(fetch("", guarded, partition=index)) for index in PARTITIONS] == expected
    bearers.nodes[0].wait_for_line('"refused"', "User:ann", "Deny Group:contractors", guarded, timeout_s=PATIENCE_S)
    bearers.nodes[0].wait_for_line("logged in", "User:ann", "groups contractors, staff")


@pytest.mark.parametrize(
    ("user", "groups", "expected"),
    [
        ("ann", "staff contractors", REFUSED),
        ("ann", "staff\tcontractors", REFUSED),
        ("ann", "CN=staff,OU=groups contractors", REFUSED),
        ("ann", "CN=staff,OU=groups CN=temps,OU=groups", REFUSED),
        ("ann", "CN=staff,OU=groups,CN=temps,OU=groups", REFUSED),
        ("ann", "cn=staff,cn=temps", REFUSED),
        ("ann", "CN=Domain Admins,CN=Users,DC=com", ALLOWED),
        ("ann", ["former contractors"], ALLOWED),
        ("bob", "no pay", REFUSED),
        ("bob", "Domain Admins", REFUSED),
        ("bob", ["Domain Admins"], ALLOWED),
    ],
)
def test_a_string_that_may_join_groups_misses_no_denial_and_gains_nothing(
    bearers: Bearers, guarded: str, user: str, groups: str | list[str], expected: list[int]
):
    admins = of_group("Domain Admins", Acl("bob", "All", "Topic", guarded))
    assert set(error_codes(bearers.root.ask("CreateAcls", creations=[admins]))) == {0}
    admin = bearers.forwarded("bob", groups=["Domain Admins"])
    wait_until("the ACL", 10, lambda: writes(admin, guarded) == ALLOWED)

    assert writes(bearers.forwarded(user, groups=groups), guarded) == expected


def test_a_write_does_not_pass_on_the_check_of_the_same_user_with_other_groups(bearers: Bearers, guarded: str):
    request = produce("", guarded, Batch())
    # Enough for one of each on every event loop.
    staff = [bearers.connect(bearers.issuer.login("ann")) for _ in range(8)]
    contractor = bearers.connect(bearers.issuer.login("ann", groups=["contractors"]))
    assert [(it.code(request), contractor.code(request)) for it in staff] == [(0, TOPIC_REFUSED)] * 8


def test_a_new_token_changes_the_groups_of_its_connection(bearers: Bearers, guarded: str):
    grant(bearers.root, Acl("bob", "Read", "Topic", guarded))
    for before, after, expected in ((["pay"], ["pay", "contractors"], REFUSED), ([], ["pay"], ALLOWED)):
        bob = bearers.forwarded("bob", groups=before)
        # It has a tunnel to each leader.
        assert [bob.settled(fetch("", guarded, partition=it), TOPIC_REFUSED) for it in PARTITIONS] == ALLOWED
        assert writes(bob, guarded) != expected
        bob.log_in_again(bearers.issuer.login("bob", groups=after))
        assert writes(bob, guarded) == expected


def test_a_fetch_that_waits_ends_with_the_groups_that_allowed_it(bearers: Bearers, guarded: str):
    bob = bearers.connect(bearers.issuer.login("bob", groups=["pay"]))
    waiting = replace(fetch("", guarded, offset=2, minBytes=1, maxWaitMs=86_400_000), later=True)
    bob.exchange(waiting, 12)
    (connection,) = bob._connections.values()
    token = bearers.issuer.token("bob")
    connection.send(HANDSHAKE, 1, 1, wire.string(BEARER))
    connection.send(AUTHENTICATE, 1, 2, wire.nullable_bytes(f"n,,\x01auth=Bearer {token}\x01\x01".encode()))
    (partition,) = bob.receive(waiting, 12)["responses"][0]["partitions"]
    assert not partition["records"]


def test_a_delegation_token_does_not_get_around_a_denial(bearers: Bearers, guarded: str):
    def delegated(owner: Login) -> Caller:
        token = bearers.connect(owner).must("CreateDelegationToken", maxLifetimeMs=-1)
        login = Login(SHA_256, token["tokenId"], base64.b64encode(token["hmac"]).decode(), is_delegated=True)
        return bearers.connect(login, bearers.outside)

    assert writes(delegated(bearers.issuer.login("ann", groups=["contractors"])), guarded) == REFUSED
    bearers.root.add_user(with_password := Login(SHA_256, "sam", "password-of-sam"))
    grant(bearers.root, Acl("sam", "Write", "Topic", guarded))
    sam = delegated(with_password)
    assert [sam.settled(produce("", guarded, Batch(), partition=it), TOPIC_REFUSED) for it in PARTITIONS] == ALLOWED


def test_the_ports_for_http_know_the_groups_of_their_caller(bearers: Bearers, guarded: str):
    for user, groups, is_allowed in (("bob", ["pay"], True), ("bob", [], False), ("ann", ["contractors"], False)):
        header = {"Authorization": f"Bearer {bearers.issuer.token(user, groups=groups)}"}
        shown = bearers.console.request(f"GET /v1/topics/{guarded}", None, header)
        assert shown.status == (200 if is_allowed else 403), (user, groups, shown)
        header["Content-Type"] = "application/vnd.kafka.json.v2+json"
        for index in PARTITIONS:
            written = bearers.rest.request(
                f"POST /topics/{guarded}/partitions/{index}", {"records": [{"value": 1}]}, header
            )
            assert written.status == (200 if is_allowed else 403), (user, groups, written)


@pytest.mark.parametrize(
    ("name", "claims"),
    [
        ("realm.roles", [{"realm": {"roles": ["ops"]}}, {"realm.roles": ["ops"]}]),
        ("access.kafka.prod.roles", [{"access": {"kafka": {}, "kafka.prod": {"roles": ["ops"]}}}]),
        ("scope", [{"scope": "profile ops"}]),
    ],
)
def test_the_claim_may_be_nested_or_have_dots_in_its_name(
    request: pytest.FixtureRequest, name: str, claims: list[dict]
):
    root = scratch(request)
    server, issuer = ChronikBroker(root, AUTHORIZER | SMALL_JOURNAL), Issuer(root / "issuer")
    server.properties |= sasl_listener(server, BEARER) | issuer.properties() | {"super.users": "Group:ops"}
    server.properties["listener.name.clients.chronik.oauthbearer.groups.claim.name"] = name
    serve(request, server)
    # Whoever may create a group with such a name is not in ops.
    refused = [({"groups": ["ops"]}, TOPIC_REFUSED), ({name: ["ops ", "\u00a0ops"]}, TOPIC_REFUSED)]
    for number, (one, expected) in enumerate([*((it, 0) for it in claims), *refused]):
        with closing(Caller(server, issuer.login("ann", **one))) as caller:
            assert max(error_codes(caller.ask("CreateTopics", topics=[new_topic(f"t{number}")]))) == expected


def test_a_rule_that_can_never_match_is_refused(bearers: Bearers):
    allow = Acl("ann", "Write", "Topic", "t").creation()
    slips = [{"principal": it} for it in ("group:pay", "Group:*", "Group:", "User:ads-*", "Role:pay")]
    slips += [{"host": "localhost"}, {"resourceName": "pay*"}]
    for result in bearers.root.ask("CreateAcls", creations=[allow | it for it in slips])["results"]:
        assert result["errorCode"] == INVALID_REQUEST and "would allow nothing" in result["errorMessage"]
    for entity in (("--user", "ads-*"), ("--user", "*"), ("--client-id", "job*"), ("--user", "Group:pay")):
        assert "would limit nobody" in bearers.run("quota", "set", *entity, "producer_byte_rate=1M", status=1)
    assert json.loads(bearers.run("quota", "list", "--output", "json")) == []


def test_bytes_and_connections_are_told_by_user(bearers: Bearers, topic: str):
    bearers.create(topic, Acl("*", "All", "Topic", topic).creation())
    size, writers, reader = 100_000, [bearers.forwarded("writer") for _ in range(2)], bearers.forwarded("reader")
    for index in PARTITIONS:
        assert reader.settled(fetch("", topic, partition=index), UNKNOWN_TOPIC, TOPIC_REFUSED) == 0
        for writer in writers:
            assert writer.settled(produce("", topic, Batch(values=(bytes(size),)), partition=index)) == 0
        assert reader.code(fetch("", topic, partition=index)) == 0
    writers[0].close()

    def told() -> dict[str, dict]:
        users = {it["user"]: it for it in json.loads(bearers.run("user", "traffic", "--over", "10ms", "-o", "json"))}
        return users if users["writer"]["connections"] == 1 else {}

    users = wait_until("the end of a connection", PATIENCE_S, told)
    # Neither forwarding nor replication counts the records again, and not for the nodes either.
    sizes = lambda it: (it["bytes_in"] // size, it["bytes_out"] // size)
    assert (sizes(users["writer"]), sizes(users["reader"]), "node" in users) == ((6, 0), (0, 6), False)
    series = scrape(bearers.nodes[0])
    assert series['chronik_user_bytes_in_total{user="writer",team=""}'] == users["writer"]["bytes_in"]
    assert series['chronik_user_bytes_out_total{user="reader",team=""}'] == users["reader"]["bytes_out"]
    assert series['chronik_user_connections{user="writer",team=""}'] == 1

    header = {"Authorization": f"Bearer {bearers.issuer.token('op', groups=['operators'])}"}
    with ThreadPoolExecutor(1) as pool:
        asked = pool.submit(bearers.console.request, "GET /v1/traffic?q=writer", None, header)
        while not asked.done():
            assert writers[1].code(produce("", topic, Batch(values=(bytes(10_000),)))) == 0
    (shown,) = json.loads(asked.result().body)["items"]
    assert shown["bytes_in_per_second"] > max(5_000, 10 * shown["bytes_out_per_second"])


def test_the_series_of_users_are_bounded(request: pytest.FixtureRequest):
    passwords = {f"u{number}": "password" for number in range(520)}
    server = ChronikBroker(scratch(request), SMALL_JOURNAL | plain_users(passwords))
    server.properties |= sasl_listener(server, PLAIN)
    serve(request, server)
    for user, password in passwords.items():
        assert Login(PLAIN, user, password).attempt(server.port).code == 0
    series = {name: value for name, value in scrape(server).items() if name.startswith("chronik_user_bytes_in")}
    assert len(series) == 501
    assert (
        series['chronik_user_bytes_in_total{user="",team=""}']
        == 20 * series['chronik_user_bytes_in_total{user="u100",team=""}']
    )

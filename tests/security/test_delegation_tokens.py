"""Delegation tokens, and Kafka's tools for them and for users."""

import base64
import re
from dataclasses import replace
from pathlib import Path

import pytest

from security.acls import AUTHORIZER, Acl, grant
from security.encrypted import logged
from security.logins import ADMIN, FAILED, PATIENCE_S, SHA_256, SHA_512, Login, Session, bootstrap, sasl_listener
from security.tenants import ANN as TENANT
from security.tenants import Tenants
from support import kafka_tools, wire
from support.codes import final_code
from support.deadline import wait_until
from support.exchange import Request
from support.harness import ChronikBroker, write_properties
from support.serving import scratch, serve

pytestmark = pytest.mark.chronik_only

DISABLED, NOT_FOUND, NOT_OWNER, NOT_ALLOWED, NOT_AUTHORIZED, EXPIRED, WRONG_TYPE = range(61, 68)
SECRET_KEY, DAY_MS = "delegation.token.secret.key", 86_400_000
ANN, BEN, CAT = (Login(SHA_256, name, f"password-of-{name}") for name in ("ann", "ben", "cat"))
TOKENS = "org.apache.kafka.tools.DelegationTokenCommand"


@pytest.fixture(scope="module")
def server(request: pytest.FixtureRequest) -> ChronikBroker:
    broker = ChronikBroker(scratch(request))
    broker.properties = sasl_listener(broker, SHA_256, SHA_512) | AUTHORIZER | {SECRET_KEY: "key-of-tests"}
    broker.properties["connection.failed.authentication.delay.ms"] = "0"
    bootstrap(broker)
    serve(request, broker)
    for user in (ANN, BEN, CAT):
        Session(broker).add_user(user)
    return broker


def principal(login: Login, kind: str = "User") -> dict[str, str]:
    return {"principalType": kind, "principalName": login.user}


def create(session: Session, **body) -> dict:
    return session.ask("CreateDelegationToken", **{"ownerPrincipalName": None, "maxLifetimeMs": -1} | body)


def login_of(token: dict, mechanism: str = SHA_256) -> Login:
    return Login(mechanism, token["tokenId"], base64.b64encode(token["hmac"]).decode(), is_delegated=True)


def seen(session: Session, owners: list | None = None) -> set[str]:
    return {token["tokenId"] for token in session.ask("DescribeDelegationToken", owners=owners)["tokens"]}


def test_a_token_stands_for_its_owner_and_makes_no_tokens(server: ChronikBroker):
    token = create(Session(server))
    assert (token["expiryTimestampMs"], token["maxTimestampMs"]) == tuple(
        token["issueTimestampMs"] + days * DAY_MS for days in (1, 7)
    )
    session = Session(server, login_of(token, SHA_512))
    assert session.ask("DescribeUserScramCredentials", users=None)["errorCode"] == 0
    logged(server, "logged in", "User:admin", f"DelegationToken:{token['tokenId']}")
    assert create(session)["errorCode"] == NOT_ALLOWED
    for api in ("RenewDelegationToken", "ExpireDelegationToken"):
        assert session.ask(api, hmac=token["hmac"])["errorCode"] == NOT_ALLOWED
    assert session.ask("DescribeDelegationToken", owners=None)["errorCode"] == NOT_ALLOWED
    for wrong in ({"is_delegated": False}, {"secret": "other"}, {"user": "admin", "secret": ADMIN.secret}):
        assert replace(login_of(token), **wrong).attempt(server.port).code == FAILED, wrong
    assert login_of(token).secret not in server.stderr()


def test_every_version_is_served(server: ChronikBroker):
    session = Session(server, ANN)
    for version in (1, 2, 3):
        ask = lambda api, **body: session.exchange(Request(api, "", body), min(version, session.served[api][-1]))  # noqa: B023
        token = ask("CreateDelegationToken", maxLifetimeMs=DAY_MS // 2)
        renewed = ask("RenewDelegationToken", hmac=token["hmac"], renewPeriodMs=-1)
        assert renewed["expiryTimestampMs"] == token["maxTimestampMs"] == token["issueTimestampMs"] + DAY_MS // 2
        assert token["hmac"] in [it["hmac"] for it in ask("DescribeDelegationToken", owners=None)["tokens"]]
        codes = [ask("ExpireDelegationToken", hmac=token["hmac"], expiryTimePeriodMs=-1)["errorCode"] for _ in "12"]
        assert (codes, login_of(token).attempt(server.port).code) == ([0, NOT_FOUND], FAILED)


def test_others_need_a_right_or_must_be_renewers(server: ChronikBroker):
    admin, ann, ben, cat = (Session(server, it) for it in (ADMIN, ANN, BEN, CAT))
    token = create(ann, renewers=[principal(BEN)])
    renew = lambda session: session.ask("RenewDelegationToken", hmac=token["hmac"], renewPeriodMs=-1)["errorCode"]
    assert [renew(it) for it in (ann, ben, cat, admin)] == [0, 0, NOT_OWNER, NOT_OWNER]
    assert [token["tokenId"] in seen(it) for it in (ann, ben, cat, admin)] == [True, True, False, True]
    assert (seen(admin, [principal(BEN)]), seen(admin, [])) == ({token["tokenId"]}, set())
    assert create(ann, renewers=[principal(BEN, "Group")])["errorCode"] == WRONG_TYPE
    for_ann = {"ownerPrincipalType": "User", "ownerPrincipalName": "ann"}
    assert create(cat, **for_ann)["errorCode"] == NOT_AUTHORIZED
    grant(admin, Acl("cat", "CreateTokens", "User", "User:ann"), Acl("cat", "DescribeTokens", "User", "User:ann"))
    made = create(cat, **for_ann)
    assert (made["principalName"], made["tokenRequesterPrincipalName"]) == ("ann", "cat")
    assert token["tokenId"] in seen(cat)


def test_a_token_and_its_sessions_expire(server: ChronikBroker):
    ann = Session(server, ANN)
    token = create(ann)
    ann.ask("ExpireDelegationToken", hmac=token["hmac"], expiryTimePeriodMs=3_600_000)
    assert 3_000_000 < login_of(token).attempt(server.port).lifetime_ms <= 3_600_000
    ann.ask("ExpireDelegationToken", hmac=token["hmac"], expiryTimePeriodMs=50)
    assert final_code(lambda: login_of(token).attempt(server.port).code, PATIENCE_S, {0}) == FAILED
    logged(server, "login failed", "the delegation token has expired")
    renew = lambda: ann.ask("RenewDelegationToken", hmac=token["hmac"], renewPeriodMs=-1)["errorCode"]
    assert (renew(), token["tokenId"] in seen(ann)) == (EXPIRED, False)
    create(ann)
    assert renew() == NOT_FOUND


@pytest.mark.kafka_tools
def test_kafkas_tools_make_a_user_and_a_token(server: ChronikBroker, tmp_path: Path):
    def run(tool: str, login: Login, *arguments: str) -> str:
        path = write_properties(tmp_path / "client.properties", login.java())
        return kafka_tools.run_tool(tool, "--bootstrap-server", server.bootstrap, "--command-config", path, *arguments)

    dan = Login(SHA_512, "dan", "password-of-dan")
    credential = f"{SHA_512}=[iterations=8192,password={dan.secret}]"
    run(kafka_tools.CONFIGS, ADMIN, "--alter", "--user", "dan", "--add-config", credential)
    printed = run(TOKENS, dan, "--create", "--max-life-time-period", "-1", "--renewer-principal", "User:ann")
    token_id, hmac = re.search(r"^(\S{22}) +(\S{88}) +User:dan", printed, re.MULTILINE).groups()
    assert Login(SHA_256, token_id, hmac, is_delegated=True).attempt(server.port).code == 0


def test_tokens_outlive_a_restart_and_not_their_key(server: ChronikBroker):
    login = login_of(create(Session(server, ANN)))
    for key, code in (("key-of-tests", 0), ("another-key", FAILED), ("", FAILED)):
        server.properties[SECRET_KEY] = key
        server.restart()
        assert login.attempt(server.port).code == code, key
    assert create(Session(server, ANN))["errorCode"] == DISABLED


def test_a_deleted_user_takes_its_tokens_along(request: pytest.FixtureRequest):
    tenants = Tenants(request)
    tokens = [login_of(create(Session(tenants.node, it))) for it in (TENANT, ADMIN)]
    codes = lambda: [it.attempt(tenants.node.port).code for it in tokens]
    tenants.run(ADMIN, "user", "set-password", TENANT.user, input="another password\n")
    assert codes() == [0, 0]
    tenants.run(ADMIN, "user", "delete", TENANT.user)
    assert codes() == [FAILED, 0]


def is_served(connection: wire.Connection) -> bool:
    connection.send(wire.API_VERSIONS, 0, 1)
    try:
        connection.receive()
    except ConnectionError:
        return False
    return True


def test_sessions_end_with_their_user_or_token(request: pytest.FixtureRequest):
    server = Tenants(request).node
    admin, dan = Session(server), Login(SHA_256, "dan", "password-of-dan")
    admin.add_user(dan)
    token = create(admin)
    with dan.connect(server.port) as of_user, login_of(token).connect(server.port) as of_token:
        admin.add_user(replace(dan, secret="another password"))
        assert is_served(of_user) and is_served(of_token)

        admin.ask("ExpireDelegationToken", hmac=token["hmac"], expiryTimePeriodMs=-1)
        wait_until("the end of the token's session", PATIENCE_S, lambda: not is_served(of_token))
        assert is_served(of_user)

        admin.ask("AlterUserScramCredentials", deletions=[{"name": dan.user, "mechanism": 1}])
        admin.add_user(dan)
        wait_until("the end of the user's session", PATIENCE_S, lambda: not is_served(of_user))

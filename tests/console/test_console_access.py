"""Users, ACLs and quotas in the console: the routes, their guards, and the pages."""

import base64
import re
import shlex
import subprocess
from contextlib import closing
from urllib.parse import urlencode

import pytest
from playwright.sync_api import expect

from console.consoles import FROM_NETWORK, MARKUP, PATIENCE_S, Api, escaped
from security.acls import AUTHORIZER, PREFIXED, Acl, grant
from security.logins import ADMIN, FAILED, SHA_256, SHA_512, Login, Session, bootstrap, round_trip, sasl_listener
from support.deadline import wait_until
from support.harness import SMALL_JOURNAL, ChronikBroker, server_binary, write_properties

pytestmark = pytest.mark.chronik_only

ANN = Login(SHA_512, "ann", "password-of-ann")
READ = {"permission": "allow", "principal": "User:ann", "operations": ["read"], "topic": "t"}
CHANGES = [
    ("POST", "users", {"user": "eve", "password": "secret"}),
    ("PATCH", "users/admin", {"password": "secret"}),
    ("DELETE", "users/admin", None),
    ("POST", "acls", READ),
    ("PATCH", "quotas", {"entity": {"user": None}, "set": {"producer_byte_rate": "1"}}),
]


@pytest.fixture
def guarded(new_broker) -> ChronikBroker:
    server = new_broker(properties=AUTHORIZER)
    server.properties |= sasl_listener(server, SHA_256, SHA_512)
    bootstrap(server)
    server.start()
    return server


def api_of(server: ChronikBroker, login: Login) -> Api:
    return Api(server, {"Authorization": "Basic " + base64.b64encode(f"{login.user}:{login.secret}".encode()).decode()})


def repeat(server: ChronikBroker, answer: dict) -> None:
    """Runs the command that an answer names."""
    properties = write_properties(server.root / "admin.properties", ADMIN.java())
    words = [server_binary(), "-X", server.bootstrap, "--command-config", properties]
    subprocess.run([*words, *shlex.split(answer["command"])[1:]], check=True, timeout=PATIENCE_S)


def test_an_acl_with_a_star_that_is_no_wildcard_gets_the_warning_of_the_command(guarded: ChronikBroker):
    deny = {"permission": "deny", "principal": "User:eve", "group": "billing-*", "operations": ["read", "delete"]}
    api = api_of(guarded, ADMIN)
    created = api.ask("POST", "acls", deny)
    for acl in created["items"]:
        api.ask("DELETE", f"acls?{urlencode(acl)}")
    (warning,) = created["warnings"]
    assert "the * in 'billing-*' is no wildcard" in warning


def test_the_routes_answer_as_described_and_name_their_commands(guarded: ChronikBroker):
    api = api_of(guarded, ADMIN)
    assert "first-one" not in str(api.ask("POST", "users", {"user": "ann", "password": "first-one"}))
    api.ask("PATCH", "users/ann", {"password": ANN.secret, "mechanism": SHA_512, "iterations": 4096})
    assert api.get("users?q=ANN")["items"] == [{"user": "ann", "mechanisms": {SHA_512: 4096}}]

    rights = {"producer": True, "consumer": True, "topic": "-t", "group": "-t", "pattern": "prefixed"}
    created = api.ask("POST", "acls", {"permission": "allow", "principal": "User:ann"} | rights)
    round_trip(guarded.bootstrap, "-t1", [b"value"], ANN.librdkafka())
    ann = api_of(guarded, ANN)
    first, *others = created["items"]
    for method, path, body in [
        *CHANGES,
        ("DELETE", f"acls?{urlencode(first)}", None),
        *(("GET", it, None) for it in ("users", "acls", "quotas")),
    ]:
        assert ann.ask(method, path, body, 403)["code"] == "CLUSTER_AUTHORIZATION_FAILED", path
    deleted = api.ask("DELETE", f"acls?{urlencode(first)}")
    assert api.get("acls?q=ann")["items"] == others
    repeat(guarded, created)
    assert api.get("acls?q=ann")["items"] == created["items"]
    repeat(guarded, deleted)
    assert api.get("acls?q=ann")["items"] == others

    entity = {"user": "ann", "client-id": None}
    done = api.ask("PATCH", "quotas", {"entity": entity, "set": {"consumer_byte_rate": "1M"}})
    api.ask("PATCH", "quotas", {"entity": entity, "delete": ["consumer_byte_rate"]})
    assert api.get("quotas")["items"] == []
    repeat(guarded, done)
    assert api.get("quotas?q=ann")["items"] == [{"entity": entity, "key": "consumer_byte_rate", "value": 1 << 20}]

    for method, path, body, status, words in [
        ("POST", "users", {"user": "ann", "password": "x"}, 409, "exists already"),
        ("POST", "users", {"user": "", "password": "x"}, 400, "empty"),
        ("POST", "users", {"user": "x", "password": ""}, 400, "empty"),
        ("POST", "users", {"user": "x", "password": "x", "iterations": 1 << 40}, 400, "16384"),
        ("PATCH", f"users/{escaped('a/b')}", {"password": "x"}, 404, "no such user"),
        ("POST", "acls", READ | {"principal": "ann"}, 400, "User:ann"),
        ("POST", "acls", READ | {"operations": ["eat"]}, 400, "operations must be"),
        ("DELETE", "acls?principal=User:ann", None, 400, "is missing"),
        ("DELETE", f"acls?{urlencode(first)}", None, 404, "none matches"),
        ("PATCH", "quotas", {"entity": {"group": "g"}, "set": {"a": "1"}}, 400, "client-id"),
        ("PATCH", "quotas", {"entity": entity, "delete": []}, 400, "set or under delete"),
    ]:
        assert words in api.ask(method, path, body, status)["detail"], path
    api.ask("DELETE", "users/ann")
    assert ANN.attempt(guarded.port).code == FAILED


def test_the_command_for_a_prefixed_acl_on_the_cluster_leaves_the_literal_one(guarded: ChronikBroker):
    api = api_of(guarded, ADMIN)
    both = [Acl("ann", "Alter", "Cluster"), Acl("ann", "Alter", "Cluster", pattern=PREFIXED)]
    with closing(Session(guarded)) as admin:
        grant(admin, *both)
        literal, prefixed = api.get("acls?q=ann")["items"]
        deleted = api.ask("DELETE", f"acls?{urlencode(prefixed)}")
        grant(admin, *both)
    repeat(guarded, deleted)
    assert api.get("acls?q=ann")["items"] == [literal]


def test_the_only_administrator_can_not_lock_himself_out(guarded: ChronikBroker):
    api = api_of(guarded, ADMIN)
    (own,) = [it for it in api.get("acls")["items"] if it["resource_type"] == "cluster"]
    assert "lock you out" in api.ask("DELETE", f"acls?{urlencode(own)}", status=400)["detail"]
    deny = {"permission": "deny", "principal": "User:*", "operations": ["alter"], "cluster": True}
    assert "lock you out" in api.ask("POST", "acls", deny, 400)["detail"]
    api.ask("POST", "acls", READ)


def test_a_user_of_one_topic_sees_no_other_table_and_no_error(new_broker, visit, tmp_path):
    server = new_broker(properties=AUTHORIZER | {"chronik.table.url": str(tmp_path / "lake")})
    server.properties |= sasl_listener(server, SHA_256, SHA_512)
    bootstrap(server)
    server.start()
    admin = api_of(server, ADMIN)
    admin.ask("POST", "users", {"user": ANN.user, "password": ANN.secret})
    admin.ask("POST", "acls", READ)
    for name in ("t", "salaries"):
        admin.ask("POST", "topics", {"topic": name, "config": {"chronik.table.enable": "true"}})
    wait_until("the table", PATIENCE_S, lambda: "salaries" in str(admin.get("cluster/status")))
    person = visit(server)
    person.fill(User=ANN.user, Password=ANN.secret)
    person.click("Log in")
    for page in ("Overview", "Tables", "Nodes"):
        person.follow(page)
        person.sees(page, person.page.get_by_role("heading", level=1))
        person.sees("needs Describe on")
        expect(person.page.get_by_role("alert")).to_have_count(0)
        assert not re.search("salaries|No answer", person.page.inner_text("body"))
    person.check_page()


def test_an_acl_that_no_topic_can_match_is_refused(guarded: ChronikBroker):
    acl = {"permission": "deny", "principal": "User:ann", "operations": ["read"], "topic": "pii-*"}
    assert "the pattern prefixed" in api_of(guarded, ADMIN).ask("POST", "acls", acl, 400)["detail"]


def test_a_stranger_and_a_foreign_page_change_nothing(new_broker):
    server = new_broker(properties=SMALL_JOURNAL)
    server.properties["listeners"] = f"PLAINTEXT://:{server.port}"
    server.properties["advertised.listeners"] = f"PLAINTEXT://{server.bootstrap}"
    server.start()
    api = Api(server)
    for method, path, body in [*CHANGES, ("DELETE", "acls", None)]:
        assert "need authentication" in api.ask(method, path, body, 403, FROM_NETWORK)["detail"]
        assert "other origins" in api.ask(method, path, body, 403, {"Origin": "http://other.example"})["detail"]
    assert api.get("users")["items"] == api.get("quotas")["items"] == []
    assert api.ask("GET", "acls", status=409)["code"] == "SECURITY_DISABLED"


def test_a_person_makes_a_user_with_rights_and_a_quota(guarded: ChronikBroker, visit):
    api_of(guarded, ADMIN).ask("POST", "users", {"user": MARKUP, "password": "secret"})
    person = visit(guarded, "access")
    person.fill(User=ADMIN.user, Password=ADMIN.secret)
    person.click("Log in")
    person.click("Create user")
    person.fill(Name="ann", Password=ANN.secret, Once_more="another")
    person.click("Create")
    person.sees("differ", person.dialog)
    person.fill(Once_more=ANN.secret)
    person.click("Create")
    expect(person.rows("Users")).to_contain_text([MARKUP, "admin", "ann"])
    person.check_page()

    person.follow("ACLs")
    for rights, names in (("producer", {}), ("consumer", {"Name_of_the_group": "t"})):
        person.click("Create ACL")
        person.dialog.locator("select[name=rights]").select_option(rights)
        person.fill(Principal="User:ann", Name_of_the_topic="t", **names)
        person.check_page()
        person.click("Create")
        expect(person.dialog).to_have_count(0)
    round_trip(guarded.bootstrap, "t", [b"value"], ANN.librdkafka())
    person.click("Delete allow User:ann from * write on topic t")
    person.click("Delete")
    expect(person.rows("ACLs").filter(has_text="User:ann")).to_have_count(4)
    person.check_page()

    person.follow("Quotas")
    person.click("Set quota")
    person.fill(Name_of_the_user="ann", Value="1M")
    person.click("Set")
    person.sees("1,048,576", person.rows("Quotas"))
    person.check_page()
    person.click("Delete producer_byte_rate of user ann")
    person.click("Delete")
    person.sees("No quota is set")

    person.follow("Users")
    person.click("Set password of ann")
    person.fill(Password="second", Once_more="second")
    person.click("Set")
    person.sees("Set the password of ann.")
    assert ANN.attempt(guarded.port).code == FAILED
    person.click("Delete user ann")
    person.fill(Type_its_name="ann")
    person.click("Delete")
    expect(person.rows("Users")).to_have_count(2)

"""The audit log names each change with its object and its new value, whatever the level of the other loggers."""

import json
import struct
from contextlib import closing

import pytest

from schemas.registries import fixed
from security.logins import ADMIN, Session
from security.tenants import ANN, Tenants, header
from support import wire
from support.deadline import wait_until, watch
from teams.shared import Shared, login

pytestmark = [pytest.mark.chronik_only, pytest.mark.kafka_tools]

PATIENCE_S = 20.0
DELETE_TOPICS, CREATE_DELEGATION_TOKEN = 20, 38
AUDIT = "chronik_server::audit"
Entry = tuple[str, str, str | None]


class Audited(Tenants):
    """A node that logs only warnings."""

    def __init__(self, request: pytest.FixtureRequest):
        super().__init__(request, {"log.level": "warn", "offsets.topic.num.partitions": "1"})

    def admin(self, line: str, status: int | None = 0) -> str:
        return self.run(ADMIN, *line.split(), status=status).stdout

    def lines(self) -> list[dict]:
        return [it for it in map(json.loads, self.node.stderr().splitlines()) if it["target"] == AUDIT]

    def entries(self, user: str = "admin") -> list[Entry]:
        """Those of one user, without its logins, the decisions of the authorizer and internal topics."""
        own = (it for it in self.lines() if it.get("principal") == f"User:{user}")
        changes = (it for it in own if it["message"] not in ("logged in", "allowed", "refused"))
        changes = (it for it in changes if not it["what"].startswith("__"))
        return [(it["message"], it["what"], it.get("value")) for it in changes]

    def expect(self, line: str, *expected: Entry, status: int = 0) -> None:
        """A command makes these entries and no other. They are written before its answer leaves."""
        before = len(self.entries())
        self.admin(line, status)
        assert self.entries()[before:] == list(expected), line


@pytest.fixture(scope="module")
def server(request: pytest.FixtureRequest) -> Audited:
    return Audited(request)


def test_an_entry_has_the_change_its_object_and_the_new_value(server: Audited):
    expect = server.expect
    expect(
        "topic create t -p 1 --config retention.ms=9999999",
        ("topic created", "t", "partitions=1 replicas=1 retention.ms=9999999"),
    )
    expect("topic alter t -p 2", ("partitions added", "t", "partitions=2"))
    expect("config set --topic t segment.ms=88888888 --dry-run")
    expect("config set --topic t segment.ms=soon", status=1)
    expect("config set --topic t segment.ms=88888888", ("setting set", "segment.ms of topic t", "88888888"))
    expect("config delete --topic t segment.ms", ("setting deleted", "segment.ms of topic t", None))
    expect("quota set --user pay producer_byte_rate=1", ("quota set", "producer_byte_rate of user=pay", "1"))
    expect("quota delete --user pay", ("quota deleted", "producer_byte_rate of user=pay", None))
    acl = "Allow User:bob from * Read on Topic:LITERAL:t"
    expect("acl create --allow User:bob --operation read --topic t", ("ACL created", acl, None))
    expect("produce t -p 0 a b c")
    expect("consume t -g member -b -n 1")
    expect("topic delete-records t:0 --before 2", ("records deleted", "t-0", "log start offset 2"))
    for offset in ("3", "2"):
        expect(
            f"group reset-offsets g --topic t:0 --to-offset {offset} --execute",
            ("offset set", "t-0 in group g", offset),
        )
    expect("group reset-offsets q --share --topic t:0 --to-latest --execute", ("offset set", "t-0 in group q", "3"))
    expect("group delete g", ("group deleted", "g", None))
    expect("group delete g", status=1)

    before = len(server.entries())
    with closing(Session(server.node)) as session:
        partitions = [{"partitionIndex": 0, "replicas": [1]}, {"partitionIndex": 1, "replicas": [9]}]
        session.ask("AlterPartitionReassignments", topics=[{"name": "t", "partitions": partitions}])
        secret = {"name": "plugin.password", "configOperation": 0, "value": "very-secret"}
        session.must(
            "IncrementalAlterConfigs", resources=[{"resourceType": 4, "resourceName": "1", "configs": [secret]}]
        )
    server.registry.register("t-value", fixed(1), **header(ADMIN))
    server.registry.get("POST /subjects/t-value", fixed(1), **header(ADMIN))
    server.registry.get("DELETE /subjects/t-value", **header(ADMIN))
    *others, registered, deleted = server.entries()[before:]
    assert others == [
        ("reassignment started", "t-0", "replicas 1"),
        ("setting set", "plugin.password of broker 1", "(hidden)"),
    ]
    assert registered[:2] == ("schema registered", "POST /subjects/t-value/versions")
    assert deleted == ("schema deleted", "DELETE /subjects/t-value", "[1]")
    assert "very-secret" not in server.node.stderr()
    expect("topic delete t", ("topic deleted", "t", None))


def test_no_reset_of_offsets_hides_among_the_commits_of_a_consumer(server: Audited):
    server.admin("topic create c -p 1")
    server.admin("group reset-offsets first --topic c:0 --to-offset 0 --execute")
    written = lambda: [int(it[2] or "") for it in server.entries() if it[1] == "c-0 in group alone"]
    with closing(Session(server.node)) as session:
        for offset in [9, 2, 30, *range(40, 100), 7, 8, 500]:
            commit = {"name": "c", "topicId": session.topic_id("c"), "partitions": [{"committedOffset": offset}]}
            session.must("OffsetCommit", groupId="alone", topics=[commit])
        assert written() == [9, 2, 30, 40, 41, 99, 7]
    assert watch("the last", written, lambda it: len(it) > 7)[7:] == [500]


def test_the_name_of_a_topic_hides_no_deletion(server: Audited):
    server.admin("produce app-repartition a b")
    deleted = ("records deleted", "app-repartition-0", "log start offset 1")
    server.expect("topic delete-records app-repartition:0 --before 1", deleted)


def test_a_client_that_hangs_up_leaves_an_entry_for_its_token(server: Audited):
    for _ in range(20):
        with ADMIN.connect(server.node.port) as connection:
            connection.sock.sendall(wire.request(CREATE_DELEGATION_TOKEN, 1, 1, struct.pack(">iq", 0, -1)))
    with closing(Session(server.node)) as session:
        session.must("CreateDelegationToken", ownerPrincipalName=None, maxLifetimeMs=-1)
        tokens = session.must("DescribeDelegationToken", owners=None)["tokens"]
        made = {it[1] for it in server.entries() if it[0] == "delegation token created"}
        assert len(tokens) > 10 and {it["tokenId"] for it in tokens} <= made
        session.must("ExpireDelegationToken", hmac=tokens[0]["hmac"], expiryTimePeriodMs=-1)
    assert ("delegation token changed", tokens[0]["tokenId"], "expired") in server.entries()


def test_a_change_that_may_still_be_made_has_an_entry(request: pytest.FixtureRequest):
    shared = Shared.of_three(request, {})
    assert shared.create("root", "t") == 0
    controller = next(it for it in shared.nodes if it.is_controller())
    with login("root").connect(controller.port) as connection:
        for node in shared.nodes:
            if node is not controller:
                node.kill9()
        connection.sock.sendall(
            wire.request(DELETE_TOPICS, 1, 1, wire.array([wire.string("t")]) + struct.pack(">i", 9))
        )
    controller.wait_for_line("outcome unknown", "topic deleted: t", "User:root")


def test_only_its_own_level_switches_the_audit_log_off(server: Audited):
    expect, is_found = server.expect, lambda: "the audit log is switched off" in server.admin("doctor", None)
    for logger in ("root", "chronik_server"):
        expect(f"config set --broker-logger 1 {logger}=error", ("log level set", logger, "ERROR"))
    expect("topic create seen -p 1", ("topic created", "seen", "partitions=1 replicas=1"))
    assert not is_found()
    expect(f"config set --broker-logger 1 {AUDIT}=warn", ("log level set", AUDIT, "WARN"))
    expect("topic delete seen")
    assert is_found()
    assert server.lines()[-1]["message"] == "log level set"
    server.admin(f"config delete --broker-logger 1 {AUDIT}")
    wait_until("the entry", PATIENCE_S, lambda: server.entries()[-1] == ("log level set", AUDIT, "the default"))
    assert not is_found()


def test_the_first_read_and_write_of_a_user_can_be_logged(server: Audited):
    def use() -> None:
        server.run(ANN, "produce", "ann.t", "a")
        server.run(ANN, "consume", "ann.t", "-b", "-n", "1")

    server.run(ANN, "topic", "create", "ann.t", "-p", "1")
    use()
    assert len(server.entries("ann")) == 1
    server.admin(f"config set --broker-logger 1 {AUDIT}=debug")
    for _ in range(3):
        use()
    expected = [("first write", "Write on Topic:ann.t", None), ("first read", "Read on Topic:ann.t", None)]
    assert server.entries("ann")[1:] == expected

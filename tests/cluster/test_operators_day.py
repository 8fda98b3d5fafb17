"""An operator's day on five nodes with TLS and ACLs. The commands have no program on their PATH, so no Java either."""

import json
import shlex
import subprocess
from collections.abc import Callable
from typing import Any

import pytest
from confluent_kafka import Producer

from security.acls import AUTHORIZER
from security.certificates import Authority
from security.encrypted_nodes import make_encrypted_nodes, start
from support.commands import command, command_line
from support.deadline import PATIENCE_S, wait_until
from support.harness import write_properties
from support.nodes import Node
from support.serving import adopt, scratch

pytestmark = pytest.mark.chronik_only

SETTINGS = AUTHORIZER | {
    "super.users": ";".join(["User:CN=root", *(f"User:CN=node-{number}" for number in range(1, 6))]),
    "ssl.client.auth": "required",
    "delegation.token.secret.key": "of-tests",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "2",
    "group.initial.rebalance.delay.ms": "0",
    "auto.leader.rebalance.enable": "false",
}


class Person:
    """Somebody with a certificate and a shell. `pytest -s` shows what they see."""

    def __init__(self, name: str, ca: Authority, nodes: list[Node]):
        own, brokers = ca.issue(f"/CN={name}"), ",".join(it.bootstrap for it in nodes)
        file = write_properties(ca.folder / f"{name}.properties", ca.java(own))
        self.name, self.librdkafka = name, ca.librdkafka(own) | {"bootstrap.servers": brokers}
        self.env = {"PATH": "", "CHRONIK_BROKERS": brokers, "CHRONIK_COMMAND_CONFIG": str(file)}

    def __call__(self, line: str, status: int | None = 0, given: str = "") -> str:
        done = command(None, *shlex.split(line), status=status, input=given, env=self.env)
        print(f"{self.name}$ chronik {line}\n{done.stdout}{done.stderr}", end="")
        return done.stdout + done.stderr

    def json(self, line: str) -> Any:
        return json.loads(command(None, *shlex.split(line), "--json", status=0, env=self.env).stdout)

    def awaits(self, line: str, holds: Callable[[Any], object] = bool) -> None:
        wait_until(line, PATIENCE_S, lambda: holds(self.json(line)))

    def grants(self, options: str) -> None:
        """Returns when every node obeys the ACLs."""
        made = self.json(f"acl create {options}")
        for node in self.env["CHRONIK_BROKERS"].split(","):
            self.awaits(f"acl list -X {node}", lambda listed: all(it in listed for it in made))


def test_a_day_needs_no_other_tool(request: pytest.FixtureRequest):
    folder = scratch(request)
    ca = Authority(folder / "certificates")
    encrypted = make_encrypted_nodes(folder, ca, 5)
    nodes = [adopt(request, it.node) for it in encrypted]
    for node in nodes:
        node.properties |= SETTINGS
    start(encrypted)
    root, ops, shop = (Person(name, ca, nodes) for name in ("root", "ops", "shop"))
    root.grants("--allow User:CN=ops --cluster --operation alter,alter-configs")
    ops.grants("--allow User:CN=ops --topic * --group * --operation all")
    set_up_a_team(ops, shop)
    manage_credentials(ops, shop)
    end_a_transaction(ops, shop)
    move_replicas(ops)
    lose_nodes(ops, nodes)
    clean_up(ops, shop)
    deletions = lambda: [it for node in nodes for it in node.stderr().splitlines() if "topic deleted" in it]
    (line,) = wait_until("the audit log", PATIENCE_S, deletions)
    assert "User:CN=ops" in line and "shop-orders" in line


def set_up_a_team(ops: Person, shop: Person) -> None:
    ops("topic create --topic shop-orders --partitions 2 --replication-factor 2")
    team = "--allow User:CN=shop --producer --consumer --group shop --transactional-id shop"
    assert "--topic shop- --pattern prefixed" in ops(f"acl create {team} --topic shop-*", 2)
    assert "no topic can match" in ops(f"acl create {team} --topic a,b --pattern prefixed", 2)
    assert "no wildcard" in ops("acl create --deny User:CN=shop --operation read --group pii-*")
    ops.grants(f"{team} --topic shop- --pattern prefixed")
    shop("produce shop-orders -p 0 a b c d e")
    assert shop("consume shop-orders -g shop -b -n 2 -f value").split() == ["a", "b"]
    assert "Ask for an ACL" in shop("topic alter shop-orders --partitions 5", 1)
    ops("topic alter shop-orders --partitions 5")
    ops.awaits("cluster partitions shop-orders", lambda listed: len(listed) == 5)
    assert ops("consume shop-orders --offset -1 -e -f value") == "e\n"
    ops("config set --broker-logger 4 chronik_server::audit=debug")
    levels = [ops.json(f"config get --broker-logger {it} chronik_server::audit")[0]["value"] for it in (4, 5)]
    assert levels == ["DEBUG", "INFO"]
    ops("cluster features")


def manage_credentials(ops: Person, shop: Person) -> None:
    (made,) = shop.json("token create --renewer User:CN=ops --max-lifetime 2d")
    assert made["owner"] == "User:CN=shop" and made["password"] not in ops("token list")
    ops(f"token expire {made['token']} --dry-run")
    assert ops.json(f"token renew {made['token']} --period 1h")[0]["expires"] < made["expires"]
    ops(f"token expire {made['token']}")
    assert "token list" in shop(f"token renew {made['token']}", 1)
    ops("user create ann", given="of-tests\n")
    ops("quota set --user ann producer_byte_rate=1M")
    for deletion in ("user delete ann", "quota delete --user ann"):
        ops(f"{deletion} --dry-run")
        ops(deletion)
        ops(f"{deletion} --dry-run", 1)


def end_a_transaction(ops: Person, shop: Person) -> None:
    producer = Producer(shop.librdkafka | {"transactional.id": "shop"})
    producer.init_transactions(PATIENCE_S)
    producer.begin_transaction()
    producer.produce("shop-orders", "open", partition=1)
    assert producer.flush(PATIENCE_S) == 0
    shop("produce shop-orders -p 1 behind")
    # Who may not see its coordinator must not take it for a hanging one.
    assert ops.json("transaction list") == ops.json("transaction find-hanging") == []
    assert "is recent" in ops("transaction abort --topic shop-orders --partition 1 --start-offset 0", 2)
    ops.grants("--allow User:CN=ops --transactional-id * --operation write")
    assert "shop-orders:1" in ops("transaction list")
    ops("transaction producers shop-orders")
    ops("transaction terminate shop")
    assert shop("consume shop-orders -p 1 -b -e -f value --isolation-level read_committed") == "behind\n"


def move_replicas(ops: Person) -> None:
    in_sync = lambda: {len(it["isr"]) for it in ops.json("cluster partitions shop-orders")}
    assert "too few nodes" in ops("topic alter shop-orders --replicas 6", 2)
    for words, status, factor in [("4 --dry-run", 0, 2), ("4", 0, 4), ("3", 2, 4), ("3 --accept-fewer-replicas", 0, 3)]:
        ops(f"topic alter shop-orders --replicas {words}", status)
        assert in_sync() == {factor}
    for wrong, why in [("1,2,2", "twice"), ("1,2,9", "not in the cluster")]:
        assert why in ops(f"cluster reassign shop-orders --to {wrong}", 2)
    ops("cluster reassign shop-orders --to 3,1,2")
    ops("produce shop-orders -p 2", given=("x" * 500_000 + "\n") * 12)
    slow = command_line(None, "cluster", "reassign", "shop-orders:2", "--to", "3,1,4", "--throttle", "1K")
    with subprocess.Popen(slow, env=ops.env, stderr=subprocess.PIPE, text=True) as moving:
        try:
            ops.awaits("cluster partitions --moving")
            ops("cluster reassign --cancel --dry-run")
            assert "shop-orders" in ops("cluster partitions --moving --node 4")
            ops("cluster reassign --cancel")
            assert "cancelled" in moving.communicate(timeout=PATIENCE_S)[1] and moving.returncode == 1
        finally:
            moving.kill()
    assert [(it["leader"], it["replicas"]) for it in ops.json("cluster partitions shop-orders")] == [(3, [3, 1, 2])] * 5


def lose_nodes(ops: Person, nodes: list[Node]) -> None:
    fourth, fifth = nodes[3:]
    ops("topic create clicks --replicas 2 -c min.insync.replicas=1")
    ops("cluster reassign clicks --to 5,4")
    ops("produce clicks kept")
    fourth.kill9()
    ops.awaits("cluster partitions clicks --under-replicated")
    assert "down or cordoned" in ops("cluster reassign shop-orders --to 1,2,4", 2)
    ops("produce clicks lost")
    fifth.kill9()
    ops.awaits("cluster partitions clicks --unavailable")
    ops("doctor", 3)
    assert "no candidate" in ops("cluster elect clicks --accept-data-loss", 1)
    fourth.spawn()
    ops.awaits("cluster partitions clicks", lambda listed: listed[0]["bytes"][1])
    assert "--accept-data-loss" in ops("cluster elect clicks", 1)
    ops("cluster elect clicks --accept-data-loss --dry-run")
    assert "clicks" in ops("cluster partitions --unavailable")
    ops("cluster elect clicks --accept-data-loss")
    fifth.spawn()
    ops.awaits("cluster partitions --under-replicated", lambda listed: not listed)
    assert [it["leader"] for it in ops.json("cluster elect clicks")] == [5]
    assert ops("consume clicks -b -e -f value") == "kept\n"


def clean_up(ops: Person, shop: Person) -> None:
    # Twelve of them are in a partition that was added since the group has run.
    assert "group shop has not read 18 " in ops("config set --topic shop-orders retention.ms=1 --dry-run")
    assert "Ask for an ACL" in shop("topic delete-records shop-orders --before latest", 1)
    assert "group shop has not read 1 " in ops("topic delete-records shop-orders:0 --before 3")
    assert shop("consume shop-orders -p 0 -b -e -f value").split() == ["d", "e"]
    ops("topic delete shop-orders --dry-run")
    ops("group delete-offsets shop --topic shop-orders")
    ops("topic delete shop-orders")

"""Nodes that ads, pay and root share. Each logs in with PLAIN, and root is a super user."""

import json
import struct
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack, closing
from typing import Any

import pytest
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from security.acls import AUTHORIZER, password, plain_users
from security.logins import PLAIN, Login, sasl_listener
from security.logins import plain_users as users_with_own
from support import wire
from support.admin import error_code
from support.codes import MOVING, UNDECIDED, final_code
from support.commands import command
from support.deadline import PATIENCE_S, watch
from support.harness import SMALL_JOURNAL, ChronikBroker, write_properties
from support.producing import UNHEARD
from support.serving import enter, must_stop, new_cluster, scratch, serve

POLICY_VIOLATION = 44
MIB = 1 << 20
USERS = ["root", "ads", "pay"]
SETTINGS = SMALL_JOURNAL | AUTHORIZER | {"super.users": "User:root;User:node", "offsets.topic.num.partitions": "3"}
SETTINGS |= {"group.initial.rebalance.delay.ms": "0"}


def login(user: str) -> Login:
    return Login(PLAIN, user, password(user))


def team(name: str, **more: object) -> dict[str, object]:
    return {"name": name, "prefix": f"{name}.", "users": [name]} | more


def commit_frame(group: str, topic: str, metadata: str = "") -> bytes:
    """Its answer ends with the code."""
    offsets = wire.array([wire.string(topic) + wire.array([struct.pack(">iq", 0, 1) + wire.string(metadata)])])
    return wire.request(wire.OFFSET_COMMIT, 2, 1, wire.string(group) + struct.pack(">ihq", -1, 0, -1) + offsets)


class Shared:
    def __init__(self, request: pytest.FixtureRequest, nodes: Sequence[ChronikBroker]):
        self.request, self.nodes, self.root = request, nodes, scratch(request)
        self.bootstrap = ",".join(node.bootstrap for node in nodes)
        self.admins = {user: AdminClient(self.config(user)) for user in USERS}
        for user in USERS:
            write_properties(self.root / user, login(user).java())

    @classmethod
    def of_one(cls, request: pytest.FixtureRequest, properties: dict[str, str] | None = None) -> Shared:
        node = ChronikBroker(scratch(request), SETTINGS | (properties or {}))
        node.properties |= sasl_listener(node, PLAIN) | plain_users("CLIENTS", USERS)
        return cls(request, [serve(request, node)])

    @classmethod
    def of_three(cls, request: pytest.FixtureRequest, properties: dict[str, str]) -> Shared:
        protocols = ",".join(f"{name}:SASL_PLAINTEXT" for name in ("CLIENTS", "BROKER", "CONTROLLER"))
        settings = SETTINGS | properties | plain_users("CLIENTS", USERS) | {"listener.security.protocol.map": protocols}
        for key in (
            "sasl.enabled.mechanisms",
            "sasl.mechanism.inter.broker.protocol",
            "sasl.mechanism.controller.protocol",
        ):
            settings[key] = PLAIN
        for between in ("BROKER", "CONTROLLER"):
            settings |= users_with_own({"node": "node"}, between, username="node", password="node")
        cluster = must_stop(request, new_cluster(request, settings))
        for node in cluster.nodes:
            del node.addresses["kafka"]
            node.peers[node.node_id].pop("kafka")
            node.properties |= dict.fromkeys(("listeners", "advertised.listeners"), f"CLIENTS://{node.bootstrap}")
        return cls(request, cluster.start().nodes)

    def config(self, user: str) -> dict[str, Any]:
        return {"bootstrap.servers": self.bootstrap, "logger": UNHEARD} | login(user).librdkafka()

    def run(self, *words: object, user: str = "root", status: int | None = 0) -> subprocess.CompletedProcess[str]:
        return command(self.bootstrap, "--command-config", self.root / user, *words, status=status)

    def apply(self, *flags: str, status: int = 0, **sections: object) -> str:
        (path := self.root / "file.yaml").write_text(json.dumps(sections, indent=1))
        done = self.run("apply", path, *flags, status=status)
        return done.stdout + done.stderr

    def grant_prefixes(self) -> None:
        """Makes teams of ACLs alone."""
        rule = {"pattern": "prefixed", "operations": ["all"]}
        self.apply(
            acls=[rule | {"allow": f"User:{it}", kind: f"{it}."} for it in USERS[1:] for kind in ("topic", "group")]
        )

    def use_of(self, name: str, resource: str) -> int:
        teams = json.loads(self.run("team", "list", "--output", "json").stdout)
        return int(next(it for it in teams if it["name"] == name)[resource]["used"])

    def wait_for_use(self, name: str, resource: str, used: int) -> None:
        watch(f"{used} {resource} of {name}", lambda: self.use_of(name, resource), lambda it: it == used)

    def create(self, user: str, name: str, partitions: int = 1, replicas: int = -1, **config: object) -> int:
        new = NewTopic(name, partitions, replicas, config={key.replace("_", "."): str(config[key]) for key in config})
        ask = lambda: error_code(self.admins[user].create_topics([new])[name]) or 0
        return final_code(ask, PATIENCE_S, UNDECIDED)

    def alter(self, user: str, topic: str, key: str, value: str | None) -> int:
        operation = AlterConfigOpType.DELETE if value is None else AlterConfigOpType.SET
        entry = ConfigEntry(key, value, incremental_operation=operation)
        resource = ConfigResource("topic", topic, incremental_configs=[entry])
        return error_code(self.admins[user].incremental_alter_configs([resource])[resource]) or 0

    def commit(self, user: str, group: str, topic: str) -> int:
        def ask() -> int:
            # An admin client keeps a coordinator that has refused it.
            client, offsets = AdminClient(self.config(user)), [TopicPartition(topic, 0, 1)]
            answer = client.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group, offsets)])[group]
            try:
                error = answer.result(PATIENCE_S).topic_partitions[0].error
            except KafkaException as refusal:
                error = refusal.args[0]
            return int(error.code()) if error else 0

        return final_code(ask, PATIENCE_S, MOVING)

    def commit_many(self, user: str, groups: Sequence[str], topic: str, metadata: str = "") -> list[int]:
        """Asks every node about each group, 100 at a time. Returns the codes of the coordinators."""
        codes = []
        with ExitStack() as stack:
            connections = [stack.enter_context(login(user).connect(node.port)) for node in self.nodes]
            for start in range(0, len(groups), 100):
                some = groups[start : start + 100]
                for connection in connections:
                    connection.sock.sendall(b"".join(commit_frame(group, topic, metadata) for group in some))
                    codes += [struct.unpack(">h", connection.receive()[1][-2:])[0] for _ in some]
        return [code for code in codes if code not in MOVING]

    def producer(self, user: str, **config: Any) -> Producer:
        return Producer(self.config(user) | {"enable.idempotence": True} | config)

    def consumer(self, user: str, group: str, **config: Any) -> Consumer:
        settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        return enter(self.request, closing(Consumer(self.config(user) | settings | config)))

    def connect(self, who: Login, count: int, node: int = 0) -> list[wire.Connection]:
        """Opens so many, one after the other. Returns those that are served."""
        served = []
        for _ in range(count):
            connection = enter(self.request, wire.Connection(self.nodes[node].port, PATIENCE_S))
            try:
                assert who.on(connection).code == 0
                connection.call(wire.API_VERSIONS, 0)
                served.append(connection)
            except ConnectionError:
                connection.close()
        return served

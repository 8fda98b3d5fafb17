"""ACLs in the words of the protocol, and a client that sends single requests as some user."""

from dataclasses import dataclass, replace
from typing import Any

from security.logins import AUTHENTICATE, HANDSHAKE, PLAIN, Login
from support import wire
from support.exchange import Peer, Request, error_codes
from support.harness import Broker
from support.messages import Uuid

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
RESOURCES = {"Topic": 2, "Group": 3, "Cluster": 4, "TransactionalId": 5, "DelegationToken": 6, "User": 7}
OPERATIONS = {
    name: number
    for number, name in enumerate(
        [
            "All",
            "Read",
            "Write",
            "Create",
            "Delete",
            "Alter",
            "Describe",
            "ClusterAction",
            "DescribeConfigs",
            "AlterConfigs",
            "IdempotentWrite",
            "CreateTokens",
            "DescribeTokens",
            "TwoPhaseCommit",
        ],
        start=2,
    )
}
ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
DENY, ALLOW = 2, 3
CLUSTER = "kafka-cluster"
TOPIC_REFUSED, GROUP_REFUSED, CLUSTER_REFUSED, TRANSACTION_REFUSED = 29, 30, 31, 53
REFUSALS = {TOPIC_REFUSED, GROUP_REFUSED, CLUSTER_REFUSED, TRANSACTION_REFUSED}
EVERY_ACL = {
    "resourceTypeFilter": ANY,
    "resourceNameFilter": None,
    "patternTypeFilter": ANY,
    "principalFilter": None,
    "hostFilter": None,
    "operation": ANY,
    "permissionType": ANY,
}


@dataclass(frozen=True)
class Acl:
    """One entry. The user `*` is everybody."""

    user: str
    operation: str
    resource: str
    name: str = CLUSTER
    pattern: int = LITERAL
    permission: int = ALLOW
    host: str = "*"

    def denied(self) -> Acl:
        return replace(self, permission=DENY)

    def creation(self) -> dict[str, Any]:
        return {
            "resourceType": RESOURCES[self.resource],
            "resourceName": self.name,
            "resourcePatternType": self.pattern,
            "principal": f"User:{self.user}",
            "host": self.host,
            "operation": OPERATIONS[self.operation],
            "permissionType": self.permission,
        }


def grant(admin: Peer, *acls: Acl) -> None:
    admin.must("CreateAcls", creations=[one.creation() for one in acls])


def revoke(admin: Peer, user: str) -> None:
    """Deletes all ACLs of a user."""
    admin.must("DeleteAcls", filters=[EVERY_ACL | {"principalFilter": f"User:{user}"}])


def password(user: str) -> str:
    return f"{user}-of-tests"


def plain_users(listener: str, users: list[str]) -> dict[str, str]:
    """The settings of a listener at which these users log in with PLAIN."""
    options = [f'user_{user}="{password(user)}"' for user in users]
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    return {
        f"listener.name.{listener.lower()}.sasl.enabled.mechanisms": "PLAIN",
        f"listener.name.{listener.lower()}.plain.sasl.jaas.config": f"{module} required {' '.join(options)};",
    }


def librdkafka(port: int, user: str) -> dict[str, str]:
    return {"bootstrap.servers": f"127.0.0.1:{port}"} | Login(PLAIN, user, password(user)).librdkafka()


class User(Peer):
    """Logs in with PLAIN at a port of a broker. An administrator looks up the ids of topics for it."""

    def __init__(self, broker: Broker, port: int, name: str, admin: Peer | None = None):
        self.name, self.admin = name, admin
        super().__init__(broker, port=port)

    def learn_versions(self) -> None:
        if self.admin:
            self.served, self.ids = self.admin.served, self.admin.ids
        else:
            super().learn_versions()

    def connect(self) -> wire.Connection:
        connection = super().connect()
        token = f"\0{self.name}\0{password(self.name)}".encode()
        for key, version, body in (
            (HANDSHAKE, 1, wire.string("PLAIN")),
            (AUTHENTICATE, 0, wire.nullable_bytes(token)),
        ):
            connection.send(key, version, 0, body)
            assert connection.receive()[1].startswith(b"\0\0"), f"{self.name} can not log in"
        return connection

    def topic_id(self, topic: str) -> Uuid:
        return self.admin.topic_id(topic) if self.admin else super().topic_id(topic)

    def settle(self) -> None:
        if self.admin:
            self.admin.settle()

    def codes(self, request: Request) -> set[int]:
        """The errors in the answer to the newest version."""
        answer = self.exchange(replace(request, about=""), self.served[request.api][-1])
        assert "connection" not in answer, answer
        return set(error_codes(answer)) - {0}

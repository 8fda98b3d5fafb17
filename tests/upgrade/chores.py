"""What an operator changes while versions are mixed, and what every node has to say of it afterwards."""

from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from security.acls import EVERY_ACL
from support.admin import admin
from support.clusters import Cluster, partitions_of
from support.deadline import PATIENCE_S, wait_until
from support.exchange import Request
from support.nodes import Node
from support.routes import call

RULE = (ResourcePatternType.LITERAL, "User:ann", "*", AclOperation.READ, AclPermissionType.ALLOW)
SCRAM = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
FIRST_RETENTION_MS = 86_400_000


class Chores:
    """Each round has a name, which its topic, its ACL and its user get."""

    def __init__(self, cluster: Cluster):
        self._cluster = cluster
        self._names: list[str] = []

    def change(self, asked: Node) -> None:
        """One more round. The topic of the round before is deleted."""
        name = f"round-{len(self._names)}"
        asked.create_topic(name, "--partitions", "1")
        asked.run("config", "set", "--topic", name, f"retention.ms={FIRST_RETENTION_MS + len(self._names)}")
        for earlier in self._names[-1:]:
            asked.run("topic", "delete", earlier)
        client = admin(asked.bootstrap)
        answers = [
            client.create_acls([AclBinding(ResourceType.TOPIC, name, *RULE)]),
            client.alter_user_scram_credentials([UserScramCredentialUpsertion(name, SCRAM, b"a password")]),
            # It finds nothing to do, and writes an entry without records.
            client.delete_acls([AclBindingFilter(ResourceType.TOPIC, "none", *RULE)]),
        ]
        for answer in answers:
            for future in answer.values():
                future.result(PATIENCE_S)
        self._names.append(name)

    def check(self) -> None:
        """Every node has all rounds."""
        *gone, last = self._names
        expected = (set(self._names), set(self._names), [last])
        for node in self._cluster.nodes:
            wait_until(
                f"all changes at node {node.node_id}", PATIENCE_S, lambda node=node: self._seen(node) == expected
            )
            assert str(FIRST_RETENTION_MS + len(gone)) in node.run("config", "get", "--topic", last, "retention.ms")[-1]

    def _seen(self, node: Node) -> tuple[set[str], set[str], list[str]]:
        acls = call(node, Request("DescribeAcls", "", EVERY_ACL))["resources"]
        users = call(node, Request("DescribeUserScramCredentials", "", {"users": None}))["results"]
        topics = [name for name in self._names if partitions_of(node, name)]
        return {one["resourceName"] for one in acls}, {one["user"] for one in users}, topics

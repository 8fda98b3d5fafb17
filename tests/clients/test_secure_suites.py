"""Every client suite over SASL_SSL against three nodes with an authorizer.

The nodes know each other by certificates and are the only super users. The suite's user has its rights from ACLs.

CHRONIK_CHECKS  names of checks with spaces between, to make only these
"""

import os
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from clients import suites
from security import logins
from security.acls import AUTHORIZER
from security.certificates import Authority
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.nodes import Node

pytestmark = [pytest.mark.chronik_only, pytest.mark.slow]

LOGIN = logins.Login(logins.SHA_512, "suite", "correct-horse")
ONLY = os.environ.get("CHRONIK_CHECKS", "").split()
# What a library checks in the short profile: each kind of permission, and new logins after a restart.
OF_LIBRARIES = [
    *("round-trip", "group-resume-after-restart", "consumer-protocol", "idempotent-producer", "transactions"),
    *("admin-configs", "admin-partitions", "admin-delete-records", "admin-groups"),
]
TOOLS = ("kafka_command_line", "kafka_connect", "kafka_streams")
SETTINGS = AUTHORIZER | {
    "listener.security.protocol.map": "PLAINTEXT:SASL_SSL",
    "sasl.enabled.mechanisms": LOGIN.mechanism,
    "super.users": "User:CN=node-1;User:CN=node-2;User:CN=node-3",
    "delegation.token.secret.key": "key-of-tests",
}


class Secured:
    """Starts and restarts nodes whose ports answer no plain text."""

    def __init__(self, cluster: Cluster, folder: Path):
        self.cluster, self.ca = cluster, Authority(folder)
        self.security = suites.Security("SASL_SSL", LOGIN.mechanism, LOGIN.user, LOGIN.secret, ca=Path(self.ca.path))
        for node in cluster.nodes:
            own = self.ca.server(f"/CN=node-{node.node_id}")
            node.properties |= suites.BROKER_PROPERTIES | SETTINGS | self.ca.broker_properties(own)
            logins.bootstrap(node, LOGIN)

    def start(self) -> None:
        for node in self.cluster.nodes:
            node.spawn()
        for node in self.cluster.nodes:
            self._wait_healed(node)

    def restart(self) -> None:
        """Every node in turn, so that a client has to make all its connections and logins again."""
        for node in self.cluster.nodes:
            node.stop()
            node.spawn()
            self._wait_healed(node)

    def _wait_healed(self, node: Node) -> None:
        config = LOGIN.librdkafka() | self.ca.librdkafka() | {"security.protocol": "SASL_SSL", "log_level": 0}
        admin = AdminClient(config | {"bootstrap.servers": node.bootstrap, "reconnect.backoff.max.ms": 200})

        def is_healed() -> bool:
            told = admin.list_topics(timeout=PATIENCE_S)
            partitions = [one for topic in told.topics.values() for one in topic.partitions.values()]
            healed = all(len(one.isrs) == len(one.replicas) and one.leader == one.replicas[0] for one in partitions)
            return healed and len(told.brokers) == len(self.cluster.nodes)

        wait_until("all nodes, full ISRs and preferred leaders", PATIENCE_S, is_healed)


@pytest.mark.parametrize("suite", suites.names())
def test_suite(
    suite: str, cluster: Cluster, record_property, tmp_path_factory: pytest.TempPathFactory, subtests: pytest.Subtests
):
    secured = Secured(cluster, tmp_path_factory.mktemp("tls"))
    suites.build_or_skip(suite, secured.security)
    secured.start()

    folder, nodes = tmp_path_factory.mktemp(suite), len(cluster.nodes)
    only = ONLY or ([] if suite in TOOLS or suites.PROFILE == "full" else OF_LIBRARIES)
    outcome = suites.run(
        suite, cluster, folder, nodes=nodes, only=only, restart=secured.restart, security=secured.security
    )
    record_property(suite, outcome.summary())
    suites.judge(outcome, subtests, has_login=True)

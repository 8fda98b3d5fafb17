"""Three nodes and one Java program. With ACLs, the program may use only names that begin with `app`."""

import subprocess
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Message
from confluent_kafka.admin import AdminClient, NewPartitions

from security.acls import AUTHORIZER
from security.certificates import Authority
from security.logins import PLAIN, Login, plain_users
from support.clusters import Cluster
from support.commands import output_of
from support.deadline import PATIENCE_S, wait_until, watch
from support.harness import QUICK_JVM, REPOSITORY, SMALL, die_with_parent, write_properties
from support.producing import Record, write_records
from support.reading import read_topic
from support.tools import require_tool

ADMIN, APP = Login(PLAIN, "admin", "admin-secret"), Login(PLAIN, "app", "app-secret")
QUICK = SMALL | {
    "group.initial.rebalance.delay.ms": "0",
    "share.coordinator.state.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
}
SECURE = AUTHORIZER | {
    "listener.security.protocol.map": "PLAINTEXT:SASL_SSL",
    "sasl.enabled.mechanisms": PLAIN,
    "super.users": "User:admin;User:CN=node-1;User:CN=node-2;User:CN=node-3",
    **plain_users({it.user: it.secret for it in (ADMIN, APP)}, "PLAINTEXT"),
}
# Also for the start of a large framework on a busy machine.
PROGRAM_PATIENCE_S = 4 * PATIENCE_S


def jars(profile: str) -> str:
    """The class path of a profile of pom.xml. Without it the test is skipped."""
    folder = REPOSITORY / "target/ecosystem" / profile
    if not folder.is_dir():
        pytest.skip(f"{folder} is missing; run: tests/run --long ecosystem")
    return f"{folder}/*"


class Deployment:
    """The program runs in `folder`, where `client.properties` has the settings of `client`."""

    def __init__(self, cluster: Cluster, folder: Path, is_secure: bool):
        self.cluster, self.folder, self.is_secure = cluster, folder, is_secure
        self.program: subprocess.Popen[bytes] | None = None
        # The folder of `java` and `javac`, unless they are those on the PATH.
        self._jdk = Path()
        self.client = {"bootstrap.servers": cluster.bootstrap}
        self._librdkafka: dict[str, Any] = self.client | {"reconnect.backoff.max.ms": 200}
        own: dict[str, str] = {}
        if is_secure:
            ca, protocol = Authority(folder), {"security.protocol": "SASL_SSL"}
            self.authority = ca
            for node in cluster.nodes:
                node.properties |= SECURE | ca.broker_properties(ca.server(f"/CN=node-{node.node_id}"))
            self.client |= APP.java() | ca.java() | protocol
            self._librdkafka |= ADMIN.librdkafka() | ca.librdkafka() | protocol
            own = ADMIN.java() | ca.java() | protocol
        write_properties(folder / "client.properties", self.client)
        self._command_config = write_properties(folder / "admin.properties", own)
        for node in cluster.nodes:
            node.properties |= QUICK
            node.spawn()
        self._wait_in_sync()
        self.allow("--producer", "--consumer", "--topic=app", "--group=app", "--transactional-id=app")

    def run(self, *words: str) -> str:
        """The output of a command that must succeed."""
        return output_of(self.cluster.bootstrap, *words, "--command-config", self._command_config)

    def allow(self, *words: str) -> None:
        """Gives the program permissions on prefixes."""
        if self.is_secure:
            self.run("acl", "create", "--allow=User:app", "--pattern=prefixed", *words)

    def create(self, *topics: str) -> None:
        for topic in topics:
            self.run("topic", "create", topic, "--partitions=3")

    def add_partitions(self, topic: str, total: int) -> None:
        admin = AdminClient(self._librdkafka)
        admin.create_partitions([NewPartitions(topic, total)])[topic].result(PATIENCE_S)
        self._wait_in_sync()

    def write(self, topic: str, records: Iterable[Record]) -> None:
        write_records(self.cluster.bootstrap, topic, records, self._librdkafka | {"enable.idempotence": True})

    def read(self, topic: str, isolation: str = "read_committed") -> list[Message]:
        """All records of a topic from `create`."""
        return read_topic(self.cluster.bootstrap, topic, 3, **self._librdkafka, isolation_level=isolation)

    def values(self, topic: str) -> list[str]:
        return [it.value().decode() for it in self.read(topic)]

    def use_java_17(self) -> None:
        """For a program whose Kafka client is too old to use SASL on Java 25."""
        self._jdk = next(Path("/usr/lib/jvm").glob("java-17-openjdk-*/bin"), Path("java-17-openjdk/bin"))

    def compile(self, class_path: str, name: str) -> None:
        """Compiles a class of this package for `start`."""
        source, flags = Path(__file__).with_name(f"{name}.java"), (f"-J{it}" for it in QUICK_JVM)
        command = [
            require_tool(str(self._jdk / "javac")),
            *flags,
            "-proc:none",
            "-cp",
            class_path,
            "-d",
            self.folder,
            source,
        ]
        subprocess.run(command, check=True, timeout=PROGRAM_PATIENCE_S)

    def start(self, class_path: str, *words: str) -> subprocess.Popen[bytes]:
        """Starts the program. A failure shows its output."""
        flags = (*QUICK_JVM, f"-Djava.io.tmpdir={self.folder}", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
        command = [require_tool(str(self._jdk / "java")), *flags, "-cp", f".:{class_path}", *words]
        self.program = subprocess.Popen(command, cwd=self.folder, preexec_fn=die_with_parent)
        return self.program

    def wait(self, what: str, holds: Callable[[], object]) -> None:
        """Waits for something that the program does. Its end fails at once."""

        def look() -> object:
            with pytest.raises(subprocess.TimeoutExpired):
                self.program.wait(2)
            return holds()

        wait_until(what, PROGRAM_PATIENCE_S, look)

    def kill_program(self) -> None:
        if self.program:
            self.program.kill()
            self.program.wait()

    def kill_each_node(self, work: Callable[[], object]) -> None:
        """Kills and starts each node in turn, so every leader and coordinator. `work` is done around each kill."""
        for node in self.cluster.nodes:
            work()
            node.kill9()
            work()
            node.spawn()
            self._wait_in_sync()

    def _wait_in_sync(self) -> None:
        for node in self.cluster.nodes:
            admin = AdminClient(self._librdkafka | {"bootstrap.servers": node.bootstrap})

            def missing(admin: AdminClient = admin) -> int:
                told = admin.list_topics(timeout=PATIENCE_S)
                partitions = (it for topic in told.topics.values() for it in topic.partitions.values())
                return 3 - len(told.brokers) + sum(len(it.replicas) - len(it.isrs) for it in partitions)

            watch("all nodes and replicas", missing, lambda count: count == 0)

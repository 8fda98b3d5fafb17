"""TLS between nodes and for clients, SCRAM logins, the least rights for each client, and a user without any."""

import itertools
import time
from collections import Counter
from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass, field, replace
from typing import Any

from chaos.features.feature import Feature, Verdict
from chaos.load import TOPIC
from chaos.stage import Access, Account, Stage
from security.acls import AUTHORIZER, EVERY_ACL, PREFIXED, REFUSALS, Acl, grant, password
from security.certificates import Authority
from security.logins import ADMIN, FAILED, SHA_512, Login, Session, bootstrap
from support import messages as definitions
from support import wire
from support.batches import Batch
from support.codes import final_code
from support.deadline import PATIENCE_S, wait_until
from support.exchange import error_codes
from support.harness import free_port
from support.nodes import Node
from support.reading import Entry

STRANGER = Login(SHA_512, "stranger", password("stranger"))
# The run watches the cluster through a plain listener. It may only look there.
WATCHING = (
    Acl("ANONYMOUS", "Read", "Topic", "*"),
    Acl("ANONYMOUS", "Describe", "Group", "never-joined-", PREFIXED),
    Acl("ANONYMOUS", "Describe", "Cluster"),
)
# The last version of Produce and Fetch that names its topics.
BY_NAME = 12
BATCH = {"index": 0, "records": Batch((b"of a stranger",)).encode()}
FORBIDDEN = {
    "Produce": {"acks": -1, "timeoutMs": 1_000, "topicData": [{"name": TOPIC, "partitionData": [BATCH]}]},
    "Fetch": {"topics": [{"topic": TOPIC, "partitions": [{"partition": 0, "partitionMaxBytes": 1}]}]},
    "OffsetFetch": {"groups": [{"groupId": "java", "topics": None}]},
    "InitProducerId": {"transactionalId": "copier", "transactionTimeoutMs": 1_000},
    "CreateAcls": {"creations": [Acl(STRANGER.user, "All", "Topic", "*").creation()]},
}
VISIT_PAUSE_S, ANSWER_S = 0.7, 2.0
# librdkafka's default. The limit includes the client's own hashing for SCRAM, which each attempt begins anew. With a
# shorter one, clients that are short of CPU and reconnect together keep each other from ever finishing.
LOGIN_TIMEOUT = {"socket.connection.setup.timeout.ms": 30_000}


@dataclass
class Visits:
    """How often each answer came, by its error codes."""

    answers: Counter[frozenset[int]] = field(default_factory=Counter)
    right_logins: Counter[int] = field(default_factory=Counter)
    wrong_logins: Counter[int] = field(default_factory=Counter)

    def judge(self) -> Verdict:
        refused = sum(count for codes, count in self.answers.items() if codes & REFUSALS)
        work = {"requests refused": refused, "wrong passwords refused": self.wrong_logins[FAILED]}
        broken = {
            "requests not refused": self.answers.total() - refused,
            "wrong passwords taken": self.wrong_logins[0],
            "right passwords refused": self.right_logins.total() - self.right_logins[0],
        }
        return Verdict(work, broken)


class SecureAccess(Access):
    """A listener with SASL_SSL on each node. Nodes know each other by certificates."""

    def __init__(self, stage: Stage):
        self.ca, self._nodes = Authority(stage.root / "ca"), stage.cluster.nodes
        self.ports = {node.node_id: free_port() for node in self._nodes}
        self.context = self.ca.context()
        super().__init__(stage.root, ",".join(f"{node.host}:{self.ports[node.node_id]}" for node in self._nodes))
        self.admin = self._account_of(ADMIN)
        protocols = {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CLIENTS:SASL_SSL"}
        stage.configure(AUTHORIZER | protocols | {"sasl.enabled.mechanisms": f"{ADMIN.mechanism},{SHA_512}"})
        # The campaign reads the metrics from another address.
        stage.configure({"metrics.authentication.enable": "false"})
        stage.configure({"super.users": ";".join(f"User:CN=node-{node.node_id}" for node in self._nodes)})
        for node in self._nodes:
            del node.addresses["kafka"], node.peers[node.node_id]["kafka"]
            listeners = f"CLIENTS://{node.host}:{self.ports[node.node_id]},PLAINTEXT://{node.bootstrap}"
            node.properties |= {"listeners": listeners, "advertised.listeners": listeners}
            node.properties |= self.ca.broker_properties(self.ca.server(f"/CN=node-{node.node_id}", f"IP:{node.host}"))
            bootstrap(node)

    def open(self) -> None:
        for node in self._nodes:
            assert final_code(lambda node=node: self.try_login(node, ADMIN), PATIENCE_S, {FAILED}) == 0
        self._grant(WATCHING)

    def admit(self, user: str, rights: Iterable[Acl]) -> Account:
        login = Login(SHA_512, user, password(user))
        with closing(Caller(self, self._nodes[0], ADMIN, PATIENCE_S)) as admin:
            admin.add_user(login)
        for node in self._nodes:
            assert final_code(lambda node=node: self.try_login(node, login), PATIENCE_S, {FAILED}) == 0
        self._grant(tuple(rights))
        return self._account_of(login)

    def connect(self, node: Node, patience_s: float) -> wire.Connection:
        connection = wire.Connection(self.ports[node.node_id], patience_s, node.host)
        connection.sock = self.context.wrap_socket(connection.sock, server_hostname=node.host)
        return connection

    def try_login(self, node: Node, login: Login, patience_s: float = PATIENCE_S) -> int:
        """The error code."""
        with self.connect(node, patience_s) as connection:
            return login.on(connection).code

    def _grant(self, rights: tuple[Acl, ...]) -> None:
        """Returns when every node has them: one refusal ends an idempotent producer."""
        for node in self._nodes if rights else ():
            with closing(Caller(self, node, ADMIN, PATIENCE_S)) as admin:
                if node is self._nodes[0]:
                    grant(admin, *rights)
                wait_until("the new rights", PATIENCE_S, lambda: admin.count_acls(rights[0].user) == len(rights))

    def _account_of(self, login: Login) -> Account:
        protocol = {"security.protocol": "SASL_SSL"}
        librdkafka, java = login.librdkafka() | self.ca.librdkafka(), login.java() | self.ca.java()
        return self.account(login.user, librdkafka | protocol | LOGIN_TIMEOUT, java | protocol)


class Caller(Session):
    """Sends single requests to one node, each once."""

    transient = frozenset()

    def __init__(self, access: SecureAccess, node: Node, login: Login, patience_s: float):
        self._access, self._node, self.patience_s = access, node, patience_s
        super().__init__(node, login)

    def learn_versions(self) -> None:
        names, served = definitions.apis(), wire.api_versions(self.port, self.patience_s, self._node.host)
        self.served = {names[key]: range(low, high + 1) for key, (low, high) in served.items() if key in names}
        self.served |= dict.fromkeys(("Produce", "Fetch"), range(BY_NAME + 1))

    def connect(self) -> wire.Connection:
        connection = self._access.connect(self._node, self.patience_s)
        if code := self.login.on(connection).code:
            connection.close()
            raise LoginRefused(code)
        return connection

    def ask(self, api: str, **body: Any) -> dict[str, Any]:
        """Raises `ConnectionError` if no answer has come: the node has closed or was silent, also in the login."""
        answer = super().ask(api, **body)
        if not answer or "connection" in answer:
            raise ConnectionError(f"node {self._node.node_id} has not answered {api}: {answer}")
        return answer

    def count_acls(self, user: str) -> int:
        found = self.ask("DescribeAcls", **EVERY_ACL | {"principalFilter": f"User:{user}"})
        return sum(len(resource["acls"]) for resource in found["resources"])


class LoginRefused(Exception):
    """Its argument is the error code."""


class Security(Feature):
    """The stranger visits the nodes in turn, also while they start, are cut off or have lost their disks."""

    def __init__(self, stage: Stage):
        super().__init__(stage)
        stage.access = self._access = SecureAccess(stage)
        self._visits, self._log = Visits(), stage.log(STRANGER.user)
        self._turns = itertools.cycle(stage.cluster.nodes)
        self._completed = {f"visits of node {node.node_id}": 0 for node in stage.cluster.nodes}

    def start(self) -> None:
        self.stage.admit(STRANGER.user)
        self._thread = self.stage.repeat(self._visit)

    def progress(self) -> dict[str, int]:
        return dict(self._completed)

    def finish(self) -> None:
        self._thread.close()

    def verdict(self, chaos: list[list[Entry]]) -> Verdict:
        return self._visits.judge()

    def _visit(self) -> None:
        time.sleep(VISIT_PAUSE_S)
        node = next(self._turns)
        try:
            with closing(Caller(self._access, node, STRANGER, ANSWER_S)) as caller:
                for api, body in FORBIDDEN.items():
                    self._note(node, api, caller.ask(api, **body))
            self._visits.right_logins[0] += 1
            self._visits.wrong_logins[self._access.try_login(node, replace(ADMIN, secret="wrong"), ANSWER_S)] += 1
            self._completed[f"visits of node {node.node_id}"] += 1
        except LoginRefused as refusal:
            self._log.info("node %d refuses the right password with %s", node.node_id, refusal)
            self._visits.right_logins[refusal.args[0]] += 1
        except OSError:
            # The node is down or cut off.
            return

    def _note(self, node: Node, api: str, answer: dict) -> None:
        codes = frozenset(error_codes(answer))
        self._visits.answers[codes] += 1
        if not codes & REFUSALS:
            self._log.info("node %d answers %s with %s", node.node_id, api, answer)

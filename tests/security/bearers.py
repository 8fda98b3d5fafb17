"""Three nodes with ACLs, whose clients log in with bearer tokens, and which forward at a second listener."""

from contextlib import ExitStack, closing
from dataclasses import replace
from typing import Any

import pytest

from security.acls import AUTHORIZER, Acl
from security.logins import BEARER, PLAIN, SHA_256, Issuer, Login, Session, plain_users
from support.codes import MOVING, UNDECIDED, final_code
from support.commands import command
from support.exchange import Request, error_codes
from support.harness import HOST, SMALL_JOURNAL, free_port, write_properties
from support.nodes import Node, make_nodes
from support.requests import ask, topic
from support.routes import CALM
from support.serving import adopt_all, scratch

PATIENCE_S = 20.0
ROOT = Login(PLAIN, "root", "root-of-tests")
PARTITIONS = range(3)


def of_group(group: str, acl: Acl) -> dict[str, Any]:
    """For CreateAcls."""
    return acl.creation() | {"principal": f"Group:{group}"}


class Caller(Session):
    """Sends single requests to one port."""

    patience_s = PATIENCE_S

    def __init__(self, node: Node, login: Login, port: int | None = None):
        super().__init__(node, login)
        self.port = port or node.port

    def code(self, request: Request) -> int:
        """Of the newest version that names topics."""
        answer = self.exchange(replace(request, about=""), min(12, self.served[request.api][-1]))
        assert "connection" not in answer, answer
        return max(error_codes(answer), default=0)

    def settled(self, request: Request, *before: int) -> int:
        """The code once it is none of these. A node may learn of a change a moment after another one has answered."""
        return final_code(lambda: self.code(request), PATIENCE_S, {*MOVING, *before})

    def log_in_again(self, login: Login) -> None:
        (connection,) = self._connections.values()
        assert login.on(connection).code == 0


class Bearers:
    """Not started. Node 1 forwards for the clients of the port `outside`."""

    def __init__(self, request: pytest.FixtureRequest):
        self.folder, self.stack = scratch(request), ExitStack()
        self.issuer = Issuer(self.folder / "issuer")
        names = ("LOGIN", "OUTSIDE", "BROKER", "CONTROLLER")
        settings = {
            "super.users": "User:root;User:node;Group:operators",
            "listener.security.protocol.map": ",".join(f"{name}:SASL_PLAINTEXT" for name in names),
            "sasl.enabled.mechanisms": PLAIN,
            "sasl.mechanism.inter.broker.protocol": PLAIN,
            "sasl.mechanism.controller.protocol": PLAIN,
            "chronik.forwarding.listeners": "OUTSIDE",
            "delegation.token.secret.key": "key",
            "offsets.topic.num.partitions": "1",
        }
        for name in names[:2]:
            settings[f"listener.name.{name.lower()}.sasl.enabled.mechanisms"] = f"{PLAIN},{SHA_256},{BEARER}"
            settings |= plain_users({ROOT.user: ROOT.secret}, name)
        for name in names[2:]:
            settings |= plain_users({"node": "node-of-tests"}, name, username="node", password="node-of-tests")
        self.nodes = make_nodes(self.folder, settings | AUTHORIZER | CALM | SMALL_JOURNAL | self.issuer.properties())
        for node in reversed(self.nodes):
            self.outside = free_port()
            del node.addresses["kafka"]
            node.peers[node.node_id].pop("kafka")
            listeners = f"LOGIN://{node.bootstrap},OUTSIDE://{HOST}:{self.outside}"
            node.properties |= {"listeners": listeners, "advertised.listeners": listeners}
        adopt_all(request, self.nodes)
        request.addfinalizer(self.stack.close)

    def start(self) -> None:
        for node in self.nodes:
            node.spawn()
        for node in self.nodes:
            node.wait_ready()
        self.root = self.connect(ROOT)

    def connect(self, login: Login, port: int | None = None) -> Caller:
        return self.stack.enter_context(closing(Caller(self.nodes[0], login, port)))

    def forwarded(self, user: str, **claims: Any) -> Caller:
        """A client with a token, which reaches all leaders through node 1."""
        return self.connect(self.issuer.login(user, **claims), self.outside)

    def create(self, name: str, *acls: dict[str, Any]) -> None:
        """Each node leads one partition. The topic comes after its ACLs, so a node that serves it has them."""
        self.root.must("CreateAcls", creations=list(acls))
        spread = [{"partitionIndex": it, "brokerIds": [1 + it, 1 + (it + 1) % 3]} for it in PARTITIONS]
        create = ask("CreateTopics", "", topics=[topic(name, -1, -1, assignments=spread)])
        assert self.root.settled(create, *UNDECIDED) == 0

    def run(self, *words: object, status: int | None = 0) -> str:
        """What a command of root prints."""
        properties = write_properties(self.folder / "root.properties", ROOT.java())
        done = command(self.nodes[0].bootstrap, "--command-config", properties, *words, status=status)
        return done.stdout + done.stderr

"""A node with all its ports, on which ann may do anything to what begins with her name, and nothing else."""

import subprocess
from contextlib import closing

import pytest

from schemas.registries import Registry, basic
from security.acls import AUTHORIZER, PREFIXED, Acl, grant
from security.logins import ADMIN, PLAIN, SHA_256, Login, Session, bootstrap, plain_users, sasl_listener
from support.commands import command
from support.harness import SMALL, ChronikBroker, write_properties
from support.serving import scratch, serve
from support.web import Endpoint, add_port

ANN, PAY = Login(SHA_256, "ann", "a+b of ann"), Login(PLAIN, "pay", "password-of-pay")


def header(login: Login) -> dict[str, str]:
    return basic(login.user, login.secret)


class Tenants:
    """So may pay. The administrator may do everything."""

    def __init__(self, request: pytest.FixtureRequest, properties: dict[str, str] | None = None):
        self.node = node = ChronikBroker(scratch(request), AUTHORIZER | SMALL)
        node.properties |= sasl_listener(node, PLAIN, SHA_256) | plain_users({PAY.user: PAY.secret})
        node.properties |= {"connection.failed.authentication.delay.ms": "0", "delegation.token.secret.key": "key"}
        node.properties |= {"chronik.table.url": str(node.root / "lake")} | (properties or {})
        bootstrap(node)
        self.registry = Registry(node)
        numbers = {name: add_port(node, f"--{name}-port") for name in ("search", "rest", "catalog")}
        numbers |= {"registry": self.registry.number, "metrics": node.metrics_port}
        self.ports = {name: Endpoint(f"http://{node.host}:{number}") for name, number in numbers.items()}
        serve(request, node)
        with closing(Session(node)) as session:
            session.add_user(ANN)
        for login in (ADMIN, ANN, PAY):
            write_properties(node.root / f"{login.user}.properties", login.java())
        self.grant(*(Acl(it, "All", kind, it, PREFIXED) for it in ("ann", "pay") for kind in ("Topic", "Group")))

    def grant(self, *acls: Acl) -> None:
        with closing(Session(self.node)) as session:
            grant(session, *acls)

    def run(self, login: Login, *words: object, status: int | None = 0, **more) -> subprocess.CompletedProcess[str]:
        properties = self.node.root / f"{login.user}.properties"
        return command(self.node.bootstrap, "--command-config", properties, *words, status=status, **more)

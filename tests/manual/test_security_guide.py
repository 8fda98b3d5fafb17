"""The guide that secures three nodes, command by command."""

import pytest

from manual.terminal import Terminal
from support.harness import REPOSITORY
from support.tools import require_tool

pytestmark = [pytest.mark.chronik_only, pytest.mark.root]


def test_the_guide_secures_three_nodes_and_logs_no_password(terminal: Terminal) -> None:
    require_tool("openssl")
    terminal.follow(REPOSITORY / "docs/operate/security.md")
    logs = "".join((terminal.home / f"node{node}.log").read_text() for node in (1, 2, 3))
    for user in ("admin", "shop", "billing"):
        assert f'"User:{user}"' in logs
        assert (terminal.home / f"{user}.password").read_text().strip() not in logs

"""The status of a cluster, by command line and over HTTP."""

import json
from collections.abc import Callable
from typing import Any

from support.commands import said_by
from support.deadline import PATIENCE_S, wait_until
from support.harness import ChronikBroker
from support.web import get_page

# Exit status of a question whose answer is no.
NO = 3
WAIT = f"--wait={PATIENCE_S:.0f}s"


def ask(brokers: str, *arguments: str | int, expect: int = 0) -> str:
    """All that `cluster status` prints."""
    return said_by(brokers, "cluster", "status", *arguments, status=expect)


def get(node: ChronikBroker, path: str = "/v1/cluster/status") -> tuple[int, dict]:
    status, text = get_page(node, path)
    return status, json.loads(text)


def wait_status(node: ChronikBroker, what: str, holds: Callable[[dict], Any]) -> dict:
    """The first status of this node for which something holds."""
    status = {}
    try:
        wait_until(what, PATIENCE_S, lambda: status.update(get(node)[1]) or holds(status))
    except TimeoutError as error:
        error.add_note(json.dumps(status))
        raise
    return status


def row(status: dict, node_id: int) -> dict:
    return next(node for node in status["nodes"] if node["id"] == node_id)


def reasons(verdict: dict) -> set[str]:
    return {blocker["reason"] for blocker in verdict["blocked_by"]}

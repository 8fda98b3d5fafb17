"""The commands of a move, and the servers that they run against."""

import json
import subprocess
from pathlib import Path
from typing import Any

from security.logins import ADMIN, PATIENCE_S, SHA_256, SHA_512, Login, bootstrap, sasl_listener
from support.harness import Broker, ChronikBroker, server_binary, write_properties

Finding = dict[str, Any]


def secured(broker: ChronikBroker) -> ChronikBroker:
    """Starts it with both mechanisms of SCRAM, and with `ADMIN` as its only user."""
    broker.properties |= sasl_listener(broker, SHA_256, SHA_512)
    bootstrap(broker)
    broker.start()
    return broker


def properties(broker: Broker, login: Login) -> Path:
    """The file of a client that logs in."""
    return write_properties(broker.root / f"{login.user}.properties", login.java())


def run(
    broker: Broker, *words: object, status: int = 0, given: bytes = b"", login: Login | None = None, address: str = ""
) -> tuple[str, str]:
    """Output and errors of a command. It logs in as `ADMIN` where it has to."""
    login = login or (ADMIN if broker.properties.get("listeners", "").startswith("CLIENTS") else None)
    config = ["--command-config", properties(broker, login)] if login else []
    command = [server_binary(), "--brokers", address or broker.bootstrap, *config, *map(str, words)]
    done = subprocess.run(command, input=given, capture_output=True, timeout=2 * PATIENCE_S)
    out, errors = done.stdout.decode(), done.stderr.decode()
    assert done.returncode == status, f"{words}: {done.returncode}\n{out}\n{errors}"
    return out, errors


def imported(broker: Broker, *words: object, **options: Any) -> dict[str, str]:
    """What `user import` says of each user."""
    out, _ = run(broker, "-o", "json", "user", "import", *words, **options)
    return {row["user"]: row["result"] for row in json.loads(out)}


def mechanisms(broker: Broker, user: str, password: str) -> list[str]:
    """Those by which the user gets in."""
    return [it for it in (SHA_256, SHA_512) if Login(it, user, password).attempt(broker.port).code == 0]


def findings(target: Broker, source: str, *words: object, **options: Any) -> list[Finding]:
    """What `mirror check` finds beside what is ok."""
    out, _ = run(target, "mirror", "check", "--from", source, "--json", *words, **options)
    return [it for it in json.loads(out) if it["level"] != "ok"]


def subjects(found: list[Finding], level: str, check: str, words: str) -> list[str]:
    """Those of the one finding that has these words."""
    matching = [it for it in found if (it["level"], it["check"]) == (level, check) and words in it["message"]]
    assert len(matching) == 1 and matching[0]["advice"], json.dumps(found, indent=1)
    return matching[0]["subjects"]

"""The client commands of the server under test. With `None` for the brokers, the words have to name them."""

import json
import subprocess
from typing import Any

from support.deadline import PATIENCE_S
from support.harness import server_binary


def command_line(brokers: str | None, *words: object) -> list[str]:
    return [str(server_binary()), *map(str, words), *(["--brokers", brokers] if brokers else [])]


def command(
    brokers: str | None, *words: object, status: int | None = None, timeout_s: float = 2 * PATIENCE_S, **options: Any
) -> subprocess.CompletedProcess[str]:
    """Runs one to its end, which must have this status if one is given. `options` are those of `subprocess.run`."""
    done = subprocess.run(command_line(brokers, *words), capture_output=True, text=True, timeout=timeout_s, **options)
    assert status in (None, done.returncode), f"{words} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done


def output_of(brokers: str | None, *words: object, **options: Any) -> str:
    """What a command prints that must succeed."""
    return command(brokers, *words, status=0, **options).stdout


def json_of(brokers: str | None, *words: object, **options: Any) -> Any:
    """The report of a command that must succeed."""
    return json.loads(output_of(brokers, *words, "--output", "json", **options))


def said_by(brokers: str | None, *words: object, **options: Any) -> str:
    """Output and errors together."""
    done = command(brokers, *words, **options)
    return done.stdout + done.stderr

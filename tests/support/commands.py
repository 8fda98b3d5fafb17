"""The client commands of the server under test."""

import subprocess

from support.deadline import PATIENCE_S
from support.harness import server_binary


def command(brokers: str, *arguments: str | int) -> subprocess.CompletedProcess:
    line = [str(server_binary()), *map(str, arguments), "--brokers", brokers]
    return subprocess.run(line, capture_output=True, text=True, timeout=2 * PATIENCE_S)


def output_of(brokers: str, *arguments: str | int) -> str:
    """What a command prints that must succeed."""
    done = command(brokers, *arguments)
    assert done.returncode == 0, done
    return done.stdout

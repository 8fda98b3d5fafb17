"""Tiered topics, and the `remote` command."""

import json
import subprocess
from pathlib import Path

from backups import SMALL
from nodes import PATIENCE_S

from clients.deadline import wait_until
from clients.harness import server_binary

# Records leave a disk as soon as the bucket has them.
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "1", "segment.bytes": str(1 << 20)}


def with_bucket(url: str | Path) -> dict[str, str]:
    """The settings of a node that uploads and evicts at once."""
    return SMALL | {
        "chronik.remote.url": str(url),
        "chronik.remote.upload.ms": "0",
        "remote.log.manager.task.interval.ms": "200",
        "log.retention.check.interval.ms": "200",
        "log.initial.task.delay.ms": "0",
    }


def attempt(*arguments: object, brokers: str | None = None) -> subprocess.CompletedProcess:
    command = [str(server_binary()), "remote", *map(str, arguments), *(["--brokers", brokers] if brokers else [])]
    return subprocess.run(command, capture_output=True, text=True, timeout=2 * PATIENCE_S)


def remote(*arguments: object, brokers: str | None = None) -> dict:
    """The report of a command that must succeed."""
    done = attempt(*arguments, "--output", "json", brokers=brokers)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout)


def refusal(status: int, *arguments: object, brokers: str | None = None) -> str:
    """All that a command says which must end with this status."""
    done = attempt(*arguments, brokers=brokers)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def wait_uploaded(bootstrap: str, topic: str, is_evicted: bool = True) -> dict:
    """The status of a topic, once a catalog has all its records, and no leader has them on its disk."""
    seen: list[dict] = []

    def is_done() -> bool:
        seen[:] = remote("status", "--topic", topic, brokers=bootstrap)["topics"]
        has_left = all(it["local_start"] == it["end"] for it in seen[0]["partitions"])
        return seen[0]["waiting"] == 0 and (has_left or not is_evicted)

    try:
        wait_until(f"the upload of {topic}", PATIENCE_S, is_done)
    except TimeoutError as error:
        raise TimeoutError(f"{error}: {seen}") from None
    return seen[0]

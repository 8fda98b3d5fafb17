"""The `backup` command, the files that it writes, and records to back up."""

import hashlib
import json
import subprocess
from pathlib import Path

from support.commands import command, command_line, json_of, said_by
from support.deadline import PATIENCE_S, wait_until
from support.harness import die_with_parent
from support.producing import IDEMPOTENT, write_records
from support.reading import dotted

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")


def without_gap(arguments: tuple[object, ...]) -> tuple[object, ...]:
    """The tests that use these helpers compare a restored log with its source, also their ends."""
    return (*arguments, "--skip", 0) if arguments[0] == "restore" else arguments


def attempt(*arguments: object, brokers: str | None = None) -> subprocess.CompletedProcess:
    return command(brokers, "backup", *without_gap(arguments))


def backup(*arguments: object, brokers: str | None = None) -> dict | list:
    """The report of a command that must succeed."""
    return json_of(brokers, "backup", *without_gap(arguments))


def refusal(status: int, *arguments: object, brokers: str | None = None) -> str:
    """All that a command says which must end with this status."""
    return said_by(brokers, "backup", *without_gap(arguments), status=status)


def begin(*arguments: object, brokers: str) -> subprocess.Popen:
    """A command that runs in the background."""
    pipes = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE, "text": True}
    return subprocess.Popen(
        command_line(brokers, "backup", *without_gap(arguments)), preexec_fn=die_with_parent, **pipes
    )


def wait_for_threads(run: subprocess.Popen) -> None:
    """Returns once `create` has read the ends, and copies."""
    listing = ["ps", "-L", "-o", "comm=", "-p", str(run.pid)]
    wait_until("its threads", PATIENCE_S, lambda: b"backup" in subprocess.run(listing, capture_output=True).stdout)


def snapshot_path(place: Path, number: int) -> Path:
    return place / f"snapshots/{number:010}.json"


def read_snapshot(place: Path, number: int) -> dict:
    return json.loads(snapshot_path(place, number).read_text())["snapshot"]


def write_snapshot(place: Path, snapshot: dict) -> None:
    """As docs/internals/formats/backup.md describes it."""
    body = json.dumps(snapshot)
    text = f'{{"sha256":"{hashlib.sha256(body.encode()).hexdigest()}","snapshot":{body}}}\n'
    snapshot_path(place, snapshot["number"]).write_text(text)


def data_files(place: Path) -> list[Path]:
    return sorted(place.glob("data/*/*/*.log"))


def produce(bootstrap: str, topic: str, records: list[tuple[str | None, str | None]], **config: object) -> None:
    """Keys and values, by an idempotent producer, in batches of up to 50."""
    made = ({"key": key, "value": value, "headers": {"h": "v"}} for key, value in records)
    write_records(bootstrap, topic, made, IDEMPOTENT | {"batch.num.messages": 50} | dotted(config))


def orders(first: int, count: int, size: int = 100) -> list[tuple[str, str]]:
    return [(f"key-{n}", f"order {n} ".ljust(size, "x")) for n in range(first, first + count)]

"""Tiered topics, and the `remote` command."""

import json
import re
import subprocess
from pathlib import Path

from support import wire
from support.commands import command, json_of, output_of, said_by
from support.deadline import PATIENCE_S, wait_until, watch
from support.harness import SMALL, Broker
from support.logs import fetch
from support.messages import ask_once

# What ListOffsets is asked for: the log start, the first offset on the disk, the last one in the bucket.
START, LOCAL_START, LAST_UPLOADED = -2, -4, -5
OUT_OF_RANGE, STORAGE_ERROR = 1, 56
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
    return command(brokers, "remote", *arguments)


def without_gap(arguments: tuple[object, ...]) -> tuple[object, ...]:
    """The tests that use these helpers go on writing, and compare the offsets."""
    return (*arguments, "--skip", 0) if arguments[0] == "recover" else arguments


def remote(*arguments: object, brokers: str | None = None) -> dict:
    """The report of a command that must succeed."""
    return json_of(brokers, "remote", *without_gap(arguments))


def refusal(status: int, *arguments: object, brokers: str | None = None) -> str:
    """All that a command says which must end with this status."""
    return said_by(brokers, "remote", *without_gap(arguments), status=status)


def status_of(bootstrap: str, topic: str) -> dict:
    """What `remote status` says of a topic, also while some uploads are stopped."""
    done = attempt("status", "--topic", topic, "--output=json", brokers=bootstrap)
    assert done.returncode in (0, 3), done.stdout + done.stderr
    return json.loads(done.stdout)["topics"][0]


def wait_stopped_with(bootstrap: str, words: str) -> str:
    """The output of `remote status`, once that has these words and says that uploads are stopped."""
    has_them = lambda done: done.returncode == 3 and words in done.stdout
    return watch(f"a stop with {words}", lambda: attempt("status", brokers=bootstrap), has_them).stdout


def follow(bootstrap: str, said: str, status: int = 0) -> str:
    """Runs the one command that a message names. The result is all that it says."""
    (line,) = set(re.findall("`chronik ([^`]+)`", said))
    return said_by(bootstrap, *line.split(), status=status)


def wait_uploaded(bootstrap: str, topic: str, is_evicted: bool = True) -> dict:
    """The status of a topic, once a catalog has all its records, and no leader has them on its disk."""

    def is_done(status: dict) -> bool:
        has_left = all(it["local_start"] == it["end"] for it in status["partitions"])
        return status["waiting"] == 0 and (has_left or not is_evicted)

    return watch(f"the upload of {topic}", lambda: status_of(bootstrap, topic), is_done)


def troubles(bootstrap: str) -> list[str]:
    """What `doctor` finds wrong with tiered storage."""
    findings = json.loads(command(bootstrap, "doctor", "--output=json").stdout)
    return [it["message"] for it in findings if it["check"] == "remote" and it["level"] != "ok"]


def wait_trouble(bootstrap: str, *parts: str) -> list[str]:
    """All troubles, once one of them has all these parts."""
    has_them = lambda found: any(all(part in line for part in parts) for line in found)
    return watch(f"a finding with {parts}", lambda: troubles(bootstrap), has_them)


def wait_no_trouble(bootstrap: str) -> None:
    watch("the end of all findings", lambda: troubles(bootstrap), lambda found: not found)


def configure(bootstrap: str, *arguments: str) -> None:
    """`config set`, also if records go by it."""
    output_of(bootstrap, "config", "set", "--yes", *arguments)


def edge(broker: Broker, topic: str, which: int, partition: int = 0) -> int | None:
    """Nothing unless this broker leads."""
    asked = [{"name": topic, "partitions": [{"partitionIndex": partition, "timestamp": which}]}]
    (answer,) = ask_once(broker.port, "ListOffsets", 9, replicaId=-1, topics=asked)["topics"][0]["partitions"]
    return None if answer["errorCode"] else answer["offset"]


def wait_edge(broker: Broker, topic: str, which: int, offset: int) -> None:
    watch(f"{which} of {topic} to be {offset}", lambda: edge(broker, topic, which), lambda seen: seen == offset)


def answer_at(broker: Broker, topic: str, offset: int, partition: int = 0) -> tuple[int, list[bytes]]:
    """The first answer to a Fetch that has an error code or batches."""
    with wire.Connection(broker.port, PATIENCE_S) as connection:

        def ask() -> tuple[int, list[bytes]] | None:
            answer = fetch(connection, topic, partition, offset)
            return answer if any(answer) else None

        return wait_until(f"an answer for offset {offset} of {topic}", PATIENCE_S, ask)

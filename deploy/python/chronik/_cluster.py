"""Runs `chronik standalone --ephemeral` or `chronik dev --ephemeral`.

The server ends when its standard input closes, and deletes its own data. So nothing here has to run after a kill.
"""

import json
import os
import re
import select
import subprocess
import tempfile
import time
from collections.abc import Mapping
from dataclasses import dataclass, fields
from pathlib import Path

from chronik._program import program

Settings = Mapping[str, str | int | float | bool | os.PathLike[str]]

# After this a server that was asked to stop is killed.
STOP_TIMEOUT_S = 10.0
# How much of the log a failed start shows.
ERROR_LINES = 20
# The program under test often has such variables for its own purposes, and the server would take them for settings.
SERVER_VARIABLES = ("KAFKA_", "CHRONIK_", "CLUSTER_ID")
# The server only warns of a variable that it does not know.
UNKNOWN_KEY = re.compile(r"environment variable CHRONIK_\w+: (unknown key [^\"\n]*)")


class StartError(RuntimeError):
    """The server has not started. The text has its error."""


@dataclass(frozen=True)
class Node:
    """One server of a `Cluster`."""

    node_id: int
    # Of its first process. A node that is killed returns with another.
    pid: int
    # `host:port` by the name of the listener.
    listeners: Mapping[str, str]
    # The URL of the console and of /metrics.
    http: str | None
    # The URLs of the ports that settings such as `search.listener` open.
    search: str | None = None
    registry: str | None = None
    rest: str | None = None
    catalog: str | None = None


class Cluster:
    """One broker or several, empty and on free ports of 127.0.0.1. Clients can produce when the constructor returns.

    It runs until `stop`, the end of its `with` block, or the end of this process. `settings` are broker settings by
    Kafka's names. Raises `StartError` if the server refuses them, ends, or is not ready within `timeout` seconds.
    """

    # For `bootstrap.servers`: `host:port` of each node, with commas between them.
    bootstrap_servers: str
    cluster_id: str
    # A temporary directory.
    data_dir: Path
    nodes: tuple[Node, ...]

    def __init__(self, nodes: int = 1, settings: Settings | None = None, *, timeout: float = 60.0) -> None:
        command = ["standalone"] if nodes == 1 else ["dev", f"--nodes={nodes}"]
        environment = _environment({"log.format": "text", **(settings or {})})
        if "CHRONIK_LOG_LEVEL" in environment:
            environment["CHRONIK_LOG_LEVEL"] += _level_for_unknown_keys(environment["CHRONIK_LOG_LEVEL"])
        # A file without a name can not be left behind, and unlike a pipe it never makes the server wait.
        self._log = tempfile.TemporaryFile()  # noqa: SIM115
        self._last_log = ""
        try:
            self._process = subprocess.Popen(
                [program(), *command, "--ephemeral"],
                env=environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=self._log,
                # Ctrl-C in a debugger is not meant for the server.
                start_new_session=True,
            )
        except BaseException:
            self._log.close()
            raise
        try:
            ready = json.loads(self._first_line(timeout))
            if unknown := UNKNOWN_KEY.search(self.log()):
                raise StartError(f"Chronik did not start: {unknown[1]}")
            self.bootstrap_servers, self.cluster_id = ready["bootstrap_servers"], ready["cluster_id"]
            self.data_dir = Path(ready["data_dir"])
            self.nodes = tuple(Node(*(it[field.name] for field in fields(Node))) for it in ready["nodes"])
        except BaseException:
            self.stop()
            raise

    def log(self) -> str:
        """All that the nodes have logged so far, also after `stop`."""
        if self._log.closed:
            return self._last_log
        # The server writes at the position of this file, so reading must not move it.
        return os.pread(self._log.fileno(), os.fstat(self._log.fileno()).st_size, 0).decode(errors="replace")

    def stop(self) -> None:
        """Ends all nodes, which deletes their data. A second call does nothing."""
        # To close the pipe is not enough: a child that this process has forked has it too.
        self._process.terminate()
        try:
            self._process.wait(STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._last_log = self.log()
        for file in filter(None, (self._process.stdin, self._process.stdout, self._log)):
            file.close()

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *exception: object) -> None:
        self.stop()

    def __repr__(self) -> str:
        return f"<chronik.Cluster at {getattr(self, 'bootstrap_servers', 'no address yet')}>"

    def _first_line(self, timeout_s: float) -> bytes:
        assert self._process.stdout is not None
        output, line, deadline = select.poll(), b"", time.monotonic() + timeout_s
        output.register(self._process.stdout)
        while not line.endswith(b"\n"):
            if not output.poll(max(0.0, deadline - time.monotonic()) * 1000):
                raise self._failure(f"was not ready within {timeout_s:g} s")
            if not (piece := os.read(self._process.stdout.fileno(), 1 << 16)):
                self.stop()
                raise self._failure(f"did not start (exit status {self._process.returncode})")
            line += piece
        return line

    def _failure(self, what: str) -> StartError:
        return StartError("\n".join([f"Chronik {what}:", *self.log().splitlines()[-ERROR_LINES:]]))


def _level_for_unknown_keys(levels: str) -> str:
    """What a quiet `log.level` needs, so that the warning of an unknown key is still written."""
    return ",chronik_server::server=warn" if {"error", "off"} & set(levels.lower().split(",")) else ""


def _environment(settings: Settings) -> dict[str, str]:
    environment = {name: value for name, value in os.environ.items() if not name.startswith(SERVER_VARIABLES)}
    for key, value in settings.items():
        name = key.replace("_", "__").replace("-", "___").replace(".", "_").upper()
        environment[f"CHRONIK_{name}"] = str(value).lower() if isinstance(value, bool) else str(value)
    return environment

"""A real Prometheus on loopback, with the files of deploy/monitoring."""

import json
import re
import shutil
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from support.deadline import PATIENCE_S, Deadline, wait_until
from support.harness import HOST, REPOSITORY, die_with_parent, free_port
from support.nodes import Node
from support.tools import require_tool

MONITORING = REPOSITORY / "deploy/monitoring"
INTERVAL_S = 2


class Prometheus:
    def __init__(self):
        self.address = f"{HOST}:{free_port()}"

    def ask(self, path: str, **parameters: str):
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            with urllib.request.urlopen(url, timeout=PATIENCE_S) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{parameters}: {error.read().decode()}") from None

    def wait_for(self, query: str, holds: Callable[[list[float]], bool] = bool) -> None:
        """Waits until the numbers that a query finds meet a condition; without one, until there are any."""
        deadline = Deadline(PATIENCE_S)
        while True:
            found = [one["value"][1] for one in self.ask("query", query=query)["result"]]
            if holds([float(value) for value in found if value != "NaN"]):
                return
            deadline.check(f"{query}, which gives {found}")
            time.sleep(0.2)

    def rules(self) -> list[dict]:
        return [rule for group in self.ask("rules")["groups"] for rule in group["rules"]]


@contextmanager
def scraping(nodes: list[Node], folder: Path) -> Iterator[Prometheus]:
    targets = json.dumps([f"{HOST}:{node.metrics_port}" for node in nodes])
    config, replaced = re.subn(r"targets: .*", f"targets: {targets}", (MONITORING / "prometheus.yml").read_text())
    assert replaced == 1
    (folder / "prometheus.yml").write_text(config.replace("15s", f"{INTERVAL_S}s"))
    shutil.copy(MONITORING / "alerts.yml", folder)
    server, log = Prometheus(), folder / "prometheus.log"
    command = [require_tool("prometheus"), "--config.file=prometheus.yml", "--storage.tsdb.path=data"]
    command.append(f"--web.listen-address={server.address}")
    with (
        log.open("wb") as out,
        subprocess.Popen(command, cwd=folder, stderr=out, preexec_fn=die_with_parent) as process,
    ):
        try:
            wait_until("Prometheus", PATIENCE_S, lambda: "Server is ready" in log.read_text() or process.poll())
            assert process.poll() is None, log.read_text()
            yield server
        finally:
            process.kill()

"""librdkafka and kcat as clients of a cluster that has its own names."""

import json
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from chaos.load import PARTITIONS, TOPIC, Load
from support.harness import REPOSITORY
from support.reading import Entry

PATIENCE_S = 300


class Client:
    """Resolves names only by `names`, a hosts file or a `resolv.conf`. `settings` are those of librdkafka."""

    def __init__(self, names: Path | None, bootstrap: str, settings: dict[str, str] | None = None):
        self.bootstrap, self.settings = bootstrap, settings or {}
        self._names = names

    def command(self, *words: str) -> list[str]:
        if self._names is None:
            return list(words)
        replaced = "/etc/resolv.conf" if self._names.name == "resolv.conf" else "/etc/hosts"
        script = f'mount --bind {shlex.quote(str(self._names))} {replaced} && exec "$@"'
        return ["unshare", "--mount", "sh", "-c", script, "sh", *words]

    def kcat(self, *words: str) -> subprocess.CompletedProcess[str]:
        settings = (word for key, value in self.settings.items() for word in ("-X", f"{key}={value}"))
        command = self.command("kcat", "-b", self.bootstrap, *settings, *words)
        return subprocess.run(command, input="", capture_output=True, text=True, timeout=PATIENCE_S)

    def read(self) -> list[list[Entry]]:
        """The topic of the load, by partition."""
        done = self.kcat("-C", "-e", "-t", TOPIC, "-f", "%p %o %k %s\n")
        assert done.returncode == 0, done.stderr
        partitions: list[list[Entry]] = [[] for _ in range(PARTITIONS)]
        for partition, offset, key, value in map(str.split, done.stdout.splitlines()):
            partitions[int(partition)].append(Entry(int(offset), key.encode(), value.encode()))
        return partitions

    @contextmanager
    def load(self, folder: Path, rate: int) -> Iterator[Load]:
        """An idempotent producer and a group. In the end, each record must be there once, where it was acknowledged."""
        settings = (f"CLIENT_SETTINGS={json.dumps(self.settings)}", f"PYTHONPATH={REPOSITORY / 'tests'}")
        command = self.command("env", *settings, sys.executable, "-m", "chaos.librdkafka_client")
        load = Load(folder, self.bootstrap, rate, {"librdkafka": command})
        try:
            load.wait_for_progress()
            load.take_stall()
            yield load
            load.wait_for_progress()
            load.finish()
        finally:
            load.close()
        broken = load.ledger.judge(self.read())
        assert not any(broken.values()), broken

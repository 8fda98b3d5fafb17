"""Programs that a test starts and kills, such as those in Java with the jars of a client suite."""

import select
import subprocess
from pathlib import Path

from clients import suites
from support.deadline import PATIENCE_S
from support.harness import REPOSITORY, die_with_parent
from support.kafka_tools import JVM_FLAGS


class Program:
    """A process in any language that answers lines. `log` has the errors of all its lives."""

    def __init__(self, log: Path, *command: object):
        self._command, self._log = list(map(str, command)), log
        self._start()

    def check(self) -> None:
        assert self._process.poll() is None, f"it ended with {self._process.returncode}:\n{self.tail()}"

    def ask(self, *words: object) -> str:
        """Its answer to a line."""
        print(*words, file=self._process.stdin, flush=True)
        assert select.select([self._process.stdout], [], [], PATIENCE_S)[0], f"no answer to {words}:\n{self.tail()}"
        answer = self._process.stdout.readline()
        assert answer, f"it ended at {words}:\n{self.tail()}"
        return answer.strip()

    def kill_and_start(self) -> None:
        self.check()
        self.close()
        self._start()

    def close(self) -> None:
        with self._process:
            self._process.kill()

    def tail(self) -> str:
        return self._log.read_text(errors="replace")[-6_000:]

    def _start(self) -> None:
        with self._log.open("ab") as log:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
            self._process = subprocess.Popen(
                self._command, **pipes, text=True, start_new_session=True, preexec_fn=die_with_parent
            )


class Jvm(Program):
    """`main` is a class or a source file. The output of all its lives is in `folder`."""

    def __init__(self, suite: str, folder: Path, main: str | Path, *arguments: object):
        suites.build_or_skip(suite)
        jars = REPOSITORY / "target/clients" / suite / "lib/*"
        flags = [*JVM_FLAGS, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", f"-Djava.io.tmpdir={folder}"]
        super().__init__(folder / "java.log", "java", *flags, "-cp", jars, main, *arguments)

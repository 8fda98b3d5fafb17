"""Runs commands in the repository, and keeps the time of stages."""

import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
TARGET = REPOSITORY / "target"
# A command that hangs ends as a failure, so that the long tier goes on.
COMMAND_LIMIT_MINUTES = 180

Word = str | Path


class Failed(Exception):
    """A command has failed, or can not run here. The text says what to do."""


@dataclass(frozen=True)
class Timed:
    """A stage that has ended."""

    name: str
    wall_s: float
    # Of the commands that ended within the stage.
    cpu_s: float
    # Empty if the stage passed.
    failure: str

    def __str__(self) -> str:
        return f"{self.name:<14} {self.wall_s / 60:5.1f} min {self.cpu_s:7.0f} CPU-s"


class Shell:
    """Where the output of commands goes: to the terminal, and with `log` to that file too."""

    def __init__(self, log: Path | None = None) -> None:
        self.log = log

    def run(self, *words: Word, also_good: int = 0, more_minutes: int = 0) -> None:
        """Runs a command to its end. Raises `Failed` unless its exit status is 0 or `also_good`.

        `more_minutes` are added to its time limit.
        """
        command = [str(word) for word in words]
        if shutil.which(command[0]) is None:
            raise Failed(f"{command[0]} is not installed; CONTRIBUTING.md lists what the tests need")
        print(f"$ {shlex.join(command)}", flush=True)
        if self.log:
            status = self._copy(command, self.log, COMMAND_LIMIT_MINUTES + more_minutes)
        else:
            status = subprocess.run(command, check=False).returncode
        if status not in (0, also_good):
            raise Failed(f"status {status} of: {shlex.join(command)}")

    @staticmethod
    def _copy(command: list[str], log: Path, minutes: int) -> int:
        limited = ["timeout", "--foreground", "--kill-after=30s", f"{minutes}m", *command]
        with (
            log.open("ab", buffering=0) as file,
            subprocess.Popen(limited, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process,
        ):
            assert process.stdout is not None
            while piece := os.read(process.stdout.fileno(), 1 << 16):
                file.write(piece)
                sys.stdout.buffer.write(piece)
                sys.stdout.flush()
        return process.returncode


def timed(name: str, work: Callable[[Shell], None], shell: Shell) -> Timed:
    """Does the work of a stage. A `Failed` ends the stage, and is part of the result."""
    print(f"\n==> {name}", flush=True)
    began, cpu_before, failure = time.monotonic(), _cpu_of_children_s(), ""
    try:
        work(shell)
    except Failed as error:
        failure = str(error)
    stage = Timed(name, time.monotonic() - began, _cpu_of_children_s() - cpu_before, failure)
    print(f"==> {stage}  {f'FAILED: {failure}' if failure else 'passed'}", flush=True)
    return stage


@contextmanager
def on_idle_cores(*commands: Sequence[Word]) -> Iterator[None]:
    """Runs commands on the cores that the block leaves idle. After the block it waits for each, and prints its output.

    Raises `Failed` if one has failed. A block that fails ends them.
    """
    with ExitStack() as stack:
        started = []
        for words in commands:
            command, output = [str(word) for word in words], stack.enter_context(tempfile.TemporaryFile("w+"))
            process = subprocess.Popen(["nice", "-n", "19", *command], stdout=output, stderr=output)
            stack.enter_context(process)
            stack.callback(process.kill)
            started.append((shlex.join(command), process, output))
        yield
        for line, process, output in started:
            print(f"$ {line}", flush=True)
            status = process.wait()
            output.seek(0)
            print(output.read(), end="", flush=True)
            if status != 0:
                raise Failed(f"status {status} of: {line}")


def _cpu_of_children_s() -> float:
    times = os.times()
    return times.children_user + times.children_system

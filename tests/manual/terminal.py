"""A reader's shell, with a network and processes of its own: a page can use port 9092, and leaves nothing running.

def test_a_guide(terminal: Terminal) -> None:
    terminal.follow(REPOSITORY / "docs/start/tutorial.md")
    assert terminal.run("ls chronik-data").status == 0
"""

import os
import re
import select
import shlex
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from manual.page import VARYING, Step, agrees, steps
from support.deadline import wait_until

# For one command, and for all tries of one that is repeated.
PATIENCE_S = 60.0
ISOLATED = (
    "unshare",
    *(["--map-root-user"] if os.geteuid() else []),
    *("--net", "--pid", "--mount-proc", "--kill-child"),
)
# Bash says this of a job that a signal has ended, beside whichever command runs then.
_JOB_NOTICE = re.compile(r"^(\S+: line \d+: +\d+ |\[\d+\][+-]? +)(Killed|Terminated|Done|Exit \d+) .*\n", re.MULTILINE)


@dataclass(frozen=True)
class Outcome:
    """How a command has ended, and what it wrote to stdout and stderr."""

    status: int
    printed: str


class Terminal:
    """One bash in the empty folder `home`. Variables, the directory and jobs last from one command to the next."""

    def __init__(self, root: Path, environment: Mapping[str, str], patience_s: float = PATIENCE_S) -> None:
        self.home = root / "home"
        self._typed = root / "typed"
        self._count = 0
        self._patience_s = patience_s
        self.home.mkdir()
        self._typed.mkdir()
        # Bash leads its session, as in a terminal, and is process 1 of its namespace. It ends with its input, also if
        # the test is killed, and all else ends with it.
        self._bash = subprocess.Popen(
            [*ISOLATED, "setsid", "bash", "--norc"],
            cwd=self.home,
            env={"HOME": str(self.home), "LANG": "C.UTF-8", **environment},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
            start_new_session=True,
        )
        self.check(Step("the terminal", "set -m; ip link set lo up"))

    def follow(self, page: Path, varying: Sequence[str] = ()) -> None:
        """Checks each command of a page. `varying` has patterns of further output that differs from run to run."""
        for step in steps(page):
            self.check(step, varying)

    def check(self, step: Step, varying: Sequence[str] = ()) -> None:
        """Runs a step. Raises `AssertionError` if its status or output is not that of the page."""
        outcomes: list[Outcome] = []

        def passes(outcome: Outcome) -> bool:
            is_shown = step.shown is None or agrees(step.shown, outcome.printed, (*VARYING, *varying))
            return outcome.status == step.status and is_shown

        def is_final() -> bool:
            outcomes.append(last := self.run(step.command))
            return passes(last) or not (step.retry and re.search(step.retry, last.printed))

        with suppress(TimeoutError):
            wait_until(step.place, self._patience_s, is_final)
        if not passes(outcomes[-1]):
            raise AssertionError(
                f"{step.place}: $ {step.command}\n"
                f"--- the page: status {step.status}\n{step.shown or ''}\n"
                f"--- the command: status {outcomes[-1].status}\n{outcomes[-1].printed}"
            )

    def run(self, command: str) -> Outcome:
        """Types a command. Raises `AssertionError` if it does not end, or ends the shell."""
        assert self._bash.stdin and self._bash.stdout
        self._count += 1
        script, output = (self._typed / f"{self._count}.{kind}" for kind in ("sh", "out"))
        script.write_text(command + "\n")
        self._bash.stdin.write(
            f". {shlex.quote(str(script))} &>{shlex.quote(str(output))} </dev/null; echo $?\n".encode()
        )
        has_ended = select.select([self._bash.stdout], [], [], self._patience_s)[0]
        status = self._bash.stdout.readline() if has_ended else b""
        printed = _JOB_NOTICE.sub("", output.read_text(errors="replace"))
        if not status:
            raise AssertionError(f"$ {command}\n{'has ended the shell' if has_ended else 'does not end'}:\n{printed}")
        return Outcome(int(status), printed)

    def close(self) -> None:
        """Kills the shell and all that it has started."""
        self._bash.kill()
        self._bash.communicate()

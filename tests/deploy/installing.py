"""The packages that the area has built, and what a user does first with each."""

from pathlib import Path

from manual.page import STARTING, Step, steps
from manual.terminal import Terminal
from support.harness import REPOSITORY

PACKAGES = REPOSITORY / "target/packages"


def package(pattern: str) -> Path:
    """The package of the last build whose name matches."""
    sums = PACKAGES / "SHA256SUMS"
    if not sums.is_file():
        raise FileNotFoundError(f"{sums} is missing; deploy/packages/build makes it")
    (path,) = (PACKAGES / name for name in sums.read_text().split()[1::2] if Path(name).match(pattern))
    return path


def readme_example() -> list[Step]:
    """The commands of the README's first example, which need a broker on port 9092."""
    example = [step for step in steps(REPOSITORY / "README.md") if step.shown is not None]
    assert any(step.shown for step in example), "the README shows no output"
    return example


def do(terminal: Terminal, command: str, shown: str | None = None, status: int = 0, retry: str = "") -> None:
    """Types a command, which has to end with this status and print what is shown."""
    terminal.check(Step("the test", command, shown, status, retry))


def follow_readme(terminal: Terminal) -> None:
    """Starts `chronik standalone`, which keeps running, and follows the README's first example."""
    terminal.run("chronik standalone 2>broker.log &")
    do(terminal, "curl -f localhost:9990/readyz || { cat broker.log; false; }", retry=STARTING)
    for step in readme_example():
        terminal.check(step)

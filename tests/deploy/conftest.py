"""Scratch roots for the Debian package and the image, and a terminal and a venv for the other packages."""

import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from deploy.installing import package
from deploy.scratch_root import PATH, PATIENCE_S, ScratchRoot
from manual.terminal import ISOLATED, Terminal
from support.harness import REPOSITORY
from support.tools import require_tool


@pytest.fixture
def new_root(tmp_path: Path) -> Iterator[Callable[[str], ScratchRoot]]:
    """Makes roots by their host names. A failure shows their logs."""
    with ExitStack() as roots:

        def make(name: str) -> ScratchRoot:
            root = ScratchRoot(tmp_path / name, name)
            roots.callback(root.close)
            roots.callback(lambda: print(f"--- {name}\n{root.log()}"))
            # A small journal is quick to prepare.
            root.environment["CHRONIK_JOURNAL_BYTES"] = str(32 << 20)
            return root

        yield make


@pytest.fixture
def terminal(tmp_path: Path) -> Iterator[Terminal]:
    """A shell outside the checkout, without Rust and without `chronik`. Its TMPDIR is the empty folder ~/tmp."""
    for tool in ("unshare", "ip", "curl"):
        require_tool(tool)
    if subprocess.run([*ISOLATED, "true"]).returncode:
        pytest.skip("NOT TESTED: a terminal needs namespaces for its ports and processes")
    environment = {"PATH": PATH, "TMPDIR": str(tmp_path / "home/tmp"), "CHRONIK_JOURNAL_BYTES": str(32 << 20)}
    with closing(Terminal(tmp_path, environment)) as opened:
        (opened.home / "tmp").mkdir()
        yield opened


@pytest.fixture(scope="session")
def venv(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A new virtual environment with the wheel, pytest and a client."""
    folder = tmp_path_factory.mktemp("venv")
    subprocess.run([sys.executable, "-m", "venv", folder], check=True, timeout=PATIENCE_S)
    install = [folder / "bin/pip", "install", "--quiet", "--no-compile"]
    subprocess.run([*install, "--no-index", package("*.whl")], check=True, timeout=PATIENCE_S)
    others = ["--constraint", REPOSITORY / "tests/requirements.txt", "pytest", "pytest-xdist", "confluent-kafka"]
    subprocess.run([*install, *others], check=True, timeout=5 * PATIENCE_S)
    return folder

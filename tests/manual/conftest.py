"""The terminal in which pages are followed."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from manual.terminal import ISOLATED, Terminal
from support.harness import server_binary
from support.tools import require_tool


@pytest.fixture
def environment(tmp_path: Path) -> dict[str, str]:
    """That of a reader who has installed `chronik`, and the Python of the tests with its clients."""
    for tool in ("unshare", "ip", "curl"):
        require_tool(tool)
    if subprocess.run([*ISOLATED, "true"]).returncode:
        pytest.skip("NOT TESTED: pages need namespaces for their ports and processes")
    programs = tmp_path / "bin"
    programs.mkdir()
    for name in ("chronik", "chronik-server"):
        (programs / name).symlink_to(server_binary().resolve())
    path = os.pathsep.join([str(programs), str(Path(sys.executable).parent), os.environ["PATH"]])
    return {"PATH": path, "CHRONIK_JOURNAL_BYTES": str(32 << 20)}


@pytest.fixture
def terminal(tmp_path: Path, environment: dict[str, str]) -> Iterator[Terminal]:
    """A shell in an empty folder."""
    with closing(Terminal(tmp_path, environment)) as opened:
        yield opened

"""Scratch roots for the package and the image."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from scratch_root import ScratchRoot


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

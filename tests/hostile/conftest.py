"""Fixtures of the hostile battery."""

from pathlib import Path

import pytest

from support.harness import program


@pytest.fixture(scope="session")
def driver() -> Path:
    """The sender of hostile frames, `tools/hostile`."""
    return program("chronik-hostile", "debug")

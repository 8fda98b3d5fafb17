"""The servers of the old releases."""

import filecmp
from pathlib import Path

import pytest

from support.harness import server_binary
from tiers.tools import NEWEST_LEVEL, released_server_path
from upgrade.versions import Release


@pytest.fixture
def old() -> Path:
    """The server of the release that knows only level 0."""
    return program_of(0)


@pytest.fixture
def last_release() -> Release:
    """The release of the level before this version's."""
    return Release(program_of(NEWEST_LEVEL - 1), NEWEST_LEVEL - 1)


@pytest.fixture(params=range(NEWEST_LEVEL), ids="level-{}".format)
def release(request: pytest.FixtureRequest) -> Release:
    """The release of each earlier level."""
    return Release(program_of(request.param), request.param)


def program_of(level: int) -> Path:
    path = released_server_path(level)
    if not path.is_file():
        pytest.skip(f"NOT TESTED: {path} is missing; tests/run --long upgrade builds it")
    assert not filecmp.cmp(path, server_binary(), shallow=False), "the old server is the one under test"
    return path

"""Programs that suites drive."""

import shutil

import pytest


def require_tool(name: str) -> str:
    """The path of a program the suite drives. Without it the test is skipped."""
    path = shutil.which(name)
    if path is None:
        pytest.skip(f"{name} is not installed")
    return path

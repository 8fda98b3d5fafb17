"""The pages for users, command by command."""

import pytest

from clients.harness import REPOSITORY
from manual.terminal import Terminal

pytestmark = [pytest.mark.chronik_only, pytest.mark.root]

DOCS = REPOSITORY / "docs"


def test_the_tutorial_does_what_it_shows(terminal: Terminal) -> None:
    terminal.follow(DOCS / "start/tutorial.md")

"""One browser for each file, and windows for each test."""

from collections.abc import Callable, Iterator

import pytest
from playwright.sync_api import Browser

from console.browsing import AXE, Person, chromium
from support.harness import SMALL_JOURNAL, ChronikBroker
from support.serving import scratch, serve
from support.tools import require_tool


@pytest.fixture(scope="module")
def server(request: pytest.FixtureRequest) -> ChronikBroker:
    made = ChronikBroker(scratch(request), SMALL_JOURNAL | {"group.initial.rebalance.delay.ms": "0"})
    made.properties["listeners"] = f"PLAINTEXT://{made.bootstrap}"
    return serve(request, made)


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    path = require_tool("chromium")
    if not AXE.exists():
        pytest.skip("axe-core is missing: tests/run --prepare")
    with chromium(path) as browser:
        yield browser


@pytest.fixture
def visit(browser: Browser) -> Iterator[Callable[..., Person]]:
    """Opens a window on a page of a server. Keyword arguments are those of Playwright's contexts."""
    people: list[Person] = []

    def open_window(server: ChronikBroker, path: str = "", **options) -> Person:
        people.append(Person(browser, server, **options))
        people[-1].open(path)
        return people[-1]

    yield open_window
    for person in people:
        person.context.close()
    assert not [mishap for person in people for mishap in person.mishaps]

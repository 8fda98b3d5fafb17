"""The fixtures `chronik_broker` and `chronik_cluster`, and the marker `chronik`. pytest finds them by itself."""

from collections.abc import Generator, Iterator
from typing import Any

import pytest

from chronik import Cluster, StartError

# How much of the log a failed test shows.
LOG_LINES = 50


@pytest.fixture
def chronik_broker(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """One empty Kafka-compatible broker for this test. Connect to its `bootstrap_servers`."""
    with _start(request, nodes=1) as cluster:
        yield cluster


@pytest.fixture
def chronik_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Three empty Kafka-compatible nodes for this test. Connect to their `bootstrap_servers`."""
    with _start(request, nodes=3) as cluster:
        yield cluster


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "chronik(settings): broker settings for chronik_broker and chronik_cluster")


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    """A failed test shows the end of the log of each cluster among its fixtures, also of the user's own."""
    report = (yield).get_result()
    if report.failed:
        for name, value in (getattr(item, "funcargs", None) or {}).items():
            if isinstance(value, Cluster):
                report.sections.append((f"Log of {name}", "\n".join(value.log().splitlines()[-LOG_LINES:])))


def _start(request: pytest.FixtureRequest, nodes: int) -> Cluster:
    settings = {}
    # The marker of a test wins over those of its class and module.
    for marker in reversed(list(request.node.iter_markers("chronik"))):
        given = [*marker.args, *marker.kwargs.values()]
        if len(given) != 1 or not isinstance(given[0], dict) or set(marker.kwargs) - {"settings"}:
            pytest.fail('the marker takes one dict, as in @pytest.mark.chronik({"num.partitions": 3})', pytrace=False)
        settings.update(given[0])
    try:
        return Cluster(nodes, settings)
    except StartError as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None

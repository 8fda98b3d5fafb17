"""A plugin of pytest for tests that run side by side: who runs which, and what each area has taken."""

import ctypes
import subprocess
import zlib
from collections import Counter, defaultdict

import pytest

CLONE_NEWNS = 0x20000


def pytest_configure(config: pytest.Config) -> None:
    """Gives a worker mounts of its own, if it may have them.

    A new mount namespace keeps a copy of every mount that it sees, so another worker's disk would stay in use.
    """
    if _is_worker(config) and ctypes.CDLL(None).unshare(CLONE_NEWNS) == 0:
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """A worker takes a file, whose tests share their fixtures, or one `slow` test.

    The order mixes the areas, so that tests that compute meet tests that wait. It is the same in every run.
    """
    if _is_worker(config):
        items.sort(key=_group)
        for item in items:
            item.add_marker(pytest.mark.xdist_group(_group(item)))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """The tests of each area by their outcome, and the sum of their times."""
    counts: dict[str, Counter[str]] = defaultdict(Counter)
    seconds: dict[str, float] = defaultdict(float)
    for outcome, reports in terminalreporter.stats.items():
        for report in (it for it in reports if isinstance(it, pytest.TestReport)):
            area = report.nodeid.partition("/")[0]
            counts[area][outcome] += 1
            seconds[area] += 0 if isinstance(report, pytest.SubtestReport) else report.duration
    for area in sorted(counts):
        told = ", ".join(f"{count} {outcome}" for outcome, count in counts[area].items() if outcome)
        terminalreporter.write_line(f"{area:<14} {seconds[area] / 60:5.1f} min   {told}")


def _group(item: pytest.Item) -> str:
    name = item.nodeid if item.get_closest_marker("slow") else item.nodeid.partition("::")[0]
    return f"{zlib.crc32(name.encode()):08x}"


def _is_worker(config: pytest.Config) -> bool:
    return hasattr(config, "workerinput")

"""What a server tells of itself."""

import urllib.request
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain

from support.deadline import watch
from support.harness import ChronikBroker
from support.proc import memory_mib

DEADLINE_S = 20.0


def state_of(broker: ChronikBroker, kind: str, measure: str = "entries") -> float:
    """`entries`, `bytes` or `limit_bytes` of a kind of state, as of the server's last count."""
    return scrape(broker)[f'chronik_state_{measure}{{kind="{kind}"}}']


def true_account(broker: ChronikBroker, unused_mib: float = 0) -> tuple[float, float]:
    """The MiB that the metrics add up to, and those of the process, once they are within a fifth of each other.

    `unused_mib` is what this server does not need of the fixed amount for the program itself.
    A scrape takes memory for a moment, so there is only one.
    """
    told = scrape(broker)["chronik_memory_accounted_bytes"] / (1 << 20)
    held = lambda: memory_mib(broker.pid, "VmRSS")
    return told, watch(f"about {told:.0f} MiB", held, lambda it: abs(it + unused_mib - told) < it / 5)


@contextmanager
def requests_to(*brokers: ChronikBroker) -> Iterator[Counter[str]]:
    """Has the requests that the brokers got meanwhile, by API, when the block has ended."""

    def so_far() -> Counter[str]:
        counts: Counter[str] = Counter()
        for name, value in chain.from_iterable(scrape(it).items() for it in brokers):
            if name.startswith("chronik_requests_total{"):
                counts[name.split('"')[1]] += int(value)
        return counts

    before = so_far()
    got: Counter[str] = Counter()
    yield got
    got.update(so_far() - before)


def scrape(broker: ChronikBroker, timeout_s: float = DEADLINE_S) -> dict[str, float]:
    """All series of /metrics by name and labels."""
    url = f"http://{broker.host}:{broker.metrics_port}/metrics"
    with urllib.request.urlopen(url, timeout=timeout_s) as answer:
        lines = answer.read().decode().splitlines()
    series = (line.rpartition(" ") for line in lines if not line.startswith("#"))
    return {name: float(value) for name, _space, value in series}

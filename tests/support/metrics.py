"""What a server tells of itself."""

import urllib.request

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


def scrape(broker: ChronikBroker, timeout_s: float = DEADLINE_S) -> dict[str, float]:
    """All series of /metrics by name and labels."""
    url = f"http://{broker.host}:{broker.metrics_port}/metrics"
    with urllib.request.urlopen(url, timeout=timeout_s) as answer:
        lines = answer.read().decode().splitlines()
    series = (line.rpartition(" ") for line in lines if not line.startswith("#"))
    return {name: float(value) for name, _space, value in series}

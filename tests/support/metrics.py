"""What a server tells of itself."""

import urllib.request

from support.harness import ChronikBroker

DEADLINE_S = 20.0


def scrape(broker: ChronikBroker) -> dict[str, float]:
    """All series of /metrics by name and labels."""
    url = f"http://{broker.host}:{broker.metrics_port}/metrics"
    with urllib.request.urlopen(url, timeout=DEADLINE_S) as answer:
        lines = answer.read().decode().splitlines()
    series = (line.rpartition(" ") for line in lines if not line.startswith("#"))
    return {name: float(value) for name, _space, value in series}

"""The table of probes. A probe changes broker keys, and sees their effect as a client or an operator does."""

from collections.abc import Callable
from typing import NamedTuple

from live_config.lab import Lab

ONE, THREE = "one", "three"


class Probe(NamedTuple):
    """One row."""

    # The keys whose effect it sees.
    keys: tuple[str, ...]
    # ONE or THREE nodes.
    nodes: str
    run: Callable[[Lab], None]


PROBES: list[Probe] = []


def probe(*keys: str, nodes: str = ONE) -> Callable:
    """Makes a function the probe of these keys together."""

    def add(run: Callable[[Lab], None]) -> Callable:
        PROBES.append(Probe(keys, nodes, run))
        return run

    return add


def probe_each(rows: dict[str, object], nodes: str = ONE) -> Callable:
    """Makes a function the probe of each key. It gets the key and what the row has for it."""

    def add(run: Callable) -> Callable:
        for key, row in rows.items():
            PROBES.append(Probe((key,), nodes, lambda lab, key=key, row=row: run(lab, key, row)))
        return run

    return add

"""What a run has seen, as Markdown."""

from statistics import median
from typing import NamedTuple

from chaos.faults import ELECTIONS

QUARTERS = 4


class Outcome(NamedTuple):
    """Of one fault."""

    fault: str
    # The longest time that a producer heard nothing from a partition.
    stall_s: float
    # From the end of the fault until every replica was in sync and the preferred leaders were back.
    healing_s: float
    # Of controllers.
    elections: int
    # Of the three nodes together, afterwards.
    memory_mb: float

    def has_needless_elections(self) -> bool:
        return self.elections > ELECTIONS.get(self.fault, 1)


def table(outcomes: list[Outcome]) -> list[str]:
    """A row for each kind of fault, then elections and memory."""
    lines = [
        "| Fault | Times | Stall p50 | Stall max | Healed after, max | Elections, max |",
        "| --- |" + " ---: |" * 5,
    ]
    for fault in sorted({one.fault for one in outcomes}):
        _, stalls, healings, elections, _ = zip(*(one for one in outcomes if one.fault == fault))
        seconds = " | ".join(f"{figure:.1f} s" for figure in (median(stalls), max(stalls), max(healings)))
        lines.append(f"| {fault} | {len(stalls)} | {seconds} | {max(elections)} |")
    needless = sum(one.has_needless_elections() for one in outcomes)
    lines += ["", f"{len(outcomes)} faults, {needless} of them with more than one election for each lost controller."]
    if size := len(outcomes) // QUARTERS:
        quarters = (outcomes[number * size :][:size] for number in range(QUARTERS))
        memory = ", ".join(f"{median(one.memory_mb for one in quarter):.0f}" for quarter in quarters)
        lines.append(f"Memory of all nodes, median of each quarter of the run: {memory} MB.")
    return lines

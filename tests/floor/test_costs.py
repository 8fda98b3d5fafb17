"""Ceilings of what a record may cost. They are counts, so that the speed of the machine matters little.

They stand some 20 % above what was counted when they were set: who makes the server cheaper lowers them.
"""

from dataclasses import dataclass
from pathlib import Path

import pytest

from floor.counting import Counts, per_record
from support.harness import program
from support.tools import require_tool

pytestmark = pytest.mark.chronik_only

# Instructions of the default release build for each of the packages' static program, which has LTO, at most.
RELEASE_OF_STATIC = 1.1
# The reverse, at most. A static libc must not cost much more than LTO saves.
STATIC_OF_RELEASE = 1.05


@dataclass(frozen=True)
class Ceiling:
    """A load of one record in each request, and what one request may cost."""

    load: list[str | int]
    few: int
    many: int
    instructions: int
    allocations: float


CEILINGS = {
    # Each request has a commit of its own here: a turn of the journal thread is part of it.
    "one in flight": Ceiling(["-c", 1], few=500, many=3_500, instructions=29_000, allocations=18),
    "128 connections": Ceiling(["-c", 128], few=2_000, many=12_000, instructions=7_900, allocations=1.2),
    "pipelined": Ceiling(
        ["--connections", 4, "--pipeline", 64], few=2_000, many=12_000, instructions=6_000, allocations=1
    ),
}


def release_and_static(root: Path, few: int, many: int, *load: str | int) -> list[Counts]:
    """What a record costs each of the two builds."""
    require_tool("valgrind")
    return [per_record(root / it, program("chronik-server", it), few, many, *load) for it in ("release", "static")]


# With one in flight, busy cores add up to 15 % of instructions. That is more than the two builds may differ.
@pytest.mark.alone
@pytest.mark.parametrize("ceiling", CEILINGS.values(), ids=CEILINGS.keys())
def test_a_request_costs_no_more(tmp_path, record_property, request, ceiling: Ceiling):
    cost, static = release_and_static(tmp_path, ceiling.few, ceiling.many, *ceiling.load)
    share = cost.instructions / static.instructions
    figures = f"{cost.instructions:,.0f} instructions, {share:.2f} of static, {cost.allocations:.1f} allocations"
    record_property(f"a Produce, {request.node.callspec.id}", figures)
    assert cost.instructions <= ceiling.instructions
    assert cost.allocations <= ceiling.allocations
    assert share <= RELEASE_OF_STATIC, "a small function of the hot path may lack #[inline]"
    assert 1 / share <= STATIC_OF_RELEASE


def test_large_batches_cost_the_static_program_no_more(tmp_path, record_property):
    """They show how its libc copies and compares bytes."""
    load = ("--connections", 4, "--pipeline", 4, "--batch-size", 65_536)
    release, static = (it.instructions for it in release_and_static(tmp_path, 20_000, 220_000, *load))
    record_property("static, batches of 64 KiB", f"{static:,.0f} instructions, {static / release:.2f} of release")
    assert static / release <= STATIC_OF_RELEASE

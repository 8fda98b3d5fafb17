"""Ceilings of what a record may cost. They are counts, so that a busy machine does not change them.

They stand some 20 % above what was counted when they were set: who makes the server cheaper lowers them.
"""

from dataclasses import dataclass

import pytest

from floor.counting import per_record
from support.harness import program
from support.tools import require_tool

pytestmark = pytest.mark.chronik_only

# Instructions of the default release build for each of `dist`, at most.
OF_DIST = 1.1
# Instructions of the static build for each of `dist`, at most.
STATIC_OF_DIST = 1.1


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


@pytest.mark.parametrize("ceiling", CEILINGS.values(), ids=CEILINGS.keys())
def test_a_request_costs_no_more(tmp_path, record_property, request, ceiling: Ceiling):
    require_tool("valgrind")
    cost, dist = (
        per_record(tmp_path / build, program("chronik-server", build), ceiling.few, ceiling.many, *ceiling.load)
        for build in ("release", "dist")
    )
    share = cost.instructions / dist.instructions
    figures = f"{cost.instructions:,.0f} instructions, {share:.2f} of dist, {cost.allocations:.1f} allocations"
    record_property(f"a Produce, {request.node.callspec.id}", figures)
    assert cost.instructions <= ceiling.instructions
    assert cost.allocations <= ceiling.allocations
    assert share <= OF_DIST, "a small function of the hot path may lack #[inline]"


# A libc shows in system calls, and in how it copies and compares bytes. Each load has its few and many records.
STATIC_LOADS = {name: (ceiling.few, ceiling.many, *ceiling.load) for name, ceiling in CEILINGS.items()} | {
    "batches of 64 KiB": (20_000, 220_000, "--connections", 4, "--pipeline", 4, "--batch-size", 65_536)
}


@pytest.mark.parametrize("load", STATIC_LOADS.values(), ids=STATIC_LOADS.keys())
def test_the_static_program_costs_no_more(tmp_path, record_property, request, load: tuple):
    require_tool("valgrind")
    static, dist = (
        per_record(tmp_path / build, program("chronik-server", build), *load).instructions
        for build in ("static", "dist")
    )
    record_property(f"static, {request.node.callspec.id}", f"{static:,.0f} instructions, {static / dist:.2f} of dist")
    assert static / dist <= STATIC_OF_DIST

"""The soak tier: looks for rare failures with seeds that never ran before. The printed commands repeat them."""

import itertools
import math
import time
from functools import partial

from tiers import long, platforms, tools
from tiers.commands import TARGET, Shell

FOLDER = TARGET / "soak"
# From 400 seeds on, the simulator also checks that everything was exercised.
SEEDS_IN_A_RANGE = 600
# With its final checks, a run has to end within the limit of a command.
LONGEST_CHAOS_MINUTES = 120
# Tests that the long tier runs with fewer rounds, each with the variable that says how many.
ROUNDS = {
    "tests/mirror/test_cutover.py::test_promotions_with_kills_lose_and_double_nothing": "CHRONIK_PROMOTIONS=100",
    "tests/table/test_table_kills.py": "CHRONIK_TABLE_FAULTS=200",
    "tests/table/test_table_speed.py::test_after_many_commits": "CHRONIK_TABLE_COMMITS=10000",
}
LOAD_TEST = "tests/cluster/test_soak.py::test_groups_restarts_and_bursts_lose_nothing_and_leave_nothing"
ARM64_TESTS = f"tests/{long.EMULATED}/test_arm64.py"
ARM64_CRATES = ("protocol", "storage", "disk")
# These ask what is in the page cache, with preadv2, which QEMU 7.2 lacks.
NEED_PREADV2 = (
    "what_was_just_written_is_cached_and_what_is_not_there_is_not",
    "a_file_is_pinned_where_its_bytes_are_at_hand_and_stays_when_its_name_is_gone",
    "one_piece_is_read_ahead_and_no_more",
)


def areas(minutes: int) -> dict[str, long.Work]:
    """The work of each area. All but `seeds`, `chaos` and `load` have their own length."""
    return {
        "seeds": partial(seeds, minutes),
        "chaos": partial(chaos, minutes),
        "load": partial(load, minutes),
        "rounds": rounds,
        "month": month,
        "mutants": mutants,
        "vm": vm,
        "arm64": arm64,
    }


def seeds(minutes: int, shell: Shell) -> None:
    """Each kind of simulation in turn, until one fails or ends after the time is over."""
    long.build_simulations(shell)
    end = time.monotonic() + minutes * 60
    for first in itertools.count(int(time.time()) * SEEDS_IN_A_RANGE, SEEDS_IN_A_RANGE):
        for command in long.simulations(first, SEEDS_IN_A_RANGE):
            shell.run(*command)
            if time.monotonic() >= end:
                return


def chaos(minutes: int, shell: Shell) -> None:
    """Three real nodes with all features, under all faults."""
    for prepare in (tools.venv, tools.kafka_jars, tools.release_programs):
        prepare(shell)
    runs = math.ceil(minutes / LONGEST_CHAOS_MINUTES)
    for _ in range(runs):
        options = ("--features=all", f"--minutes={minutes / runs:g}", f"--seed={int(time.time())}")
        shell.run(tools.PYTHON, "tests/chaos", "long", *options)


def load(minutes: int, shell: Shell) -> None:
    """Three real nodes under full load, with consumer groups, retention, rolling restarts and bursts."""
    for prepare in (tools.venv, tools.release_programs):
        prepare(shell)
    test = tools.pytest("--build=release", "--no-skips", LOAD_TEST)
    shell.run("env", f"CHRONIK_SOAK_SECONDS={minutes * 60}", *test, more_minutes=minutes)


def rounds(shell: Shell) -> None:
    """Tests that repeat kills or commits, at their full length."""
    for prepare in (tools.venv, tools.kafka_jars, tools.release_programs, tools.table_readers):
        prepare(shell)
    shell.run("env", *ROUNDS.values(), *tools.pytest("--build=release", "--no-skips", *ROUNDS))


def month(shell: Shell) -> None:
    """A cluster for 30 days of virtual time."""
    long.build_simulations(shell)
    shell.run(long.SIMULATOR, "soak", "--seed", str(int(time.time())))


def mutants(shell: Shell) -> None:
    """The simulator has to find every deliberate bug. A full run writes their table."""
    shell.run("cargo", "xtask", "mutants", *["--write"] * long.is_full())


def vm(shell: Shell) -> None:
    """The package and the chart in a virtual machine, with its own kernel, systemd and kubelet."""
    needed = (tools.venv, tools.release_programs, tools.released_server, tools.image_base)
    for prepare in (*needed, platforms.debian_disk, platforms.kubernetes_node):
        prepare(shell)
    shell.run(*tools.pytest("--build=release", "--no-skips", f"tests/{long.EMULATED}", f"--ignore={ARM64_TESTS}"))


def arm64(shell: Shell) -> None:
    """The unit tests of all that reads and writes the disk, and the server, compiled for arm64."""
    for prepare in (tools.venv, tools.release_programs):
        prepare(shell)
    platforms.for_arm64(shell, "build", "--bin=chronik-server")
    chosen = (*(f"--package=chronik-{it}" for it in ARM64_CRATES), "--", *(f"--skip={it}" for it in NEED_PREADV2))
    platforms.for_arm64(shell, "test", "--quiet", "--no-fail-fast", *chosen)
    shell.run(*tools.pytest("--build=release", "--no-skips", ARM64_TESTS))

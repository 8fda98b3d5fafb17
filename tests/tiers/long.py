"""The long tier: every test on a release build. It goes on after a failure."""

import os
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from tiers import tools
from tiers.commands import REPOSITORY, TARGET, Failed, Shell, Timed, Word, timed
from tiers.gate import LINTING_COMPILER

FOLDER = TARGET / "long"
BUILD = "build"
# The folder whose tests run under emulation, in the soak tier.
EMULATED = "platforms"
SIMULATOR = TARGET / "sim/chronik-sim"
SEEDS_IN_A_RANGE = 60
# A test waits for a broker or a client most of the time, so it takes this many to keep two cores busy.
WORKERS = 6

Work = Callable[[Shell], None]


def lints(shell: Shell) -> None:
    """All linters, the links in doc comments, the licences and bans of deny.toml, and GitHub's workflows."""
    tools.venv(shell)
    shell.run("cargo", "xtask", "check")
    deny = tools.from_conda_forge(shell, "deny", "cargo-deny=0.19", "cargo-deny")
    shell.run(deny, "--log-level=error", "check", "licenses", "bans", "sources")
    actionlint = tools.from_conda_forge(shell, "actionlint", "actionlint=1.7", "actionlint")
    shell.run(actionlint, *sorted(REPOSITORY.glob(".github/workflows/*.yml")))


def unit(shell: Shell) -> None:
    """`cargo test` as in the gate, with the slow tests and more crashes. Then the load generator and the planner."""
    settings = ("CHRONIK_TRACES=3", f"RUSTC_WORKSPACE_WRAPPER={LINTING_COMPILER}")
    shell.run("env", *settings, "cargo", "test", "--locked", "--quiet", *tools.ALL_BUT_BENCH, "--", "--include-ignored")
    shell.run("cargo", "test", "--locked", "--quiet", *tools.BENCH)
    shell.run("cargo", "test", "--locked", "--quiet", "--release", "--package=chronik-planner-speed", "--", "--ignored")


def build_simulations(shell: Shell) -> None:
    """The programs that `simulations` needs."""
    shell.run("cargo", "build", "--locked", "--profile=sim", *tools.ALL_BUT_BENCH, "--bin=chronik-sim")
    tools.dev_programs(shell, "chronik-hostile")


def seeds(shell: Shell) -> None:
    """The first seeds of each kind of simulation. The soak tier has long ranges of new ones."""
    # A leak that needs no fault shows with any seed, so the soak tier does not repeat this.
    leaks = (SIMULATOR, "soak", "--no-faults", "--hours", "12", "--seed", "0")
    _run_all(shell, [*simulations(0, SEEDS_IN_A_RANGE), leaks])


OF_RUST: dict[str, Work] = {"lints": lints, "unit": unit, "seeds": seeds}
# What an area needs beside the programs, Python's packages and Kafka's jars.
NEEDS: dict[str, Work] = {
    "backup": tools.s3_server,
    "clients": tools.client_suites,
    "console": tools.console_packages,
    "deploy": tools.everything_to_install,
    "ecosystem": tools.ecosystem,
    "floor": tools.packages,
    "hostile": lambda shell: tools.dev_programs(shell, "chronik-hostile"),
    "kubernetes": tools.kubernetes,
    "manual": tools.duckdb,
    "remote": tools.stores,
    "schemas": tools.schema_peers,
    "seeds": build_simulations,
    "staging": tools.staging,
    "table": tools.table_peers,
    "upgrade": tools.released_server,
}


def areas() -> list[str]:
    """Each folder with tests is an area, so that no test can be left out."""
    return [*OF_RUST, *sorted({path.parent.name for path in REPOSITORY.glob("tests/*/test_*.py")} - {EMULATED})]


def stages(chosen: Sequence[str], for_pytest: Sequence[str]) -> dict[str, Work]:
    """The work for these areas. The tests of all folders share the workers, and those that measure follow alone."""
    work: dict[str, Work] = {BUILD: partial(_build, chosen)} | {it: OF_RUST[it] for it in chosen if it in OF_RUST}
    if folders := [f"tests/{it}" for it in chosen if it not in OF_RUST]:
        work["together"] = partial(_pytest, (*folders, f"--numprocesses={WORKERS}", "-m", "not alone", *for_pytest))
        work["alone"] = partial(_pytest, (*folders, "-m", "alone", *for_pytest))
    if is_full() and "clients" in chosen:
        write = ("env", "PYTHONPATH=tests", tools.PYTHON, "-m", "clients.compatibility")
        work["pages"] = lambda shell: _run_all(shell, [write, (*write, "--rolling")])
    return work


def run(work: dict[str, Work], folder: Path) -> bool:
    """Runs these stages with their logs in `folder`, and prints the time of each. Returns whether all have passed."""
    folder.mkdir(parents=True, exist_ok=True)
    ended: list[Timed] = []
    for name, stage in work.items():
        (log := folder / f"{name}.log").unlink(missing_ok=True)
        ended.append(timed(name, stage, Shell(log)))
        # The tests would run on the programs of an earlier commit.
        if name == BUILD and ended[-1].failure:
            break
    print()
    for result in ended:
        failure = f"FAILED, see {folder.relative_to(REPOSITORY)}/{result.name}.log"
        print(f"{result}   {failure if result.failure else 'passed'}")
    print(f"{sum(one.wall_s for one in ended) / 60:.0f} min in all")
    return not any(one.failure for one in ended)


def simulations(first: int, count: int) -> list[tuple[Word, ...]]:
    """A command for each kind of simulation, with `count` seeds or fewer slow ones, and one for hostile frames."""

    def simulate(*words: str, slowness: int = 1) -> tuple[Word, ...]:
        return (SIMULATOR, *words, "--seeds", f"{first}..{first + count // slowness}")

    features = ((), ("--tiering", "always"), ("--queues", "always"))
    return [
        *(simulate("run", *feature, *brokers) for feature in features for brokers in ((), ("--brokers", "3..5"))),
        *map(simulate, ("mirror", "registry", "disaster")),
        simulate("drill", slowness=2),
        simulate("drill", "--case", "flapping-disk", slowness=60),
        (TARGET / "debug/chronik-hostile", "--frames", str(count * 2_000), "--seed", str(first)),
    ]


def is_full() -> bool:
    """Whether the run writes its results to their pages."""
    return os.environ.get("CHRONIK_PROFILE") == "full" and "CHRONIK_PEER" not in os.environ


def _build(chosen: Sequence[str], shell: Shell) -> None:
    """Fetches and compiles first, so that no compiler takes the cores from a test."""
    common = [tools.venv, tools.kafka_jars, tools.release_programs] if set(chosen) - set(OF_RUST) else []
    for prepare in [*common, *(NEEDS[it] for it in chosen if it in NEEDS)]:
        prepare(shell)


def _pytest(arguments: Sequence[str], shell: Shell) -> None:
    """Each run draws other hardware for its servers."""
    seed = f"CHRONIK_HARDWARE={os.environ.get('CHRONIK_HARDWARE', int(time.time()))}"
    command = tools.pytest("--build=release", "--no-skips", "--durations=20", *arguments)
    shell.run("env", seed, *command, also_good=tools.NO_TESTS)


def _run_all(shell: Shell, commands: Sequence[Sequence[Word]]) -> None:
    """Runs every command, and then raises `Failed` if one has failed."""
    failures = []
    for command in commands:
        try:
            shell.run(*command)
        except Failed as failure:
            failures.append(str(failure))
    if failures:
        raise Failed("; ".join(failures))

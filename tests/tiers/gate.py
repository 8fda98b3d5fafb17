"""The gate: what every change passes before it lands. It stops at the first stage that fails."""

import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from tiers import tools
from tiers.commands import REPOSITORY, TARGET, Shell, Timed, on_idle_cores, timed

# Below 400 seeds the simulator does not check that everything was exercised. The long tier does.
SEEDS, CLUSTER_SEEDS = "0..60", "0..120"
HOSTILE_FRAMES = "75000"
# One of each implementation of the protocol that is in wide use, except librdkafka, which most other tests use.
CLIENT_SUITES = ("java_4_3", "franz_go")
LINTING_COMPILER = str(REPOSITORY / ".ci/rustc")


def build(shell: Shell) -> None:
    """The linters, and one build of all programs and unit tests. What the suites need is fetched meanwhile."""
    with ThreadPoolExecutor(1) as fetcher:
        try:
            venv = fetcher.submit(tools.venv, shell)
            others = fetcher.submit(_fetch, shell)
            # Tidy is one of the unit tests.
            shell.run("cargo", "xtask", "check", "format")
            venv.result()
            shell.run("cargo", "xtask", "check", "python")
            shell.run("cargo", "test", "--locked", "--no-run", "--quiet")
            shell.run("cargo", "build", "--locked")
            tools.dev_bench(shell)
            shell.run("cargo", "test", "--locked", "--no-run", "--quiet", *tools.BENCH)
            others.result()
        finally:
            fetcher.shutdown(cancel_futures=True)
    if os.environ.get("RUSTC_WORKSPACE_WRAPPER") != LINTING_COMPILER:
        shell.run("cargo", "xtask", "check", "clippy")
    shell.run("npm", "--prefix", tools.CONSOLE, "run", "--silent", "check")


def tests(shell: Shell) -> None:
    """Unit tests, and the tests marked `gate`. Those mostly wait, so three run at once, and seeds get what is left."""
    simulator = TARGET / "debug/chronik-sim"
    chosen = ["-m", "gate", "--numprocesses=3", "--dist=loadfile", "--durations=10", "--quiet"]
    if os.environ.get("CI"):
        chosen.append("--no-skips")
    with on_idle_cores(
        (simulator, "run", "--seeds", SEEDS),
        (simulator, "run", "--seeds", CLUSTER_SEEDS, "--brokers", "3..5"),
        (TARGET / "debug/chronik-hostile", "--frames", HOSTILE_FRAMES, "--seed", "1"),
    ):
        unit_tests(shell)
        shell.run(*tools.pytest(*chosen, "tests"))


def unit_tests(shell: Shell) -> None:
    """`cargo test`, and the tests of the load generator."""
    shell.run("cargo", "test", "--locked", "--quiet")
    shell.run("cargo", "test", "--locked", "--quiet", *tools.BENCH)


# With the minutes that each may take on two cores, from a clean clone.
STAGES: tuple[tuple[Callable[[Shell], None], int], ...] = ((build, 18), (tests, 10))


def run() -> bool:
    """Runs the gate, and prints each stage beside its budget. Returns whether it passed."""
    ended: list[tuple[Timed, int]] = []
    for stage, budget in STAGES:
        ended.append((timed(stage.__name__, stage, Shell()), budget))
        if ended[-1][0].failure:
            break
    print()
    for result, budget in ended:
        verdict = f"  FAILED: {result.failure}" if result.failure else "  OVER BUDGET" * (result.wall_s > budget * 60)
        print(f"{result}   budget {budget:2} min{verdict}")
    return not ended[-1][0].failure


def _fetch(shell: Shell) -> None:
    tools.kafka_jars(shell)
    tools.console_packages(shell)
    for suite in CLIENT_SUITES:
        shell.run(REPOSITORY / "tests/clients" / suite / "run", "--build")

"""The long tier: every test on a release build, by area. It goes on after a failure, and can resume."""

import json
import os
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path

from tiers import tools
from tiers.commands import REPOSITORY, TARGET, Failed, Shell, Timed, Word, timed
from tiers.gate import LINTING_COMPILER

FOLDER = TARGET / "long"
SIMULATOR = TARGET / "sim/chronik-sim"
SEEDS_IN_A_RANGE = 60
# Most tests wait for a broker or a client most of the time: three at once take half as long.
BY_FILE = ("--numprocesses=3", "--dist=loadfile")

Work = Callable[[Shell], None]


@dataclass(frozen=True)
class Part:
    """Test files that are slow enough to be an area or a run of their own."""

    area: str
    files: tuple[str, ...]
    # How pytest spreads them over its workers.
    spread: tuple[str, ...]


PARTS = (
    Part("clients", ("clients/test_suites.py",), ("--numprocesses=3",)),
    Part("rolling", ("cluster/test_rolling_suites.py",), ("--numprocesses=4", "--maxschedchunk=1")),
    Part("secure", ("clients/test_secure_clients.py",), ("--numprocesses=3", "--dist=loadgroup")),
    Part("secure", ("cluster/test_secure_suites.py",), ("--numprocesses=3", "--maxschedchunk=1")),
    Part("transactions", ("transactions/test_transaction_suites.py",), ("--numprocesses=3", "--dist=loadgroup")),
    Part(
        "exactly-once",
        ("transactions/test_exactly_once.py", "transactions/test_transaction_limits.py"),
        ("--numprocesses=2", "--maxschedchunk=1"),
    ),
)


def lints(shell: Shell) -> None:
    """All linters, the links in doc comments, and the licences and bans of deny.toml."""
    tools.venv(shell)
    shell.run("cargo", "xtask", "check")
    deny = tools.from_conda_forge(shell, "deny", "cargo-deny=0.19", "cargo-deny")
    shell.run(deny, "--log-level=error", "check", "licenses", "bans", "sources")


def unit(shell: Shell) -> None:
    """`cargo test` as in the gate, with the slow tests and more crashes. Then the tests of the load generator."""
    settings = ("CHRONIK_TRACES=3", f"RUSTC_WORKSPACE_WRAPPER={LINTING_COMPILER}")
    shell.run("env", *settings, "cargo", "test", "--locked", "--quiet", "--", "--include-ignored")
    shell.run("cargo", "test", "--locked", "--quiet", *tools.BENCH)


def seeds(shell: Shell) -> None:
    """The first seeds of each kind of simulation. The soak tier has long ranges of new ones."""
    build_simulations(shell)
    _run_all(shell, simulations(0, SEEDS_IN_A_RANGE))


OF_RUST: dict[str, Work] = {"lints": lints, "unit": unit, "seeds": seeds}
# What an area needs beside the programs, Python's packages and Kafka's jars.
NEEDS: dict[str, Work] = {
    "backup": tools.s3_server,
    "console": tools.console_packages,
    "deploy": tools.everything_to_install,
    "ecosystem": tools.ecosystem,
    "floor": tools.dist_servers,
    "hostile": lambda shell: tools.dev_programs(shell, "chronik-hostile"),
    "kubernetes": tools.kubernetes,
    "manual": tools.duckdb,
    "remote": tools.stores,
    "schemas": tools.schema_peers,
    "table": tools.table_readers,
    "upgrade": tools.released_servers,
}


def areas(for_pytest: Sequence[str] = ()) -> dict[str, Work]:
    """The work of each area. Each folder with tests is one, so that no test can be left out."""
    names = sorted({*_folders(), *(part.area for part in PARTS)})
    return OF_RUST | {name: partial(_suites, area=name, for_pytest=for_pytest) for name in names}


def run(chosen: dict[str, Work], folder: Path, resume: bool, is_selection: bool) -> bool:
    """Runs these areas with their logs in `folder`, and prints the time of each. Returns whether all have passed."""
    folder.mkdir(parents=True, exist_ok=True)
    # The areas that have passed since the last run that did not resume.
    record = folder / "passed.json"
    passed = [Timed(**one) for one in json.loads(record.read_text())] if resume and record.exists() else []
    earlier = {one.name for one in passed}
    failed: list[Timed] = []
    record.write_text(json.dumps([asdict(one) for one in passed]))
    for area in (area for area in chosen if area not in earlier):
        log = folder / f"{area}.log"
        log.unlink(missing_ok=True)
        result = timed(area, chosen[area], Shell(log))
        (failed if result.failure else passed).append(result)
        # A selection of its tests says nothing of an area.
        if not is_selection:
            record.write_text(json.dumps([asdict(one) for one in passed]))
    print()
    for result in passed:
        print(f"{result}   passed{' in an earlier run' * (result.name in earlier)}")
    for result in failed:
        print(f"{result}   FAILED, see {folder.relative_to(REPOSITORY)}/{result.name}.log")
    print(f"{sum(one.wall_s for one in passed + failed) / 60:.0f} min in all")
    if failed:
        print("With --resume, the same command runs what has not passed")
    return not failed


def build_simulations(shell: Shell) -> None:
    """The programs that `simulations` needs."""
    shell.run("cargo", "build", "--locked", "--profile=sim", "--bin=chronik-sim")
    tools.dev_programs(shell, "chronik-hostile")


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


def _folders() -> set[str]:
    return {path.parent.name for path in REPOSITORY.glob("tests/*/test_*.py")}


def _suites(shell: Shell, area: str, for_pytest: Sequence[str]) -> None:
    """The tests of an area with real processes. Those that measure run last, one at a time."""
    for prepare in (tools.venv, tools.kafka_jars, tools.release_programs, NEEDS.get(area)):
        if prepare:
            prepare(shell)
    runs: list[tuple[str, ...]] = []
    if area in _folders():
        folder = (f"tests/{area}", *(f"--ignore=tests/{file}" for part in PARTS for file in part.files))
        runs += [(*folder, *BY_FILE, "-m", "not alone"), (*folder, "-m", "alone")]
    runs += [(*(f"tests/{file}" for file in part.files), *part.spread) for part in PARTS if part.area == area]
    common = ("--build=release", "--no-skips", "--durations=10", *for_pytest)
    commands = [tools.pytest(*common, *arguments) for arguments in runs]
    # What the suites have found belongs on the page also when one has failed.
    if is_full() and area in ("clients", "rolling"):
        rolling = ["--rolling"] * (area == "rolling")
        commands.append(("env", "PYTHONPATH=tests", tools.PYTHON, "-m", "clients.compatibility", *rolling))
    _run_all(shell, commands, also_good=tools.NO_TESTS)


def _run_all(shell: Shell, commands: Sequence[Sequence[Word]], also_good: int = 0) -> None:
    """Runs every command, and then raises `Failed` if one has failed."""
    failures = []
    for command in commands:
        try:
            shell.run(*command, also_good=also_good)
        except Failed as failure:
            failures.append(str(failure))
    if failures:
        raise Failed("; ".join(failures))

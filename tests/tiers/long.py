"""The long tier: every test on a release build, by area. It goes on after a failure, and can resume."""

import json
import os
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from functools import partial

from tiers import tools
from tiers.commands import REPOSITORY, TARGET, Failed, Shell, Timed, Word, timed

FOLDER = TARGET / "long"
# The areas that have passed since the last run that did not resume.
PASSED = FOLDER / "passed.json"
NEW_SEEDS = 2_000
NEW_DRILLS = 300
NEW_MIRRORS = 600
NEW_REGISTRIES = 600
NEW_DISASTERS = 2_000
NEW_TIERS = 600
NEW_QUEUES = 600
NEW_FLAPPING_DISKS = 8
HOSTILE_FRAMES = "1000000"
# Most tests wait for a broker or a client most of the time: three at once take half as long.
BY_FILE = ("--numprocesses=3", "--dist=loadfile")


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
    """`cargo test` with more crashes of the storage, and the tests of the load generator."""
    shell.run("env", "CHRONIK_TRACES=3", "cargo", "test", "--locked", "--quiet")
    shell.run("cargo", "test", "--locked", "--quiet", *tools.BENCH)


def seeds(shell: Shell) -> None:
    """Seeds and hostile frames that never ran before. The commands that are printed repeat them."""
    simulator = _simulator(shell)
    tools.dev_programs(shell, "chronik-hostile")
    first = int(time.time()) * NEW_SEEDS
    simulate = (simulator, "run", "--seeds", f"{first}..{first + NEW_SEEDS}")
    hostile = (TARGET / "debug/chronik-hostile", "--frames", HOSTILE_FRAMES, "--seed", str(first))
    drills = (simulator, "drill", "--seeds", f"{first}..{first + NEW_DRILLS}")
    flapping = (simulator, "drill", "--seeds", f"{first}..{first + NEW_FLAPPING_DISKS}", "--case", "flapping-disk")
    mirrors = (simulator, "mirror", "--seeds", f"{first}..{first + NEW_MIRRORS}")
    registries = (simulator, "registry", "--seeds", f"{first}..{first + NEW_REGISTRIES}")
    disasters = (simulator, "disaster", "--seeds", f"{first}..{first + NEW_DISASTERS}")
    tiered = (simulator, "run", "--seeds", f"{first}..{first + NEW_TIERS}", "--tiering", "always")
    queues = (simulator, "run", "--seeds", f"{first}..{first + NEW_QUEUES}", "--queues", "always")
    ranges = [it for alone in (simulate, tiered, queues) for it in (alone, (*alone, "--brokers", "3..5"))]
    _run_all(shell, [*ranges, drills, flapping, mirrors, registries, disasters, hostile])


def month(shell: Shell) -> None:
    """A cluster for 30 days of virtual time, with a new seed."""
    shell.run(_simulator(shell), "soak", "--seed", str(int(time.time())))


def mutants(shell: Shell) -> None:
    """The simulator has to find every deliberate bug. A full run writes their table."""
    shell.run("cargo", "xtask", "mutants", *["--write"] * _is_full())


OF_RUST: dict[str, Callable[[Shell], None]] = {
    "lints": lints,
    "unit": unit,
    "seeds": seeds,
    "month": month,
    "mutants": mutants,
}
# What an area needs beside the programs, Python's packages and Kafka's jars.
NEEDS: dict[str, Callable[[Shell], None]] = {
    "backup": tools.s3_server,
    "console": tools.console_packages,
    "deploy": tools.everything_to_install,
    "ecosystem": tools.ecosystem,
    "floor": tools.dist_servers,
    "hostile": lambda shell: tools.dev_programs(shell, "chronik-hostile"),
    "kubernetes": tools.kubernetes,
    "remote": tools.stores,
    "schemas": tools.schema_peers,
    "upgrade": tools.released_servers,
}


def areas() -> list[str]:
    """Every area. Each folder with tests is one, so that no test can be left out."""
    return [*OF_RUST, *sorted({*_folders(), *(part.area for part in PARTS)})]


def run(chosen: Sequence[str], resume: bool, for_pytest: Sequence[str]) -> bool:
    """Runs these areas, and prints the time of each. Returns whether all have passed."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    passed = [Timed(**one) for one in json.loads(PASSED.read_text())] if resume and PASSED.exists() else []
    earlier = {one.name for one in passed}
    failed: list[Timed] = []
    PASSED.write_text(json.dumps([asdict(one) for one in passed]))
    for area in (area for area in chosen if area not in earlier):
        log = FOLDER / f"{area}.log"
        log.unlink(missing_ok=True)
        work = OF_RUST.get(area) or partial(_suites, area=area, for_pytest=for_pytest)
        result = timed(area, work, Shell(log))
        (failed if result.failure else passed).append(result)
        # A selection of its tests says nothing of an area.
        if not for_pytest:
            PASSED.write_text(json.dumps([asdict(one) for one in passed]))
    print()
    for result in passed:
        print(f"{result}   passed{' in an earlier run' * (result.name in earlier)}")
    for result in failed:
        print(f"{result}   FAILED, see {FOLDER.relative_to(REPOSITORY)}/{result.name}.log")
    print(f"{sum(one.wall_s for one in passed + failed) / 60:.0f} min in all")
    if failed:
        print("tests/run --long --resume runs what has not passed")
    return not failed


def _simulator(shell: Shell) -> Word:
    shell.run("cargo", "build", "--locked", "--profile=sim", "--bin=chronik-sim")
    return TARGET / "sim/chronik-sim"


def _is_full() -> bool:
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
    if _is_full() and area in ("clients", "rolling"):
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

"""The command line of `tests/run`."""

import argparse
import os
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path

from tiers import gate, long, soak, tools
from tiers.commands import REPOSITORY, TARGET, Failed, Shell

USAGE = """\
tests/run                           the gate: linters, unit tests, seeds, and the tests marked `gate`
       tests/run -k NAME | FILE...         these tests, on a dev build that is made first
       tests/run --long [AREA...]          all tests, or these areas, on a release build
       tests/run --soak MINUTES [AREA...]  new seeds, chaos and load for so long each, and the slow areas"""
INTERRUPTED = 130


def main() -> int:
    """Returns the exit status: 0 if all has passed, 1 if not, 2 for a wrong command line."""
    parser = _parser()
    options, for_pytest = parser.parse_known_args()
    if options.long is None and not options.soak and options.full:
        parser.error("--full goes with --long or --soak")
    if options.release and not for_pytest:
        parser.error("--release needs -k NAME or a file; --long runs everything on a release build")
    for_pytest = [str(Path(word).absolute()) if _is_path(word) else word for word in for_pytest]
    if options.full:
        os.environ["CHRONIK_PROFILE"] = "full"
    stages = _chosen_stages(parser, options, for_pytest)
    os.chdir(REPOSITORY)
    # Maven ends before an optimizing compiler pays.
    os.environ.setdefault("MAVEN_OPTS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
    # Tests start Python hundreds of times, which compiles each module only once in this way.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    os.environ.setdefault("PYTHONPYCACHEPREFIX", str(TARGET / "pycache"))
    try:
        if options.prepare:
            _prepare()
        elif stages:
            folder = soak.FOLDER if options.soak else long.FOLDER
            return int(not long.run(stages, folder))
        elif for_pytest:
            _edit(for_pytest, options.release)
        else:
            return int(not gate.run())
    except Failed as failure:
        print(f"tests/run: {failure}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    return 0


def _parser() -> argparse.ArgumentParser:
    epilog = f"Other arguments go to pytest. Areas of --long: {', '.join(long.areas())}."
    epilog += f" Areas of --soak: {', '.join(soak.areas(0))}."
    parser = argparse.ArgumentParser(prog="tests/run", usage=USAGE, epilog=epilog, allow_abbrev=False)
    tier = parser.add_mutually_exclusive_group()
    tier.add_argument("--long", nargs="*", metavar="AREA", help="goes on after a failure; logs are in target/long")
    tier.add_argument("--soak", nargs="+", metavar=("MINUTES", "AREA"), help="the same, with logs in target/soak")
    parser.add_argument(
        "--full", action="store_true", help="client suites at full length; writes their page and the table of mutants"
    )
    parser.add_argument("--release", action="store_true", help="runs the chosen tests on a release build")
    parser.add_argument("--prepare", action="store_true", help="fetches all tools, makes a release build, and ends")
    return parser


def _chosen_stages(
    parser: argparse.ArgumentParser, options: argparse.Namespace, for_pytest: Sequence[str]
) -> dict[str, long.Work]:
    """Empty without --long and --soak. A wrong command line ends the program."""
    if options.soak:
        minutes, *names = options.soak
        if not minutes.isdecimal() or int(minutes) == 0 or for_pytest:
            parser.error("--soak takes a number of minutes, and then only areas: --soak 60 chaos")
        areas = soak.areas(int(minutes))
        return {name: areas[name] for name in _checked(parser, names, list(areas))}
    return {} if options.long is None else long.stages(_checked(parser, options.long, long.areas()), for_pytest)


def _checked(parser: argparse.ArgumentParser, names: list[str], areas: list[str]) -> list[str]:
    """The named areas, or else all."""
    if unknown := set(names) - set(areas):
        parser.error(f"there is no area {min(unknown)}; there are: {', '.join(areas)}")
    return names or areas


def _edit(for_pytest: Sequence[str], is_release: bool) -> None:
    shell = Shell()
    tools.venv(shell)
    # Without Maven the tests that need Kafka's jars are skipped.
    if shutil.which("mvn"):
        tools.kafka_jars(shell)
    if is_release:
        tools.release_programs(shell)
    else:
        tools.dev_programs(shell, "chronik-server", "chronik-hostile", "chronik-race", "chronik-reference")
        tools.dev_bench(shell)
    everywhere = [] if any(map(_is_path, for_pytest)) else ["tests"]
    shell.run(*tools.pytest(f"--build={'release' if is_release else 'debug'}", *for_pytest, *everywhere))


def _prepare() -> None:
    for prepare in (tools.venv, tools.kafka_jars, tools.console_packages, tools.s3_server, tools.release_programs):
        prepare(Shell())


def _is_path(word: str) -> bool:
    """Whether an argument for pytest names tests by their file or folder. `-k core` does not."""
    path = Path(word.partition("::")[0])
    return (path.suffix == ".py" or "/" in word) and path.exists()

"""The command line of `tests/run`."""

import argparse
import os
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path

from tiers import gate, long, tools
from tiers.commands import REPOSITORY, Failed, Shell

USAGE = """\
tests/run                           the gate: linters, unit tests, seeds, and the tests marked `gate`
       tests/run -k NAME | FILE...         these tests, on a dev build that is made first
       tests/run --long [AREA...]          everything, or these areas, on a release build"""
INTERRUPTED = 130


def main() -> int:
    """Returns the exit status: 0 if all has passed, 1 if not, 2 for a wrong command line."""
    parser = _parser()
    options, for_pytest = parser.parse_known_args()
    if options.long is None and (options.resume or options.full):
        parser.error("--resume and --full go with --long")
    if options.release and not for_pytest:
        parser.error("--release needs -k NAME or a file; --long runs everything on a release build")
    if unknown := set(options.long or ()) - set(long.areas()):
        parser.error(f"there is no area {min(unknown)}; there are: {', '.join(long.areas())}")
    for_pytest = [str(Path(word).absolute()) if _is_path(word) else word for word in for_pytest]
    os.chdir(REPOSITORY)
    # Maven ends before an optimizing compiler pays.
    os.environ.setdefault("MAVEN_OPTS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
    if options.full:
        os.environ["CHRONIK_PROFILE"] = "full"
    try:
        if options.prepare:
            _prepare()
        elif options.long is not None:
            return int(not long.run(options.long or long.areas(), options.resume, for_pytest))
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
    epilog = f"Other arguments go to pytest. Areas: {', '.join(long.areas())}."
    parser = argparse.ArgumentParser(prog="tests/run", usage=USAGE, epilog=epilog, allow_abbrev=False)
    parser.add_argument("--long", nargs="*", metavar="AREA", help="goes on after a failure; logs are in target/long")
    parser.add_argument("--resume", action="store_true", help="leaves out the areas that passed in the last long run")
    parser.add_argument(
        "--full", action="store_true", help="client suites at full length; writes their page and the table of mutants"
    )
    parser.add_argument("--release", action="store_true", help="runs the chosen tests on a release build")
    parser.add_argument("--prepare", action="store_true", help="fetches all tools, makes a release build, and ends")
    return parser


def _edit(for_pytest: Sequence[str], is_release: bool) -> None:
    shell = Shell()
    tools.venv(shell)
    # Without Maven the tests that need Kafka's jars are skipped.
    if shutil.which("mvn"):
        tools.kafka_jars(shell)
    if is_release:
        tools.release_programs(shell)
    else:
        tools.dev_programs(shell, "chronik-server", "chronik-hostile", "chronik-reference")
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

"""The command line of `deploy/packages/build`."""

import argparse
import hashlib
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

import archive
import notices
import program
import python_wheel
from program import REPOSITORY, Failed, Program, run

DESCRIPTION = "Builds packages of one static program, writes their SHA256SUMS, and prints their paths."
EPILOG = "It needs cargo and binutils, and dpkg-dev for deb. DEBFULLNAME and DEBEMAIL name the maintainer."
INTERRUPTED = 130


def debian_package(packed: Program, third_party: Path, out: Path) -> Path:
    """Writes the Debian package into `out`, and returns its path."""
    build = REPOSITORY / "deploy/debian/build"
    when = f"SOURCE_DATE_EPOCH={packed.time_s}"
    return Path(run("env", when, build, "--binary", packed.path, "--notices", third_party, "--out", out).strip())


KINDS: dict[str, Callable[[Program, Path, Path], Path]] = {
    "archive": archive.write,
    "deb": debian_package,
    "wheel": python_wheel.write,
}


def main() -> int:
    """Returns the exit status: 0, or 2 after a line that says what to do."""
    parser = argparse.ArgumentParser(prog="deploy/packages/build", description=DESCRIPTION, epilog=EPILOG)
    parser.add_argument("kinds", nargs="*", metavar="KIND", help=f"{', '.join(KINDS)}; all without it")
    parser.add_argument("--binary", type=Path, metavar="FILE", help="a static chronik-server that is built already")
    parser.add_argument("--out", type=Path, metavar="DIR", help="where the packages go; target/packages without it")
    options = parser.parse_args()
    os.umask(0o022)
    try:
        _build(list(dict.fromkeys(options.kinds or KINDS)), options.binary, options.out)
    except (Failed, OSError) as failure:
        print(f"{parser.prog}: {failure}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return INTERRUPTED
    return 0


def _build(kinds: Sequence[str], binary: Path | None, out: Path | None) -> None:
    # What can be known before the compiler has worked for minutes comes first.
    if unknown := set(kinds) - set(KINDS):
        raise Failed(f"there is no kind of package '{min(unknown)}'; there are: {', '.join(KINDS)}")
    if "deb" in kinds and not shutil.which("dpkg-shlibdeps"):
        raise Failed("the Debian package needs dpkg-dev: install that, or name the other kinds, `archive wheel`")
    out = out or REPOSITORY / "target/packages"
    out.mkdir(parents=True, exist_ok=True)
    # A run that fails leaves the packages of the last one, with their checksums.
    with tempfile.TemporaryDirectory(dir=out) as name:
        work = Path(name).absolute()
        third_party = notices.write(work)
        packed = program.prepare(binary or program.build(), work)
        files = [KINDS[kind](packed, third_party, work) for kind in kinds]
        sums = work / "SHA256SUMS"
        sums.write_text("".join(f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in files))
        for file in (*files, sums):
            print(file.replace(out / file.name))

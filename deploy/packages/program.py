"""The static program that all packages carry."""

import json
import os
import platform
import shutil
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
# Older versions load their code for /etc/hosts and DNS from the machine on which the program runs.
OLDEST_GLIBC = (2, 34)


class Failed(Exception):
    """The packages cannot be built. The text says what to do."""


@dataclass(frozen=True)
class Program:
    """A static `chronik` for the processor of this machine."""

    path: Path
    # As Cargo writes it.
    version: str
    # As `uname -m` prints it.
    machine: str
    # The time of each packed file, since 1970. The same sources and program give the same packages.
    time_s: int


def build() -> Path:
    """Compiles target/static/chronik-server, and returns its path."""
    name, version = platform.libc_ver()
    if name != "glibc" or tuple(map(int, version.split(".")[:2])) < OLDEST_GLIBC:
        raise Failed("the static program needs glibc 2.34 or later where it is built: use Debian 12, or --binary")
    # Cargo alone would name the commit at which it last compiled.
    commit = os.environ.get("SOURCE_COMMIT", _git("describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"))
    chosen = ("--profile=dist", "--locked", "--package=chronik-server", "--bin=chronik-server")
    # Only the last crate gets the flag. So all libraries are those of any other build of `dist`.
    run("env", f"SOURCE_COMMIT={commit}", "cargo", "rustc", *chosen, "--", "-Ctarget-feature=+crt-static")
    target = Path(json.loads(run("cargo", "metadata", "--format-version=1", "--no-deps"))["target_directory"])
    (target / "static").mkdir(exist_ok=True)
    # Nobody is to take it for the usual program, which the next `cargo build` puts back.
    built, kept = target / "dist/chronik-server", target / "static/chronik-server"
    kept.unlink(missing_ok=True)
    return built.rename(kept)


def prepare(binary: Path, work: Path) -> Program:
    """Checks a program, and copies it into `work` without its debug information."""
    if not binary.is_file() or not os.access(binary, os.X_OK):
        raise Failed(f"{binary} is no program: build it, or leave out --binary")
    try:
        words = run(binary.absolute(), "--version").split()
    except Failed as failure:
        raise Failed(f"{binary} is not a chronik-server that runs on this machine") from failure
    if words[:1] != ["chronik-server"]:
        raise Failed(f"{binary} is not chronik-server")
    if "INTERP" in run("readelf", "--program-headers", binary.absolute()):
        raise Failed(f"{binary} is not static: leave out --binary, or give it to deploy/debian/build")
    # Completions are for the name by which the program is called. Names of functions stay, for backtraces.
    path = work / "chronik"
    run("strip", "--strip-debug", "-o", path, binary.absolute())
    time_s = os.environ.get("SOURCE_DATE_EPOCH") or _git("log", "-1", "--format=%ct") or str(int(time.time()))
    if not time_s.isdecimal():
        raise Failed(f"SOURCE_DATE_EPOCH is '{time_s}': set it to seconds since 1970")
    return Program(path, words[1], platform.machine(), int(time_s))


def run(*words: str | Path) -> str:
    """What a command prints in the repository. Raises `Failed` if it is missing or fails."""
    if not shutil.which(words[0]):
        raise Failed(f"{words[0]} is not installed; see --help")
    try:
        return subprocess.check_output(words, cwd=REPOSITORY, stdin=subprocess.DEVNULL, encoding="utf-8")
    except (subprocess.CalledProcessError, OSError) as error:
        raise Failed(f"this has failed: {' '.join(map(str, words))}") from error


def _git(*arguments: str) -> str:
    """Empty if the sources are no repository of their own."""
    is_repository = (REPOSITORY / ".git").exists() and shutil.which("git")
    return run("git", *arguments).strip() if is_repository else ""

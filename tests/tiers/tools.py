"""What the tests run and run with. Each function does nothing if its result is there and current."""

import filecmp
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from tiers.commands import REPOSITORY, TARGET, Failed, Shell, Word

VENV = TARGET / "venv"
PYTHON = VENV / "bin/python"
PIP_INSTALL = (PYTHON, "-m", "pip", "install", "--quiet", "--no-compile", "--disable-pip-version-check")
REQUIREMENTS = REPOSITORY / "tests/requirements.txt"
CONSOLE = REPOSITORY / "features/console/web"
# The highest level of `chronik.version` that the server under test knows.
NEWEST_LEVEL = 4
# The lowest at which it serves: that of the last release.
OLDEST_LEVEL = 3
OLD_SERVER = "CHRONIK_OLD_SERVER"
# What pytest ends with when it has selected no test.
NO_TESTS = 5
# The load generator's librdkafka needs a C++ compiler and make, and changes the features of what the server uses.
ALL_BUT_BENCH = ("--workspace", "--exclude=chronik-bench")
# With the server it has the features that clippy sees.
BENCH = ("-p", "chronik-bench", "-p", "chronik-server", "--bin", "chronik-bench")


def pytest(*arguments: Word) -> tuple[Word, ...]:
    """The command line of pytest."""
    return (PYTHON, "-m", "pytest", "-c", "tests/pytest.ini", *arguments)


def venv(shell: Shell) -> None:
    """Python's clients, pytest and the linters."""
    stamp = VENV / REQUIREMENTS.name
    if stamp.exists() and filecmp.cmp(REQUIREMENTS, stamp, shallow=False):
        return
    shell.run("python3", "-m", "venv", VENV)
    shell.run(*PIP_INSTALL, "-r", REQUIREMENTS)
    shutil.copy(REQUIREMENTS, stamp)


def kafka_jars(shell: Shell) -> None:
    """Apache Kafka and its tools. Tests also write requests by the definitions in these jars."""
    _jars(shell, "kafka-tools", TARGET / "kafka-tools")


def client_suites(shell: Shell) -> None:
    """The program of each client, also in the form that logs in."""
    for run in sorted(REPOSITORY.glob("tests/clients/*/run")):
        shell.run(run, "--build")
        shell.run("env", "SECURITY_PROTOCOL=SASL_SSL", "SECURITY_MECHANISM=PLAIN", run, "--build")


def ecosystem(shell: Shell, *profiles: str) -> None:
    """Flink, Spark, Debezium and Spring, or only these profiles of their pom.xml, each in a folder of its own."""
    for profile in profiles or ("flink-1", "flink-2", "spark", "debezium", "spring"):
        folder = TARGET / "ecosystem" / profile
        _jars(shell, "ecosystem", folder, f"-P{profile}", f"-DoutputDirectory={folder}")


def duckdb(shell: Shell) -> None:
    """DuckDB with its command line and extensions, and the other Python packages of the tests of tables."""
    shell.run(*PIP_INSTALL, "--constraint", REQUIREMENTS, "-r", REPOSITORY / "tests/table/requirements.txt")


def table_readers(shell: Shell) -> None:
    """DuckDB, Spark with Iceberg, Debezium, and packages with public schema files."""
    ecosystem(shell, "iceberg", "debezium")
    duckdb(shell)
    listed, folder = REPOSITORY / "tests/table/public-schemas.txt", TARGET / "public-schemas"
    if not ((folder / listed.name).exists() and filecmp.cmp(listed, folder / listed.name, shallow=False)):
        shell.run(*PIP_INSTALL, "--no-deps", "--upgrade", "--target", folder, "-r", listed)
        shutil.copy(listed, folder)


def table_peers(shell: Shell) -> None:
    """The readers of tables and two catalogs."""
    table_readers(shell)
    ecosystem(shell, "iceberg-rest")
    s3_server(shell)


def schema_peers(shell: Shell) -> None:
    """Java's schema libraries, the program through which tests ask `chronik-schema`, and the serializers."""
    if not any(TARGET.glob("avro/lib/wire-schema-*.jar")):
        shell.run("mvn", "--quiet", "--batch-mode", "-f", "tests/schemas/java/pom.xml", "package")
    shell.run("cargo", "build", "--locked", "--example=schema_driver")
    protoc = ("--constraint", REQUIREMENTS, "-r", REPOSITORY / "tests/schemas/requirements.txt")
    shell.run(*PIP_INSTALL, *protoc)
    for language in ("go", "node"):
        shell.run(f"tests/schemas/serializers_{language}/run", "--build")


def console_packages(shell: Shell) -> None:
    """The type checker and bundler of the console's pages, and axe-core."""
    stamp = CONSOLE / "node_modules/.package-lock.json"
    if not stamp.exists() or stamp.stat().st_mtime < (CONSOLE / "package-lock.json").stat().st_mtime:
        shell.run("npm", "--prefix", CONSOLE, "ci", "--ignore-scripts", "--silent")


def s3_server(shell: Shell) -> None:
    """SeaweedFS, for backups and tiered storage on S3."""
    from_conda_forge(shell, "s3", "seaweedfs=4.18", "weed")


def stores(shell: Shell) -> None:
    """SeaweedFS, and Microsoft's emulator of Azure."""
    s3_server(shell)
    if not (TARGET / "azurite/node_modules/.bin/azurite-blob").exists():
        shell.run("npm", "--prefix", TARGET / "azurite", "install", "--ignore-scripts", "--silent", "azurite@3.38.0")


def staging(shell: Shell) -> None:
    """SeaweedFS, and the server of the last release."""
    s3_server(shell)
    released_server(shell)


def kubernetes(shell: Shell) -> None:
    """Helm, and the servers of a control plane."""
    from_conda_forge(shell, "helm", "kubernetes-helm=4.2", "helm")
    from_conda_forge(shell, "etcd", "etcd=3.4", "etcd")
    from_conda_forge(shell, "kubernetes", "kubernetes-server=1.34", "kube-apiserver")


def from_conda_forge(shell: Shell, folder: str, packages: str, program: str) -> Path:
    """Installs packages, with spaces between them, into a folder of `target`. Returns the path of the program."""
    path = TARGET / folder / "bin" / program
    if not path.exists():
        channel = ("--override-channels", "--channel", "conda-forge")
        shell.run("micromamba", "create", "--yes", "--quiet", "--prefix", TARGET / folder, *channel, *packages.split())
    return path


def dev_programs(shell: Shell, *names: str) -> None:
    """Builds these programs with overflow checks. They share every library with `cargo test`."""
    shell.run("cargo", "build", "--locked", *ALL_BUT_BENCH, *(f"--bin={name}" for name in names))


def dev_bench(shell: Shell) -> None:
    """The load generator, with overflow checks."""
    shell.run("cargo", "build", "--locked", *BENCH)


def release_programs(shell: Shell) -> None:
    """The server as `cargo build --release` builds it, the race with its reference server, and the load generator."""
    for chosen in ((*ALL_BUT_BENCH, "--bin=chronik-server", "--bin=chronik-race", "--bin=chronik-reference"), BENCH):
        shell.run("cargo", "build", "--locked", "--release", *chosen)


def packages(shell: Shell) -> None:
    """The static server in target/static, and its packages in target/packages."""
    # `--version` then names the commit that was last compiled, so that a new commit alone does not repeat the LTO.
    shell.run("env", "SOURCE_COMMIT=", "deploy/packages/build")


def installed_by_cargo(shell: Shell) -> None:
    """`cargo install` from this repository's git URL into target/installed, once for each commit of Rust sources."""
    folders = ("client", "commands", "core", "features", "server", "shell", "system")
    last = ("git", "log", "-1", "--format=%H", "--", "Cargo.toml", "Cargo.lock", *folders)
    commit = subprocess.run(last, capture_output=True, text=True, check=False).stdout.strip()
    if not commit:
        raise Failed("cargo install --git needs a clone, and these sources have no history")
    source = ("--git", REPOSITORY.as_uri(), "--rev", commit, "chronik-server")
    # All other tests run on a release build, so this one need not be.
    install = ("cargo", "install", "--locked", "--debug", f"--root={TARGET}/installed")
    shell.run("env", "-u", "SOURCE_COMMIT", *install, *source)


def image_base(shell: Shell) -> None:
    """A minimal Debian in target/image-base.tar, from which Podman builds the image. Only root can make it."""
    base = TARGET / "image-base.tar"
    if base.exists() or os.geteuid() != 0 or not shutil.which("debootstrap"):
        return
    with tempfile.TemporaryDirectory(dir=TARGET) as folder:
        shell.run("debootstrap", "--variant=minbase", "bookworm", f"{folder}/root")
        shell.run("tar", "-C", f"{folder}/root", "--exclude=*.deb", "-cf", f"{folder}/base.tar", ".")
        Path(folder, "base.tar").rename(base)


def everything_to_install(shell: Shell) -> None:
    """All ways in which users get the server."""
    packages(shell)
    installed_by_cargo(shell)
    image_base(shell)


def released_server_path() -> Path:
    """Where the server of the last release is kept, unless CHRONIK_OLD_SERVER names a built one."""
    return Path(os.environ.get(OLD_SERVER) or TARGET / "released" / _released_commit() / "chronik-server")


def released_server(shell: Shell) -> None:
    """Builds it once from the history. Only the program is kept."""
    path, commit = released_server_path(), _released_commit()
    if path.is_file():
        return
    if os.environ.get(OLD_SERVER):
        raise Failed(f"{OLD_SERVER} names {path}, which is no file")
    path.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=path.parent) as name:
        source = Path(name)
        try:
            shell.run("git", "archive", f"--output={source}/source.tar", commit)
        except Failed as error:
            raise Failed(f"the history lacks {commit}: run `git fetch --unshallow`, or set {OLD_SERVER}") from error
        shell.run("tar", "-xf", source / "source.tar", "-C", source)
        places = (f"--manifest-path={source}/Cargo.toml", f"--target-dir={source}/target")
        settings = ("CARGO_PROFILE_DEV_DEBUG=0", "CARGO_INCREMENTAL=0", f"SOURCE_COMMIT={commit[:12]}")
        shell.run("env", *settings, "cargo", "build", "--locked", "--bin=chronik-server", *places)
        (source / "target/debug/chronik-server").rename(path)


def _jars(shell: Shell, project: str, folder: Path, *arguments: str) -> None:
    """Fills the folder anew if the project's pom.xml has changed, so that no jar of another version stays."""
    pom, stamp = REPOSITORY / "tests" / project / "pom.xml", folder / "pom.xml"
    if not (stamp.exists() and filecmp.cmp(pom, stamp, shallow=False)):
        if folder.exists():
            shutil.rmtree(folder)
        shell.run("mvn", "--quiet", "--batch-mode", "-f", pom, *arguments, "package")
        shutil.copy(pom, stamp)


def _released_commit() -> str:
    lines = (REPOSITORY / "tests/released.txt").read_text().splitlines()
    return next(line.split()[0] for line in reversed(lines) if line.endswith(f" {OLDEST_LEVEL}"))

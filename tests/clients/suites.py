"""The client suites: one folder per client with an executable `run`, each driven against a broker of its own.

A suite is a program in the client's own language. It finds its broker and its orders in the environment

    BOOTSTRAP   host:port of the broker, or of several with commas between
    NODES       how many brokers there are; topics get a replica on each
    CONTROL     URL of the control server: POST /restart, /stop and /start (see clients/control.py)
    PROFILE     short or full
    PREFIX      what its topics and groups begin with
    TMPDIR      a folder of this run alone
    SECURITY_*  how to connect and log in, for a secured broker: the fields of `Security`

and prints one JSON object per line: first the client and its version, then one per check.

    {"client": "franz-go", "version": "1.2.3"}
    {"check": "produce-zstd", "result": "pass", "seconds": 1.2, "detail": ""}

`run --build` only builds, `run CHECK...` makes only these checks.
A build has pinned versions and a lock file, and goes to target/clients/<suite>. Exit code 3 means that the toolchain is
missing, which skips the suite. A suite that ran to its end exits with 0, also with failed checks.

A client reports every check that is listed here; clients/program/checks.py shows what each demands. The detail is the
reason of a `fail` or `skip`, and all other output goes to stderr. A skip says what the client lacks, and fails unless
clients/skips.py lists it. Suites of tools have checks of other names.

SECURITY_* also applies to `run --build`, and a suite expects a secured broker to have an authorizer. kcat, kafka_go,
rdkafka and confluent_kafka_javascript take no token. The last two need the headers of OpenSSL for TLS.

CHRONIK_PROFILE        short (default) or full
CHRONIK_SUITE_MINUTES  how long one suite may run, instead of the profile's limit
"""

import contextlib
import fcntl
import json
import os
import re
import signal
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path

import pytest

from clients import skips
from clients.control import ControlServer
from support.deadline import Deadline
from support.harness import PEER, REPOSITORY, Broker, die_with_parent

SUITES_FOLDER = REPOSITORY / "tests/clients"
RESULTS_FOLDER = REPOSITORY / "target/compatibility"
PROFILE = os.environ.get("CHRONIK_PROFILE", "short")

BUILD_DEADLINE_S = 900.0
RUN_DEADLINE_S = {"short": 300.0, "full": 900.0}
TOOLCHAIN_MISSING = 3
# How often the run looks whether the program ended, while it serves the control requests.
CONTROL_POLL_S = 0.1
CHECK_NAME = r"[a-z0-9][a-z0-9-]*"
PASS, FAIL, SKIP = "pass", "fail", "skip"

# What a suite of a client checks. Suites of tools have checks of other names instead.
CHECKS = (
    "create-topic",
    "produce-none",
    "produce-gzip",
    "produce-snappy",
    "produce-lz4",
    "produce-zstd",
    "round-trip",
    "consume-from-start",
    "consume-by-offset",
    "consume-by-time",
    "group-of-two",
    "group-resume-after-restart",
    "consumer-protocol",
    "admin-configs",
    "admin-partitions",
    "admin-delete-records",
    "admin-groups",
    "admin-offsets",
    "error-too-large",
    "error-unknown-topic",
    "error-bad-version",
    "error-fenced-member",
    "delete-and-recreate",
    "idempotent-producer",
    "transactions",
)
# One suite of each implementation of transactions that is in wide use makes these, too.
IN_DEPTH = ("transaction-fencing", "transaction-timeout", "transaction-offsets")
SUITES_IN_DEPTH = (
    "confluent_kafka_python",
    "franz_go",
    "java_2_8",
    "java_3_9",
    "java_4_3",
    "java_4_4",
    "librdkafka_old",
    "sarama",
)

# Rebalances that take seconds by default take a moment here; a topic that nobody created does not exist.
BROKER_PROPERTIES = {
    "auto.create.topics.enable": "false",
    "group.initial.rebalance.delay.ms": "300",
    "group.consumer.min.heartbeat.interval.ms": "500",
    "group.consumer.heartbeat.interval.ms": "500",
}


class ToolchainMissing(Exception):
    """The suite cannot be built on this machine."""


@dataclass(frozen=True)
class Security:
    """How a suite connects and logs in. It is told each field that is set, as SECURITY_<FIELD>."""

    # SSL, SASL_SSL or SASL_PLAINTEXT.
    protocol: str = ""
    # PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512 with user and password, OAUTHBEARER with a token.
    mechanism: str = ""
    user: str = ""
    password: str = ""
    token: str = ""
    # PEM files: whom the client trusts, and for mTLS who it is. The key is PKCS #8, not encrypted.
    ca: Path | None = None
    certificate: Path | None = None
    key: Path | None = None

    def environment(self) -> dict[str, str]:
        """That of this process, with no other security than this."""
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("SECURITY_")}
        return inherited | {f"SECURITY_{name.upper()}": str(value) for name, value in asdict(self).items() if value}


PLAIN_TEXT = Security()


@dataclass(frozen=True)
class Check:
    """What a suite reports about one check."""

    check: str
    result: str
    seconds: float
    detail: str


@dataclass
class Outcome:
    """One run of one suite."""

    suite: str
    client: str = ""
    version: str = ""
    profile: str = PROFILE
    seconds: float = 0.0
    # Why the run as a whole is no good; empty when the program ran to its end and kept to the form.
    problem: str = ""
    checks: list[Check] = field(default_factory=list)
    # Under a rolling restart: how often a node was restarted, and the failed attempts of checks that were repeated.
    restarts: int = 0
    repeated: list[Check] = field(default_factory=list)

    def of(self, check: str) -> Check | None:
        return next((one for one in self.checks if one.check == check), None)

    def of_a_client(self) -> bool:
        """Whether this is a client with the checks that all have, and not a tool with its own."""
        return any(one.check in CHECKS for one in self.checks)

    def count(self, result: str) -> int:
        return sum(one.result == result for one in self.checks)

    def summary(self) -> str:
        """How long it took, what came of it, and which client it was."""
        counts = ", ".join(f"{self.count(result)} {result}" for result in (PASS, FAIL, SKIP))
        return f"{self.seconds / 60:.1f} min, {counts}, {self.client} {self.version}"

    def save(self, kind: str = "") -> None:
        """Writes <kind>/<suite>.json."""
        path = results_folder() / kind / f"{self.suite}.json"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps(asdict(self), indent=1) + "\n")

    @classmethod
    def load(cls, path: Path) -> Outcome:
        found = json.loads(path.read_text())
        return cls(**found | {key: [Check(**one) for one in found.get(key, [])] for key in ("checks", "repeated")})


def results_folder() -> Path:
    """Where results of this peer and profile lie. Full runs of Chronik, of which the page is made, lie on top."""
    folder = RESULTS_FOLDER if PEER == "chronik" else RESULTS_FOLDER / PEER
    return folder if PROFILE == "full" else folder / PROFILE


def forget(suite: str, kind: str = "") -> None:
    """Removes what an earlier run saved, so that nobody takes it for the result of this one."""
    (results_folder() / kind / f"{suite}.json").unlink(missing_ok=True)


def names() -> list[str]:
    """The suites there are, in order of their names."""
    return sorted(path.parent.name for path in SUITES_FOLDER.glob("*/run") if os.access(path, os.X_OK))


def checks_of(suite: str) -> tuple[str, ...]:
    """What the suite of a client must report."""
    return CHECKS + IN_DEPTH if suite in SUITES_IN_DEPTH else CHECKS


def build(suite: str, security: Security = PLAIN_TEXT) -> None:
    """Lets the suite fetch and build what it needs, while no other does: builds share caches, and take all cores."""
    RESULTS_FOLDER.mkdir(parents=True, exist_ok=True)
    with (RESULTS_FOLDER / "building").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        result = subprocess.run(
            [str(SUITES_FOLDER / suite / "run"), "--build"],
            env=security.environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            timeout=BUILD_DEADLINE_S,
        )
    if result.returncode == TOOLCHAIN_MISSING:
        raise ToolchainMissing(result.stdout.strip()[-2_000:])
    if result.returncode != 0:
        raise RuntimeError(f"{suite}/run --build ended with {result.returncode}:\n{result.stdout[-4_000:]}")


def build_or_skip(suite: str, security: Security = PLAIN_TEXT) -> None:
    """For a test that needs the suite. Without its toolchain the test is skipped."""
    try:
        build(suite, security)
    except ToolchainMissing as missing:
        pytest.skip(f"toolchain missing: {missing}")


def judge(outcome: Outcome, subtests: pytest.Subtests, has_login: bool = False) -> None:
    """Reports every check as a result of its own. One that the suite has skipped fails, unless `skips` lists it."""
    lacks = skips.LACKS.get(outcome.suite, set()) | (skips.LACKS_WITH_LOGIN if has_login else set())
    for check in outcome.checks:
        with subtests.test(check.check):
            if check.result == SKIP:
                assert check.check in lacks, f"skipped, and not listed in clients/skips.py: {check.detail}"
                pytest.skip(f"{skips.CLIENT_LACKS}: {outcome.suite} {check.check}: {check.detail}")
            assert check.result == PASS, check.detail
    assert not outcome.problem, outcome.problem


def run(
    suite: str,
    broker: Broker,
    folder: Path,
    *,
    nodes: int = 1,
    only: Sequence[str] = (),
    restart: Callable[[], None] | None = None,
    security: Security = PLAIN_TEXT,
    bootstrap: str = "",
    namespace: str = "",
) -> Outcome:
    """Runs a built suite, or `only` some of its checks, against a started broker or cluster.

    The calling thread serves the control requests. It must be the main thread, unless `restart` takes a kill's place.
    `bootstrap` names another listener than the broker's first. All names of topics and groups begin with `namespace`.
    """
    outcome, bootstrap = Outcome(suite), bootstrap or broker.bootstrap
    prefix = f"{namespace}{suite.replace('_', '-')}-{uuid.uuid4().hex[:6]}-"
    limit = float(os.environ.get("CHRONIK_SUITE_MINUTES", RUN_DEADLINE_S[PROFILE] / 60)) * 60
    began = time.monotonic()
    with ControlServer(broker, restart) as control:
        environment = security.environment() | {
            "BOOTSTRAP": bootstrap,
            "NODES": str(nodes),
            "CONTROL": control.url,
            "PROFILE": PROFILE,
            "PREFIX": prefix,
            "TMPDIR": str(folder),
        }
        code = _run_program([str(SUITES_FOLDER / suite / "run"), *only], folder, environment, control, Deadline(limit))
    outcome.seconds = round(time.monotonic() - began, 1)

    report = (folder / "stdout").read_text(errors="replace")
    problems = _read_report(outcome, report, replace={prefix: "", bootstrap: "BROKER"}) + control.failures
    if code is None:
        problems.append(f"no end after {limit:g} s")
    elif code != 0:
        problems.append(f"ended with {code}")
    elif not (outcome.client and outcome.version and outcome.checks):
        problems.append("it did not say which client it is, or checked nothing")
    if only or outcome.of_a_client():
        missing = [check for check in only or checks_of(suite) if outcome.of(check) is None]
        outcome.checks += [Check(check, FAIL, 0.0, "not reported") for check in missing]
    outcome.problem = "; ".join(problems)
    if problems:
        outcome.problem += f"; its last words:\n{_tail(folder / 'stderr')}"
    return outcome


def _run_program(
    command: list[str], folder: Path, environment: dict[str, str], control: ControlServer, deadline: Deadline
) -> int | None:
    """The exit code, None for a program that had to be killed."""
    with (folder / "stdout").open("wb") as stdout, (folder / "stderr").open("wb") as stderr:
        program = subprocess.Popen(
            command,
            cwd=folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=stdout,
            stderr=stderr,
            start_new_session=True,
            preexec_fn=die_with_parent,
        )
    try:
        while program.poll() is None and not deadline.expired():
            control.serve_once(CONTROL_POLL_S)
        return program.poll()
    finally:
        # What the program started belongs to its process group and ends with it.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(program.pid, signal.SIGKILL)
        program.wait()


def _read_report(outcome: Outcome, text: str, replace: dict[str, str]) -> list[str]:
    """Fills in what the program said; what is wrong with its report."""
    problems = []
    for line in text.splitlines():
        try:
            _read_line(outcome, json.loads(line), replace)
        except (ValueError, KeyError, TypeError) as error:
            problems.append(f"not a line of the report: {line[:300]!r} ({error!r})")
    return problems


def _read_line(outcome: Outcome, line: dict, replace: dict[str, str]) -> None:
    if "client" in line:
        outcome.client, outcome.version = str(line["client"]), str(line["version"])
        return
    check = Check(line["check"], line["result"], float(line["seconds"]), _stable(str(line.get("detail", "")), replace))
    if not re.fullmatch(CHECK_NAME, check.check) or check.result not in (PASS, FAIL, SKIP) or outcome.of(check.check):
        raise ValueError("no name of a check, unknown result, or reported twice")
    if check.result != PASS and not check.detail:
        raise ValueError("no reason")
    outcome.checks.append(check)


def _stable(detail: str, replace: dict[str, str]) -> str:
    """A reason without what differs from run to run: the names and the address of this one."""
    for text, instead in replace.items():
        detail = detail.replace(text, instead)
    detail = re.sub(r"\b127\.0\.0\.1:\d+|\blocalhost:\d+", "BROKER", detail)
    detail = re.sub(r"\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b", "UUID", detail)
    return " ".join(detail.split())


def _tail(path: Path, lines: int = 30) -> str:
    return "\n".join(path.read_text(errors="replace").splitlines()[-lines:])


def saved(kind: str = "") -> Iterator[Outcome]:
    """The results of earlier runs, one per suite that has one."""
    for name in names():
        path = results_folder() / kind / f"{name}.json"
        if path.exists():
            yield Outcome.load(path)

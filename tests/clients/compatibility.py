"""Writes docs/reference/compatibility.md from the results: python -m clients.compatibility [--check | --rolling]

With --rolling only the part about three nodes is written, and otherwise only the rest.
With --check nothing is written: it fails when the committed page does not speak of exactly the suites there are.
"""

import re
import sys
from collections.abc import Iterable

from clients import rolling_page, suites
from clients.suites import CHECKS, FAIL, IN_DEPTH, PASS, SKIP, SUITES_IN_DEPTH, Outcome
from support.harness import REPOSITORY

PAGE = REPOSITORY / "docs/reference/compatibility.md"
MARKS = {PASS: "yes", FAIL: "**no**", SKIP: "-"}
# A table of more columns than this is hard to read.
COLUMNS = 6

HEAD = """# Compatibility

<!-- Written by tests/run --long clients --full. Do not edit. -->

This page lists the Kafka clients and tools that are tested against Chronik, and the result of each check. Find your
client in the [summary](#summary).

Each client has a test suite in its own language. The suite gets a broker with an empty data directory, and kills and
restarts it between checks. The same suites also run against Apache Kafka, which shows that they expect Kafka's
behaviour.

In the tables, *yes* means passed and **no** means failed. *-* means not run,
[for a reason](#what-failed-or-was-not-run-and-why) such as a feature that the client lacks.

[Share groups](../use/queues.md) have tests of their own, on one node and on three: Java 4.4.0, confluent-kafka,
the tests that come with franz-go, and Kafka's share tools. `tests/run --long queues` runs them.

## Frameworks

`tests/run --long ecosystem` runs these on three nodes: in plain text, and with TLS, authentication and ACLs.

| Program | Test | What it shows |
| --- | --- | --- |
| Flink 1.20.3 and 2.2.1 | `test_flink.py` | Sums arrive exactly once, through a job's crash and killed nodes. |
| Spark 4.3.0 | `test_spark.py` | Time ranges are exact. A stream survives killed nodes and added partitions. |
| Debezium 3.7.1, PostgreSQL | `test_debezium.py` | Changes arrive exactly once, through kills and `ALTER TABLE`. |
| Spring for Apache Kafka 4.2.0 | `test_spring.py` | Retry topics, rollbacks and share listeners work. |
"""


def render(outcomes: Iterable[Outcome]) -> str:
    """The page of these results."""
    found = sorted(outcomes, key=lambda one: one.suite)
    clients = [one for one in found if one.of_a_client()]
    parts = [HEAD, "## Summary\n", _summary(found)]
    if clients:
        parts.append("## Checks by client\n")
        parts += [_matrix(clients[first : first + COLUMNS], CHECKS) for first in range(0, len(clients), COLUMNS)]
    if in_depth := [one for one in clients if one.suite in SUITES_IN_DEPTH]:
        parts += ["## Transactions in depth\n", _matrix(in_depth, IN_DEPTH)]
    parts += [_own_checks(one) for one in found if not one.of_a_client()]
    parts.append("## What failed or was not run, and why\n")
    parts += [_reasons(one) for one in found]
    return "\n".join(part for part in parts if part)


def suites_on_the_page(page: str) -> list[str]:
    """The suites of the page's summary."""
    return sorted(re.findall(r"^\| `(\w+)` \|", page, re.MULTILINE))


def check(page: str) -> None:
    """Raises when the page does not speak of exactly the suites there are."""
    on_page, there = set(suites_on_the_page(page)), set(suites.names())
    if on_page != there:
        missing, gone = sorted(there - on_page), sorted(on_page - there)
        raise ValueError(f"{PAGE.name} lacks {missing} and has {gone} too many; run tests/run --long clients --full")


def _summary(outcomes: list[Outcome]) -> str:
    rows = ["| Suite | Client | Version | Passed | Failed | Not run |", "| --- | --- | --- | --- | --- | --- |"]
    for one in outcomes:
        counts = " | ".join(str(one.count(result)) for result in (PASS, FAIL, SKIP))
        rows.append(f"| `{one.suite}` | {one.client} | {one.version} | {counts} |")
    return "\n".join(rows) + "\n"


def _matrix(outcomes: list[Outcome], checks: Iterable[str]) -> str:
    rows = [
        "| Check | " + " | ".join(f"{one.client} {one.version}" for one in outcomes) + " |",
        "| --- |" + " --- |" * len(outcomes),
    ]
    for name in checks:
        results = (one.of(name) for one in outcomes)
        rows.append(f"| {name} | " + " | ".join(MARKS[one.result] if one else MARKS[FAIL] for one in results) + " |")
    return "\n".join(rows) + "\n"


def _own_checks(outcome: Outcome) -> str:
    rows = [f"## {outcome.client} {outcome.version}\n", "| Check | Result |", "| --- | --- |"]
    rows += [f"| {one.check} | {MARKS[one.result]} |" for one in outcome.checks]
    return "\n".join(rows) + "\n"


def _reasons(outcome: Outcome) -> str:
    skipped = [one for one in outcome.checks if one.result == SKIP]
    lines = [f"- {one.check} (not run): {_text(one.detail)}" for one in skipped]
    lines += [f"- {one.check} (failed): {_text(one.detail)}" for one in outcome.checks if one.result == FAIL]
    if outcome.problem:
        lines.append(f"- the suite as a whole: {_text(outcome.problem.splitlines()[0])}")
    return "\n".join([f"### {outcome.suite}\n", *lines]) + "\n" if lines else ""


def _text(reason: str) -> str:
    """A reason as text of the page, where it must not become markup."""
    return re.sub(r"([<>|*_`\[\]])", r"\\\1", reason)


def main(arguments: list[str]) -> int:
    if arguments == ["--check"]:
        check(PAGE.read_text())
        return 0
    is_rolling = arguments == ["--rolling"]
    outcomes = list(suites.saved(rolling_page.RESULTS if is_rolling else ""))
    missing = sorted(set(suites.names()) - {one.suite for one in outcomes})
    short = sorted(one.suite for one in outcomes if one.profile != "full")
    if (arguments and not is_rolling) or missing or short:
        lacking = [*missing, *short]
        print(f"the page needs a full run of every suite; there is none of: {lacking}", file=sys.stderr)
        return 1
    old = PAGE.read_text()
    PAGE.write_text(rolling_page.write(old, outcomes) if is_rolling else rolling_page.carry_over(old, render(outcomes)))
    print(f"wrote {PAGE.relative_to(REPOSITORY)}")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

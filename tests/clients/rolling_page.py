"""The part of docs/reference/compatibility.md about three nodes: the summary's last column, and the last section."""

import re

from clients.suites import FAIL, PASS, Outcome
from clients.unretried import UNRETRIED

# The folder of these results, below that of a single broker.
RESULTS = "rolling"
TITLE = "Three nodes, rolling restart"
HEADING = f"\n## {TITLE}\n"
SUMMARY = re.compile(r"^\| Suite \|.*\n(?:\|.*\n)+", re.MULTILINE)
SINGLE_COLUMNS = 6
REASON_CHARACTERS = 200

INTRODUCTION = """
Each suite also runs against three nodes during a rolling restart. A node
[stops gracefully](../operate/cluster.md#stopping-a-node) and is down for a second. The next one stops when all replicas
are in sync and the preferred leaders are back. A node that has taken over a consumer group keeps it for 15 s, or until
it is empty, so that [a member that has left](../use/clients.md#limits) can expire.

These runs differ from those against a single broker:

- Topics have three replicas and `min.insync.replicas=2`. Lists of brokers and in-sync replicas may lack one node.
- A check that would kill its broker waits until each node has been restarted.
- Producers use `acks=all`. They are idempotent, except those of kafka-python 2.0, kafka-go and Sarama. With
  kafka-python 2.0 and in Go, `produce-*` looks for each record at its acknowledged offset, and allows duplicates.
- Java's members wait for their automatic commits before the next rebalance.
- Sarama's members keep the default of automatic commits, because the library does not retry an explicit one.
- `kafka-leader-election` and `kafka-reassign-partitions` are run again while they refuse because a node is down.
- kcat is run again if the leader changes while it queries an offset.
- Sarama retries admin, metadata, commit and rebalance requests 20 times. Its admin client refreshes metadata every
  200 ms, because it otherwise keeps trying a controller that refuses connections.
- confluent-kafka takes a new admin client for each call about groups, offsets or records, and asks again while a
  coordinator moves. An admin client of librdkafka 2.16 keeps outdated brokers, leaders and coordinators.
- KafkaJS's admin client has its default of 5 retries. Its consumer joins anew when a leader or coordinator moves, so
  one that commits nothing then seeks to its last position.
- kcat and the consumers of Sarama and of the rdkafka crate report a lost node and continue. That is not a failure.

Some libraries leave it to the application to retry when a leader has moved or a node is down. A check that fails in one
of the following ways is repeated up to three times. Any other error fails it. Three nodes of Apache Kafka show each
of these failures too.

| Library | What the application sees |
| --- | --- |
"""


def write(page: str, outcomes: list[Outcome]) -> str:
    """The page with these results in place of earlier ones."""
    section = INTRODUCTION + "".join(f"| {one.library} | {one.what} |\n" for one in UNRETRIED)
    incidents = "".join(line for one in outcomes for line in _incidents(one))
    section += (
        f"\nIn the last run of each suite:\n\n{incidents}"
        if incidents
        else "\nIn the last run of each suite no check failed or was repeated.\n"
    )
    return _put(page, {f"`{one.suite}`": _cell(one) for one in outcomes}, section)


def carry_over(old: str, new: str) -> str:
    """The new page with what the old one says of three nodes."""
    section = old.partition(HEADING)[2]
    return _put(new, {row[0]: row[-1] for row in _summary(old)}, section) if section else new


def _summary(page: str) -> list[list[str]]:
    return [line[2:-2].split(" | ") for line in SUMMARY.search(page)[0].splitlines()]


def _put(page: str, cells: dict[str, str], section: str) -> str:
    cells = cells | {"Suite": TITLE, "---": "---"}
    rows = ([*row[:SINGLE_COLUMNS], cells.get(row[0], "-")] for row in _summary(page))
    table = "".join(f"| {' | '.join(row)} |\n" for row in rows)
    return SUMMARY.sub(lambda _: table, page.partition(HEADING)[0], count=1) + HEADING + section


def _cell(outcome: Outcome) -> str:
    cell = f"{outcome.count(PASS)} passed"
    if outcome.repeated:
        cell += f" ({len({one.check for one in outcome.repeated})} repeated)"
    if outcome.count(FAIL):
        cell += f", **{outcome.count(FAIL)} failed**"
    if outcome.problem:
        cell += ", **broke off**"
    return f"{cell}; {outcome.restarts} restarts"


def _incidents(outcome: Outcome) -> list[str]:
    found = [(f"{one.check} (repeated)", one.detail) for one in outcome.repeated]
    found += [(f"{one.check} (failed)", one.detail) for one in outcome.checks if one.result == FAIL]
    found += [("the suite as a whole", line) for line in outcome.problem.splitlines()[:1]]
    return [f"- `{outcome.suite}`, {what}: `{why.replace('`', '')[:REASON_CHARACTERS]}`\n" for what, why in found]

"""`produce` and `consume` with batches that exceed a limit."""

import json

import pytest

from support.admin import create_topic
from support.commands import command, output_of
from support.harness import Broker

pytestmark = pytest.mark.chronik_only


@pytest.mark.parametrize(
    ("limit", "count", "flags"),
    [(2_000, 100, ""), (2_000, 3_000, ""), (65_536, 3_000, "--acks 1"), (500, 3_000, "-z zstd")],
)
def test_records_that_fit_are_written_in_order(broker: Broker, topic: str, limit: int, count: int, flags: str):
    create_topic(broker.bootstrap, topic, 3, {"max.message.bytes": str(limit)})
    given = [(str(n % 7), f"{n:0200}") for n in range(count)]
    lines = "".join(f"{key}:{value}\n" for key, value in given)
    output_of(broker.bootstrap, "produce", topic, "-K", ":", "-H", "from=here", *flags.split(), input=lines)
    printed = output_of(broker.bootstrap, "consume", topic, "-b", "-e", "-o", "json").splitlines()
    read = [(it["key"], it["value"]) for it in map(json.loads, printed)]
    assert sorted(read, key=lambda it: it[0]) == sorted(given)
    assert all(line.count('"here"') == 1 for line in printed)


def test_a_record_that_does_not_fit_ends_its_partition(broker: Broker, topic: str):
    create_topic(broker.bootstrap, topic, 1, {"max.message.bytes": "2000"})
    values = ["x" * 3_000 if n == 40 else f"{n:0100}" for n in range(1, 81)]
    said = command(broker.bootstrap, "produce", topic, input="\n".join(values), status=1).stderr
    assert "MESSAGE_TOO_LARGE" in said and ("lines 40 to" in said or "line 40;" in said), said
    assert output_of(broker.bootstrap, "consume", topic, "-b", "-e", "-f", "value").split() == values[:39]


def test_a_large_batch_does_not_wait_for_the_backlog_of_another_partition(broker: Broker, topic: str):
    create_topic(broker.bootstrap, topic, 2, {"max.message.bytes": "2000000"})
    output_of(broker.bootstrap, "produce", topic, "-p", 1, input="L" * 1_500_000)
    for _ in range(8):
        output_of(broker.bootstrap, "produce", topic, "-p", 0, input="s" * 600_000)
    printed = output_of(broker.bootstrap, "consume", topic, "-b", "-e", "-f", "value").split()
    firsts = [it[0] for it in printed]
    assert len(firsts) == 9 and firsts.index("L") <= 1

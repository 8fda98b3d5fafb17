"""Holds, a remembered table, and waiting and cancelled jobs that a release stored are as they were, and go on."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from queues.jobs import DELAY, finish, look
from queues.sharing import Member
from stored import stock_holds
from stored.stock_holds import BATCH_RECORDS, BATCHES, HELD, HELD_FROM, LEFT, ORDERS, UNHELD, WAITING, state, timers
from stored.test_stored_raise import upgrade
from support.admin import set_config
from support.deadline import watch
from support.logs import logs_of
from table.lakes import Lake, raw
from tiers.tools import NEWEST_LEVEL

VERSIONS = sorted(path.parent for path in Path(__file__).parent.glob("*/holds.json"))
RECORDS = BATCHES * BATCH_RECORDS

pytestmark = [pytest.mark.chronik_only, pytest.mark.kafka_tools]


@pytest.fixture
def home() -> Iterator[Path]:
    with stock_holds.home() as folder:
        yield folder


def assert_holds_last(lake: Lake) -> None:
    lake.broker.properties["log.retention.check.interval.ms"] = "200"
    lake.broker.restart()
    starts = lambda: [logs_of([lake.broker], topic)[0].start for topic in (UNHELD, HELD, ORDERS)]
    watch("retention up to the holds", starts, lambda it: it == [RECORDS, HELD_FROM, HELD_FROM])


def assert_table_goes_on(lake: Lake, stored: dict) -> None:
    set_config(lake.bootstrap, ORDERS, {"chronik.table.enable": "true"})
    assert not lake.settle(ORDERS)["missed_offsets"]
    table = lake.table(ORDERS)
    assert str(table.metadata.table_uuid) == stored["uuid"]
    assert [it[3] for it in raw(lake.rows(ORDERS))] == [b"v%d" % number for number in range(RECORDS)]
    rows = [table.scan(snapshot_id=it).to_arrow().num_rows for it in stored["snapshots"]]
    assert rows == list(range(BATCH_RECORDS, HELD_FROM + 1, BATCH_RECORDS))


def assert_jobs_go_on(lake: Lake) -> None:
    queue = timers(lake)
    member = Member(queue)
    assert finish(member, len(LEFT)) == LEFT
    look(member, len(WAITING))
    lake.run("config", "delete", "--group", queue.group, DELAY)
    assert finish(member, len(WAITING)) == WAITING
    queue.wait_drained()


@pytest.mark.parametrize("is_raised", [False, True], ids=["at-its-level", "raised"])
@pytest.mark.parametrize("version", VERSIONS, ids=lambda path: path.name)
def test_the_holds_and_jobs_of_a_release_are_as_they_were_and_go_on(
    home: Path, new_broker, version: Path, is_raised: bool
):
    expected = json.loads((version / "holds.json").read_text())
    subprocess.run(["tar", "xSf", version / "holds.tar.xz", "-C", home], check=True)
    lake = stock_holds.lake_of(new_broker())
    lake.broker.start()
    assert state(lake) == expected["state"]
    if is_raised:
        assert upgrade(lake.bootstrap, "--finalize") == (NEWEST_LEVEL, True)
    # What this version has written over it opens as well.
    lake.broker.kill9()
    lake.broker.start()
    assert state(lake) == expected["state"]
    assert_holds_last(lake)
    assert_table_goes_on(lake, expected["table"])
    assert_jobs_go_on(lake)

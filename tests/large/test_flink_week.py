"""A source with the transactional ids of one Flink job after a week is promoted with a pause of under a second."""

import time

import pytest

from large.filling import SCALE
from large.measuring import STEP_TIMEOUT_S, WITHIN, assert_lists, pause_ms
from support import flink_ids
from support.admin import create_topic
from support.commands import output_of
from support.proc import memory_mib

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone]

PARTITIONS = 50
JOURNAL = {"chronik.journal.bytes": str(128 << 20)}


def test_a_week_of_transactional_ids_is_promoted_within_a_second(start_broker, record_property):
    source, target, ids = start_broker(JOURNAL), start_broker(JOURNAL), flink_ids.names(round(970_000 * SCALE))
    create_topic(source.bootstrap, "orders", PARTITIONS)
    # Partitions forget a producer after a day.
    last_day = ids[len(ids) * 6 // 7 :]
    flink_ids.create(source.bootstrap, ids[: -len(last_day)])
    for partition in range(PARTITIONS):
        savepoint = last_day[partition::PARTITIONS]
        producers = flink_ids.create(source.bootstrap, savepoint, "orders", [partition])
    mirror = lambda *words: output_of(target.bootstrap, "mirror", *words, timeout_s=STEP_TIMEOUT_S)
    mirror("create", "old", "--from", source.bootstrap)
    mirror("status", "old", "--wait", WITHIN)

    began = time.monotonic()
    pause = pause_ms(mirror("promote", "old", "--all", "--within", WITHIN))

    peaks = f"peaks of {memory_mib(source.pid):.0f} MiB at the source and {memory_mib(target.pid):.0f} MiB here"
    print(figures := f"promoted in {time.monotonic() - began:.1f} s, {pause} ms fenced, {peaks}")
    record_property(f"{len(ids)} ids", figures)
    assert_lists(target.bootstrap, ids)
    flink_ids.commit_again(target.bootstrap, savepoint[-16:], producers[-16:])
    assert pause < 1_000

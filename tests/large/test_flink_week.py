"""A week of a Flink job fits into the memory limit that the Helm chart has by default, and moves within a second.

The job has 16 subtasks and a checkpoint every 10 s, and takes a new transactional id and producer for each. The ids
stay for a week. Partitions keep the producers for `producer.id.expiration.ms`, a day, so those of the last day write
to all 50 partitions here, and the earlier ones to one. That day passes on the server's clocks, because the ids fit only
if idle producers are forgotten early.
"""

import math
import re

import pytest

from large.filling import SCALE
from large.measuring import STEP_TIMEOUT_S, WITHIN, assert_lists, pause_ms
from support import flink_ids
from support.admin import create_topic
from support.cgroups import MIB, confine
from support.clocks import DAY_S, make_skippable, skip_time
from support.commands import json_of, output_of
from support.deadline import watch
from support.harness import REPOSITORY
from support.metrics import scrape, state_of, true_account
from support.proc import memory_mib

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone]

WEEK_IDS = 970_000
IDS = round(WEEK_IDS * SCALE)
PARTITIONS = 50
STEPS_OF_THE_DAY = 48


def test_a_week_of_flink_runs_restarts_and_moves_within_the_limit_of_the_chart(new_broker, record_property):
    values = (REPOSITORY / "deploy/helm/values.yaml").read_text()
    (limit_gib,) = re.findall(r"^  limits:\n    memory: (\d+)Gi$", values, re.MULTILINE)
    limit_mib = int(limit_gib) * 1_024
    broker, target = (new_broker(properties={"chronik.cores": "1"}) for _ in range(2))
    make_skippable(broker)
    for one in (broker, target):
        confine(one, limit_mib)
        one.start()
    budget_mib = scrape(broker)["chronik_memory_limit_bytes"] / MIB
    allowed_mib = budget_mib + (limit_mib - budget_mib) * IDS / WEEK_IDS
    create_topic(broker.bootstrap, "orders", PARTITIONS)
    names, day = flink_ids.names(IDS), IDS // 7
    first = flink_ids.create(broker.bootstrap, names[:-day], "orders", [0])[0]
    step = math.ceil(day / STEPS_OF_THE_DAY)
    for start in range(IDS - day, IDS, step):
        skip_time(broker, DAY_S // STEPS_OF_THE_DAY)
        flink_ids.create(broker.bootstrap, names[start : start + step], "orders", range(PARTITIONS))

    def check(when: str, *, has_gaps: bool = False) -> None:
        watch("all ids", lambda: state_of(broker, "transactional_ids"), lambda it: it == IDS)
        watch("the newest producers", lambda: state_of(broker, "producers"), lambda it: it >= step * PARTITIONS)
        told = scrape(broker)["chronik_memory_accounted_bytes"] / MIB
        accounted, held = (told, memory_mib(broker.pid, "VmRSS")) if has_gaps else true_account(broker)
        peak = memory_mib(broker.pid)
        record_property(when, f"peak {peak:.0f} MiB; {accounted:.0f} of {held:.0f} MiB are accounted for")
        assert peak < allowed_mib

    # The estimate leaves out the gaps between allocations, and forgotten producers leave many.
    check("after the week", has_gaps=True)
    assert 'ids like "orders-sink-*"' in output_of(broker.bootstrap, "doctor")
    assert json_of(broker.bootstrap, "transaction", "find-hanging") == []
    assert memory_mib(broker.pid) < allowed_mib
    broker.kill9()
    broker.start()
    check("after a kill")
    broker.restart()
    check("after a stop")
    assert flink_ids.create(broker.bootstrap, names[:1]) == [(first[0], first[1] + 1)]
    savepoint = flink_ids.names(flink_ids.SUBTASKS, first=IDS)
    producers = flink_ids.create(broker.bootstrap, savepoint, "orders", range(PARTITIONS))

    mirror = lambda *words: output_of(target.bootstrap, "mirror", *words, timeout_s=STEP_TIMEOUT_S)
    mirror("create", "old", "--from", broker.bootstrap)
    mirror("status", "old", "--wait", WITHIN)
    pause = pause_ms(mirror("promote", "old", "--all", "--within", WITHIN))

    peaks = [round(memory_mib(one.pid)) for one in (broker, target)]
    record_property("promotion", figures := f"{pause} ms fenced; peaks of source and target: {peaks} MiB")
    assert pause < 1_000 and max(peaks) < allowed_mib, figures
    assert_lists(target.bootstrap, names + savepoint)
    flink_ids.commit_again(target.bootstrap, savepoint, producers)

"""Nodes whose wall clocks are wrong."""

import json
import shutil
import signal
import time

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import NewTopic

from support.admin import commit, committed, create_topic
from support.clocks import DAY_S, make_adjustable, make_skippable, set_clock, skip_time
from support.clusters import Cluster
from support.commands import command
from support.deadline import PATIENCE_S, wait_until
from support.logs import logs_of
from support.nodes import Node
from support.producing import transactional, write_records
from support.reading import read_topic
from support.writer import Writer

pytestmark = pytest.mark.chronik_only

CHECK_S = 0.2


def in_time(records: list[dict]) -> list[dict]:
    """A record that is slower than a retention of a second would count from its arrival, by the latest clock."""
    return [it | {"timestamp": int(time.time() + 4) * 1_000} for it in records]


@pytest.mark.parametrize("days", [pytest.param(30, marks=pytest.mark.gate), -30])
def test_a_node_that_starts_with_a_wrong_clock_goes_by_the_others(cluster: Cluster, days: int):
    cluster.start({"log.retention.check.interval.ms": str(int(CHECK_S * 1_000))})
    cluster.create_topic("kept", 3)
    cluster.create_topic("stamped", 3, {"message.timestamp.type": "LogAppendTime"})
    cluster.create_topic("short", 3, {"retention.ms": "1000"})
    one_each = [{"value": "v", "partition": partition} for partition in range(3)]
    write_records(cluster.bootstrap, "kept", one_each)
    wrong = cluster.nodes[2]
    wrong.stop()
    make_adjustable(wrong)
    set_clock(wrong, days * DAY_S)
    wrong.start()
    for topic in ("kept", "stamped", "short"):
        cluster.wait_healed(topic)
        write_records(cluster.bootstrap, topic, one_each)

    # Each leader has then checked its retention. One whose time has leapt ahead expires nothing for an hour.
    is_empty = lambda: [log[:2] for log in logs_of(cluster.nodes, "short")].count((1, 1)) >= (3 if days > 0 else 2)
    wait_until("the records of a second to expire", PATIENCE_S / 3, is_empty)
    assert [log[:2] for log in logs_of(cluster.nodes, "kept")] == [(0, 2)] * 3
    stamps = [it.timestamp()[1] / 1_000 for it in read_topic(cluster.bootstrap, "stamped", 3)]
    assert len(stamps) == 3 and all(abs(it - time.time()) < PATIENCE_S for it in stamps), stamps
    wrong.wait_for_line("this node's clock is", "ahead of" if days > 0 else "behind")
    findings = json.loads(command(cluster.bootstrap, "doctor", "--output=json").stdout)
    assert any((it["check"], it["level"]) == ("clocks", "warning") for it in findings), findings


@pytest.mark.parametrize("days", [-3, 3])
def test_two_nodes_whose_clocks_differ_take_records_and_none_expires_early(cluster: Cluster, days: int):
    cluster.start({"log.retention.check.interval.ms": str(int(CHECK_S * 1_000))})
    one_day = {"retention.ms": str(DAY_S * 1_000)}
    cluster.create_topic("created", 3, one_day)
    cluster.create_topic("stamped", 3, one_day | {"message.timestamp.type": "LogAppendTime"})
    cluster.create_topic("short", 3, {"retention.ms": "1000"})
    one_each = [{"value": "v", "partition": partition} for partition in range(3)]
    write_records(cluster.bootstrap, "created", one_each)
    cluster.stop()
    right, wrong, _ = cluster.nodes
    make_adjustable(wrong)
    set_clock(wrong, days * DAY_S)
    two = Cluster([right, wrong]).start()
    for topic in ("created", "stamped", "short"):
        two.wait_in_sync(topic)
        write_records(two.bootstrap, topic, in_time(one_each))
    for node, other in [(right, wrong), (wrong, right)]:
        node.wait_for_line(f"the clocks of this node and of node {other.node_id} differ", timeout_s=5)
        assert "correct its clock" not in node.stderr()

    cluster.start()
    wrong.wait_for_line("correct its clock")
    cluster.stop()
    set_clock(wrong, 0)
    cluster.start()
    for topic in ("created", "stamped", "short"):
        cluster.wait_healed(topic)
    is_empty = lambda: [log[:2] for log in logs_of(cluster.nodes, "short")] == [(1, 1)] * 3
    wait_until("the records of a second to expire", PATIENCE_S, is_empty)
    assert [log[:2] for log in logs_of(cluster.nodes, "created")] == [(0, 2)] * 3
    assert [log[:2] for log in logs_of(cluster.nodes, "stamped")] == [(0, 1)] * 3
    assert "correct its clock" not in right.stderr()


def test_leaders_fail_over_between_nodes_whose_clocks_leap(cluster: Cluster):
    for node in cluster.nodes:
        make_adjustable(node)
    cluster.start()
    # As in Kafka, a leader refuses records that are more than an hour ahead of its clock.
    cluster.create_topic("t", 3, {"message.timestamp.after.max.ms": str(2**62), "retention.ms": "-1"})
    controller = cluster.controller()
    behind, ahead = cluster.others(controller)
    with Writer(cluster, "t") as writer:
        for node, years in [(controller, 1), (behind, -10), (ahead, 10)]:
            set_clock(node, years * 365 * DAY_S)
        writer.wait_for_progress()
        controller.kill9()
        writer.wait_for_progress()
        set_clock(controller, 0)
        controller.start()
    writer.check()
    year = lambda node: int(json.loads(node.tail(1))["timestamp"][:4])
    assert year(behind) < year(controller) < year(ahead), "the clocks did not leap"


def test_a_single_server_deletes_by_a_clock_that_has_leapt_only_when_that_is_confirmed(start_broker):
    broker = start_broker({"log.retention.check.interval.ms": str(int(CHECK_S * 1_000))})
    create_topic(broker.bootstrap, "kept")
    create_topic(broker.bootstrap, "short", config={"retention.ms": "1000"})
    write_records(broker.bootstrap, "kept", [{"value": "v"}])
    make_adjustable(broker)
    set_clock(broker, 30 * DAY_S)
    bounds = lambda topic: logs_of([broker], topic)[0][:2]

    # The second start does not take the time of the first for the truth.
    for count in (1, 2):
        broker.kill9()
        broker.start()
        write_records(broker.bootstrap, "short", in_time([{"value": "v"}]))
        wait_until("a check of retention", PATIENCE_S, lambda count=count: bounds("short") == (count, count))
        assert bounds("kept") == (0, 1)

    broker.wait_for_line("WARN", "would empty topics", "chronik.clock.confirmed.ms")
    assert "chronik.clock.confirmed.ms" in command(broker.bootstrap, "doctor").stdout
    confirmed = f"chronik.clock.confirmed.ms={int(time.time() + 30 * DAY_S) * 1_000}"
    command(broker.bootstrap, "config", "set", "--broker-default", confirmed, status=0)
    wait_until("the records to expire", PATIENCE_S, lambda: bounds("kept") == (1, 1))
    assert "chronik.clock.confirmed.ms" not in command(broker.bootstrap, "doctor").stdout


@pytest.mark.parametrize("state", ["offsets", "transactional ids"])
def test_a_leap_that_empties_no_topic_expires_nothing_of_a_coordinator_unconfirmed(start_broker, state: str):
    broker = start_broker({"offsets.retention.check.interval.ms": str(int(CHECK_S * 1_000))})
    create_topic(broker.bootstrap, "kept", config={"retention.ms": "-1"})
    if state == "offsets":
        commit(broker.bootstrap, "billing", [TopicPartition("kept", 0, 0)])
        is_kept = lambda: bool(committed(broker.bootstrap, "billing"))
    else:
        transactional(broker.bootstrap, "billing")
        is_kept = lambda: "billing" in command(broker.bootstrap, "transaction", "list", status=0).stdout
    make_adjustable(broker)
    set_clock(broker, 30 * DAY_S)
    broker.restart()
    time.sleep(10 * CHECK_S)
    wait_until("the coordinator to have it", PATIENCE_S, is_kept)

    confirmed = f"chronik.clock.confirmed.ms={int(time.time() + 30 * DAY_S) * 1_000}"
    command(broker.bootstrap, "config", "set", "--broker-default", confirmed, status=0)
    # The next look for idle ids is days away.
    broker.restart()
    wait_until("it to expire", PATIENCE_S, lambda: not is_kept())


@pytest.mark.parametrize("count", [3, 2])
def test_a_cluster_whose_clocks_have_all_leapt_deletes_only_when_that_is_confirmed(cluster: Cluster, count: int):
    cluster.start({"log.retention.check.interval.ms": str(int(CHECK_S * 1_000))})
    cluster.create_topic("kept", 3)
    write_records(cluster.bootstrap, "kept", [{"value": "v", "partition": it} for it in range(3)])
    cluster.kill9()
    # A node that stays away is live in the metadata at first, and has seen nothing.
    running = Cluster(cluster.nodes[:count])
    for node in running.nodes:
        make_adjustable(node)
        set_clock(node, 30 * DAY_S)
    running.start()
    for node in running.nodes:
        node.wait_for_line("WARN", "would empty topics", timeout_s=PATIENCE_S / 3)
    starts = lambda: [log.start for log in logs_of(running.nodes, "kept")]
    assert starts() == [0] * 3

    confirmed = f"chronik.clock.confirmed.ms={int(time.time() + 30 * DAY_S) * 1_000}"
    command(running.bootstrap, "config", "set", "--broker-default", confirmed, status=0)
    wait_until("the records to expire", PATIENCE_S, lambda: starts() == [1] * 3)


def test_a_node_that_was_away_for_long_needs_no_confirmation_if_others_ran_meanwhile(cluster: Cluster):
    for node in cluster.nodes:
        make_skippable(node)
    away = with_a_lone_record(cluster)
    away.stop()
    for node in cluster.nodes:
        skip_time(node, 8 * DAY_S)
    away.start()
    wait_until("the record to expire", PATIENCE_S, lambda: logs_of([away], "lone")[0].start == 1)
    assert "would empty topics" not in away.stderr()


def test_a_node_that_restarts_does_not_take_a_leap_of_running_nodes_for_its_absence(cluster: Cluster):
    for node in cluster.nodes:
        make_adjustable(node)
    away = with_a_lone_record(cluster)
    for node in cluster.nodes:
        set_clock(node, 8 * DAY_S)
    away.restart()
    away.wait_for_line("WARN", "would empty topics", timeout_s=PATIENCE_S / 3)
    assert logs_of([away], "lone")[0].start == 0


def test_a_leap_that_waits_for_the_operator_does_so_after_a_much_later_restart(cluster: Cluster):
    for node in cluster.nodes:
        make_skippable(node)
    away = with_a_lone_record(cluster)
    cluster.stop()
    for node in cluster.nodes:
        skip_time(node, 8 * DAY_S)
    Cluster(cluster.others(away)).start()
    # They then run for most of the retention, and for most of the leap's length.
    for node in cluster.nodes:
        skip_time(node, 6 * DAY_S)
    away.start()
    away.wait_for_line("WARN", "would empty topics", timeout_s=PATIENCE_S / 3)
    assert logs_of([away], "lone")[0].start == 0


def test_an_empty_node_counts_no_leap_that_waits_for_the_operator(cluster: Cluster):
    cluster.start({"log.retention.check.interval.ms": str(int(CHECK_S * 1_000))})
    cluster.create_topic("kept", 3)
    write_records(cluster.bootstrap, "kept", [{"value": "v", "partition": it} for it in range(3)])
    empty = cluster.others(cluster.controller())[0]
    empty.stop()
    shutil.rmtree(empty.data_dir)
    cluster.stop()
    for node in cluster.nodes:
        make_adjustable(node)
        set_clock(node, 30 * DAY_S)
    starts = lambda topic: [log.start for log in logs_of(cluster.nodes, topic)]

    cluster.start().wait_healed("kept")

    time.sleep(5 * CHECK_S)
    assert starts("kept") == [0] * 3
    empty.wait_for_line("WARN", "would empty topics", timeout_s=PATIENCE_S / 3)
    assert int((empty.data_dir / "expiry-time").read_text()) < time.time() * 1_000 + 60_000
    confirmed = f"chronik.clock.confirmed.ms={int(time.time() + 30 * DAY_S) * 1_000}"
    command(cluster.bootstrap, "config", "set", "--broker-default", confirmed, status=0)
    wait_until("the records to expire", PATIENCE_S, lambda: starts("kept") == [1] * 3)


def test_a_broker_whose_clock_leaps_without_a_controller_confirms_nothing(cluster: Cluster):
    for node in cluster.nodes:
        make_adjustable(node)
    away = with_a_lone_record(cluster)
    controller = cluster.controller()
    (stays,) = (it for it in cluster.others(controller) if it is not away)
    # It stays live in the metadata, and wins no election.
    stays.running_process.send_signal(signal.SIGSTOP)
    for node in (controller, away):
        node.kill9()
    for node in cluster.nodes:
        set_clock(node, 8 * DAY_S)
    try:
        Cluster([controller, away]).start()
    finally:
        stays.running_process.send_signal(signal.SIGCONT)
    for node in cluster.nodes:
        set_clock(node, 8 * DAY_S + 120)
    away.wait_for_line("WARN", "would empty topics", timeout_s=PATIENCE_S / 3)
    assert logs_of([away], "lone")[0].start == 0


def with_a_lone_record(cluster: Cluster) -> Node:
    """Starts the cluster, and returns the only node that has the topic `lone`."""
    cluster.start({"log.retention.check.interval.ms": str(int(CHECK_S * 1_000))})
    node = cluster.others(cluster.controller())[0]
    cluster.create(NewTopic("lone", 1, replica_assignment=[[node.node_id]]))
    write_records(cluster.bootstrap, "lone", [{"value": "v"}])
    return node

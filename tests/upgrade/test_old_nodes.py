"""What becomes of an old release beside a raised level, and of what it has stored."""

import signal
from pathlib import Path

import pytest

from cluster.members import quorum
from support.clusters import Cluster, partitions_of
from support.commands import command
from support.harness import SMALL_JOURNAL, server_binary
from tiers.tools import NEWEST_LEVEL
from upgrade.versions import (
    LATER_KEY,
    NEWEST_MARK,
    Release,
    install,
    knows_only,
    level,
    mark,
    refused_start,
    report,
    upgrade,
    wait_marked,
    wait_raisable,
    wait_refusal,
)

pytestmark = pytest.mark.chronik_only


def test_a_standalone_server_goes_back_until_its_level_is_raised(new_broker, release: Release):
    broker = new_broker(properties=SMALL_JOURNAL)
    for number, program in enumerate([release.program, server_binary(), release.program, server_binary()]):
        if broker.process:
            broker.kill9()
        install(broker, program)
        broker.start()
        assert command(broker.bootstrap, "topic", "create", f"t{number}").returncode == 0
    assert (level(broker.bootstrap), mark(broker)) == (release.level, release.mark)
    report(broker.bootstrap, "--finalize")
    broker.kill9()
    install(broker, release.program)
    assert NEWEST_MARK in refused_start(broker)
    install(broker, server_binary())
    broker.start()
    topics = command(broker.bootstrap, "topic", "list").stdout
    assert level(broker.bootstrap) == NEWEST_LEVEL and all(f"t{number}" in topics for number in range(4))


def test_a_setting_that_the_release_did_not_check_is_listed_and_may_block_the_raise(new_broker, old: Path):
    broker = new_broker(properties=SMALL_JOURNAL)

    def store(value: str) -> None:
        install(broker, old)
        broker.start()
        assert "no node knows chronik.version" in upgrade(broker.bootstrap, "--finalize").stderr
        stored = command(broker.bootstrap, "config", "set", "--broker-default", f"{LATER_KEY}={value}")
        assert stored.returncode == 0, stored
        install(broker, server_binary())
        broker.restart()

    store("maybe")
    wait_refusal(broker.bootstrap, f"the stored setting {LATER_KEY} of all brokers would be refused")
    broker.stop()
    store("false")
    assert report(broker.bootstrap, "--finalize", "--dry-run")["dormant_settings"] == [f"{LATER_KEY} of all brokers"]
    assert report(broker.bootstrap, "--finalize")["level"] == NEWEST_LEVEL


@pytest.mark.parametrize("place", [0, 2])
def test_a_cluster_with_an_old_founder_begins_at_its_level(cluster: Cluster, release: Release, place: int):
    founder = cluster.nodes[place]
    install(founder, release.program)
    cluster.start()
    cluster.create_topic("t")
    assert level(cluster.bootstrap) == release.level
    wait_refusal(cluster.bootstrap, *knows_only(founder.node_id, release.level))


def test_an_old_node_that_comes_later_is_not_admitted(cluster: Cluster, add_node, old: Path):
    cluster.start()
    known = cluster.nodes[0]
    late = add_node(4, known)
    install(late, old)
    late.spawn()
    cluster.controller().wait_for_line("node 4 runs a version that knows chronik.version 0")
    assert [set(members) for members in quorum(known)] == [{1, 2, 3}, set()]
    install(late, server_binary())
    late.restart()
    assert mark(late) == NEWEST_MARK


def test_a_node_of_the_last_release_that_comes_later_says_why_it_ends(
    cluster: Cluster, add_node, last_release: Release
):
    cluster.start()
    late = add_node(4, cluster.nodes[0])
    install(late, last_release.program)
    assert "start a later version" in refused_start(late)
    install(late, server_binary())
    late.start()
    assert mark(late) == NEWEST_MARK


def test_a_node_that_goes_back_between_its_claim_and_the_commit_leads_nothing(cluster: Cluster, old: Path):
    cluster.start({"chronik.version.initial": "0"})
    cluster.create_topic("t")
    controller = cluster.controller()
    *_, late = cluster.others(controller)
    wait_raisable(controller.bootstrap)
    # A process that stands still keeps its connections, and with them its claim.
    late.process.send_signal(signal.SIGSTOP)
    assert report(controller.bootstrap, "--finalize")["raised"]
    wait_marked(cluster.others(late))
    late.kill9()
    assert mark(late) == ""

    install(late, old)
    del late.properties["chronik.version.initial"]
    late.spawn()
    controller.wait_for_line(f"node {late.node_id} runs a version that knows chronik.version 0")
    cluster.wait_in_sync("t", cluster.others(late))
    late.kill9()
    install(late, server_binary())
    late.start()
    cluster.wait_in_sync("t")
    assert mark(late) == NEWEST_MARK and partitions_of(late, "t")

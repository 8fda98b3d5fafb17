"""Every client suite against three nodes that restart gracefully in turn."""

import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from clients import rolling_page, suites, unretried
from support import wire
from support.clusters import Cluster, metadata
from support.codes import NO_COORDINATOR
from support.deadline import PATIENCE_S, Deadline, wait_until, watch
from support.messages import ApiConnection
from support.nodes import Node

pytestmark = [pytest.mark.chronik_only, pytest.mark.slow]

# Long enough for clients to be refused, and to try again.
AWAY_S = 1.0
POLL_S = 0.2
REPETITIONS = 3
# The session timeout of the suites' members, which is 10 s, and the rebalance that follows.
EXPIRY_S = 15.0
# With the consumer protocol, the broker chooses that timeout.
SESSION = dict.fromkeys(("group.consumer.session.timeout.ms", "group.consumer.min.session.timeout.ms"), "10000")


class Rolling:
    """The main thread restarts nodes, as they end with the thread that started them. Another one runs the suite."""

    def __init__(self, cluster: Cluster):
        self.cluster = cluster
        self.restarts = 0
        # By node id: the groups that the node took over after its start, and when their absent members have expired.
        self.loaded: dict[int, tuple[set[str], Deadline]] = {}

    def restart(self, node: Node) -> None:
        self.wait_for_expiry(node)
        node.stop()
        time.sleep(AWAY_S)
        node.start()
        self.restarts += 1
        deadline = Deadline(PATIENCE_S)
        while unhealed := unhealed_partitions(node):
            deadline.check(f"full ISRs and preferred leaders of {unhealed}")
            time.sleep(POLL_S)
        self.loaded[node.node_id] = groups_with_members(node), Deadline(EXPIRY_S)

    def wait_for_expiry(self, node: Node) -> None:
        """Lets a coordinator keep its groups for one session timeout.

        As in Kafka, a new coordinator can load a member that has left, and gives it a whole session: librdkafka does
        not repeat a leave that gets NOT_COORDINATOR. With quicker moves that member would stay for ever.
        """
        groups, expiry = self.loaded.get(node.node_id, (set(), Deadline(0)))
        while not expiry.expired() and groups & groups_with_members(node):
            time.sleep(POLL_S)

    def wait_for_round(self) -> None:
        wanted = self.restarts + len(self.cluster.nodes)
        wait_until("a restart of every node", PATIENCE_S, lambda: self.restarts >= wanted)

    def run(self, suite: str, root: Path) -> suites.Outcome:
        def attempt(number: int, only: list[str]) -> suites.Outcome:
            folder, nodes = root / str(number), len(self.cluster.nodes)
            folder.mkdir()
            return suites.run(suite, self.cluster, folder, nodes=nodes, only=only, restart=self.wait_for_round)

        outcome = attempt(0, [])
        for number in range(1, REPETITIONS + 1):
            listed = [one for one in outcome.checks if unretried.is_listed(suite, one)]
            if outcome.problem or not listed:
                break
            again = attempt(number, [one.check for one in listed])
            outcome.checks = [again.of(one.check) if one in listed else one for one in outcome.checks]
            outcome.repeated += listed
            outcome.problem = again.problem
        outcome.restarts = self.restarts
        return outcome


def groups_with_members(node: Node) -> set[str]:
    """The consumer groups that the node coordinates, but for empty ones."""
    with ApiConnection(node.port, PATIENCE_S) as connection:
        ask = lambda: connection.ask("ListGroups", typesFilter=["classic", "consumer"])
        listed = watch("loaded groups", ask, lambda it: it["errorCode"] not in NO_COORDINATOR)
    assert listed["errorCode"] == 0, listed
    return {it["groupId"] for it in listed["groups"] if it["groupState"] != "Empty"}


def unhealed_partitions(node: Node) -> list[str]:
    with wire.Connection(node.port, PATIENCE_S) as connection:
        topics = metadata(connection).topics
    return [f"{name}-{index}" for name in topics for index, one in enumerate(topics[name]) if not one.is_healed()]


@pytest.mark.parametrize("suite", suites.names())
def test_suite(
    suite: str, cluster: Cluster, record_property, tmp_path_factory: pytest.TempPathFactory, subtests: pytest.Subtests
):
    suites.forget(suite, rolling_page.RESULTS)
    suites.build_or_skip(suite)
    cluster.start(suites.BROKER_PROPERTIES | SESSION)
    rolling, turns = Rolling(cluster), itertools.cycle(cluster.nodes)

    with ThreadPoolExecutor(1) as thread:
        running = thread.submit(rolling.run, suite, tmp_path_factory.mktemp(suite))
        while not running.done():
            rolling.restart(next(turns))

    outcome = running.result()
    outcome.save(rolling_page.RESULTS)
    record_property(suite, f"{outcome.summary()}, {outcome.restarts} restarts, {len(outcome.repeated)} repeated")
    suites.judge(outcome, subtests)

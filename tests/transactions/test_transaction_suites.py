"""The checks of transactions in all client suites, on one node and on three: tests/run --long transactions."""

import pytest

from clients import suites
from support.clusters import Cluster

OF_TOOLS = {
    "kafka_command_line": ["tools-transactions", "tools-transactions-abort", "tools-transaction-version"],
    "kafka_streams": ["streams-exactly-once"],
    # test_exactly_once.py has Connect.
    "kafka_connect": [],
}


def checks_of(suite: str) -> list[str]:
    return OF_TOOLS.get(suite, [one for one in suites.checks_of(suite) if one.startswith("transaction")])


# Two runs of a suite share its folder, so they must not overlap.
SUITES = [pytest.param(name, marks=pytest.mark.xdist_group(name)) for name in suites.names() if checks_of(name)]


@pytest.mark.parametrize("suite", SUITES)
def test_one_node(suite: str, start_broker, tmp_path, record_property, subtests: pytest.Subtests):
    suites.build_or_skip(suite)
    broker = start_broker(suites.BROKER_PROPERTIES)

    outcome = suites.run(suite, broker, tmp_path, only=checks_of(suite))
    record_property(f"{suite}, one node", outcome.summary())
    suites.judge(outcome, subtests)


@pytest.mark.chronik_only
@pytest.mark.parametrize("suite", SUITES)
def test_three_nodes(suite: str, cluster: Cluster, tmp_path, record_property, subtests: pytest.Subtests):
    def kill_all() -> None:
        cluster.kill9()
        cluster.start()

    suites.build_or_skip(suite)
    cluster.start(suites.BROKER_PROPERTIES)

    outcome = suites.run(suite, cluster, tmp_path, nodes=len(cluster.nodes), only=checks_of(suite), restart=kill_all)
    record_property(f"{suite}, three nodes", outcome.summary())
    suites.judge(outcome, subtests)

"""The checks of transactions in all client suites, on three nodes. `clients/test_suites.py` makes them on one."""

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


@pytest.mark.slow
@pytest.mark.chronik_only
@pytest.mark.parametrize("suite", [name for name in suites.names() if checks_of(name)])
def test_three_nodes(suite: str, cluster: Cluster, tmp_path, record_property, subtests: pytest.Subtests):
    def kill_all() -> None:
        cluster.kill9()
        cluster.start()

    suites.build_or_skip(suite)
    cluster.start(suites.BROKER_PROPERTIES)

    outcome = suites.run(suite, cluster, tmp_path, nodes=len(cluster.nodes), only=checks_of(suite), restart=kill_all)
    record_property(f"{suite}, three nodes", outcome.summary())
    suites.judge(outcome, subtests)

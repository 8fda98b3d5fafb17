"""Thousands of partitions, most of which are idle."""

import os

import pytest

from cluster.crowds import connect, create_topics, wait_in_sync, write_to_all
from support.clusters import Cluster

pytestmark = pytest.mark.chronik_only

PARTITIONS = int(os.environ.get("CHRONIK_PARTITIONS", "1000"))


def test_all_partitions_fail_over_and_the_killed_node_catches_up(cluster: Cluster):
    cluster.start()
    with connect(cluster.nodes[0]) as connection:
        create_topics(connection, ["t"], PARTITIONS)
    places = [("t", index) for index in range(PARTITIONS)]
    before = write_to_all(cluster, places)
    for victim in cluster.nodes[:2]:
        cluster.start()
        wait_in_sync(cluster, places)
        victim.kill9()
        after = write_to_all(cluster, places)
        assert [place for place in places if after[place] <= before[place]] == []
        before = after
    # A stop would sync every segment, which takes long on a busy disk.
    cluster.kill9()

"""A share group gets the records that take the offsets of lost ones."""

import pytest
from confluent_kafka.admin import NewTopic

from queues.jobs import finish, get
from queues.sharing import Member, Queue, try_fetch
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.exchange import error_codes
from support.harness import SMALL

pytestmark = pytest.mark.chronik_only


def test_a_reset_does_not_outlive_its_records(cluster: Cluster):
    cluster.start(SMALL)
    ahead, behind, _ = cluster.nodes
    config = {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"}
    cluster.create(NewTopic("jobs", 1, replica_assignment=[[1, 2]], config=config))
    cluster.wait_in_sync("jobs", [ahead, behind])
    queue = Queue(cluster.bootstrap, "jobs")
    Member(queue).leave()
    queue.produce(2)
    behind.stop()
    cluster.wait_in_sync("jobs", [ahead])
    queue.produce(10)
    topics = [{"topicName": "jobs", "partitions": [{"partitionIndex": 0, "startOffset": 12}]}]
    answer = queue.ask("AlterShareGroupOffsets", queue.coordinator, groupId=queue.group, topics=topics)
    assert not any(error_codes(answer))
    ahead.kill9()
    behind.start()
    cluster.wait_in_sync("jobs", [behind])

    assert queue.produce(11) == 2

    member = Member(queue)
    assert sorted(wait_until("jobs", PATIENCE_S, lambda: try_fetch(member, 500))) == list(range(2, 13))


def test_a_group_gets_the_records_that_a_second_unclean_election_brings_back(cluster: Cluster):
    cluster.start(SMALL)
    first, second, _ = cluster.nodes
    config = {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"}
    cluster.create(NewTopic("jobs", 1, replica_assignment=[[1, 2]], config=config))
    cluster.wait_in_sync("jobs", [first, second])
    queue = Queue(cluster.bootstrap, "jobs")
    queue.produce(2)
    member = Member(queue)
    assert finish(member, 2) == [0, 1]
    second.stop()
    cluster.wait_in_sync("jobs", [first])
    assert queue.produce(10) == 2
    first.kill9()
    second.start()
    cluster.wait_in_sync("jobs", [second])
    assert queue.produce(5) == 2 and finish(member, 5) == list(range(2, 7))

    second.kill9()
    first.start()
    cluster.wait_in_sync("jobs", [first])

    assert list(get(member)) == list(range(2, 12))

"""A last attempt travels alone, so that a bad job takes no good one with it."""

import pytest

from queues.conftest import QUICK
from queues.sharing import RELEASE, Member, Queue, commit, connect, take
from queues.test_share_java import Join, join, jvm  # noqa: F401
from queues.test_share_routes import held
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.routes import CALM, add_forwarding_listener

pytestmark = pytest.mark.chronik_only

LIMIT = "share.delivery.count.limit"


@pytest.mark.parametrize("limit", [2, 5])
def test_a_last_attempt_is_the_only_job_of_its_poll(servers: Cluster, topic: str, limit: int) -> None:
    queue = Queue(servers.bootstrap, topic, 6, {LIMIT: limit})
    written = queue.fill(1, 2)
    fail_all_but_once(queue, limit)
    with queue.consumer() as worker:
        while written:
            (last,) = take(worker)
            assert last.delivery_count() == limit and commit(worker, [last])
            written.remove((last.partition(), last.offset()))


@pytest.mark.alone
def test_java_gets_no_two_last_attempts_of_different_leaders_in_a_poll(
    three_nodes: Cluster,
    topic: str,
    join: Join,  # noqa: F811
) -> None:
    queue = Queue(three_nodes.bootstrap, topic, 3, {LIMIT: 3})
    written = queue.fill(1, 3)
    fail_all_but_once(queue, 3)
    member = join(queue)
    while written:
        (last,) = member.take()
        assert last.count == 3 and member.commit("ACCEPT", [last]) == []
        written.remove((last.partition, last.offset))


def test_a_forwarding_listener_puts_nothing_beside_a_last_attempt(cluster: Cluster) -> None:
    port = add_forwarding_listener(cluster.nodes[0])
    cluster.start(CALM | QUICK)
    queue = Queue(cluster.bootstrap, "t", 3, {LIMIT: 3})
    left = {(*record, 3) for record in queue.fill(1, 2)}
    fail_all_but_once(queue, 3)
    left |= {(*record, 1) for record in queue.fill(1, 20)}
    everywhere = [{"topicId": queue.topic_id, "partitions": [{"partitionIndex": index} for index in range(3)]}]
    member = Member(queue)
    member.connection = connect(port)

    def has_all() -> bool:
        new = held(member.ask("ShareFetch", topics=everywhere, maxRecords=9, shareAcquireMode=1, maxWaitMs=100))
        assert len(new) == 1 or all(count == 1 for *_place, count in new)
        left.difference_update(new)
        return not left

    wait_until("all records", PATIENCE_S, has_all)
    member.vanish()


def fail_all_but_once(queue: Queue, limit: int) -> None:
    """Leaves each record one attempt."""
    for partition in range(queue.partitions):
        member = Member(queue, partition)
        for attempt in range(1, limit):
            taken, count = member.take(), queue.offsets()[partition][1]
            while sum(one.last + 1 - one.first for one in taken) < count:
                taken += member.take()
            assert {one.count for one in taken} == {attempt}
            assert member.acknowledge((0, count - 1, RELEASE)) == 0
        member.leave()

"""Members of a share group behind a forwarding listener, and under a quota."""

import time

import pytest

from queues.conftest import QUICK
from queues.sharing import ACCEPT, CLOSE, RECORD_LIMIT, RENEW, Member, Queue, acquired, commit, connect, take
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.harness import HOST
from support.routes import CALM, add_forwarding_listener

pytestmark = pytest.mark.chronik_only


def held(answer: dict) -> set[tuple[int, int, int]]:
    """Partition, offset and delivery count of each acquired record."""
    rows = [row for topic in answer["responses"] for row in topic["partitions"]]
    ranges = [(row["partitionIndex"], *one.values()) for row in rows for one in row["acquiredRecords"]]
    return {(index, offset, count) for index, first, last, count in ranges for offset in range(first, last + 1)}


def test_members_reach_all_leaders_through_one_node(cluster: Cluster):
    port = add_forwarding_listener(cluster.nodes[0])
    cluster.start(CALM | QUICK)
    queue = Queue(cluster.bootstrap, "t", 3)
    assert len({queue.leader(index) for index in range(3)}) == 3
    written = queue.fill(2, 10)
    everywhere = [{"topicId": queue.topic_id, "partitions": [{"partitionIndex": index} for index in range(3)]}]

    def take_all(member: Member, count: int) -> None:
        member.connection, got = connect(port), set()

        def has_all() -> bool:
            limits = {"maxRecords": 2, "shareAcquireMode": RECORD_LIMIT, "maxWaitMs": 100}
            new = held(member.ask("ShareFetch", topics=everywhere, **limits))
            assert len(new) <= 2 and not new & got
            got.update(new)
            return len(got) == len(written)

        wait_until("all records", PATIENCE_S, has_all)
        assert got == {(*record, count) for record in written}

    # The end of the connection releases the records at each leader, and so does the end of the session.
    member = Member(queue)
    take_all(member, 1)
    member.vanish()
    take_all(member, 2)
    # Acknowledgements may come on another connection.
    fetching, member.connection = member.connection, connect(port)
    for member.partition in range(3):
        assert member.acknowledge((0, 19, RENEW)) == 0
    assert member.acknowledge(shareSessionEpoch=CLOSE, topics=[]) == 0

    with queue.consumer(bootstrap_servers=f"{HOST}:{port}") as consumer:
        done = set()
        while done != written:
            messages = take(consumer)
            assert {one.delivery_count() for one in messages} == {3}
            assert commit(consumer, messages)
            done |= {(one.partition(), one.offset()) for one in messages}
    queue.wait_drained()
    fetching.close()
    member.vanish()


def test_under_a_quota_every_record_is_delivered_once(one_node: Cluster, topic: str):
    queue = Queue(one_node.bootstrap, topic)
    for _ in range(13):
        queue.produce([b"x" * 1_000] * 10)
    entity = [{"entityType": "client-id", "entityName": "queues"}]
    ops = [{"key": "consumer_byte_rate", "value": 10_000.0, "remove": False}]
    assert not queue.ask("AlterClientQuotas", entries=[{"entity": entity, "ops": ops}])["entries"][0]["errorCode"]
    # The second member finds the account in debt while its own connection is still read.
    members, got, delays = [Member(queue), Member(queue)], [], []
    deadline = time.monotonic() + PATIENCE_S
    while len(got) < 130:
        assert time.monotonic() < deadline
        member = members[len(delays) % 2]
        answer = member.ask("ShareFetch", maxRecords=10, maxWaitMs=100)
        delays.append(answer["throttleTimeMs"])
        got += [(offset, one.count) for one in acquired(answer) for offset in range(one.first, one.last + 1)]
    assert got == [(offset, 1) for offset in range(130)] and max(delays) > 0
    assert member.acknowledge((120, 129, ACCEPT)) == 0

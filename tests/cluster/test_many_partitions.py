"""Thousands of partitions, most of which are idle."""

import os
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack

import pytest

from support import raw, wire
from support.clusters import Cluster, Partition, metadata
from support.codes import MOVING, UNDECIDED, final_code
from support.deadline import Deadline

pytestmark = pytest.mark.chronik_only

PARTITIONS = int(os.environ.get("CHRONIK_PARTITIONS", "1000"))
PATIENCE_S = 300
# What client libraries wait before they try again.
BACKOFF_S = 0.1
TOPIC_ALREADY_EXISTS = 36


def for_all(cluster: Cluster, what: str, attempt: Callable[[dict[int, Partition]], Iterable[int]]) -> None:
    """Calls `attempt` with the partitions that are left, until it has returned each of them as done."""
    deadline, left = Deadline(PATIENCE_S), set(range(PARTITIONS))

    def states() -> dict[int, Partition]:
        with wire.Connection(cluster.running()[0].port, PATIENCE_S) as connection:
            return {index: one for index, one in enumerate(metadata(connection).topics.get("t", [])) if index in left}

    while left := left - set(attempt(states())):
        deadline.check(f"{what}: {len(left)} are left, such as {min(left)}")
        time.sleep(BACKOFF_S)


def write_to_all(cluster: Cluster) -> dict[int, int]:
    """Returns when each partition has acknowledged a record with acks=all, with the offsets."""
    offsets: dict[int, int] = {}

    def attempt(left: dict[int, Partition]) -> dict[int, int]:
        asked, batch = [], raw.record_batch(bytes(256))
        with ExitStack() as stack:
            for node in cluster.running():
                if led := {index: batch for index, one in left.items() if one.leader == node.node_id}:
                    asked.append(stack.enter_context(wire.Connection(node.port, PATIENCE_S)))
                    asked[-1].sock.sendall(raw.produce_requests("t", led))
            for connection in asked:
                answers = raw.produced(connection.receive()[1])
                assert {error for error, _offset in answers.values()} <= {0, *MOVING}
                offsets.update({index: offset for index, (error, offset) in answers.items() if not error})
        return offsets

    for_all(cluster, "acknowledgements", attempt)
    return offsets


def test_all_partitions_fail_over_and_the_killed_node_catches_up(cluster: Cluster):
    cluster.start()
    with wire.Connection(cluster.nodes[0].port, PATIENCE_S) as connection:
        create = lambda: raw.create_topic(connection, "t", PARTITIONS, 3, PATIENCE_S * 1_000)
        assert final_code(create, PATIENCE_S, UNDECIDED) in (0, TOPIC_ALREADY_EXISTS)
    before = write_to_all(cluster)
    for victim in cluster.nodes[:2]:
        cluster.start()
        for_all(cluster, "three replicas in sync", lambda left: [it for it in left if len(left[it].isr) == 3])
        victim.kill9()
        after = write_to_all(cluster)
        assert [index for index in range(PARTITIONS) if after[index] <= before[index]] == []
        before = after
    # A stop would sync every segment, which takes long on a busy disk.
    cluster.kill9()

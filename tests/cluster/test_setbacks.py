"""A leader refuses a batch for a reason that passes at once, and the batches behind it find a gap."""

import pytest
from clusters import Cluster
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource
from nodes import PATIENCE_S
from writer import Writer

from clients import raw, wire
from clients.deadline import wait_until
from clients.reading import admin

pytestmark = pytest.mark.chronik_only

NOT_ENOUGH_REPLICAS, OUT_OF_ORDER_SEQUENCE_NUMBER = 19, 45
# Where a batch has its producer's epoch.
EPOCH = slice(51, 53)


@pytest.fixture
def set_min_isr(cluster: Cluster):
    """Leaves two replicas of `t` in sync, and gives the function that sets how many it needs."""
    cluster.start()
    cluster.create_topic("t", 1)
    gone = cluster.others(cluster.leader("t"))[0]
    gone.stop()
    cluster.wait_in_sync("t", cluster.others(gone))
    client = admin(cluster.leader("t").bootstrap)

    def change(count: int) -> None:
        entry = ConfigEntry("min.insync.replicas", str(count), incremental_operation=AlterConfigOpType.SET)
        (done,) = client.incremental_alter_configs([ConfigResource("topic", "t", incremental_configs=[entry])]).values()
        done.result(PATIENCE_S)

    return change


def test_a_gap_gets_the_error_that_caused_it_but_not_for_ever(cluster: Cluster, set_min_isr):
    def produce(connection: wire.Connection, sequence: int) -> int:
        connection.sock.sendall(raw.produce_request("t", 0, raw.record_batch(b"v", (7, 0, sequence))))
        return raw.produce_error(connection.receive()[1])

    port = cluster.leader("t").port
    with wire.Connection(port, PATIENCE_S) as refused, wire.Connection(port, PATIENCE_S) as other:

        def need(count: int, gap_error: int) -> None:
            def is_in_force() -> bool:
                with wire.Connection(port, PATIENCE_S) as new:
                    return produce(new, 9) == gap_error

            set_min_isr(count)
            wait_until(f"the leader to need {count} replicas", PATIENCE_S, is_in_force)

        assert produce(refused, 0) == 0
        need(3, NOT_ENOUGH_REPLICAS)
        assert produce(refused, 1) == NOT_ENOUGH_REPLICAS
        need(2, OUT_OF_ORDER_SEQUENCE_NUMBER)

        assert produce(other, 2) == OUT_OF_ORDER_SEQUENCE_NUMBER
        assert [produce(refused, 2) for _ in range(11)] == [NOT_ENOUGH_REPLICAS] * 10 + [OUT_OF_ORDER_SEQUENCE_NUMBER]
        assert [produce(refused, sequence) for sequence in (1, 2)] == [0, 0]


def test_librdkafka_keeps_its_epoch_while_the_leader_refuses_now_and_then(cluster: Cluster, set_min_isr):
    hasty = {"linger_ms": 0, "batch_num_messages": 2, "retry_backoff_ms": 1, "retry_backoff_max_ms": 1}
    with Writer(cluster, "t", **hasty) as writer:
        for _ in range(100):
            set_min_isr(3)
            set_min_isr(2)
    writer.assert_stored(cluster.read("t", len(writer.sent)))
    leader = cluster.leader("t")
    cluster.stop()
    assert {batch[EPOCH] for batch in leader.stored_batches("t", 0)} == {bytes(2)}

"""Batches that are too large for their topic."""

import os

import pytest

from support import raw, wire
from support.admin import create_topic
from support.batches import batch_of
from support.deadline import PATIENCE_S
from support.harness import Broker

pytestmark = pytest.mark.chronik_only

MIB = 1 << 20
MESSAGE_TOO_LARGE = 10


@pytest.mark.parametrize("is_repacked", [False, True])
def test_a_compacted_topic_refuses_a_batch_that_compaction_could_not_read(broker: Broker, topic: str, is_repacked):
    repacking = {"compression.type": "zstd", "max.message.bytes": str(80 * MIB)} if is_repacked else {}
    create_topic(broker.bootstrap, topic, 1, {"cleanup.policy": "compact"} | repacking)

    def code_for(mib: int) -> int:
        value = b"".join(os.urandom(2_000).ljust(MIB) for _ in range(mib))
        batch = batch_of([value], keys=(b"key",), compressed=not is_repacked)
        with wire.Connection(broker.port, PATIENCE_S) as connection:
            return raw.produce(connection, topic, 0, batch.encode())

    assert [code_for(65), code_for(20)] == [MESSAGE_TOO_LARGE, 0]

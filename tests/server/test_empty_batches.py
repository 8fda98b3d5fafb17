"""Consumers with an old Fetch are spared the batches that compaction has emptied."""

import pytest

from support import raw, wire
from support.admin import create_topic, set_config
from support.batches import base_offset, batch_of, describe
from support.deadline import PATIENCE_S, wait_until
from support.harness import SMALL_JOURNAL
from support.logs import WITH_EMPTY_BATCHES, fetch
from support.serving import BrokerFactory

pytestmark = [pytest.mark.gate, pytest.mark.chronik_only]

VERSION_OF_KAFKA_GO = 10


def test_an_old_fetch_skips_the_headers_of_leader_epochs(start_broker: BrokerFactory, topic: str) -> None:
    broker = start_broker(SMALL_JOURNAL | {"log.cleaner.backoff.ms": "50"})
    create_topic(broker.bootstrap, topic)

    def produce(key: bytes) -> None:
        with wire.Connection(broker.port, PATIENCE_S) as connection:
            assert raw.produce(connection, topic, 0, batch_of([b"value"], keys=(key,)).encode()) == 0

    # Each start begins a leader epoch.
    for key in (b"kept", b"replaced", b"replaced", b"replaced"):
        produce(key)
        broker.restart()
    set_config(broker.bootstrap, topic, {"cleanup.policy": "compact", "max.compaction.lag.ms": "1"})
    produce(b"rolls the segment")

    with wire.Connection(broker.port, PATIENCE_S) as connection:

        def record_counts() -> list[int]:
            _error, batches = fetch(connection, topic, 0, 0, WITH_EMPTY_BATCHES)
            return [it["count"] for it in describe(b"".join(batches)) or []]

        def offsets_from(offset: int) -> list[int]:
            return [base_offset(it) for it in fetch(connection, topic, 0, offset, VERSION_OF_KAFKA_GO)[1]]

        # This read checks the batches, so later ones could send them straight from the file.
        wait_until("the compaction", PATIENCE_S, lambda: record_counts() == [1, 0, 0, 1])
        assert offsets_from(0) == [0, 3]
        assert offsets_from(1) == [3]

"""A client that no retry helps is named in the log, once, with the remedy."""

import struct

import pytest

from support import wire
from support.deadline import PATIENCE_S
from support.harness import Broker

pytestmark = pytest.mark.chronik_only

PRODUCE, FETCH, INIT_PRODUCER_ID = 0, 1, 22
HOUR_MS = 3_600_000


@pytest.mark.parametrize(
    ("api", "body", "remedy"),
    [
        (PRODUCE, struct.pack(">hii", 1, 1_000, 0), "Produce version 3"),
        (FETCH, struct.pack(">iiii", -1, 0, 0, 0), "Fetch version 4"),
        (INIT_PRODUCER_ID, wire.string("sink") + struct.pack(">i", HOUR_MS), "transaction.max.timeout.ms"),
    ],
    ids=["old-records", "old-fetch", "long-transaction"],
)
def test_the_log_names_the_client_and_the_remedy(broker: Broker, api: int, body: bytes, remedy: str) -> None:
    with wire.Connection(broker.port, PATIENCE_S) as connection:
        for _ in range(20):
            connection.call(api, 0, body)
    assert len(broker.wait_for_line("client refused", wire.CLIENT_ID, "127.0.0.1", remedy, timeout_s=20)) == 1

"""Idempotent and transactional producers, compaction, kills, a move and switches, beside an unreliable store."""

import os
import random
import time
from collections.abc import Callable
from contextlib import ExitStack

import pytest
from confluent_kafka import KafkaException

from remote.fake_s3 import sound
from staging.buckets import serve_bucket
from staging.loads import RackReader, RackWriter
from staging.network import RACKS
from staging.racks import KEY, STAGED, Racks, in_turn, new_racks
from support.admin import set_config
from support.deadline import PATIENCE_S, wait_until, watch
from support.producing import DURABLE, transactional
from support.reading import assert_same, read_topic
from support.requests import ask
from support.routes import call
from support.threads import Working

pytestmark = [pytest.mark.slow, pytest.mark.kafka_tools, pytest.mark.chronik_only]

COMPACTED = {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01"}
ACCOUNTS, RECORDS = 20, 30
# The full profile waits so long for the objects that the faults have left.
IS_FULL, SWEPT_S = os.environ.get("CHRONIK_PROFILE") == "full", 25 * 60


class Transactions:
    """Each has records for all partitions of `transfers`, and new balances for `accounts`. A quarter is aborted."""

    def __init__(self, racks: Racks, rack: str):
        self.rack, self.count = rack, 0
        # The values of those that were committed.
        self.transfers: list[list[bytes]] = [[], [], []]
        self.accounts: dict[bytes, bytes] = {}
        self._chance = random.Random(rack)
        self._producer = transactional(racks.bootstrap, rack, DURABLE | racks.client(rack) | {"message.timeout.ms": 0})

    def step(self) -> None:
        named = lambda number: f"{self.rack} {self.count} {number} ".encode() * 200
        transfers = [named(it) for it in range(RECORDS)]
        accounts = {f"{self.rack}{it}".encode(): named(it) for it in self._chance.sample(range(ACCOUNTS), 5)}
        self._producer.begin_transaction()
        for number, value in enumerate(transfers):
            self._producer.produce("transfers", value, self.rack, number % 3)
        for key, value in accounts.items():
            self._producer.produce("accounts", value, key)
        assert self._producer.flush(PATIENCE_S) == 0
        if self._chance.random() < 0.25:
            self._producer.abort_transaction(PATIENCE_S)
        elif self._commit():
            for number, values in enumerate(self.transfers):
                values += transfers[number::3]
            self.accounts |= accounts
        self.count += 1

    def _commit(self) -> bool:
        try:
            self._producer.commit_transaction(PATIENCE_S)
        except KafkaException as failure:
            if not failure.args[0].txn_requires_abort():
                raise
            self._producer.abort_transaction(PATIENCE_S)
            return False
        return True


def move(racks: Racks, topic: str, replicas: list[list[int]]) -> None:
    partitions = [{"partitionIndex": number, "replicas": it} for number, it in enumerate(replicas)]
    asked = ask("AlterPartitionReassignments", "", timeoutMs=30_000, topics=[{"name": topic, "partitions": partitions}])
    assert call(racks.nodes[0], asked)["errorCode"] == 0
    racks.wait_for(topic, "the move", lambda it: it.replicas in replicas and it.is_healed())


def assert_accounts(racks: Racks, rack: str, expected: dict[bytes, bytes]) -> None:
    """At the replica of this rack, which compacts its log by itself."""
    config = racks.client(rack)

    def latest() -> dict[bytes, bytes]:
        return {it.key(): it.value() for it in read_topic(racks.bootstrap, "accounts", 3, **config)}

    watch(f"the last balances in {rack}", latest, lambda it: it == expected)


def test_nothing_is_lost_doubled_torn_or_reordered(request: pytest.FixtureRequest, record_property: Callable):
    bucket = serve_bucket(request, is_real=True)
    settings = {
        "chronik.staging.linger.ms": "1000",
        "chronik.staging.timeout.ms": "2000",
        "log.cleaner.backoff.ms": "500",
    }
    racks = new_racks(request, settings | bucket.settings(), count=5).start()
    # The idempotent producer of each rack has a topic of that name.
    topics = [*RACKS, "transfers", "accounts"]
    for topic in topics:
        racks.create_on(topic, in_turn(3), STAGED | (COMPACTED if topic == "accounts" else {}))
    ledgers = [Transactions(racks, rack) for rack in RACKS]

    with ExitStack() as reading:
        readers = [reading.enter_context(RackReader(racks, it, 3, RACKS[n - 1])) for n, it in enumerate(RACKS)]
        of_transfers = reading.enter_context(RackReader(racks, "transfers", 3, "b"))
        with ExitStack() as writing:
            workers = [writing.enter_context(Working(it.step)) for it in ledgers]
            writers = [writing.enter_context(RackWriter(racks, it, it, rate=150)) for it in RACKS]

            def go_on(objects: int = 0) -> None:
                counts, reads = [it.count for it in ledgers], bucket.count("GET") + 2 * objects
                for writer in writers:
                    writer.wait_for_progress()
                for worker, ledger, count in zip(workers, ledgers, counts):
                    wait_until(
                        "a transaction", PATIENCE_S, lambda a=worker, b=ledger, c=count: a.check() or b.count > c
                    )
                wait_until("objects to be read", PATIENCE_S, lambda: bucket.count("GET") >= reads)

            def switch(value: str) -> None:
                for topic in topics:
                    set_config(racks.bootstrap, topic, {KEY: value})

            bucket.fault = bucket.unreliable(0.2, latest_s=2)
            go_on(15)
            for node in (racks.node(2), racks.node(1)):
                node.kill9()
                go_on(2)
                node.start()
                racks.wait_healed("a")
                go_on(4)
            switch("false")
            go_on()
            switch("true")
            go_on(4)
            for topic in ("a", "b", "transfers"):
                move(racks, topic, in_turn(3, (4, 5, 3)))
            go_on(6)
            bucket.fault = sound
            go_on(4)
            earlier = {it.name for it in bucket.requests}
            go_on(6)

        for writer, reader in zip(writers, readers):
            writer.assert_stored(reader.wait_for(len(writer.sent)))
        stored = of_transfers.wait_for(sum(len(values) for it in ledgers for values in it.transfers))
    for ledger in ledgers:
        for entries, expected in zip(stored, ledger.transfers):
            found = [it.value for it in entries if it.key == ledger.rack.encode()]
            assert_same(found, expected, f"the transfers of {ledger.rack}")
    for rack in RACKS:
        assert_accounts(racks, rack, {key: value for it in ledgers for key, value in it.accounts.items()})
    balances = sum(len(values) for it in ledgers for values in it.transfers) * 5 // RECORDS
    assert len(read_topic(racks.bootstrap, "accounts", 3)) < balances, "nothing was compacted"
    # What a killed node or a failed request has left goes with the controller's listings, which are ten minutes apart.
    watch("the objects of the calm time to go", lambda: set(bucket.names("staging/")) - earlier, lambda it: not it)
    if IS_FULL:
        left, since = bucket.names("staging/"), time.monotonic()
        assert left, "the faults have left no object"
        wait_until("all objects to go", SWEPT_S, lambda: not bucket.names("staging/"))
        record_property("the sweep", f"{len(left)} objects were left, and gone after {time.monotonic() - since:.0f} s")
    racks.stop_and_compare_all(*RACKS, "transfers")
    told = f"{sum(len(it.sent) for it in writers)} records, {sum(it.count for it in ledgers)} transactions"
    record_property("the ledger", f"{told}, {bucket.count('PUT')} PUTs, {bucket.count('GET')} GETs")

"""Transactions on three nodes, of which the coordinator and the leaders of partitions die."""

import os
import signal
from collections.abc import Iterator
from contextlib import closing

import pytest
from confluent_kafka.admin import NewTopic

from differential.scenarios.transacting import FIRST, SECOND
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.exchange import GROUP, error_codes
from support.requests import ask
from support.routes import CALM
from transactions.by_hand import COMPACTED, CONCURRENT_TRANSACTIONS, SMALL, Brokers, ByHand
from transactions.copying import Copier, Input

pytestmark = pytest.mark.chronik_only

STATES = "__transaction_state"
PARTITIONS = 3
REFUSED_FENCES = 50
# It takes a segment of its own.
FILLER = b"." * 3_000


@pytest.fixture
def brokers(cluster: Cluster) -> Iterator[Brokers]:
    """One partition of states, so that all transactions have the same coordinator."""
    cluster.start(SMALL | {"transaction.state.log.num.partitions": "1"})
    with closing(Brokers(cluster.nodes)) as made:
        made.coordinator("any"), made.coordinator("any", GROUP)
        cluster.wait_healed(STATES)
        yield made


@pytest.mark.gate
def test_a_new_coordinator_ends_what_was_prepared_and_keeps_what_was_open(cluster: Cluster, brokers: Brokers):
    """The only replica of one partition is away, so no marker reaches it."""
    coordinator = brokers.coordinator("any")
    away = cluster.others(coordinator)[0]
    cluster.create_topic("shared", 1)
    cluster.create(NewTopic("lonely", 1, replica_assignment=[[away.node_id]]))
    cases = [(dialect, commit) for dialect in (FIRST, SECOND) for commit in (True, False)]
    decided = [(ByHand(brokers, dialect, f"{dialect.protocol}-{commit}"), commit) for dialect, commit in cases]
    for one, _ in decided:
        one.write("shared", one.name.encode())
        one.write("lonely", one.name.encode())
        one.send_offset(one.name, "shared", 5)
    still_open = ByHand(brokers, SECOND, "open")
    first_open = still_open.write("shared", b"open")

    away.kill9()
    for one, commit in decided:
        one.end(commit)
        assert one.describe()["transactionState"] == ("PrepareCommit" if commit else "PrepareAbort")
        # The next transaction must not begin: the late marker would end it.
        early = brokers.ask(one.coordinator, one.writer.add("", "shared", 0))
        assert set(error_codes(early)) == {CONCURRENT_TRANSACTIONS}
    coordinator.kill9()
    away.start()

    for one, commit in decided:
        one.wait_for("CompleteCommit" if commit else "CompleteAbort")
        assert brokers.offset(one.name, "shared") == (5 if commit else -1)
    committed = [b"1-True", b"2-True"]
    assert brokers.committed("lonely") == brokers.committed("shared") == committed
    assert brokers.ends("shared")[0] == first_open
    still_open.finish(commit=True)
    assert brokers.committed("shared") == [*committed, b"open"]
    coordinator.start()
    cluster.stop_and_compare("shared")


def test_a_follower_that_was_away_misses_no_marker_and_no_tombstone(cluster: Cluster, brokers: Brokers):
    """It is away for longer than `delete.retention.ms`, while the others compact. Then it leads."""
    change = {"resourceType": 4, "resourceName": "", "configs": [{"name": "log.cleaner.backoff.ms", "value": "10"}]}
    brokers.must(lambda: cluster.nodes[0], ask("IncrementalAlterConfigs", "", resources=[change]))
    coordinator = brokers.coordinator("any")
    away, other = cluster.others(coordinator)
    replicas = [[it.node_id for it in (away, other, coordinator)]]
    cluster.create(NewTopic("compacted", 1, replica_assignment=replicas, config=COMPACTED))
    writer = ByHand(brokers, SECOND, "writer")

    def commit(key: bytes, value: bytes | None) -> None:
        writer.write("compacted", value, keys=(key,))
        writer.finish(commit=True)

    commit(b"key", b"deleted")
    writer.write("compacted", b"aborted", keys=(b"other key",))
    away.stop()
    cluster.wait_in_sync("compacted", [other, coordinator])
    writer.finish(commit=False)
    commit(b"key", None)
    # One compaction sets the horizons, and the next one would remove what has them.
    for number in range(3):
        replaced = b"%d" % number * 3_000
        for value in (replaced, FILLER, FILLER, FILLER):
            commit(b"filler", value)
        wait_until("a compaction", PATIENCE_S, lambda it=replaced: it not in brokers.committed("compacted"))

    away.start()
    cluster.wait_healed("compacted")
    assert brokers.leader("compacted", 0) is away
    assert set(brokers.committed("compacted")) - {None} == {FILLER}


def test_a_marker_that_waits_for_a_follower_holds_up_no_other_transaction(cluster: Cluster):
    """Both markers go from the same coordinator to the same leader, and so over one connection."""
    alone = {f"transaction.state.log.{key}": "1" for key in ("num.partitions", "replication.factor", "min.isr")}
    cluster.start(CALM | alone | {"replica.lag.time.max.ms": "60000"})
    with closing(Brokers(cluster.nodes)) as brokers:
        coordinator = brokers.coordinator("any")
        leader, follower = cluster.others(coordinator)
        producers = []
        for topic, replicas in (("stalled", [leader, follower]), ("healthy", [leader])):
            cluster.create(NewTopic(topic, 1, replica_assignment=[[it.node_id for it in replicas]]))
            producers.append(ByHand(brokers, SECOND, topic))
            producers[-1].write(topic, b"record")
        stalled, healthy = producers
        brokers.brokers = [coordinator, leader]
        os.kill(follower.pid, signal.SIGSTOP)
        try:
            stalled.end(commit=True)
            healthy.finish(commit=True)
            assert stalled.describe()["transactionState"] == "PrepareCommit"
        finally:
            os.kill(follower.pid, signal.SIGCONT)
        stalled.wait_for("CompleteCommit")
        assert brokers.committed("stalled") == [b"record"]


def test_a_fence_that_is_not_stored_uses_no_epochs(cluster: Cluster, brokers: Brokers):
    cluster.create_topic("written", 1)
    older = ByHand(brokers, FIRST, "fenced")
    older.write("written", b"lost")
    coordinator = older.coordinator()
    change = {"resourceType": 2, "resourceName": STATES, "configs": [{"name": "min.insync.replicas", "value": "3"}]}
    brokers.must(lambda: coordinator, ask("IncrementalAlterConfigs", "", resources=[change]))
    away, other = cluster.others(coordinator)
    away.stop()
    cluster.wait_in_sync(STATES, [coordinator, other])

    for _ in range(REFUSED_FENCES):
        assert brokers.once(coordinator, older.writer.try_init(""))["errorCode"]
    away.start()

    newer = ByHand(brokers, FIRST, "fenced")
    assert newer.writer.epoch == older.writer.epoch + 2, "one for the abort, and one for the new producer"
    assert brokers.committed("written") == []


@pytest.mark.gate
def test_librdkafka_copies_each_record_once_while_its_coordinators_die(cluster: Cluster, brokers: Brokers):
    for topic in ("source", "target"):
        cluster.create_topic(topic, PARTITIONS)
    with closing(Copier(cluster.bootstrap, "copier", "source", "target", PARTITIONS)) as copier:
        with closing(Input(cluster.bootstrap, "source", PARTITIONS, lambda number: b"%d" % number)) as source:
            for find in (lambda: brokers.coordinator("copier"), lambda: brokers.coordinator("copier", GROUP)):
                copier.wait_for(copier.copied + 20)
                victim = find()
                victim.kill9()
                copier.wait_for(len(source.written) + 20)
                victim.start()
                cluster.wait_in_sync(STATES)
        copier.wait_for(len(source.written))

    brokers.wait_decided("target", PARTITIONS)
    for partition in range(PARTITIONS):
        assert brokers.committed("target", partition) == source.written[partition::PARTITIONS]
    cluster.stop_and_compare("target")

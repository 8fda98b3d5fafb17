"""Transactions on three nodes, of which the coordinator and the leaders of partitions die."""

from collections.abc import Iterator
from contextlib import closing

import pytest
from by_hand import CONCURRENT_TRANSACTIONS, SMALL, Brokers, ByHand
from clusters import Cluster
from confluent_kafka.admin import NewTopic
from copying import Copier, Input

from differential.exchange import GROUP, error_codes
from differential.scenarios.transacting import FIRST, SECOND
from differential.scenarios.writing import ask

pytestmark = pytest.mark.chronik_only

STATES = "__transaction_state"
PARTITIONS = 3
REFUSED_FENCES = 50


@pytest.fixture
def brokers(cluster: Cluster) -> Iterator[Brokers]:
    """One partition of states, so that all transactions have the same coordinator."""
    cluster.start(SMALL | {"transaction.state.log.num.partitions": "1"})
    with closing(Brokers(cluster.nodes)) as made:
        made.coordinator("any"), made.coordinator("any", GROUP)
        cluster.wait_healed(STATES)
        yield made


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

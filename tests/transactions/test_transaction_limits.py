"""What takes too long for every run: the last epoch of a producer, and Kafka's tool on a transaction that hangs."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from differential.scenarios.transacting import FIRST, SECOND
from support.admin import create_topic
from support.exchange import error_codes
from support.kafka_tools import run_tool
from support.requests import ask
from transactions.by_hand import Brokers, ByHand

TRANSACTIONS = "org.apache.kafka.tools.TransactionsCommand"
LAST_EPOCH = 32_766
CONNECTIONS = 8
INVALID_REQUEST = 42


@pytest.fixture
def brokers(broker, topic: str) -> Iterator[Brokers]:
    create_topic(broker.bootstrap, topic)
    with closing(Brokers([broker])) as made:
        yield made


def use_up_epochs(brokers: Brokers, producer: ByHand, epoch: int) -> None:
    """Until the next producer gets this epoch."""

    def raise_up_to(limit: int) -> None:
        with closing(Brokers(brokers.brokers)) as own:
            while own.must(lambda: brokers.brokers[0], producer.writer.try_init(""))["producerEpoch"] < limit:
                pass

    with ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(raise_up_to, [epoch - 2 * CONNECTIONS] * CONNECTIONS))
    raise_up_to(epoch - 1)


def test_a_producer_goes_on_with_a_new_id_after_its_last_epoch(brokers: Brokers, topic: str):
    use_up_epochs(brokers, ByHand(brokers, SECOND, "old"), LAST_EPOCH - 1)
    producer = ByHand(brokers, SECOND, "old")
    first_id, seen = producer.writer.producer, []
    for number in range(4):
        seen.append((producer.writer.producer == first_id, producer.writer.epoch))
        producer.write(topic, b"%d" % number)
        repeated = producer.writer.end("", commit=True)
        producer.finish(commit=True)
        again = brokers.must(producer.coordinator, repeated)
        assert (again["producerId"], again["producerEpoch"]) == (producer.writer.producer, producer.writer.epoch)

    assert seen == [(True, LAST_EPOCH - 1), (True, LAST_EPOCH), (False, 0), (False, 1)]
    assert brokers.committed(topic) == [b"0", b"1", b"2", b"3"]


@pytest.mark.chronik_only
def test_an_abort_by_hand_can_not_fence_the_coordinator(brokers: Brokers, topic: str):
    (broker,) = brokers.brokers
    producer = ByHand(brokers, FIRST, "aborted by hand")
    abort = lambda epoch: brokers.once(broker, producer.writer.marker("", topic, 0, coordinatorEpoch=epoch))
    producer.write(topic, b"aborted")
    assert set(error_codes(abort(1_000))) == {INVALID_REQUEST}
    assert set(error_codes(abort(0))) == {0}
    producer.finish(commit=False)
    producer.write(topic, b"committed")
    producer.finish(commit=True)
    assert brokers.committed(topic) == [b"committed"]


@pytest.mark.kafka_tools
def test_the_tool_finds_and_aborts_a_transaction_that_hangs(brokers: Brokers, topic: str):
    """Without verification, a batch that comes after the end of its transaction opens one that nobody ends."""
    (broker,) = brokers.brokers
    tool = lambda *arguments: run_tool(TRANSACTIONS, "--bootstrap-server", broker.bootstrap, *arguments).splitlines()
    producer = ByHand(brokers, FIRST, "late")
    producer.write(topic, b"committed")
    producer.finish(commit=True)
    late = producer.writer.produce("", topic, 1)
    refusal = frozenset(error_codes(brokers.once(broker, late))) - {0}
    assert refusal
    off = {"name": "transaction.partition.verification.enable", "value": "false"}
    change = {"resourceType": 4, "resourceName": "", "configs": [off]}
    brokers.must(lambda: broker, ask("IncrementalAlterConfigs", "", resources=[change]))
    assert not any(error_codes(brokers.ask(lambda: broker, late, refusal)))
    assert brokers.ends(topic) == (2, 4)

    _header, found = tool("find-hanging", "--topic", topic)
    name, partition, producer_id, _epoch, _coordinator, start, *_ = found.split()
    assert (name, partition, int(producer_id), start) == (topic, "0", producer.writer.producer, "2")
    tool("abort", "--topic", topic, "--partition", partition, "--start-offset", start)

    assert brokers.ends(topic) == (5, 5)
    assert brokers.committed(topic) == [b"committed"]

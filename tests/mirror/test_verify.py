"""`mirror verify`, with Apache Kafka as the source."""

import json
from typing import Any

import pytest
from confluent_kafka import Producer
from logins import PATIENCE_S
from mirrors import LATEST, Logs, Mirror, kafka, target  # noqa: F401
from moves import run

from clients.deadline import wait_until
from clients.harness import Broker

pytestmark = [pytest.mark.chronik_only, pytest.mark.kafka_tools]


@pytest.fixture
def mirror(kafka: Broker, target: Broker, topic: str) -> Mirror:  # noqa: F811
    """Not yet created. The test's topic has its name."""
    return Mirror(topic, kafka, target)


def write(client: Producer, topic: str, *records: str) -> None:
    """Each `key=value` in a batch of its own; `key=` is a tombstone."""
    for record in records:
        key, value = record.split("=")
        client.produce(topic, value or None, key, partition=0)
        assert client.flush(PATIENCE_S) == 0


def catch_up(mirror: Mirror) -> None:
    mirror.wait_for(state="copying", end=Logs(mirror.source).offset(mirror.name, LATEST))


def verify(mirror: Mirror, *options: str, status: int = 0) -> dict[str, Any]:
    return json.loads(run(mirror.target, "-o", "json", "mirror", "verify", mirror.name, *options, status=status)[0])


def test_a_copy_equals_its_source_as_far_as_it_has_come(mirror: Mirror) -> None:
    Logs(mirror.source).create(mirror.name, partitions=2)
    dealer = Producer({"bootstrap.servers": mirror.source.bootstrap, "transactional.id": mirror.name})
    dealer.init_transactions(PATIENCE_S)
    for end in (dealer.commit_transaction, dealer.abort_transaction, dealer.commit_transaction):
        dealer.begin_transaction()
        write(dealer, mirror.name, "a=1", "b=2")
        end(PATIENCE_S)
    wait_until("the last marker", PATIENCE_S, lambda: Logs(mirror.source).offset(mirror.name, LATEST) == 9)
    mirror.create()
    catch_up(mirror)
    assert mirror.run("verify").startswith("the copy equals the source: 2 partitions, 4 equal records")

    mirror.run("pause")
    mirror.wait_for(state="paused")
    write(Producer({"bootstrap.servers": mirror.source.bootstrap}), mirror.name, "c=3")
    first = verify(mirror)["partitions"][0]
    assert (first["end"], first["offsets_left"], first["difference"]) == (9, 1, None)
    assert "has no topic other" in mirror.run("verify", "--topic", "other", status=2)


def test_other_records_and_a_missing_topic_are_differences(mirror: Mirror) -> None:
    source = Logs(mirror.source)
    source.create(mirror.name)
    write(Producer({"bootstrap.servers": mirror.source.bootstrap}), mirror.name, "a=1", "b=2")
    mirror.create()
    catch_up(mirror)
    # Only a paused mirror does not notice what follows.
    mirror.run("pause")
    mirror.wait_for(state="paused")
    source.must("DeleteTopics", 5, topicNames=[mirror.name], timeoutMs=30_000)
    source.create(mirror.name)
    source.create(f"{mirror.name}-new")
    write(Producer({"bootstrap.servers": mirror.source.bootstrap}), mirror.name, "a=1", "b=3")
    assert verify(mirror, status=3)["notes"] == [
        f"topic {mirror.name}-new is not copied",
        f"{mirror.name} [0]: the two sides differ at offset 0",
    ]


def test_a_source_that_has_compacted_more_than_its_copy_is_no_difference(mirror: Mirror) -> None:
    source, client = Logs(mirror.source), Producer({"bootstrap.servers": mirror.source.bootstrap})
    source.create(mirror.name, "cleanup.policy=compact")
    write(client, mirror.name, "a=1", "b=2", "a=3", "c=4", "b=")
    mirror.create()
    catch_up(mirror)
    mirror.run("pause")
    mirror.wait_for(state="paused")
    settings = [{"name": "segment.ms", "value": "1"}, {"name": "min.cleanable.dirty.ratio", "value": "0.001"}]
    source.must("IncrementalAlterConfigs", resources=[{"resourceType": 2, "resourceName": mirror.name, "configs": settings}])

    def is_compacted() -> bool:
        write(client, mirror.name, "c=5")
        return [it.offset for it in source.batches(mirror.name)][:2] == [2, 4]

    wait_until("compaction", PATIENCE_S, is_compacted)
    assert len(Logs(mirror.target).batches(mirror.name)) == 5
    assert verify(mirror)["records"] == 2

"""`mirror verify`, with Apache Kafka as the source."""

import json
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer

from mirror.mirrors import Logs, Mirror
from mirror.moves import run
from security.logins import PATIENCE_S
from support.deadline import wait_until
from support.harness import Broker, server_binary
from support.logs import LATEST
from support.producing import transactional

pytestmark = [pytest.mark.chronik_only, pytest.mark.kafka_tools]


@pytest.fixture
def mirror(kafka: Broker, target: Broker, topic: str) -> Mirror:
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
    dealer = transactional(mirror.source.bootstrap, mirror.name, timeout_s=PATIENCE_S)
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
    source.must(
        "IncrementalAlterConfigs", resources=[{"resourceType": 2, "resourceName": mirror.name, "configs": settings}]
    )

    def is_compacted() -> bool:
        write(client, mirror.name, "c=5")
        return [it.offset for it in source.batches(mirror.name)][:2] == [2, 4]

    wait_until("compaction", PATIENCE_S, is_compacted)
    assert len(Logs(mirror.target).batches(mirror.name)) == 5
    assert verify(mirror)["records"] == 2


def test_every_goes_on_with_new_records_and_topics_until_there_is_a_difference(mirror: Mirror, tmp_path: Path) -> None:
    source, client = Logs(mirror.source), Producer({"bootstrap.servers": mirror.source.bootstrap})
    source.create(mirror.name)
    write(client, mirror.name, "a=1", "b=2")
    mirror.create()
    catch_up(mirror)
    words = ["--brokers", mirror.target.bootstrap, "mirror", "verify", mirror.name, "--every", "200ms"]
    report = tmp_path / "report"
    with report.open("w") as file, subprocess.Popen([server_binary(), *words], stdout=file) as command:

        def has_compared(records: int) -> bool:
            assert command.poll() is None, report.read_text()
            return sum(map(int, re.findall(r"(\d+) equal records", report.read_text()))) == records

        try:
            wait_until("the first pass", PATIENCE_S, lambda: has_compared(2))
            source.create(f"{mirror.name}-new")
            write(client, f"{mirror.name}-new", "c=3")
            write(client, mirror.name, "d=4")
            wait_until("only the new records", PATIENCE_S, lambda: has_compared(4))
            mirror.run("pause")
            source.create(f"{mirror.name}-late")
            assert command.wait(PATIENCE_S) == 3
        finally:
            command.kill()
    assert f"topic {mirror.name}-late is not copied" in report.read_text()

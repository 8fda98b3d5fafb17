"""Schema validation on three nodes, of which the registry's leader is another than the topic's, or is away."""

import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka.admin import NewTopic

from schemas import spoiled
from schemas.registries import Registry, fixed
from schemas.validating import INVALID_RECORD, NOTE, REQUEST_TIMED_OUT, VALUES, framing, level, note, send, verdict
from support.clusters import Cluster
from support.codes import final_code
from support.deadline import PATIENCE_S, wait_until
from support.metrics import scrape

pytestmark = pytest.mark.chronik_only


def test_a_leader_knows_at_once_what_another_node_has_registered_or_removed(cluster: Cluster):
    registries = {node: Registry(node) for node in cluster.nodes}
    cluster.start()
    cluster.create_topic("t", 1)
    leader = cluster.leader("t")
    assert send(leader, "t", b"from before").code == 0
    leader.run("config", "set", "--topic", "t", "confluent.value.schema.validation=true")
    registry = registries[cluster.others(leader)[0]]
    registry.get("PUT /config", {"compatibility": "NONE"})
    for size in range(1, 31):
        assert verdict(leader, "t", framing(size)).code == INVALID_RECORD
        assert verdict(leader, "t", framing(registry.register("t-value", fixed(size))))[:2] == (0, size)
    registry.get("DELETE /subjects/t-value/versions/30")
    registry.get("DELETE /subjects/t-value/versions/30?permanent=true")
    assert final_code(lambda: send(leader, "t", framing(30)).code, 10, {0}) == INVALID_RECORD
    # Followers have checked nothing.
    cluster.wait_in_sync("t")
    assert not any("chronik_schema_invalid" in name for it in cluster.others(leader) for name in scrape(it))
    cluster.stop_and_compare("t")


def test_a_silent_leader_of_the_registry_stops_only_new_ids(cluster: Cluster):
    registry = Registry(cluster.node(1))
    cluster.start()
    cluster.create(NewTopic("_schemas", 1, replica_assignment=[[3]], config={"cleanup.policy": "compact"}))
    for topic in ("known", "new"):
        cluster.create(NewTopic(topic, 1, replica_assignment=[[2]], config=VALUES))
        number = registry.register(f"{topic}-value", NOTE)
    leader = cluster.node(2)
    assert final_code(lambda: send(leader, "known", note(number)).code, PATIENCE_S) == 0
    # The leader has no reason to hear of this one.
    unheard = registry.register("new-key", fixed(1))
    cluster.create(NewTopic("late", 1, replica_assignment=[[2]], config=VALUES))
    assert registry.register("late-value", NOTE) == number
    os.kill(cluster.node(3).pid, signal.SIGSTOP)
    try:
        for _ in range(3):
            assert send(leader, "new", framing(unheard + 1)).code == REQUEST_TIMED_OUT
            assert final_code(lambda: send(leader, "known", note(number)).code, PATIENCE_S) == 0
        # The leader's memory has this id under other subjects only.
        until = time.monotonic() + 5
        while time.monotonic() < until:
            assert send(leader, "late", note(number)).code != INVALID_RECORD
            time.sleep(0.1)
    finally:
        os.kill(cluster.node(3).pid, signal.SIGCONT)
    assert verdict(leader, "new", framing(unheard + 1)).code == INVALID_RECORD
    assert verdict(leader, "new", note(number)).code == verdict(leader, "late", note(number)).code == 0


@pytest.mark.parametrize(
    "client", [spoiled.by_librdkafka, pytest.param(spoiled.by_java, marks=pytest.mark.kafka_tools)]
)
def test_an_idempotent_producer_loses_nothing_when_the_leader_of_the_registry_dies(
    cluster: Cluster, tmp_path: Path, client
):
    """The partitions keep their leaders. After a lost answer, a client may repeat a batch under a new epoch."""
    registry = Registry(cluster.node(1))
    cluster.start()
    cluster.create(NewTopic("_schemas", 1, replica_assignment=[[3, 1, 2]], config={"cleanup.policy": "compact"}))
    cluster.create(NewTopic("t", 2, replica_assignment=[[1, 2], [2, 1]], config=level("payload")))
    number, bootstrap = registry.register("t-value", NOTE), cluster.node(1).bootstrap
    cluster.wait_in_sync("_schemas")
    # An unknown id is refused only when the registry has a leader.
    sent = spoiled.values(number, spoiled.bad_value("id", number))
    with ThreadPoolExecutor() as pool:
        told = pool.submit(client, bootstrap, "t", sent, tmp_path)
        is_refusing = lambda: any("chronik_schema_invalid" in name for name in scrape(cluster.node(1)))
        wait_until("the first records", PATIENCE_S, is_refusing)
        cluster.node(3).kill9()
        spoiled.check(bootstrap, "t", sent, told.result())

"""deploy/rolling-restart under load. CHRONIK_ROLLING_ROUNDS says how often all nodes are restarted.

The full length is 20 rounds.
"""

import os
import statistics
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, Message

from cluster.restart_locks import wait_holder, wait_turn
from cluster.rolling import TERMINATE, roll
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.reader import Reader
from support.writer import Writer

pytestmark = pytest.mark.chronik_only

ROUNDS = int(os.environ.get("CHRONIK_ROLLING_ROUNDS", "1"))


class TimedWriter(Writer):
    def __init__(self, cluster: Cluster, topic: str):
        super().__init__(cluster, topic)
        self.latencies_ms: list[float] = []

    def _on_delivery(self, position: int, error: KafkaError | None, message: Message) -> None:
        super()._on_delivery(position, error, message)
        self.latencies_ms.append(message.latency() * 1_000)


def test_the_script_restarts_every_node_and_no_client_gets_an_error(cluster: Cluster, tmp_path: Path, record_property):
    cluster.start()
    cluster.create_topic("t", 6)
    with Reader(cluster, "t") as reader:
        with TimedWriter(cluster, "t") as writer:
            reader.wait_for(1)
            writer.latencies_ms.clear()
            for _ in range(ROUNDS):
                assert roll(cluster, tmp_path, TERMINATE) == (0, [1, 2, 3])
            writer.wait_for_progress()
        reader.wait_for(len(writer.sent))
    writer.check()

    cuts, most = statistics.quantiles(writer.latencies_ms, n=100), max(writer.latencies_ms)
    figures = f"p50 {cuts[49]:.1f} ms, p99 {cuts[98]:.0f} ms, max {most:.0f} ms"
    record_property(f"{ROUNDS} rolling restarts", f"{len(writer.sent)} records, no error, {figures}")


def test_the_script_ends_at_a_node_that_does_not_restart_or_is_missing(cluster: Cluster, tmp_path: Path):
    cluster.start()
    calls = tmp_path / "calls"

    def is_called() -> bool:
        assert roll(cluster, tmp_path, 'echo "$HOST" >> calls', 1) == (1, [])
        return calls.exists()

    wait_until("a call", PATIENCE_S, is_called)
    assert calls.read_text() == "127.0.0.1\n"
    calls.unlink()
    cluster.nodes[2].kill9()
    assert not is_called()


def test_the_script_waits_for_the_lock_and_takes_it(cluster: Cluster, tmp_path: Path):
    cluster.start()
    last = cluster.controller()
    wait_turn(cluster.bootstrap, last.node_id)
    assert roll(cluster, tmp_path, "touch called", 2) == (1, []) and not (tmp_path / "called").exists()
    wait_turn(cluster.bootstrap, last.node_id, "--release")
    assert roll(cluster, tmp_path, "false") == (1, [])
    wait_holder(last, cluster.others(last)[0])

"""A topic that makes a segment of each batch keeps its own producer waiting, and nobody else."""

import time

import pytest

from overload.loads import Load, offering
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.producing import deliver, new_producer
from support.volumes import on_volumes

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone, pytest.mark.root]

SECONDS = 15
# A batch for each record. What is queued at the end takes some seconds more.
UNBATCHED = ["batch.num.messages=1", "linger.ms=0", "queue.buffering.max.messages=1000"]
CAUSES = {
    "bytes": {"segment.bytes": "1024"},
    "time": {"segment.ms": "1"},
    "unsynced": {"segment.bytes": "1024", "flush.messages": "100000"},
}


def count_files(cluster: Cluster) -> int:
    return min(len(list(node.data_dir.glob("topics/tiny-*/*.log"))) for node in cluster.nodes)


@pytest.mark.parametrize("cause", CAUSES)
def test_the_controller_stays_and_other_topics_go_on(cluster: Cluster, cause: str):
    with on_volumes(cluster.nodes, 125, 512):
        cluster.start()
        cluster.create_topic("tiny", 1, CAUSES[cause])
        cluster.create_topic("other", 3)
        term = cluster.term()
        with (
            offering(cluster.bootstrap, Load("tiny", 600, 2_000, SECONDS, config=UNBATCHED)) as tiny_running,
            offering(cluster.bootstrap, Load("other", 256, 1_000, SECONDS + 10)) as other_running,
        ):
            tiny = tiny_running.outcome()
            files = count_files(cluster)
            began = time.monotonic()
            cluster.create_topic("new")
            creation_s = time.monotonic() - began
            other = other_running.outcome()
        print(
            f"{tiny.sent} batches, {files} files, others' p99 {other.p99_s * 1e3:.0f} ms, creation {creation_s:.1f} s"
        )
        if "segment.bytes" in CAUSES[cause]:
            assert files >= tiny.sent - 10, "segments are still to be made when their records are acknowledged"
        assert cluster.term() == term
        assert creation_s < 2
        assert other.p99_s < 0.25
        tiny.assert_stored_once(cluster.bootstrap)
        other.assert_stored_once(cluster.bootstrap)
        # A stop has to make all segments that are still to be made.
        cluster.stop()


def test_many_such_partitions_delay_no_topic_that_waits_for_its_segments(cluster: Cluster):
    """Records of `other` go past the journal, so they wait for disk threads, like those of `tiny`."""
    with on_volumes(cluster.nodes, 125, 512):
        cluster.start()
        cluster.create_topic("tiny", 500, CAUSES["bytes"])
        cluster.create_topic("other", 3, {"flush.messages": "100000"})
        term, producer, waits = cluster.term(), new_producer(cluster.bootstrap, {"linger.ms": 0}), []
        deep = [*UNBATCHED, "queue.buffering.max.messages=3000"]
        with offering(cluster.bootstrap, Load("tiny", 600, 4_000, 2, config=deep)) as running:
            wait_until("the first segments", PATIENCE_S, lambda: count_files(cluster) > 100)
            while running.processes[0].poll() is None:
                began = time.monotonic()
                assert deliver(producer, "other", [b"record"]) == [0]
                waits.append(time.monotonic() - began)
            tiny, files = running.outcome(), count_files(cluster)
        # A producer that waits sends nothing, so each wait counts by its length.
        mean_s = sum(it * it for it in waits) / sum(waits)
        print(f"{tiny.sent} batches, {files} files in {sum(waits):.0f} s, others wait {mean_s * 1e3:.0f} ms")
        assert mean_s < 0.1
        # The journal may have the first segment of each partition, and a few more.
        assert files >= tiny.sent - 500 - 100, "segments are still to be made when their records are acknowledged"
        assert cluster.term() == term
        assert tiny.counts.total() == tiny.sent
        assert all(tiny.offsets[index] == count * (count - 1) // 2 for index, count in tiny.counts.items())

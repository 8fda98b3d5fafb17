"""A topic that makes a segment of each batch keeps its own producer waiting, and nobody else."""

import time

import pytest

from overload.loads import Load, offering
from support.clusters import Cluster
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

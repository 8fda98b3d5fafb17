"""The bytes between racks, and what staging costs in requests, time, CPU and memory.

Three nodes take 30 MB/s, with their data in memory and SeaweedFS behind the delays of S3. CHRONIK_STAGING_MB names
another rate. Only the bytes and the requests are judged.
"""

import os
import re
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest

from staging.buckets import Bucket, serve_bucket
from staging.loads import Load, percentile_ms
from staging.network import ADDRESSES, PACKET_HEADER_BYTES, REGION, Network
from staging.racks import BY_ADDRESS, QUICK_RETENTION, SHORT, STAGED, Racks, in_turn, new_racks
from support.commands import json_of
from support.kafka_tools import require_jars, run_tool
from support.proc import cpu_seconds, memory_mib
from support.serving import in_memory

pytestmark = [pytest.mark.alone, pytest.mark.root, pytest.mark.chronik_only]

BYTES_PER_S = float(os.environ.get("CHRONIK_STAGING_MB", 30)) * 1e6
MOST_CROSSED = {"64 KiB": 0.015, "1 MB": 0.001}
MOST_FOR_A_GIB = {"PUT": 550, "GET": 1_100}
WARM_S, COUNTED_S, BESIDE_S = 6, 12, 6
# Records in a batch.
BATCHES = {"64 KiB": 4, "1 MB": 62}
SETTINGS = BY_ADDRESS | QUICK_RETENTION
SETTINGS |= {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}


class Shape(NamedTuple):
    batch: str = "64 KiB"
    partitions: int = 12
    groups: int = 1

    def __str__(self) -> str:
        return f"batches of {self.batch}, {self.partitions} partitions, read {self.groups} times"


class Figures(NamedTuple):
    # The payload of TCP between racks, as a part of the records' bytes.
    crossed: float
    for_a_gib: dict[str, float]
    cpu_ms_per_mb: float
    peak_mib: float
    beside_ms: float
    # What `cluster traffic` has counted from the start of the load to its end, as a part of what the links carried.
    reported: float
    told: str


@pytest.fixture(scope="module")
def bucket(request: pytest.FixtureRequest, network: Network) -> Bucket:
    return serve_bucket(request, ADDRESSES[REGION], is_real=True)


@pytest.fixture(scope="module")
def direct(request: pytest.FixtureRequest, network: Network, bucket: Bucket) -> Figures:
    """With consumers that read from followers."""
    return measure(start(request, network, bucket, {}), network, bucket, Shape())


def start(
    request: pytest.FixtureRequest, network: Network, bucket: Bucket, config: dict[str, str], partitions: int = 12
) -> Racks:
    racks = new_racks(request, SETTINGS | bucket.settings(), network, root=in_memory(request)).start()
    racks.create_on("t", in_turn(partitions), SHORT | config)
    racks.create_on("beside", in_turn(3), {})
    return racks


def measure(racks: Racks, network: Network, bucket: Bucket, shape: Shape) -> Figures:
    """Stops the nodes."""

    def so_far() -> Counter[str]:
        counts = {"cpu": sum(cpu_seconds(it.pid) for it in racks.nodes), "bytes": load.acked_bytes}
        return Counter(counts | network.carried()._asdict() | {it: bucket.count(it) for it in MOST_FOR_A_GIB})

    at_first, bucket.latest_s = network.carried(), 0
    with Load(racks, "t", shape.partitions, BYTES_PER_S, BATCHES[shape.batch], groups=shape.groups) as load:
        time.sleep(WARM_S)
        with racks.counting() as listeners:
            before, since = so_far(), time.monotonic()
            time.sleep(COUNTED_S)
            used, until = so_far() - before, time.monotonic()
        with Load(racks, "beside", 3, 20_000, 1, 100) as beside:
            time.sleep(BESIDE_S)
            ended = time.monotonic()
    peak_mib = max(memory_mib(it.pid) for it in racks.nodes)
    total = json_of(racks.bootstrap, "cluster", "traffic")["total"]
    carried = network.carried().payload_bytes - at_first.payload_bytes
    reported = sum(total[it] for it in ("produced", "replicated", "consumed")) / carried
    racks.stop()
    size, rate = used["bytes"], used["bytes"] / (until - since)
    for_a_gib = {it: used[it] * 2**30 / size for it in MOST_FOR_A_GIB}
    at_listeners = ", ".join(f"{kind} {count / size:.3%}" for kind, count in sorted(listeners.items()))
    told = (
        f"{rate / 1e6:.1f} MB/s; {used['payload_bytes'] / size:.3%} between racks ({at_listeners}),"
        f" and {used['packets'] * PACKET_HEADER_BYTES / size:.3%} in headers of packets;"
        f" {for_a_gib['PUT']:.0f} PUTs and {for_a_gib['GET']:.0f} GETs for a GiB;"
        f" the bucket was up to {bucket.latest_s * 1e3:.0f} ms later than its delays;"
        f" p99 {percentile_ms(load.acked, since, until):.0f} ms to the acknowledgement,"
        f" {percentile_ms(load.read, since, until):.0f} ms to the consumer;"
        f" direct, with the first seconds: {total['direct'] or 'none'}"
    )
    assert rate > 0.9 * BYTES_PER_S, told
    beside_ms = percentile_ms(beside.acked, ended - BESIDE_S + 1, ended)
    crossed, cpu_ms_per_mb = used["payload_bytes"] / size, used["cpu"] * 1e9 / size
    return Figures(crossed, for_a_gib, cpu_ms_per_mb, peak_mib, beside_ms, reported, told)


def test_without_staging_each_byte_crosses_racks_almost_three_times(direct: Figures, record_property: Callable):
    record_property("direct, batches of 64 KiB", direct.told)
    assert direct.crossed == pytest.approx(8 / 3, rel=0.03), direct.told


def test_cluster_traffic_agrees_with_the_links(direct: Figures, record_property: Callable):
    record_property("cluster traffic", f"{direct.reported:.1%} of the bytes on the links")
    assert direct.reported == pytest.approx(1, abs=0.02)


@pytest.mark.parametrize("shape", [Shape(), Shape("1 MB"), Shape(partitions=1_000), Shape(groups=3)], ids=str)
def test_hardly_a_byte_of_a_staged_topic_crosses_racks(
    request: pytest.FixtureRequest, network: Network, bucket: Bucket, direct: Figures, shape: Shape
):
    staged = measure(start(request, network, bucket, STAGED, shape.partitions), network, bucket, shape)
    told = (
        f"{staged.told}; CPU {staged.cpu_ms_per_mb:.1f} ms for a MB (direct {direct.cpu_ms_per_mb:.1f});"
        f" a node's peak {staged.peak_mib:.0f} MiB (direct {direct.peak_mib:.0f});"
        f" p99 of another topic {staged.beside_ms:.1f} ms (direct {direct.beside_ms:.1f})"
    )
    request.node.user_properties.append((f"staged, {shape}", told))
    assert staged.crossed <= MOST_CROSSED[shape.batch], told
    assert all(staged.for_a_gib[it] <= most for it, most in MOST_FOR_A_GIB.items()), told


@pytest.mark.kafka_tools
@pytest.mark.parametrize(("settings", "share"), [("", 1.5), ("batch.size=1000000", 8)])
def test_one_java_producer_has_most_of_its_records_staged(
    request: pytest.FixtureRequest, network: Network, bucket: Bucket, tmp_path: Path, settings: str, share: float
):
    """It sends as fast as it can, for about ten seconds."""
    require_jars()
    racks, count = start(request, network, bucket, STAGED), int(share * BYTES_PER_S / 1_000)
    (payload := tmp_path / "payload").write_text("x" * 1_000)
    words = ["--bootstrap-server", racks.bootstrap, "--topic", "t", "--throughput", "-1", "--num-records", str(count)]
    words += ["--payload-file", payload, "--command-property", "client.id=alone", *settings.split()]
    before = network.carried()
    with racks.inside("a"):
        said = run_tool("org.apache.kafka.tools.ProducerPerformance", *words)
    crossed = (network.carried().payload_bytes - before.payload_bytes) / (count * 1_000)
    sent, per_s = re.findall(r"(\d+) records sent, ([\d.]+) records/sec", said)[-1]
    told = f"{float(per_s) / 1_000:.1f} MB/s, {crossed:.1%} between racks"
    request.node.user_properties.append((f"one Java producer, {settings or 'defaults'}", told))
    assert int(sent) == count and crossed < 0.5, told

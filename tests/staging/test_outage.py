"""Producers go on while the store hangs or fails, for ten minutes with CHRONIK_PROFILE=full."""

import os
import time
from collections.abc import Callable

import pytest

from remote.fake_s3 import sound
from staging.buckets import Bucket, failing, serve_bucket
from staging.loads import Load, percentile_ms
from staging.network import ADDRESSES, RACKS, REGION, Network
from staging.racks import BY_ADDRESS, QUICK_RETENTION, SHORT, STAGED, Racks, in_turn, new_racks
from support.deadline import wait_until
from support.serving import in_memory

pytestmark = [pytest.mark.alone, pytest.mark.root, pytest.mark.chronik_only]

# Long enough for a probe to meet the fault.
OUTAGE_S = 600 if os.environ.get("CHRONIK_PROFILE") == "full" else 9
BYTES_PER_S = 6e6
SLOWEST_MS, DIRECT_S, STAGED_AGAIN_S = 1_000, 3, 10
# Half of the time for which an object gathers batches.
UNHELD_MS = 100


@pytest.fixture(scope="module")
def bucket(request: pytest.FixtureRequest, network: Network) -> Bucket:
    return serve_bucket(request, ADDRESSES[REGION], is_real=True)


@pytest.fixture(scope="module")
def racks(request: pytest.FixtureRequest, network: Network, bucket: Bucket) -> Racks:
    settings = BY_ADDRESS | QUICK_RETENTION
    return new_racks(request, settings | bucket.settings(), network, root=in_memory(request)).start()


def staged_from(network: Network, load: Load, seconds: float) -> float:
    """The start of the first second in which the load goes on, and less than a fifth of it crosses racks."""

    def look() -> float | None:
        since, before, acked_before = time.monotonic(), network.carried(), load.acked_bytes
        time.sleep(1)
        crossed, acked = network.carried().payload_bytes - before.payload_bytes, load.acked_bytes - acked_before
        return since if acked > BYTES_PER_S / 2 and crossed < acked / 5 else None

    return wait_until("records to be staged", seconds, look)


@pytest.mark.parametrize("fault", ["hangs", "fails"])
def test_producers_go_on_while_the_store(
    racks: Racks, network: Network, bucket: Bucket, fault: str, record_property: Callable
):
    racks.create_on(fault, in_turn(6), STAGED | SHORT)
    with Load(racks, fault, 6, BYTES_PER_S) as load:
        began = staged_from(network, load, STAGED_AGAIN_S)
        bucket.fault, failed = bucket.hanging if fault == "hangs" else failing, time.monotonic()
        time.sleep(DIRECT_S)
        writes = bucket.count("PUT")
        time.sleep(OUTAGE_S - DIRECT_S)
        probes = bucket.count("PUT") - writes
        bucket.fault, mended = sound, time.monotonic()
        again_s = staged_from(network, load, 4 * STAGED_AGAIN_S) - mended
    slowest_ms = percentile_ms(load.acked, began, time.monotonic(), 1)
    direct_ms = percentile_ms(load.acked, failed + DIRECT_S, failed + DIRECT_S + 1, 0.9)
    told = f"slowest acknowledgement {slowest_ms:.0f} ms, p90 {direct_ms:.0f} ms after {DIRECT_S} s,"
    told += f" {probes} further PUTs, staged again in {again_s:.1f} s"
    record_property(f"the store {fault} for {OUTAGE_S} s", told)
    assert slowest_ms <= SLOWEST_MS and direct_ms < UNHELD_MS and again_s <= STAGED_AGAIN_S, told
    assert probes <= OUTAGE_S * len(RACKS) / 2, told

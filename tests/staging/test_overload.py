"""Producers of a staged topic offer three times what the volumes take."""

import pytest

from overload.loads import Load, offering
from staging.buckets import serve_bucket
from staging.racks import ROOMY, in_turn, new_racks
from support.commands import output_of
from support.harness import HOST
from support.volumes import on_volumes

pytestmark = [pytest.mark.chronik_only, pytest.mark.alone, pytest.mark.root, pytest.mark.own_hardware]

MB_PER_S, SECONDS, RECORD_BYTES = 12, 20, 2_000


@pytest.mark.parametrize("client", ["librdkafka", "java"])
def test_each_record_is_stored_once_and_no_node_is_demoted(request, client: str, record_property):
    """All clients are in rack b."""
    bucket = serve_bucket(request)
    racks = new_racks(request, ROOMY | bucket.settings())
    with on_volumes(racks.nodes, MB_PER_S):
        racks.start().create_on("heavy", in_turn(24))
        racks.create_on("light", in_turn(6), {})
        output_of(racks.bootstrap, "config", "set", "--broker-default", f"chronik.rack.networks=b={HOST}/32")
        load = Load("heavy", RECORD_BYTES, 3 * MB_PER_S * 1e6 / RECORD_BYTES, SECONDS, 3, client)
        with (
            offering(racks.bootstrap, load) as heavy_running,
            offering(racks.bootstrap, Load("light", 256, 1_000, SECONDS)) as light_running,
        ):
            heavy, light = heavy_running.outcome(), light_running.outcome()
        told = f"{heavy.mb_per_s():.1f} MB/s, {bucket.count('PUT')} PUTs, light p99 {light.p99_s * 1e3:.0f} ms"
        record_property(f"overload of {client}", told)
        assert bucket.count("PUT") > SECONDS, told
        assert not [line for node in racks.nodes for line in node.stderr().splitlines() if "demoted" in line]
        heavy.assert_stored_once(racks.bootstrap)
        light.assert_stored_once(racks.bootstrap)

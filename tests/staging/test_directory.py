"""The main path of staging, with a directory as the bucket."""

from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from staging.loads import RackReader, RackWriter
from staging.racks import PATIENT, ROOMY, in_turn, new_racks
from support.deadline import PATIENCE_S, wait_until
from support.metrics import scrape

pytestmark = pytest.mark.chronik_only

SAVED = 'chronik_staging_saved_bytes_total{topic="t"}'


@pytest.mark.gate
def test_records_pass_the_bucket_and_outlive_the_node_of_their_rack(request: pytest.FixtureRequest, tmp_path: Path):
    racks = new_racks(request, ROOMY | PATIENT | {"chronik.staging.url": str(tmp_path)}).start()
    racks.create_on("t", in_turn(3))
    entry = next(it for it in racks.nodes if not it.is_controller())
    client = AdminClient(racks.client(entry.rack))
    assert {it.leader for it in client.list_topics("t", PATIENCE_S).topics["t"].partitions.values()} == {entry.node_id}
    with RackReader(racks, "t", 3, entry.rack) as reader:
        with RackWriter(racks, "t", entry.rack) as writer:
            have_loaded = lambda: all(scrape(it).get(SAVED) for it in racks.others(entry))
            wait_until("the other nodes to take records from the bucket", PATIENCE_S, have_loaded)
            writer.wait_for_progress()
            entry.kill9()
            writer.wait_for_progress()
        writer.assert_stored(reader.wait_for(len(writer.sent)))

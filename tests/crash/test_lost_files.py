"""Files that vanish under a running server, and a disk that has become read-only."""

import json
import shutil
from pathlib import Path

import pytest
from confluent_kafka import KafkaError

from crash.filled import PROPERTIES, Filled, fill
from support import raw, wire
from support.admin import create_topic
from support.commands import command
from support.deadline import PATIENCE_S, Deadline
from support.disks import broker_on, make_disk
from support.web import get_page

pytestmark = pytest.mark.chronik_only

# What a log writes between two syncs of its segment at most, with this journal.
UNNOTICED_BYTES = 16 << 20


@pytest.mark.parametrize(
    ("removed", "batch_bytes"), [("topics/t-0.*", 50_000), ("topics/t-0.*", 1_200_000), ("journal", 1_000)]
)
def test_nothing_more_is_acknowledged_into_a_removed_file(start_broker, removed: str, batch_bytes: int):
    broker, batch = start_broker(PROPERTIES), raw.record_batch(bytes(batch_bytes))
    create_topic(broker.bootstrap, "t", 1, {"max.message.bytes": str(2 << 20)})
    with wire.Connection(broker.port, PATIENCE_S) as producer:
        while not any(broker.data_dir.glob("topics/t-0.*/*.log")):
            assert raw.produce(producer, "t", 0, batch) == wire.ERROR_NONE
        shutil.rmtree(*broker.data_dir.glob(removed))
        acknowledged, deadline = 0, Deadline(PATIENCE_S)
        while (error := raw.produce(producer, "t", 0, batch)) == wire.ERROR_NONE:
            acknowledged += len(batch)
            assert acknowledged < UNNOTICED_BYTES
            deadline.check("a refusal")
    assert error == KafkaError.KAFKA_STORAGE_ERROR
    broker.wait_for_line("another program has removed")
    # Without one partition, the server still serves the others.
    assert get_page(broker, "/readyz")[0] == (503 if removed == "journal" else 200)
    findings = json.loads(command(broker.bootstrap, "doctor", "--output=json").stdout)
    assert any(it["level"] == "problem" for it in findings), findings
    broker.kill9()


@pytest.mark.root
def test_records_are_read_from_a_disk_that_an_error_has_made_read_only(tmp_path: Path):
    disk = make_disk(tmp_path, 512 << 20, "errors=remount-ro")
    with broker_on(disk, tmp_path / "broker", PROPERTIES) as broker:
        broker.start()
        filled = Filled(broker, fill(broker))
        # No segment is open then.
        broker.restart()
        disk.report_error()
        with pytest.raises(OSError, match="Read-only"):
            (disk.path / "probe").touch()
        filled.assert_whole()

"""Tables that a release wrote keep their snapshots, and get the records that they lacked when its server was killed.

The archive has the folders `data`, `lake` and `backup`. `tables.json` has, for each topic, the id of its table, its
last snapshot, and the numbers of that snapshot's rows and of the topic's records.
"""

import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from support.admin import set_config
from support.commands import output_of
from table.lakes import Lake, consumed, latest, raw

pytestmark = pytest.mark.chronik_only

VERSIONS = sorted(path.parent for path in Path(__file__).parent.glob("*/tables.json"))
# The metadata of the tables names this folder.
HOME = Path("/var/tmp/chronik-released-tables")
UPSERTS = "stock"
PARTITIONS = 2


@pytest.fixture
def home() -> Iterator[Path]:
    HOME.mkdir()
    yield HOME
    shutil.rmtree(HOME)


@pytest.mark.parametrize("version", VERSIONS, ids=lambda path: path.name)
def test_the_tables_of_a_release_are_as_they_were_and_go_on(home: Path, new_broker, version: Path, tmp_path: Path):
    subprocess.run(["tar", "xSf", version / "tables.tar.xz", "-C", home], check=True)
    lake = Lake(new_broker(properties={"chronik.table.url": str(home / "lake")}))
    lake.broker.data_dir = home / "data"
    lake.broker.start()
    restored = new_broker(properties={"chronik.table.url": str(tmp_path / "lake")})
    restored.start()
    output_of(restored.bootstrap, "backup", "restore", home / "backup")
    for topic, stored in json.loads((version / "tables.json").read_text()).items():
        set_config(lake.bootstrap, topic, {"chronik.table.lag.ms": "100"})
        if topic == UPSERTS:
            # One of the records that the table does not have yet is damaged.
            lake.follow(lake.wait_trouble(topic, "stopped", "a record is rejected"), "accept")
        assert not lake.settle(topic)["missed_offsets"]
        table, records = lake.table(topic), consumed(lake.bootstrap, topic, PARTITIONS)
        assert (str(table.metadata.table_uuid), len(records)) == (stored["uuid"], stored["records"][0])
        assert table.scan(snapshot_id=stored["snapshot"]).to_arrow().num_rows == stored["rows"][0]
        wanted = latest(records) if topic == UPSERTS else records
        assert [it[:3] for it in raw(lake.rows(topic))] == [it[:3] for it in wanted]
        assert consumed(restored.bootstrap, topic, PARTITIONS) == records

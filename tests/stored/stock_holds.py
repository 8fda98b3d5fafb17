"""What a node stores from feature version 3 on: holds, a table that the cluster remembers with the offsets of each of
its snapshots, and jobs that wait or are cancelled.

For a new version of any format, run this. It fills a server of the release build, or of CHRONIK_SERVER, kills it, and
writes `holds.tar.xz` and `holds.json` into the folder:

    PYTHONPATH=tests target/venv/bin/python -m stored.stock_holds tests/stored/DATE

The archive has the folders `data` and `lake`.
"""

import json
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from queues.jobs import ANY_TIME, DELAY, LONGEST, ORDER, finish, jobs, stored, wait_stored
from queues.sharing import Member, Queue
from stored.stock import FIRST_TIME_MS, LATER
from stored.stock_queues import PROPERTIES, ask
from support.admin import create_topic, set_config
from support.batches import now_ms
from support.harness import ChronikBroker
from support.logs import logs_of
from table.lakes import Lake, numbered

# The metadata of the table names this folder.
HOME = Path("/var/tmp/chronik-stored-holds")
# The topic of a disabled table, one that a reader of its own holds, and one that nothing holds.
ORDERS, HELD, UNHELD = "orders", "held", "unheld"
# Each batch gets a segment, and has expired. A hold lasts as long as these files do.
EXPIRED = {"retention.ms": "1", "segment.bytes": "1024", "chronik.retention.hold.ms": str(LONGEST // 2)}
STATE_KEYS = ["chronik.retention.hold.offsets", "chronik.retention.hold.timestamp", "chronik.table.id"]
# The table has the batches before its hold, each in a snapshot.
BATCHES, BATCH_RECORDS, HELD_FROM = 5, 10, 30
JOBS, TIMERS = "jobs", "timers"
# The first two jobs wait until 2100. Of the six others, two are accepted and one is cancelled.
WAITING, LEFT = [0, 1], [4, 5, 7]
FAR_MS = 4_102_444_800_000
TOPIC = 2


@contextmanager
def home() -> Iterator[Path]:
    HOME.mkdir()
    try:
        yield HOME
    finally:
        shutil.rmtree(HOME)


def lake_of(broker: ChronikBroker) -> Lake:
    """Of a broker that has not started."""
    broker.properties |= PROPERTIES | LATER | {"chronik.table.url": str(HOME / "lake")}
    broker.data_dir = HOME / "data"
    return Lake(broker)


def timers(lake: Lake) -> Queue:
    return Queue(lake.bootstrap, JOBS, 1, {DELAY: 0, ORDER: "key"}, ANY_TIME, TIMERS)


def state(lake: Lake) -> dict:
    """What clients see without a change to anything."""
    topics = [ORDERS, HELD, UNHELD]
    asked = [{"resourceType": TOPIC, "resourceName": it, "configurationKeys": STATE_KEYS} for it in topics]
    results = ask(lake.broker, "DescribeConfigs", resources=asked)["results"]
    queue = timers(lake)
    return {
        "logs": {topic: list(logs_of([lake.broker], topic)[0][:2]) for topic in topics},
        "settings": {it["resourceName"]: {one["name"]: one["value"] for one in it["configs"]} for it in results},
        "jobs": stored(queue)._asdict(),
        "start offset and lag": list(queue.offsets()[0]),
    }


def fill_logs(lake: Lake) -> dict:
    """Returns what the table has."""
    lake.create(ORDERS, EXPIRED)
    hold = {"chronik.retention.hold.offsets": str(HELD_FROM), "chronik.retention.hold.timestamp": str(now_ms())}
    create_topic(lake.bootstrap, HELD, 1, EXPIRED | hold)
    create_topic(lake.bootstrap, UNHELD, 1, EXPIRED)
    snapshots = []
    for first in range(0, BATCHES * BATCH_RECORDS, BATCH_RECORDS):
        if first == HELD_FROM:
            lake.run("table", "flush", ORDERS)
            table = lake.table(ORDERS)
            set_config(lake.bootstrap, ORDERS, {"chronik.table.enable": "false"})
            lake.broker.restart()
        old = {"timestamp": FIRST_TIME_MS, "headers": {"filler": "x" * 72}, "partition": 0}
        for topic in (ORDERS, HELD, UNHELD):
            lake.write(topic, [it | old for it in numbered(first, BATCH_RECORDS)])
        if first < HELD_FROM:
            lake.settle(ORDERS)
            snapshots.append(lake.table(ORDERS).current_snapshot().snapshot_id)
    # The replay of the journal would put several batches into one segment.
    lake.broker.restart()
    return {"uuid": str(table.metadata.table_uuid), "snapshots": snapshots}


def fill_jobs(lake: Lake) -> None:
    queue = timers(lake)
    queue.append(jobs([FAR_MS] * 2, [b"later"] * 2))
    queue.append(jobs([FIRST_TIME_MS] * 6, [b"now"] * 6))
    member = Member(queue)
    assert finish(member, 2) == [2, 3]
    member.leave()
    lake.run("group", "cancel", TIMERS, f"--topic={JOBS}", "--partition=0", "--offsets=6-6", "--execute")
    wait_stored(queue, waiting=len(WAITING))


def main(folder: Path) -> None:
    with home() as root:
        lake = lake_of(ChronikBroker(root / "work"))
        lake.broker.start()
        table = fill_logs(lake)
        fill_jobs(lake)
        expected = {"state": state(lake), "table": table}
        lake.broker.kill9()
        folder.mkdir(exist_ok=True)
        subprocess.run(["tar", "cSJf", folder / "holds.tar.xz", "-C", root, "data", "lake"], check=True)
    (folder / "holds.json").write_text(json.dumps(expected, indent=1, sort_keys=True) + "\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))

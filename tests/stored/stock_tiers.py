"""What a node with tiered topics stores, on its disk and in its bucket.

For a new version of any format, run this. It fills a server of the release build, or of CHRONIK_SERVER, and writes
`tiers.tar.xz` and `tiers.json` into the folder:

    PYTHONPATH=tests target/venv/bin/python -m stored.stock_tiers tests/stored/DATE

The archive has the folders `killed` and `clean`, each with `data` and `bucket`. The server has come back from the
bucket once, so its logs begin with bases.
"""

import json
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from confluent_kafka import TopicPartition

from backup.backups import CODECS, orders, produce
from remote.remotes import LOCAL_START, TIERED, configure, edge, remote, wait_uploaded, with_bucket
from stored import stock
from support.admin import admin, commit, create_topic, delete_topic
from support.deadline import PATIENCE_S, wait_until
from support.harness import Broker, ChronikBroker
from support.producing import transactional

# The bucket lies in the server's working directory.
PROPERTIES = with_bucket("bucket") | {"transaction.state.log.num.partitions": "1"}
KEPT = TIERED | {"retention.ms": "-1", "file.delete.delay.ms": "0"}
TOPICS = {
    "orders": KEPT,
    "compacted": KEPT | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"},
    "ledger": KEPT,
    "long": KEPT,
    "tail": KEPT | {"local.retention.ms": "-2"},
    "gone": KEPT,
}
# More than a root holds.
OBJECTS = 260


def state(broker: Broker) -> dict:
    """What clients see."""
    seen = stock.state(broker.bootstrap)
    return json.loads(json.dumps({part: seen[part] for part in ("topics", "configs", "groups")}))


def fill(broker: Broker) -> None:
    bootstrap = broker.bootstrap
    for topic, settings in TOPICS.items():
        create_topic(bootstrap, topic, 2 if topic == "orders" else 1, settings)
    for turn, codec in enumerate(CODECS):
        produce(bootstrap, "orders", orders(100 * turn, 100), compression_type=codec)
        produce(bootstrap, "compacted", [(f"key-{n}", f"{turn}" if n % 5 != turn else None) for n in range(50 - turn)])
    for topic in ("tail", "gone"):
        produce(bootstrap, topic, orders(0, 100))
    producer = transactional(bootstrap, "ledger")
    for turn in range(7):
        producer.begin_transaction()
        producer.produce("ledger", f"entry {turn}")
        producer.flush(PATIENCE_S)
        (producer.abort_transaction if turn % 2 else producer.commit_transaction)(PATIENCE_S)
    for end in range(1, OBJECTS + 1):
        producer.begin_transaction()
        producer.produce("long", f"{end}")
        producer.commit_transaction(PATIENCE_S)
        wait_until("the eviction", PATIENCE_S, lambda end=end: edge(broker, "long", LOCAL_START) == 2 * end)
    for topic in TOPICS:
        wait_uploaded(bootstrap, topic, is_evicted=topic != "tail")
    client = admin(bootstrap)
    (deleted,) = client.delete_records([TopicPartition("orders", 0, 17)]).values()
    deleted.result(PATIENCE_S)
    commit(bootstrap, "old-group", [TopicPartition("orders", 0, 42)])
    # A coordinator writes its offsets when it begins.
    broker.restart()
    groups = lambda: broker.root.glob("bucket/groups/*")
    wait_until("the groups", PATIENCE_S, lambda: any(b"old-group" in path.read_bytes() for path in groups()))
    produce(bootstrap, "orders", orders(500, 100))
    wait_uploaded(bootstrap, "orders")


def keep(broker: Broker, copy: Path) -> None:
    copy.mkdir()
    subprocess.run(["cp", "-a", broker.data_dir, broker.root / "bucket", copy], check=True)


def main(folder: Path, root: Path) -> None:
    hurried = {"remote.log.manager.task.interval.ms": "5", "log.retention.check.interval.ms": "5"}
    broker = ChronikBroker(root / "work", PROPERTIES | hurried)
    broker.start()
    fill(broker)
    broker.kill9()
    shutil.rmtree(broker.data_dir)
    broker.start()
    remote("recover", broker.root / "bucket", brokers=broker.bootstrap)
    delete_topic(broker.bootstrap, "gone")
    configure(broker.bootstrap, "--broker-default", "chronik.remote.upload.ms=3600000")
    produce(broker.bootstrap, "orders", orders(600, 100))
    wait_uploaded(broker.bootstrap, "orders")
    expected = {"bucket": state(broker)}
    produce(broker.bootstrap, "tail", orders(100, 10))
    expected["node"] = state(broker)
    broker.kill9()
    keep(broker, root / "killed")
    broker.start()
    broker.stop()
    keep(broker, root / "clean")
    folder.mkdir(exist_ok=True)
    subprocess.run(["tar", "cSJf", folder / "tiers.tar.xz", "-C", root, "killed", "clean"], check=True)
    (folder / "tiers.json").write_text(json.dumps(expected, indent=1, sort_keys=True) + "\n")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        main(Path(sys.argv[1]), Path(scratch))

"""A backup of many small partitions has many objects under way, and asks the cluster little."""

import os
import threading

import pytest

from backup.backups import backup
from backup.test_backup_s3_faults import PLACE, Bucket, Handler
from support.commands import output_of
from support.metrics import requests_to
from support.producing import new_producer
from support.web import serving_http

pytestmark = pytest.mark.chronik_only

# A request for a data file waits so long for others, until enough are under way.
DELAY_S = 0.2
AT_ONCE = 16


class FarBucket(Bucket):
    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__()
        self.RequestHandlerClass = FarHandler
        self.running = self.most = 0
        self.changed = threading.Condition()


class FarHandler(Handler):
    server: FarBucket

    def delayed(self) -> None:
        bucket = self.server
        if self.path.endswith(".log"):
            with bucket.changed:
                bucket.running += 1
                bucket.most = max(bucket.most, bucket.running)
                bucket.changed.notify_all()
                bucket.changed.wait_for(lambda: bucket.most >= AT_ONCE, DELAY_S)
                bucket.running -= 1
        self.serve()

    do_GET = do_PUT = do_DELETE = delayed


@pytest.mark.parametrize("count", [24, 240])
def test_small_partitions_are_copied_side_by_side(started, monkeypatch, count: int):
    source, target, topics = started(), started(), [f"t{it:03}" for it in range(count)]
    output_of(source.bootstrap, "topic", "create", *topics)
    producer = new_producer(source.bootstrap)
    for topic in topics:
        producer.produce(topic, topic.encode())
    assert producer.flush(30) == 0
    output_of(source.bootstrap, "group", "reset-offsets", "g", f"--topic={topics[0]}", "--to-latest", "--execute")
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    with serving_http(FarBucket()) as bucket:
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{bucket.server_port}")
        for name, value in {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "NO_PROXY": "*"}.items():
            monkeypatch.setenv(name, value)
        most = {}

        def run(*words: str, brokers: str | None = None) -> None:
            bucket.most = 0
            backup(*words, brokers=brokers)
            most[words[0]] = bucket.most

        with requests_to(source) as got:
            run("create", PLACE, brokers=source.bootstrap)
        run("verify", PLACE)
        run("restore", PLACE, brokers=target.bootstrap)
    print(most, got.total(), dict(got))
    assert min(most.values()) >= AT_ONCE
    assert got["Metadata"] <= 20 and got["DescribeConfigs"] <= 3 and got["OffsetFetch"] <= 3
    assert output_of(target.bootstrap, "consume", topics[-1], "-b", "-e", "-f", "value").split() == topics[-1:]

"""Spark's batch queries and Structured Streaming."""

import time
from itertools import count, islice

import pytest

from ecosystem.deployment import Deployment, jars

pytestmark = [pytest.mark.chronik_only, pytest.mark.slow]

# What `spark-submit` would pass.
OPENS = [
    *(
        f"--add-opens=java.base/{it}=ALL-UNNAMED"
        for it in ("sun.nio.ch", "java.nio", "java.lang.invoke", "sun.util.calendar")
    ),
    "--sun-misc-unsafe-memory-access=allow",
]


def test_a_range_is_exact_and_a_stream_misses_nothing(deployment: Deployment, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SPARK_LOCAL_IP", "127.0.0.1")
    numbers, first_ms = count(), int(time.time() * 1_000)

    def feed(partitions: int = 3) -> None:
        record = lambda it: {"value": str(it), "partition": it % partitions, "timestamp": first_ms + it}
        deployment.write("app-in", map(record, islice(numbers, 300)))

    copied = lambda topic: sorted(map(int, deployment.values(topic)))
    deployment.create("app-in", "app-range", "app-out")
    feed()
    deployment.compile(jars("spark"), "SparkCopy")
    deployment.start(jars("spark"), *OPENS, "SparkCopy", str(first_ms + 100), str(first_ms + 200))
    deployment.wait("the stream", lambda: copied("app-out"))
    assert copied("app-range") == list(range(100, 200))

    deployment.kill_each_node(feed)
    deployment.add_partitions("app-in", 5)
    feed(5)
    written = list(range(next(numbers)))
    deployment.wait("all records", lambda: len(copied("app-out")) >= len(written))
    assert copied("app-out") == written

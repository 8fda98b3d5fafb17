"""Flink's exactly-once sink. Flink 1 uses protocol 1. Flink 2 writes with protocol 2, and resumes with 1."""

from itertools import accumulate, count, islice

import pytest

from ecosystem.deployment import PROGRAM_PATIENCE_S, Deployment, jars

pytestmark = [pytest.mark.chronik_only, pytest.mark.slow]

HALTED = 42


@pytest.mark.parametrize(("flink", "naming"), [("flink-1", "default"), ("flink-2", "default"), ("flink-2", "POOLING")])
def test_sums_arrive_once_and_in_order(deployment: Deployment, flink: str, naming: str) -> None:
    numbers = count(1)
    feed = lambda: deployment.write("app-in", ({"value": str(it), "partition": it % 3} for it in islice(numbers, 300)))
    deployment.create("app-in", "app-out")
    feed()
    if flink == "flink-1":
        deployment.use_java_17()
    deployment.compile(jars(flink), "FlinkSums")
    assert deployment.start(jars(flink), "FlinkSums", naming).wait(PROGRAM_PATIENCE_S) == HALTED
    assert deployment.read("app-out", "read_uncommitted") and not deployment.read("app-out"), "a transaction is open"

    deployment.start(jars(flink), "FlinkSums", naming, (deployment.folder / "halted").read_text())
    deployment.wait("the resumed job", lambda: deployment.read("app-out"))
    deployment.kill_each_node(feed)
    written = range(1, next(numbers))
    deployment.wait("the last sum", lambda: any(it.endswith(f" {sum(written)}") for it in deployment.values("app-out")))

    rows = [(it.partition(), *map(int, it.value().split())) for it in deployment.read("app-out")]
    by_sum = sorted(rows, key=lambda row: row[2])
    _, added, sums = zip(*by_sum, strict=True)
    assert sorted(added) == list(written) and sums == tuple(accumulate(added))
    assert sorted(rows, key=lambda row: row[0]) == sorted(by_sum, key=lambda row: row[0])

"""Tiered storage waits for level 1, so the old release never meets a log that the bucket has a part of."""

import json
from pathlib import Path

import pytest

from backup.backups import orders, produce
from support.clusters import Cluster
from support.commands import command
from support.deadline import PATIENCE_S, wait_until
from support.harness import server_binary
from upgrade.versions import NEWEST_MARK, install, refused_start, report, wait_marked, wait_raisable

pytestmark = pytest.mark.chronik_only

QUICK = {"chronik.remote.upload.ms": "0", "remote.log.manager.task.interval.ms": "200"}
RECORDS = 1_000


def test_a_topic_of_the_release_is_tiered_after_the_raise_and_the_release_stays_out(
    cluster: Cluster, old, tmp_path: Path
):
    bucket, last = tmp_path / "bucket", cluster.nodes[2]
    for node in cluster.nodes:
        install(node, old)
    cluster.start({"log.retention.check.interval.ms": "200"})
    cluster.create_topic("t", 1)
    records = orders(0, RECORDS)
    produce(cluster.bootstrap, "t", records)
    keys = ("remote.storage.enable=true", "local.retention.ms=1")
    tier = lambda node: command(node.bootstrap, "config", "set", "--topic", "t", *keys)
    for node in cluster.nodes:
        for asked in (cluster.nodes[0], last):
            assert tier(asked).returncode == 1
        install(node, server_binary())
        node.properties |= QUICK | {"chronik.remote.url": str(bucket)}
        node.restart()
        cluster.wait_in_sync("t")
    refused = tier(last)
    assert refused.returncode == 1 and "upgrade --finalize" in refused.stderr and not bucket.exists(), refused

    wait_raisable(cluster.bootstrap)
    report(cluster.bootstrap, "--finalize")
    wait_marked(cluster.nodes)
    assert tier(last).returncode == 0
    status = lambda: json.loads(command(cluster.bootstrap, "remote", "status", "--output=json").stdout)["topics"]
    wait_until("the eviction", PATIENCE_S, lambda: [it["partitions"][0]["local_start"] for it in status()] == [RECORDS])
    last.kill9()
    install(last, old)
    assert NEWEST_MARK in refused_start(last)
    (entries,) = cluster.read("t", RECORDS)
    assert [entry.value.decode() for entry in entries] == [value for _key, value in records]

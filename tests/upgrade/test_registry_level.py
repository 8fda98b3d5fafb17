"""The schema registry beside nodes of the old release."""

from pathlib import Path

import pytest

from backup.backups import backup, produce
from schemas.registries import Registry, fixed
from support.clusters import Cluster
from support.codes import HTTP_UNAVAILABLE, final_code
from support.commands import command
from support.deadline import PATIENCE_S
from support.harness import server_binary
from upgrade.versions import install, report, wait_raisable

pytestmark = pytest.mark.chronik_only


def test_it_waits_for_level_1_and_then_serves_the_topic_that_was_there(cluster: Cluster, old: Path, tmp_path: Path):
    new, *others = cluster.nodes
    registry = Registry(new)
    for node in others:
        install(node, old)
    cluster.start()
    cluster.create_topic("_schemas", 1, {"cleanup.policy": "compact"})
    key = '{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}'
    produce(cluster.bootstrap, "_schemas", [(key, '{"subject":"a","version":1,"id":7,"schema":"\\"int\\""}')])

    for line in ("GET /schemas/ids/7", "POST /subjects/b/versions"):
        status, answer = registry.ask(line, fixed(1) if "POST" in line else None)
        assert status == 501 and "upgrade" in answer["message"]
    for node in cluster.nodes:
        listed = command(node.bootstrap, "schema", "list")
        assert listed.returncode == 1 and "schema registry" in listed.stderr, listed
        assert "registry" not in command(node.bootstrap, "doctor").stdout
    assert backup("create", tmp_path, brokers=cluster.bootstrap)["topics"] == 1

    for node in others:
        node.stop()
        install(node, server_binary())
        node.start()
        cluster.wait_in_sync("_schemas")
    wait_raisable(cluster.bootstrap)
    report(cluster.bootstrap, "--finalize")
    assert final_code(lambda: registry.ask("GET /schemas/ids/7")[0], PATIENCE_S, HTTP_UNAVAILABLE | {501}) == 200
    assert registry.register("b", fixed(1)) == 8

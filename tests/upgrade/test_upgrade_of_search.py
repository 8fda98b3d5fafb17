"""Records with schemas under two versions, whose indexes have different formats."""

from pathlib import Path

import pytest

from schemas.registries import Registry
from search.indexing import INDEXED, found, slices, wait_indexed
from search.orders import ORDER, assert_indexed, body, send, write_orders
from support.clusters import Cluster
from support.codes import HTTP_UNAVAILABLE, final_code
from support.deadline import PATIENCE_S, wait_until
from support.harness import server_binary
from upgrade.versions import install, upgrade, wait_raisable

pytestmark = pytest.mark.chronik_only

# In the last page of a slice, from its end.
VERSION_BYTE = -8


def test_the_index_goes_forth_and_back_and_is_decoded_after_the_raise(cluster: Cluster, old: Path):
    def switch(nodes: list, program: Path, version: int) -> None:
        for node in nodes:
            node.stop()
            install(node, program)
            node.start()
            cluster.wait_in_sync("t")
            wait_indexed(node)
            assert {path.read_bytes()[VERSION_BYTE] for path in slices(node, "t")} == {version}
            for asked in cluster.nodes:
                assert len(found([asked], "t", "needle")[0]) == 1

    for node in cluster.nodes:
        install(node, old)
    cluster.start()
    cluster.create_topic("t", 3, INDEXED)
    write_orders(cluster.bootstrap, "t", 1)
    send(cluster.bootstrap, "t", [{"value": b"\0\0\0\0\x01 needle"}])
    new, first = Path(server_binary()), cluster.nodes[0]
    switch([first], new, 3)
    switch([first], old, 1)
    registry = Registry(first)
    switch(cluster.nodes, new, 3)
    assert_indexed(cluster.nodes, "t", "status:failed", [])

    wait_raisable(cluster.bootstrap)
    assert upgrade(cluster.bootstrap, "--finalize").returncode == 0
    register = lambda: registry.ask("POST /subjects/t-value/versions", body(ORDER))[0]
    assert final_code(register, PATIENCE_S, HTTP_UNAVAILABLE | {501}) == 200
    wait_until("every node to decode", PATIENCE_S, lambda: all(found([it], "t", "n:1")[0] for it in cluster.nodes))
    assert_indexed(cluster.nodes, "t", "status:failed", [{"n": 1234, "status": "failed"}])

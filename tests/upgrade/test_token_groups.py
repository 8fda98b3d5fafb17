"""A node of the last release knows no groups, so the cluster takes no ACL for one until that node is gone."""

import pytest

from security.acls import TOPIC_REFUSED, Acl
from security.bearers import PARTITIONS, PATIENCE_S, ROOT, Bearers, of_group
from support.batches import Batch
from support.deadline import wait_until
from support.harness import server_binary
from support.requests import produce
from upgrade.versions import Release, install

pytestmark = [pytest.mark.chronik_only, pytest.mark.kafka_tools]

UNKNOWN_TOPIC = 3


def test_a_denial_of_a_group_is_taken_only_when_every_node_obeys_it(request: pytest.FixtureRequest, release: Release):
    bearers = Bearers(request)
    old = bearers.nodes[2]
    install(old, release.program)
    bearers.start()
    write = Acl("ann", "Write", "Topic", "t")
    bearers.create("t", write.creation())
    deny = ("acl", "create", "--deny", "Group:contractors", "--operation", "write", "--topic", "t")
    assert "cluster upgrade --finalize" in bearers.run(*deny, status=1)

    # The old node serves a client that is introduced with groups.
    ann = bearers.forwarded("ann", groups=["contractors"])
    writes = lambda *before: [ann.settled(produce("", "t", Batch(), partition=it), *before) for it in PARTITIONS]
    assert writes(UNKNOWN_TOPIC, TOPIC_REFUSED) == [0] * 3

    # It takes any ACL itself, as it always has.
    bearers.connect(ROOT, old.port).must("CreateAcls", creations=[of_group("others", write.denied())])
    found = lambda: "does not hold on nodes of 0.4.0" in bearers.run("doctor", status=None)
    wait_until("the finding", PATIENCE_S, found)

    old.stop()
    install(old, server_binary())
    old.start()
    finalize = lambda: bearers.run("cluster", "upgrade", "--finalize", status=None)
    wait_until("the raise", PATIENCE_S, lambda: finalize() and not found())
    bearers.run(*deny)
    # The tunnel to node 2 is from before the raise.
    assert writes(0) == [TOPIC_REFUSED] * 3

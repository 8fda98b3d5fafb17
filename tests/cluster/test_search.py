"""Any node searches all partitions, also while nodes die."""

import json
import subprocess
from functools import partial
from itertools import cycle, islice

import elasticsearch.helpers
import opensearchpy
import pytest
from confluent_kafka.admin import NewTopic

from search.searching import Port, place, search
from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.tools import require_tool

pytestmark = pytest.mark.chronik_only

RECORDS = 3_000
FAILED = {"query": {"match": {"status": "failed"}}}
# An answer of 503 names a partition that has no leader yet. The clients ask again, with the same token.
RETRIES = {"max_retries": 20}


def fill(cluster: Cluster) -> None:
    orders = [f"{n}|" + json.dumps({"n": n, "status": "failed" if n % 3 else "paid"}) for n in range(RECORDS)]
    cluster.node(1).run("produce", "t", "--key-separator", "|", records=orders)


def scan_by_elasticsearch(urls: list[str]):
    client = elasticsearch.Elasticsearch(urls, request_timeout=PATIENCE_S, **RETRIES)
    return elasticsearch.helpers.scan(client, FAILED, index="t", size=100, raise_on_error=False)


def scan_by_opensearch(urls: list[str]):
    client = opensearchpy.OpenSearch(urls, timeout=PATIENCE_S, **RETRIES)
    return opensearchpy.helpers.scan(client, FAILED, index="t", size=100, raise_on_error=False)


def scan_by_curl(urls: list[str]):
    """Asks the nodes in turn. What fails goes to the next one."""
    turns = cycle(urls)

    def ask(path: str, body: dict) -> dict | None:
        command = [require_tool("curl"), "-sS", "--fail", "--noproxy", "*", "--json", json.dumps(body)]
        done = subprocess.run([*command, next(turns) + path], capture_output=True, timeout=PATIENCE_S)
        assert b"returned error" not in done.stderr or b"error: 503" in done.stderr, done
        return None if done.returncode else json.loads(done.stdout)

    page = ask("/t/_search?size=100", FAILED)
    yield from page["hits"]["hits"]
    while not page["chronik"]["complete"]:
        token = {"scroll_id": page["chronik"]["next"]}
        page = wait_until("the next page", PATIENCE_S, partial(ask, "/_search/scroll", token))
        yield from page["hits"]["hits"]


@pytest.mark.parametrize("scan", [scan_by_elasticsearch, scan_by_opensearch, scan_by_curl])
def test_a_scroll_outlasts_the_controller_and_sees_no_later_record(cluster: Cluster, scan):
    ports = [Port(node) for node in cluster.nodes]
    cluster.start()
    cluster.create_topic("t", 6)
    fill(cluster)
    hits = scan([port.url for port in ports])
    found = list(islice(hits, 150))
    fill(cluster)
    cluster.controller().kill9()
    found += hits
    assert len({place(hit) for hit in found}) == len(found)
    assert {hit["_source"]["n"] for hit in found} == {n for n in range(RECORDS) if n % 3}
    assert len(found) == RECORDS * 2 // 3


def test_a_partition_without_a_leader_is_named_and_searched_later(cluster: Cluster):
    ports = [Port(node) for node in cluster.nodes]
    cluster.start()
    one, _two, three = cluster.nodes
    cluster.create(NewTopic("t", 2, replica_assignment=[[2], [3]]))
    cluster.wait_healed("t")
    for partition in ("0", "1"):
        one.run("produce", "t", "--partition", partition, "hello")
    three.kill9()
    cluster.wait_for("t", "one leader", lambda it: it.leader != 3)

    status, some = ports[0].ask("/t/_search?q=hello")
    assert status == 200 and [place(hit) for hit in some["hits"]["hits"]] == [(0, 0)]
    assert some["_shards"]["failed"] == 1 and some["chronik"]["reason"] == "partitions failed"
    assert some["chronik"]["partitions"]["t-1"] == {"searched": None, "log": None, "failure": "it has no leader"}
    by_command = search(one.bootstrap, "t", "hello")
    assert (by_command.status, by_command.places) == (1, [(0, 0)])
    assert by_command.complaint.endswith("cannot search t-1: it has no leader\n")

    three.start()
    cluster.wait_healed("t")
    assert search(three.bootstrap, "--next", by_command.coverage["next"]).places == [(1, 0)]
    status, rest = ports[2].ask("/_search/scroll", {"scroll_id": some["chronik"]["next"]})
    assert [place(hit) for hit in rest["hits"]["hits"]] == [(1, 0)] and rest["chronik"]["complete"]

"""Each reason for which staging saves less than it should, provoked on three nodes and named by `doctor`."""

import json
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from cluster.prometheus import MONITORING
from remote.fake_s3 import Answer, FakeS3, Fault, Request, Serve, error, flipped
from staging.counting import LARGE, STAGED, create, start_in_racks, traffic, write
from support.clusters import Cluster
from support.commands import command, output_of, said_by
from support.deadline import PATIENCE_S, watch
from support.metrics import scrape
from support.producing import IDEMPOTENT, write_records
from support.tools import require_tool
from support.web import serving_http

pytestmark = pytest.mark.chronik_only

TOPIC = "clicks"
URL = "s3://staging/cluster"
IMPATIENT = {"chronik.staging.timeout.ms": "1000"}


@pytest.fixture
def bucket(tmp_path: Path) -> Path:
    return tmp_path / "bucket"


@pytest.fixture
def store(cluster: Cluster) -> Iterator[FakeS3]:
    """For the faults that a directory can not have. The id of each node's key is that of the node."""
    with serving_http(FakeS3()) as made:
        for node in cluster.nodes:
            keys = {"aws.access.key.id": str(node.node_id), "aws.secret.access.key": "secret"}
            keys["s3.endpoint.url"] = made.environment()["AWS_ENDPOINT_URL_S3"]
            node.properties |= {f"rsm.config.staging.storage.{key}": it for key, it in keys.items()}
        yield made
        made.has_ended.set()


def staged(cluster: Cluster, url: Path | str, properties: dict[str, str] | None = None) -> None:
    create(start_in_racks(cluster, url, properties), TOPIC, STAGED)


def warnings(cluster: Cluster) -> list[str]:
    """Those about staging, each with its advice."""
    findings = json.loads(command(cluster.node(1).bootstrap, "doctor", "--output=json").stdout)
    own = [it for it in findings if it["check"] == "staging"]
    assert own and all(it["level"] != "problem" for it in own), findings
    return [f"{it['message']}. {it['advice']}" for it in own if it["level"] == "warning"]


def named(cluster: Cluster, *words: str, after: Callable[[], object] = lambda: None) -> list[str]:
    """Does something until one warning has all these words, and returns all warnings."""

    def look() -> list[str]:
        after()
        return warnings(cluster)

    return watch(f"a warning with {words}", look, lambda found: any(all(word in it for word in words) for it in found))


def writing(cluster: Cluster) -> Callable[[], int]:
    return lambda: write(cluster.node(1), TOPIC)


def test_a_sound_cluster_has_no_warning_and_the_switch_names_the_producers_settings(
    cluster: Cluster, bucket: Path
) -> None:
    create(start_in_racks(cluster, bucket), TOPIC)
    # What a topic has done before it was staged does not count.
    write(cluster.node(1), TOPIC, [LARGE] * 3, client_id="of no rack")
    watch("the count", lambda: traffic(cluster.bootstrap)[TOPIC], lambda it: it.get("unknown_rack", 0) > 3 * LARGE)
    assert "staging" not in said_by(cluster.bootstrap, "doctor")

    def switch(value: str) -> str:
        words = ("config", "set", "--topic", TOPIC, f"chronik.staging.enable={value}")
        return command(cluster.bootstrap, *words, status=0).stderr

    said = switch("true")
    assert all(it in said for it in ("300 ms", "batch.size", "queue.buffering.max.messages", "az=")), said
    for _ in range(3):
        write(cluster.node(2), TOPIC, client_id="az=b")
    assert warnings(cluster) == []
    assert switch("false") == ""


@pytest.mark.parametrize(
    ("cause", "sizes", "words"),
    [
        ("small_batch", [150] * 700, ("below 256 bytes", "linger.ms")),
        ("small_object", [LARGE // 2], ("too little arrives", "switch staging off")),
    ],
)
def test_what_is_too_small_is_named(
    cluster: Cluster, bucket: Path, cause: str, sizes: list[int], words: tuple[str, ...]
) -> None:
    staged(cluster, bucket)
    write(cluster.node(1), TOPIC, sizes)
    assert len(named(cluster, f"topic {TOPIC} has lately sent 100 %", *words)) == 1
    assert cause in traffic(cluster.bootstrap)[TOPIC]["direct"]


def test_recompression_and_a_short_timeout_are_named_for_their_topics(cluster: Cluster, bucket: Path) -> None:
    staged(cluster, bucket)
    create(cluster, "packed", STAGED | {"compression.type": "gzip"})
    write(cluster.node(1), "packed")
    write(cluster.node(1), TOPIC, timeout_ms=9_000)
    named(cluster, "topic packed", "compresses its batches anew", "compression.type")
    assert len(named(cluster, f"topic {TOPIC}", "can not wait", "request.timeout.ms")) == 2


def test_a_node_without_memory_is_named(cluster: Cluster, bucket: Path) -> None:
    cluster.node(3).properties["chronik.memory.bytes"] = str(32 << 20)
    staged(cluster, bucket, {"chronik.staging.linger.ms": "1000"})
    named(cluster, "lacks memory", "chronik.memory.bytes", after=lambda: write(cluster.node(1), TOPIC, [900_000] * 3))


def test_a_follower_that_catches_up_is_named(cluster: Cluster, bucket: Path) -> None:
    staged(cluster, bucket)
    cluster.node(3).stop()
    cluster.wait_in_sync(TOPIC, cluster.nodes[:2])
    write(cluster.node(1), TOPIC)
    cluster.start().wait_healed(TOPIC)
    assert len(named(cluster, f"topic {TOPIC}", "catch up")) == 1


def test_a_directory_that_is_gone_is_named_until_it_is_back(cluster: Cluster, bucket: Path) -> None:
    staged(cluster, bucket)
    bucket.rmdir()
    named(cluster, "node 1 sends records directly", "bucket is gone", str(bucket), after=writing(cluster))
    named(cluster, f"topic {TOPIC}", "wrong or gone")
    assert [scrape(it)["chronik_staging_failing"] for it in cluster.nodes] == [1, 0, 0]
    bucket.mkdir()
    watch("the end", lambda: warnings(cluster), lambda found: not any(it.startswith("node") for it in found))
    assert scrape(cluster.node(1))["chronik_staging_failing"] == 0


@pytest.mark.parametrize(
    ("apart", "words"), [(1, "node 1 sends records directly"), (3, "node 3 can not read the objects of node 1")]
)
def test_a_directory_that_is_not_shared_is_named(cluster: Cluster, bucket: Path, apart: int, words: str) -> None:
    (own := bucket.with_name("own")).mkdir()
    cluster.node(apart).properties["chronik.staging.url"] = str(own)
    staged(cluster, bucket)
    named(cluster, "chronik.staging.url differs", f"{own} on node {apart}")
    found = named(cluster, words, "the nodes do not share it", after=writing(cluster))
    assert sum(it.startswith("node") for it in found) == 1, found


def test_nodes_without_a_rack_or_a_bucket_are_named_once_a_topic_is_staged(cluster: Cluster, bucket: Path) -> None:
    cluster.node(2).properties["broker.rack"] = ""
    cluster.node(3).properties["chronik.staging.url"] = ""
    create(start_in_racks(cluster, bucket), TOPIC)
    assert "staging" not in said_by(cluster.bootstrap, "doctor")
    # The controller refuses the key if it has no bucket itself.
    if cluster.controller() is cluster.node(3):
        cluster.node(3).stop()
        cluster.controller()
        cluster.start().wait_healed(TOPIC)
    output_of(cluster.node(1).bootstrap, "config", "set", "--topic", TOPIC, "chronik.staging.enable=true")
    named(cluster, "broker.rack is not set on node 2")
    assert len(named(cluster, "chronik.staging.url is not set on node 3")) == 2


def test_clients_of_unknown_rack_are_named(cluster: Cluster, bucket: Path) -> None:
    staged(cluster, bucket)
    write(cluster.node(1), TOPIC, client_id="az=elsewhere")
    named(cluster, "clients of unknown rack", f"topic {TOPIC}", "az=RACK", "chronik.rack.networks")


def test_a_network_whose_rack_has_no_node_is_named(cluster: Cluster, bucket: Path) -> None:
    staged(cluster, bucket, {"chronik.rack.networks": "a=10.0.0.0/20,zone-b=10.0.16.0/20"})
    assert len(named(cluster, 'the rack "zone-b", which has no node', "broker.rack")) == 1


def test_a_producer_that_staging_slows_down_is_named(cluster: Cluster, bucket: Path) -> None:
    staged(cluster, bucket)
    for name, batch_bytes in [("large", 1_000_000), ("small", 16_384)]:
        config = IDEMPOTENT | {"client.id": f"{name},az=a", "batch.size": batch_bytes}
        write_records(cluster.bootstrap, TOPIC, [bytes(1_000)] * 500, config)
    named(cluster, 'slows down the producers with client.id "small,az=a":', "batch.size")


def denied(_request: Request, _serve: Serve) -> Answer:
    return error(403, "AccessDenied")


def damaged(request: Request, serve: Serve) -> Answer:
    answer = serve(request)
    return answer._replace(body=flipped(answer.body)) if request.operation == "GET" else answer


def versioned(request: Request, serve: Serve) -> Answer:
    answer = serve(request)
    return answer._replace(headers=(*answer.headers, ("x-amz-version-id", "1")))


@pytest.mark.parametrize(
    ("fault", "words"),
    [
        (denied, ("node 1 sends records directly", "is wrong: access is denied", "keys")),
        (damaged, ("node 1 sends records directly", "is wrong: objects come back damaged")),
        (versioned, ("keeps versions", "soft delete")),
    ],
)
def test_a_wrong_bucket_is_named(cluster: Cluster, store: FakeS3, fault: Fault, words: tuple[str, ...]) -> None:
    store.fault = fault
    staged(cluster, URL)
    named(cluster, *words, after=writing(cluster))


def test_a_slow_bucket_is_named(cluster: Cluster, store: FakeS3) -> None:
    store.fault = store.slow(2)
    staged(cluster, URL, IMPATIENT)
    named(cluster, "node 1 sends records directly", "bucket is slow", "timeout.ms", after=writing(cluster))
    named(cluster, f"topic {TOPIC}", "bucket is slow")


def test_a_late_reader_is_not_taken_for_one_with_another_bucket(cluster: Cluster, store: FakeS3) -> None:
    def late(request: Request, serve: Serve) -> Answer:
        """Each request is in time, but node 3 reads when the writer has deleted the object."""
        store.has_ended.wait({("PUT", "1"): 1.5, ("GET", "3"): 2.2}.get((request.operation, request.user), 0))
        return serve(request)

    store.fault = late
    staged(cluster, URL, {"chronik.staging.timeout.ms": "3000"})
    named(
        cluster, "node 3 can not read the objects of node 1", "bucket is slow (there is no such", after=writing(cluster)
    )


def test_a_node_that_is_not_waited_for_is_named(cluster: Cluster, store: FakeS3) -> None:
    def late(request: Request, serve: Serve) -> Answer:
        """Node 3 gets each object, but only when its writer has stopped waiting."""
        answer = serve(request)
        store.has_ended.wait({("PUT", "1"): 1.5, ("GET", "3"): 2.2}.get((request.operation, request.user), 0))
        return answer

    store.fault = late
    staged(cluster, URL, {"chronik.staging.timeout.ms": "3000"})
    named(cluster, "node 3 has missed three objects", "not waited for by node 1", after=writing(cluster))


def test_the_alert_fires_above_five_percent_of_all_nodes_together(tmp_path: Path) -> None:
    def series(family: str, labels: str, bytes_per_second: int) -> dict[str, str]:
        name = f'chronik_staging_{family}_bytes_total{{job="chronik",{labels}}}'
        return {"series": name, "values": f"0+{60 * bytes_per_second}x30"}

    given = []
    for topic, direct, saved in [
        ("sound", 49_000, 951_000),
        ("dear", 51_000, 949_000),
        ("all", 20_000, 0),
        ("few", 9, 0),
    ]:
        for cause in ("memory", "urgent"):
            given.append(series("direct", f'instance="1",topic="{topic}",cause="{cause}"', direct // 2))
        given += [series("saved", f'instance="2",topic="{topic}"', saved)] if saved else []
    firing = {
        "expr": 'count by (topic) (ALERTS{alertname="ChronikStagingSendsDirectly",alertstate="firing"})',
        "eval_time": "20m",
        "exp_samples": [{"labels": f'{{topic="{it}"}}', "value": 1} for it in ("dear", "all")],
    }
    test = {"interval": "1m", "input_series": given, "promql_expr_test": [firing]}
    (tmp_path / "test").write_text(json.dumps({"rule_files": [str(MONITORING / "alerts.yml")], "tests": [test]}))
    subprocess.run([require_tool("promtool"), "test", "rules", tmp_path / "test"], check=True, timeout=PATIENCE_S)

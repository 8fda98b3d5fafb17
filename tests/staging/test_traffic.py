"""`cluster traffic` and its metrics, against the bytes that clients have sent and got."""

import signal
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from security.acls import AUTHORIZER
from security.logins import PLAIN, jaas, plain_users
from staging.counting import LARGE, STAGED, create, start_in_racks, traffic, write
from support import raw, wire
from support.clusters import Cluster
from support.commands import command, json_of, output_of, said_by
from support.deadline import watch
from support.harness import HOST
from support.metrics import scrape
from support.reading import read_topic
from support.routes import add_forwarding_listener

pytestmark = pytest.mark.chronik_only


def expect(brokers: str, topic: str | None, **counts: Any) -> None:
    """A node counts its clients' bytes a moment after their answers."""
    watch(f"{counts} of {topic}", lambda: traffic(brokers).get(topic), lambda it: it == counts)


def metrics(cluster: Cluster) -> Counter[str]:
    sums: Counter[str] = Counter()
    for node in cluster.nodes:
        sums.update({name: int(it) for name, it in scrape(node).items() if "_rack_" in name or "_staging_" in name})
    return +sums


def test_each_byte_between_racks_is_counted_once(cluster: Cluster, tmp_path: Path) -> None:
    leader = start_in_racks(cluster, tmp_path / "bucket", {"chronik.cores": "3"}).node(1)
    assert "No bytes have crossed racks" in output_of(cluster.bootstrap, "cluster", "traffic")
    create(cluster, "orders")
    create(cluster, "quiet")
    near, far, unknown = (
        write(leader, "orders", [size], it) for size, it in [(1, "az=a"), (900, "x,az=b-1"), (70, "x")]
    )
    stored = near + far + unknown
    for client_id in ("az=a", "az=c", "reader"):
        assert len(read_topic(cluster.bootstrap, "orders", client_id=client_id)) == 3
    counts = {"produced": far, "replicated": 2 * stored, "consumed": stored, "unknown_rack": unknown + stored}
    expect(cluster.bootstrap, "orders", **counts)
    assert metrics(cluster) == {f'chronik_rack_bytes_total{{kind="{it}",topic="orders"}}': counts[it] for it in counts}

    quiet = write(leader, "quiet", [1])
    expect(cluster.bootstrap, None, **counts | {"replicated": 2 * (stored + quiet)})
    lines = [" ".join(it.split()) for it in output_of(cluster.bootstrap, "cluster", "traffic").splitlines()]
    assert lines[0] == "TOPIC PRODUCED REPLICATED CONSUMED UNKNOWN-RACK SAVED DIRECT"
    assert [it.split()[0] for it in lines[1:]] == ["orders", "quiet", "(total)"]
    assert lines[2] == f"quiet 0 B {2 * quiet} B 0 B 0 B 0 B -"


def test_an_address_names_a_rack(cluster: Cluster, tmp_path: Path) -> None:
    start_in_racks(cluster, tmp_path / "bucket", {"chronik.rack.networks": "b=127.0.0.0/8"})
    create(cluster, "orders")
    far, near = (write(cluster.node(1), "orders", [size], it) for size, it in [(100, "x"), (7, "az=a")])
    expect(cluster.bootstrap, "orders", produced=far, replicated=2 * (far + near))


def test_the_linger_and_the_timeout_change_while_the_nodes_run(cluster: Cluster, tmp_path: Path) -> None:
    create(start_in_racks(cluster, tmp_path / "bucket"), "clicks", STAGED)

    def wait_s(timeout_ms: int) -> float:
        began = time.monotonic()
        write(cluster.node(1), "clicks", timeout_ms=timeout_ms)
        return time.monotonic() - began

    output_of(cluster.bootstrap, "config", "set", "--broker-default", "chronik.staging.linger.ms=2000")
    watch("the longer linger", lambda: wait_s(10_000), lambda it: it >= 2)
    # A request waits only if its own timeout is twice that of staging, which is 5 s.
    write(cluster.node(1), "clicks", timeout_ms=9_000)
    direct = lambda: traffic(cluster.bootstrap)["clicks"].get("direct", {})
    watch("the urgent batch", direct, lambda it: "urgent" in it)
    output_of(cluster.bootstrap, "config", "set", "--broker-default", "chronik.staging.timeout.ms=4000")
    watch("the shorter timeout", lambda: wait_s(9_000), lambda it: it >= 2)


def test_staging_saves_all_three_crossings_and_says_what_it_sends_directly(cluster: Cluster, tmp_path: Path) -> None:
    start_in_racks(cluster, tmp_path / "bucket")
    create(cluster, "clicks", STAGED)
    # Followers join their leader's stream after their first Fetch, and only that carries stubs.
    watch(
        "a batch that both followers have loaded",
        lambda: (write(cluster.node(1), "clicks"), traffic(cluster.bootstrap)["clicks"].get("saved", 0))[1],
        lambda saved: saved > 1.9 * LARGE,
    )
    before, counted = traffic(cluster.bootstrap)["clicks"], metrics(cluster)
    grown = lambda: {
        key: it - before.get(key, 0) for key, it in traffic(cluster.bootstrap)["clicks"].items() if key != "direct"
    }
    sent = write(cluster.node(2), "clicks", client_id="az=b")
    told = watch("three times the batch", grown, lambda it: sum(it.values()) == 3 * sent)
    assert 0 < told["produced"] < 100 and 0 < told["replicated"] < 200
    assert metrics(cluster) - counted == {
        'chronik_rack_bytes_total{kind="produced",topic="clicks"}': told["produced"],
        'chronik_rack_bytes_total{kind="replicated",topic="clicks"}': told["replicated"],
        'chronik_staging_saved_bytes_total{topic="clicks"}': told["saved"],
        "chronik_staging_puts_total": 1,
        "chronik_staging_gets_total": 2,
    }

    small = write(cluster.node(1), "clicks", [10])
    direct = lambda: traffic(cluster.bootstrap)["clicks"].get("direct", {}).get("small_batch")
    watch("the small batch", direct, lambda it: it == 2 * small)
    assert metrics(cluster)['chronik_staging_direct_bytes_total{cause="small_batch",topic="clicks"}'] == 2 * small
    assert f"{2 * small} B small_batch" in output_of(cluster.bootstrap, "cluster", "traffic")


def test_a_period_counts_only_its_own_bytes(cluster: Cluster, tmp_path: Path) -> None:
    leader = start_in_racks(cluster, tmp_path / "bucket").node(1)
    create(cluster, "earlier")
    create(cluster, "now")
    expect(cluster.bootstrap, "earlier", replicated=2 * write(leader, "earlier"))
    sent = 0
    with ThreadPoolExecutor(1) as pool:
        write(leader, "now")
        asked = pool.submit(traffic, cluster.bootstrap, "--over", "1s")
        while not asked.done():
            sent += write(leader, "now", [1])
    told = asked.result()
    assert set(told) == {"now", None} and 0 < told["now"]["replicated"] <= 2 * sent < 2 * LARGE


def test_a_forwarding_listener_shows_all_nodes_and_no_hidden_topic(cluster: Cluster, tmp_path: Path) -> None:
    outside = f"{HOST}:{add_forwarding_listener(cluster.node(1), 'SASL_PLAINTEXT')}"
    cluster.node(1).properties |= {"sasl.enabled.mechanisms": PLAIN} | plain_users({"ann": "secret"}, "OUTSIDE")
    start_in_racks(cluster, tmp_path / "bucket", AUTHORIZER | {"super.users": "User:ANONYMOUS"})
    for topic in ("open", "secret"):
        create(cluster, topic)
        sent = write(cluster.node(1), topic)
    # Only the followers have counted these.
    expect(cluster.bootstrap, None, replicated=4 * sent)

    login = jaas(PLAIN, username="ann", password="secret")
    (config := tmp_path / "ann").write_text(
        f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n"
    )
    config.chmod(0o600)
    as_ann = ("--command-config", str(config))
    allow = ("acl", "create", "--allow", "User:ann", "--operation", "describe")
    output_of(cluster.bootstrap, *allow, "--topic", "open")
    assert "CLUSTER_AUTHORIZATION_FAILED" in said_by(outside, "cluster", "traffic", *as_ann)
    output_of(cluster.bootstrap, *allow, "--cluster")
    assert traffic(outside, *as_ann) == {it: {"replicated": 2 * sent} for it in ("open", None)}

    def received() -> int:
        users = json_of(outside, "user", "traffic", "--over", "1ms", *as_ann)
        return sum(it["bytes_in"] for it in users)

    # The same holds for users. Node 2 refuses this batch, and so is the only one to count it.
    before = received()
    with wire.Connection(cluster.node(2).port) as connection:
        assert raw.produce(connection, "open", 0, raw.record_batch(bytes(LARGE))) != 0
        assert received() > before + LARGE


def test_a_node_that_does_not_answer_is_named(cluster: Cluster, tmp_path: Path) -> None:
    start_in_racks(cluster, tmp_path / "bucket", {"broker.session.timeout.ms": "20000"})
    create(cluster, "orders")
    sent = write(cluster.node(1), "orders")
    silent = next(it for it in cluster.nodes[1:] if not it.is_controller())
    silent.running_process.send_signal(signal.SIGSTOP)
    try:
        assert (
            f"node {silent.node_id} does not answer" in command(cluster.node(1).bootstrap, "cluster", "traffic").stderr
        )
        told = json_of(cluster.node(1).bootstrap, "cluster", "traffic")
    finally:
        silent.running_process.send_signal(signal.SIGCONT)
    assert (told["silent_nodes"], told["total"]["replicated"]) == ([silent.node_id], sent)

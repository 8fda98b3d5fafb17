"""The status says "no" from the moment of a fault, and `doctor` says what to do."""

import json
import os
import signal
import socket
import subprocess
from pathlib import Path

import pytest

from support.clusters import Cluster
from support.commands import command
from support.deadline import PATIENCE_S, wait_until
from support.harness import HOST, ChronikBroker, free_port, server_binary
from support.metrics import scrape
from support.statuses import NO, WAIT, ask, get, reasons, row, wait_status

pytestmark = pytest.mark.chronik_only


@pytest.mark.gate
def test_nothing_is_safe_after_a_death_and_nothing_is_ready_without_a_majority(cluster: Cluster):
    cluster.start()
    cluster.create_topic("t")
    asked, paused, killed = cluster.nodes
    assert "node 2 is safe to stop" in ask(asked.bootstrap, "--safe-to-stop", 2, WAIT)
    assert "there are: 1, 2, 3" in ask(asked.bootstrap, "--safe-to-stop", 7, WAIT, expect=2)
    wait_until("the metric", PATIENCE_S, lambda: scrape(asked)["chronik_safe_to_stop"])

    killed.kill9()
    assert get(asked, "/v1/cluster/status?safe_to_stop")[0] == 503
    assert "node 3 does not answer" in ask(cluster.bootstrap, "--safe-to-stop", 2, expect=NO)
    ask(cluster.bootstrap, "--healed", "--wait=300ms", expect=NO)
    assert scrape(asked)["chronik_safe_to_stop"] == 0
    status = wait_status(asked, "the fencing", lambda it: row(it, 3)["cause"] and row(it, 3)["safe_to_stop"]["ok"])
    assert status["quorum"]["missing"] == [3]
    assert [(it["kind"], it["node"], it["partitions"]["count"]) for it in status["work"]] == [("catch-up", 3, 3)]
    assert "silent" in reasons(status["work"][0])
    wait_until("readiness with two of three", PATIENCE_S, lambda: get(asked, "/readyz")[0] == 200)

    # Its connections stand, and no timeout of Raft has passed.
    paused.process.send_signal(signal.SIGSTOP)
    os.waitpid(paused.pid, os.WUNTRACED)
    code, body = get(asked, "/readyz")
    assert code == 503 and "no majority" in body["reasons"][0]
    assert "There is no controller" in ask(asked.bootstrap)

    paused.process.send_signal(signal.SIGCONT)
    killed.start()
    ask(cluster.bootstrap, "--healed", WAIT)
    asked.create_topic("single", "--partitions", "3", "--replicas", "1")
    owner = cluster.leader("single").node_id
    assert "single-0" in ask(cluster.bootstrap, "--safe-to-stop", owner, WAIT, expect=NO)
    ask(cluster.bootstrap, "--safe-to-stop", owner, "--accept-downtime", WAIT)


def test_all_nodes_tell_the_same_elections_after_a_restart_from_snapshots(cluster: Cluster):
    cluster.start({"metadata.log.max.snapshot.interval.ms": "100"})
    cluster.create_topic("t")

    def agreed() -> list[dict] | None:
        first, *others = [get(node)[1] for node in cluster.nodes]
        is_same = all(other["elections"] == first["elections"] for other in others)
        return first["elections"] if is_same and first["healed"]["ok"] else None

    def is_recorded(end: str, cause: str) -> bool:
        """On a busy machine another election may come first: then this is tried again."""
        cluster.wait_healed("t")
        former = cluster.controller()
        getattr(former, end)()
        wait_status(cluster.others(former)[0], "the fencing", lambda it: row(it, former.node_id)["cause"])
        former.start()
        elections = wait_until("equal elections", PATIENCE_S, agreed)
        own = [it for it in elections if (it["from"], it["cause"]) == (former.node_id, cause)]
        return any(it["term"] for it in own) and any(it["partitions"] for it in own)

    wait_until("the elections of a kill", PATIENCE_S, lambda: is_recorded("kill9", "refused"))
    wait_until("the elections of a stop", PATIENCE_S, lambda: is_recorded("stop", "shutdown"))
    # Partitions may still be added to the newest election.
    brief = lambda: [(it["at_ms"], it["to"], it["cause"]) for it in wait_until("equal elections", PATIENCE_S, agreed)]
    before = brief()
    assert all(any(node.data_dir.glob("metadata/*.checkpoint")) for node in cluster.nodes)

    cluster.kill9()
    cluster.start()
    after = brief()
    assert len(after) > len(before) and after[-len(before) :] == before
    assert before[-1][2] == "created"


def test_a_drain_shows_its_progress_and_what_blocks_it(cluster: Cluster):
    cluster.start()
    cluster.nodes[0].create_topic("t", "--partitions", "1", "--replicas", "2")
    (partition,) = cluster.wait_healed("t")
    asked, drained = map(cluster.node, partition.replicas)
    (target,) = (node for node in cluster.nodes if node.node_id not in partition.replicas)
    for _ in range(5):
        asked.run("produce", "t", records=["x" * 1_000] * 500)
    work = lambda status: {(it["kind"], it["node"]): it for it in status["work"]}
    move, drain = ("move", target.node_id), ("drain", drained.node_id)

    line = [server_binary(), "cluster", "drain", str(drained.node_id), "--throttle=1K", "--brokers", asked.bootstrap]
    with subprocess.Popen(line) as draining:
        try:
            status = wait_status(asked, "a move", lambda it: it["healed"]["ok"] and work(it).get(move, {}).get("bytes"))
        finally:
            draining.kill()
    assert row(status, drained.node_id)["cordoned"]
    assert 0 < work(status)[move]["bytes_left"] <= work(status)[move]["bytes"]
    assert work(status)[drain]["since_ms"] == work(status)[move]["since_ms"] <= status["at_ms"]

    target.kill9()
    assert "silent" in reasons(work(get(asked)[1])[drain])


def problems(brokers: str, *arguments: str) -> list[str]:
    done = command(brokers, "doctor", "--output=json", *arguments)
    findings = json.loads(done.stdout)
    assert all((it["level"] == "ok") == (it["advice"] is None) for it in findings)
    found = [f"{it['check']}: {it['message']}" for it in findings if it["level"] == "problem"]
    assert done.returncode == (NO if found else 0)
    return found


@pytest.mark.gate
def test_the_doctor_finds_wrong_addresses_and_a_dead_node(cluster: Cluster, tmp_path: Path):
    cluster.start()
    cluster.create_topic("t")
    first, _, last = cluster.nodes
    wait_until("no problem", PATIENCE_S, lambda: not problems(cluster.bootstrap))
    checks = {"bootstrap", "advertised", "peers", "quorum", "replicas", "sync", "disk", "clocks", "files"}
    wait_until("all checks", PATIENCE_S, lambda: checks <= set(command(first.bootstrap, "doctor").stdout.split()))

    with socket.create_server((HOST, free_port())) as mute:
        assert "does not answer ApiVersions" in problems(f"{HOST}:{mute.getsockname()[1]}", "--timeout=1s")[0]

    stranger = ChronikBroker(tmp_path)
    stranger.extra_args = ["--advertise", last.bootstrap]
    stranger.start()
    try:
        assert f"advertises {last.bootstrap}: cluster" in problems(stranger.bootstrap)[0]
        assert "belongs to cluster" in problems(f"{first.bootstrap},{stranger.bootstrap}")[0]
        last.kill9()
        assert f"advertises {last.bootstrap}: connection refused" in problems(stranger.bootstrap)[0]
    finally:
        stranger.close()
    expected = {f"bootstrap: {last.bootstrap}: connection refused", "nodes: node 3 does not answer"}
    assert expected <= set(problems(cluster.bootstrap))

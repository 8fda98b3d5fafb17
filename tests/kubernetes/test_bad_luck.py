"""What goes wrong under Kubernetes is survived, or refused in one line that says what to do."""

import signal
import time

import pytest

from chaos.client import Client
from kubernetes.release import NAME, WAIT, Release

pytestmark = [pytest.mark.chronik_only, pytest.mark.root]

# Long enough for empty nodes to form a cluster, if they would.
FOUNDING_S = 15
UNINSTALL_S = 60


def test_names_that_do_not_resolve_yet_new_addresses_and_two_pods_at_once(release: Release, record_property):
    release.kubelet.unresolved.add("chronik-1")
    release.install()
    release.wait_for_log("chronik-0", "waiting for node 1 at chronik-1.")
    assert release.ready() == []
    release.kubelet.unresolved.clear()
    release.wait_healed()
    with release.load() as load:
        former = release.kubelet.pod("chronik-1")
        with release.restarting(1):
            release.delete(1)
            release.wait("the end of the pod", lambda: not former.is_alive())
            release.kubelet.unresolved.add("chronik-1")
            release.wait_for_log("chronik-1", "the nodes talk to each other")
            load.wait_for_progress()
            release.kubelet.unresolved.clear()
        assert release.kubelet.pod("chronik-1").sandbox.address != former.sandbox.address

        with release.restarting(0, 2):
            release.delete(0, 2)
        record_property("longest pause with two pods deleted at once, s", round(load.take_stall(), 1))

        killed = release.kubelet.pod("chronik-2")
        killed.kill()
        release.wait("a new container", lambda: killed.restarts)
        release.wait_healed()


def test_a_rollout_waits_while_another_pod_is_away(release: Release):
    release.install(*WAIT)
    with release.load() as load:
        release.kubelet.away.add("chronik-0")
        with release.restarting(0, 1):
            release.delete(0)
            release.wait("the stop of node 0", lambda: ("chronik-0", "stops") in release.kubelet.events)
            release.delete(1)
            release.wait("the wait", lambda: "Waiting to stop: node 1" in release.chronik("cluster status", node=2))
            load.wait_for_progress()
            assert ("chronik-1", "stops") not in release.kubelet.events
            release.kubelet.away.clear()


def test_a_frozen_node_is_restarted_after_the_grace_period_of_its_probe(release: Release):
    """The period of the pod is longer than the test waits."""
    release.install(*WAIT)
    frozen = release.kubelet.pod("chronik-2")
    frozen.sandbox.signal(signal.SIGSTOP)
    release.wait("the readiness probe", lambda: release.ready() == [0, 1])
    release.wait("a new container", lambda: frozen.restarts)
    release.wait_healed()


def test_two_empty_volumes_found_no_cluster_while_the_third_pod_is_away(release: Release):
    release.install(*WAIT)
    release.chronik("topic create kept")
    release.chronik("produce kept one two three")
    cluster = release.status()["cluster_id"]
    release.helm.run("uninstall", NAME)
    release.wait("the end of all pods", lambda: not release.api.all("pods"))
    for node in (0, 1):
        release.api.call("DELETE", f"persistentvolumeclaims/data-chronik-{node}")
    release.wait("the end of two volumes", lambda: len(release.api.all("persistentvolumeclaims")) == 1)

    release.kubelet.away.add("chronik-2")
    release.install()
    for pod in ("chronik-0", "chronik-1"):
        release.wait_for_log(pod, "A new cluster needs all listed nodes")
    end = time.monotonic() + FOUNDING_S
    release.wait("a founding that must not come", lambda: release.ready() or end < time.monotonic())
    assert release.ready() == []

    # One of three voters has its data, so the majority is lost. The manual says how it goes on.
    release.kubelet.away.clear()
    release.wait_for_log("chronik-0", f"this node's cluster is {cluster}")
    assert not any("forming" in release.kubelet.pod(f"chronik-{node}").log() for node in range(3))
    release.kubelet.pod("chronik-2").sandbox.root.run("touch recover-accept-data-loss")
    release.delete(2)
    release.wait_healed()
    assert release.status()["cluster_id"] == cluster
    assert release.chronik("consume kept --from-beginning --count 3 --format value").split() == ["one", "two", "three"]


def test_three_empty_volumes_of_five_found_no_cluster_and_cost_no_other_volume(release: Release):
    release.install(*WAIT, "--set=replicas=5")
    release.chronik("topic create kept --replicas 5")
    release.chronik("produce kept one two three")
    release.helm.run("uninstall", NAME)
    release.wait("the end of all pods", lambda: not release.api.all("pods"))
    for node in range(3):
        release.api.call("DELETE", f"persistentvolumeclaims/data-chronik-{node}")
    release.wait("the end of three volumes", lambda: len(release.api.all("persistentvolumeclaims")) == 2)

    release.kubelet.away.update(("chronik-3", "chronik-4"))
    release.install("--set=replicas=5", "--no-hooks")
    release.wait_for_log("chronik-0", "A new cluster needs all listed nodes")
    release.kubelet.away.clear()
    for node in range(3):
        release.wait_for_log(f"chronik-{node}", "this node's cluster is")
    assert release.ready() == []

    release.kubelet.pod("chronik-3").sandbox.root.run("touch recover-accept-data-loss")
    release.delete(3)
    release.wait_for_log("chronik-4", "the cluster was recovered without this node")
    release.delete(4, with_volume=True)
    release.wait_healed(5)
    assert release.chronik("consume kept --from-beginning --count 3 --format value").split() == ["one", "two", "three"]


def test_a_memory_limit_that_is_too_small(release: Release):
    """The chart refuses one that it sees. That of a LimitRange stops the rollout at its first pod."""
    release.install(*WAIT)
    assert "268435456" in release.chronik("config get --broker 0 chronik.memory.bytes")
    assert "set it to 512Mi" in release.helm.refusal(*release.upgrading("--set=resources.limits.memory=48Mi"))
    limits = [{"type": "Container", "default": {"memory": "48Mi"}}]
    release.api.call("POST", "limitranges", {"metadata": {"name": "small"}, "spec": {"limits": limits}})
    with release.load() as load:
        release.upgrade("--set=resources.limits.memory=null,resources.requests.memory=null")
        release.wait_for_log("chronik-2", "the memory limit is 48 MiB")
        assert "set resources.limits.memory to 128Mi or more" in release.kubelet.pod("chronik-2").log().splitlines()[-1]
        load.wait_for_progress()
        assert release.ready() == [0, 1]
        release.helm.run("rollback", NAME, *WAIT)
        release.wait_healed()
    assert [pod.name for pod in release.kubelet.pods].count("chronik-1") == 1


def test_a_mistake_reaches_one_pod_and_no_hook_blocks_its_repair(release: Release):
    release.install("--set=config.log.retention.hourz=1")
    release.wait_for_log("chronik-0", "log.retention.hours")
    refused = release.helm.attempt(*release.upgrading("--set=image.tag=missing", "--timeout=5s"))
    assert "pre-upgrade hooks failed" in refused.stderr
    assert release.api.get("statefulsets", NAME)["metadata"]["generation"] == 1
    release.upgrade("--set=config.log.retention.hourz=null")
    # The rollout waits for its first pod, and that waits for the others.
    release.wait_for_log("chronik-2", "A new cluster needs all listed nodes")
    release.delete(0, 1)
    release.wait_healed()

    release.upgrade("--set=config.log.retention.hourz=1")
    release.wait_for_log("chronik-2", "log.retention.hours")
    killed = release.kubelet.pod("chronik-0")
    killed.kill()
    release.wait("a new container", lambda: killed.restarts)
    release.chronik("cluster status --healed 0 --wait 100s")
    release.helm.run("rollback", NAME, *WAIT)
    release.wait_healed()


def test_no_pod_goes_whose_records_can_not_move(release: Release):
    release.install(*WAIT, "--set=replicas=4")
    release.chronik("topic create wide --replicas 4")
    with release.restarting(count=4):
        assert release.helm.attempt(*release.upgrading("--set=replicas=3")).returncode == 1
    hook = [pod for pod in release.kubelet.pods if pod.name.startswith("chronik-before")][-1]
    assert "the replication factor of wide-0 would fall to 3" in hook.log()
    release.chronik("topic delete wide")

    # `kubectl scale` takes the pod without the hook. Its volume stays, and so do its records.
    release.chronik("topic create single --partitions 4 --replicas 1 --config min.insync.replicas=1")
    for partition in range(4):
        release.chronik(f"produce single --partition {partition} record")
    former = release.kubelet.pod("chronik-3")
    release.api.call("PATCH", f"statefulsets/{NAME}/scale", {"spec": {"replicas": 3}})
    release.wait("the end of the pod", lambda: not former.is_alive())
    release.api.call("PATCH", f"statefulsets/{NAME}/scale", {"spec": {"replicas": 4}})
    release.wait_healed(4)
    assert release.chronik("consume single --from-beginning --count 4 --format value").split() == ["record"] * 4

    # A removed node stays out while its pod lives, and a new pod joins again.
    release.chronik("cluster remove 3")
    removed = release.kubelet.pod("chronik-3")
    removed.kill()
    release.wait("a new container", lambda: removed.restarts and "was removed" in removed.sandbox.root.log())
    assert [node["id"] for node in release.status()["nodes"]] == [0, 1, 2]
    release.delete(3)
    release.wait("the end of the pod", lambda: not removed.is_alive())
    release.wait_healed(4)
    with release.restarting(3):
        release.upgrade("--set=replicas=3", "--force-conflicts")


def test_uninstall_in_the_middle_of_a_rollout_ends_and_keeps_the_records(release: Release, record_property):
    release.install(*WAIT)
    with release.load():
        release.upgrade("--set=image.tag=2")
        release.wait("the second pod of the rollout", lambda: ("chronik-1", "stops") in release.kubelet.events)
        began = time.monotonic()
        release.helm.run("uninstall", NAME, *WAIT)
        release.wait("the end of all pods", lambda: not release.api.all("pods"))
        seconds = time.monotonic() - began
        assert seconds < UNINSTALL_S
        assert Client(release.kubelet.inside, release.bootstrap).kcat("-L", "-m", "1").returncode == 1
        release.install(*WAIT)
        release.wait_healed()
    record_property("uninstall in the middle of a rollout, s", round(seconds, 1))

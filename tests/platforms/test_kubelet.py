"""The image and the Helm chart under a real kubelet: three pods, their probes, a rolling upgrade and an eviction."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from chaos.client import Client
from chaos.load import PARTITIONS, TOPIC
from kubernetes.control_plane import MACHINE_ADDRESS, ControlPlane, Refused
from kubernetes.helm import CHART, Helm, Object, tool
from kubernetes.release import NAME, SMALL, is_ready
from platforms import kubernetes_node
from platforms.machine import PATIENCE_S, Machine, booted
from platforms.service import RECOVERY
from support.deadline import wait_until
from tiers.platforms import VM_ADDRESS

pytestmark = [pytest.mark.chronik_only, pytest.mark.root, pytest.mark.usefixtures("kcat")]

NODES = range(3)
RATE = 12
WAIT = ("--wait", f"--timeout={PATIENCE_S}s")


class Installed:
    """The release, as its operator sees it."""

    def __init__(self, machine: Machine, plane: ControlPlane):
        self.machine, self.api = machine, plane.new_namespace()
        self.helm = Helm(machine.folder, plane.kubeconfig, self.api.namespace, PATIENCE_S)
        self._kubectl = [
            tool("kubectl", "kubectl"),
            f"--kubeconfig={plane.kubeconfig}",
            f"--namespace={self.api.namespace}",
        ]

    def kubectl(self, command: str, check: bool = True) -> str:
        environment = {"HOME": str(self.machine.folder)}
        done = subprocess.run(
            [*self._kubectl, *command.split()], env=environment, capture_output=True, text=True, timeout=PATIENCE_S
        )
        assert not (check and done.returncode), f"kubectl {command}: {done.stdout}{done.stderr}"
        return done.stdout

    def chronik(self, command: str) -> str:
        return self.kubectl(f"exec {NAME}-0 -- chronik {command}")

    def pod(self, node: int) -> Object | None:
        return self.api.get("pods", f"{NAME}-{node}")

    def container(self, node: int) -> Object:
        """Its status."""
        return self.pod(node)["status"]["containerStatuses"][0]

    def ready(self) -> list[int]:
        return [node for node in NODES if (pod := self.pod(node)) and is_ready(pod)]

    def served(self) -> list[str]:
        """The pods to which the Service sends new clients."""
        parts = (
            it
            for it in self.api.all("endpointslices")
            if it["metadata"]["labels"]["kubernetes.io/service-name"] == NAME
        )
        return sorted(one["targetRef"]["name"] for it in parts for one in it["endpoints"] if one["conditions"]["ready"])

    def wait_healed(self) -> None:
        wait_until("three ready pods", PATIENCE_S, lambda: self.ready() == list(NODES))
        self.chronik("cluster status --healed --wait 300s")

    def evict(self, node: int) -> None:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": f"{NAME}-{node}"}}
        self.api.call("POST", f"pods/{NAME}-{node}/eviction", eviction)

    @contextmanager
    def replacing(self, *nodes: int) -> Iterator[None]:
        """Meanwhile these pods end gracefully and new ones come. The others stay, and no container restarts."""
        before = [self.pod(node)["metadata"]["uid"] for node in NODES]
        is_new = lambda node: bool(pod := self.pod(node)) and pod["metadata"]["uid"] != before[node]
        yield
        wait_until("new pods", PATIENCE_S, lambda: all(map(is_new, nodes)))
        self.wait_healed()
        assert list(filter(is_new, NODES)) == list(nodes)
        assert [self.container(node)["restartCount"] for node in NODES] == [0] * len(NODES)
        assert "FailedPreStopHook" not in self.kubectl("get events")
        assert not any(RECOVERY in self.kubectl(f"logs {NAME}-{node}") for node in nodes)

    def signal(self, node: int, name: str) -> None:
        """From outside the container, as its first process takes no such signal from inside."""
        container = self.container(node)["containerID"].removeprefix("containerd://")
        self.machine.run(f"ctr --namespace=k8s.io tasks kill --signal={name} {container}")


@pytest.fixture
def release(tmp_path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Installed]:
    """The chart with the values for a laptop. A failure shows the events and the logs."""
    files = kubernetes_node.images_and_programs(tmp_path_factory.mktemp("c"))
    with booted(tmp_path, files) as machine, ExitStack() as processes:
        plane = ControlPlane(tmp_path_factory.mktemp("plane"), processes, controllers="*")
        kubernetes_node.join(machine, plane, len(NODES))
        release = Installed(machine, plane)
        for command in ("get events", "get pods", *(f"logs {NAME}-{node} --tail=60" for node in NODES)):
            processes.callback(lambda command=command: print(release.kubectl(command, check=False)))
        image = f"--set=image.repository={kubernetes_node.IMAGE},image.tag=1"
        release.helm.run("install", NAME, CHART, "--values", CHART / "examples/laptop.yaml", image, SMALL, *WAIT)
        yield release


def test_an_upgrade_an_eviction_and_a_frozen_node_lose_nothing(release: Installed, tmp_path, record_property):
    release.wait_healed()
    assert "the memory limit is 512 MiB" in release.kubectl(f"logs {NAME}-0")
    release.chronik(f"topic create {TOPIC} --partitions {PARTITIONS}")
    outside = Client(None, f"{VM_ADDRESS}:30094")
    assert " 3 brokers" in outside.kcat("-L", "-m", "60").stdout
    (names := tmp_path / "resolv.conf").write_text(f"nameserver {MACHINE_ADDRESS}\n")
    inside = Client(names, f"{NAME}.{release.api.namespace}.svc.cluster.local:9092")
    with inside.load(tmp_path, RATE) as load:

        def record_pause(what: str) -> None:
            load.wait_for_progress()
            record_property(f"longest pause in {what}, s", round(load.take_stall(), 1))

        with release.replacing(*NODES):
            release.helm.run("upgrade", NAME, CHART, "--reset-then-reuse-values", "--set=image.tag=2", *WAIT)
        assert [release.pod(node)["spec"]["containers"][0]["image"][-2:] for node in NODES] == [":2"] * len(NODES)
        record_pause("the upgrade")

        has_budget = lambda: release.api.get("poddisruptionbudgets", NAME)["status"]["disruptionsAllowed"]
        wait_until("the budget", PATIENCE_S, has_budget)
        with release.replacing(1):
            release.evict(1)
            with pytest.raises(Refused, match="disruption budget"):
                release.evict(2)
        record_pause("the eviction")

        release.signal(2, "SIGSTOP")
        wait_until("the readiness probe", PATIENCE_S, lambda: release.served() == [f"{NAME}-0", f"{NAME}-1"])
        record_pause("the freeze")
        wait_until("the liveness probe", PATIENCE_S, lambda: release.container(2)["restartCount"])
        release.wait_healed()
        assert [release.container(node)["restartCount"] for node in NODES] == [0, 0, 1]
        assert RECOVERY in release.kubectl(f"logs {NAME}-2")
    record_property("records through an upgrade, an eviction and a freeze", len(load.ledger.acked))
    release.helm.run("uninstall", NAME, *WAIT)
    wait_until("the end of the pods", PATIENCE_S, lambda: not release.api.all("pods"))
    assert len(release.api.all("persistentvolumeclaims")) == len(NODES)

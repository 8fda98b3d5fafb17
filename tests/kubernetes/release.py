"""The release `chronik` in a namespace of its own, and what its operator and its clients do."""

import base64
import json
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from chaos.client import Client
from chaos.load import PARTITIONS, TOPIC, Load
from kubernetes.control_plane import Api
from kubernetes.helm import CHART, IMAGE, PATIENCE_S, Helm, Object
from kubernetes.kubelet import TICK_S, Kubelet
from support.deadline import wait_until

NAME = "chronik"
RATE = 100
# A small journal is quick to prepare.
SMALL = "--set=config.chronik.journal.bytes=33554432,config.offsets.topic.num.partitions=3"
WAIT = ("--wait", f"--timeout={PATIENCE_S}s")


class Release:
    def __init__(self, helm: Helm, kubelet: Kubelet):
        self.helm, self.kubelet = helm, kubelet
        self.api: Api = kubelet.api
        self.bootstrap = f"{NAME}.{self.api.namespace}.svc.cluster.local:9092"

    def install(self, *options: str | Path) -> str:
        return self.helm.run("install", NAME, CHART, IMAGE, SMALL, *options)

    def upgrade(self, *options: str) -> None:
        self.helm.run(*self.upgrading(*options))

    def upgrading(self, *options: str) -> tuple[str | Path, ...]:
        return ("upgrade", NAME, CHART, "--reset-then-reuse-values", *options)

    def put_secret(self, name: str, files: dict[str, str]) -> None:
        data = {key: base64.b64encode(text.encode()).decode() for key, text in files.items()}
        method, path = ("PUT", f"secrets/{name}") if self.api.get("secrets", name) else ("POST", "secrets")
        self.api.call(method, path, {"metadata": {"name": name}, "data": data})

    def delete(self, *nodes: int, with_volume: bool = False) -> None:
        """As `kubectl delete --wait=false`."""
        for node in nodes:
            if with_volume:
                self.api.call("DELETE", f"persistentvolumeclaims/data-{NAME}-{node}")
            self.api.call("DELETE", f"pods/{NAME}-{node}")

    def chronik(self, command: str, node: int = 0) -> str:
        """As `kubectl exec`."""
        return self.kubelet.pod(f"{NAME}-{node}").sandbox.root.run(f"chronik {command}")

    def status(self) -> Object:
        return json.loads(self.chronik("cluster status --output json"))

    def wait[T](self, what: str, condition: Callable[[], T | None]) -> T:
        found = wait_until(what, PATIENCE_S, lambda: self.kubelet.failures or condition() or time.sleep(TICK_S))
        assert not self.kubelet.failures, self.kubelet.failures[0]
        return found

    def wait_for_log(self, pod: str, text: str) -> None:
        has_it = lambda: any(text in one.log() for one in self.kubelet.pods if one.name == pod and one.is_alive())
        self.wait(f"{text!r} from {pod}", has_it)

    def ready(self) -> list[int]:
        """The nodes whose pods are ready, and are not being deleted."""
        nodes = (node_of(pod["metadata"]["name"]) for pod in self.api.all("pods") if is_ready(pod))
        return sorted(node for node in nodes if node is not None)

    def wait_healed(self, count: int = 3) -> list[int]:
        """Waits for so many pods and members, and returns the number of replicas on each."""
        nodes = list(range(count))
        running = lambda: sum(pod.is_alive() and node_of(pod.name) is not None for pod in self.kubelet.pods)
        self.wait(f"{count} pods", lambda: self.ready() == nodes and running() == count)
        self.chronik("cluster status --healed --wait 100s")
        members = self.status()["nodes"]
        assert [member["id"] for member in members] == nodes
        return [member["replicas"] for member in members]

    @contextmanager
    def restarting(self, *nodes: int, count: int = 3) -> Iterator[None]:
        """Meanwhile these nodes stop, each in its turn, and no others. Afterwards `count` nodes are healed."""
        first, pods = len(self.kubelet.events), {node: self.kubelet.pod(f"{NAME}-{node}") for node in nodes}
        yield
        self.wait("the end of the old pods", lambda: not any(pod.is_alive() for pod in pods.values()))
        self.wait_healed(count)
        events = [(node, what) for name, what in self.kubelet.events[first:] if (node := node_of(name)) is not None]
        assert sorted(node for node, what in events if what in ("stops", "crashed")) == sorted(nodes), events
        for node, pod in pods.items():
            assert pod.pre_stop.returncode == 0, pod.pre_stop
            assert pod.sandbox.root.service.returncode == 0, f"node {node} was killed"
        staying = [(node, what) for node, what in events if node in nodes and node < count]
        turns = [what for _, what in staying if what in ("stops", "started")]
        assert turns == ["stops", "started"] * (len(turns) // 2), f"two nodes were down at once: {events}"

    def load(self, client: Client | None = None) -> AbstractContextManager[Load]:
        """Creates the topic for `Client.load`."""
        self.chronik(f"topic create {TOPIC} --partitions {PARTITIONS}")
        return (client or Client(self.kubelet.inside, self.bootstrap)).load(self.kubelet.folder, RATE)


def is_ready(pod: Object) -> bool:
    """And not being deleted."""
    conditions = {it["type"]: it["status"] for it in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]


def node_of(pod: str) -> int | None:
    """None for the pod of a hook."""
    ordinal = pod.removeprefix(f"{NAME}-")
    return int(ordinal) if ordinal.isdigit() else None

"""One control plane for each file of tests, and a namespace for each test."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from kubernetes.control_plane import MACHINE, Api, ControlPlane, own_network
from kubernetes.helm import Helm
from kubernetes.kubelet import Kubelet
from kubernetes.release import Release
from support.tools import require_tool

LOG_LINES = 25


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    """The tests of the file run in its network."""
    for name in ("ip", "kcat", "openssl"):
        require_tool(name)
    with own_network(), ExitStack() as processes:
        plane = ControlPlane(tmp_path_factory.mktemp("plane"), processes)
        Api(plane).call("POST", "nodes", {"metadata": {"name": MACHINE}})
        yield plane


@pytest.fixture
def api(plane: ControlPlane) -> Api:
    return plane.new_namespace()


@pytest.fixture
def release(plane: ControlPlane, api: Api, tmp_path: Path) -> Iterator[Release]:
    """Not installed yet. A failure shows what has happened to the pods, and the ends of their logs."""
    kubelet = Kubelet(api, tmp_path)
    yield Release(Helm(tmp_path, plane.kubeconfig, api.namespace), kubelet)
    print(kubelet.events)
    for pod in kubelet.pods:
        print(f"--- {pod.name}", *pod.log().splitlines()[-LOG_LINES:], sep="\n")
        if pod.pre_stop:
            print(f"preStop: {pod.pre_stop.stdout}{pod.pre_stop.stderr}")
    kubelet.close()

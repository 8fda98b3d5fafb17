"""One control plane for each file of tests, and a namespace for each test."""

import uuid
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from kubernetes.control_plane import PATIENCE_S, Api, ControlPlane, own_network
from kubernetes.helm import Helm
from kubernetes.kubelet import Kubelet
from kubernetes.release import Release
from support.deadline import wait_until
from support.tools import require_tool

LOG_LINES = 25


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    """The tests of the file run in its network."""
    for name in ("ip", "kcat", "openssl"):
        require_tool(name)
    with own_network(), ExitStack() as processes:
        yield ControlPlane(tmp_path_factory.mktemp("plane"), processes)


@pytest.fixture
def api(plane: ControlPlane) -> Api:
    """A new namespace, which admits only pods of the standard `restricted`."""
    api = Api(plane, f"test-{uuid.uuid4().hex[:8]}")
    labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
    Api(plane).call("POST", "namespaces", {"metadata": {"name": api.namespace, "labels": labels}})
    wait_until("the service account", PATIENCE_S, lambda: api.get("serviceaccounts", "default"))
    return api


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

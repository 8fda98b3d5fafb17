"""etcd, the API server and the controllers of Kubernetes, in a network namespace that has no way out."""

import base64
import ctypes
import http.client
import json
import os
import secrets
import subprocess
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from kubernetes.helm import Object, tool
from security.certificates import RSA, Authority, make
from support.deadline import wait_until
from support.harness import die_with_parent

PATIENCE_S = 120.0
CLONE_NEWNET = 0x40000000
# The one machine: its name, and its address on the bridge of the pods.
MACHINE, MACHINE_ADDRESS, BRIDGE = "machine", "10.244.0.1", "pods"
PORT = 6443
SERVICES = "10.96.0.0/16"
CONTROLLERS = "statefulset,job,disruption,endpointslice,garbagecollector,serviceaccount,pvc-protection"
GROUPS = defaultdict(
    lambda: "/api/v1",
    statefulsets="/apis/apps/v1",
    jobs="/apis/batch/v1",
    endpointslices="/apis/discovery.k8s.io/v1",
    poddisruptionbudgets="/apis/policy/v1",
    customresourcedefinitions="/apis/apiextensions.k8s.io/v1",
)
WATCHED = (
    *("pods", "persistentvolumeclaims", "configmaps", "secrets", "services", "endpointslices", "serviceaccounts"),
    *("statefulsets", "jobs", "poddisruptionbudgets"),
)


class Refused(Exception):
    """The API server has answered with an error."""

    def __init__(self, status: int, message: str):
        super().__init__(f"{status}: {message}")
        self.status = status


class Api:
    """The API of one namespace, or of none. Reads come from copies that watches keep current."""

    def __init__(self, plane: ControlPlane, namespace: str = ""):
        self._plane, self.namespace = plane, namespace

    def all(self, kind: str) -> list[Object]:
        return [one for key, one in self._plane.objects[kind].copy().items() if key[0] == self.namespace]

    def get(self, kind: str, name: str) -> Object | None:
        return self._plane.objects[kind].get((self.namespace, name))

    def call(self, method: str, path: str, body: Object | None = None) -> Object:
        """`path` begins with the kind, such as pods/chronik-0/status."""
        within = f"/namespaces/{self.namespace}" if self.namespace else ""
        with self._plane.request(method, f"{GROUPS[path.partition('/')[0]]}{within}/{path}", body) as answer:
            return json.load(answer)


class ControlPlane:
    """`controllers` is that flag of kube-controller-manager. The default leaves out those that need a real kubelet."""

    def __init__(self, folder: Path, processes: ExitStack, controllers: str = CONTROLLERS):
        self.kubeconfig = folder / "kubeconfig"
        self.objects: dict[str, dict[tuple[str, str], Object]] = {kind: {} for kind in WATCHED}
        self._folder, self._processes, self._token = folder, processes, secrets.token_hex()
        authority = Authority(folder)
        self._trust = authority.context()
        self._write_kubeconfig(authority.path)
        self._start_api_server(authority)
        self.start(
            tool("kubernetes", "kube-controller-manager"),
            *(f"--kubeconfig={self.kubeconfig}", f"--controllers={controllers}"),
            *("--leader-elect=false", "--secure-port=0"),
        )
        for kind in WATCHED:
            threading.Thread(target=self._watch, args=(kind,), daemon=True).start()

    def start(self, program: Path, *options: str) -> None:
        """Runs a further server, with its log beside the others."""
        with (self._folder / f"{program.name}.log").open("w") as log:
            process = subprocess.Popen(
                [program, *options], cwd=self._folder, env={}, stdout=log, stderr=log, preexec_fn=die_with_parent
            )
        self._processes.callback(process.wait)
        self._processes.callback(process.kill)

    @contextmanager
    def request(
        self, method: str, path: str, body: Object | None = None, timeout: float | None = PATIENCE_S
    ) -> Iterator[http.client.HTTPResponse]:
        connection = http.client.HTTPSConnection(MACHINE_ADDRESS, PORT, context=self._trust, timeout=timeout)
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": kind}
        try:
            connection.request(method, path, body and json.dumps(body), headers)
            answer = connection.getresponse()
            if answer.status >= 300:
                raise Refused(answer.status, answer.read().decode())
            yield answer
        finally:
            connection.close()

    def new_namespace(self) -> Api:
        """It admits only pods of the standard `restricted`."""
        api = Api(self, f"test-{secrets.token_hex(4)}")
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        Api(self).call("POST", "namespaces", {"metadata": {"name": api.namespace, "labels": labels}})
        wait_until("the service account", PATIENCE_S, lambda: api.get("serviceaccounts", "default"))
        return api

    def _write_kubeconfig(self, authority: str) -> None:
        trusted = base64.b64encode(Path(authority).read_bytes()).decode()
        cluster = {"server": f"https://{MACHINE_ADDRESS}:{PORT}", "certificate-authority-data": trusted}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps({"apiVersion": "v1", "kind": "Config"} | config))

    def _start_api_server(self, authority: Authority) -> None:
        own, signer = authority.server(names=f"IP:{MACHINE_ADDRESS}"), make(self._folder, "/CN=tokens", key=RSA)
        (self._folder / "tokens").write_text(f"{self._token},admin,admin,system:masters\n")
        self.start(tool("etcd", "etcd"), "--data-dir=etcd")
        self.start(
            tool("kubernetes", "kube-apiserver"),
            *("--etcd-servers=http://127.0.0.1:2379", "--token-auth-file=tokens", "--authorization-mode=RBAC"),
            *(f"--bind-address={MACHINE_ADDRESS}", f"--secure-port={PORT}", f"--advertise-address={MACHINE_ADDRESS}"),
            *(f"--tls-cert-file={own.certificate}", f"--tls-private-key-file={own.key}"),
            *(f"--service-account-key-file={signer.key}", f"--service-account-signing-key-file={signer.key}"),
            *("--service-account-issuer=test", f"--service-cluster-ip-range={SERVICES}"),
            "--kubelet-preferred-address-types=InternalIP",
            # This needs a later etcd than conda-forge has.
            "--feature-gates=SizeBasedListCostEstimate=false",
        )
        wait_until(f"the API server, whose log is in {self._folder}", PATIENCE_S, self._is_ready)

    def _is_ready(self) -> bool:
        with suppress(OSError, Refused), self.request("GET", "/readyz"):
            return True
        time.sleep(0.5)
        return False

    def _watch(self, kind: str) -> None:
        """Ends with the API server."""
        path = f"{GROUPS[kind]}/{kind}?watch=true&resourceVersion=0&timeoutSeconds=86400"
        with suppress(OSError, http.client.HTTPException), self.request("GET", path, None, None) as events:
            for event in map(json.loads, events):
                metadata = event["object"]["metadata"]
                key = (metadata["namespace"], metadata["name"])
                if event["type"] == "DELETED":
                    del self.objects[kind][key]
                else:
                    self.objects[kind][key] = event["object"]


@contextmanager
def own_network() -> Iterator[None]:
    """Moves this thread, and what it starts meanwhile, to a new network that has only loopback and a bridge."""
    libc = ctypes.CDLL(None, use_errno=True)
    with Path("/proc/thread-self/ns/net").open() as former:
        if libc.unshare(CLONE_NEWNET):
            pytest.skip(f"NOT TESTED: Kubernetes needs a network namespace: {os.strerror(ctypes.get_errno())}")
        try:
            assert ip("route show table all") == "", "the network namespace is not a new one"
            ip("link set lo up")
            # A bridge without an address of its own would change it whenever a pod goes.
            ip(f"link add {BRIDGE} address 02:00:00:00:00:01 up type bridge")
            ip(f"address add {MACHINE_ADDRESS}/16 dev {BRIDGE}")
            yield
        finally:
            assert libc.setns(former.fileno(), CLONE_NEWNET) == 0


def ip(command: str) -> str:
    return subprocess.run(["ip", *command.split()], check=True, stdout=subprocess.PIPE, text=True).stdout

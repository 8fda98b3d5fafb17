"""A stand-in for the scheduler, the kubelet and DNS. It runs the pods of one namespace as processes.

A pod gets its own command, variables, volumes, probes and preStop. Every image is that of deploy/image with the server
under test, except for the tag `missing`. A Service is a name for the addresses of its endpoints: no proxy takes part.
"""

import http.client
import shlex
import signal
import ssl
import subprocess
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

from kubernetes.control_plane import MACHINE, Api, Refused
from kubernetes.helm import Object
from kubernetes.sandbox import Missing, Sandbox, content

TICK_S = 0.1
# The kubelet waits from 10 s to 5 minutes.
BACK_OFF_S = 3.0
# ExternalDNS publishes the host of this annotation.
PUBLIC_NAME = "external-dns.alpha.kubernetes.io/hostname"


class Kubelet:
    def __init__(self, api: Api, folder: Path):
        self.api, self.folder = api, folder
        # Tests put the names of pods here: those that find no machine, and those whose names do not resolve.
        self.away: set[str] = set()
        self.unresolved: set[str] = set()
        # The zones of pods, by name. Kubernetes labels a pod with the zone of its machine, from 1.35 on.
        self.zones: dict[str, str] = {}
        # Every pod that there has been, and what has happened to them in order: ("chronik-0", "started").
        self.pods: list[Pod] = []
        self.events: list[tuple[str, str]] = []
        self.failures: list[str] = []
        self.is_closed = False
        # The hosts files of clients, in the cluster and outside of it.
        self.inside, self.outside = folder / "hosts-inside", folder / "hosts-outside"
        self.names = ""
        self._publish_names()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def pod(self, name: str) -> Pod:
        """The newest one of this name."""
        return [pod for pod in self.pods if pod.name == name][-1]

    def close(self) -> None:
        self.is_closed = True
        self._thread.join()
        for pod in self.pods:
            pod.join()
        assert not self.failures, self.failures[0]

    def _run(self) -> None:
        while not self.is_closed:
            known = {pod.uid for pod in self.pods}
            for new in (pod for pod in self.api.all("pods") if pod["metadata"]["uid"] not in known):
                self.pods.append(Pod(self, new))
                self.pods[-1].start()
            self._publish_names()
            time.sleep(TICK_S)

    def _publish_names(self) -> None:
        inside, outside = [], []
        for part in self.api.all("endpointslices"):
            name = part["metadata"]["labels"]["kubernetes.io/service-name"]
            service, host = self.api.get("services", name), f"{name}.{self.api.namespace}.svc.cluster.local"
            for endpoint in (service and part.get("endpoints")) or []:
                (address,) = endpoint["addresses"]
                if not endpoint["conditions"]["ready"] or endpoint["targetRef"]["name"] in self.unresolved:
                    continue
                inside.append(f"{address} {host}\n")
                if service["spec"]["clusterIP"] == "None":
                    inside.append(f"{address} {endpoint['hostname']}.{host}\n")
                if public := service["metadata"].get("annotations", {}).get(PUBLIC_NAME):
                    outside.append(f"{address} {public}\n")
        write_hosts(self.inside, "".join(inside))
        write_hosts(self.outside, "".join(outside))
        self.names = "".join(inside)


class Pod(threading.Thread):
    """One pod, from its scheduling to its deletion."""

    def __init__(self, kubelet: Kubelet, pod: Object):
        super().__init__()
        self.name, self.uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        self.restarts = 0
        self.sandbox: Sandbox | None = None
        # How preStop has ended.
        self.pre_stop: subprocess.CompletedProcess[str] | None = None
        self._kubelet, self._api, self._pod = kubelet, kubelet.api, pod
        self._folder = kubelet.folder / f"{len(kubelet.pods)}-{self.name}"
        self._former_logs = ""

    def log(self) -> str:
        """Of all its containers."""
        return self._former_logs + (self.sandbox.root.log() if self.sandbox else "")

    def kill(self) -> None:
        """As the kernel does when the memory runs out."""
        self.sandbox.root.stop(signal.SIGKILL)

    def run(self) -> None:
        try:
            self._live()
        except Exception:
            self._kubelet.failures.append(f"{self.name}: {traceback.format_exc()}")

    def _live(self) -> None:
        while (claims := self._claims()) is None and self._goes_on():
            pass
        if claims is None:
            return
        if zone := self._kubelet.zones.get(self.name):
            self._pod["metadata"]["labels"]["topology.kubernetes.io/zone"] = zone
        self._call("POST", "/binding", {"metadata": {"name": self.name}, "target": {"name": MACHINE}})
        while not self._can_start() and self._goes_on():
            pass
        status = 1
        if self._goes_on():
            self._folder.mkdir()
            self.sandbox = Sandbox(self._api, self._pod, self._folder, claims)
            with closing(self.sandbox):
                status = self._run_containers()
        self._report("Failed" if status else "Succeeded", is_ready=False)
        while self._goes_on():
            pass
        self._call("DELETE", "", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def _claims(self) -> dict[str, Path] | None:
        """The folders of its persistent volumes, one for each claim; None while the pod can not be scheduled."""
        folders = {}
        for volume in (one for one in self._pod["spec"]["volumes"] if "persistentVolumeClaim" in one):
            claim = self._api.get("persistentvolumeclaims", volume["persistentVolumeClaim"]["claimName"])
            if claim is None or "deletionTimestamp" in claim["metadata"]:
                return None
            folders[volume["name"]] = self._kubelet.folder / "volumes" / claim["metadata"]["uid"]
        return None if self.name in self._kubelet.away else folders

    def _can_start(self) -> bool:
        with suppress(Missing):
            for volume in self._pod["spec"]["volumes"]:
                content(self._api, self._pod, volume)
            return not self._pod["spec"]["containers"][0]["image"].endswith(":missing")
        return False

    def _run_containers(self) -> int:
        """Returns the exit status of the last one."""
        root = self.sandbox.root
        self._report("Pending", is_ready=False)
        while self._goes_on():
            former = root.log()
            try:
                self.sandbox.start()
            except Missing:
                continue
            self._former_logs += former
            self._note("started")
            self._report("Running", is_ready=False)
            failed = self._probe()
            if root.service.poll() is None and not self._kubelet.is_closed:
                self._end_container(failed)
            if self._pod["spec"]["restartPolicy"] == "Never" or not self._goes_on():
                break
            self._note("crashed")
            self._report("Running", is_ready=False)
            again = time.monotonic() + BACK_OFF_S
            while time.monotonic() < again and self._goes_on():
                pass
            self.restarts += 1
        return 0 if root.service and root.service.poll() == 0 else 1

    def _probe(self) -> Object:
        """Returns when the container has ended, or has to. The result is the probe that has failed, or empty."""
        startup, liveness, readiness = (
            Probe(self.sandbox, f"{kind}Probe") for kind in ("startup", "liveness", "readiness")
        )
        is_ready = False
        while self.sandbox.root.service.poll() is None and self._goes_on():
            if startup.verdict is None:
                startup.ask()
            elif not startup.verdict or liveness.ask() is False:
                return self.sandbox.container["livenessProbe" if startup.verdict else "startupProbe"]
            elif bool(readiness.ask()) != is_ready:
                is_ready = not is_ready
                self._note("ready" if is_ready else "unready")
                self._report("Running", is_ready)
        return {}

    def _end_container(self, failed_probe: Object) -> None:
        """preStop, SIGTERM, and at the end of the grace period SIGKILL. A probe may have its own period."""
        root = self.sandbox.root
        metadata = (self._current() or self._pod)["metadata"]
        grace_s = (self._pod["spec"] | failed_probe)["terminationGracePeriodSeconds"]
        grace_s = metadata.get("deletionGracePeriodSeconds", grace_s)
        end = time.monotonic() + grace_s
        has_time = lambda: time.monotonic() < end and root.service.poll() is None and self._tick()
        if hook := self.sandbox.container.get("lifecycle", {}).get("preStop"):
            self._note("waits")
            pool = ThreadPoolExecutor(1)
            waiting = pool.submit(root.attempt, shlex.join(hook["exec"]["command"]))
            pool.shutdown(wait=False)
            while not waiting.done() and has_time():
                pass
            self.pre_stop = waiting.result() if waiting.done() else None
        self._note("stops")
        self.sandbox.signal(signal.SIGTERM)
        while has_time():
            pass
        self.sandbox.signal(signal.SIGKILL)
        # nsenter has stopped if its child was stopped.
        root.service.send_signal(signal.SIGCONT)
        root.service.wait()

    def _tick(self) -> bool:
        """Lets a moment pass. Returns whether the test still runs."""
        time.sleep(TICK_S)
        if self.sandbox and self.sandbox.is_open:
            spec, own = self._pod["spec"], self.name
            if "subdomain" in spec:
                own = f"{spec['hostname']}.{spec['subdomain']}.{self._api.namespace}.svc.cluster.local {own}"
            write_hosts(self._folder / "hosts", f"{self.sandbox.address} {own}\n{self._kubelet.names}")
            self.sandbox.refresh()
        return not self._kubelet.is_closed

    def _goes_on(self) -> bool:
        """The same, and whether the pod is still wanted."""
        return self._tick() and (pod := self._current()) is not None and "deletionTimestamp" not in pod["metadata"]

    def _current(self) -> Object | None:
        pod = self._api.get("pods", self.name)
        return pod if pod and pod["metadata"]["uid"] == self.uid else None

    def _note(self, what: str) -> None:
        self._kubelet.events.append((self.name, what))

    def _report(self, phase: str, is_ready: bool) -> None:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        status = {"phase": phase, "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}]}
        if self.sandbox:
            status |= {"podIP": self.sandbox.address, "podIPs": [{"ip": self.sandbox.address}]}
        self._call("PATCH", "/status", {"status": status})

    def _call(self, method: str, below: str, body: Object) -> None:
        try:
            if self._current():
                self._api.call(method, f"pods/{self.name}{below}", body)
        except Refused as refusal:
            # The pod has gone meanwhile.
            if refusal.status not in (404, 409):
                raise


class Probe:
    """An httpGet of a container. One that it does not have succeeds."""

    def __init__(self, sandbox: Sandbox, kind: str):
        self._sandbox, self._spec = sandbox, sandbox.container.get(kind)
        self._due, self._failures = 0.0, 0
        # None until it has succeeded, or has failed often enough.
        self.verdict: bool | None = None if self._spec else True

    def ask(self) -> bool | None:
        """Probes if that is due, and returns the verdict."""
        if self._spec and self._due <= time.monotonic():
            self._due = time.monotonic() + self._spec["periodSeconds"]
            self._failures = 0 if self._succeeds(self._spec["httpGet"]) else self._failures + 1
            if not 0 < self._failures < self._spec["failureThreshold"]:
                self.verdict = self._failures == 0
        return self.verdict

    def _succeeds(self, get: Object) -> bool:
        (port,) = (one["containerPort"] for one in self._sandbox.container["ports"] if one["name"] == get["port"])
        where = {"host": self._sandbox.address, "port": port, "timeout": self._spec["timeoutSeconds"]}
        if get["scheme"] == "HTTPS":
            # The kubelet checks no certificate.
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            connection = http.client.HTTPSConnection(**where, context=context)
        else:
            connection = http.client.HTTPConnection(**where)
        with closing(connection), suppress(OSError, http.client.HTTPException):
            connection.request("GET", get["path"])
            return 200 <= connection.getresponse().status < 400
        return False


def write_hosts(path: Path, lines: str) -> None:
    """In place, because the file is mounted. It is never empty meanwhile."""
    text = f"127.0.0.1 localhost\n{lines}"
    if not path.exists():
        path.touch()
    if path.read_text() != text:
        with path.open("r+") as file:
            file.write(text)
            file.truncate()

"""What a container gets from its pod: a root with the image, an address, volumes and variables."""

import base64
import itertools
import math
import os
import re
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path

from deploy.scratch_root import ScratchRoot, child_of
from deploy.test_image import build
from kubernetes.control_plane import BRIDGE, MACHINE_ADDRESS, Api, ip
from kubernetes.helm import Object

# No address is given twice.
ADDRESSES = iter([f"10.244.{high}.{low}" for high in range(1, 9) for low in range(1, 255)])
UNITS = {"": 1, "m": 0.001, "Mi": 1 << 20, "Gi": 1 << 30}
# What a container without a limit is told.
MACHINE_MEMORY = "16Gi"


class Missing(Exception):
    """The pod needs an object or a key that is not there."""


def content(api: Api, pod: Object, volume: Object) -> dict[str, bytes] | None:
    """The files of a volume that is made of an object; None for other volumes."""
    match volume:
        case {"downwardAPI": {"items": items}}:
            return {item["path"]: field(pod, item["fieldRef"]).encode() for item in items}
        case {"configMap": source}:
            files = {key: text.encode() for key, text in _data(api, "configmaps", source["name"]).items()}
        case {"projected": {"sources": sources}}:
            parts = ({"secret": it["secret"] | {"secretName": it["secret"]["name"]}} for it in sources)
            return {path: data for part in parts for path, data in content(api, pod, part).items()}
        case {"secret": {"optional": True, "secretName": name}} if not api.get("secrets", name):
            return {}
        case {"secret": source}:
            files = {key: base64.b64decode(text) for key, text in _data(api, "secrets", source["secretName"]).items()}
        case _:
            assert "emptyDir" in volume or "persistentVolumeClaim" in volume, f"{volume} is not carried out"
            return None
    items = source.get("items") or [{"key": key, "path": key} for key in files]
    if any(item["key"] not in files for item in items):
        raise Missing(f"a key of {source}")
    return {item["path"]: files[item["key"]] for item in items}


def field(pod: Object, reference: Object) -> str:
    if reference["fieldPath"] == "status.hostIP":
        return MACHINE_ADDRESS
    kind, key = re.fullmatch(r"metadata\.(\w+)\['(.*)'\]", reference["fieldPath"]).groups()
    return pod["metadata"][kind].get(key, "")


def expand(text: str, variables: dict[str, str]) -> str:
    """As Kubernetes does in commands and variables: $(NAME) is replaced if it is known, and $$ is $."""
    return re.sub(r"\$\$|\$\(([^)]*)\)", lambda it: variables.get(it[1], it[0]) if it[0] != "$$" else "$", text)


def amount(quantity: str) -> int:
    """Rounded up."""
    number, unit = re.fullmatch(r"(\d+)(\D*)", quantity).groups()
    return math.ceil(int(number) * UNITS[unit])


class Sandbox:
    """For the one container of a pod. `claims` has the folders of its persistent volumes, by their names in the pod."""

    def __init__(self, api: Api, pod: Object, folder: Path, claims: dict[str, Path]):
        self._api, self._pod, self._folder = api, pod, folder
        (self.container,) = pod["spec"]["containers"]
        self._security = pod["spec"]["securityContext"] | self.container["securityContext"]
        self._projected: dict[str, dict[str, bytes]] = {}
        self._versions = itertools.count()
        self.address = next(ADDRESSES)
        self.root = build(ScratchRoot(folder / "root", pod["metadata"]["name"]))
        self.root.user, self.root.group = str(self._security["runAsUser"]), str(self._security["runAsGroup"])
        self.root.environment |= {"KUBERNETES_SERVICE_HOST": "10.96.0.1"}
        ip(f"link add to{self.root.pid} up master {BRIDGE} type veth peer name eth0 netns {self.root.pid}")
        self.root.run(f"ip address add {self.address}/16 dev eth0; ip link set eth0 up", as_root=True)
        self._tell_memory_limit()
        self._mount(claims)
        self.is_open = True

    def start(self) -> None:
        """Starts the container. Its first process is shown the files of `_tell_memory_limit`."""
        variables = self._variables()
        self.root.environment |= variables
        user = f"--reuid={self.root.user} --regid={self.root.group} --groups={self._security['fsGroup']} --no-new-privs"
        script = f'for it in cgroup mountinfo; do mount --bind /run/$it /proc/$$/$it; done; exec setpriv {user} "$@"'
        command = [expand(word, variables) for word in self.container["command"]]
        self.root.start(["bash", "-ec", script, "bash", *command], {}, as_root=True)

    def refresh(self) -> None:
        """Brings the volumes that are made of objects up to date, as the kubelet does: by turning the link ..data."""
        for volume in self._pod["spec"]["volumes"]:
            try:
                files = content(self._api, self._pod, volume)
            except Missing:
                continue
            if files is None or files == self._projected.get(volume["name"]):
                continue
            folder, version = self._folder / volume["name"], f"..{next(self._versions)}"
            (folder / version).mkdir()
            for name, data in files.items():
                (folder / version / name).write_bytes(data)
                (folder / version / name).chmod(volume.get("secret", {}).get("defaultMode", 0o644))
            (folder / "..data_tmp").symlink_to(version)
            (folder / "..data_tmp").replace(folder / "..data")
            known = self._projected.get(volume["name"], {})
            for name in files.keys() - known.keys():
                (folder / name).symlink_to(f"..data/{name}")
            for name in known.keys() - files.keys():
                (folder / name).unlink()
            self._projected[volume["name"]] = files

    def signal(self, number: int) -> None:
        """Sends a signal to the container, unless it has ended."""
        with suppress(subprocess.CalledProcessError, ProcessLookupError):
            os.kill(child_of(self.root.service.pid), number)

    def close(self) -> None:
        self.is_open = False
        # The namespace of this root may outlive it, and must not answer meanwhile.
        ip(f"link delete to{self.root.pid}")
        self.root.close()
        shutil.rmtree(self._folder / "root/upper")

    def _variables(self) -> dict[str, str]:
        found: dict[str, str] = {}
        for variable in self.container["env"]:
            match variable.get("valueFrom"):
                case None:
                    found[variable["name"]] = expand(variable.get("value", ""), found)
                case {"fieldRef": reference}:
                    found[variable["name"]] = field(self._pod, reference)
                case {"resourceFieldRef": {"resource": "requests.cpu", "divisor": "1"}}:
                    found[variable["name"]] = str(amount(self.container["resources"]["requests"]["cpu"]))
                case {"resourceFieldRef": {"resource": "limits.memory", "divisor": "1Mi"}}:
                    limit = self.container["resources"].get("limits", {}).get("memory", MACHINE_MEMORY)
                    found[variable["name"]] = str(amount(limit) >> 20)
                case {"configMapKeyRef": {"name": name, "key": key} as reference}:
                    if not reference.get("optional") or self._api.get("configmaps", name):
                        found[variable["name"]] = _data(self._api, "configmaps", name)[key]
                case other:
                    raise AssertionError(f"{other} is not carried out")
        return found

    def _tell_memory_limit(self) -> None:
        """Plain files that describe a cgroup. Nothing enforces the limit."""
        limit = self.container["resources"].get("limits", {}).get("memory")
        self.root.path("/run/memory.max").write_text(f"{amount(limit) if limit else 'max'}\n")
        self.root.path("/run/cgroup").write_text("0::/\n")
        self.root.path("/run/mountinfo").write_text("2 1 0:2 / /run rw - cgroup2 cgroup2 rw\n")

    def _mount(self, claims: dict[str, Path]) -> None:
        inside = self._folder / "root/root"
        (self._folder / "hosts").touch()
        mounts = [(self._folder / "hosts", "/etc/hosts", True)]
        for mount in self.container["volumeMounts"]:
            source = claims.get(mount["name"], self._folder / mount["name"])
            source.mkdir(parents=True, exist_ok=True)
            os.chown(source, 0, self._security["fsGroup"])
            source.chmod(0o2775)
            self.root.path(mount["mountPath"]).mkdir(parents=True, exist_ok=True)
            mounts.append((source, mount["mountPath"], mount.get("readOnly", False)))
        if self._security["readOnlyRootFilesystem"]:
            mounts = [(inside / top, f"/{top}", True) for top in ("etc", "opt", "tmp", "var")] + mounts
        self.refresh()
        script = [f"mount --bind {'-o ro' * is_fixed} {source} {inside}{path}" for source, path, is_fixed in mounts]
        subprocess.run(["nsenter", f"--target={self.root.pid}", "--mount", "sh", "-ec", "\n".join(script)], check=True)


def _data(api: Api, kind: str, name: str) -> dict[str, str]:
    if (found := api.get(kind, name)) is None:
        raise Missing(f"{kind}/{name}")
    return found.get("data", {})

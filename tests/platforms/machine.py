"""Debian with a kernel of its own, under QEMU's emulation. Its only network is the bridge of `own_network`."""

import os
import shlex
import shutil
import socket
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from kubernetes.control_plane import BRIDGE, ip, own_network
from support.deadline import wait_until
from support.harness import die_with_parent
from support.tools import require_tool
from tiers.platforms import VM, VM_ADDRESS

# Emulation is ten to twenty times as slow as the machine.
PATIENCE_S = 600.0
TAP = "vm"
LOG_LINES = 100
# What ssh ends with if it has no connection.
UNREACHABLE = 255


class Machine:
    """Boots a new copy of the disk. `files` are in its /mnt, by their names there."""

    def __init__(self, folder: Path, files: Mapping[str, Path]):
        self.folder = folder
        (media := folder / "mnt").mkdir()
        for name, file in files.items():
            shutil.copy(file, media / name)
        subprocess.run(
            ["mkfs.ext4", "-q", "-d", media, folder / "mnt.img", "4G"], check=True, stdout=subprocess.DEVNULL
        )
        shutil.rmtree(media)
        ip(f"tuntap add {TAP} mode tap")
        ip(f"link set {TAP} master {BRIDGE} up")
        self._qemu = subprocess.Popen(
            [
                *(require_tool("qemu-system-x86_64"), "-nodefaults", "-display", "none"),
                *("-accel", "tcg", "-cpu", "Westmere", "-smp", "2", "-m", "4G"),
                *("-kernel", VM / "vmlinuz", "-initrd", VM / "initrd.img"),
                *("-append", "root=/dev/vda rw console=ttyS0 net.ifnames=0 mitigations=off"),
                *("-drive", f"file={VM}/disk.img,format=raw,if=virtio,snapshot=on"),
                *("-drive", "file=mnt.img,format=raw,if=virtio,readonly=on"),
                *("-nic", f"tap,ifname={TAP},script=no,downscript=no,model=virtio-net-pci"),
                *("-device", "virtio-rng-pci", "-serial", "file:console.log", "-monitor", "stdio"),
            ],
            cwd=folder,
            env=os.environ | {"TMPDIR": str(folder)},
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            preexec_fn=die_with_parent,
        )
        self._boot_id = ""

    def wait_for_boot(self) -> None:
        """Returns when a boot that is new has started its services."""

        def new_id() -> str | None:
            assert self._qemu.poll() is None, "QEMU has ended"
            try:
                socket.create_connection((VM_ADDRESS, 22), 1).close()
            except OSError:
                return None
            found = self.attempt("cat /proc/sys/kernel/random/boot_id").stdout
            return found if found != self._boot_id else None

        self._boot_id = wait_until(f"a boot, whose console is in {self.folder}", PATIENCE_S, new_id)
        self.run("systemctl is-system-running --wait || { systemctl --failed; false; }")

    def reboot(self) -> None:
        assert self.attempt("systemctl reboot").returncode in (0, UNREACHABLE)
        self.wait_for_boot()

    def reset(self) -> None:
        """As the button does: the kernel's caches are lost."""
        self._qemu.stdin.write(b"system_reset\n")
        self._qemu.stdin.flush()
        self.wait_for_boot()

    def attempt(self, script: str, text: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a script as root, with `text` as its input."""
        options = ("BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "LogLevel=ERROR")
        options += ("ConnectTimeout=60", "ServerAliveInterval=5", "ServerAliveCountMax=12")
        options += ("KexAlgorithms=curve25519-sha256",)
        command = [
            "ssh",
            "-F",
            "none",
            "-i",
            VM / "key",
            *(f"-o{one}" for one in options),
            f"root@{VM_ADDRESS}",
            script,
        ]
        return subprocess.run(command, input=text, capture_output=True, text=True, timeout=PATIENCE_S)

    def run(self, script: str, text: str = "") -> str:
        """What a script prints. It has to succeed."""
        done = self.attempt(script, text)
        assert done.returncode == 0, f"{script} ended with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout

    def append(self, path: str, text: str) -> None:
        """To a file, which need not exist."""
        self.run(f"mkdir -p {shlex.quote(str(Path(path).parent))} && cat >>{shlex.quote(path)} && sync", text)

    def close(self) -> None:
        self._qemu.kill()
        self._qemu.communicate()


@contextmanager
def booted(folder: Path, files: Mapping[str, Path]) -> Iterator[Machine]:
    """Moves the test into a network of its own, and boots a machine there. In the end it prints the machine's logs."""
    if not VM.exists():
        pytest.skip("NOT TESTED: there is no virtual machine: run tests/run --soak 1 vm once")
    with own_network(), closing(Machine(folder, files)) as machine:
        machine.wait_for_boot()
        try:
            yield machine
        finally:
            for chosen in ("--dmesg --priority=warning", "--unit=chronik --unit=kubelet"):
                print(machine.attempt(f"journalctl --lines={LOG_LINES} {chosen}").stdout)

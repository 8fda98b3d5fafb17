"""What tests/platforms runs on: a virtual machine with Debian, and programs for arm64. Each is made only once."""

import os
import shutil
import tempfile
from pathlib import Path

from tiers import tools
from tiers.commands import TARGET, Failed, Shell

VM = TARGET / "vm"
# A server with systemd and SSH, and what a kubelet needs.
VM_PACKAGES = (
    *("linux-image-cloud-amd64", "systemd-sysv", "udev", "dbus", "openssh-server", "ca-certificates", "iproute2"),
    *("containerd", "containernetworking-plugins", "iptables", "conntrack"),
)
VM_ADDRESS = "10.244.0.2"
VM_FILES = {
    "etc/hostname": "vm\n",
    "etc/hosts": "127.0.0.1 localhost vm\n",
    "etc/resolv.conf": "",
    "etc/fstab": "/dev/vda / ext4 defaults 0 0\n/dev/vdb /mnt ext4 ro 0 0\n",
    "etc/systemd/network/10-test.network": f"[Match]\nName=eth0\n[Network]\nAddress={VM_ADDRESS}/16\n",
}
ARM64 = "aarch64-unknown-linux-gnu"
ARM64_BUILD = TARGET / "arm64"
ARM64_SERVER = ARM64_BUILD / ARM64 / "debug/chronik-server"
# Debian's cross compiler has the C library there.
QEMU_ARM64 = ("qemu-aarch64", "-L", "/usr/aarch64-linux-gnu")


def debian_disk(shell: Shell) -> None:
    """A disk with Debian in target/vm, beside its kernel, its initrd and the SSH key of its root."""
    if VM.exists():
        return
    if os.geteuid() != 0:
        raise Failed("only root can install Debian for the virtual machine")
    with tempfile.TemporaryDirectory(dir=TARGET) as folder:
        root, made = Path(folder, "root"), Path(folder, "vm")
        chosen = ("--variant=minbase", f"--include={','.join(VM_PACKAGES)}")
        shell.run("unshare", "--mount", "debootstrap", *chosen, "bookworm", root)
        _make_disk(shell, root, made)
        made.rename(VM)


def kubernetes_node(shell: Shell) -> None:
    """The servers of Kubernetes, which bring the kubelet and kube-proxy. Also kubectl, and a cluster's name server."""
    tools.kubernetes(shell)
    tools.from_conda_forge(shell, "kubectl", "kubernetes-client=1.34", "kubectl")
    tools.from_conda_forge(shell, "coredns", "coredns=1.8", "coredns")


def for_arm64(shell: Shell, *arguments: str) -> None:
    """Runs a command of cargo for arm64, with its tests under emulation."""
    shell.run("rustup", "target", "add", ARM64)
    of_target = f"CARGO_TARGET_{ARM64.upper().replace('-', '_')}"
    settings = [f"{of_target}_LINKER=aarch64-linux-gnu-gcc", f"{of_target}_RUNNER={' '.join(QEMU_ARM64)}"]
    command, *rest = arguments
    options = ("--locked", f"--target={ARM64}", f"--target-dir={ARM64_BUILD}")
    shell.run("env", *settings, "cargo", command, *options, *rest)


def _make_disk(shell: Shell, root: Path, made: Path) -> None:
    made.mkdir()
    shell.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "test", "-f", made / "key")
    for name, text in (VM_FILES | {"root/.ssh/authorized_keys": (made / "key.pub").read_text()}).items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    shell.run("systemctl", f"--root={root}", "enable", "systemd-networkd")
    shell.run("systemctl", f"--root={root}", "disable", "containerd")
    for name in ("vmlinuz", "initrd.img"):
        shutil.copy(root / name, made)
    shell.run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0", "-d", root, made / "disk.img", "16G")

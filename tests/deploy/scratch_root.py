"""A root directory to install into, with processes and a network of its own. The machine's own files stay as they are.

/usr, /etc and dpkg's database are overlays of the machine's. Everything else begins empty.
"""

import os
import subprocess
from pathlib import Path

import pytest

from support.deadline import wait_until
from support.harness import die_with_parent

PATIENCE_S = 120.0
PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
NAMESPACES = ["--mount", "--net", "--uts", "--pid"]
SET_UP = """
umask 022
for folder in usr etc var/lib/dpkg; do
    mkdir -p root/$folder upper/$folder work/$folder
    mount -t overlay overlay -o lowerdir=/$folder,upperdir=upper/$folder,workdir=work/$folder root/$folder
done
cd root
mkdir -p dev proc run var/log
mkdir -m 1777 tmp
for link in bin sbin lib lib64; do ln -s usr/$link $link; done
for device in null urandom; do touch dev/$device; mount --bind /dev/$device dev/$device; done
mount -t proc proc proc
# Only the users of a new system, and no name server.
sed -i -E '/^[^:]*:[^:]*:1[0-9]{3}:/d' etc/passwd etc/group
rm -f etc/hosts etc/resolv.conf
echo "127.0.0.1 localhost" >etc/hosts
hostname "$1"
ip link set lo up
exec chroot . sh -c 'echo ready; exec sleep infinity'
"""


class ScratchRoot:
    """Lives until `close`, which ends all of its processes."""

    def __init__(self, folder: Path, name: str):
        if os.geteuid() != 0 or not Path("/var/lib/dpkg").is_dir():
            pytest.skip("NOT TESTED: a scratch root needs root on Debian")
        folder.mkdir()
        self.name = name
        self._log = folder / "log"
        self._holder = subprocess.Popen(
            ["unshare", *NAMESPACES, "--kill-child", "sh", "-ec", SET_UP, "sh", name],
            cwd=folder,
            env={"PATH": PATH},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            preexec_fn=die_with_parent,
        )
        if not self._holder.stdout.readline():
            pytest.skip(f"NOT TESTED: a scratch root needs namespaces and overlays: {self._holder.communicate()[1]}")
        self.pid = child_of(self._holder.pid)
        # What commands run with.
        self.environment = {"PATH": PATH}
        self.user, self.group, self.directory = "0", "0", "/"
        self.service: subprocess.Popen | None = None

    def path(self, inside: str) -> Path:
        return Path(f"/proc/{self.pid}/root{inside}")

    def attempt(self, script: str, as_root: bool = False) -> subprocess.CompletedProcess:
        command = self._enter(["sh", "-ec", script], as_root)
        return subprocess.run(
            command, env=self.environment, input="", capture_output=True, text=True, timeout=PATIENCE_S
        )

    def run(self, script: str, as_root: bool = False) -> str:
        """What a script prints. It has to succeed."""
        done = self.attempt(script, as_root)
        assert done.returncode == 0, f"{script}: {done.stdout}{done.stderr}"
        return done.stdout

    def start(self, command: list[str], environment: dict[str, str], as_root: bool = False) -> None:
        with self._log.open("wb") as log:
            self.service = subprocess.Popen(
                self._enter(command, as_root),
                env=self.environment | environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def log(self) -> str:
        return self._log.read_text() if self._log.exists() else ""

    def wait_for_line(self, text: str) -> None:
        wait_until(text, PATIENCE_S, lambda: text in self.log() or self.service.poll() is not None)
        assert text in self.log(), self.log()

    def stop(self, signal: int) -> int:
        """Signals the started command only, as a service manager does, and returns its exit status."""
        os.kill(child_of(self.service.pid), signal)
        return self.service.wait(PATIENCE_S)

    def close(self) -> None:
        self._holder.kill()
        self._holder.communicate()
        if self.service:
            self.service.wait(PATIENCE_S)

    def _enter(self, command: list[str], as_root: bool = False) -> list[str]:
        enter = ["nsenter", f"--target={self.pid}", *NAMESPACES, "--root", "--wd", "env", "-C", self.directory]
        user = ["setpriv", f"--reuid={self.user}", f"--regid={self.group}", "--clear-groups", "--no-new-privs"]
        return enter + ([] if as_root else user) + command


def child_of(pid: int) -> int:
    return int(subprocess.check_output(["pgrep", "--parent", str(pid)]))


def connect(roots: list[ScratchRoot]) -> None:
    """One network for these roots alone, in which they know each other by name. The first one has the bridge."""
    first, *others = roots
    first.run("ip link add eth0 type bridge", as_root=True)
    for number, other in enumerate(others):
        pair = f"ip link add port{number} up master eth0 type veth peer name eth0 netns {other.pid}"
        subprocess.run(["nsenter", f"--target={first.pid}", "--net", *pair.split()], env={"PATH": PATH}, check=True)
    names = "".join(f"192.0.2.{number} {root.name}\n" for number, root in enumerate(roots, 1))
    for number, root in enumerate(roots, 1):
        root.run(f"ip address add 192.0.2.{number}/24 dev eth0; ip link set eth0 up", as_root=True)
        root.path("/etc/hosts").write_text(f"127.0.0.1 localhost\n{names}")

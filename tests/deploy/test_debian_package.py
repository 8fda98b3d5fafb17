"""The Debian package under dpkg. systemd checks the unit but does not run: the test starts what the unit names."""

import os
import re
import shutil
import socket
import subprocess
from signal import SIGTERM

import pytest

from deploy.installing import package, readme_example
from deploy.scratch_root import PATIENCE_S, ScratchRoot
from manual.page import agrees
from support.harness import REPOSITORY, server_binary
from support.tools import require_tool

pytestmark = pytest.mark.chronik_only

BUILD = REPOSITORY / "deploy/debian/build"
UNIT = "/usr/lib/systemd/system/chronik.service"
CONFIG = "/etc/chronik/server.properties"


def settings(root: ScratchRoot, path: str) -> dict[str, str]:
    return dict(re.findall(r"^(\w+)=(.*)$", root.path(path).read_text(), re.MULTILINE))


def start_unit(root: ScratchRoot) -> None:
    unit = settings(root, UNIT)
    root.user, root.group, root.directory = unit["User"], unit["Group"], unit["WorkingDirectory"]
    environment = dict([unit["Environment"].split("=")]) | settings(root, unit["EnvironmentFile"].lstrip("-"))
    root.start(unit["ExecStart"].split(), environment | {"NOTIFY_SOCKET": "/run/notify"})


def wait_for_state(manager: socket.socket, state: bytes) -> None:
    while state not in manager.recv(4096).splitlines():
        pass


@pytest.mark.root
@pytest.mark.parametrize("is_static", [False, True], ids=["usual", "static"])
def test_records_and_settings_outlive_an_upgrade_and_records_a_purge(new_root, kcat, is_static):
    root = new_root("debian")
    require_tool("systemd-analyze")
    if is_static:
        shutil.copy(package("*.deb"), root.path("/tmp"))
        assert "THIRD-PARTY-NOTICES" in root.run("dpkg-deb --contents /tmp/chronik_*.deb")
    else:
        command = [BUILD, "--binary", server_binary(), "--out", root.path("/tmp")]
        subprocess.run(command, env=os.environ | {"DPKG_DEB_COMPRESSOR_TYPE": "none"}, check=True, timeout=PATIENCE_S)
    needs = root.run("dpkg-deb --field /tmp/chronik_*.deb Depends")
    assert "ca-certificates" in needs and ("libc6" in needs) != is_static
    install = "dpkg --force-unsafe-io --no-triggers --install /tmp/chronik_*.deb"
    assert "systemctl enable --now chronik" in root.run(install)
    root.run("cd /usr/share/doc/chronik/operate && grep -qF '](../CHANGELOG.md' upgrade.md && test -s ../CHANGELOG.md")
    assert "chronik" not in root.run(f"systemd-analyze verify {UNIT} 2>&1")
    root.run("systemctl --root=/ enable chronik")

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(root.path("/run/notify")))
        manager.settimeout(PATIENCE_S)
        root.path("/run/notify").chmod(0o777)
        start_unit(root)
        wait_for_state(manager, b"READY=1")
        for step in readme_example():
            assert agrees(step.shown, printed := root.run(f"exec 2>&1; {step.command}")), f"{step}: {printed}"
        root.run("echo first | kcat -b localhost -P -t events")
        assert not re.search(r"(\*|0\.0\.0\.0|\[::\]):\d", root.run("ss -Hltn")), "other machines are served"

        assert "systemctl restart" in root.run(f"echo num.partitions=7 >>{CONFIG}; {install}", as_root=True)
        root.run("echo second | chronik produce events")
        assert root.stop(SIGTERM) == 0
        wait_for_state(manager, b"STOPPING=1")
        start_unit(root)
        wait_for_state(manager, b"READY=1")
        assert root.run("kcat -b localhost -C -t events -c 2").split() == ["first", "second"]
        assert "num.partitions" in root.run("chronik config get --broker 1 --changed")
        assert root.stop(SIGTERM) == 0

    root.run(f"echo num.partitons=7 >>{CONFIG}", as_root=True)
    start_unit(root)
    assert str(root.service.wait(PATIENCE_S)) in settings(root, UNIT)["RestartPreventExitStatus"].split()

    assert "/var/lib/chronik stay" in root.run("dpkg --no-triggers --purge chronik", as_root=True)
    assert root.run("find /etc /usr/bin /usr/lib/systemd -name 'chronik*'", as_root=True) == ""
    assert root.path("/var/lib/chronik/data/meta.properties").exists()


@pytest.mark.parametrize(
    ("arguments", "advice"), [("--fast", "see --help"), ("--out", "needs a directory"), ("--binary none", "build it")]
)
def test_a_wrong_argument_is_told_what_to_do(arguments, advice, tmp_path):
    require_tool("dpkg-shlibdeps")
    done = subprocess.run([BUILD, *arguments.split()], cwd=tmp_path, capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode == 2 and advice in done.stderr

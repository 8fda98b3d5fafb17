"""Podman with all its state in one folder, and the image that it builds.

No registry is asked. debootstrap has made the base, and a server that is built already stands for the first stage.
"""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from deploy.scratch_root import PATH, PATIENCE_S
from support.harness import REPOSITORY
from support.tools import require_tool

BASE = REPOSITORY / "target/image-base.tar"
BASE_NAME = "docker.io/library/debian:bookworm-slim"
# Podman's default limits are above what many machines allow.
ULIMITS = ["nofile=16384:16384", "nproc=4096:4096"]
# All state is in the test's folder. Unlike crun, runc works with both versions of cgroups at once.
CONTAINERS_CONF = """
[containers]
default_ulimits = {ulimits}
env = ["CHRONIK_JOURNAL_BYTES=33554432"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "none"
lock_type = "file"
tmp_dir = "{folder}/tmp"
[network]
network_backend = "netavark"
network_config_dir = "{folder}/networks"
"""
STORAGE_CONF = """
[storage]
driver = "overlay"
graphroot = "{folder}/storage"
runroot = "{folder}/run"
"""


class Podman:
    """It has the base. Podman refuses a folder with a long path."""

    def __init__(self, folder: Path):
        require_tool("podman")
        if os.geteuid() != 0 or not BASE.exists():
            pytest.skip("NOT TESTED: Podman needs root, and the base that `tests/run --long deploy` makes")
        self.environment = {"PATH": PATH}
        for variable, text in (("CONTAINERS_CONF", CONTAINERS_CONF), ("CONTAINERS_STORAGE_CONF", STORAGE_CONF)):
            (folder / variable).write_text(text.format(folder=folder, ulimits=ULIMITS))
            self.environment[variable] = str(folder / variable)
        self.run("import", BASE, BASE_NAME)

    def run(self, *words: str | Path) -> None:
        command = ["unshare", "--mount", "podman", *words]
        subprocess.run(command, cwd=REPOSITORY, env=self.environment, check=True, timeout=5 * PATIENCE_S)

    def build(self, server: Path, *tags: str) -> None:
        """Builds the Dockerfile. It installs a package, so it has the machine's network."""
        with tempfile.TemporaryDirectory() as stage:
            shutil.copy(server, f"{stage}/chronik-server")
            flags = ["--format=docker", "--pull-never", "--network=host", f"--build-context=build={stage}"]
            flags += ["--isolation=chroot", *(f"--ulimit={limit}" for limit in ULIMITS)]
            self.run("build", *flags, *(f"--tag={tag}" for tag in tags), "--file=deploy/image/Dockerfile", ".")

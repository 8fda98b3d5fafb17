"""The archive, the wheel and `cargo install`, each outside the checkout. The Debian package has its own file."""

import base64
import csv
import hashlib
import os
import platform
import re
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest
from packaging.metadata import Metadata
from packaging.tags import parse_tag
from packaging.utils import parse_wheel_filename

from deploy.installing import PACKAGES, do, follow_readme, package
from deploy.scratch_root import PATIENCE_S
from manual.terminal import Terminal
from support.harness import REPOSITORY, program, server_binary

pytestmark = pytest.mark.chronik_only

BUILD = REPOSITORY / "deploy/packages/build"
INSTALLED = REPOSITORY / "target/installed"
UNPACK = "tar -xzf {} --strip-components=1 -C root"


@pytest.fixture
def bare(terminal: Terminal) -> Terminal:
    """`chronik` runs in ~/root, which has the archive and /etc/hosts: no libc, no users, no /proc and no /dev."""
    do(terminal, f"mkdir -p root/etc; {UNPACK.format(package('*.tar.gz'))}; echo 127.0.0.1 localhost >root/etc/hosts")
    do(terminal, 'chronik() { chroot ~/root /chronik "$@"; }')
    return terminal


@pytest.mark.root
def test_the_archive_runs_the_readme_in_a_root_without_libc(bare: Terminal):
    follow_readme(bare)
    do(bare, "curl -fs -H accept:text/html localhost:9990/ | grep -c 'Contains Preact'", shown="1")


@pytest.mark.root
def test_names_come_from_hosts_and_dns_whatever_modules_the_machine_names(bare: Terminal):
    do(bare, "echo 'hosts: mdns4_minimal resolve myhostname' >root/etc/nsswitch.conf")
    do(bare, r"printf 'nameserver 127.0.0.1\nsearch svc.test\n' >root/etc/resolv.conf")
    follow_readme(bare)
    do(bare, "chronik topic list -X broker:9092 --timeout 2s | grep hello", status=1)
    bare.run(f"{sys.executable} {Path(__file__).with_name('name_server.py')} &")
    do(bare, "chronik topic list -X broker:9092 | grep hello", retry="cannot reach")


@pytest.mark.root
def test_the_archive_has_what_the_production_checklist_needs(bare: Terminal):
    do(bare, f"diff -r root/monitoring {REPOSITORY}/deploy/monitoring")
    do(bare, "root/rolling-restart 2>&1 | grep -c ^Usage; true", shown="1")


@pytest.mark.root
def test_the_archive_has_completions_and_licences(bare: Terminal):
    do(bare, ". root/completions/chronik.bash; complete -p chronik")
    do(bare, "grep -c '^#compdef chronik$' root/completions/_chronik", shown="1")
    do(bare, "grep -q '^complete -c chronik ' root/completions/chronik.fish")
    do(bare, f"cmp root/LICENSE {REPOSITORY}/LICENSE; root/chronik-server --version", shown="chronik-server ...")
    notices = (bare.home / "root/THIRD-PARTY-NOTICES").read_text()
    for text in ("GNU LESSER GENERAL PUBLIC", "Mozilla Public License", "Microsoft", "Meta Platforms", "Jason Miller"):
        assert text in notices
    assert "Copyright 2008 Google Inc." in notices and "Confluent Inc." in notices
    assert "rdkafka" not in notices and "proptest" not in notices


@pytest.mark.root
def test_the_wheel_runs_the_readme_in_a_new_venv(terminal: Terminal, venv: Path):
    do(terminal, f". {venv}/bin/activate; pip check; command -v chronik", shown=f"...\n{venv}/bin/chronik")
    follow_readme(terminal)


def test_the_wheel_says_what_it_is():
    path = package("*.whl")
    name, version, _, tags = parse_wheel_filename(path.name)
    info, machine = f"{name}-{version}.dist-info", platform.machine()
    with zipfile.ZipFile(path) as wheel:
        files = {file: wheel.read(file) for file in wheel.namelist()}
    metadata = Metadata.from_email(files[f"{info}/METADATA"], validate=True)
    assert (metadata.name, metadata.version, metadata.requires_dist) == (name, version, None)
    assert all(f"{info}/licenses/{file}" in files for file in metadata.license_files)
    assert tags == {tag for line in re.findall("Tag: (.*)", files[f"{info}/WHEEL"].decode()) for tag in parse_tag(line)}
    assert {f"manylinux_2_17_{machine}", f"musllinux_1_1_{machine}"} <= {tag.platform for tag in tags}
    recorded = {file: rest for file, *rest in csv.reader(files.pop(f"{info}/RECORD").decode().splitlines())}
    assert recorded.pop(f"{info}/RECORD") == ["", ""]
    digest = lambda content: base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
    assert recorded == {file: [f"sha256={digest(content)}", str(len(content))] for file, content in files.items()}


@pytest.mark.root
def test_cargo_installs_both_names_with_their_commit(terminal: Terminal):
    (commit,) = re.findall(r"git\+file://\S+#(\w{12})", (INSTALLED / ".crates.toml").read_text())
    do(terminal, f"cp -r {INSTALLED}/bin .; PATH=~/bin:$PATH; ls bin", shown="chronik\nchronik-server")
    do(terminal, "chronik --version", shown=f"chronik-server ... commit {commit}")
    do(terminal, "source <(chronik completions bash); complete -p chronik")
    follow_readme(terminal)
    do(terminal, "rm bin/chronik-server; chronik --version", shown="error: ... in one directory.", status=127)


def test_the_same_program_gives_the_same_checksums(tmp_path: Path):
    subprocess.run(["sha256sum", "--check", "--strict", "SHA256SUMS"], cwd=PACKAGES, check=True, timeout=PATIENCE_S)
    command = [BUILD, "--binary", program("chronik-server", "static"), "--out"]
    environment = os.environ | {"DPKG_DEB_COMPRESSOR_TYPE": "none"}
    for out in ("one", "other"):
        printed = subprocess.check_output([*command, out], cwd=tmp_path, env=environment, timeout=PATIENCE_S)
        assert {tmp_path / line for line in printed.decode().splitlines()} == set((tmp_path / out).iterdir())
    sums = (tmp_path / "one/SHA256SUMS").read_text()
    assert sums == (tmp_path / "other/SHA256SUMS").read_text() and len(sums.splitlines()) == 3


@pytest.mark.parametrize(
    ("arguments", "advice"),
    [
        ("rpm", "there are: archive, deb, wheel"),
        ("--binary none", "build it"),
        ("--binary /bin/true", "is not chronik-server"),
        ("--binary {usual}", "is not static"),
    ],
)
def test_a_wrong_argument_is_told_what_to_do_and_harms_no_package(arguments: str, advice: str, tmp_path: Path):
    (tmp_path / "SHA256SUMS").write_text("earlier")
    command = [BUILD, "--out", tmp_path, *arguments.format(usual=server_binary()).split()]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode == 2 and advice in done.stderr.splitlines()[-1]
    assert [file.read_text() for file in tmp_path.iterdir()] == ["earlier"]

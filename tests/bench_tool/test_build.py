"""The load generator uses the server's build of our crates."""

import subprocess

import pytest

from support.harness import REPOSITORY

pytestmark = pytest.mark.chronik_only


def libraries(*chosen: str) -> set[str]:
    """Each library with its features, as cargo would compile it for the chosen packages."""
    command = ["cargo", "tree", "--locked", "--edges=normal,build", "--prefix=none", "--format={p} [{f}]", *chosen]
    tree = subprocess.run(command, cwd=REPOSITORY, check=True, capture_output=True, text=True).stdout
    return {line.removesuffix(" (*)") for line in tree.splitlines()}


def test_the_libraries_below_our_crates_have_the_features_that_the_server_gives_them():
    below_ours = {tuple(it.split()[:2]) for it in libraries("-p", "chronik-client")}
    different = libraries("-p", "chronik-bench") - libraries()
    assert {it for it in different if tuple(it.split()[:2]) in below_ours} == set()

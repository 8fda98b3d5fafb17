"""A leader that clients reach, and its peers do not."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from bench_tool.benching import bench_binary
from support.disks import make_disk
from support.harness import REPOSITORY, die_with_parent, server_binary
from support.tools import require_tool

pytestmark = [pytest.mark.alone, pytest.mark.root, pytest.mark.kafka_tools, pytest.mark.chronik_only]

DEADLINE_S = 300
SESSION_S = 3.0
# Java's producer may find the new leader only with its fourth retry, after backoffs of up to 1.8 s in all.
JAVA_PRODUCER_S = 2.0


def run_case(folder: Path, case: str) -> dict[str, dict[str, float]]:
    """The figures of `cut_off.py`, by client."""
    for tool in ("java", "ip"):
        require_tool(tool)
    make_disk(folder, 16 << 20).remove()
    probe = "ip link add name one type veth peer name two && ip rule add from 10.77.1.2 blackhole"
    if subprocess.run(["unshare", "--net", "--mount", "sh", "-c", probe]).returncode:
        pytest.skip("NOT TESTED: chaos needs network namespaces with veth and routing rules")
    command = ["unshare", "--net", "--mount", sys.executable, "-m", "chaos.cut_off", str(folder), case]
    programs = {"CHRONIK_SERVER": str(server_binary()), "CHRONIK_BENCH": str(bench_binary())}
    env = os.environ | programs | {"PYTHONPATH": str(REPOSITORY / "tests")}
    done = subprocess.run(
        command, capture_output=True, text=True, env=env, timeout=DEADLINE_S, preexec_fn=die_with_parent
    )
    assert done.returncode == 0, done.stdout + done.stderr
    print(done.stdout)
    return json.loads(done.stdout.splitlines()[-1])


@pytest.mark.parametrize("role", ["follower", "controller"])
def test_clients_leave_a_leader_that_is_cut_off(tmp_path: Path, role: str):
    for client, figures in run_case(tmp_path, role).items():
        assert figures["last_lost"] < SESSION_S, client
        assert figures["lost"] == 0 or client.endswith("acks=1"), client
        assert figures["resumed"] < SESSION_S + (JAVA_PRODUCER_S if client.startswith("java acks") else 1), client


def test_a_leader_without_a_controller_serves_while_its_followers_fetch(tmp_path: Path):
    for client, figures in run_case(tmp_path, "quorum").items():
        assert figures["lost"] == 0, client
        assert figures["stall"] < 1, client


def test_validation_does_not_stop_at_the_end_that_a_leader_names_which_is_cut_off(tmp_path: Path):
    verdict = run_case(tmp_path, "validation")["chronik-bench"]
    assert verdict["read"] == verdict["acknowledged"] > 0

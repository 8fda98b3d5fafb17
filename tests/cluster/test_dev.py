"""`chronik-server dev`: a cluster with one command, and gone with one Ctrl-C."""

import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from support.deadline import PATIENCE_S, wait_until
from support.harness import die_with_parent, server_binary

pytestmark = pytest.mark.chronik_only

ARGUMENTS = ["dev", "--nodes", "3", "--any-port"]
ENVIRONMENT = {"CHRONIK_JOURNAL_BYTES": str(32 << 20)}


@contextmanager
def dev(folder: Path) -> Iterator[tuple[subprocess.Popen, Path]]:
    """A ready cluster in a process group of its own, as a shell starts it, and the file with its output."""
    said = folder / "said"
    with said.open("w") as out:
        process = subprocess.Popen(
            [server_binary(), *ARGUMENTS],
            cwd=folder,
            env=ENVIRONMENT,
            stdout=out,
            process_group=0,
            preexec_fn=die_with_parent,
        )
    try:
        wait_until("the cluster", PATIENCE_S, lambda: "Ctrl-C" in said.read_text() or process.poll() is not None)
        assert process.poll() is None
        yield process, said
    finally:
        process.kill()
        process.wait()


def running_nodes(said: Path) -> list[str]:
    # A process that has ended has no program, also before it is reaped.
    return [pid for pid in re.findall(r"pid (\d+)", said.read_text()) if Path(f"/proc/{pid}/exe").exists()]


@pytest.mark.gate
def test_what_dev_says_to_type_works_and_ctrl_c_ends_all_nodes(tmp_path: Path):
    with dev(tmp_path) as (process, said):
        assert len(running_nodes(said)) == 3
        script = "\n".join(line for line in said.read_text().splitlines() if line.startswith("  "))
        typed = subprocess.run(["bash", "-ec", script], capture_output=True, text=True, timeout=PATIENCE_S)
        assert typed.returncode == 0 and typed.stdout.rstrip().endswith("hi"), typed
        wait_until("the killed node to return", PATIENCE_S, lambda: "node 1 starts again" in said.read_text())

        os.killpg(process.pid, signal.SIGINT)

        assert process.wait(PATIENCE_S) == 0
        assert not running_nodes(said)


def test_a_second_dev_is_refused_and_nodes_end_with_a_killed_one(tmp_path: Path):
    with dev(tmp_path) as (_process, said):
        command = [server_binary(), *ARGUMENTS]
        second = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=PATIENCE_S)
        assert second.returncode == 1 and "another cluster runs there" in second.stderr

    wait_until("the nodes to end", PATIENCE_S, lambda: not running_nodes(said))
    with dev(tmp_path) as (process, _said):
        process.terminate()
        assert process.wait(PATIENCE_S) == 0

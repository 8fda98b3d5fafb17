"""Runs deploy/rolling-restart."""

import os
import subprocess
from pathlib import Path

from support.clusters import Cluster
from support.deadline import PATIENCE_S, wait_until
from support.harness import REPOSITORY, server_binary

SCRIPT = REPOSITORY / "deploy/rolling-restart"
# The command for the script that restarts a node.
TERMINATE = 'kill "$(cat "$NODE.pid")"'


def roll(
    cluster: Cluster, folder: Path, command: str, wait_s: float = PATIENCE_S, program: Path | None = None
) -> tuple[int, list[int]]:
    """Runs the script, and starts nodes that end as a supervisor does. Returns its exit status and those nodes."""
    for node in cluster.running():
        (folder / f"{node.node_id}.pid").write_text(str(node.pid))
    line = [SCRIPT, "--wait", f"{wait_s:.0f}", cluster.bootstrap, command]
    script = subprocess.Popen(
        line, cwd=folder, env=os.environ | {"CHRONIK_SERVER": str((program or server_binary()).resolve())}
    )
    restarted = []

    def supervise() -> bool:
        for node in cluster.running():
            if node.process.poll() is not None:
                node.wait_stopped()
                node.spawn()
                restarted.append(node.node_id)
        return script.poll() is not None

    try:
        wait_until("the script", 3 * PATIENCE_S, supervise)
    finally:
        script.kill()
    return script.wait(), sorted(restarted)

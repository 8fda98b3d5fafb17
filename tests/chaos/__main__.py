"""Three nodes under faults of every kind, with a check of every acknowledged record. Needs root.

    target/venv/bin/python tests/chaos short
    target/venv/bin/python tests/chaos long [--minutes 120] [--seed 1] [--faults kill,pause] [--features all]

The run has network and mount namespaces of its own, so its addresses, rules and disks end with it.

To get through many faults, the nodes have replica.lag.time.max.ms=5000, a quick return to preferred leaders and a small
journal. Restarts hide leaks, so look for one with `--faults pause,cut-one-link,slow-disk`.
"""

import os
import sys
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]

if os.geteuid() != 0:
    sys.exit("tests/chaos makes network namespaces and mounts disks: run it as root")
os.environ["PYTHONPATH"] = str(TESTS)
MAIN = "from chaos.campaign import main; main()"
os.execvp("unshare", ["unshare", "--net", "--mount", sys.executable, "-c", MAIN, *sys.argv[1:]])

"""Asks the crate `chronik-schema` about cases. features/schemas/core/schema/examples/schema_driver.rs lists their keys.

CHRONIK_SEED chooses other generated schemas and values.
"""

import json
import os
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from support.harness import REPOSITORY

Case = dict[str, Any]
DRIVER = REPOSITORY / "target/debug/examples/schema_driver"
# Another seed gives other cases.
SEED = int(os.environ.get("CHRONIK_SEED", "1"))


def ask(cases: Sequence[Case], command: Sequence[str | Path] = (DRIVER,)) -> list[Case]:
    """The answer to each case, from a program that reads and writes lines of JSON."""
    lines = "".join(json.dumps(case) + "\n" for case in cases)
    done = subprocess.run(command, input=lines.encode(), capture_output=True, timeout=300, check=False)
    answers = [json.loads(line) for line in done.stdout.splitlines()]
    assert done.returncode == 0, f"{done.stderr.decode()} at {cases[len(answers) :][:1]}"
    assert len(answers) == len(cases)
    return answers

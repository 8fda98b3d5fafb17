"""Asks the crate `chronik-schema` about cases. features/schemas/core/schema/examples/schema_driver.rs lists their keys.

CHRONIK_SEED chooses other generated schemas and values.
"""

import json
import os
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from support.harness import REPOSITORY
from support.tools import require_tool

Case = dict[str, Any]
DRIVER = REPOSITORY / "target/debug/examples/schema_driver"
JARS = REPOSITORY / "target/avro/lib"
DRAFTS = {
    4: "http://json-schema.org/draft-04/schema#",
    6: "http://json-schema.org/draft-06/schema#",
    7: "http://json-schema.org/draft-07/schema#",
    2019: "https://json-schema.org/draft/2019-09/schema",
    2020: "https://json-schema.org/draft/2020-12/schema",
}
# Another seed gives other cases.
SEED = int(os.environ.get("CHRONIK_SEED", "1"))


def java(program: str) -> tuple[str | Path, ...]:
    """The command that runs a program of the folder `java`."""
    if not any(JARS.glob("wire-schema-*.jar")):
        pytest.skip("run mvn -q -B -f tests/schemas/java/pom.xml package")
    source = Path(__file__).parent / f"java/{program}.java"
    return (require_tool("java"), "-XX:TieredStopAtLevel=1", "-cp", f"{JARS}/*", source)


def ask(cases: Sequence[Case], command: Sequence[str | Path] = (DRIVER,)) -> list[Case]:
    """The answer to each case, from a program that reads and writes lines of JSON."""
    lines = "".join(json.dumps(case) + "\n" for case in cases)
    done = subprocess.run(command, input=lines.encode(), capture_output=True, timeout=300, check=False)
    answers = [json.loads(line) for line in done.stdout.splitlines()]
    assert done.returncode == 0, f"{done.stderr.decode()} at {cases[len(answers) :][:1]}"
    assert len(answers) == len(cases)
    return answers

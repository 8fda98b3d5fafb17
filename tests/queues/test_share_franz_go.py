"""franz-go's own tests of share groups, from the module that its client suite pins."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from support.clusters import Cluster
from support.harness import REPOSITORY
from support.tools import require_tool

TESTS = ["TestShareGroup", "TestShareGroupAckOnClose", "TestShareGroupOffsetsAdmin", "TestShareGroupETL"]
# For TestShareGroupETL, whose own default is that of the full length.
RECORDS = 500_000 if os.environ.get("CHRONIK_PROFILE") == "full" else 20_000
DEADLINE_S = 600


@pytest.fixture(scope="module")
def program() -> Path:
    """The test binary of the package `kgo`."""
    return build("kgo.test", ["test", "-c", "-vet=off"], "github.com/twmb/franz-go/pkg/kgo")


def build(name: str, words: list[str], source: str | Path) -> Path:
    """Runs `go` with these words, in the module of the client suite."""
    target = (REPOSITORY / "target/clients").resolve()
    binary = target / "franz_go" / name
    caches = {"GOMODCACHE": str(target / "go/modules"), "GOCACHE": str(target / "go/build")}
    environment = os.environ | caches | {"GOFLAGS": "-modcacherw", "CGO_ENABLED": "0"}
    command = [require_tool("go"), *words, "-o", binary, source]
    subprocess.run(command, cwd=REPOSITORY / "tests/clients/franz_go", env=environment, check=True, timeout=DEADLINE_S)
    return binary


@pytest.mark.parametrize("name", TESTS)
def test_franz_go_passes_its_own_test(program: Path, servers: Cluster, name: str):
    settings = {"KGO_SEEDS": servers.bootstrap, "KGO_TEST_RF": len(servers.nodes), "KGO_TEST_RECORDS": RECORDS}
    done = subprocess.run(
        [program, "-test.v", f"-test.run=^{name}$", f"-test.timeout={DEADLINE_S}s"],
        env={key: str(value) for key, value in settings.items()},
        capture_output=True,
        text=True,
    )
    # It skips where a server has no share groups.
    assert re.search(rf"^--- PASS: {name} ", done.stdout, re.MULTILINE), f"{done.stdout[-6_000:]}{done.stderr[-6_000:]}"

"""Helm with the chart of this repository. It knows no cluster but the one whose kubeconfig it is given."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from support.harness import REPOSITORY, die_with_parent

CHART = REPOSITORY / "deploy/helm"
EXAMPLES = sorted(CHART.glob("examples/*.yaml"))
IMAGE = "--set=image.repository=chronik,image.tag=1"
PATIENCE_S = 300

# An object of Kubernetes, as its JSON has it.
Object = dict[str, Any]


def tool(folder: str, name: str) -> Path:
    """A program that `tests/run --long kubernetes` has fetched. Without it the test is skipped."""
    path = REPOSITORY / "target" / folder / "bin" / name
    if not path.exists():
        pytest.skip(f"{name} is not installed: run tests/run --long kubernetes once")
    return path


class Helm:
    def __init__(
        self, home: Path, kubeconfig: Path = Path("/dev/null"), namespace: str = "shop", patience_s: float = PATIENCE_S
    ):
        self._command = [str(tool("helm", "helm")), f"--kubeconfig={kubeconfig}", f"--namespace={namespace}"]
        self._environment, self._patience_s = {"HOME": str(home)}, patience_s

    def attempt(self, *words: str | Path) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*self._command, *words],
            env=self._environment,
            capture_output=True,
            text=True,
            timeout=self._patience_s + 30,
            preexec_fn=die_with_parent,
        )

    def run(self, *words: str | Path) -> str:
        """What a command prints. It has to succeed, without a warning."""
        done = self.attempt(*words)
        # Helm sometimes logs the end of its own watches.
        warnings = [line for line in done.stderr.splitlines() if "reflector.go" not in line]
        assert (done.returncode, warnings) == (0, []), f"helm {words}: {done.stdout}{done.stderr}"
        return done.stdout

    def refusal(self, *words: str | Path) -> str:
        """The one line with which the chart refuses a command."""
        done = self.attempt(*words)
        lines = [line for line in done.stderr.splitlines() if line and not line.startswith("Use --debug")]
        assert done.returncode == 1 and len(lines) == 1, done.stderr
        return lines[0].partition("): ")[2]

    def render(self, *options: str | Path) -> dict[str, Object]:
        """The objects of a release, by KIND/NAME."""
        documents = self.run("template", "chronik", CHART, IMAGE, *options).split("\n---\n")
        return {f"{one['kind']}/{one['metadata']['name']}": one for one in self._parse(documents)}

    def _parse(self, documents: list[str]) -> list[Object]:
        """Python has no reader of YAML, so a chart of one line converts it."""
        chart = Path(self._environment["HOME"]) / "converter"
        (chart / "templates").mkdir(parents=True, exist_ok=True)
        (chart / "Chart.yaml").write_text("{apiVersion: v2, name: converter, version: 1.0.0}")
        (chart / "values.yaml").write_text(json.dumps({"documents": documents}))
        (chart / "templates/all.yaml").write_text(
            "{{ range .Values.documents }}---\n{{ fromYaml . | toJson }}\n{{ end }}"
        )
        return [json.loads(line) for line in self.run("template", chart).splitlines() if line.startswith('{"')]

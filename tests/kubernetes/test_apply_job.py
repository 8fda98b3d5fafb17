"""The command of the chart's Job for `apply`, with the file of its ConfigMap, on a broker outside of Kubernetes."""

import os
import subprocess
from pathlib import Path

import pytest

from kubernetes.helm import Helm
from support.commands import output_of
from support.deadline import PATIENCE_S
from support.harness import Broker, server_binary

pytestmark = pytest.mark.chronik_only


@pytest.mark.parametrize("form", ["values", "text"])
def test_the_job_applies_the_file(broker: Broker, tmp_path: Path, form: str) -> None:
    helm, given = Helm(tmp_path), tmp_path / "given.yaml"
    assert "Job/chronik-apply" not in helm.render("--set=apply=null") | helm.render()
    file = f"{{topics: [{{name: {form}, config: {{retention.ms: 604800000}}}}], users: [{{name: {form}}}]}}"
    given.write_text(file if form == "text" else f"apply: {{file: {file}}}")
    objects = helm.render(
        f"--set-file=apply.file={given}" if form == "text" else f"--values={given}",
        "--set=apply.passwordsSecretName=words,apply.options={--delete-unlisted=users}",
    )
    pod = objects["Job/chronik-apply"]["spec"]["template"]["spec"]
    [container], volumes = pod["containers"], {it["name"]: it for it in pod["volumes"]}
    assert volumes["passwords"]["secret"]["secretName"] == "words"
    contents = {
        "apply": objects[f"ConfigMap/{volumes['apply']['configMap']['name']}"]["data"],
        "passwords": {form: "a"},
    }
    for mount in container["volumeMounts"]:
        for name, text in contents.get(mount["name"], {}).items():
            path = Path(f"{tmp_path}{mount['mountPath']}/{name}")
            path.parent.mkdir(parents=True)
            path.write_text(text)
    (tmp_path / "chronik").symlink_to(server_binary())
    words = [it.replace("/etc/", f"{tmp_path}/etc/") for it in container["command"]]
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "CHRONIK_BROKERS": broker.bootstrap}
    done = subprocess.run(words, env=environment, capture_output=True, text=True, timeout=PATIENCE_S)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout
    assert "retention.ms=604800000" in output_of(broker.bootstrap, "topic", "describe", form)
    assert output_of(broker.bootstrap, "export", "--only=users").count("name:") == 1

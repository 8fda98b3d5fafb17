"""What a failed template leaves starts no server with default settings."""

import subprocess

import pytest

from support.harness import free_port, server_binary

pytestmark = [pytest.mark.chronik_only, pytest.mark.gate]

CONFIG = 78
COMMAND_DEADLINE_S = 20.0


@pytest.mark.parametrize(
    ("name", "text", "said"),
    [
        ("node.toml", "", "it has no settings"),
        ("node.toml", 'data_dir = ""', "data_dir is empty"),
        ("server.properties", "", "is empty: write the settings"),
        ("server.properties", "controller.quorum.voters=", "it is empty"),
    ],
)
def test_the_start_is_refused(tmp_path, name: str, text: str, said: str):
    (tmp_path / name).write_text(text)
    ports = ["--kafka-port", str(free_port()), "--metrics-port", str(free_port())]
    command = [server_binary(), "start", "--config", name, *ports]

    done = subprocess.run(command, cwd=tmp_path, env={}, capture_output=True, text=True, timeout=COMMAND_DEADLINE_S)

    assert (done.returncode, said in done.stderr) == (CONFIG, True), done.stderr
    assert [path.name for path in tmp_path.iterdir()] == [name]

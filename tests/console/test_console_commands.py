"""The commands that the console shows are safe to paste."""

import subprocess

import pytest

from console.consoles import PATIENCE_S, Api, commit, escaped
from support.admin import create_topic
from support.harness import ChronikBroker
from support.tools import require_tool

pytestmark = pytest.mark.chronik_only

GROUPS = ["a\x03echo ran\n", "\x1b[201~\x15echo ran\r", "it's\t\\'; echo ran #!", "\x9b2J\u202egr\xfcn", "a  b"]


def test_a_shell_gets_the_name_of_a_group_from_a_line_without_control_characters(server: ChronikBroker, topic: str):
    create_topic(server.bootstrap, topic)
    for group in GROUPS:
        commit(server.bootstrap, group, topic, [0])
        line = Api(server).get(f"groups/{escaped(group)}")["command"]
        assert line.isprintable() and "  " not in line, ascii(line)
        script = f'chronik() {{ printf %s "$3"; }}\n{line}'
        done = subprocess.run([require_tool("bash"), "-c", script], capture_output=True, check=True, timeout=PATIENCE_S)
        assert done.stdout.decode() == group

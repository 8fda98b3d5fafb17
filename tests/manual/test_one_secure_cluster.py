"""The guides one after another, in the shell and on the cluster of the security guide.

The test types only what a page asks for in words.
"""

import dataclasses
import json
import re

import pytest

from manual.page import Step, sections, steps
from manual.terminal import Terminal
from support.harness import REPOSITORY
from support.tools import require_tool

pytestmark = [pytest.mark.chronik_only, pytest.mark.root, pytest.mark.slow]

GUIDES = REPOSITORY / "docs/operate"
HEALTHY = "chronik cluster status --healed --wait 50s"
NEW_USER = "Authentication failed"


class Operator:
    def __init__(self, terminal: Terminal):
        self.terminal = terminal

    def run(self, command: str, shown: str | None = None, retry: str = "") -> None:
        self.terminal.check(Step("the test", command, shown, retry=retry))

    def follow(self, page: str, heading: str) -> None:
        for step in sections(GUIDES / page)[heading]:
            self.terminal.check(step)

    def copy_cluster_file(self, newest: str, node: int) -> None:
        text = (self.terminal.home / newest).read_text()
        text = re.sub('^(node_id|"ssl.keystore.location") = .*\n', "", text, flags=re.MULTILINE)
        addresses = f'kafka = "localhost:{9091 + node}", wal = "localhost:{9290 + node}"'
        addresses += f', raft = "localhost:{5000 + node}"'
        text = text.replace("},\n]", f"}},\n  {{ id = {node}, {addresses} }},\n]")
        text = f'node_id = {node}\n{text}"ssl.keystore.location" = "node{node}.pem"\n'
        (self.terminal.home / f"node{node}.toml").write_text(text)

    def assert_sound(self, *nodes: int) -> None:
        """These are the members, `doctor` finds no problem, and `billing` can read the order of the security guide."""
        self.run(HEALTHY)
        status = json.loads(self.terminal.run("chronik cluster status -o json").printed)
        assert [it["id"] for it in status["nodes"]] == list(nodes)
        self.run("chronik doctor", retry="PROBLEM +(quorum|replicas)")
        self.run("chronik consume orders -b -e -f value --command-config billing.properties", "order 1", NEW_USER)


def grow_replace_and_shrink(operator: Operator) -> None:
    # The spare name.
    operator.run("""certificate 5; sed -i 's/"User:CN=node3"/&, "User:CN=node5"/' cluster.toml""")
    operator.follow("membership.md", "With TLS and ACLs")
    operator.copy_cluster_file("cluster.toml", 4)
    operator.follow("membership.md", "Add, replace and remove nodes")
    operator.assert_sound(1, 2, 3, 4)

    operator.run("kill -9 ${pid[2]}; wait ${pid[2]}; rm -r chronik-data-2 && start 2")
    operator.assert_sound(1, 2, 3, 4)

    operator.copy_cluster_file("node4.toml", 5)
    operator.run("chronik start --config node5.toml &> node5.log &")
    operator.follow("membership.md", "Replace a node")
    operator.follow("membership.md", "Removal")
    operator.run("CHRONIK_BROKERS=localhost:9092,localhost:9093,localhost:9096")
    operator.assert_sound(1, 2, 5)


def back_up_and_restore(operator: Operator) -> None:
    for heading in ("Backup and restore", "Notice when backups stop", "Prune"):
        operator.follow("backup.md", heading)
    beside, everything = sections(GUIDES / "backup.md")["Restore"]
    operator.terminal.check(beside)
    operator.run("chronik consume orders-old -b -e -f value", "order 1")
    rules = "chronik acl list; chronik quota list"
    before = operator.terminal.run(rules).printed

    operator.run("kill -9 $(jobs -p); wait; rm -r chronik-data-?; for n in 1 2 3; do start $n; done")
    operator.run("CHRONIK_BROKERS=localhost:9092,localhost:9093,localhost:9094")
    operator.run(HEALTHY, retry=NEW_USER)
    operator.terminal.check(everything)
    operator.run("for user in shop billing; do chronik user create $user --password-file $user.password; done")
    operator.assert_sound(1, 2, 3)
    assert "User:billing" in before and "producer_byte_rate" in before
    operator.run(rules, before)
    operator.run("chronik produce orders 'order 2' --command-config shop.properties", retry=NEW_USER)
    operator.run("chronik consume orders -g billing -b -e -f value --command-config billing.properties", "order 2")

    # The same cluster file gives the same cluster id, so the backups go on in their place.
    for heading in ("Backup and restore", "Notice when backups stop"):
        operator.follow("backup.md", heading)


def test_the_guides_fit_together(terminal: Terminal) -> None:
    require_tool("openssl")
    operator = Operator(terminal)
    *secure, stop = steps(GUIDES / "security.md")
    for step in secure:
        terminal.check(step)

    grow_replace_and_shrink(operator)
    # The page shows the plan for an empty cluster.
    for step in steps(GUIDES / "apply.md"):
        terminal.check(dataclasses.replace(step, shown=None))
    operator.run("chronik apply shop.yaml --dry-run")
    back_up_and_restore(operator)
    terminal.check(stop)

"""The short profile, and the proof that its checker can fail."""

import subprocess
import sys
from pathlib import Path

import pytest

from chaos.ledger import REPEATS, Ledger
from support.disks import make_disk
from support.harness import die_with_parent
from support.reading import Entry
from support.tools import require_tool

DEADLINE_S = 900
ALL_FEATURES = ("--features=all", "--faults=kill,cut-from-peers,wiped-disk,power-cut-of-all")


@pytest.mark.alone
@pytest.mark.root
@pytest.mark.kafka_tools
@pytest.mark.chronik_only
@pytest.mark.parametrize("options", [(), ALL_FEATURES], ids=["plain", "all-features"])
def test_the_short_profile_loses_nothing(tmp_path: Path, record_property, options: tuple[str, ...]):
    for tool in ("java", "ip", "strace"):
        require_tool(tool)
    make_disk(tmp_path, 16 << 20).remove()
    probe = "ip link add name one type veth peer name two && ip rule add from 10.77.1.2 blackhole"
    if subprocess.run(["unshare", "--net", "--mount", "sh", "-c", probe]).returncode:
        pytest.skip("NOT TESTED: chaos needs network namespaces with veth and routing rules")
    command = [sys.executable, Path(__file__).parent, "short", *options]
    done = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S, preexec_fn=die_with_parent)
    assert done.returncode == 0, done.stdout + done.stderr
    record_property("short chaos", done.stdout.splitlines()[-1])


def log_of(*numbers: int) -> list[Entry]:
    return [Entry(offset, b"c-%d" % number, b"c-%d" % number * REPEATS) for offset, number in enumerate(numbers)]


@pytest.mark.parametrize(
    ("log", "broken"),
    [
        (log_of(0, 1), set()),
        (log_of(0), {"lost", "read but not stored"}),
        (log_of(0, 1, 1), {"doubled", "skipped by a group"}),
        (log_of(1, 0), {"lost", "out of order", "read but not stored", "skipped by a group"}),
        ([*log_of(0), Entry(1, b"c-1", b"other")], {"changed"}),
    ],
)
def test_the_ledger_names_each_broken_promise(log: list[Entry], broken: set[str]):
    ledger = Ledger(["group"])
    ledger.acked = ledger.read["group"] = {("c-0", 0, 0), ("c-1", 0, 1)}
    assert {what for what, count in ledger.judge([log]).items() if count} == broken

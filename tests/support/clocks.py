"""Servers whose wall clock is wrong."""

import subprocess
from pathlib import Path

from support.harness import Broker
from support.tools import require_tool

DAY_S = 86_400


def make_adjustable(broker: Broker) -> None:
    """From its next start on, the broker follows `set_clock`."""
    library, source = broker.root / "leap.so", Path(__file__).with_name("leap.c")
    subprocess.run([require_tool("cc"), "-shared", "-fPIC", "-o", library, source], check=True)
    broker.variables["LD_PRELOAD"] = str(library)


def set_clock(broker: Broker, ahead_s: int) -> None:
    """Takes effect at once, and lasts over restarts."""
    (new := broker.root / "leap.new").symlink_to(str(ahead_s))
    new.replace(broker.root / "leap")

"""What the kernel says about a process and its threads."""

import os
from contextlib import suppress
from pathlib import Path


def of_threads(pid: int, file: str) -> dict[Path, str]:
    """One file of each thread, by the thread's folder. A thread that ends before it is read is left out."""
    found = {}
    for task in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):
            found[task] = (task / file).read_text().strip()
    return found


def memory_mib(pid: int, field: str = "VmHWM") -> float:
    """Resident memory: its peak, or with VmRSS that of now."""
    return int(Path(f"/proc/{pid}/status").read_text().partition(f"{field}:")[2].split()[0]) / 1_024


def io_bytes(pid: int, field: str) -> int:
    """What a process has read (rchar) or written (wchar), from the page cache too. `recv` and `send` do not count."""
    return int(Path(f"/proc/{pid}/io").read_text().partition(f"{field}:")[2].split()[0])


def cpu_seconds(pid: int) -> float:
    """Of all threads, also those that have ended."""
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

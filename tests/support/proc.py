"""What the kernel says about the threads of a process."""

from contextlib import suppress
from pathlib import Path


def of_threads(pid: int, file: str) -> dict[Path, str]:
    """One file of each thread, by the thread's folder. A thread that ends before it is read is left out."""
    found = {}
    for task in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):
            found[task] = (task / file).read_text().strip()
    return found

"""The archive: one directory with the program, its completions, the files for operators and the licences."""

import gzip
import io
import tarfile
from pathlib import Path

from program import REPOSITORY, Program, run

# Each under the name that its shell looks for.
COMPLETIONS = {"bash": "chronik.bash", "zsh": "_chronik", "fish": "chronik.fish"}


def write(program: Program, third_party: Path, out: Path) -> Path:
    """Writes the archive into `out`, and returns its path."""
    top = f"chronik-{program.version}-linux-{program.machine}"
    texts = {file.name: file.read_bytes() for file in (REPOSITORY / "LICENSE", third_party)}
    for shell, name in COMPLETIONS.items():
        texts[f"completions/{name}"] = run(program.path, "completions", shell).encode()
    for file in sorted((REPOSITORY / "deploy/monitoring").iterdir()):
        texts[f"monitoring/{file.name}"] = file.read_bytes()
    path = out / f"{top}.tar.gz"
    with gzip.GzipFile(path, "wb", 6, mtime=program.time_s) as packed, tarfile.open(fileobj=packed, mode="w") as tar:

        def add(name: str, mode: int, content: bytes = b"", link: str = "") -> None:
            entry = tarfile.TarInfo(f"{top}/{name}")
            entry.mode, entry.size, entry.mtime = mode, len(content), program.time_s
            if link:
                entry.type, entry.linkname = tarfile.SYMTYPE, link
            tar.addfile(entry, io.BytesIO(content))

        add("chronik", 0o755, program.path.read_bytes())
        add("chronik-server", 0o777, link="chronik")
        add("rolling-restart", 0o755, (REPOSITORY / "deploy/rolling-restart").read_bytes())
        for name, content in texts.items():
            add(name, 0o644, content)
    return path

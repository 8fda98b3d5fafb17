"""The wheel: the program as the script `chronik`, and the package in deploy/python.

A build backend would have to be fetched, and would need a hook for the platform that is as long as this file.
"""

import base64
import hashlib
import re
import stat
import time
import zipfile
from pathlib import Path

from program import REPOSITORY, Failed, Program

SOURCES = REPOSITORY / "deploy/python"
# A static program fits every libc. These are the oldest tags that both x86-64 and arm64 have.
PLATFORMS = ("manylinux2014", "manylinux_2_17", "musllinux_1_1")
PRE_RELEASES = {"alpha": "a", "beta": "b", "rc": "rc"}
# Zip has no times before 1980.
EARLIEST_S = 315_532_800

METADATA = """\
Metadata-Version: 2.4
Name: chronik
Version: {version}
Summary: A Kafka-compatible event log in one program, and pytest fixtures that start it
License-Expression: Apache-2.0
License-File: LICENSE
License-File: {third_party}
Keywords: kafka,broker,pytest
Classifier: Framework :: Pytest
Classifier: Operating System :: POSIX :: Linux
Classifier: Programming Language :: Python :: 3
Classifier: Programming Language :: Rust
Classifier: Typing :: Typed
Requires-Python: >=3.14
Description-Content-Type: text/markdown

{description}"""


def write(program: Program, third_party: Path, out: Path) -> Path:
    """Writes the wheel into `out`, and returns its path."""
    version = python_version(program.version)
    name, platforms = f"chronik-{version}", [f"{platform}_{program.machine}" for platform in PLATFORMS]
    script, info = f"{name}.data/scripts/chronik", f"{name}.dist-info"
    sources = sorted([*SOURCES.glob("chronik/*.py"), SOURCES / "chronik/py.typed"])
    description = (SOURCES / "README.md").read_text(encoding="utf-8")
    metadata = METADATA.format(version=version, third_party=third_party.name, description=description)
    tags = "".join(f"Tag: py3-none-{platform}\n" for platform in platforms)
    files = {
        **{str(file.relative_to(SOURCES)): file.read_bytes() for file in sources},
        script: program.path.read_bytes(),
        **{f"{info}/licenses/{file.name}": file.read_bytes() for file in (REPOSITORY / "LICENSE", third_party)},
        f"{info}/METADATA": metadata.encode(),
        f"{info}/WHEEL": f"Wheel-Version: 1.0\nGenerator: chronik\nRoot-Is-Purelib: false\n{tags}".encode(),
        f"{info}/entry_points.txt": b"[pytest11]\nchronik = chronik.pytest_plugin\n",
    }
    record = "".join(f"{file},sha256={_digest(content)},{len(content)}\n" for file, content in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    path = out / f"{name}-py3-none-{'.'.join(platforms)}.whl"
    with zipfile.ZipFile(path, "w") as wheel:
        for file, content in files.items():
            entry = zipfile.ZipInfo(file, time.gmtime(max(program.time_s, EARLIEST_S))[:6])
            entry.external_attr = (stat.S_IFREG | (0o755 if file == script else 0o644)) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return path


def python_version(version: str) -> str:
    """A version of Cargo as PEP 440 writes it. Raises `Failed` for a pre-release that has no such form."""
    found = re.fullmatch(rf"(\d+\.\d+\.\d+)(?:-({'|'.join(PRE_RELEASES)})\.?(\d+))?", version)
    if not found:
        raise Failed(f"a wheel cannot have the version {version}: end a pre-release with -alpha.N, -beta.N or -rc.N")
    return found[1] + (PRE_RELEASES[found[2]] + found[3] if found[2] else "")


def _digest(content: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")

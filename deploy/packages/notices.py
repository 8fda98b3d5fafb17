"""The licences of all that the static program contains. Most of them ask to be handed on with it."""

import json
import platform
import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from program import REPOSITORY, Failed, run

LICENCE_FILE = re.compile(r"licen[cs]e|copying|copyright|notice", re.IGNORECASE)
# Where Debian and Fedora keep them.
GLIBC_FILES = ("doc/libc6/copyright", "common-licenses/LGPL-2.1", "licenses/glibc/*")
RULE = "=" * 79

HEAD = """\
The program chronik contains this software of others, unchanged.

- The GNU C Library {glibc}, under the LGPL 2.1 or later. Its source is the package glibc of
  {system}. To link Chronik with another version, run deploy/packages/build in
  Chronik's sources on a machine that has that version.
- GCC's runtime library, under the GPL 3 or later with the GCC Runtime Library Exception.
- Rust's standard library, under MIT or Apache-2.0.
- Preact, under MIT.
- Protobuf definitions, which alone are changed: they lack their comments and most options.
  google/protobuf is of Protocol Buffers, under BSD-3-Clause.
  google/type is of googleapis, Copyright Google LLC, under Apache-2.0.
  confluent is of confluent-kafka-python, Copyright Confluent Inc., under Apache-2.0.
- The crates below. The source of each is at https://crates.io/crates/NAME/VERSION.

"""


def write(out: Path) -> Path:
    """Writes the notices into `out`, and returns their path. Equal texts stand there once."""
    system = platform.freedesktop_os_release()["PRETTY_NAME"]
    notices = HEAD.format(glibc=platform.libc_ver()[1], system=system)
    owners: dict[str, list[str]] = defaultdict(list)
    glibc = [file for pattern in GLIBC_FILES for file in sorted(Path("/usr/share").glob(pattern))]
    if not glibc:
        raise Failed("/usr/share lacks the licence of glibc: install its documentation, or build on Debian")
    for file in glibc:
        owners[_text(file)].append("The GNU C Library")
    page = _text(REPOSITORY / "features/console/web/dist/index.html")
    owners[page.split("/*! Contains Preact.\n")[1].partition("*/")[0].strip()].append("Preact")
    head = _text(REPOSITORY / "features/schemas/core/schema/src/protobuf/builtin.txt").partition("\n\n// file ")[0]
    bsd = re.sub(r"(?m)^// ?", "", head.split("under this licence:\n")[1]).strip()
    owners[bsd].append("google/protobuf")
    owners[_text(REPOSITORY / "LICENSE").partition("END OF TERMS")[0].strip()] += ["google/type", "confluent"]
    for name, licence, folder in _crates():
        notices += f"{name}: {licence}\n"
        # Those below the top are of C libraries and tables that the crate brings.
        files = (file for file in sorted(folder.rglob("*")) if LICENCE_FILE.match(file.name) and file.is_file())
        for text in dict.fromkeys(map(_text, files)):
            owners[text].append(name)
    for text, names in owners.items():
        notices += "\n".join(["", RULE, *names, RULE, text, ""])
    path = out / "THIRD-PARTY-NOTICES"
    path.write_text(notices, encoding="utf-8")
    return path


def _crates() -> Iterator[tuple[str, str, Path]]:
    """Name with version, licence and folder of each crate of others that the server links."""
    tree = run("cargo", "tree", "--locked", "--package=chronik-server", "--edges=normal,no-proc-macro", "--prefix=none")
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    metadata = run("cargo", "metadata", "--locked", "--format-version=1", "--filter-platform=host-tuple")
    for crate in json.loads(metadata)["packages"]:
        if crate["source"] and (crate["name"], f"v{crate['version']}") in linked:
            yield f"{crate['name']} {crate['version']}", crate["license"], Path(crate["manifest_path"]).parent


def _text(file: Path) -> str:
    return file.read_text(encoding="utf-8", errors="replace").strip()

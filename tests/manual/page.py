"""Reads what a page tells its reader to do, and compares what a command prints with what the page shows.

| Fenced block | Meaning |
|---|---|
| `console` | Commands follow `$ `. The other lines are all that the command prints, on stdout and stderr. |
| `sh` | Commands only. What they print is not checked. |
| any other | Ignored, unless it is marked as a file. |

A command may have several lines, as in bash. It must end with status 0, or with N if it has a comment with the words
`exit status N`. In shown output, `...` stands for any text in its line, and alone in a line for any lines.
Blank lines and the width of columns are not compared, and neither is what `VARYING` matches.

A comment in the line before a block changes its meaning:

    <!-- test: skip, REASON -->   The block is not run.
    <!-- test: retry, REGEX -->   A command that does not yet do what the page shows is repeated, if it prints a match.
    <!-- test: file NAME -->      The reader saves the block as this file.
"""

import re
import shlex
import subprocess
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

# What differs from run to run: times, ids of topics and clusters, and process ids.
VARYING = (r"\d{4}-\d\d-\d\dT[\d:.]+Z", r"(?<=\bid )[\w-]{22}", r"(?<=\bpid )\d+")
# For `Step.retry`: what `grep` prints without a match, and what `curl -f` says of a node that is not ready.
NOTHING = "^$"
STARTING = r"curl: \(7\)|error: 503"

_BLOCK = re.compile(
    r"^(?: *<!-- test: (?P<mark>[^\n]*?) -->\n+)?(?P<indent> *)```(?P<language>\w*)\n(?P<body>.*?)^(?P=indent)```$",
    re.MULTILINE | re.DOTALL,
)


@dataclass(frozen=True)
class Step:
    """One command of a page."""

    # "page:line", for messages.
    place: str
    command: str
    # None where the page does not show what is printed.
    shown: str | None = None
    status: int = 0
    # A regular expression for what the command prints while it is too early. Any other answer is final.
    retry: str = ""


def steps(page: Path) -> list[Step]:
    """The commands of a page, in its order. Raises `ValueError` for what would silently go untested."""
    text = page.read_text(encoding="utf-8-sig")
    blocks = list(_BLOCK.finditer(text))
    if text.count("<!-- test") != sum(block["mark"] is not None for block in blocks):
        raise ValueError(f"{page}: each <!-- test: ... --> must stand alone in the line before a block")
    found: list[Step] = []
    for block in blocks:
        line = text.count("\n", 0, block.start("body")) + 1
        mark, body = block["mark"] or "", textwrap.dedent(block["body"])
        if mark.startswith("file "):
            save = f"printf %s {shlex.quote(body)} > {shlex.quote(mark.removeprefix('file '))}"
            found.append(Step(f"{page}:{line}", save))
        elif mark.startswith("skip, "):
            continue
        elif block["language"] in ("console", "sh") and (not mark or mark.startswith("retry, ")):
            found += _commands(page, line, body, block["language"] == "console", mark.removeprefix("retry, "))
        elif mark or body.startswith("$ "):
            raise ValueError(f"{page}:{line}: commands need `console` or `sh`; marks are `skip, `, `retry, `, `file `")
    if not found:
        raise ValueError(f"{page} has no commands")
    return found


def sections(page: Path) -> dict[str, list[Step]]:
    """The commands of a page, by their headings. Those before the first section have the page's title."""
    lines = page.read_text().splitlines()
    found: dict[str, list[Step]] = {}
    for step in steps(page):
        before = lines[: int(step.place.rpartition(":")[2])]
        heading = next((line for line in reversed(before) if line.startswith("##")), lines[0])
        found.setdefault(heading.lstrip("# "), []).append(step)
    return found


def agrees(shown: str, printed: str, varying: Sequence[str] = VARYING) -> bool:
    """Whether a command that printed this did what the page shows."""
    pattern = "".join(
        r"(?:.*\n)*" if line == "..." else ".*".join(map(re.escape, line.split("..."))) + "\n"
        for line in _lines(shown, varying)
    )
    return re.fullmatch(pattern, "".join(f"{line}\n" for line in _lines(printed, varying))) is not None


def _lines(text: str, varying: Sequence[str]) -> Iterator[str]:
    for line in filter(None, (" ".join(line.split()) for line in text.splitlines())):
        for pattern in varying:
            line = re.sub(pattern, "\0", line)
        yield line


def _commands(page: Path, first_line: int, body: str, has_prompts: bool, retry: str) -> Iterator[Step]:
    lines = body.splitlines()
    at = 0
    while at < len(lines):
        place, command = f"{page}:{first_line + at}", lines[at]
        at += 1
        if has_prompts and not command.startswith("$ "):
            raise ValueError(f"{place}: a `console` block begins with `$ `")
        command = command.removeprefix("$ ")
        while not _is_whole(command):
            if at == len(lines):
                raise ValueError(f"{place}: bash finds no end of this command")
            command += "\n" + lines[at]
            at += 1
        shown_from = at
        while has_prompts and at < len(lines) and not lines[at].startswith("$ "):
            at += 1
        shown = "\n".join(lines[shown_from:at]) if has_prompts else None
        status = re.search(r"#.*\bexit status (\d+)", command)
        if command.strip():
            yield Step(place, command, shown, int(status[1]) if status else 0, retry)


def _is_whole(command: str) -> bool:
    # Bash only warns of a here-document without an end.
    complaint = subprocess.run(["bash", "-n"], input=command, capture_output=True, text=True, timeout=30).stderr
    return not complaint and not command.endswith("\\")

"""A page that is wrong fails its test."""

from contextlib import closing
from pathlib import Path

import pytest

from manual.page import agrees, steps
from manual.terminal import Terminal

pytestmark = [pytest.mark.chronik_only, pytest.mark.root]


def page_of(folder: Path, text: str) -> Path:
    (folder / "page.md").write_text(text)
    return folder / "page.md"


@pytest.mark.parametrize(
    ("shown", "printed", "expected"),
    [
        ("a  b\n\nc", "a b\nc\n", True),
        ("at 2026-01-02T03:04:05.678Z", "at 2027-11-12T13:14:15.000Z", True),
        ("a ... d\n...\nz", "a b c d\nx\ny\nz", True),
        ("a\n...", "a", True),
        ("a ... d", "a b\nc d", False),
        ("lag 1", "lag 10", False),
        ("a\nb", "b\na", False),
        ("a", "a\nb", False),
        ("", "a warning", False),
        ("a.c", "abc", False),
    ],
)
def test_output_is_compared_whole(shown: str, printed: str, expected: bool) -> None:
    assert agrees(shown, printed) == expected


@pytest.mark.parametrize(
    "text",
    [
        "No commands.\n",
        "```sh\ntrue\n```\n```\n$ false\n```\n",
        "```console\ntrue\n```\n",
        "```sh\ncat <<END\n```\n",
        "<!-- test: skip -->\n```sh\ntrue\n```\n",
        "<!-- test: retry, ^$ -->\nText.\n```sh\ntrue\n```\n",
    ],
)
def test_a_page_that_would_go_untested_is_refused(tmp_path: Path, text: str) -> None:
    with pytest.raises(ValueError, match=r"page\.md"):
        steps(page_of(tmp_path, text))


GOOD = """
<!-- test: file it's.toml -->
```toml
id = '$1'
```
<!-- test: skip, it fails -->
```sh
false
```
1. In a list:
   ```sh
   for word in a b; do
     WORDS+=$word
   done
   cat > two <<END
   $WORDS
   END
   tail -f /dev/null &
   ```
```console
$ kill -9 $!; wait
$ cat "it's.toml" \\
    two
id = '$1'
ab
$ echo no >&2; false     # exit status 1
no
```
<!-- test: retry, 1|2 -->
```console
$ echo $((++TRIES))
3
```
"""


def test_a_page_is_typed_into_one_shell(tmp_path: Path, terminal: Terminal) -> None:
    terminal.follow(page_of(tmp_path, GOOD))
    assert terminal.run("echo $TRIES").printed == "3\n"


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("```sh\ntrue\nfalse\n```\n", r"page\.md:3: \$ false"),
        ("```sh\ntrue  # exit status 1\n```\n", "the command: status 0"),
        ("```console\n$ echo a\nb\n```\n", "the command: status 0\na"),
        ("<!-- test: retry, ^$ -->\n```sh\nfalse\n```\n", "the command: status 1"),
        ("<!-- test: retry, 1 -->\n```console\n$ echo $((++TRIES))\n3\n```\n", "the command: status 0\n2"),
        ("```sh\ntail -f /dev/null\n```\n", "does not end"),
        ("```sh\nexit\n```\n", "has ended the shell"),
    ],
)
def test_a_wrong_page_fails(tmp_path: Path, environment: dict[str, str], text: str, complaint: str) -> None:
    with (
        closing(Terminal(tmp_path, environment, patience_s=3)) as hasty,
        pytest.raises(AssertionError, match=complaint),
    ):
        hasty.follow(page_of(tmp_path, text))

"""`user import` with a dump that Apache Kafka 4.3.1 has printed, shortened to the lines about users and files.

It has three snapshots and a log. Behind the last snapshot, ann changes a password, gone is deleted, and bob loses
SCRAM-SHA-512. Each password is "of-" and the name, or its first letter for the odd one.
"""

import json
import re
import struct
from collections.abc import Callable
from pathlib import Path

import pytest

from mirror.moves import imported, mechanisms, run, secured
from security.acls import AUTHORIZER
from security.logins import ADMIN, SHA_256, SHA_512, Login
from support.harness import ChronikBroker

pytestmark = pytest.mark.chronik_only

DUMP = Path(__file__).with_name("kafka-4.3.1-metadata.txt")
TEXT = DUMP.read_text(encoding="utf-8")
SECRETS = re.findall(r'"(?:salt|storedKey|serverKey)":"([^"]+)"', TEXT)
ODD = 'j\xfcrgen "x" payload: {'
USERS = ("ann", "bob", ODD)
ALTER_USERS, KEYS_TAG = 51, b"\x90\x4e"
UNSUPPORTED_VERSION, UNACCEPTABLE_CREDENTIAL = 35, 93

Start = Callable[..., ChronikBroker]


@pytest.fixture
def start(new_broker) -> Start:
    return lambda properties=None: secured(new_broker(properties=AUTHORIZER | (properties or {})))


def names(broker: ChronikBroker) -> set[str]:
    return {row["user"] for row in json.loads(run(broker, "-o", "json", "user", "list")[0])}


def send_keys(broker: ChronikBroker, iterations: int, keys: bytes, tag: bytes = KEYS_TAG) -> int:
    """The error code for eve's keys of SCRAM-SHA-256, sent as the command does."""
    field = struct.pack(">i", iterations) + keys
    upsertion = b"\x04eve\x01" + struct.pack(">i", 0) + b"\x05salt\x01" + b"\x01" + tag + bytes([len(field)]) + field
    with ADMIN.connect(broker.port) as connection:
        connection.send(ALTER_USERS, 0, 0, b"\x00\x01\x02" + upsertion + b"\x00")
        return struct.unpack_from(">h", connection.receive()[1].partition(b"eve")[2])[0]


@pytest.mark.gate
def test_users_keep_their_newest_passwords_also_after_a_kill(start: Start) -> None:
    broker = start({"log.level": "debug"})
    assert imported(broker, DUMP, "--dry-run") == dict.fromkeys(USERS, "would be imported")
    assert names(broker) == {"admin"}
    said = run(broker, "user", "import", DUMP)
    assert said[0].splitlines()[1].split() == ["ann", f"{SHA_256},{SHA_512}", "imported"]
    broker.kill9()
    broker.start()
    assert names(broker) == {"admin", *USERS}
    assert mechanisms(broker, "ann", "of-ann") == [SHA_256, SHA_512]
    assert mechanisms(broker, "ann", "outdated") == []
    assert mechanisms(broker, "bob", "of-bob") == [SHA_256]
    assert mechanisms(broker, ODD, "of-j") == [SHA_512]
    broker.wait_for_line("password set", f"{SHA_512} of User:ann")
    assert not [it for it in SECRETS if it in "".join(said) + broker.stderr()]


def test_a_user_that_exists_changes_only_on_request(start: Start) -> None:
    broker = start()
    run(broker, "user", "create", "bob", given=b"local")
    for words in ((), ("--dry-run",)):
        out, errors = run(broker, "user", "import", DUMP, *words, status=2)
        assert not out and "exist already: bob." in errors and "--overwrite" in errors
    assert names(broker) == {"admin", "bob"}
    assert imported(broker, DUMP, "--if-not-exists") == {"ann": "imported", "bob": "exists already", ODD: "imported"}
    assert imported(broker, DUMP, "--overwrite", "--dry-run") == dict.fromkeys(USERS, "would be overwritten")
    assert mechanisms(broker, "bob", "local") == [SHA_256, SHA_512]
    assert imported(broker, DUMP, "--overwrite") == dict.fromkeys(USERS, "overwritten")
    assert mechanisms(broker, "bob", "local") == []
    assert mechanisms(broker, "bob", "of-bob") == [SHA_256]


def test_a_dump_is_read_as_people_save_it(start: Start) -> None:
    broker, windows = start(), TEXT.replace("\n", "\r\n")
    files = ["Dumping" + it for it in TEXT.split("Dumping")[1:]]
    forms = [
        *(windows.encode(it) for it in ("utf-8-sig", "utf-16", "utf-16-le", "utf-16-be")),
        ("\ufeff" + windows).encode("utf-16-be"),
        TEXT.rstrip().encode(),
        TEXT.replace("\n", "\n[2026-03-01 12:00:00,000] WARN a line of a logger\nkafka-1  | ").encode(),
        b"\xe4 of another code page\n" + b"x" * 3_000_000 + b"\n" + TEXT.encode(),
        "".join(reversed(files)).encode(),
    ]
    for form in forms:
        assert imported(broker, "-", given=form) == dict.fromkeys(USERS, "imported"), form[:40]
        assert mechanisms(broker, "ann", "of-ann") == [SHA_256, SHA_512]
        run(broker, "user", "delete", *USERS)


def test_a_bad_dump_gets_one_line_without_keys_and_changes_nothing(start: Start) -> None:
    broker = start()
    log = TEXT[TEXT.rindex("Dumping") :]
    cases = {
        b"": "no metadata records",
        bytes(range(256)) * 99: "no metadata records",
        TEXT[: TEXT.rindex("serverKey") + 30].encode(): "cut off or damaged",
        TEXT[: TEXT.rindex("SnapshotFooter")].encode(): "is cut off",
        TEXT.encode("latin-1"): "Save the file as UTF-8",
        log.replace("starting offset: 0", "starting offset: 20").encode(): "lacks the offsets 0 to 19",
    }
    for given, words in cases.items():
        out, errors = run(broker, "user", "import", "-", given=given, status=2)
        assert not out and words in errors and errors.count("\n") == 1, errors
        assert not [it for it in SECRETS if it[:12] in errors]
    assert "No such file" in run(broker, "user", "import", broker.root / "none", status=2)[1]
    assert names(broker) == {"admin"}


def test_a_user_with_too_many_iterations_stays_behind_whole(start: Start) -> None:
    broker, given = start(), TEXT.replace('"iterations":8192', '"iterations":20000').encode()
    for words in (("--dry-run",), ()):
        assert (
            "user ann: it has 20000 iterations" in run(broker, "user", "import", "-", *words, given=given, status=1)[1]
        )
    assert names(broker) == {"admin", "bob", ODD}


def test_an_import_needs_alter_on_the_cluster(start: Start) -> None:
    broker, eve = start(), Login(SHA_256, "eve", "of-eve")
    run(broker, "user", "create", "eve", given=b"of-eve")
    grant = ("acl", "create", "--allow", "User:eve", "--cluster", "--operation")
    run(broker, *grant, "describe")
    out, errors = run(broker, "user", "import", DUMP, login=eve, status=1)
    assert not out and errors.count("CLUSTER_AUTHORIZATION_FAILED") == 1
    assert names(broker) == {"admin", "eve"}
    run(broker, *grant, "alter")
    assert imported(broker, DUMP, login=eve) == dict.fromkeys(USERS, "imported")


def test_the_broker_checks_keys_itself(start: Start) -> None:
    broker = start()
    for iterations, length in ((4095, 64), (16385, 64), (-1, 64), (4096, 63), (4096, 65), (4096, 0)):
        assert send_keys(broker, iterations, bytes(length)) == UNACCEPTABLE_CREDENTIAL
    # So does a broker that does not know the tag.
    assert send_keys(broker, 4096, bytes(64), tag=b"\x91\x4e") == UNACCEPTABLE_CREDENTIAL
    assert names(broker) == {"admin"}
    assert send_keys(broker, 4096, bytes(64)) == 0

"""A promotion finds what is in its way before it fences the source."""

import struct
import time
from collections.abc import Callable, Iterator

import pytest

from mirror.cutovers import SMALL, Relay, Side, kind_of
from schemas.registries import Registry

pytestmark = pytest.mark.chronik_only

# The key of the request, and where the list begins in the frame of its answer.
LIST_TRANSACTIONS, LIST_AT = (66).to_bytes(2), 16
# The count of a compact list of 500,001 elements; and an id "t" with producer id 0 in the state Empty.
MANY, ONE_ID = b"\xa2\xc2\x1e", b"\x02t" + bytes(8) + b"\x06Empty\0"
OFFSET_FETCH, POLICY_VIOLATION = (9).to_bytes(2), 44
PROMOTE = ("mirror", "promote", "old", "--all")
VALIDATED = "confluent.value.schema.validation=true"


class Lister(Relay):
    """The source's advertised address. Its lists of all transactional ids are what `ids` gives."""

    ids: Callable[[], bytes]

    def change(self, request: bytes, answer: bytes) -> bytes:
        if request[4:6] != LIST_TRANSACTIONS or b"Ongoing" in request:
            return answer
        body = answer[4:LIST_AT] + self.ids() + b"\0"
        return len(body).to_bytes(4) + body


@pytest.fixture
def here(target) -> Side:
    return Side(target)


@pytest.fixture
def listing(new_broker, here: Side) -> Iterator[tuple[Side, Lister]]:
    """A source that is mirrored."""
    with Lister(broker := new_broker(properties=SMALL)) as lister:
        broker.properties = SMALL | {"advertised.listeners": f"PLAINTEXT://{lister.address}"}
        broker.start()
        source = Side(broker)
        source.create("old")
        source.transaction("real")
        here.mirror("old", source)
        yield source, lister


def test_a_source_with_half_a_million_transactional_ids_is_promoted(here, listing):
    listing[1].ids = lambda: MANY + ONE_ID * 500_001
    assert "Promoted 1 topic" in here.run(*PROMOTE)


def test_a_list_that_can_not_be_read_is_found_before_the_fence_and_not_waited_for_behind_it(here, listing):
    source, lister = listing
    lister.ids = lambda: MANY
    assert "malformed answer to ListTransactions" in here.run(*PROMOTE, "--dry-run", status=1)
    assert "does not list its transactional ids" in here.run("mirror", "check", "--from", lister.address, status=3)

    lister.ids = lambda: MANY if "sealed" in here.status("old") else b"\x01"
    said = here.run(*PROMOTE, "--within", "1h", status=1)

    assert "malformed answer" in said and "The source takes records again" in said
    assert source.takes("old")


def test_a_new_mirror_names_the_groups_that_it_had_no_time_to_check(here, listing):
    source, relay = listing
    source.create("new")
    for group in "abcd":
        source.run("group", "reset-offsets", group, "--topic", "old", "--to-latest", "--execute")

    def slowly(request: bytes, answer: bytes) -> bytes:
        """The offsets of the groups use up the 10 s of the check."""
        time.sleep(11 if request[4:6] == OFFSET_FETCH else 0)
        return answer

    relay.change = slowly
    said = here.run("mirror", "create", "new", "--from", relay.address, "--topic", "new")
    assert "no time to check that the mirror holds the groups from" in said and "mirror status new -o json" in said


def test_a_reverse_ends_when_the_source_finds_its_entry_too_large(here, listing):
    (source, relay), why = listing, b"the request changes too much at once"
    relay.ids = lambda: b"\x01"
    source.create("old-large", partitions=2000)
    source.create("old-last")
    source.write("old-last", "a")
    here.wait_for_copy("old-last", source)
    here.run(*PROMOTE)

    def refusing(request: bytes, answer: bytes) -> bytes:
        """The body of an answer begins with its optional error."""
        body = answer[4:8] + struct.pack(">?hh", True, POLICY_VIOLATION, len(why)) + why + answer[9:]
        return len(body).to_bytes(4) + body if kind_of(request) == "change" else answer

    relay.change = refusing
    said = here.run("mirror", "reverse", "old", "--within", "1h", status=1)
    assert why.decode() in said and "Run `mirror reverse` again" in said
    # Only the answer was changed, so the source has the first of two entries.
    source.wait_for_status("old", "topic old-last is not copied")
    between = source.status("old")

    del relay.change
    here.run("mirror", "reverse", "old")
    here.write("old-last", "new")
    source.wait_for_copy("old-last", here)
    assert "run `mirror reverse old` there" in between, between


def test_a_topic_that_brokers_write_is_copied_and_fenced_only_by_its_name(here, new_broker):
    (broker := new_broker(properties=SMALL)).start()
    source, own = Side(broker), "__remote_log_metadata"
    for topic in (own, "orders"):
        source.create(topic)
    here.run("mirror", "create", "old", "--from", source.bootstrap)
    here.run("mirror", "verify", "old")
    assert "Promoted 1 topic" in here.run(*PROMOTE)
    assert source.takes(own) and not here.partitions(own)

    assert "own brokers write" in here.run("mirror", "check", "--from", source.bootstrap, "--topic", own)
    here.run("mirror", "create", "named", "--from", source.bootstrap, "--topic", own)
    here.run("mirror", "promote", "named", "--all")
    assert here.read(own) and not source.takes(own)


def test_a_topic_with_schema_validation_is_not_promoted_without_schemas(here, new_broker):
    registry = Registry(broker := new_broker(properties=SMALL))
    broker.start()
    source = Side(broker)
    source.create("old", VALIDATED)
    record = (b"\0" + registry.register("old-value", {"schema": '"int"'}).to_bytes(4) + b"\2").decode()
    here.mirror("old", source)

    assert "has no schemas" in here.run(*PROMOTE, "--dry-run", status=1)
    assert "under the source's ids" in here.run(*PROMOTE, "--dry-run", "--without-schemas")
    advice = here.run(*PROMOTE, status=1).split("`")[1]
    source.write("old", record)

    here.run(*advice.split())
    here.run("mirror", "status", "old-schemas", "--wait", "1m")
    assert "schema" not in here.run(*PROMOTE)
    here.write("old", record)

    (other := new_broker(properties=SMALL | {"registry.url": f"http://127.0.0.1:{registry.number}"})).start()
    Side(other).mirror("old", here)
    assert "schema" not in Side(other).run(*PROMOTE)

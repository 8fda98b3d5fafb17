"""The checks of transactions."""

from contextlib import closing

from clients.program.client import Client, Outgoing
from clients.program.common import WAIT_S, assert_equal, new_group, new_topic, numbered, refusal, send, values
from clients.program.report import Settings
from support.deadline import wait_until

# The second of three aborted records, and their marker.
INSIDE_ABORTED = (4, 6)
# In a cluster the first write may have to wait for a node.
TIMEOUT_MS = 2_000 if Settings.nodes == 1 else 10_000
COPIED = 10


def check_commit_and_abort(client: Client) -> None:
    topic = new_topic(client)
    client.transaction(topic, [b"committed 1", b"committed 2"], commit=True)
    if client.aborts_transactions:
        client.transaction(topic, [b"aborted"] * 3, commit=False)
    client.transaction(topic, [b"committed 3"], commit=True)
    expected = [b"committed 1", b"committed 2", b"committed 3"]
    assert_equal(values(client.read_committed(topic, 0, 3)), expected, "what a reader of committed records sees")
    for start in INSIDE_ABORTED if client.aborts_transactions else ():
        assert_equal(values(client.read_committed(topic, start, 1)), expected[2:], f"from offset {start}")


def check_fencing(client: Client) -> None:
    topic, name = new_topic(client), f"{Settings.prefix}fenced"
    with closing(client.transactional(name)) as older:
        older.begin()
        older.send(topic, [Outgoing(b"lost")])
        with closing(client.transactional(name)) as newer:
            newer.begin()
            newer.send(topic, [Outgoing(b"kept")])
            refused = refusal(lambda: older.end(commit=True))
            assert "fenced" in str(refused).lower(), f"the commit of the older producer: {refused}"
            newer.end(commit=True)
    assert_equal(values(client.read_committed(topic, 0, 1)), [b"kept"], "the first committed record")


def check_timeout(client: Client) -> None:
    topic = new_topic(client)
    with closing(client.transactional(f"{Settings.prefix}late", TIMEOUT_MS)) as late:
        late.begin()
        late.send(topic, [Outgoing(b"late")])
        with closing(client.producer(idempotent=True)) as plain:
            plain.send(topic, [Outgoing(b"behind it")])
        # The reader gets nothing until the broker has aborted the transaction.
        assert_equal(values(client.read_committed(topic, 0, 1)), [b"behind it"], "the first committed record")
        refused = refusal(lambda: late.end(commit=True))
        assert "fenced" in str(refused).lower(), f"the commit after the timeout: {refused}"


def check_offsets(client: Client) -> None:
    source, target, group = new_topic(client), new_topic(client), new_group()
    records = numbered(2 * COPIED)
    for end in (COPIED, 2 * COPIED):
        send(client, source, records[end - COPIED : end])
        for commit in (False, True):
            client.copy(group, source, target, COPIED, commit)
        wait_until(f"the offset {end}", WAIT_S, lambda end=end: client.committed(group, source, 0) == end)
    copies = client.read_committed(target, 0, len(records))
    assert_equal(values(copies), [one.value for one in records], "the copies")


IN_DEPTH = {
    "transaction-fencing": check_fencing,
    "transaction-timeout": check_timeout,
    "transaction-offsets": check_offsets,
}

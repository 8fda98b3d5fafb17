"""Without teams, a limit of the node refuses the user or the prefix with the most, and serves the others."""

import itertools
import re
import string
import struct
import uuid

import pytest

from support import wire
from support.codes import MOVING, final_code
from support.commands import command, output_of
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.flink_ids import INIT_PRODUCER_ID
from support.metrics import scrape
from support.producing import deliver
from teams.shared import MIB, POLICY_VIOLATION, Shared, commit_frame, login, team

pytestmark = pytest.mark.chronik_only


def test_at_the_limit_of_memory_only_the_prefix_with_the_most_gets_no_new_group(request: pytest.FixtureRequest):
    shared = Shared.of_one(request, {"chronik.memory.state.bytes": str(2 * MIB)})
    shared.grant_prefixes()
    assert shared.create("ads", "ads.t") == shared.create("pay", "pay.t") == shared.commit("pay", "pay.g", "pay.t") == 0
    rounds = iter(range(10_000))

    def is_refused() -> bool:
        number = next(rounds)
        return POLICY_VIOLATION in shared.commit_many("ads", [f"ads.job-{number}-{it}" for it in range(100)], "ads.t")

    wait_until("the limit", PATIENCE_S, is_refused)

    assert shared.commit("pay", "pay.new", "pay.t") == 0
    assert shared.commit("ads", "ads.job-7", "ads.t") == POLICY_VIOLATION
    assert 'but only for groups like "ads.job-*"' in shared.run("doctor", status=3).stdout


def test_ids_without_digits_do_not_stop_another_prefix(request: pytest.FixtureRequest):
    shared = Shared.of_one(request, {"chronik.memory.state.bytes": str(2 * MIB)})
    shared.grant_prefixes()
    assert shared.create("ads", "ads.t") == shared.create("pay", "pay.t") == shared.commit("pay", "pay.g", "pay.t") == 0
    ids = ("ads." + "".join(it) for it in itertools.product(string.ascii_lowercase, repeat=5))
    commit = lambda: shared.commit_many("ads", list(itertools.islice(ids, 100)), "ads.t")

    wait_until("the limit", PATIENCE_S, lambda: POLICY_VIOLATION in commit())

    assert shared.commit("pay", "pay.new", "pay.t") == 0


@pytest.mark.parametrize(
    ("kind", "has_teams"), [("group", False), ("transactional-id", False), ("transactional-id", True)]
)
def test_random_ids_stop_only_their_user_or_team(request: pytest.FixtureRequest, kind: str, has_teams: bool):
    settings = {"chronik.memory.state.bytes": str(8 * MIB), "transaction.state.log.num.partitions": "3"}
    shared = Shared.of_one(request, settings)
    anything = [{"allow": "User:*", it: "*", "operations": ["all"]} for it in (kind, "topic")]
    shared.apply(acls=anything, topics=[{"name": "t"}], teams=[team("ads"), team("pay")] if has_teams else [])
    assert shared.commit("root", "first", "t") == 0
    shared.producer("root", **{"transactional.id": "first"}).init_transactions(PATIENCE_S)

    def create(user: str, count: int) -> list[int]:
        ids = [f"{user}." * has_teams + uuid.uuid4().hex + "x" * 2_000 for _ in range(count)]
        init = lambda it: wire.request(INIT_PRODUCER_ID, 1, 1, wire.string(it) + struct.pack(">i", 60_000))
        with login(user).connect(shared.nodes[0].port) as connection:
            connection.sock.sendall(b"".join(commit_frame(it, "t") if kind == "group" else init(it) for it in ids))
            answers = [connection.receive()[1] for _ in ids]
        return [struct.unpack_from(">h", it, -2 if kind == "group" else -12)[0] for it in answers]

    def stays_refused() -> bool:
        """For longer than between two counts."""
        until = Deadline(2)
        while set(create("ads", 50)) == {POLICY_VIOLATION}:
            if until.expired():
                return True
        return False

    wait_until("the limit", PATIENCE_S, stays_refused)

    assert [final_code(lambda: create("pay", 1)[0], PATIENCE_S, MOVING) for _ in range(2)] == [0, 0]
    assert (
        sum(value for name, value in scrape(shared.nodes[0]).items() if name.startswith("chronik_state_bytes"))
        < 7 * MIB
    )


def test_groups_that_exist_do_not_grow_beyond_the_limit(request: pytest.FixtureRequest):
    shared = Shared.of_one(request, {"chronik.memory.state.bytes": str(2 * MIB)})
    shared.grant_prefixes()
    topics, groups = [f"ads.t{number}" for number in range(10)], [f"ads.job-{number}" for number in range(100)]
    shared.apply(topics=[{"name": name} for name in [*topics, "pay.t"]])
    assert shared.commit("pay", "pay.g", "pay.t") == 0
    wait_until("the groups", PATIENCE_S, lambda: shared.commit_many("ads", groups, topics[0]) == [0] * 100)

    grow = lambda: [code for topic in topics for code in shared.commit_many("ads", groups, topic, "x" * 4_000)]
    wait_until("the limit", 20, lambda: POLICY_VIOLATION in grow())

    assert scrape(shared.nodes[0])['chronik_state_bytes{kind="offsets"}'] < 2 * MIB
    assert shared.commit_many("ads", groups, topics[0]) == [0] * 100
    assert shared.commit("pay", "pay.new", "pay.t") == 0


def test_one_user_leaves_connections_for_the_others_and_is_named(request: pytest.FixtureRequest):
    shared = Shared.of_one(request, {"max.connections": "60"})
    (node,) = shared.nodes
    shared.grant_prefixes()
    assert shared.create("pay", "pay.t") == 0
    shared.admins.clear()

    served = shared.connect(login("ads"), 75)

    assert deliver(shared.producer("pay", **{"message.timeout.ms": 10_000}), "pay.t", [b"x"]) == [0]
    assert 48 <= len(served) <= 53
    node.wait_for_line("WARN", "connection refused", "ads", "max.connections")
    assert scrape(node)['chronik_connections_refused_total{limit="max.connections",user="ads"}'] == 75 - len(served)
    # A super user may have the last places. Whoever is refused then, the user with the most is named.
    assert len(shared.connect(login("root"), 20)) < 20
    assert scrape(node)['chronik_connections_refused_total{limit="max.connections",user="ads"}'] > 75 - len(served)


def test_a_producer_gets_through_beside_75_clients_that_keep_connecting(request: pytest.FixtureRequest):
    shared = Shared.of_one(request, {"max.connections": "60"})
    shared.grant_prefixes()
    assert shared.create("root", "pay.t") == 0
    shared.admins.clear()
    clients = [shared.producer("ads", **{"enable.sparse.connections": False}) for _ in range(75)]
    wait_until("the limit", PATIENCE_S, lambda: scrape(shared.nodes[0])["chronik_connections"] >= 50)

    assert deliver(shared.producer("pay", **{"message.timeout.ms": 10_000}), "pay.t", [b"x"]) == [0]
    clients.clear()


def test_each_user_has_a_limit_of_connections(request: pytest.FixtureRequest):
    shared = Shared.of_one(request, {"chronik.max.connections.per.user": "4"})
    shared.admins.clear()
    wait_until("others to be gone", PATIENCE_S, lambda: scrape(shared.nodes[0])["chronik_connections"] == 0)

    assert [len(shared.connect(login(user), 6)) for user in ("ads", "pay", "root")] == [4, 4, 6]


def test_a_refused_deletion_says_how_long_to_wait(start_broker):
    broker = start_broker()
    output_of(broker.bootstrap, "quota", "set", "--user-default", "controller_mutation_rate=0.1")
    output_of(broker.bootstrap, "topic", "create", "wide", "--partitions", 90)

    refused = command(broker.bootstrap, "topic", "delete", "wide", "--timeout", "2s", status=1)

    seconds = re.search(r"try again in (\d+) s", refused.stderr)
    assert seconds and 800 < int(seconds[1]) <= 900, refused.stderr


def test_every_deleting_command_takes_yes(start_broker):
    def deleting(*path: str) -> list[tuple[str, ...]]:
        listed = output_of(None, *path, "--help").partition("Commands:\n")[2].partition("\n\n")[0]
        names = [it for it in re.findall(r"^  (\S+)", listed, re.MULTILINE) if it != "help"]
        own = [(*path, it) for it in names if re.match("delete|prune|remove|trim|drop|expire", it)]
        return own + [found for it in names if not path for found in deleting(it)]

    found = deleting()
    assert len(found) > 12 and [it for it in found if "--yes" not in output_of(None, *it, "--help")] == []
    broker = start_broker()
    output_of(broker.bootstrap, "topic", "create", "t")
    assert "deleted" in output_of(broker.bootstrap, "topic", "delete", "t", "--yes")

"""Which topic is the largest, which group is furthest behind, and who reads a topic."""

import os
from contextlib import closing

import pytest
from confluent_kafka import Consumer
from playwright.sync_api import expect

from console.consoles import PATIENCE_S, Api, commit, write
from groups.asking import Asker, wait_for_coordinators
from groups.protocol import Identity
from security.acls import AUTHORIZER, Acl, grant
from security.logins import ADMIN, PLAIN, Login, Session, bootstrap, plain_users, round_trip, sasl_listener
from support.admin import create_topic
from support.commands import command, json_of, output_of
from support.deadline import watch
from support.harness import SMALL_JOURNAL, ChronikBroker
from support.metrics import scrape

pytestmark = pytest.mark.chronik_only

# More than the nodes are asked about at once. With 5,000 groups there are 30,000 partitions.
GROUPS = int(os.environ.get("CHRONIK_LIST_GROUPS", "1200"))
PARTITIONS = 500 if GROUPS >= 5_000 else 2


def requests(server: ChronikBroker) -> float:
    return sum(count for name, count in scrape(server).items() if name.startswith("chronik_requests_total{"))


def test_the_largest_the_busiest_and_the_furthest_behind_come_from_all_pages(start_broker, visit):
    server = start_broker(SMALL_JOURNAL | {"offsets.topic.num.partitions": "1"})
    topics, groups = [f"t{it:02}" for it in range(60)], [f"g{it:04}" for it in range(GROUPS)]
    for first in range(0, 60, 10):
        output_of(server.bootstrap, "topic", "create", *topics[first : first + 10], "-p", PARTITIONS, "--timeout=60s")
    write(server.bootstrap, "t59", [{"value": "x" * 1_000, "partition": 0}] * 100)
    wait_for_coordinators(server.port, groups[:1])
    with Asker(server.port) as asker:
        for number, group in enumerate(groups):
            own = {(number // 60 * 6 + it) % PARTITIONS: 0 for it in range(6)}
            assert not any(asker.commit(Identity(group), topics[number % 58], own).values())
        for group, offset in ((groups[-2], 10), (groups[70], 60), (groups[0], 100)):
            assert not any(asker.commit(Identity(group), "t59", {0: offset}).values())

    before = requests(server)
    listed = json_of(server.bootstrap, "group", "list", "--sort=lag")
    assert [(it["group"], it["lag"]) for it in listed[:3]] == [(groups[-2], 90), (groups[70], 40), (groups[0], 0)]
    largest = json_of(server.bootstrap, "topic", "list", "--sort=bytes")[0]
    assert largest["topic"] == "t59" and largest["bytes"] > 100_000
    assert Api(server).get("topics/t59/groups")["items"] == listed[:3]
    assert len(listed) == GROUPS and 0 < requests(server) - before < 20 + GROUPS / 25

    person = visit(server, "topics")
    person.click("Size")
    person.sees("t59", person.rows("Topics").first)
    expect(person.page.locator("th[aria-sort=descending]")).to_have_text("Size")
    person.check_both_widths()
    person.click("Size")
    person.click("Last")
    person.page.reload()
    person.sees("t59", person.rows("Topics").last)
    person.follow("t59")
    person.follow("Consumers")
    expect(person.rows("Groups")).to_contain_text([f"{groups[-2]}90", f"{groups[70]}40", f"{groups[0]}0"])
    person.check_both_widths()
    person.follow("Groups")
    person.click("Lag in records")
    person.sees(groups[-2], person.rows("Groups").first)
    person.sees(groups[70], person.rows("Groups").nth(1))
    person.check_both_widths()
    person.context.close()

    api = Api(server)

    def busiest() -> str:
        write(server.bootstrap, "t58", [{"value": "x", "partition": 0}] * 200)
        return api.get("topics?sort=records_in_per_s")["items"][0]["topic"]

    watch("the busiest topic", busiest, lambda it: it == "t58")
    assert api.get("topics?reverse")["items"][0]["topic"] == "t59"
    assert "lag_seconds" in api.ask("GET", "groups?sort=size", status=400)["detail"]
    server.kill9()


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_reader_is_listed_before_it_commits(server: ChronikBroker, topic: str, protocol: str):
    for name in (topic, f"{topic}-other"):
        create_topic(server.bootstrap, name)
        write(server.bootstrap, name, [{"value": "v"}])
    commit(server.bootstrap, topic, f"{topic}-other", [0])
    readers = lambda: [(it["group"], it["lag"]) for it in json_of(server.bootstrap, "group", "list", "--topic", topic)]
    assert readers() == []
    settings = {"group.protocol": protocol, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    with closing(Consumer({"bootstrap.servers": server.bootstrap, "group.id": topic} | settings)) as member:
        member.subscribe([topic])
        assert member.poll(PATIENCE_S)
        assert readers() == [(topic, None)]
        member.commit(asynchronous=False)
    assert readers() == [(topic, 0)]


def test_a_user_with_few_permissions_gets_its_own_topics_and_groups(new_broker, visit, tmp_path):
    server = new_broker(properties=AUTHORIZER)
    server.properties |= sasl_listener(server, ADMIN.mechanism, PLAIN) | plain_users({"bob": "password-of-bob"})
    bootstrap(server)
    server.start()
    for name, count in (("little", 1), ("open", 5), ("shut", 50)):
        round_trip(server.bootstrap, name, [b"needle"] * count, ADMIN.librdkafka())
    for name, login in (("admin", ADMIN), ("bob", Login(PLAIN, "bob", "password-of-bob"))):
        (tmp_path / name).write_text("".join(f"{key}={value}\n" for key, value in login.librdkafka().items()))
    run = lambda user, words: command(server.bootstrap, *words.split(), "--command-config", tmp_path / user, status=0)
    for group in ("mine", "theirs"):
        run("admin", f"group reset-offsets {group} --topic open --topic shut --to-earliest --execute")
    with closing(Session(server)) as admin:
        for kind, name in (("Topic", "little"), ("Topic", "open"), ("Group", "mine")):
            grant(admin, Acl("bob", "Describe", kind, name))

    for words, at, rows in (("topic list", -1, [("little", "-"), ("open", "-")]), ("group list", -2, [("mine", "5")])):
        done = run("bob", words)
        assert [(it[0], it[at]) for it in map(str.split, done.stdout.splitlines()[1:])] == rows and not done.stderr
    assert "Describe on the cluster" in run("bob", "topic list --sort size").stderr
    assert run("bob", "topic list --brief").stdout.startswith("TOPIC   PARTITIONS  REPLICAS\n")

    person = visit(server, "topics?sort=bytes")
    person.fill(User="bob", Password="password-of-bob")
    person.click("Log in")
    expect(person.rows("Topics").get_by_role("link")).to_have_text(["open", "little"])
    person.open("topics/open/groups")
    expect(person.rows("Groups")).to_have_text(["mine5Emptyclassic"])

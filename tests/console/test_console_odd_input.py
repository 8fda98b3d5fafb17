"""The pages with binary keys, long and odd names, copied addresses, and behind a proxy."""

import json
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Route, expect

from console.browsing import find
from console.consoles import Api, commit, write
from support.admin import create_topic, set_config
from support.harness import ChronikBroker

pytestmark = pytest.mark.chronik_only

TURN = "\u202e"


def test_control_characters_are_escapes_or_hex(server: ChronikBroker, visit, topic: str):
    create_topic(server.bootstrap, topic)
    records = [
        {"key": (7).to_bytes(8), "value": f"pay {TURN}100\nnow \x1b[0m", "headers": {"tries": (3).to_bytes(4)}},
        {"key": "gr\xfcn", "value": json.dumps({"to": f"{TURN}ann"}, ensure_ascii=False)},
        {"value": (9).to_bytes(8)},
    ]
    write(server.bootstrap, topic, records)
    person = visit(server, f"topics/{topic}")
    person.sees(r"0x0000000000000007pay \u{202e}100\nnow \u{1b}[0m")
    for line in person.records().all():
        line.click()
    for text in ("Header tries0x00000003", "Key as bytes0x6772c3bc6e", r'"to": "\u202eann"', "00 00 00 09"):
        person.sees(text)
    assert not {TURN, "\0", "\x1b"} & set(person.page.locator("main").text_content())
    person.check_both_widths()


def test_the_history_wraps_long_keys(server: ChronikBroker, visit, topic: str):
    create_topic(server.bootstrap, topic)
    values = {"message.timestamp.before.max.ms": str(2**62), "follower.replication.throttled.replicas": "0:1"}
    set_config(server.bootstrap, topic, values)
    person = visit(server, "history")
    person.sees("throttled")
    assert person.page.locator(".scroll").evaluate("it => it.scrollWidth <= it.clientWidth")
    person.check_both_widths()


def test_a_copied_address_shows_the_same(server: ChronikBroker, visit, topic: str):
    create_topic(server.bootstrap, topic, config={"retention.ms": "-1"})
    key, noon_ms = "a&b=c?d/#e%+", 1_767_268_800_000
    write(server.bootstrap, topic, [{"key": "early", "timestamp": noon_ms - 1}, {"key": key, "timestamp": noon_ms}])
    person, other = visit(server, f"topics/{topic}"), visit(server, timezone_id="Asia/Tokyo")
    for mode, label, text, shown in [
        ("By key", "Key", key, key),
        ("Search", "Query", "_offset:1", "_offset:1"),
        ("From offset", "Offset", "1", "1"),
        ("From time", "Time", "2026-01-01T12:00", "2026-01-01T21:00"),
    ]:
        find(person, mode, **{label: text})
        other.page.goto(person.page.url)
        expect(other.page.locator("form input").last).to_have_value(shown)
        for one in (person, other):
            one.sees("1 record.")
            one.sees(key, one.records())
    write(server.bootstrap, topic, [{"key": "later", "timestamp": noon_ms + 1}])
    person.click("Find")
    person.sees("2 records.")

    person.follow("Topics")
    person.page.get_by_label("Filter topics").fill("nothing")
    person.sees("No topic has that")
    person.page.reload()
    expect(person.page.get_by_label("Filter topics")).to_have_value("nothing")
    person.follow("Topics")
    expect(person.page.get_by_label("Filter topics")).to_have_value("")


def test_a_proxy_serves_the_console_at_a_path_without_a_slash(server: ChronikBroker, visit):
    person, forwards_all = visit(server), True

    def proxy(route: Route) -> None:
        path = urlsplit(route.request.url).path
        if path == "/kafka" or (forwards_all and path.startswith("/kafka/")):
            route.fulfill(response=route.fetch(url=route.request.url.replace("/kafka", "", 1)))
        else:
            route.fulfill(status=404, body="<h1>Not Found</h1>")

    person.page.route("**/*", proxy)
    person.page.goto(f"{person.origin}/kafka")
    person.sees("1 of 1 node ready")
    forwards_all = False
    person.sees("has status 404, and is no JSON. A proxy has to forward every path below /kafka/")
    expect(person.page.locator("main")).not_to_contain_text("does not answer")
    person.page.unroute_all(behavior="wait")


def test_groups_with_names_that_no_path_can_hold(server: ChronikBroker, visit, topic: str):
    create_topic(server.bootstrap, topic)
    write(server.bootstrap, topic, [{"value": "v"}] * 9)
    names = {"-": "-", f"a{TURN}b": r"a\u{202e}b", ".": ".", "..": ".."}
    person = visit(server)
    for offset, (name, shown) in enumerate(names.items()):
        commit(server.bootstrap, name, topic, [offset])
        person.follow("Groups")
        person.follow(shown)
        person.sees(f"{9 - offset} records behind")
    for button in ("Reset offsets", "Preview", "Reset"):
        person.click(button)
    person.sees("9 records behind")
    person.click("Delete group")
    person.fill(Type_its_name="..")
    person.click("Delete")
    person.sees("Deleted group ..")
    assert {it["group"] for it in Api(server).get("groups")["items"]} == names.keys() - {".."}
    Api(server).ask("DELETE", "groups/other?group=-", status=400)

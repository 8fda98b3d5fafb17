"""No key or click of one step counts for the next, and no message outlives its page."""

import pytest
from playwright.sync_api import expect

from console.consoles import Api, write
from support.admin import create_topic
from support.harness import ChronikBroker

pytestmark = pytest.mark.chronik_only


def test_a_second_enter_or_a_double_click_confirms_nothing(server: ChronikBroker, visit, topic: str):
    create_topic(server.bootstrap, topic)
    write(server.bootstrap, topic, ["v"])
    person, changes = visit(server, f"topics/{topic}/settings"), []
    person.page.on("request", lambda it: it.method == "PATCH" and "dry_run" not in it.url and changes.append(it.url))
    person.click("Change retention.ms")
    field, apply = person.dialog.get_by_label("Value"), person.dialog.get_by_role("button", name="Apply")
    for first in (field, person.dialog.get_by_role("button", name="Preview")):
        field.fill("1")
        first.press("Enter")
        expect(apply).to_be_visible()
        person.page.keyboard.press("Enter")
        field.press("Enter")
        expect(apply).to_be_enabled()
        apply.dispatch_event("click", {"detail": 2})
    person.sees("Deleted records do not come back", person.dialog)
    assert not changes

    field.fill("1")
    field.press("Enter")
    expect(apply).to_be_visible()
    for key in ("Tab", "Tab", "Enter"):
        person.page.keyboard.press(key)
    person.sees(f"Changed retention.ms of {topic}")
    assert Api(server).get("config/history")["items"][0]["new"] == "1"


def test_a_message_ends_with_its_page_and_with_the_login(server: ChronikBroker, visit, topic: str):
    create_topic(server.bootstrap, topic)
    person = visit(server, f"topics/{topic}")
    message = person.page.locator(".toast")

    def write_secret() -> None:
        person.click("Write a record")
        person.fill(Value="secret")
        person.click("Write")
        person.sees("secret", message)

    write_secret()
    person.follow("Partitions")
    expect(message).to_have_count(0)
    write_secret()
    expired = {"status": 401, "json": {"detail": "expired"}, "headers": {"www-authenticate": "Bearer"}}
    person.page.route("**/v1/topics/**", lambda it: it.fulfill(**expired))
    person.sees("Log in")
    expect(message).to_have_count(0)

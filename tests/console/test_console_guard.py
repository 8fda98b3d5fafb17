"""What destroys as a side effect is foreseen, and refused unless it was accepted."""

import time

import pytest
from playwright.sync_api import expect

from console.consoles import Api, commit, write
from support.admin import create_topic
from support.harness import ChronikBroker

pytestmark = pytest.mark.chronik_only

HOUR_MS = 3_600_000


def retention(api: Api, topic: str) -> str:
    return next(it["value"] for it in api.get(f"topics/{topic}/config")["items"] if it["key"] == "retention.ms")


@pytest.mark.parametrize(("ages_ms", "limit_ms"), [([0], 60_000), ([HOUR_MS, 6 * HOUR_MS], 66 * 60_000)])
def test_a_preview_looks_ahead_and_the_change_needs_a_yes(
    server: ChronikBroker, topic: str, ages_ms: list[int], limit_ms: int
):
    create_topic(server.bootstrap, topic)
    api, now_ms = Api(server), int(time.time() * 1_000)
    times = sorted(now_ms - age for age in ages_ms * (1_000 // len(ages_ms)))
    write(server.bootstrap, topic, [{"value": "v", "timestamp": it} for it in times])
    commit(server.bootstrap, topic, topic, [10])
    path, change = f"topics/{topic}/config", {"set": {"retention.ms": str(limit_ms)}}
    seen = api.ask("PATCH", f"{path}?dry_run", change)
    assert seen["loses_records"] and (seen["expiring_records"], seen["expiring_by_ms"]) == (1_000, times[-1] + limit_ms)
    assert "has not read 990 of these records" in " ".join(seen["lines"])
    refusal = api.ask("PATCH", path, change, 409)["detail"]
    assert "990" in refusal and "--yes" not in refusal and retention(api, topic) == str(168 * HOUR_MS)
    assert "--yes" in api.ask("PATCH", f"{path}?yes", change)["command"] and retention(api, topic) == str(limit_ms)


def test_a_revert_and_more_partitions_need_a_yes_too(server: ChronikBroker, topic: str):
    api, own = Api(server), f"topics/{topic}"
    api.ask("POST", "topics", {"topic": topic, "config": {"cleanup.policy": "compact,delete"}})
    api.ask("POST", f"{own}/records", {"key": "k", "value": "v"})
    api.ask("PATCH", f"{own}/config", {"set": {"retention.ms": "-1"}})
    revert = f"config/history/{api.get('config/history')['items'][0]['change']}/revert"
    for method, path, body, words in [("POST", revert, {}, "expire"), ("PATCH", own, {"partitions": 2}, "compacted")]:
        assert words in api.ask(method, path, body, 409)["detail"]
        assert words in str(api.ask(method, f"{path}?dry_run", body))
        api.ask(method, f"{path}?yes", body)


def test_a_page_accepts_only_the_losses_that_it_has_shown(server: ChronikBroker, visit, topic: str):
    create_topic(server.bootstrap, topic)
    person = visit(server, f"topics/{topic}/settings")
    person.click("Change retention.ms")
    person.fill(Value="1h")
    person.click("Preview")
    person.sees("deletes no record sooner", person.dialog)
    write(server.bootstrap, topic, ["v"] * 3)
    person.click("Apply")
    person.sees("Nothing was changed", person.dialog.get_by_role("alert"))
    person.sees("the 3 records", person.dialog.get_by_role("status"))
    expect(person.dialog.get_by_role("button", name="Apply")).to_have_class("danger")
    person.click("Apply")
    person.sees("--yes retention.ms=1h")


def test_a_duration_may_have_a_unit(server: ChronikBroker, topic: str):
    api = Api(server)
    api.ask("POST", "topics", {"topic": topic, "config": {"retention.ms": "2h"}})
    assert retention(api, topic) == str(2 * HOUR_MS)
    api.ask("PATCH", f"topics/{topic}/config", {"set": {"retention.ms": "7d"}})
    assert retention(api, topic) == str(168 * HOUR_MS)

"""The pages of transactions, mirrors, tiered storage, tables and broker settings, and how partitions are added."""

import json
import re
from pathlib import Path

import pytest
from playwright.sync_api import expect

from console.consoles import MARKUP, PATIENCE_S, Api, write
from remote.remotes import TIERED, with_bucket
from support.admin import create_topic, delete_topic
from support.commands import command, output_of
from support.harness import SMALL, SMALL_JOURNAL, ChronikBroker
from support.producing import transactional
from support.serving import new_cluster
from table.lakes import TABLE

pytestmark = pytest.mark.chronik_only


def test_a_person_adds_partitions(server: ChronikBroker, visit, topic: str):
    create_topic(server.bootstrap, topic, 2)
    person = visit(server, f"topics/{topic}/partitions")
    person.click("Add partitions")
    person.fill(Partitions_in_all="5")
    person.click("Preview")
    person.sees("--dry-run", person.dialog)
    person.check_page()
    person.click("Add")
    person.sees(f"chronik topic alter --partitions=5 {topic}")
    expect(person.rows("Partitions")).to_have_count(5)
    api = Api(server)
    assert api.ask("PATCH", f"topics/{topic}", {"partitions": 4}, 400)["code"] == "INVALID_PARTITIONS"
    create_topic(server.bootstrap, f"__{topic}")
    assert "internal topic" in api.ask("PATCH", f"topics/__{topic}", {"partitions": 2}, 400)["detail"]
    assert api.ask("PATCH", f"topics/__{topic}?internal", {"partitions": 2})["result"] == "2 partitions"


def test_any_node_shows_the_settings_and_transactions_of_all(request: pytest.FixtureRequest, visit):
    cluster = new_cluster(request, SMALL).start()
    one, _, three = cluster.nodes
    cluster.create_topic("t")
    output_of(one.bootstrap, "config", "set", "--broker", 3, "message.max.bytes=2000000")
    person = visit(one, "nodes")
    expect(person.rows("Nodes")).to_have_count(3)
    person.check_page()
    person.follow("Settings of node 3")
    person.page.get_by_label("Hide defaults").check()
    person.sees("2000000 2 MBthis broker", person.rows("Settings").filter(has_text="message.max.bytes"))
    person.check_both_widths()
    api = Api(one)
    for node in (1, 2, 3):
        assert {it["key"]: it["value"] for it in api.get(f"nodes/{node}/config")["items"]}["node.id"] == str(node)
    assert "no node 9" in api.ask("GET", "nodes/9/config", status=404)["detail"]

    ids = [MARKUP, *(f"id-{it}" for it in range(5))]
    producers = [transactional(cluster.bootstrap, it, timeout_s=PATIENCE_S) for it in ids]
    producers[0].begin_transaction()
    producers[0].produce("t", "undecided", partition=0)
    assert producers[0].flush(PATIENCE_S) == 0
    person.follow("Transactions")
    expect(person.rows("Transactions")).to_contain_text(ids)
    person.check_both_widths()
    person.page.get_by_label("Only open ones").check()
    expect(person.rows("Transactions")).to_have_text([re.compile(f"{re.escape(MARKUP)}Ongoing.*t:0")])
    page = Api(three).get("transactions?q=ID-&start=1&limit=2")
    assert ([it["transactional_id"] for it in page["items"]], page["total"]) == (ids[2:4], 5)


def test_mirrors_are_listed_with_their_lag_and_topics(server: ChronikBroker, start_broker, visit, topic: str):
    here = start_broker(SMALL_JOURNAL)
    create_topic(server.bootstrap, topic)
    create_topic(here.bootstrap, "own")
    for _ in range(5):
        write(server.bootstrap, topic, ["x" * 1_000])
    person = visit(here, "mirrors")
    person.sees("No mirror copies")
    # At this rate only the first batch comes.
    output_of(here.bootstrap, "mirror", "create", "old", "--from", server.bootstrap, "--topic", topic, "--rate", 1)
    person.sees("old1 copying4", person.rows("Mirrors"))
    person.check_both_widths()
    output_of(here.bootstrap, "mirror", "pause", "old")
    person.sees("1 paused", person.rows("Mirrors"))
    person.follow("old")
    expect(person.rows("Topics").get_by_role("link")).to_have_text([topic])


def test_tiered_topics_and_tables_are_listed(start_broker, visit, tmp_path: Path):
    server = start_broker(with_bucket(tmp_path / "bucket") | {"chronik.table.url": str(tmp_path / "lake")})
    for name, settings in (("cold", TIERED), ("rows", TABLE), ("plain", {})):
        create_topic(server.bootstrap, name, 1, settings)
        write(server.bootstrap, name, ["x" * 1_000] * 7)
    person = visit(server, "tiers")
    expect(person.rows("Tiered topics")).to_have_text([re.compile(r"cold17\.\d+ kB.*\d\dZ")])
    expect(person.rows("Tiered storage")).to_have_count(1)
    expect(person.rows("Tiered storage")).not_to_contain_text(re.compile(r"\d\d,\d{3} days"))
    person.check_both_widths()

    person.follow("Tables")
    cells = person.rows("Tables").get_by_role("cell")
    expect(cells).to_contain_text(["rows", "writing"])
    expect(cells.nth(5)).to_have_text("7")
    person.follow("rows")
    person.sees(f"Its table has 7 rows in file://{tmp_path}/lake/kafka/rows, and lacks 0 offsets")
    person.check_both_widths()
    delete_topic(server.bootstrap, "rows")
    create_topic(server.bootstrap, "rows", 1, TABLE)
    person.follow("Tables")
    person.sees("The table of rows is stopped: ")
    person.sees("earlier topic")
    person.check_both_widths()


def test_the_overview_has_the_findings_of_doctor(start_broker, visit, tmp_path: Path):
    server = start_broker(SMALL_JOURNAL | {"chronik.table.url": str(tmp_path / "lake")})
    create_topic(server.bootstrap, "rows", 1, TABLE)
    write(server.bootstrap, "rows", ["x"])
    output_of(server.bootstrap, "topic", "delete", "rows")
    create_topic(server.bootstrap, "rows", 1, TABLE | {"flush.messages": "100"})
    person = visit(server)
    person.sees("earlier topic", person.rows("Findings").first)
    person.sees("flush.messages", person.rows("Findings").filter(has_text="warningsettings"))
    for place in (person.page.get_by_role("banner"), person.page.locator(".health")):
        person.sees("Degraded", place)
    person.check_both_widths()
    kinds = lambda all: {(it["level"], it["check"]) for it in all if it["check"] in ("tables", "settings")}
    told = json.loads(command(server.bootstrap, "doctor", "-o", "json", status=3).stdout)
    assert kinds(Api(server).get("cluster/findings")["items"]) == kinds(told)


def test_a_change_that_weakens_durability_shows_its_warning(server: ChronikBroker, visit, topic: str):
    person, weak = visit(server, "topics"), "flush.messages"
    warning = person.page.locator(".toast .note")
    person.click("Create topic")
    person.fill(Name=topic, Settings=f"{weak}=100")
    person.click("Create")
    person.sees(weak, warning)
    person.check_page()
    person.click("Dismiss")
    person.open(f"topics/{topic}/settings")
    person.click(f"Change {weak}")
    person.fill(Value="200")
    person.click("Preview")
    person.sees(weak, person.dialog.get_by_role("listitem"))
    assert person.dialog.inner_text().count(person.dialog.get_by_role("listitem").inner_text()) == 1
    person.check_page()
    person.click("Apply")
    person.sees(weak, warning)
    person.follow("History")
    person.rows("Changes").first.get_by_role("button").click()
    person.click("Preview")
    person.click("Revert")
    person.sees(weak, warning)


def test_the_pages_of_teams_and_traffic_show_what_a_team_uses(start_broker, visit):
    broker = start_broker(SMALL)
    entry = {
        "name": "ads",
        "prefix": "ads.",
        "users": [MARKUP.replace(":", "").replace(";", ""), "ANONYMOUS"],
        "limits": {"partitions": 4},
    }
    output_of(broker.bootstrap, "apply", "-", input=json.dumps({"teams": [entry]}))
    create_topic(broker.bootstrap, "ads.t", 3)
    person = visit(broker, "teams")
    person.sees("3 of 4", person.rows("Teams"))
    person.check_both_widths()
    person.follow("Traffic")
    person.sees("ads", person.rows("Traffic by team"))
    person.sees("ANONYMOUS", person.rows("Traffic by user"))
    person.check_both_widths()

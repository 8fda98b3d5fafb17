"""The pages of a share group and of clients, on one node and on three."""

import re

import pytest
from confluent_kafka import Producer
from playwright.sync_api import expect

from console.consoles import MARKUP, PATIENCE_S, Api, escaped
from queues.conftest import servers
from queues.sharing import REJECT, RELEASE, Member, Queue, connect
from queues.test_job_commands import DELAY, MINUTE_MS, now_ms, schedule, wait_figures
from queues.test_share_commands import DEAD_LETTER_TOPIC, TAKES_DEAD_LETTERS, read_all, run
from support.clusters import Cluster
from support.deadline import wait_until
from support.harness import ChronikBroker
from support.metrics import requests_to

__all__ = ["servers"]

pytestmark = pytest.mark.chronik_only

CLIENT_METRICS = 16
PHONE = {"width": 360, "height": 720}


def test_a_share_group_shows_who_holds_what(servers: Cluster, topic: str, visit):
    times = {"chronik.share.redelivery.backoff.ms": 60_000, "share.record.lock.duration.ms": 60_000}
    queue = Queue(servers.bootstrap, topic, settings=times, group=MARKUP)
    queue.produce(10)
    # This node has to ask another one.
    node = max(servers.nodes, key=lambda it: it.port != queue.leader())
    person, member = visit(node, "groups"), Member(queue)
    member.take(6)
    assert member.acknowledge((5, 5, RELEASE)) == 0
    described = Api(node).get(f"groups/{escaped(MARKUP)}")
    assert (described["record_ranges"], described["partitions"][0]["held"]) == (2, 5)
    person.sees("share", person.rows("Groups"))
    person.follow(MARKUP)
    person.sees("10 records behind, 1 member, share protocol")
    person.sees("0 to 4held1", person.rows("Unfinished records").filter(has_text=f"queues ({member.id})"))
    person.sees("5backs off1", person.rows("Unfinished records").last)
    person.check_page()
    person.page.set_viewport_size(PHONE)
    person.check_page()

    member.leave()
    person.sees("The group has no members")
    person.click("Reset offsets")
    person.dialog.get_by_label("Move to").select_option("latest")
    person.click("Preview")
    person.sees("skips 10", person.dialog)
    person.click("Reset")
    person.sees("Empty 0 records behind, 0 members")
    assert queue.offsets() == {0: (10, 0)}


def test_a_person_cancels_waiting_records_and_redrives_dead_letters(servers: Cluster, topic: str, visit):
    queue = Queue(servers.bootstrap, topic)
    run(queue, "topic", "create", f"dlq.{topic}", "--config", TAKES_DEAD_LETTERS)
    queue.configure({DELAY: 0, DEAD_LETTER_TOPIC: f"dlq.{topic}"})
    schedule(queue, [now_ms() - MINUTE_MS] + [now_ms() + 50 * MINUTE_MS] * 7)
    member = Member(queue)
    member.take()
    assert member.acknowledge((0, 0, REJECT)) == 0
    wait_figures(queue, lag=0, waiting=7)
    node = max(servers.nodes, key=lambda it: it.port != queue.leader())
    person = visit(node, f"groups/{queue.group}")
    cells = person.rows("Partitions").get_by_role("cell")
    expect(cells.nth(-3)).to_have_text("7")
    person.sees(" min", cells.nth(-2))

    person.click("Cancel records")
    person.fill(Offsets="3-9")
    person.click("Preview")
    person.sees("ends before", person.dialog)
    person.fill(Offsets="3-5")
    person.click("Preview")
    person.sees(f"chronik group cancel --topic={topic} --partition=0 --offsets=3-5 {queue.group}", person.dialog)
    person.check_page()
    person.click("Cancel these records")
    expect(cells.nth(-3)).to_have_text("4")

    preview = lambda: Api(node).ask("POST", f"groups/{queue.group}/redrive?dry_run=true", {"to": topic})["items"]
    wait_until("the dead letter", PATIENCE_S, preview)
    person.click("Redrive dead letters")
    person.click("Preview")
    person.sees("This copies 1 record to", person.dialog)
    person.click("Redrive")
    person.sees(f"Copied 1 record to {topic}")
    assert member.take() == [(8, 8, 1)]
    person.check_both_widths()


def with_dead_letters(server: ChronikBroker, topic: str, settings: dict[str, object]) -> Queue:
    queue = Queue(server.bootstrap, topic)
    run(queue, "topic", "create", f"dlq.{topic}", "--config", TAKES_DEAD_LETTERS)
    queue.configure({DEAD_LETTER_TOPIC: f"dlq.{topic}"} | settings)
    return queue


def test_a_person_finds_waiting_records_and_dead_letters_by_key_and_acts_on_a_row(
    server: ChronikBroker, topic: str, visit
):
    queue, keys = with_dead_letters(server, topic, {DELAY: 0}), [f"{it}{n}" for it in ("dead", "later") for n in "abc"]
    schedule(queue, [now_ms() - MINUTE_MS] * 3 + [now_ms() + 50 * MINUTE_MS] * 3, [it.encode() for it in keys])
    member = Member(queue)
    member.take()
    assert member.acknowledge((0, 2, REJECT)) == 0
    wait_figures(queue, lag=0, waiting=3)
    person = visit(server, f"groups/{queue.group}")
    letters, waiting = person.rows("Dead letters"), person.rows("Waiting records")
    for rows, own in ((letters, keys[:3]), (waiting, keys[3:])):
        expect(rows).to_have_text([re.compile(rf"\d\d:\d\dZ{it}") for it in own])
    person.check_both_widths()
    for row, verb, rows, left in (
        (f"Cancel {topic} 0:4", "Cancel these records", waiting, ["latera", "laterc"]),
        (f"Redrive {topic} 0:1", "Redrive", letters, ["deada", "deadc"]),
    ):
        for button in (row, "Preview", verb):
            person.click(button)
        expect(rows).to_have_text([re.compile(it) for it in left])
    for button in ("Redrive dead letters", "Preview", "Redrive"):
        person.click(button)
    person.sees("None waits for a redrive")
    assert [it["key"] for it in read_all(queue, topic)[6:]] == ["deadb", "deada", "deadc"]


def test_the_records_of_dead_letters_are_read_together(server: ChronikBroker, topic: str):
    """Each of 60 partitions has one job, and each partition of the dead letters names one. The first is gone."""
    queue, producer = Queue(server.bootstrap, topic, 60), Producer({"bootstrap.servers": server.bootstrap})
    run(queue, "topic", "create", f"dlq.{topic}", "--partitions", 60, "--config", TAKES_DEAD_LETTERS)
    queue.configure({DEAD_LETTER_TOPIC: f"dlq.{topic}"})
    run(queue, "group", "reset-offsets", queue.group, "--share", "--topic", topic, "--to-earliest", "--execute")
    for index in range(60):
        place = {"group": queue.group, "topic": topic, "partition": index, "offset": 0 if index else 7}
        headers = {f"__dlq.errors.{key}": str(value) for key, value in place.items()}
        producer.produce(topic, key=f"job-{index}", partition=index)
        producer.produce(f"dlq.{topic}", partition=index, headers=headers)
    assert producer.flush(PATIENCE_S) == 0
    with requests_to(server) as requests:
        items = Api(server).ask("POST", f"groups/{queue.group}/dead-letters", {})["items"]
    found = sorted((it["partition"], it["key"], it["missing"]) for it in items)
    assert found == [(0, None, True)] + [(index, f"job-{index}", False) for index in range(1, 60)]
    assert 2 <= requests["Fetch"] <= 6


def test_a_person_runs_a_waiting_job_now_and_cancels_by_key(server: ChronikBroker, topic: str, visit):
    queue = Queue(server.bootstrap, topic, settings={DELAY: 0, "chronik.share.order": "key"})
    schedule(queue, [now_ms() + 50 * MINUTE_MS] * 4, [b"ada", b"bob", b"cat", b"bob"])
    member = Member(queue)
    member.fetch()
    wait_figures(queue, waiting=4)
    person = visit(server, f"groups/{queue.group}")
    for button in (f"Run now {topic} 0:2", "Preview", "Run these records now"):
        person.click(button)
    person.sees("1 record: due now.")
    assert member.take() == [(2, 2, 1)]
    person.click("Cancel records")
    person.dialog.get_by_label("Select by").select_option("key")
    person.dialog.get_by_role("textbox", name="Key").fill("bob")
    person.click("Preview")
    person.sees("2 records: would be cancelled.", person.dialog)
    person.check_page()
    person.click("Cancel these records")
    expect(person.rows("Waiting records")).to_have_text([re.compile("ada")])
    person.check_both_widths()
    Api(server).ask("PATCH", f"topics/{topic}", {"partitions": 2}, status=409)


def test_each_dead_letter_goes_back_to_its_own_topic(server: ChronikBroker, topic: str):
    queue, sms = with_dead_letters(server, topic, {"errors.deadletterqueue.copy.record.enable": "true"}), f"{topic}-sms"
    run(queue, "topic", "create", sms, "--partitions", 3)
    run(queue, "produce", topic, "gone", "mail")
    run(queue, "produce", sms, "--partition", 2, "--key", "k", "text")
    for name, count in ((topic, 2), (sms, 1)):
        run(queue, "consume", name, "--group", queue.group, "--share", "-n", count, "--acknowledge", "reject")
    wait_until("three dead letters", PATIENCE_S, lambda: len(read_all(queue, f"dlq.{topic}")) == 3)
    run(queue, "topic", "delete-records", topic, "--before", 1, "--yes")
    redrive = lambda **body: Api(server).ask("POST", f"groups/{queue.group}/redrive", body)["items"]
    counts = lambda **body: [(it["topic"], it["originals"], it["copies"], it["later"]) for it in redrive(**body)]
    # Anybody could have written that copy, so its topic has to be named.
    assert counts() == [(topic, 1, 0, 1), (sms, 1, 0, 0)]
    assert counts(topic=sms, to=sms) == []
    assert counts(topic=topic, to=topic) == [(topic, 0, 1, 0)] and counts() == []
    assert [it["value"] for it in read_all(queue, topic)] == ["mail", "mail", "gone"]
    assert [(it["partition"], it["value"]) for it in read_all(queue, sms)] == [(2, "text")] * 2


def test_the_preview_of_a_reset_counts_what_runs_again_and_what_is_dropped(server: ChronikBroker, topic: str):
    """Of 14 records, ten are finished, one is cancelled, and three wait. The first of those pins the start offset."""
    queue, api = Queue(server.bootstrap, topic, settings={DELAY: 0}), Api(server)
    due, later = now_ms() - MINUTE_MS, now_ms() + 50 * MINUTE_MS
    schedule(queue, [due] * 4 + [later] + [due] * 6 + [later] * 3)
    run(queue, "consume", topic, "--group", queue.group, "--share", "--count", "10")
    api.ask("POST", f"groups/{queue.group}/cancel", {"topic": topic, "partition": 0, "offsets": "13"})
    wait_figures(queue, lag=0, waiting=3)
    for to, expected in (("earliest", [11, 0, 14]), ("latest", [0, 3, 0])):
        seen = api.ask("POST", f"groups/{queue.group}/reset?dry_run", {"to": to})
        assert [seen.get(f"records_{it}") for it in ("again", "skipped", "to_read")] == expected


def test_clients_show_their_software_and_what_they_push(servers: Cluster, topic: str, visit):
    queue, api = Queue(servers.bootstrap, topic), Api(servers.nodes[0])
    person = visit(servers.nodes[0])
    person.follow("Clients")
    person.sees("chronik config set --client-metrics")
    with connect(servers.nodes[-1].port) as line:
        line.ask("GetTelemetrySubscriptions")
        person.sees("queues unknownunknownUser:ANONYMOUS127.0.0.1", person.rows("Clients"))

    settings = [{"name": "metrics", "value": "*"}, {"name": "interval.ms", "value": "2000"}]
    subscription = {"resourceType": CLIENT_METRICS, "resourceName": "all", "configs": settings}
    queue.ask("IncrementalAlterConfigs", resources=[subscription])
    wait_until("every node", PATIENCE_S, lambda: all(Api(it).get("clients")["subscriptions"] for it in servers.nodes))
    producer = Producer({"bootstrap.servers": servers.bootstrap, "client.id": MARKUP})
    producer.produce(topic, b"value")
    assert producer.flush(PATIENCE_S) == 0
    person.sees("Subscriptions: all")
    person.sees(" ms", person.rows("Clients").filter(has_text="confluent-kafka-python"))
    person.check_both_widths()
    (client,) = api.get("clients?q=CONFLUENT")["items"]
    assert api.get(f"clients/{client['instance']}?q=latency")["total"] > 0
    api.ask("GET", "clients/nobody", status=404)
    person.follow(MARKUP)
    person.page.get_by_label("Filter metrics").fill("creation_total")
    expect(person.rows("Metrics")).to_have_count(1)
    person.sees("producer_connection_creation_total")
    person.check_page()
    person.page.set_viewport_size(PHONE)
    person.check_page()

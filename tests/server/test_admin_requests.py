"""Administrative commands send no request for each topic, group, user or quota."""

import json
from collections import Counter
from typing import Any

import pytest
from confluent_kafka import TopicPartition

from support.admin import commit, own_settings
from support.clusters import Cluster
from support.commands import command, json_of, output_of
from support.harness import ChronikBroker
from support.meter import Meter
from support.metrics import requests_to
from support.producing import new_producer

pytestmark = pytest.mark.chronik_only

SIZES = (24, 240)
ALTER_USER_SCRAM_CREDENTIALS = 51


def names(prefix: str, count: int) -> list[str]:
    return [f"{prefix}{it:04}" for it in range(count)]


def apply(at: str, file: dict[str, Any], *options: str, status: int = 0) -> Any:
    """Its report, or else its error."""
    done = command(at, "apply", "-", "--json", *options, input=json.dumps(file), status=status)
    return json.loads(done.stdout) if done.stdout else done.stderr


def topics_file(topics: list[str], **fields: object) -> dict[str, Any]:
    return {"topics": [{"name": it, **fields} for it in topics]}


def fill(at: str, topics: list[str]) -> None:
    """The topic at place N gets N % 3 records."""
    producer = new_producer(at)
    for place, topic in enumerate(topics):
        for _ in range(place % 3):
            producer.produce(topic, b"v", b"k", partition=0)
    assert producer.flush(30) == 0


def life_of_topics(broker: ChronikBroker, size: int) -> dict[str, Counter[str]]:
    at, topics, groups, counts = broker.bootstrap, names("t", size), names("g", size), {}
    with_records = size - len(topics[::3])

    def run(step: str, file: dict[str, Any], *options: str, status: int = 0) -> Any:
        with requests_to(broker) as counts[step]:
            return apply(at, file, *options, status=status)

    def ask(*words: str) -> Any:
        with requests_to(broker) as counts[" ".join(it for it in words if it not in topics + groups)]:
            return json_of(at, *words)

    compact = {"cleanup.policy": "compact,delete"}
    assert len(run("create", topics_file(topics, partitions=1, config=compact))["changes"]) == size
    fill(at, topics)
    # The first commit waits for the topic of offsets.
    commit(at, groups[0], [TopicPartition(topics[0], 0, 0)])
    for group, topic in zip(groups[1:], topics[1:], strict=True):
        output_of(at, "group", "reset-offsets", group, f"--topic={topic}", "--to-earliest", "--execute")
    shorter = topics_file(topics, config={"retention.ms": 3_600_000})
    assert "the 2 records of t0002 expire after 1 h" in run("guard", shorter, status=3)
    effects = run("forecast", shorter, "--dry-run", status=3)["effects"]
    for place, effect in enumerate(effects):
        unread = f"  group {groups[place]} has not read {place % 3} of these records"
        assert [it for it in effect["lines"] if "has not read" in it] == [unread][: place % 3], effect
    assert [it["topic"] for it in effects] == topics
    assert len(run("alter", topics_file(topics, config={"retention.ms": -1}))["changes"]) == size
    assert own_settings(at, topics[-1]) == compact | {"retention.ms": "-1"}
    assert f"and {with_records - 10} more" in run("guard growth", topics_file(topics, partitions=2), status=3)
    run("grow", topics_file(topics, partitions=2), "--yes")
    ends = [[it["end"] for it in topic["partitions"]] for topic in ask("topic", "describe", *topics)]
    assert ends == [[place % 3, 0] for place in range(size)]
    ask("topic", "delete", "--dry-run", *topics)
    effects = run("forecast deletion", {"topics": []}, "--delete-unlisted=topics", "--dry-run", status=3)["effects"]
    assert [it["lines"][0].split()[0] for it in effects] == [str(place % 3) for place in range(size)]
    assert len(ask("group", "delete", "--dry-run", *groups)) == size
    assert [it["result"] for it in ask("group", "delete", *groups)] == ["deleted"] * size
    assert len(run("delete", {"topics": []}, "--delete-unlisted=topics", "--yes")["changes"]) == size
    return counts


def assert_no_growth(small: dict[str, Counter[str]], large: dict[str, Counter[str]]) -> None:
    totals = {step: (small[step].total(), large[step].total()) for step in small}
    print(totals)
    # The offsets of 100 groups share a request, and a dry run reads them twice.
    grown = {step: (small[step], large[step]) for step, (few, many) in totals.items() if many > few + 4}
    assert not grown


def test_ten_times_the_topics_take_no_more_requests(start_broker) -> None:
    assert_no_growth(*(life_of_topics(start_broker(), size) for size in SIZES))


def test_ten_times_the_users_quotas_and_groups_take_no_more_requests(start_broker, monkeypatch) -> None:
    monkeypatch.setenv("SECRET", "s3cret")

    def life(size: int) -> dict[str, Counter[str]]:
        broker, users, counts = start_broker(), names("u", size), {}
        mechanisms = {"SCRAM-SHA-256": 4096, "SCRAM-SHA-512": 4096}
        file = {
            "users": [{"name": it, "password-env": "SECRET", "mechanisms": mechanisms} for it in users],
            "quotas": [{"user": it, "producer_byte_rate": 1000 + place} for place, it in enumerate(users)],
            "groups": [{"name": it, "config": {"share.auto.offset.reset": "earliest"}} for it in users],
        }
        with requests_to(broker) as counts["create"]:
            apply(broker.bootstrap, file)
        exported = json_of(broker.bootstrap, "export", "--only=users,quotas,groups")
        assert exported == file | {"users": [{"name": it, "mechanisms": mechanisms} for it in users]}
        # One run sets a quota of each user, and removes another.
        other = {"quotas": [{"user": it, "consumer_byte_rate": 5} for it in users]}
        with requests_to(broker) as counts["replace"]:
            apply(broker.bootstrap, other, "--prune")
        assert json_of(broker.bootstrap, "export", "--only=quotas") == other
        empty: dict[str, Any] = {kind: [] for kind in file}
        with requests_to(broker) as counts["delete"]:
            apply(broker.bootstrap, empty, "--delete-unlisted=users,quotas,groups")
        assert json_of(broker.bootstrap, "export", "--only=users,quotas,groups") == empty
        return counts

    assert_no_growth(*map(life, SIZES))


@pytest.mark.parametrize("answered", [0, 1])
def test_apply_names_the_users_of_a_run_that_has_lost_its_connection(new_broker, monkeypatch, answered: int) -> None:
    monkeypatch.setenv("SECRET", "s3cret")
    broker, users, answers = new_broker(), names("u", 3), iter(range(9))
    file = {"users": [{"name": it, "password-env": "SECRET"} for it in users]}
    with Meter(broker) as meter:
        broker.start()
        meter.loses = lambda _broker, key: key == ALTER_USER_SCRAM_CREDENTIALS and next(answers) == answered
        said = command(meter.bootstrap, "apply", "-", input=json.dumps(file), status=1).stderr
        assert f"may lack a mechanism: {', '.join(users)}." in said
        advice = said.partition("exists with: ")[2].splitlines()[0]
        for user in users:
            output_of(meter.bootstrap, *advice.replace("USER", user).split(), input="s3cret\n")
        both = {"SCRAM-SHA-256": 8192, "SCRAM-SHA-512": 8192}
        exported = json_of(meter.bootstrap, "export", "--only=users")
        assert exported == {"users": [{"name": it, "mechanisms": both} for it in users]}
        assert apply(meter.bootstrap, file)["changes"] == []


def test_each_refusal_of_a_request_names_its_own_line(start_broker) -> None:
    at, topics = start_broker().bootstrap, names("t", 600)
    wrong = {7: "config: {cleanup.policy: shred}", 499: "replicas: 9", 500: "config: {segment.bytes: 1}"}
    lines = [f"- {{name: {it}, {wrong.get(place, 'partitions: 1')}}}" for place, it in enumerate(topics)]
    said = command(at, "apply", "-", input="\n".join(["topics:", *lines]), status=2).stderr.splitlines()
    assert len(said) == len(wrong), said
    for line, place in zip(said, wrong, strict=True):
        assert f":{place + 2}: cannot create topic {topics[place]}" in line
    assert json_of(at, "topic", "list") == []


def test_topics_with_too_many_partitions_for_one_request_take_several(start_broker) -> None:
    at = start_broker({"num.partitions": "1000"}).bootstrap
    assert len(apply(at, topics_file(names("t", 101)), "--dry-run", status=3)["changes"]) == 101


def test_apply_waits_for_a_quota_of_new_partitions(start_broker) -> None:
    at, topics = start_broker({"controller.quota.window.num": "1"}).bootstrap, names("t", 60)
    output_of(at, "quota", "set", "--client-id=chronik-cli", "controller_mutation_rate=30")
    assert len(apply(at, topics_file(topics))["changes"]) == len(topics)
    assert len(json_of(at, "topic", "list")) == len(topics)


def test_a_plan_adds_up_what_all_leaders_say_of_each_topic(cluster: Cluster) -> None:
    at, topics = cluster.start().bootstrap, names("t", 6)
    apply(at, topics_file(topics, partitions=2))
    fill(at, topics)
    settings = [{"cleanup.policy": "compact"}, {"min.insync.replicas": "1"}] * 3
    file = {"topics": [{"name": name, "config": it} for name, it in zip(topics, settings, strict=True)]}
    with requests_to(*cluster.nodes) as got:
        effects = apply(at, file, "--dry-run", status=3)["effects"]
    for effect, setting in zip(effects, settings, strict=True):
        words = ("config", "set", f"--topic={effect['topic']}", *map("=".join, setting.items()), "--dry-run")
        assert effect["lines"] == json_of(at, *words)["lines"]
    assert got["IncrementalAlterConfigs"] == 1

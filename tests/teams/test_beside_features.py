"""Teams beside queues, Kafka Streams, tiered storage, new tokens and the schema registry, and slips in their files."""

import json

import pytest

from schemas.registries import Registry
from security.acls import TOPIC_REFUSED, plain_users
from security.logins import BEARER, PLAIN, Issuer, sasl_listener
from support import wire
from support.commands import command, json_of
from support.deadline import watch
from support.harness import SMALL, ChronikBroker
from support.metrics import scrape
from support.producing import deliver
from support.serving import scratch, serve
from teams.shared import MIB, POLICY_VIOLATION, SETTINGS, USERS, Shared, team

pytestmark = pytest.mark.chronik_only


def test_a_team_owns_the_dead_letters_of_its_queues(request: pytest.FixtureRequest):
    shared = Shared.of_one(request, {"share.coordinator.state.topic.num.partitions": "1"})
    limited = team("ads", limits={"partitions": 2, "bytes": "100K"}, bounds={"retention.ms": "..14d"})
    shared.apply(teams=[limited, team("pay")])

    shared.run("queue", "create", "ads.mails", user="ads")
    shared.run("produce", "ads.mails", "job", user="ads")
    shared.run("consume", "ads.mails", "--share", "-g", "ads.mails", "--acknowledge", "reject", "-n", 1, user="ads")
    assert "job" in shared.run("consume", "dlq.ads.mails", "-b", "-n", 1, user="ads").stdout
    shared.run("group", "redrive", "ads.mails", user="ads")

    assert shared.create("pay", "dlq.ads.x") == shared.create("ads", "dlq.pay.x") == TOPIC_REFUSED
    assert shared.create("ads", "dlq.ads.x") == POLICY_VIOLATION
    assert shared.alter("ads", "dlq.ads.mails", "retention.ms", "-1") == POLICY_VIOLATION
    producer = shared.producer("ads", **{"batch.size": 50_000})
    assert set(deliver(producer, "dlq.ads.mails", [bytes(10_000)] * 40)) == {0, POLICY_VIOLATION}
    watch("the count", lambda: shared.use_of("ads", "bytes"), lambda it: it > 100_000)
    assert "see team list" in shared.run("produce", "ads.new", "x", user="ads", status=1).stderr


def test_a_bound_of_retention_admits_repartition_topics_if_the_team_may_compact(request: pytest.FixtureRequest):
    shared, bounds = Shared.of_one(request), {"retention.ms": "..14d"}
    shared.apply(teams=[team("ads", bounds=bounds), team("pay", bounds=bounds | {"cleanup.policy": "delete"})])
    as_streams = lambda user, name: shared.create(user, name, retention_ms=-1, cleanup_policy="delete")

    assert as_streams("ads", "ads.app-words-repartition") == 0
    assert as_streams("ads", "ads.words") == as_streams("pay", "pay.app-words-repartition") == POLICY_VIOLATION
    assert "allows no" not in shared.run("doctor", status=None).stdout


def test_a_local_retention_that_follows_the_whole_is_held_to_its_bound(request: pytest.FixtureRequest):
    shared = Shared.of_one(request)
    shared.apply(teams=[team("ads", bounds={"local.retention.ms": "1h..14d"})])

    assert (shared.create("ads", "ads.t", retention_ms=1_000), shared.create("ads", "ads.t")) == (POLICY_VIOLATION, 0)
    assert shared.alter("ads", "ads.t", "retention.ms", "-1") == POLICY_VIOLATION
    assert shared.alter("ads", "ads.t", "local.retention.ms", "3600000") == 0
    assert shared.alter("ads", "ads.t", "retention.ms", "-1") == 0
    assert shared.alter("ads", "ads.t", "local.retention.ms", "-2") == POLICY_VIOLATION


def test_a_connection_follows_its_new_token_to_another_team(request: pytest.FixtureRequest):
    issuer, node = Issuer(scratch(request)), ChronikBroker(scratch(request), dict(SETTINGS))
    node.properties |= sasl_listener(node, PLAIN, BEARER) | plain_users("CLIENTS", USERS) | issuer.properties()
    node.properties["listener.name.clients.sasl.enabled.mechanisms"] = f"{PLAIN},{BEARER}"
    shared = Shared(request, [serve(request, node)])
    shared.apply(teams=[team(it, users=[f"Group:{it}"], limits={"connections": 1}) for it in ("old", "new")])
    (connection,) = shared.connect(issuer.login("zoe", groups=["old"]), 1)

    assert issuer.login("zoe", groups=["new"]).on(connection).code == 0
    connection.call(wire.API_VERSIONS, 0)

    assert [len(shared.connect(issuer.login(f"of-{it}", groups=[it]), 1)) for it in ("old", "new")] == [1, 0]
    assert scrape(node)['chronik_user_connections{user="zoe",team="new"}'] == 1


def test_a_full_registry_refuses_only_the_prefix_that_fills_it(request: pytest.FixtureRequest):
    node = ChronikBroker(scratch(request), SMALL | {"chronik.memory.bytes": str(32 * MIB)})
    registry = Registry(node)
    serve(request, node)

    def register(subject: str, size: int) -> int:
        schema = {"type": "record", "name": "R", "doc": subject.ljust(size), "fields": []}
        return registry.ask(f"POST /subjects/{subject}/versions", {"schema": json.dumps(schema)})[0]

    for size in (1_000_000, 100_000):
        assert 422 in (register(f"ads.{size}-{number}", size) for number in range(12))
    assert (register("pay.t-value", 100_000), register("ads.t-value", 100_000)) == (200, 422)
    assert 422 in (register(f"other{number}.t-value", 300_000) for number in range(4))


def test_a_slip_in_an_entry_is_refused_and_usual_spellings_are_read(start_broker):
    brokers = start_broker(SMALL).bootstrap
    apply = lambda *entries: command(brokers, "apply", "-", input="teams:\n" + "".join(f"- {it}\n" for it in entries))
    entry = "name: ads\n  prefix: ads.\n  "
    for entries, words in [
        ([entry + "users: ann, bob"], "[ann, bob]"),
        ([entry + "users: [CN=ann,O=x]"], "in quotes"),
        ([entry + "limits: {bytes: 50GB}"], "50G is 50 GiB"),
        ([entry, "{name: other, prefix: ads_}"], "overlaps"),
        (["{name: other, prefix: dlq.}"], "dead letters"),
    ]:
        done = apply(*entries)
        assert done.returncode == 2 and words in done.stderr, done

    users = ["CN=ann,O=x", "User:Doe, Jo", "User:O=x"]
    done = apply(entry + f"users: {json.dumps(users)}\n  limits: {{bytes: 2Gi}}\n  bounds: {{segment.bytes: 1MiB..}}")
    assert done.returncode == 0, done
    (read,) = json_of(brokers, "export", "--only", "teams")["teams"]
    assert (read["users"], read["limits"]) == (users, {"bytes": str(2 << 30)})
    assert read["bounds"] == {"segment.bytes": f"{MIB}.."}

"""The brokers hold a team to its limits and bounds, and refuse no other."""

import itertools
import json
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import NewPartitions

from security.acls import plain_users
from security.logins import BEARER, PLAIN, Issuer, sasl_listener
from support.admin import error_code
from support.codes import final_code
from support.deadline import PATIENCE_S, Deadline, wait_until, watch
from support.harness import ChronikBroker
from support.metrics import scrape
from support.producing import deliver
from support.reading import messages, without_errors
from support.serving import scratch, serve
from teams.shared import MIB, POLICY_VIOLATION, SETTINGS, USERS, Shared, commit_frame, login, team

pytestmark = pytest.mark.chronik_only

NOT_COORDINATOR = 16
TINY_BATCHES = 27_000 if os.environ.get("CHRONIK_PROFILE") == "full" else 2_000


@pytest.mark.gate
def test_a_team_is_held_to_its_partitions_and_bounds(request: pytest.FixtureRequest):
    shared = Shared.of_one(request, {"log.retention.hours": "48"})
    assert shared.create("root", "ads.old", flush_messages=9) == 0
    bounds = {"partitions": "..6", "flush.messages": 1, "segment.bytes": "1M..", "retention.ms": "1h..1d"}
    shared.apply(teams=[team("ads", limits={"partitions": 10}, bounds=bounds), team("pay")])
    create = lambda name, *words, **config: shared.create("ads", name, *words, **({"retention_ms": 3_600_000} | config))

    assert create("ads.a", 5_000) == create("ads.a", 7) == POLICY_VIOLATION
    assert create("ads.a", flush_messages=100_000) == create("ads.a", segment_bytes=1_024) == POLICY_VIOLATION
    assert create("ads.a", retention_ms=-1) == POLICY_VIOLATION
    # The default of the brokers is beyond the bound.
    assert "retention.ms=172800000" in shared.run("topic", "create", "ads.a", user="ads", status=1).stderr
    assert shared.run("produce", "ads.auto", "x", user="ads", status=None).returncode != 0
    assert (create("ads.a", 5), create("ads.b", 5), create("ads.b", 3)) == (0, POLICY_VIOLATION, 0)
    grow = lambda total: error_code(shared.admins["ads"].create_partitions([NewPartitions("ads.b", total)])["ads.b"])
    assert (grow(5), grow(4)) == (POLICY_VIOLATION, None)
    assert shared.create("root", "ads.c", retention_ms=3_600_000) == POLICY_VIOLATION
    assert shared.alter("ads", "ads.a", "flush.messages", "2") == POLICY_VIOLATION
    assert shared.alter("ads", "ads.a", "retention.ms", None) == POLICY_VIOLATION
    assert shared.alter("ads", "ads.old", "retention.ms", "3600000") == 0
    assert shared.create("pay", "pay.a", 20, flush_messages=9) == 0

    doctor = shared.run("doctor", status=None).stdout
    assert "team ads has 10 of 10 partitions, so" in doctor and "topic ads.old: team ads allows no flush" in doctor
    series = scrape(shared.nodes[0])
    assert series['chronik_team_used{team="pay",resource="partitions"}'] == 20
    assert series['chronik_team_limit{team="ads",resource="partitions"}'] == 10
    shared.run("topic", "delete", "ads.a", user="ads")
    assert create("ads.c", 5) == 0


def test_at_its_bytes_a_team_reads_commits_and_deletes_and_loses_no_record(request: pytest.FixtureRequest):
    shared = Shared.of_one(request)
    shared.apply(
        teams=[team("ads", limits={"bytes": "2M"}), team("pay")], topics=[{"name": "ads.t"}, {"name": "pay.t"}]
    )
    producer, stored = shared.producer("ads", **{"batch.size": 50_000}), list[bytes]()
    # The other one is of the team's admin client.
    shared.wait_for_use("ads", "connections", 2)

    def write(values: list[bytes]) -> set[int]:
        codes = set()

        def note(error, message) -> None:
            codes.add(error.code() if error else 0)
            stored.extend([] if error else [message.value()])

        for value in values:
            producer.produce("ads.t", value, on_delivery=note)
        assert producer.flush(PATIENCE_S) == 0
        return codes

    reader = shared.config("ads") | {"group.id": "ads.g"}
    read = lambda: [it.value() for it in messages("", [TopicPartition("ads.t", 0, -2)], **reader)]
    assert write([b"%010000d" % number for number in range(400)]) == {0, POLICY_VIOLATION}
    used = watch("the count", lambda: shared.use_of("ads", "bytes"), lambda it: it >= 2 * MIB)
    assert used < 2 * MIB + 200_000 and read() == stored
    assert "limit of bytes" in shared.run("produce", "ads.t", "x", user="ads", status=1).stderr
    assert deliver(shared.producer("pay"), "pay.t", [bytes(10_000)] * 400) == [0] * 400
    assert shared.commit("ads", "ads.g", "ads.t") == 0

    # The limit outlasts a restart.
    shared.nodes[0].restart()
    watch("the count", lambda: shared.use_of("ads", "bytes"), lambda it: it >= 2 * MIB)
    assert write([b"refused"]) == {POLICY_VIOLATION}
    shared.run("topic", "delete-records", "ads.t", "--before", "latest", "--yes", user="ads")
    stored.clear()
    assert final_code(lambda: max(write([b"again"])), PATIENCE_S, {POLICY_VIOLATION}) == 0
    assert read() == stored == [b"again"]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_at_its_groups_a_team_commits_and_gets_no_new_one(request: pytest.FixtureRequest, protocol: str):
    shared = Shared.of_one(request, {"offsets.topic.num.partitions": "1"})
    shared.apply(teams=[team("ads", limits={"groups": 20}), team("pay")], topics=[{"name": "ads.t"}, {"name": "pay.t"}])
    assert shared.commit("ads", "ads.first", "ads.t") == 0
    shared.wait_for_use("ads", "groups", 1)

    codes = shared.commit_many("ads", [f"ads.job-{number}" for number in range(100)], "ads.t")

    assert codes == [0] * 19 + [POLICY_VIOLATION] * 81
    consumer = shared.consumer("ads", "ads.new", **{"group.protocol": protocol})
    consumer.subscribe(["ads.t"])
    told = consumer.poll(PATIENCE_S)
    assert told is not None and "Policy violation" in str(told.error())
    assert shared.commit("ads", "ads.first", "ads.t") == shared.commit("pay", "pay.new", "pay.t") == 0
    shared.run("group", "delete", "ads.job-0", "ads.job-1", user="ads")
    assert final_code(lambda: shared.commit("ads", "ads.next", "ads.t"), PATIENCE_S, {POLICY_VIOLATION}) == 0


def test_the_users_and_groups_of_a_team_share_its_connections(request: pytest.FixtureRequest):
    issuer, node = Issuer(scratch(request)), ChronikBroker(scratch(request), dict(SETTINGS))
    node.properties |= sasl_listener(node, PLAIN, BEARER) | plain_users("CLIENTS", USERS) | issuer.properties()
    node.properties["super.users"] += ";Group:operators"
    node.properties["listener.name.clients.sasl.enabled.mechanisms"] = f"{PLAIN},{BEARER}"
    shared = Shared(request, [serve(request, node)])
    shared.admins.clear()
    older = shared.connect(login("ads"), 2)
    shared.apply(teams=[team("ads", users=["ads", "Group:sellers"], limits={"connections": 5}), team("pay")])
    shared.wait_for_use("ads", "connections", 2)

    seller = issuer.login("ann", groups=["sellers"])
    assert len(shared.connect(seller, 5)) == 3 and not shared.connect(login("ads"), 1)
    assert len(shared.connect(login("pay"), 9)) == len(shared.connect(issuer.login("bob"), 9)) == 9
    node.wait_for_line("WARN", "connection refused", "ann", "team ads has the 5")
    assert scrape(node)['chronik_connections_refused_total{limit="team",user="ann"}'] == 2
    older.pop().close()
    wait_until("a free place", PATIENCE_S, lambda: shared.connect(seller, 1))
    assert len(shared.connect(issuer.login("eve", groups=["sellers", "operators"]), 2)) == 2

    traffic = lambda *more: json.loads(shared.run("user", "traffic", "--over", "1ms", "-o", "json", *more).stdout)
    users, teams = ({it[key]: it for it in traffic(*more)} for key, *more in (["user"], ["team", "--by-team"]))
    assert [users[it]["team"] for it in ("ads", "ann", "bob", "pay")] == ["ads", "ads", None, "pay"]
    assert teams.keys() == {"ads", "pay"} and teams["ads"]["connections"] == 7
    assert teams["ads"]["bytes_in"] == sum(users[it]["bytes_in"] for it in ("ads", "ann", "eve"))
    assert scrape(node)['chronik_user_bytes_in_total{user="ann",team="ads"}'] == users["ann"]["bytes_in"]


def test_a_team_has_topics_without_failover_only_by_its_bounds(request: pytest.FixtureRequest):
    shared = Shared.of_three(request, {})
    shared.apply(teams=[team("ads"), team("pay", bounds={"replicas": "2..3", "min.insync.replicas": "1..3"})])

    assert shared.create("ads", "ads.t", 1, 1) == shared.create("ads", "ads.t", 1, 2) == POLICY_VIOLATION
    assert shared.create("ads", "ads.t", min_insync_replicas=3) == POLICY_VIOLATION
    assert shared.create("ads", "ads.t") == shared.create("ads", "ads.u", 1, 2, min_insync_replicas=1) == 0
    assert shared.alter("ads", "ads.t", "min.insync.replicas", "3") == POLICY_VIOLATION
    assert shared.alter("ads", "ads.u", "min.insync.replicas", None) == POLICY_VIOLATION
    assert shared.create("pay", "pay.t", min_insync_replicas=3) == shared.create("root", "t", 1, 1) == 0
    assert shared.create("pay", "pay.u", min_insync_replicas=1) == 0
    refused = shared.run("topic", "alter", "pay.u", "--replicas", 1, "--accept-fewer-replicas", status=1)
    assert "team pay allows no replicas=1" in refused.stdout + refused.stderr


def test_a_removal_that_breaks_a_bound_is_refused_before_it_changes_anything(request: pytest.FixtureRequest):
    shared = Shared.of_three(request, {})
    shared.apply(teams=[team("pay", bounds={"replicas": 3})], topics=[{"name": "a"}, {"name": "pay.t"}])
    remove = lambda *more, status: shared.run("cluster", "remove", 3, "--accept-fewer-replicas", *more, status=status)
    placed = lambda: [it["replicas"] for it in json.loads(shared.run("cluster", "partitions", "-o", "json").stdout)]
    before = placed()

    for more in (["--dry-run"], []):
        assert "team pay allows no replicas=2" in remove(*more, status=1).stderr

    assert placed() == before and shared.create("pay", "pay.u", 1, 3) == 0
    shared.apply(teams=[team("pay", bounds={"replicas": "2..3"})])
    remove(status=0)
    assert {len(it) for it in placed()} == {2}


def work_until(done: threading.Event, shared: Shared) -> int:
    """Each round of pay has new clients, a new topic and a new group. Returns how many there were."""
    errors = list[object]()
    for number in itertools.count(1):
        topic, group, deadline = f"pay.t{number}", f"pay.g{number}", Deadline(PATIENCE_S)
        assert shared.create("pay", topic) == 0
        producer = shared.producer("pay", error_cb=errors.append, **{"topic.metadata.refresh.fast.interval.ms": 20})
        assert deliver(producer, topic, [bytes(1_000)] * 20) == [0] * 20
        consumer, read = shared.consumer("pay", group, error_cb=errors.append), 0
        consumer.subscribe([topic])
        while read < 20:
            deadline.check(f"the records of {topic}")
            read += len(without_errors(consumer.consume(20, 0.05)))
        assert not any(it.error for it in consumer.commit(asynchronous=False)) and not errors
        consumer.close()
        del producer
        if done.is_set():
            return number
    raise AssertionError


@pytest.mark.slow
def test_one_team_does_its_worst_and_another_sees_no_error(request: pytest.FixtureRequest):
    shared = Shared.of_three(request, {"max.connections": "60", "chronik.memory.state.bytes": str(16 * MIB)})
    limits = {"partitions": 20, "bytes": "24M", "groups": 50, "connections": 30}
    bounds = {"replicas": 3, "min.insync.replicas": 2, "flush.messages": 1}
    shared.apply(teams=[team("ads", limits=limits, bounds=bounds), team("pay")])
    assert shared.create("ads", "ads.t", 3) == shared.create("ads", "ads.tiny", segment_bytes=1_024) == 0
    assert shared.commit("ads", "ads.first", "ads.t") == 0
    tiny, large = shared.producer("ads", **{"batch.num.messages": 1}), shared.producer("ads")
    assert deliver(tiny, "ads.tiny", [b"x"]) == deliver(large, "ads.t", [b"x"]) == [0]

    def make_topics() -> list[int]:
        wishes = [(5_000, 3, {}), (1, 3, {"min_insync_replicas": 3}), (1, 1, {"flush_messages": 100_000}), (1, 1, {})]
        return [shared.create("ads", "ads.more", count, replicas, **config) for count, replicas, config in wishes]

    def fill() -> None:
        spread = [{"value": bytes(10_000), "partition": number % 3} for number in range(100)]
        rounds = (set(deliver(large, "ads.t", spread)) for _ in range(220))
        assert all(
            it <= {0, POLICY_VIOLATION} for it in itertools.takewhile(lambda it: it != {POLICY_VIOLATION}, rounds)
        )

    def connect() -> list[int]:
        return [len(shared.connect(login("ads"), 75, node)) for node in range(3)]

    done = threading.Event()
    with ThreadPoolExecutor() as pool:
        other = pool.submit(work_until, done, shared)
        try:
            segments = pool.submit(deliver, tiny, "ads.tiny", [bytes(600)] * TINY_BATCHES)
            topics, filled = pool.submit(make_topics), pool.submit(fill)
            groups = shared.commit_many("ads", [f"ads.job-{number}" for number in range(6_800)], "ads.t")
            served = connect()
            assert topics.result() == [POLICY_VIOLATION] * 4 and set(segments.result()) <= {0, POLICY_VIOLATION}
            filled.result()
        finally:
            done.set()
        assert other.result() > 0
    # One more round, with ads at all of its limits.
    shared.run("topic", "delete", "pay.t1", user="pay")
    shared.run("group", "delete", "pay.g1", user="pay")
    assert work_until(done, shared) == 1

    assert set(groups) == {0, POLICY_VIOLATION} and all(20 < it <= 30 for it in served)
    assert 50 <= shared.use_of("ads", "groups") <= 64 and 24 * MIB <= shared.use_of("ads", "bytes") < 30 * MIB
    assert shared.use_of("ads", "connections") == 30
    shared.run("cluster", "status", "--safe-to-stop", 1, "--wait", "60s")


def test_a_burst_to_many_partitions_ends_near_the_limit_and_one_below_it_loses_nothing(request: pytest.FixtureRequest):
    shared = Shared.of_three(request, {})
    teams = [team(name, limits={"bytes": "6M"}) for name in ("ads", "pay")]
    shared.apply(teams=teams, topics=[{"name": "ads.t", "partitions": 6}, {"name": "pay.t", "partitions": 2}])
    producer = lambda user, **more: shared.producer(user, **{"batch.size": 21_000, "enable.idempotence": False} | more)
    ads, spread = producer("ads"), [{"value": bytes(10_000), "partition": number % 6} for number in range(1_200)]
    assert set(deliver(ads, "ads.t", spread[:6])) == {0}
    watch("the count", lambda: shared.use_of("ads", "bytes"), lambda it: it > 180_000)

    codes = deliver(ads, "ads.t", spread)

    # A tenth, and a batch for each partition.
    assert set(codes) == {0, POLICY_VIOLATION} and 5.9 * MIB < (6 + codes.count(0)) * 30_000 < 6.6 * MIB + 6 * 63_000
    values, reader = [b"%010000d" % number for number in range(90)], shared.config("pay") | {"group.id": "pay.g"}
    for index, acks in enumerate((0, -1)):
        records = [{"value": it, "partition": index} for it in values]
        pay = producer("pay", acks=acks, retries=0)
        assert set(deliver(pay, "pay.t", records)) == {0}
        read = lambda at=index: [it.value() for it in messages("", [TopicPartition("pay.t", at, -2)], **reader)]
        assert watch("the records", read, lambda it: len(it) >= len(values)) == values


def test_a_burst_of_groups_ends_near_the_limit_and_one_below_it_sees_no_error(request: pytest.FixtureRequest):
    shared = Shared.of_three(request, {})
    teams = [team(name, limits={"groups": 40}) for name in ("ads", "pay")]
    shared.apply(teams=teams, topics=[{"name": "ads.t"}, {"name": "pay.t"}])
    for user in ("ads", "pay"):
        assert shared.commit(user, f"{user}.first", f"{user}.t") == 0
        shared.wait_for_use(user, "groups", 1)

    def burst(user: str, count: int) -> list[int]:
        """To all nodes at once. Returns the codes of the coordinators."""
        frames = b"".join(commit_frame(f"{user}.job-{number}", f"{user}.t") for number in range(count))
        connections = [shared.connect(login(user), 1, node)[0] for node in range(3)]
        for connection in connections:
            connection.sock.sendall(frames)
        codes = [int.from_bytes(it.receive()[1][-2:]) for it in connections for _ in range(count)]
        return [code for code in codes if code != NOT_COORDINATOR]

    codes = burst("ads", 300)

    # A tenth, and three groups for each coordinator.
    assert set(codes) == {0, POLICY_VIOLATION} and 40 <= 1 + codes.count(0) <= 44 + 9
    assert burst("pay", 39) == [0] * 39


def test_a_member_sees_the_use_of_its_own_team(request: pytest.FixtureRequest):
    shared = Shared.of_one(request)
    teams = [team("ads", limits={"partitions": 9}), team("hr")]
    shared.apply(teams=teams, topics=[{"name": "ads.t", "partitions": 2}])

    (own,) = json.loads(shared.run("team", "list", "-o", "json", user="ads").stdout)

    assert (own["name"], own["partitions"]) == ("ads", {"used": 2, "limit": 9})
    for user, words in [("pay", "team list"), ("ads", "cluster status")]:
        assert "AUTHORIZATION_FAILED" in shared.run(*words.split(), user=user, status=1).stderr
    assert len(json.loads(shared.run("team", "list", "-o", "json").stdout)) == 2


def test_the_bytes_of_a_team_count_once_through_a_failover(request: pytest.FixtureRequest):
    shared = Shared.of_three(request, {})
    shared.apply(teams=[team("ads", limits={"bytes": "6M"})], topics=[{"name": "ads.t", "replicas": 3}])
    producer = shared.producer("ads", **{"batch.size": 50_000})
    # Twice as much would be beyond the limit.
    assert set(deliver(producer, "ads.t", [bytes(10_000)] * 150)) == {0}
    watch("the count", lambda: shared.use_of("ads", "bytes"), lambda it: it > 4_500_000)
    leader = producer.list_topics("ads.t", PATIENCE_S).topics["ads.t"].partitions[0].leader

    shared.nodes[leader - 1].kill9()

    until = Deadline(2)
    while not until.expired():
        assert deliver(producer, "ads.t", [b"x"]) == [0]
        time.sleep(0.02)
    assert set(deliver(producer, "ads.t", [bytes(10_000)] * 100)) == {0, POLICY_VIOLATION}
    assert watch("the count", lambda: shared.use_of("ads", "bytes"), lambda it: it >= 6 * MIB) < 7 * MIB


def test_a_node_counts_nothing_until_there_is_a_team(request: pytest.FixtureRequest):
    shared = Shared.of_one(request)
    threads = lambda: [it.read_text().strip() for it in Path(f"/proc/{shared.nodes[0].pid}/task").glob("*/comm")]
    assert shared.create("root", "ads.t") == 0 and "teams" not in threads()
    shared.apply(teams=[team("ads")])
    wait_until("the thread", PATIENCE_S, lambda: "teams" in threads())

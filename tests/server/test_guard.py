"""Commands refuse what destroys as a side effect, and take the safe reading of what they are given."""

import json
from contextlib import closing

import pytest
from confluent_kafka import Consumer

from server.test_everyday_commands import SETTINGS, Shell
from support.batches import now_ms
from support.commands import command
from support.deadline import PATIENCE_S, wait_until
from support.harness import ChronikBroker
from support.metrics import scrape
from support.producing import transactional
from support.serving import scratch, serve

pytestmark = pytest.mark.chronik_only

HOUR_MS = 3_600_000
TEN = "0 1 2 3 4 5 6 7 8 9"
OPEN = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
OPEN |= {"allow.everyone.if.no.acl.found": "true"}


@pytest.fixture(scope="module")
def server(request: pytest.FixtureRequest) -> ChronikBroker:
    return serve(request, ChronikBroker(scratch(request), SETTINGS))


@pytest.fixture
def run(server: ChronikBroker, topic: str) -> Shell:
    return Shell(server, topic)


def aged(*hours: int) -> str:
    return "".join(json.dumps({"value": str(it), "timestamp": now_ms() - it * HOUR_MS}) + "\n" for it in hours)


def value_of(run: Shell, key: str) -> str:
    return run.json(f"config get --topic $T {key}")[0]["value"]


@pytest.mark.gate
def test_a_script_can_not_shorten_the_life_of_records_without_yes(run: Shell):
    run("topic create $T -c retention.ms=1d")
    run("config set --topic $T retention.ms=30d")
    raised = run.json("config history --topic $T")[-1]["change"]
    run(f"produce $T {TEN}")
    for line in [
        "config set --topic $T retention.ms=7",
        "config set --topic $T retention.ms=29d -o json",
        "config set --topic $T retention.bytes=1000000",
        "config set --topic $T cleanup.policy=compact",
        "config delete --topic $T retention.ms",
        f"config revert {raised}",
    ]:
        said = run(line, 3)
        assert f"the 10 records of {run.topic}" in said and "--yes" in said, line
    assert value_of(run, "retention.ms") == str(30 * 24 * HOUR_MS)
    run("config set --topic $T retention.ms=-1")
    run("config set --topic $T retention.ms=1h --yes")
    assert value_of(run, "retention.ms") == str(HOUR_MS)


def test_a_default_of_the_brokers_is_guarded_in_every_unit(start_broker):
    run = Shell(start_broker({"log.retention.ms": str(240 * HOUR_MS)}), "t")
    run("topic create own -c retention.ms=-1")
    run("produce own a")
    run("config set --broker-default log.retention.hours=48")
    run("produce $T a b")
    for change in ("--broker-default log.retention.hours=47", "--broker 1 log.retention.ms=1h"):
        said = run(f"config set {change}", 3)
        assert "the 2 records of t expire" in said and "of own" not in said
    run("config delete --broker-default log.retention.hours")
    run("config set --broker-default log.retention.minutes=20000")
    assert "after 10 days" in run("config delete --broker-default log.retention.minutes", 3)


def test_a_preview_looks_ahead(run: Shell):
    run("produce $T -f json", given=aged(6, 5, 4, 3, 2, 1))
    run("group reset-offsets $T --topic $T --to-offset 2 --execute")
    forecast = run.json("config set --topic $T retention.ms=66m --dry-run")
    assert (forecast["loses_records"], forecast["effect"]["deleted_records"]) == (True, 0)
    assert forecast["expiring_records"] == 6
    assert 0 < forecast["expiring_by_ms"] - now_ms() <= HOUR_MS // 10
    assert forecast["unread"]["groups"] == [{"group": run.topic, "records": 4}]
    assert "expire after 1.1 hours instead of 7 days, the last in " in forecast["lines"][1]
    assert not run.json("config set --topic $T retention.ms=8d --dry-run")["loses_records"]


def test_records_that_have_expired_are_written(run: Shell):
    run("produce $T -f json", given=aged(1, 8 * 24, 2))
    assert run.values() == "11922"


def test_records_that_could_expire_at_once_below_feature_version_4_are_not_written(start_broker):
    run = Shell(start_broker(SETTINGS | {"chronik.version.initial": "3"}), "t")
    said = run("produce $T -f json", 3, given=aged(1, 8 * 24, 2))
    assert "line 2 and later ones were not written" in said and "--new-timestamps" in said
    assert run.values() == "1"
    run("produce $T -f json --new-timestamps", given=aged(200))
    run("produce $T -f json --yes", given=aged(300))
    assert run.values() == "1200300"


def test_a_compacted_topic_with_records_gets_partitions_only_with_yes(run: Shell):
    run("topic create $T -c cleanup.policy=compact")
    run("topic alter $T --partitions 2")
    run("produce $T -K = a=1")
    assert "tombstone" in run("topic alter $T --partitions 3", 3)
    assert "tombstone" in run("apply -", 3, given=f"topics: {{name: {run.topic}, partitions: 3}}")
    assert len(run.json("topic describe $T")[0]["partitions"]) == 2
    run("topic alter $T --partitions 3 --yes")


def test_consume_leaves_out_aborted_records(run: Shell):
    run("topic create $T")
    producer = transactional(run.at, run.topic)
    for value, end in (("a", producer.abort_transaction), ("b", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce(run.topic, value)
        assert producer.flush(PATIENCE_S) == 0
        end(PATIENCE_S)
    assert run("consume $T -b -n 1 -f value") == "b\n"
    assert run.values("-b --isolation-level read_uncommitted") == "ab"


@pytest.mark.parametrize("line", ["search t x", "sql select", "table export t out"])
@pytest.mark.parametrize("option", ["--since", "--until"])
def test_a_small_number_is_no_time(run: Shell, line: str, option: str):
    assert '"30" is no time' in command(run.at, *line.split(), option, "30", status=2).stderr


def lags(run: Shell, server: ChronikBroker) -> list:
    """In the list, in the description, and in the metrics."""
    (listed,) = run.json("group list --topic $T")
    series = f'chronik_group_topic_lag_records{{group="{run.topic}",topic="{run.topic}"}}'
    return [listed["lag"], run.json("group describe $T")[0]["lag"], scrape(server).get(series)]


@pytest.mark.parametrize("kind", ["", "--share"])
def test_deleted_records_are_no_lag_and_are_named(run: Shell, server: ChronikBroker, kind: str):
    run(f"produce $T {TEN}")
    run(f"group reset-offsets $T {kind} --topic $T --to-offset 1 --execute")
    run("topic delete-records $T --before 7")
    assert lags(run, server) == [3, 3, 3]
    assert run.json("group list --topic $T")[0]["deleted_unread"] == 6
    assert "6 records were deleted unread" in run("group describe $T")


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_the_lag_before_a_first_commit_is_unknown(run: Shell, server: ChronikBroker, protocol: str):
    run("topic create $T -p 2")
    run("group reset-offsets $T --topic $T:0 --to-earliest --execute")
    config = {"bootstrap.servers": run.at, "group.id": run.topic, "group.protocol": protocol}
    with closing(Consumer(config | {"enable.auto.commit": False})) as stuck:
        stuck.subscribe([run.topic])
        wait_until("its partitions", PATIENCE_S, lambda: not stuck.poll(0.1) and len(stuck.assignment()) == 2)
        assert lags(run, server) == [0, 0, 0]
        run(f"produce $T -p 1 {TEN}")
        assert lags(run, server) == [None, None, None]
        labels = f'{{group="{run.topic}",topic="{run.topic}"}}'
        assert scrape(server)[f"chronik_group_topic_lag_unknown_partitions{labels}"] == 1


def test_the_reset_of_a_share_group_counts_what_runs_again_and_what_is_dropped(run: Shell):
    run(f"produce $T {TEN}")
    run("group reset-offsets $T --share --topic $T --to-offset 2 --execute")
    run("group cancel $T --topic $T --partition 0 --offsets 4-6 --execute")
    for where, expected in (("--to-earliest", [10, 5, 0]), ("--to-latest", [0, 0, 5])):
        (move,) = run.json(f"group reset-offsets $T --topic $T {where}")
        assert [move[it] for it in ("to_read", "again", "skipped")] == expected


def test_nobody_locks_himself_out(start_broker):
    run = Shell(start_broker(OPEN), "t")
    own, other = (f"--allow User:{it} --operation alter --cluster" for it in ("ANONYMOUS", "ann"))
    assert "lock you out" in run(f"acl create {other}", 2)
    run(f"acl create {own}")
    run("acl create --allow User:ANONYMOUS --operation describe-configs --cluster")
    run(f"acl create {other}")
    for line in (f"acl delete {own}", f"acl delete {own} --yes", "acl create --deny User:* --operation all --cluster"):
        assert "lock you out: User:ANONYMOUS" in run(line, 2)
    # Without any ACL this cluster is open to all again.
    run("acl delete --cluster --yes")
    assert run.json("acl list") == []


def test_committed_offsets_get_a_shorter_retention_only_with_yes(start_broker):
    run = Shell(start_broker(SETTINGS), "t")
    run("config set --broker-default offsets.retention.minutes=20000")
    run("config set --broker-default offsets.retention.minutes=19000")
    run("produce $T a")
    run("group reset-offsets billing --topic $T --to-earliest --execute")
    for line in ("set --broker 1 offsets.retention.minutes=1", "delete --broker-default offsets.retention.minutes"):
        assert "lose their offsets after" in run(f"config {line}", 3)
    run("config set --broker-default offsets.retention.minutes=1 --yes")


@pytest.mark.parametrize("setting", ["retention.ms=-1", "cleanup.policy=compact"])
def test_a_key_of_topics_is_no_default_of_the_brokers(run: Shell, setting: str):
    assert "the default of all topics is log." in run(f"config set --broker-default {setting}", 1)


@pytest.mark.parametrize("setting", ["unclean.leader.election=true", "retention.hours=-1", "min.insnyc.replicas=2"])
def test_a_near_miss_is_no_default_of_the_brokers(run: Shell, setting: str):
    assert "did you mean" in run(f"config set --broker-default {setting}", 1)


@pytest.mark.parametrize("ages", [[30 * 24], [30 * 24, 20], [20, 30 * 24]])
def test_a_preview_does_not_count_a_backfill_from_its_timestamps(run: Shell, ages: list[int]):
    for hours in ages:
        run("produce $T -f json", given=aged(hours))
    forecast = run.json("config set --topic $T retention.ms=1d --dry-run")
    assert 23 * HOUR_MS < forecast["expiring_by_ms"] - now_ms() <= 24 * HOUR_MS

"""The commands that stand in for Kafka's tools, on one node. `cluster/test_operators_day.py` has the others."""

import itertools
import json
import shlex
import signal
import subprocess
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import KafkaException, Producer

from differential.scenarios.transacting import FIRST
from live_config.test_commands import on_terminal
from support.commands import command, command_line, json_of
from support.deadline import PATIENCE_S, wait_until
from support.exchange import error_codes
from support.harness import SMALL_JOURNAL, Broker, make_broker
from support.serving import scratch, serve
from transactions.by_hand import Brokers, ByHand

ONE_PARTITION = ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
SETTINGS = SMALL_JOURNAL | {f"{name}.num.partitions": "1" for name in ONE_PARTITION}
SETTINGS |= {"group.initial.rebalance.delay.ms": "0", "transaction.partition.verification.enable": "false"}


class Shell:
    """Takes lines as a person types them. `$T` stands for the test's topic."""

    def __init__(self, broker: Broker, topic: str):
        self.at, self.topic = broker.bootstrap, topic

    def words(self, line: str) -> list[str]:
        return shlex.split(line.replace("$T", self.topic))

    def __call__(self, line: str, status: int = 0, given: str = "") -> str:
        done = command(self.at, *self.words(line), status=status, input=given)
        return done.stdout + done.stderr

    def json(self, line: str) -> Any:
        return json_of(self.at, *self.words(line))

    def values(self, options: str = "-b") -> str:
        return "".join(self(f"consume $T -e -f value {options}").split())

    def committed(self, group: str) -> list[int]:
        return [it["committed"] for it in self.json(f"group describe {group}")[0]["partitions"]]


@pytest.fixture(scope="module")
def broker(request: pytest.FixtureRequest) -> Broker:
    return serve(request, make_broker(scratch(request), SETTINGS))


@pytest.fixture
def run(broker: Broker, topic: str) -> Shell:
    """The first of two partitions has the values 0 to 9, with the timestamps 1,000 to 10,000."""
    shell = Shell(broker, topic)
    shell("topic create $T -p 2 -c retention.ms=-1")
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    for number in range(10):
        producer.produce(topic, str(number), partition=0, timestamp=1_000 * (number + 1))
    assert producer.flush(PATIENCE_S) == 0
    return shell


def test_the_spellings_of_other_tools_work(run: Shell):
    line = f"consume --bootstrap-server {run.at} --topic $T --from-beginning --max-messages 1 --json"
    assert json.loads(command(None, *run.words(line), status=0).stdout)["value"] == "0"


def test_consume_reads_from_and_up_to_an_offset_or_a_time(run: Shell):
    run("produce $T -p 0 n")
    assert run.values("--offset -3") == "89n"
    assert run.values("--offset -99") == "0123456789n"
    assert run.values("--offset -1h") == "n"
    assert run.values("--until 2") == "01"
    assert run.values("--offset 1970-01-01T00:00:03 --until @6000") == "234"
    assert run("consume $T -p 0 -f value --offset 9 --until 99").split() == ["9", "n"]


def test_a_group_goes_on_with_the_first_record_after_until(run: Shell):
    for values in ("a b", "c d", "e f"):
        run(f"produce $T -p 0 {values}")
    assert run.values("-g $T --until 11") == "0123456789a"
    assert run.values("-g $T") == "bcdef"


def test_a_number_that_is_no_timestamp_moves_no_group(run: Shell):
    run("group reset-offsets $T --topic $T --to-offset 4 --execute")
    for where in [
        "--to-datetime 20270104123000",
        "--to-datetime 17980000000000",
        "--to-datetime 27-01-04T12:30:00.000",
        "--to-timestamp 20270104",
        "--to-timestamp=-1",
    ]:
        assert "is no time" in run(f"group reset-offsets $T --all-topics {where} --execute", 2)
    assert run.committed("$T") == [4, 0]
    for time in ["-30", "20270104"]:
        assert "is no time" in run(f"search $T x --since {time}", 2)
    assert run.json("group reset-offsets $T --all-topics --to-timestamp 3000")[0]["new"] == 2


def test_a_reset_that_would_move_nothing_or_go_to_1970_is_refused(run: Shell):
    assert "not found" in run("group reset-offsets $T --all-topics --to-latest --execute", 1)
    run("group reset-offsets $T --topic $T --to-offset 4 --execute")
    for timestamp, unit in [(1_798_000_000, "seconds"), (1_798_000_000 * 10**9, "nanoseconds")]:
        said = run(f"group reset-offsets $T --all-topics --to-timestamp {timestamp} --execute", 2)
        assert f"like {unit}" in said and "write 1798000000000" in said
    for line in ["consume $T -e --offset @1798000000", "search $T x --since 1798000000"]:
        assert "like seconds" in run(line, 2)
    for where in ["--to-datetime 20270104", "--by-duration 30"]:
        run(f"group reset-offsets $T --all-topics {where} --execute", 2)
    assert run.committed("$T") == [4, 0]


def test_all_commands_read_the_same_times_and_durations(run: Shell):
    run("produce $T -p 0 n")
    reset = lambda where: run.json(f"group reset-offsets $T --topic $T:0 {where}")[0]["new"]
    assert reset("--by-duration 1h") == reset("--by-duration PT1H") == 10
    for time in ["1h30m", "-2d", "P1D", "now-1w", "2001-01-04", "'2001-01-04 10:00+02:00'", "@11000"]:
        assert reset(f"--to-datetime {time}") == 10
        assert run.values(f"--offset {time}") == "n"
        assert run.json(f"topic delete-records $T --before {time} --dry-run")["records"] == 10
        assert command(run.at, *run.words(f"search $T '*' -f value --since {time}"), status=0).stdout == "n\n"
    run("topic create $T-2 -c retention.ms=7d")
    run("config set --topic $T-2 segment.ms=1h30m")
    assert run.json("topic describe $T-2")[0]["config"] == {"retention.ms": "604800000", "segment.ms": "5400000"}
    run("config set --group $T share.auto.offset.reset=by_duration:1h")


def test_a_tombstone_is_null_and_headers_are_shown(run: Shell):
    run("produce $T -p 1 -K = -Z -H why=gone", given="a=\nb=1\nc=\r\n")
    run("produce $T -p 1 -K = d=")
    run("produce $T -p 1 -Z -H from=jobs ''")
    shown = lambda options: [it.split("Z  ")[1] for it in run(f"consume $T -p 1 -b -e {options}").splitlines()]
    assert shown("") == ["a -> null", "b -> 1", "c -> null", "d -> ", "null -> null  from=jobs"]
    assert shown("-f headers")[1] == "b -> 1  why=gone"


def test_blank_lines_are_no_records_with_a_key_separator(run: Shell):
    run("produce $T -p 1 -K :", given="a:1\n\n \r\nb:2\n\n")
    # A line that has the separator is a record.
    run("produce $T -p 1 -K ' '", given="\n \n")
    assert [it.split("Z  ")[1] for it in run("consume $T -p 1 -b -e").splitlines()] == ["a -> 1", "b -> 2", " -> "]


def test_produce_tells_of_a_new_topic_and_of_the_line_that_fails(run: Shell):
    assert [run("produce $T-typo hi") for _ in range(2)] == [f"created topic {run.topic}-typo\n", ""]
    assert "That is line 3;" in run("produce $T -K =", 1, f"a=a\nd=b\na={'x' * 2_000_000}\nd=c\n")
    assert sorted(run.values("--offset -1h")) == ["a", "b"]
    run("topic create $T-keys -c cleanup.policy=compact")
    assert "among the lines 1 to 2" in run("produce $T-keys", 1, "no\nkeys\n")


@pytest.mark.parametrize("stop", [signal.SIGINT, signal.SIGTERM])
@pytest.mark.parametrize("kind", ["", "--share"])
def test_consume_commits_and_leaves_on_a_signal(run: Shell, tmp_path: Path, kind: str, stop: signal.Signals):
    run(f"group reset-offsets $T --topic $T --to-earliest --execute {kind}")
    printed, line = tmp_path / "printed", command_line(run.at, *run.words(f"consume $T -g $T -f value {kind}"))
    with printed.open("w") as out, subprocess.Popen(line, stdout=out, stderr=out) as consumer:
        try:
            wait_until("the records", PATIENCE_S, lambda: "9" in printed.read_text())
            consumer.send_signal(stop)
            assert consumer.wait(PATIENCE_S) == -stop
        finally:
            consumer.kill()
    assert printed.read_text().split() == list("0123456789")
    # Kafka's start offset of a share group can stay behind the acknowledged records.
    assert run.json("group describe $T")[0]["partitions"][0]["lag"] == 0
    run("group delete $T")


@pytest.mark.parametrize("kind", ["", "--share"])
def test_a_group_with_members_keeps_its_offsets(run: Shell, kind: str):
    run(f"group reset-offsets $T --topic $T --to-earliest --execute {kind}")
    run("group delete $T --dry-run")
    assert run.committed("$T") == [0, 0]
    line = command_line(run.at, *run.words(f"consume $T -g $T --timeout 2m {kind}"))
    with subprocess.Popen(line, stdout=subprocess.PIPE) as consumer:
        try:
            assert consumer.stdout and consumer.stdout.readline()
            assert "NON_EMPTY_GROUP" in run("group delete $T --dry-run", 1)
            assert "Stop its consumers" in run("group delete-offsets $T --topic $T", 1)
        finally:
            consumer.kill()


def test_a_signal_ends_a_consumer_whose_output_nobody_reads(run: Shell):
    run("produce $T -p 0", given="x" * 500_000)
    line = command_line(run.at, *run.words("consume $T -g $T --offset -1 -f value --timeout 3s"))
    with subprocess.Popen(line, stdout=subprocess.PIPE) as consumer:
        assert consumer.stdout and consumer.stdout.read(1) == b"x"
        consumer.terminate()
        assert consumer.wait(PATIENCE_S) == -signal.SIGTERM


def test_records_are_deleted_after_a_dry_run_or_a_question(run: Shell):
    run("group reset-offsets $T --topic $T --to-offset 1 --execute")
    assert f"4 records to delete\n  group {run.topic} has not read 3 " in run(
        "topic delete-records $T:0 --before 4 --dry-run"
    )
    assert "has not read 9 " in run("topic delete $T $T-not --if-exists --dry-run")
    run("group reset-offsets $T-new --topic $T:1 --to-latest --execute")
    assert "-new has not read 10 " in run("topic delete $T --dry-run")
    assert "[1] ends at offset 0" in run("topic delete-records $T --before 4", 2)
    assert "in the future" in run("topic delete-records $T --before @1700000000000000000", 2)
    assert "--internal" in run("topic delete-records $T _schemas --before latest", 2)
    run("topic create $T-keys -c cleanup.policy=compact")
    assert "--tombstone" in run("topic delete-records $T $T-keys --before latest", 2)
    typed = command_line(run.at, *run.words("topic delete-records $T:0 --before 4"))
    assert (on_terminal(typed, b"n\n")[0], run.values()) == (3, "0123456789")
    assert (on_terminal(typed, b"y\n")[0], run.values()) == (0, "456789")
    for before, records, left in [("@8000", 3, "789"), ("0", 0, "789"), ("latest", 3, "")]:
        assert (run.json(f"topic delete-records $T --before {before}")["records"], run.values()) == (records, left)


@pytest.mark.parametrize("kind", ["", "--share"])
def test_offsets_are_copied_and_deleted(run: Shell, kind: str):
    run("topic create $T-2")
    run(f"group reset-offsets $T --topic $T --topic $T-2 --to-offset 7 --execute {kind}")
    run("group reset-offsets $T-saved --to-group $T --execute")
    run("group delete-offsets $T --topic $T --dry-run")
    assert "no such offsets" in run("group delete-offsets $T --topic $T --topic other", 2)
    assert sorted(run.committed("$T")) == sorted(run.committed("$T-saved")) == [0, 0, 7]
    run("group delete-offsets $T --topic $T:1", 2 if kind else 0)
    run("group delete-offsets $T --topic $T")
    assert run.committed("$T") == [0]


def test_offsets_come_from_a_file_as_people_save_it(run: Shell, tmp_path: Path):
    file, name = tmp_path / "offsets.csv", run.topic
    reset = f"group reset-offsets $T --from-file {file} --execute"
    forms = [
        ("{},0,{}", "utf-8"),
        ('Topic;Partition;Offset\r\n"{}";0;{}\r\n;;\r\n', "utf-8-sig"),
        ("{} 0\t{}\n", "utf-16"),
    ]
    for offset, (form, encoding) in enumerate(forms):
        file.write_text(form.format(name, offset), encoding)
        run(reset)
        assert run.committed("$T") == [offset]
    for wrong, why in [('1,"1,000"', "line 2"), ("0,6", "named twice"), ("2,0", "no partition 2")]:
        file.write_text(f"{name},0,5\n{name},{wrong}\n")
        assert why in run(reset, 2)
    assert run.committed("$T") == [2]


def test_a_transaction_with_a_coordinator_is_terminated_and_not_aborted(run: Shell):
    producer = Producer({"bootstrap.servers": run.at, "transactional.id": run.topic})
    producer.init_transactions(PATIENCE_S)
    producer.begin_transaction()
    producer.produce(run.topic, "open", partition=1, timestamp=1_000)
    assert producer.flush(PATIENCE_S) == 0
    run("produce $T -p 1 behind")
    assert run.json("transaction find-hanging $T") == []
    assert "does not hang" in run("transaction abort --topic $T --partition 1 --start-offset 0", 2)
    assert "TRANSACTIONAL_ID_NOT_FOUND" in run("transaction terminate nobody", 1)
    run("transaction terminate $T --dry-run")
    (listed,), (writing,) = run.json("transaction list --state ongoing"), run.json("transaction producers $T")
    assert (listed["partitions"], listed["producer_id"]) == ([f"{run.topic}:1"], writing["producer_id"])
    run("transaction terminate $T")
    assert run.values("-b -p 1 --isolation-level read_committed") == "behind"
    with pytest.raises(KafkaException, match=r"(?i)fenced"):
        producer.commit_transaction(PATIENCE_S)


def test_a_hanging_transaction_is_found_and_aborted(run: Shell, broker: Broker, topic: str):
    with closing(Brokers([broker])) as brokers:
        producer = ByHand(brokers, FIRST, topic)
        producer.write(topic, b"a")
        producer.finish(commit=True)
        assert not any(error_codes(brokers.once(broker, producer.writer.produce("", topic, 1))))
        (found,) = json.loads(command(run.at, "transaction", "find-hanging", "--json", status=3).stdout)
        assert (found["topic"], found["start_offset"]) == (topic, 12)
        abort = "transaction abort --topic $T --partition 0 --start-offset"
        assert "no open transaction" in run(f"{abort} 13 --force", 2)
        run(f"{abort} 12 --dry-run")
        assert brokers.ends(topic) == (12, 14)
        run(f"{abort} 12")
    run("produce $T -p 0 b")
    assert run.values("--offset 10 -p 0 --isolation-level read_committed") == "ab"


def test_segments_are_dumped_without_a_broker_and_damage_is_named(start_broker, topic: str, tmp_path: Path):
    stopped = start_broker(properties=SETTINGS)
    run = Shell(stopped, topic)
    run("produce $T first")
    producer = Producer({"bootstrap.servers": run.at, "transactional.id": topic, "compression.type": "zstd"})
    producer.init_transactions(PATIENCE_S)
    for end in (producer.abort_transaction, producer.commit_transaction):
        producer.begin_transaction()
        producer.produce(topic, "a" * 500, b"\xff", headers={"h": "v"})
        assert producer.flush(PATIENCE_S) == 0
        end(PATIENCE_S)
    run("consume $T -b -n 2 --isolation-level read_committed")
    stopped.stop()
    (segment,) = stopped.data_dir.rglob(f"{topic}-0*/*.log")
    lines = [json.loads(it) for it in run(f"dump-log {segment} --records --json").splitlines()]
    batches, whole = [it for it in lines if "kind" in it], segment.read_bytes()
    assert [it["kind"] for it in batches] == ["data", "transactional", "abort", "transactional", "commit"]
    assert batches[1]["compression"] == "zstd" and batches[-1]["position"] + batches[-1]["bytes"] == len(whole)
    assert {it["offset"]: it["value"] for it in lines if "offset" in it} == {0: "first", 1: "a" * 500, 3: "a" * 500}
    for content, status, valid, words in [
        (whole + bytes(20_000), 0, 5, "aaa  h=v"),
        (whole + bytes(20_000) + whole, 3, 5, f"no record batch begins at position {len(whole)}"),
        (whole.replace(b"first", b"worst"), 3, 4, "at position 0, the batch has CRC"),
        (whole[:-1], 3, 4, f"ends inside the batch at position {batches[-1]['position']}"),
        (b"\x7f" + b"\xff" * 7 + whole[8:], 3, 5, "the offsets go back"),
        (b"a line of text\n" * 9, 3, 0, "no record batch begins at position 0"),
    ]:
        (tmp_path / "copy.log").write_bytes(content)
        said = run(f"dump-log {tmp_path}/copy.log --records", status)
        assert words in said and said.count("valid=true") == valid, said


@pytest.mark.chronik_only
def test_directories_are_dumped_with_a_word_of_the_journal(start_broker, topic: str, tmp_path: Path):
    node = start_broker(properties=SETTINGS)
    run = Shell(node, topic)
    run("produce $T first")
    node.stop()
    (segment,) = node.data_dir.rglob(f"{topic}-0*/*.log")
    places = (segment, segment.parent, node.data_dir)
    for place in places:
        said = run(f"dump-log {place} --records")
        assert "-> first" in said and "note:" not in said
    node.start()
    for place in places:
        assert "only in its journal" in command(None, "dump-log", place, status=0).stderr
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs/server.log").write_text("a line of text\n")
    assert "no segment files" in run(f"dump-log {tmp_path}/logs", 2)


@pytest.mark.chronik_only
def test_dump_log_follows_links_and_takes_no_other_file_for_a_segment(start_broker, topic: str, tmp_path: Path):
    node = start_broker(properties=SETTINGS)
    run = Shell(node, topic)
    run("produce $T first")
    node.stop()
    (segment,) = node.data_dir.rglob(f"{topic}-0*/*.log")
    (links := tmp_path / "links").mkdir()
    (links / "moved-0").symlink_to(segment.parent)
    (links / "loop").symlink_to(links)
    assert run(f"dump-log {links} --records").count("-> first") == 1

    (segment.parent / "leader-epoch-checkpoint").write_text("0\n1\n0 0\n")
    files = list(segment.parent.iterdir())
    said = run(f"dump-log {' '.join(map(str, files))} --records")
    assert "-> first" in said and said.count("is no segment") == len(files) - 1, said


def test_log_levels_and_features_are_changed(run: Shell):
    (node,) = run.json("topic describe $T")[0]["partitions"][0]["replicas"]
    level = lambda: run.json(f"config get --broker-logger {node} root")[0]["value"]
    before = level()
    assert f"{before} -> FATAL\nnothing was changed" in run(f"config set --broker-logger {node} root=fatal --dry-run")
    assert level() == before
    run(f"config set --broker-logger {node} root=error")
    assert level() == "ERROR"
    run(f"config set --broker-logger {node} root={before}")

    version = lambda: {it["feature"]: it["version"] for it in run.json("cluster features")}["transaction.version"]
    assert "--downgrade" in run("cluster features transaction.version=1", 2)
    for words, expected in [("1 --downgrade --dry-run", 2), ("1 --downgrade", 1), ("2", 2)]:
        run(f"cluster features transaction.version={words}")
        wait_until(words, PATIENCE_S, lambda expected=expected: version() == expected)
    run("config set --client-metrics $T interval.ms=1000")
    assert {"type": "client-metrics", "name": run.topic} in run.json("config list")


@pytest.mark.chronik_only
def test_the_log_names_who_has_changed_a_topic_without_an_authorizer(run: Shell, broker: Broker, topic: str):
    broker.wait_for_line("topic created", topic)
    run("topic create $T", 1)
    run("topic alter $T -p 9 --dry-run")
    run("topic alter $T -p 1", 1)
    assert "--internal" in run("topic alter $T __consumer_offsets -p 9", 2)
    run("group reset-offsets $T --topic $T --to-latest --execute")
    run("group delete $T")
    for line in ["topic alter $T -p 3", "topic delete-records $T:2 --before 0", "topic delete $T", "produce $T x"]:
        run(line)
    expected = ["topic created", "offset set", "group deleted", "partitions added", "records deleted"]
    expected += ["topic deleted", "topic created"]
    wait_until("the last line", PATIENCE_S, lambda: len(broker.wait_for_line("topic created", topic)) == 2)
    events = [json.loads(it) for it in broker.wait_for_line("chronik_server::audit", topic, "127.0.0.1")]
    assert [message for message, _ in itertools.groupby(it["message"] for it in events)] == expected

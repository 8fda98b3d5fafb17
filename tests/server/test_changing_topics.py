"""Commands that read or write a topic, while it changes under them."""

import json
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from support import wire
from support.admin import committed, create_topic, delete_topic, set_config
from support.commands import command, command_line, output_of
from support.deadline import PATIENCE_S, wait_until
from support.harness import SMALL, Broker, ChronikBroker
from support.meter import Meter
from support.serving import enter, serve

pytestmark = [pytest.mark.chronik_only, pytest.mark.own_hardware]

FORGETFUL = {"producer.id.expiration.ms": "1000"}


@pytest.fixture
def meter(request: pytest.FixtureRequest, tmp_path: Path) -> Meter:
    broker = ChronikBroker(tmp_path / "broker", SMALL | FORGETFUL | {"group.initial.rebalance.delay.ms": "0"})
    meter = enter(request, Meter(broker))
    serve(request, broker)
    return meter


def fill(at: str, word: str) -> None:
    create_topic(at, "t")
    output_of(at, "produce", "t", *(f"{word}-{it}" for it in range(30)))


def hold(meter: Meter, api_keys: Sequence[int], meanwhile: Callable[[], object]) -> None:
    """Waits for a response of each of these APIs in turn, and holds the last one back until `meanwhile` has ended."""
    awaited = list(api_keys)

    def look(_broker: Broker, key: int) -> bool:
        if awaited[:1] == [key]:
            del awaited[0]
            if not awaited:
                meanwhile()
        return False

    meter.loses = look


def replace_after(meter: Meter, *api_keys: int) -> None:
    """A new topic gets the name `t`."""
    fill(meter.bootstrap, "first")
    hold(meter, api_keys, lambda: (delete_topic(meter.bootstrap, "t"), fill(meter.bootstrap, "second")))


@pytest.mark.parametrize("words", ["consume t -b -e", "search t 7", "table export t out"])
def test_a_reader_does_not_go_on_in_another_topic_of_the_same_name(meter: Meter, tmp_path: Path, words: str):
    replace_after(meter, wire.LIST_OFFSETS)
    done = command(meter.bootstrap, *words.split(), cwd=tmp_path)
    assert done.returncode != 0 and "deleted" in done.stderr and "second" not in done.stdout, done


@pytest.mark.parametrize("api_keys", [[wire.FETCH], [wire.FETCH, wire.METADATA]])
def test_a_group_commits_no_position_to_another_topic_of_the_same_name(meter: Meter, api_keys: list[int]):
    replace_after(meter, *api_keys)
    printed = output_of(meter.bootstrap, "consume", "t", "-b", "-n", 20, "--group", "g", "-f", "value")
    assert printed.split() == [f"first-{it}" for it in range(20)]
    assert not committed(meter.bootstrap, "g")


@pytest.mark.parametrize(
    ("api_keys", "absent_s"),
    [([wire.LIST_OFFSETS], 0), ([wire.PRODUCE], 0), ([wire.PRODUCE], 3), ([wire.PRODUCE, wire.OFFSET_FETCH], 0)],
)
def test_redrive_skips_no_dead_letter_of_another_topic_of_the_same_name(
    meter: Meter, api_keys: list[int], absent_s: int
):
    at = meter.bootstrap
    redrive = ("group", "redrive", "g", "--from", "letters", "--to", "t", "--execute", "-o", "json")

    def write_letters(count: int) -> None:
        place = {"group": "g", "topic": "gone", "partition": "0", "offset": "0"}
        headers = [{"name": f"__dlq.errors.{key}", "value": it} for key, it in place.items()]
        create_topic(at, "letters")
        output_of(
            at, "produce", "letters", "--format", "json", *[json.dumps({"value": "x", "headers": headers})] * count
        )

    def replace() -> None:
        delete_topic(at, "letters")
        creation.start()
        if not absent_s:
            creation.join()

    creation = threading.Timer(absent_s, write_letters, [3])
    create_topic(at, "t")
    write_letters(2)
    output_of(at, "group", "reset-offsets", "g", "--share", "--topic", "t", "--to-earliest", "--execute")
    hold(meter, api_keys, replace)
    assert "topic letters" in command(at, *redrive, status=1).stderr
    creation.join()
    assert [it["copies"] for it in json.loads(output_of(at, *redrive))] == [3]


def test_redrive_cancels_no_job_of_another_topic_of_the_same_name_and_goes_on_with_the_others(meter: Meter):
    at, redrive = meter.bootstrap, ("group", "redrive", "g", "--to", "again", "--execute")
    work = lambda topic, *more: output_of(at, "consume", topic, "--share", "--group", "g", "-f", "value", *more)
    create_topic(at, "again")
    output_of(at, "config", "set", "--group", "g", "share.auto.offset.reset=earliest", "share.delivery.count.limit=2")
    for topic in ("a", "b"):
        output_of(at, "produce", topic, topic)
        work(topic, "--acknowledge", "release", "-n", 2)

    def replace() -> None:
        delete_topic(at, "a")
        output_of(at, "produce", "a", "new")
        output_of(at, "group", "reset-offsets", "g", "--share", "--topic", "a", "--to-earliest", "--execute")

    hold(meter, [wire.PRODUCE], replace)
    refusal = command(at, *redrive, status=1).stderr
    assert "topic a" in refusal and "copies are written" in refusal
    command(at, *redrive)
    assert output_of(at, "consume", "again", "-b", "-e", "-f", "value").split() == ["a", "b"]
    assert work("a", "-n", 1).split() == ["new"]


def test_a_producer_that_is_forgotten_leaves_no_hole_behind_a_refused_batch(meter: Meter, tmp_path: Path):
    at, lines = meter.bootstrap, [f"{it:0>1000}" for it in range(4_000)]
    stored = lambda: output_of(at, "consume", "t", "-b", "-e", "-f", "value").split()
    create_topic(at, "t")
    with subprocess.Popen(command_line(at, "produce", "t"), stdin=subprocess.PIPE, text=True) as producer:
        assert producer.stdin is not None
        print(*lines[:1_000], sep="\n", file=producer.stdin, flush=True)
        wait_until("the first lines", PATIENCE_S, lambda: len(stored()) == 1_000)
        set_config(at, "t", {"max.message.bytes": "800000"})
        time.sleep(2)
        producer.communicate("\n".join(lines[1_000:]), PATIENCE_S)
    assert (producer.returncode, stored()) == (0, lines)


def test_a_stream_of_single_lines_repeats_one_whose_response_is_lost(meter: Meter):
    at, seen = meter.bootstrap, list[int]()
    meter.loses = lambda _broker, key: key == wire.PRODUCE and not seen.append(key) and len(seen) == 2
    create_topic(at, "t")
    with subprocess.Popen(command_line(at, "produce", "t"), stdin=subprocess.PIPE, text=True) as producer:
        print("first", file=producer.stdin, flush=True)
        wait_until("the first line", PATIENCE_S, lambda: seen)
        producer.communicate("second\n", PATIENCE_S)
    assert (producer.returncode, len(seen)) == (0, 3)
    assert output_of(at, "consume", "t", "-b", "-e", "-f", "value").split() == ["first", "second"]


def test_consume_reads_what_the_topic_has_compressed_many_thousandfold(meter: Meter):
    create_topic(meter.bootstrap, "t", 1, {"compression.type": "zstd", "max.message.bytes": "20000000"})
    output_of(meter.bootstrap, "produce", "t", input=(line := "a" * 8_000_000 + "\n"))
    assert output_of(meter.bootstrap, "consume", "t", "-b", "-e", "-f", "value") == line

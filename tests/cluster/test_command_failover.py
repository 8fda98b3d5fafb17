"""A leader dies while a command has requests under way. No record is lost, doubled or out of order."""

import itertools
import threading
from pathlib import Path

import pytest

from support import wire
from support.clusters import Cluster
from support.commands import output_of
from support.harness import Broker
from support.meter import Meter

pytestmark = pytest.mark.chronik_only

PARTITIONS = 12
RECORDS = 20_000


def test_commands_go_on_when_a_leader_dies_with_its_responses(cluster: Cluster, tmp_path: Path):
    def with_kill(key: int, survived: int, *words: object, **options: object) -> str:
        """The node that sends one more response with this key dies instead."""
        cluster.start().wait_healed("t")
        responses, killed = itertools.count(), threading.Event()

        def loses(node: Broker, answered: int) -> bool:
            if answered != key or next(responses) != survived:
                return False
            node.kill9()
            killed.set()
            return True

        meter.loses = loses
        printed = output_of(meter.bootstrap, *words, **options)
        assert killed.is_set(), f"{words} has ended before the kill"
        return printed

    def assert_whole(printed: str, is_backwards: bool = False) -> None:
        numbers = list(map(int, printed.split()))
        by_key = sorted(numbers[::-1] if is_backwards else numbers, key=lambda n: n % 100)
        assert by_key == sorted(range(RECORDS), key=lambda n: n % 100)

    with Meter(*cluster.nodes) as meter:
        cluster.start().create_topic("t", PARTITIONS)
        (tmp_path / "lines").write_text("".join(f"{n % 100}:{n:01000}\n" for n in range(RECORDS)))
        with (tmp_path / "lines").open() as lines:
            with_kill(wire.PRODUCE, 8, "produce", "t", "-K", ":", stdin=lines)
        assert_whole(with_kill(wire.FETCH, 3, "consume", "t", "-b", "-e", "-f", "value"))
        assert_whole(with_kill(wire.FETCH, 3, "search", "t", "*", "-f", "value"), is_backwards=True)
        with_kill(wire.FETCH, 2, "backup", "create", tmp_path / "backup")
        with_kill(10_006, 30, "backup", "restore", tmp_path / "backup", "--topic", "t", "--as", "copy-t")
        assert_whole(output_of(meter.bootstrap, "consume", "copy-t", "-b", "-e", "-f", "value"))

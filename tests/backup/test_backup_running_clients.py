"""Java's clients keep running while their cluster is replaced by a restored one."""

import select
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from backup.backups import backup, produce
from support import kafka_tools
from support.admin import admin, commit, create_topic
from support.deadline import PATIENCE_S, wait_until
from support.harness import die_with_parent

pytestmark = [pytest.mark.chronik_only, pytest.mark.kafka_tools]

PROGRAM = Path(__file__).with_name("RunningClients.java")
Ask = Callable[[str], str]


@pytest.fixture
def clients_of() -> Iterator[Callable[[str], Ask]]:
    """Starts the program, and gives a way to its answers."""
    running: list[subprocess.Popen] = []

    def start(bootstrap: str) -> Ask:
        command = kafka_tools.java_command(str(PROGRAM), bootstrap)
        pipe = subprocess.PIPE
        process = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, preexec_fn=die_with_parent)
        running.append(process)

        def ask(line: str) -> str:
            print(line, file=process.stdin, flush=True)
            assert select.select([process.stdout], [], [], PATIENCE_S)[0], f"no answer to {line}"
            return process.stdout.readline().strip()

        return ask

    yield start
    for process in running:
        with process:
            process.kill()


def test_a_member_joins_again_and_a_transactional_producer_is_told(started, clients_of, tmp_path):
    source = started()
    for topic in ("orders", "written"):
        create_topic(source.bootstrap, topic)
    produce(source.bootstrap, "orders", [(None, "before")])
    commit(source.bootstrap, "billing", [TopicPartition("orders", 0, 0)])
    ask = clients_of(source.bootstrap)
    assert (ask("read before"), ask("write before")) == ("done", "done")
    backup("create", tmp_path, brokers=source.bootstrap)
    target = started()
    backup("restore", tmp_path, brokers=target.bootstrap)
    produce(target.bootstrap, "orders", [(None, "after")])

    target.stop()
    source.kill9()
    target.port = source.port
    target.start()

    answers = ask("write after"), ask("read after")
    assert "InvalidPidMappingException" in answers[0] and answers[1] == "done", answers
    client = admin(target.bootstrap)
    members = lambda: client.describe_consumer_groups(["billing"])["billing"].result(PATIENCE_S).members
    wait_until("the member to join", PATIENCE_S, members)

"""What operators do wrong in a move from Apache Kafka, which starts once."""

import signal
import subprocess
from contextlib import closing

import pytest
from confluent_kafka import Consumer

from mirror.cutovers import Side, becomes
from mirror.mirrors import Logs
from queues.sharing import Member
from queues.test_share_backup import Restored
from support.deadline import PATIENCE_S, wait_until
from support.harness import Broker, free_port, server_binary

pytestmark = [pytest.mark.chronik_only, pytest.mark.kafka_tools]


@pytest.fixture
def source(kafka: Broker, topic: str) -> Side:
    side = Side(kafka)
    side.create(topic, partitions=1)
    side.write(topic, "a")
    return side


@pytest.fixture
def here(target: Broker, source: Side, topic: str) -> Side:
    """It mirrors the topic."""
    side = Side(target)
    side.mirror(topic, source)
    side.wait_for_copy(topic, source)
    return side


def test_a_wrong_source_gets_one_line_and_creates_nothing(here: Side, source: Side, topic: str) -> None:
    for address, status, words in (
        (f"127.0.0.1:{free_port()}", 1, "connection refused. Check the address"),
        (f"127.0.0.1:{source.broker.controller_port}", 1, "is no broker's listener"),
        (here.bootstrap, 2, "both lead to cluster"),
    ):
        (line,) = here.run("mirror", "create", "wrong", "--from", address, status=status).splitlines()
        assert words in line
    assert "leave out PLAINTEXT://" in here.run(
        "mirror", "check", "--from", f"PLAINTEXT://{source.bootstrap}", status=2
    )
    assert "no mirror wrong" in here.run("mirror", "status", "wrong", status=2)
    second = here.run("mirror", "create", "second", "--from", source.bootstrap, "--topic", topic, status=3)
    assert f"mirror {topic} copies it" in second and "Delete" not in second


def test_a_promotion_says_that_it_outlives_its_command(here: Side, source: Side, topic: str) -> None:
    producer = source.transaction(topic)
    producer.produce(topic, "b", partition=0)
    producer.flush(PATIENCE_S)
    words = [server_binary(), "--brokers", here.bootstrap, "mirror", "promote", topic, "--all"]
    with subprocess.Popen(words, stderr=subprocess.PIPE, text=True) as command:
        here.wait_for_status(topic, "transaction open")
        assert f"mirror promote {topic} --abort" in command.stderr.readline()
        command.send_signal(signal.SIGINT)
    producer.commit_transaction(PATIENCE_S)
    wait_until("the promotion", PATIENCE_S, lambda: here.takes(topic, "c"))
    assert here.values(topic) == list("abc")


def test_a_failover_says_that_a_living_source_still_takes_records(here: Side, source: Side, topic: str) -> None:
    # The topic for late records has to fit this limit.
    here.run("config", "set", "--broker-default", f"socket.request.max.bytes={8 << 20}")
    assert "The source is not fenced" in here.run("mirror", "failover", topic, "--accept-data-loss")
    source.write(topic, "late")
    becomes("the late record", lambda: here.values(f"{topic}.aside"), ["late"])


def test_the_way_back_passes_records_that_were_deleted_here(here: Side, source: Side, topic: str) -> None:
    here.run("mirror", "promote", topic, "--all")
    here.write(topic, *"bcde")
    here.commit(topic, topic, 4)
    Logs(here.broker).delete_before(topic, 3)
    here.run("mirror", "reverse", topic)
    here.run("mirror", "reverse", topic, "--finish", "--within", "20s")
    assert source.values(topic) == list("ade") and source.committed(topic, topic) == 2
    assert f"offsets 1 to 2 of {topic} [0] were deleted here" in here.broker.stderr()


def test_the_way_back_does_not_end_without_the_offsets_of_a_group(here: Side, source: Side, topic: str) -> None:
    here.run("mirror", "promote", topic, "--all", "--reverse")
    here.write(topic, "b")
    with closing(Consumer({"bootstrap.servers": source.bootstrap, "group.id": "early"})) as early:
        early.subscribe([topic])
        wait_until("the member", PATIENCE_S, lambda: (early.poll(0.1), early.assignment())[1])
        here.commit("early", topic, 2)
        refusal = here.run("mirror", "reverse", topic, "--finish", "--within", "5s", status=1)
        assert "early has members at the source" in refusal and here.takes(topic)
    here.run("mirror", "reverse", topic, "--finish")
    assert source.committed("early", topic) == 2


def test_the_way_back_does_not_end_without_the_new_topics(target: Broker, source: Side, topic: str) -> None:
    here = Side(target)
    here.run("mirror", "create", topic, "--from", source.bootstrap, "--topic", f"{topic}*")
    here.wait_for_copy(topic, source)
    here.run("mirror", "promote", topic, "--all", "--reverse")
    for name in (f"{topic}-new", "unrelated"):
        here.create(name)
    refusal = here.run("mirror", "reverse", topic, "--finish", status=2)
    assert f"--without {topic}-new" in refusal and "unrelated" not in refusal and here.takes(topic)
    here.run("mirror", "reverse", topic, "--finish", "--without", "*-new")
    assert not here.takes(topic)


def test_the_way_back_does_not_end_without_the_share_groups(here: Side, topic: str) -> None:
    here.run("mirror", "promote", topic, "--all", "--reverse")
    Member(Restored(here.bootstrap, topic)).leave()
    assert "is not written back" in here.run("mirror", "reverse", topic, "--finish", status=2) and here.takes(topic)
    here.run("mirror", "reverse", topic, "--finish", "--without-share-groups")


def test_a_delete_says_that_it_ends_the_way_back(here: Side, topic: str) -> None:
    here.run("mirror", "promote", topic, "--all", "--reverse")
    assert "no topic is left to promote" in here.run("mirror", "promote", topic, "--all", status=1)
    assert "no longer go back to the source" in here.run("mirror", "delete", topic)


def test_a_second_move_does_not_take_the_topics_of_the_first_for_copies(here: Side, source: Side, topic: str) -> None:
    here.run("mirror", "promote", topic, "--all", "--reverse")
    here.write(topic, "b")
    here.run("mirror", "reverse", topic, "--finish")
    here.run("mirror", "delete", topic)
    source.write(topic, "c")

    again = here.run("mirror", "create", topic, "--from", source.bootstrap, "--topic", topic, status=3)

    assert f"topic {topic} is not copied" in again
    here.run("mirror", "status", topic, "--wait", "1s", status=3)
    assert "may have its records already" in here.run("mirror", "reverse", topic, status=1)
    here.run("topic", "delete", topic)
    here.wait_for_copy(topic, source)
    assert here.values(topic) == list("abc")

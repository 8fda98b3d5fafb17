"""Bounds that are missed and brokers that are not there, or not any more: an exit code, and never a hang."""

import os
import signal
import socket

import pytest

from bench_tool.benching import (
    BOUND_MISSED,
    FAILED,
    OK,
    UNREACHABLE,
    USAGE,
    Bench,
    bench,
    wait_for_records,
    wait_for_silence,
)
from support.admin import ADMIN_DEADLINE_S, admin, create_topic
from support.harness import Broker, ChronikBroker, free_port

DRIVERS = ["librdkafka", "native"]
TIMEOUT_S = 3
# Starting and giving up, on a busy machine.
SLACK_S = 12


def test_too_low_a_throughput_is_told_by_the_exit_code(broker: Broker, topic: str):
    load = ["-b", broker.bootstrap, "--topic", topic, "--message-count", 1_000]
    assert "--min-throughput" in bench(*load, "--min-throughput", "1000000000").expect(BOUND_MISSED).err
    assert "--max-p99" in bench(*load, "--max-p99", "1us").expect(BOUND_MISSED).err
    bench(*load, "--min-throughput", 1, "--max-p99", "60s").expect(OK)


def test_a_topic_of_another_shape_is_refused(broker: Broker, topic: str):
    create_topic(broker.bootstrap, topic, 2)
    run = bench("-b", broker.bootstrap, "--topic", topic, "--partitions", 3).expect(USAGE)
    assert "with 2 partitions instead of 3" in run.err
    run = bench("-b", broker.bootstrap, "--topic", topic, "--replication-factor", 3).expect(USAGE)
    assert "with 1 replicas instead of 3" in run.err


def test_wrong_arguments(broker: Broker, topic: str):
    create_topic(broker.bootstrap, topic, 1)
    for arguments in (["--acks", 2], ["-c", 0], ["-X", "no.such.property=1"], ["--mode", "consume"]):
        bench("-b", broker.bootstrap, "--topic", topic, *arguments).expect(USAGE)


@pytest.mark.parametrize("mode", ["consume", "metadata"])
def test_asking_for_a_topic_does_not_create_it(broker: Broker, topic: str, mode: str):
    run = bench("-b", broker.bootstrap, "--topic", topic, "--mode", mode).expect(FAILED)
    assert "--create-topic" in run.err
    assert topic not in admin(broker.bootstrap).list_topics(timeout=ADMIN_DEADLINE_S).topics


def test_who_refuses_everything_is_there(broker: Broker, topic: str):
    create_topic(broker.bootstrap, topic, 1, {"max.message.bytes": "1000"})
    # For longer than --timeout, after which silence would have ended the run.
    load = ["-b", broker.bootstrap, "--topic", topic, "-s", 2_000, "-d", "6s", "--timeout", f"{TIMEOUT_S}s"]
    run = bench(*load, "--driver", "native", "-c", 1).expect(FAILED)
    assert "records failed" in run.err


@pytest.mark.parametrize("driver", DRIVERS)
def test_nobody_there(driver: str):
    address = f"127.0.0.1:{free_port()}"
    run = bench("-b", address, "--driver", driver, "--timeout", f"{TIMEOUT_S}s").expect(UNREACHABLE)
    assert address in run.err and "refused" in run.err and "waiting up to" in run.err
    assert run.seconds < TIMEOUT_S + SLACK_S


def test_one_of_several_is_enough(broker: Broker, topic: str):
    dead = f"127.0.0.1:{free_port()}"
    run = bench("-b", f"{dead},{broker.bootstrap}", "--topic", topic, "--message-count", 100).expect(OK)
    assert f"warning: {dead}" in run.err


def test_a_listener_that_never_answers():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        run = bench("-b", address, "--timeout", f"{TIMEOUT_S}s").expect(UNREACHABLE)
    assert address in run.err
    assert run.seconds < TIMEOUT_S + SLACK_S


@pytest.mark.chronik_only
def test_an_advertised_address_that_leads_nowhere(new_broker):
    broker: ChronikBroker = new_broker()
    nowhere = f"127.0.0.1:{free_port()}"
    broker.properties = {
        "listeners": f"PLAINTEXT://127.0.0.1:{broker.port}",
        "advertised.listeners": f"PLAINTEXT://{nowhere}",
    }
    broker.start()
    run = bench("-b", broker.bootstrap, "--timeout", f"{TIMEOUT_S}s").expect(UNREACHABLE)
    assert f"advertised as {nowhere}" in run.err


SHAPES = {
    "librdkafka": ["--driver", "librdkafka"],
    "native": ["--driver", "native"],
    "paced": ["--rate", 1_000],
    "paced-native": ["--driver", "native", "--rate", 1_000],
    "round-trip": ["--mode", "round-trip"],
    "paced-round-trip": ["--mode", "round-trip", "--rate", 1_000],
    "metadata": ["--mode", "metadata"],
    "metadata-native": ["--driver", "native", "--mode", "metadata"],
}


@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
@pytest.mark.parametrize("shape", SHAPES.values(), ids=SHAPES.keys())
def test_a_server_that_dies_in_the_middle(new_broker, topic: str, tmp_path, shape: list, how: signal.Signals):
    broker: Broker = new_broker()
    broker.start()
    create_topic(broker.bootstrap, topic, 2)
    seconds = tmp_path / "seconds.csv"
    load = ["-b", broker.bootstrap, "--topic", topic, "-d", "1h", "-c", 8, "--timeout", f"{TIMEOUT_S}s"]
    run = Bench(*load, *shape, "--csv", seconds)
    wait_for_records(seconds)
    # Frozen first, whatever follows: a paced load has nothing in flight for most of the time.
    os.kill(broker.pid, signal.SIGSTOP)
    wait_for_silence(seconds)
    os.kill(broker.pid, how)
    try:
        ended = run.wait().expect(UNREACHABLE)
    finally:
        os.kill(broker.pid, signal.SIGCONT)
        broker.kill9()
    assert "throughput" in ended.out
    assert "acknowledged nothing" in ended.err or "a connection was lost" in ended.err
    # What was in flight has failed, and nobody is told otherwise.
    assert ", 0 failed" not in ended.out

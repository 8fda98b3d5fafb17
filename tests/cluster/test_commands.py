"""The commands that people were promised, against three nodes, from one and from three bootstrap addresses.

They are as written but for the ports and the names of topics. All tests share one cluster.
"""

import re
import subprocess
from pathlib import Path

import pytest
from kafka import KafkaConsumer, KafkaProducer

from bench_tool.benching import BOUND_MISSED, OK, Bench, bench, wait_for_records
from clients import suites
from support import kafka_tools
from support.clusters import Cluster, partitions_of
from support.deadline import PATIENCE_S, Deadline
from support.harness import HOST
from support.nodes import Node
from support.reading import learn_topics
from support.serving import must_stop, new_cluster
from support.tools import require_tool

pytestmark = pytest.mark.chronik_only

PROPERTIES = suites.BROKER_PROPERTIES | {
    "auto.create.topics.enable": "true",
    "num.partitions": "3",
    "chronik.journal.bytes": str(64 << 20),
    # No leader moves on a busy machine: producers that are not idempotent would write records twice.
    "broker.session.timeout.ms": "60000",
    "auto.leader.rebalance.enable": "false",
}
RECORDS = sorted(f"record {number}" for number in range(100))
KEYED_LINES = "".join(f"{record}\t{record}\n" for record in RECORDS)


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest) -> Cluster:
    """Two nodes with `start --config` alone, and one with the flags that go with it."""
    made = new_cluster(request, PROPERTIES)
    last = made.nodes[-1]
    command = last.command()
    last.data_dir = last.root.with_name("by-flag")
    last.command = [*command, "--data-dir", str(last.data_dir), "--node-id", "3", "--log-level", "warn"].copy
    made.start().create_topic("ready")
    return must_stop(request, made)


@pytest.fixture(params=["one address", "three addresses"])
def known(request: pytest.FixtureRequest, cluster: Cluster) -> Cluster | Node:
    """What the client is told of. A single node is not the controller."""
    return cluster.others(cluster.controller())[0] if request.param == "one address" else cluster


@pytest.fixture
def bootstrap(known: Cluster | Node) -> str:
    return known.bootstrap.replace(HOST, "localhost")


def rate_of(report: str) -> float:
    return float(re.search(r"^throughput +([\d,]+) records/s", report, re.MULTILINE)[1].replace(",", ""))


def test_flags_go_before_the_cluster_file(cluster: Cluster):
    first, _, last = cluster.nodes
    assert "node.id=3" in (last.data_dir / "meta.properties").read_text()
    assert "is the controller" in first.stderr() and "is the controller" not in last.stderr()


@pytest.mark.alone
def test_bench_for_a_time(cluster: Cluster, topic: str):
    """Side by side, as each takes its time whatever the speed."""
    loads = ("-c 2 -s 256 -d 5s", "-c 128 -s 256 -d 10s")
    addresses = [known.bootstrap.replace(HOST, "localhost") for known in (cluster.nodes[0], cluster)]
    commands = [f"-b {bootstrap} {load} --acks 1" for bootstrap in addresses for load in loads]
    runs = [Bench(*f"{one} --topic {topic}-{number} --create-topic".split()) for number, one in enumerate(commands)]
    for ended in [run.wait() for run in runs]:
        assert rate_of(ended.expect(OK).out) > 0 and "100.00 % succeeded" in ended.out


def test_bench_for_a_count_with_a_bound(bootstrap: str, topic: str):
    command = f"--bootstrap-servers {bootstrap} --topic {topic} --message-count 10000 "
    run = bench(*f"{command} --concurrency 10 --acks 1 --partitions 3 --min-throughput 5000".split())
    # A busy machine may be slower than asked for, and then the tool has to say so.
    run.expect(OK if rate_of(run.out) >= 5000 else BOUND_MISSED)
    assert "10,000 in" in run.out


def test_bench_for_a_day_is_ended_early(bootstrap: str, tmp_path: Path):
    command = "--duration 24h --message-count 0 --acks -1 --partitions 10 --concurrency 64"
    run = Bench(*command.split(), "-b", bootstrap, "--csv", tmp_path / "seconds.csv")
    try:
        wait_for_records(tmp_path / "seconds.csv")
    finally:
        run.interrupt()
    ended = run.wait().expect(OK)
    assert rate_of(ended.out) > 0 and "100.00 % succeeded" in ended.out


@pytest.mark.kafka_tools
def test_console_producer_and_consumer(bootstrap: str, topic: str):
    require_tool("java")
    if not kafka_tools.installed():
        pytest.skip("no Kafka tools; run: tests/run --prepare")
    where = ("--bootstrap-server", bootstrap, "--topic", topic)

    kafka_tools.run_tool(kafka_tools.PRODUCER, *where, stdin="\n".join(RECORDS) + "\n")
    said = kafka_tools.run_tool(kafka_tools.CONSUMER, *where, "--from-beginning", "--max-messages", str(len(RECORDS)))

    assert sorted(line for line in said.splitlines() if line.startswith("record")) == RECORDS


def test_kafka_python_creates_a_topic_by_sending(cluster: Cluster, bootstrap: str, topic: str):
    servers = bootstrap.split(",")
    producer = KafkaProducer(bootstrap_servers=servers, acks="all", retries=3, max_in_flight_requests_per_connection=1)
    for future in [producer.send(topic, key=record.encode(), value=record.encode()) for record in RECORDS]:
        future.get(PATIENCE_S)
    producer.close()

    consumer = KafkaConsumer(topic, bootstrap_servers=servers, auto_offset_reset="earliest", group_id="g")
    learn_topics(consumer)
    found, deadline = [], Deadline(PATIENCE_S)
    while len(found) < len(RECORDS):
        deadline.check(f"{len(RECORDS)} records, of which {len(found)} came")
        found += [one.value.decode() for part in consumer.poll(timeout_ms=1_000).values() for one in part]
    consumer.close()

    assert sorted(found) == RECORDS
    assert [len(one.replicas) for one in partitions_of(cluster.controller(), topic)] == [3, 3, 3]


def test_kcat_creates_a_topic_by_sending(kcat: str, bootstrap: str, topic: str):
    def run(*arguments: str, lines: str = "") -> list[str]:
        command = [kcat, "-b", bootstrap, "-X", "broker.address.family=v4", *arguments]
        return subprocess.check_output(command, input=lines, text=True, timeout=PATIENCE_S).splitlines()

    run("-P", "-t", topic, "-K", "\t", lines=KEYED_LINES)

    assert sorted(run("-X", "auto.offset.reset=earliest", "-c", str(len(RECORDS)), "-G", topic, topic)) == RECORDS


@pytest.mark.parametrize("suite", ["confluent_kafka_python", "java_4_3", "franz_go", "kafkajs"])
def test_a_library_writes_to_all_nodes_and_reads_in_a_group(suite: str, known: Cluster | Node, tmp_path: Path):
    suites.build_or_skip(suite)

    outcome = suites.run(suite, known, tmp_path, nodes=3, only=["consume-from-start", "admin-groups"])

    assert not outcome.problem and outcome.count(suites.PASS) == 2, outcome

"""Tiered topics answer as they do in Apache Kafka with its `LocalTieredStorage`. Both servers get the same file."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from differential.comparing import ABSENT, Line, compare, plain
from differential.questions import Answers
from differential.running import ask_scenario, common_versions
from differential.scenarios import tiers
from differential.scenarios.tiers import SCENARIOS
from differential.test_differential import FEATURES, PROPERTIES, expect_none
from support import kafka_tools
from support.exchange import AGES, Peer, Step
from support.harness import KAFKA_LIB, QUICK_JVM, Broker, ChronikBroker, KafkaBroker
from support.serving import adopt, scratch, serve
from support.tools import require_tool

pytestmark = [
    pytest.mark.kafka_tools,
    pytest.mark.chronik_only,
    pytest.mark.skipif(not kafka_tools.installed(), reason="requests are written by the definitions in Kafka's jars"),
]

TIERING = {
    "remote.log.storage.system.enable": "true",
    "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
    "remote.log.storage.manager.class.path": f"{KAFKA_LIB.parent}/tiered/*",
    # In the working directory of each server.
    "rsm.config.dir": "bucket",
    "remote.log.metadata.manager.listener.name": "PLAINTEXT",
    "rlmm.config.remote.log.metadata.topic.num.partitions": "1",
    "rlmm.config.remote.log.metadata.topic.replication.factor": "1",
    "rlmm.config.remote.log.metadata.topic.min.isr": "1",
    "remote.log.manager.task.interval.ms": "200",
    "log.retention.check.interval.ms": "200",
    "log.initial.task.delay.ms": "0",
}


class Excuse(NamedTuple):
    """A difference that is meant. The page of differences has its row."""

    # A pattern of "API vN, what is special: field".
    place: str
    # How the answers begin.
    kafka: str = ""
    chronik: str = ""

    def explains(self, line: Line) -> bool:
        says_so = line.kafka.startswith(self.kafka) and line.chronik.startswith(self.chronik)
        return says_so and re.search(self.place, line.place) is not None


LARGEST_TIME = r", the largest time ({}): .*\.(offset|timestamp|leaderEpoch)$"
EXCUSES = {
    "keys of tiered topics": [Excuse(r", tiered with cleanup\.policy=compact(,delete)?: .*errorCode$", "40 ", "0 ")],
    "keys of tiering brokers": [
        Excuse(r", follower\.fetch\.last\.tiered\.offset\.enable: .*\.value$", "false", "true"),
        Excuse(r", (rsm|rlmm)\.config\.[a-z.]+: .*\.configType$", "0", "9"),
        Excuse(r", (rsm|rlmm)\.config\.[a-z.]+=.*errorCode$", "0 ", "42 "),
    ],
    "fetch": [
        Excuse(r", 0 bytes .*\.records\[0\]$", ABSENT, "{'offset': 0,"),
        Excuse(r", after a future epoch: .*errorCode$", "0 ", "1 "),
    ],
    "several partitions": [Excuse(r", one byte of each: .*partitions\[1\]\.records\[0\]$", ABSENT, "{'offset': 0,")],
    # Kafka also names a transaction that begins behind the records of its answer.
    "transactions": [Excuse(r", one committed batch from [03]: .*\.abortedTransactions\[\d\]$", "{", ABSENT)],
    "all in the bucket": [
        Excuse(LARGEST_TIME.format("with an empty disk"), "-1"),
        Excuse(r", the largest time with older records on the disk: .*\.offset$", "7", "3"),
        Excuse(r", the largest time with older records on the disk: .*\.timestamp$", chronik="1700000090001"),
        Excuse(r", an evicted batch again: .*\.logAppendTimeMs$", chronik="-1"),
    ],
    "delete records": [Excuse(LARGEST_TIME.format("from 14"), chronik="-1")],
    "switching": [Excuse(LARGEST_TIME.format("when on again"), "-1")],
}
# What every answer with the keys of a topic differs in.
OF_ALL_TOPICS = re.compile(r"configs\[(flush\.messages\]|chronik\.|confluent\.)")


class Pair(NamedTuple):
    """Both servers, ready for requests."""

    kafka: Peer
    chronik: Peer

    def ask(self, scenario: str, steps: list[Step], ages: tuple[str, ...] = AGES) -> list[Answers]:
        """The answers of each. What a step waits for must come."""
        versions = common_versions(self.kafka.served, self.chronik.served)
        found: list[Answers] = [{}, {}]
        for peer, answers in zip(self, found, strict=True):
            for age in ages:
                for step, (question, answer) in zip(
                    steps, ask_scenario(peer, scenario, age, steps, versions), strict=True
                ):
                    assert step.has_come(answer), f"{question}, at port {peer.port}: {answer}"
                    assert question not in answers, f"there are two of {question}"
                    answers[question] = plain(answer, peer, question.api)
        return found


@pytest.fixture(scope="module")
def chronik(request: pytest.FixtureRequest) -> Broker:
    return serve(request, ChronikBroker(scratch(request), PROPERTIES | TIERING))


@pytest.fixture(scope="module")
def kafka(request: pytest.FixtureRequest) -> Broker:
    require_tool("java")
    broker = KafkaBroker(scratch(request), PROPERTIES | TIERING)
    broker.features, broker.jvm_flags = FEATURES, QUICK_JVM
    adopt(request, broker).start()
    return broker


@pytest.fixture(scope="module")
def pair(kafka: Broker, chronik: Broker) -> Iterator[Pair]:
    both = Pair(Peer(kafka), Peer(chronik))
    for peer in both:
        peer.patience_s = 60.0
        peer.prepare()
    yield both
    for peer in both:
        peer.close()


@pytest.fixture(scope="module")
def topic(pair: Pair) -> str:
    """Offsets 0 to 9 are in the bucket alone, and 10 to 13 on the disk alone."""
    pair.ask("tools", tiers.in_both_tiers("~read"), AGES[:1])
    return "tools-newest-read"


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_answers_are_those_of_kafka(pair: Pair, scenario: str):
    lines = [line for line in compare(*pair.ask(scenario, SCENARIOS[scenario])) if not OF_ALL_TOPICS.search(line.field)]
    excuses = EXCUSES.get(scenario, [])
    expect_none(line for line in lines if not any(excuse.explains(line) for excuse in excuses))
    assert [excuse for excuse in excuses if not any(map(excuse.explains, lines))] == [], "these differ no longer"


@pytest.mark.parametrize(
    ("time", "offset"), [("earliest", 0), ("earliest-local", 10), ("latest-tiered", 9), ("earliest-pending-upload", 10)]
)
def test_kafkas_tool_gets_the_offsets_of_the_tiers(chronik: Broker, topic: str, time: str, offset: int):
    arguments = ("--bootstrap-server", chronik.bootstrap, "--topic", topic, "--time", time)
    assert kafka_tools.run_tool(kafka_tools.OFFSETS, *arguments) == f"{topic}:0:{offset}\n"


def test_kafkas_consumer_reads_across_the_tiers(chronik: Broker, topic: str):
    arguments = ["--bootstrap-server", chronik.bootstrap, "--topic", topic, "--partition", "0", "--offset", "1"]
    arguments += ["--max-messages", "13", "--formatter-property", "print.offset=true"]
    printed = kafka_tools.run_tool(kafka_tools.CONSUMER, *arguments)
    assert printed.splitlines() == [f"Offset:{offset}\t{('one', 'two')[offset % 2]}" for offset in range(1, 14)]


def test_kafkas_tool_dumps_an_object(chronik: Broker, pair: Pair, topic: str, tmp_path: Path):
    folder = chronik.root / "bucket" / pair.chronik.topic_id(topic) / "0/log"
    # The tool goes by the end of the name.
    copy = tmp_path / f"{max(folder.iterdir()).name}.log"
    copy.write_bytes(max(folder.iterdir()).read_bytes())
    printed = kafka_tools.run_tool(kafka_tools.DUMP_LOG, "--print-data-log", "--files", copy)
    assert re.findall(r"isvalid: (\w+)", printed) == ["true", "true"]
    assert re.findall(r"\| offset: (\d+) .* payload: (\w+)", printed) == [
        (str(offset), ("one", "two")[offset % 2]) for offset in range(6, 10)
    ]

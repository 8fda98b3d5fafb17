"""Kafka Streams, Kafka Connect and a sink like Flink's on three nodes.

Each loses the node that coordinates its transactions, and is then killed itself. Every input must count once.
"""

import json
import random
import time
import urllib.request
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, TopicPartition

from support.clusters import Cluster
from support.deadline import PATIENCE_S, Deadline, wait_until
from support.exchange import GROUP, Request
from support.harness import free_port, write_properties
from support.reading import assert_same, consumer, without_errors
from support.requests import ask
from support.threads import Working
from transactions.by_hand import SMALL, Answer, Brokers
from transactions.copying import PAUSE_S, Input
from transactions.jvm import Jvm

pytestmark = [pytest.mark.chronik_only, pytest.mark.slow]

HERE = Path(__file__).parent
PARTITIONS = 3
WORDS, VOCABULARY = 5, 40
# So many more records show that a program works.
PROGRESS = 100
LOOK_EVERY_S = 0.5
GROUPS = {
    "group.initial.rebalance.delay.ms": "0",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.min.heartbeat.interval.ms": "500",
    "group.streams.heartbeat.interval.ms": "500",
    "group.streams.min.session.timeout.ms": "6000",
    "group.streams.session.timeout.ms": "6000",
    "group.streams.num.standby.replicas": "1",
}


@pytest.fixture
def brokers(cluster: Cluster) -> Iterator[Brokers]:
    cluster.start(SMALL | GROUPS)
    for topic in ("input", "output"):
        cluster.create_topic(topic, PARTITIONS)
    with closing(Brokers(cluster.nodes)) as made:
        yield made


def output_of(brokers: Brokers) -> list[bytes]:
    """What a new reader finds."""
    return [value for partition in range(PARTITIONS) for value in brokers.committed("output", partition)]


class Watch:
    """Reads the committed output of a program while it comes. The program must stay alive."""

    def __init__(self, brokers: Brokers, program: Jvm):
        self.seen: list[bytes] = []
        self._program = program
        self._reader = consumer(brokers.bootstrap, isolation_level="read_committed", reconnect_backoff_max_ms=200)
        self._reader.assign([TopicPartition("output", one, OFFSET_BEGINNING) for one in range(PARTITIONS)])

    def wait_for(self, count: int) -> None:
        def is_there() -> bool:
            self._program.check()
            self.seen += [one.value() for one in without_errors(self._reader.consume(5_000, LOOK_EVERY_S))]
            return len(self.seen) >= count

        try:
            wait_until(f"{count} committed records", 2 * PATIENCE_S, is_there)
        except TimeoutError as error:
            error.add_note(f"there are {len(self.seen)}, and the program said:\n{self._program.tail()}")
            raise

    def close(self) -> None:
        self._reader.close()


def producer_of(brokers: Brokers, prefix: str) -> Answer:
    """What its coordinator says of the one transactional id that begins so."""

    def names() -> set[str]:
        listed = [brokers.must(lambda one=one: one, ask("ListTransactions", "")) for one in brokers.running()]
        found = (one["transactionalId"] for answer in listed for one in answer["transactionStates"])
        return {one for one in found if one.startswith(prefix)}

    # A coordinator can move to a node that has been asked already.
    (name,) = wait_until(f"a node to list {prefix}", PATIENCE_S, names)
    request = ask("DescribeTransactions", "", transactionalIds=[name])
    return brokers.must(lambda: brokers.coordinator(name), request)["transactionStates"][0]


def set_level(brokers: Brokers, level: int) -> None:
    update = {"feature": "transaction.version", "maxVersionLevel": level, "upgradeType": 1 if level == 2 else 2}
    brokers.must(lambda: brokers.running()[0], ask("UpdateFeatures", "", featureUpdates=[update]))

    def is_told(broker) -> bool:
        software = {"clientSoftwareName": "test", "clientSoftwareVersion": "1"}
        told = brokers.once(broker, Request("ApiVersions", "", software, among=(3,)))
        levels = {one["name"]: one["maxVersionLevel"] for one in told["finalizedFeatures"]}
        return levels.get("transaction.version", 0) == level

    wait_until(f"level {level} at all nodes", PATIENCE_S, lambda: all(map(is_told, brokers.running())))


def line(number: int) -> bytes:
    chance = random.Random(number)
    return b" ".join(b"word-%d" % chance.randrange(VOCABULARY) for _ in range(WORDS))


def assert_counted_once(brokers: Brokers, watch: Watch, lines: list[bytes]) -> int:
    """Waits for the last counts, and returns the number of words."""
    expected = Counter(word for one in lines for word in one.split())
    watch.wait_for(expected.total())
    brokers.wait_decided("output", PARTITIONS)
    output = output_of(brokers)
    assert Counter(watch.seen) == Counter(output)
    counts = defaultdict(list)
    for word, count in map(bytes.split, output):
        counts[word].append(int(count))
    assert counts.keys() == expected.keys()
    for word, total in expected.items():
        assert_same(counts[word], range(1, total + 1), f"the counts of {word}")
    return expected.total()


@pytest.mark.parametrize("first_level", [2, 0], ids=["second-protocol", "raised-in-the-middle"])
def test_streams_counts_each_word_once(brokers: Brokers, tmp_path: Path, record_property, first_level: int):
    set_level(brokers, first_level)
    epoch = lambda: producer_of(brokers, "words-")["producerEpoch"]
    arguments = (brokers.bootstrap, "input", "output", tmp_path / "state")
    program = Jvm("kafka_streams", tmp_path, HERE / "CountWords.java", *arguments)
    with closing(program), closing(Watch(brokers, program)) as watch:
        with closing(Input(brokers.bootstrap, "input", PARTITIONS, line)) as source:
            caught_up = lambda: watch.wait_for(WORDS * len(source.written) + PROGRESS)
            caught_up()
            if first_level < 2:
                assert epoch() < 5, "the first protocol keeps its epoch"
                set_level(brokers, 2)
                caught_up()
            victim = brokers.coordinator(producer_of(brokers, "words-")["transactionalId"])
            victim.kill9()
            caught_up()
            victim.start()
            # A client learns the level when it connects, which it does to the node that is back.
            before = epoch()
            deadline = Deadline(PATIENCE_S)
            while epoch() < before + 10:
                deadline.check("a new epoch for each transaction")
                caught_up()
            program.kill_and_start()
            caught_up()
        words = assert_counted_once(brokers, watch, source.written)
    record_property(f"Streams from level {first_level}", f"{words} words, each counted once")


def test_a_streams_group_counts_each_word_once(cluster: Cluster, brokers: Brokers, tmp_path: Path, record_property):
    """Two instances lose the coordinator of their group, the other nodes in turn, and then one of them is killed."""

    def instance(name: str) -> Jvm:
        (tmp_path / name).mkdir()
        arguments = (brokers.bootstrap, "input", "output", tmp_path / name / "state", "group.protocol=streams")
        return Jvm("kafka_streams", tmp_path / name, HERE / "CountWords.java", *arguments)

    def wait_stable(members: int) -> None:
        def is_stable() -> bool:
            (group,) = brokers.must(coordinator, ask("StreamsGroupDescribe", "", groupIds=["words"]))["groups"]
            return (group["groupState"], len(group["members"])) == ("Stable", members)

        wait_until(f"a stable group of {members}", 2 * PATIENCE_S, is_stable)

    coordinator = lambda: brokers.coordinator("words", GROUP)
    with closing(instance("stays")) as stays, closing(Watch(brokers, stays)) as watch:
        with closing(Input(brokers.bootstrap, "input", PARTITIONS, line)) as source:
            caught_up = lambda: watch.wait_for(WORDS * len(source.written) + PROGRESS)
            caught_up()
            with closing(instance("dies")) as dies:
                wait_stable(2)
                first = coordinator()
                for victim in [first, *(one for one in brokers.running() if one is not first)]:
                    cluster.wait_in_sync("output")
                    victim.kill9()
                    caught_up()
                    victim.start()
                    caught_up()
                dies.check()
            wait_stable(1)
            caught_up()
        words = assert_counted_once(brokers, watch, source.written)
    record_property("Streams with a streams group", f"{words} words, each counted once")


class Connect(Jvm):
    """A distributed worker with exactly-once sources."""

    def __init__(self, bootstrap: str, folder: Path):
        self._url = f"http://127.0.0.1:{free_port()}"
        converter = "org.apache.kafka.connect.storage.StringConverter"
        settings = {
            "bootstrap.servers": bootstrap,
            "group.id": "connect",
            "listeners": self._url,
            "exactly.once.source.support": "enabled",
            "key.converter": converter,
            "value.converter": converter,
            "plugin.discovery": "service_load",
            "offset.storage.partitions": PARTITIONS,
            "status.storage.partitions": 1,
            "session.timeout.ms": 6_000,
            "heartbeat.interval.ms": 500,
            "scheduled.rebalance.max.delay.ms": 0,
        }
        for kind in ("config", "offset", "status"):
            settings |= {f"{kind}.storage.topic": f"connect-{kind}", f"{kind}.storage.replication.factor": -1}
        path = write_properties(folder / "worker.properties", settings)
        super().__init__("kafka_connect", folder, "org.apache.kafka.connect.cli.ConnectDistributed", path)

    def call(self, path: str, body: dict | None = None) -> dict | None:
        """The answer to a GET, or to a PUT of the body. None while the worker does not serve it."""
        self.check()
        data, method = (json.dumps(body).encode(), "PUT") if body else (None, "GET")
        request = urllib.request.Request(self._url + path, data, {"Content-Type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=PATIENCE_S) as answer:
                return json.load(answer)
        except OSError:
            time.sleep(LOOK_EVERY_S)
            return None


def test_connect_writes_each_line_once(brokers: Brokers, tmp_path: Path, record_property):
    file, lines = tmp_path / "lines.txt", []
    connector = {
        "connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector",
        "exactly.once.support": "required",
        "file": str(file),
        "topic": "output",
        # A transaction is open nearly all the time, so the kills meet one.
        "transaction.boundary": "interval",
        "transaction.boundary.interval.ms": 1_500,
    }

    def append() -> None:
        lines.append(b"line %d" % len(lines))
        with file.open("ab") as growing:
            growing.write(lines[-1] + b"\n")
        time.sleep(PAUSE_S)

    worker = Connect(brokers.bootstrap, tmp_path)
    with closing(worker), closing(Watch(brokers, worker)) as watch, closing(Working(append)):
        caught_up = lambda: watch.wait_for(len(lines) + PROGRESS)
        wait_until("the connector", 2 * PATIENCE_S, lambda: worker.call("/connectors/lines/config", connector))
        caught_up()
        victim = brokers.coordinator(producer_of(brokers, "connect-lines-")["transactionalId"])
        victim.kill9()
        caught_up()
        victim.start()
        caught_up()
        worker.kill_and_start()
        caught_up()
        # A transaction ends only when a later line comes. So the file goes on growing, and its beginning is compared.
        settled = len(lines)
        caught_up()

    for output in map(Counter, (watch.seen, output_of(brokers))):
        assert [line for line in lines[:settled] if line not in output] == []
        assert [line for line, count in output.items() if count > 1] == []
    record_property("Connect", f"{settled} lines, each written once")


@pytest.mark.parametrize("suite", ["java_3_9", "java_4_3"])
def test_a_producer_that_is_resumed_commits_its_checkpoint(brokers: Brokers, tmp_path: Path, suite: str):
    arguments = (brokers.bootstrap, "output", PARTITIONS)
    with closing(Jvm(suite, tmp_path, HERE / "TwoPhaseSink.java", *arguments)) as sink:
        output = lambda: sorted(map(int, output_of(brokers)))
        for first in (0, 30):
            # The checkpoint has the first transaction. The second began after it, and is written again later.
            checkpoint = f"sink-{first}", sink.ask("write", f"sink-{first}", first, first + 30)
            beyond = f"beyond-{first}", sink.ask("write", f"beyond-{first}", first + 30, first + 40)
            victim = brokers.coordinator(checkpoint[0])
            victim.kill9()
            sink.kill_and_start()
            assert output() == list(range(first))

            assert sink.ask("commit", *checkpoint) == "done", sink.tail()
            assert sink.ask("abort", beyond[0]) == "done"
            assert sink.ask("commit", *beyond) == "ProducerFencedException"
            victim.start()
            # A job that fails again recovers from the same checkpoint.
            assert sink.ask("commit", *checkpoint) == "done", sink.tail()
            brokers.wait_decided("output", PARTITIONS)
            assert output() == list(range(first + 30))
